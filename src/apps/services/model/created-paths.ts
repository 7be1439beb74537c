/**
 * Limits the creation of a mount's host directory to the first start after a deployment. A database would
 * initialise a directory that is created again, and so hide the loss of its data. The controller keeps the
 * record, because a node loses its own together with its disk.
 */
import { shareNameOf } from '../../../domain/nodes/shares.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { hostMountsOf } from '../../../domain/tasks/storage-spec.ts';
import { serviceLimits } from '../limits.ts';
import type { Replica } from './replicas.ts';
import type { ServiceRecord } from './service.ts';

/** A shared file system has the same directories on every node. */
const keyOf = (source: string, nodeId: string | null) =>
  shareNameOf(source) === undefined ? `${nodeId}:${source}` : source;

/** Records the directories with which the current version has started. Returns `service` if none is new. */
export function withCreatedPaths(
  service: ServiceRecord,
  replicas: readonly Pick<Replica, 'state' | 'generation' | 'nodeId'>[],
): ServiceRecord {
  const { spec, generation, exits = [], createdPaths = [] } = service;
  const mounts = hostMountsOf(spec).filter(({ create }) => create);
  if (mounts.length === 0) return service;
  const started = [
    ...replicas.filter((one) => one.state === 'running' && one.generation === generation),
    ...exits.filter(({ problem }) => problem === null),
  ];
  const keys = started.flatMap(({ nodeId }) => mounts.map(({ source }) => keyOf(source, nodeId)));
  const all = [...new Set([...createdPaths, ...keys])];
  if (all.length === createdPaths.length) return service;
  return { ...service, createdPaths: all.slice(-serviceLimits.createdPathsMax) };
}

/** The sources that the task must not create. A one-off task must not create those of any service. */
export function existingPathsOf(
  services: readonly ServiceRecord[],
  { spec, group }: Pick<TaskRecord, 'spec' | 'group'>,
  nodeId: string,
): readonly string[] {
  const users = group?.kind === 'service' ? services.filter(({ id }) => id === group.id) : services;
  return hostMountsOf(spec).flatMap(({ source, create }) =>
    create && users.some((one) => one.createdPaths?.includes(keyOf(source, nodeId))) ? source : [],
  );
}
