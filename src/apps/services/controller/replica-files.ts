/** Queries the nodes for the files that the replicas of a service have written, and deletes those files. */

import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import type { ReplicaFiles } from '../../../domain/tasks/replica-files.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import type { ServiceRecord } from '../model/service.ts';

export interface ReplicaFilesDeps {
  readonly links: Pick<Links, 'request'>;
  readonly nodeDirectory: Pick<NodeDirectory, 'list'>;
  readonly queue: { readonly dispatcher: Pick<DispatcherView, 'tasksInGroup'> };
  readonly clock: Clock;
}

/** A command that only shows a service must not wait for the link's timeout. */
const responseMsMax = 2000;

/**
 * Resolves with the responses of the nodes that are online and respond in time.
 * @param purpose With `remove`, each node then deletes the sets. A `restart` needs only the nodes of
 * replicas.
 */
export async function requestReplicaFiles(
  { links, nodeDirectory, queue, clock }: ReplicaFilesDeps,
  { id: serviceId }: ServiceRecord,
  purpose: 'show' | 'restart' | 'remove',
): Promise<readonly (ReplicaFiles & { readonly node: string })[]> {
  const late = Promise.withResolvers<null>();
  const remove = purpose === 'remove';
  const cancel =
    purpose !== 'show' ? () => {} : clock.after(responseMsMax, () => late.resolve(null));
  const placed = new Set(
    queue.dispatcher.tasksInGroup(serviceId).map(({ record }) => record.nodeId),
  );
  const nodes = nodeDirectory.list().filter(({ id }) => purpose !== 'restart' || placed.has(id));
  const requests = nodes.map(async ({ id, name }) => {
    const request = links.request(id, 'replica_files_request', { service_id: serviceId, remove });
    const found = await Promise.race([request.catch(() => null), late.promise]);
    return found ? [{ ...found, node: name }] : [];
  });
  return (await Promise.all(requests).finally(cancel)).flat();
}
