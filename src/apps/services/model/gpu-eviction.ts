/** Selects the idle services to stop, so that a waiting replica gets a GPU. */

import type { ActiveTask } from '../../../core/scheduler/active-task.ts';
import type { Candidate } from '../../../core/scheduler/placement/candidate.ts';
import type { Demand } from '../../../core/scheduler/placement/demand.ts';
import { fitsWithout } from '../../../core/scheduler/placement/fits-without.ts';
import { rules } from '../../../core/scheduler/placement/rules.ts';
import type { DispatcherView } from '../../../core/scheduler/view.ts';
import { isUnused } from './idle-timeout.ts';
import { gatewaySettingsOf, type ServiceRecord } from './service.ts';

/** A replica that is stopping, or that could be stopped. */
export interface Evictable {
  /** The id of the replica's task. */
  readonly id: string;
  readonly serviceId: string;
  readonly account: string;
  readonly nodeId: string;
  readonly demand: Demand;
  /** When its service was last used, in monotonic ms. -Infinity if the replica is already stopping. */
  readonly usedAtMs: number;
}

/** The ids of the services that wait for a GPU, and of those that must sleep early to free one. */
interface Evictions {
  readonly waiting: readonly string[];
  readonly evicted: readonly string[];
}

/** @param usedAtMsOf Returns when a service was last used. See `decideSleep`. */
export function planEvictions(
  services: readonly ServiceRecord[],
  tasks: Pick<DispatcherView, 'tasksInGroup' | 'nodes' | 'isHeldByQuota'>,
  usedAtMsOf: (serviceId: string) => number | null,
  nowMs: number,
): Evictions {
  const withGpus = services.flatMap((service) => {
    const replicas = tasks.tasksInGroup(service.id).filter(({ demand }) => demand.gpus !== null);
    return replicas.map((replica) => ({ service, replica }));
  });
  const holders = withGpus.filter(({ replica }) => replica.isPlaced);
  if (!holders.some(({ service }) => gatewaySettingsOf(service).idle_ms !== null))
    return { waiting: [], evicted: [] };
  let evictable = holders.flatMap(({ service, replica }): Evictable[] => {
    const { record, demand, account } = replica;
    const isStopping = record.cancelReason !== null;
    const usedAtMs = isStopping ? -Infinity : usedAtMsOf(service.id);
    if (usedAtMs === null || record.nodeId === null) return [];
    if (!isStopping && !isUnused(service, usedAtMs, nowMs)) return [];
    return [
      { id: record.id, serviceId: service.id, account, nodeId: record.nodeId, demand, usedAtMs },
    ];
  });
  const waiting = withGpus.filter(({ replica }) => replica.record.state === 'queued');
  const evicted = waiting.flatMap(({ service, replica }) => {
    const others = evictableBy(replica, service.id, tasks, evictable);
    const victims = chooseEvictions(replica.demand, [...tasks.nodes()], others);
    // Do not count the same victims for the next waiting replica, which needs capacity of its own.
    evictable = evictable.filter((one) => !victims.includes(one));
    return victims.flatMap(({ serviceId, usedAtMs }) => (usedAtMs === -Infinity ? [] : serviceId));
  });
  return { waiting: waiting.map(({ service }) => service.id), evicted };
}

/** Returns the replicas that may be stopped for a waiting replica of a service. */
export function evictableBy(
  waiting: Readonly<ActiveTask>,
  serviceId: string,
  tasks: Pick<DispatcherView, 'isHeldByQuota'>,
  replicas: readonly Evictable[],
): readonly Evictable[] {
  // If the waiting replica is held by its quota, evict only replicas of the same account, because
  // others free no quota.
  const isAtQuota = tasks.isHeldByQuota(waiting);
  return replicas.filter(
    (one) => one.serviceId !== serviceId && (!isAtQuota || one.account === waiting.account),
  );
}

/** The placement rules that stopping a replica can satisfy. `fitsWithout` evaluates them. */
const capacityRules = new Set(['cpus', 'memory', 'gpus', 'attempts']);

/**
 * Returns the replicas that must stop before the demand fits on one of the nodes. The result is empty if
 * the demand fits already, or if stopping all of them would not be enough.
 *
 * The least recently used replicas go first. A replica is spared if stopping it makes no difference, for
 * example because it uses another GPU.
 */
export function chooseEvictions(
  demand: Demand,
  nodes: readonly Candidate[],
  replicas: readonly Evictable[],
): readonly Evictable[] {
  const oldestFirst = replicas.toSorted((a, b) => a.usedAtMs - b.usedAtMs || 0);
  const plans = nodes
    .filter((node) =>
      rules.every((rule) => capacityRules.has(rule.name) || rule.passes(node, demand)),
    )
    .flatMap((node) => {
      let victims = oldestFirst.filter(({ nodeId }) => nodeId === node.id);
      if (!fitsWithout(node, victims, [demand])) return [];
      for (const spared of victims.toReversed()) {
        const others = victims.filter((victim) => victim !== spared);
        if (fitsWithout(node, others, [demand])) victims = others;
      }
      return [victims];
    });
  const lastUseMs = (victims: readonly Evictable[]) => victims.at(-1)?.usedAtMs ?? -Infinity;
  return plans.toSorted((a, b) => lastUseMs(a) - lastUseMs(b) || a.length - b.length)[0] ?? [];
}
