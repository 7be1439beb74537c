/** Records the volumes that nodes create for the files of replicas. */

import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import { isTrustedFor } from '../../../core/scheduler/placement/trust.ts';
import type { Queue } from '../../../core/tasks/controller/queue.ts';
import {
  type ReplicaVolume,
  replicaVolumePrefix,
  replicaVolumeSuffixLength,
} from '../../../domain/tasks/replica-files.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import type { Services } from '../../services/controller/services.ts';
import { specUsers, type TaskCreators } from '../../services/controller/spec-references.ts';
import { withWrittenVolume } from '../../services/model/data-volume.ts';
import { replicasOf } from '../../services/model/replicas.ts';
import type { ServiceRecord } from '../../services/model/service.ts';
import type { Volumes } from '../controller.ts';

export interface ReplicaVolumeDeps extends TaskCreators {
  readonly services: Services;
  readonly volumes: Volumes;
  readonly nodeDirectory: NodeDirectory;
  readonly queue: Pick<Queue, 'dispatcher' | 'volumesChanged'>;
  readonly clock: Clock;
  /** Sends a notification on every channel. `path` is that of a console page. */
  announce(notice: { id: string; path: string; text: string }): Promise<void>;
}

/** Bounds the records that an untrusted node can cause for a service. */
const volumesPerServiceMax = 20;

/** Ignores a report that does not apply, because a node repeats its reports. */
export async function recordReplicaVolume(
  deps: ReplicaVolumeDeps,
  report: ReplicaVolume,
  nodeId: string,
): Promise<void> {
  const { services, volumes, queue, clock, nodeDirectory } = deps;
  const { name, service_id: serviceId, task_id: originId, has_data: hasData } = report;
  const service = services.all.find(({ id }) => id === serviceId);
  const writtenBy = { serviceId, hasData };
  const known = volumes.find(name);
  if (known?.nodeId === nodeId && known.writtenBy?.hasData === !hasData)
    await volumes.commit([
      volumes.stepToRecord({ ...known, writtenBy: { ...known.writtenBy, hasData } }),
    ]);
  if (known || !service || !isAcceptable(deps, service, report, nodeId)) return;
  const { owner, ownerId } = service;
  const createdAt = clock.wallNow();
  const step = volumes.stepToRecord({ name, nodeId, owner, ownerId, createdAt, writtenBy });
  const replicas = replicasOf(queue.dispatcher, serviceId, { wallMs: createdAt });
  const next = originId ? withWrittenVolume(service, { name, originId }, replicas) : service;
  await (next === service ? volumes.commit([step]) : services.save(next, commitWith(), [step]));
  queue.volumesChanged();
  if (originId === undefined) return;
  const node = nodeDirectory.live(nodeId)?.name ?? nodeId;
  const text =
    next === service
      ? `a replica of ${service.name} on ${node} has written files that the service does not use; they are in the volume ${name}`
      : `${service.name} now holds data in the volume ${name}, so it stays on ${node}; protect it with: muster backup ${service.name}`;
  await deps.announce({ id: `volume/${name}`, path: `/services/${service.name}`, text });
}

/** A node must not claim a name that is in use, or tie a service to itself that it may not run. */
function isAcceptable(
  deps: ReplicaVolumeDeps,
  service: ServiceRecord,
  { name, task_id: originId }: ReplicaVolume,
  nodeId: string,
): boolean {
  const { volumes, queue, nodeDirectory } = deps;
  const node = nodeDirectory.live(nodeId);
  const prefix = replicaVolumePrefix(service.name, originId ? 'data' : 'files');
  const own = volumes.all.filter(
    (it) => it.writtenBy?.serviceId === service.id && it.nodeId === nodeId,
  );
  return (
    node !== undefined &&
    isTrustedFor(node, service.spec) &&
    name.startsWith(prefix) &&
    name.length === prefix.length + replicaVolumeSuffixLength &&
    (!node.isUntrusted || own.length < volumesPerServiceMax) &&
    !volumes.staleCopies.some((it) => it.name === name) &&
    !specUsers({ ...deps, tasks: queue.dispatcher }, 'volumes', name).some(() => true)
  );
}
