/**
 * The rules for a service's *data volume*, which has the files that its only replica writes to its working
 * directory. A node creates it at the first write, so that replica, the *origin*, has a spec without it.
 *
 * Invariant: of the current version, only the origin on the volume's node may lack it in its spec.
 */

import { MusterError } from '../../../lib/errors.ts';
import type { Replica } from './replicas.ts';
import { type ServiceRecord, withNewVersion } from './service.ts';

/** Whether the first data that a replica writes becomes the service's data volume. */
export const mayHoldData = ({ replicas, isEach, isStateless, member }: ServiceRecord): boolean =>
  replicas <= 1 && !isEach && !isStateless && member === undefined;

/**
 * Returns the service after a replica has written its first data. If two replicas overlap, as in an update,
 * the data of the older one wins, although it may be written later.
 * @param replicas The service's unfinished replicas.
 */
export function withWrittenVolume(
  service: ServiceRecord,
  { name, originId }: { readonly name: string; readonly originId: string },
  replicas: readonly Pick<Replica, 'taskId' | 'ageMs' | 'isUnreachable'>[],
): ServiceRecord {
  const { dataVolume } = service;
  if (!mayHoldData(service) || (dataVolume && !dataVolume.olderIds?.includes(originId)))
    return service;
  const { ageMs = Infinity } = replicas.find(({ taskId }) => taskId === originId) ?? {};
  // A replica whose node is unreachable may return long after its substitute has taken over.
  const olderIds = replicas.flatMap((it) =>
    it.ageMs > ageMs && !it.isUnreachable ? it.taskId : [],
  );
  return { ...service, dataVolume: { name, originId, olderIds } };
}

/** Whether the replica runs with the service's data, or will. */
export function hasDataOf(
  { dataVolume }: ServiceRecord,
  { taskId, spec, state, nodeId }: Replica,
  volumeNodeId: string | undefined,
): boolean {
  if (spec.data_volume !== undefined || dataVolume === undefined)
    return spec.data_volume === dataVolume?.name;
  return taskId === dataVolume.originId && state !== 'queued' && nodeId === volumeNodeId;
}

/** Returns the service with a new version that starts without its data. The volume is not deleted. */
export function withoutData(stored: ServiceRecord): ServiceRecord {
  const { dataVolume: _dropped, ...service } = stored;
  return withNewVersion(service, service.spec, service.image ?? null);
}

/** Applies the owner's declaration. Throws CONFLICT if several replicas would need the data volume. */
export function withStatelessness(service: ServiceRecord, isStateless?: boolean): ServiceRecord {
  const { name, dataVolume, isStopped } = service;
  if (isStateless && dataVolume) return { ...withoutData(service), isStateless, isStopped };
  if (dataVolume && (service.replicas > 1 || service.isEach))
    throw new MusterError('CONFLICT', `${name} holds data, so it can have only one replica`, {
      details: `replicas cannot share the files that it has written, which are in the volume ${dataVolume.name}`,
      suggestion:
        'keep one replica, or repeat the command with --stateless to start every replica without those files; the volume is not deleted',
    });
  return isStateless === undefined ? service : { ...service, isStateless };
}
