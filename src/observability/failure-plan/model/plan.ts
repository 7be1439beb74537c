/** Predicts what would happen to a node's workloads if the node failed now. */

import {
  addResources,
  type Candidate,
  noResources,
} from '../../../core/scheduler/placement/candidate.ts';
import type { Demand } from '../../../core/scheduler/placement/demand.ts';
import {
  compareRanks,
  explain,
  firstFailedRule,
  nodesFor,
  setRank,
} from '../../../core/scheduler/placement/place.ts';
import type { GpuDemand, Resources } from '../../../domain/nodes/resources.ts';

export const effects = ['moves', 'waits', 'stops'] as const;

export interface Workload {
  readonly taskId: string;
  readonly name: string;
  /** What the replacement would need, without any pin to the failed node that Muster added. */
  readonly demand: Demand;
  /** Why the workload cannot leave its node, or null if it can. */
  readonly tie: string | null;
  /** The Compose project whose services must run on one node, or null. */
  readonly project: string | null;
}

export interface Prediction {
  readonly workload: Workload;
  /** `waits`: until another node has capacity. `stops`: until the failed node returns. */
  readonly effect: (typeof effects)[number];
  readonly to: string | null;
  readonly reason: string | null;
}

/** The resources that earlier workloads of the plan would take on a node. */
interface Taken {
  readonly resources: Resources;
  /** Bytes by GPU UUID. Infinity for a GPU that is taken exclusively. */
  readonly gpus: ReadonlyMap<string, number>;
}

const nothing: Taken = { resources: noResources, gpus: new Map() };

/** Places the workloads on the other nodes in the given order, each project as a whole. */
export function predict(
  workloads: readonly Workload[],
  others: readonly Candidate[],
): readonly Prediction[] {
  const taken = new Map<Candidate, Taken>();
  const units = Map.groupBy(workloads, ({ project, taskId }) =>
    project === null ? taskId : ` ${project}`,
  );
  return [...units.values()].flatMap((unit) => {
    const all = (effect: Prediction['effect'], to: string | null, reason: string | null) =>
      unit.map((workload) => ({ workload, effect, to, reason }));
    const tied = unit.find(({ tie }) => tie !== null);
    if (tied) return all('stops', null, unit.length > 1 ? `${tied.name}: ${tied.tie}` : tied.tie);
    const able = unit.reduce((nodes, { demand }) => nodesFor(nodes, demand), [...others]);
    if (able.length === 0) {
      const blocked = unit.find(({ demand }) => nodesFor(others, demand).length === 0);
      const why =
        blocked && others.length > 0 ? `: ${explain(others, blocked.demand).summary}` : '';
      return all('stops', null, `no other node can run it${why}`);
    }
    const [best] = able
      .flatMap((node) => fit(unit, node, taken.get(node) ?? nothing) ?? [])
      .toSorted((a, b) => compareRanks(a.rank, b.rank));
    if (!best) return all('waits', null, 'no node that could run it has capacity now');
    taken.set(best.node, best.taken);
    return all('moves', best.node.name, null);
  });
}

/** Returns undefined unless all of the workloads fit on the node. */
function fit(unit: readonly Workload[], node: Candidate, before: Taken) {
  let taken = before;
  const rank = { risk: 0, preference: 0, cost: 0 };
  for (const { demand } of unit) {
    // Add the resources that the plan has already taken to the demand, so that the real node's state
    // stays unchanged.
    const resources = addResources(demand.resources, taken.resources);
    const together = { ...demand, resources };
    if (firstFailedRule(node, together) !== null) return undefined;
    const gpus = demand.gpus ? takeGpus(node, demand.gpus, taken.gpus) : taken.gpus;
    if (gpus === null) return undefined;
    setRank(rank, node, together, null);
    taken = { resources, gpus };
  }
  return { node, rank, taken };
}

/** Adds the GPUs that the demand would get to those that are taken. Returns null if too few are left. */
function takeGpus({ gpus }: Candidate, demand: GpuDemand, taken: Taken['gpus']) {
  const bytes = demand.memoryBytes ?? Number.POSITIVE_INFINITY;
  const left = gpus.all.filter((gpu) => {
    const takenBytes = taken.get(gpu.uuid);
    return takenBytes === undefined || takenBytes + bytes <= gpus.availableBytes(gpu);
  });
  const uuids = gpus.pick({
    ...demand,
    matchesSelector: (gpu) =>
      left.some((one) => one === gpu) && demand.matchesSelector?.(gpu) !== false,
  });
  const added = uuids?.map((uuid) => [uuid, (taken.get(uuid) ?? 0) + bytes] as const);
  return added ? new Map([...taken, ...added]) : null;
}
