/**
 * The scaling rule: how many workers each pool needs, and which workers to start and to stop.
 *
 * A worker is `starting` from before its provider is called until it joins, then `running`, and `stopping`
 * until the provider no longer lists it. States only advance.
 *
 * Invariant: workers in all three states count towards the maximum, because each may hold a machine.
 */

import { backoffMs } from '../../../lib/backoff.ts';
import { formatDuration } from '../../../lib/duration.ts';
import type { Candidate } from '../../scheduler/placement/candidate.ts';
import type { Demand } from '../../scheduler/placement/demand.ts';
import { firstFailedRule } from '../../scheduler/placement/place.ts';
import { poolLimits } from '../limits.ts';
import type { PoolOffer } from './definition.ts';

export const workerStates = ['starting', 'running', 'stopping'] as const;
export type WorkerState = (typeof workerStates)[number];

export interface WaitingTasks {
  readonly demand: Demand;
  readonly count: number;
}

export interface PoolRoom {
  readonly shape: Candidate;
  /** The number of empty workers that the pool has or may add. */
  readonly room: number;
}

/** Absorbs the rounding errors in sums of fractions of a worker. */
const epsilon = 1e-9;

/** Returns how many empty workers each pool needs. Tasks overflow from each pool to the next. */
export function workersWanted(
  pools: readonly PoolRoom[],
  waiting: readonly WaitingTasks[],
): readonly number[] {
  const left = waiting.map((tasks) => ({ ...tasks }));
  return pools.map(({ shape, room }) => {
    let used = 0;
    for (const tasks of left) {
      if (tasks.count === 0 || firstFailedRule(shape, tasks.demand) !== null) continue;
      const perWorker = tasksPerWorker(shape, tasks.demand);
      const taken = Math.min(tasks.count, Math.floor((room - used) * perWorker + epsilon));
      if (taken <= 0) continue;
      tasks.count -= taken;
      used += taken / perWorker;
    }
    return Math.max(0, Math.ceil(used - epsilon));
  });
}

function tasksPerWorker({ capacity, gpus }: Candidate, demand: Demand): number {
  const { milliCpus, memoryBytes } = demand.resources;
  const sharedBytes = demand.gpus?.memoryBytes;
  const perGpu = sharedBytes ? Math.floor((gpus.all[0]?.memoryBytes ?? 0) / sharedBytes) : 1;
  const most = Math.min(
    capacity.milliCpus / Math.max(1, milliCpus),
    capacity.memoryBytes / Math.max(1, memoryBytes),
    demand.gpus ? (gpus.count * perGpu) / demand.gpus.count : Number.POSITIVE_INFINITY,
  );
  return Math.max(1, Math.floor(most));
}

export interface WorkerFacts {
  readonly id: string;
  readonly state: WorkerState;
  readonly ageMs: number;
  /** The time since the worker joined, and since it last had a task. Default: 0. */
  readonly joinedForMs?: number;
  readonly idleForMs?: number;
  /** The state of the worker's node. `none` means that it has not joined. */
  readonly node: 'none' | 'connected' | 'disconnected' | 'removed';
  /** Whether a rotation of the CA has invalidated the worker's join code. Default: false. */
  readonly isCodeOutdated?: boolean;
  readonly hasHadTask: boolean;
  /** Whether the provider lists the worker. Null if it has not been queried since the worker's start. */
  readonly isListed: boolean | null;
}

export interface PoolFacts {
  readonly offer: Pick<PoolOffer, 'max' | 'idle_timeout_ms' | 'join_timeout_ms'> &
    Partial<Pick<PoolOffer, 'wall_time_ms'>>;
  readonly state: 'active' | 'paused' | 'removing';
  /** Consecutive failed workers. */
  readonly failures: number;
  readonly sinceFailureMs: number;
  /** From `workersWanted`. */
  readonly wanted: number;
  /** Oldest first. */
  readonly workers: readonly WorkerFacts[];
}

export interface Scaling {
  readonly start: number;
  /** `failure` is null if the worker is merely finished or no longer needed. */
  readonly stop: readonly { readonly id: string; readonly failure: string | null }[];
}

/**
 * Whether a worker is expected to take waiting tasks. A worker that cannot take any must not cause more
 * to start.
 */
export function isUnused({
  state,
  hasHadTask,
}: Pick<WorkerFacts, 'state' | 'hasHadTask'>): boolean {
  return state !== 'stopping' && !hasHadTask;
}

const startBackoff = { firstMs: 2000, maxMs: poolLimits.poolRetryMsMax };

export function scale(pool: PoolFacts): Scaling {
  const { offer, state, failures, wanted, workers } = pool;
  const unused = workers.filter(isUnused);
  const stop = workers.flatMap((worker) => {
    const failure = reasonToStop(pool, worker, unused.indexOf(worker) >= wanted);
    return failure === undefined ? [] : [{ id: worker.id, failure }];
  });
  const isBackingOff = failures > 0 && pool.sinceFailureMs < backoffMs(startBackoff, failures - 1);
  if (state !== 'active' || isBackingOff || stop.length > 0) return { start: 0, stop };
  // After a failure, one worker must succeed before more are requested.
  const pendingMax = failures > 0 ? 1 : poolLimits.pendingWorkersMax;
  const start = Math.min(Math.min(wanted, pendingMax) - unused.length, offer.max - workers.length);
  return { start: Math.max(0, start), stop };
}

/** Returns the failure, null to stop the worker without one, or undefined to keep the worker. */
function reasonToStop(
  { offer, state, wanted }: PoolFacts,
  worker: WorkerFacts,
  isSurplus: boolean,
): string | null | undefined {
  const { node, ageMs, isListed } = worker;
  if (worker.state === 'stopping') return undefined;
  if (state === 'removing') return null;
  if (node === 'removed' || (node === 'disconnected' && isListed === false)) {
    return worker.hasHadTask || wanted === 0 ? null : 'the worker ran none of the waiting tasks';
  }
  if (node !== 'none') {
    // A worker that has joined normally stops by itself. Stop it only if it is overdue, as a faulty or
    // hostile one can be.
    const { joinedForMs = 0, idleForMs = 0 } = worker;
    const overdueMs = Math.max(
      idleForMs - offer.idle_timeout_ms,
      joinedForMs - (offer.wall_time_ms ?? Number.POSITIVE_INFINITY),
    );
    return overdueMs >= poolLimits.workerOverdueMsMax ? null : undefined;
  }
  // The worker can no longer join, through no fault of the provider.
  if (worker.isCodeOutdated) return null;
  if (isListed === false) return 'the worker ended before it joined';
  if (ageMs >= offer.join_timeout_ms)
    return `the worker did not join within ${formatDuration(offer.join_timeout_ms)}`;
  // Keep the place in the provider's queue for a while, because more tasks often follow.
  return state === 'paused' || (isSurplus && ageMs >= offer.idle_timeout_ms) ? null : undefined;
}
