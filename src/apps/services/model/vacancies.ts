/** Decides where a service keeps room for its replicas. See ../../../core/scheduler/vacancies.ts. */

import type { ServiceVacancies } from '../../../core/scheduler/vacancies.ts';
import type { Replica } from './replicas.ts';
import { isPlaced, type ServiceRecord } from './service.ts';

interface Input {
  readonly service: ServiceRecord;
  readonly replicas: readonly Replica[];
  /** The desired number of replicas. */
  readonly wanted: number;
  /** The previous result's `footprint`. Undefined if this controller has not planned the service yet. */
  readonly footprint: readonly string[] | undefined;
  /** The node of the service's project or data, if it has one. */
  readonly homeId: string | undefined;
  /** The node to which the service is about to move, if any. */
  readonly destinationId: string | undefined;
}

/** Returns the vacancies, and the `footprint`: the node id of every placed replica and every vacancy. */
export function planVacancies(input: Input): {
  readonly vacancies: ServiceVacancies;
  readonly footprint: readonly string[];
} {
  const { service, replicas, wanted, homeId, destinationId } = input;
  const { id: serviceId, name, owner, exits = [] } = service;
  const placed = replicas.filter(isPlaced);
  const occupied = placed.flatMap(({ nodeId }) => nodeId ?? []);
  const left = [...(input.footprint ?? footprintAfterRestart(input))];
  for (const nodeId of occupied) if (left.includes(nodeId)) left.splice(left.indexOf(nodeId), 1);
  const missing = wanted - exits.length - placed.filter(({ isStopping }) => !isStopping).length;
  // After a move or a failover, the only replica needs its room where the data is now.
  const nodeIds = left
    .slice(0, Math.max(0, missing))
    .map((id) => (wanted === 1 ? (homeId ?? id) : id));
  const arriving =
    destinationId === undefined
      ? []
      : [...occupied, ...nodeIds].flatMap((id) => (id === destinationId ? [] : destinationId));
  // An update must leave room for its rollback.
  const versions = [service, ...service.earlier.slice(0, service.isProven ? 0 : 1)];
  const changingIds = placed
    .filter(({ generation }) => wanted > 0 && versions.some((one) => one.generation !== generation))
    .map(({ taskId }) => taskId);
  return {
    vacancies: {
      serviceId,
      name,
      owner,
      nodeIds: [...nodeIds, ...arriving],
      changingIds,
      specs: versions.map(({ spec }) => spec),
    },
    footprint: [...occupied, ...nodeIds],
  };
}

/** Footprints are not stored, so a new controller derives them from where the replicas or their data are. */
function footprintAfterRestart({ service, replicas, homeId }: Input): readonly string[] {
  const nodeIds = replicas.flatMap(({ nodeId }) => nodeId ?? []);
  const hasRun = service.isProven || service.earlier.length > 0;
  return nodeIds.length === 0 && hasRun && homeId !== undefined ? [homeId] : nodeIds;
}
