/**
 * Spreads the replicas of a stateless service across nodes again, for example after an outage.
 *
 * The rebalancer is idle or moves one replica. The planner marks that replica with `mustMove`, and
 * `reconcile` then starts a replacement and stops the replica once the replacement is ready. Abandoning
 * a move removes the mark, which makes the replacement surplus. A controller restart has the same
 * effect, so no state is stored.
 *
 * Invariants: a move never lowers the number of ready replicas. It goes only to a node with at
 * least two replicas fewer, so each move improves the spread and replicas cannot oscillate.
 */
import { nextBackoffMs } from '../../../lib/backoff.ts';
import type { ReplicaState } from './service.ts';

/** The nodes to which a replica could move. */
export interface SpreadTargets {
  /** The available nodes that could run a replica if they had free resources. */
  readonly eligible: readonly { readonly id: string }[];
  /** The node that the scheduler would choose for a new replica now, or null if none has room. */
  readonly next: { readonly id: string; readonly stableAtMs: number } | null;
}

/** The rebalancer's state for one service. Times are monotonic ms. */
export interface Rebalancing {
  /** The replica that is moving, and the replicas that existed when the move started. */
  readonly move: { readonly taskId: string; readonly others: ReadonlySet<string> } | null;
  readonly backOffMs: number;
  readonly notBeforeMs: number;
}

interface RebalanceStep {
  readonly rebalancing: Rebalancing;
  /** Delay before the next step is due even if nothing changes, or Infinity. */
  readonly checkAfterMs: number;
}

/** Interval at which an emptier node that has no room is checked again. */
const recheckMs = 30_000;
/** Backoff after an abandoned move. It doubles each time. */
const backOffMinMs = 60_000;
const backOffMaxMs = 3_600_000;

/** The state before the first move. */
export const notRebalancing: Rebalancing = {
  move: null,
  backOffMs: backOffMinMs,
  notBeforeMs: -Infinity,
};

/**
 * Decides which replica of one service moves.
 * @param targets Called only if the replicas share a node.
 */
export function rebalance(
  before: Rebalancing,
  nowMs: number,
  replicas: number,
  tasks: readonly ReplicaState[],
  targets: () => SpreadTargets,
): RebalanceStep {
  const rebalancing = reviewMove(before, nowMs, tasks);
  const wait = (checkAfterMs: number) => ({ rebalancing, checkAfterMs });
  const isSteady = tasks.every(({ isReady, mustMove }) => isReady && !mustMove);
  if (rebalancing.move || !isSteady || tasks.length !== replicas) return wait(Infinity);
  const counts = countByNode(tasks);
  const most = Math.max(...counts.values());
  if (most < 2) return wait(Infinity);
  const { eligible, next } = targets();
  const isEmptier = ({ id }: { readonly id: string }) => (counts.get(id) ?? 0) <= most - 2;
  if (!eligible.some(isEmptier)) return wait(Infinity);
  if (!next || !isEmptier(next)) return wait(recheckMs);
  const waitMs = Math.max(next.stableAtMs, rebalancing.notBeforeMs) - nowMs;
  if (waitMs > 0) return wait(waitMs);
  const crowded = tasks.filter(({ slot }) => counts.get(slot) === most);
  const { taskId } = crowded.reduce((a, b) => (b.ageMs < a.ageMs ? b : a));
  const move = { taskId, others: new Set(tasks.map((replica) => replica.taskId)) };
  return { rebalancing: { ...rebalancing, move }, checkAfterMs: Infinity };
}

/** Ends the current move if it is complete or cannot succeed. */
function reviewMove(
  state: Rebalancing,
  nowMs: number,
  tasks: readonly ReplicaState[],
): Rebalancing {
  const { move, backOffMs } = state;
  if (!move) return state;
  const moving = tasks.find((replica) => replica.taskId === move.taskId);
  if (!moving || moving.isStopping) return { ...state, move: null, backOffMs: backOffMinMs };
  const counts = countByNode(tasks);
  const isOnTrack = (replica: ReplicaState) => {
    if (replica === moving || move.others.has(replica.taskId)) return replica.isReady;
    const isStarting = replica.state === 'assigned' || replica.state === 'running';
    const isBetter = (counts.get(replica.slot) ?? 0) < (counts.get(moving.slot) ?? 0);
    return isStarting && isBetter && replica.failures === 0 && !replica.isUnreachable;
  };
  if (tasks.every(isOnTrack)) return state;
  return {
    move: null,
    notBeforeMs: nowMs + backOffMs,
    backOffMs: nextBackoffMs({ firstMs: backOffMinMs, maxMs: backOffMaxMs }, backOffMs),
  };
}

function countByNode(tasks: readonly ReplicaState[]): ReadonlyMap<string | null, number> {
  const counts = new Map<string | null, number>();
  for (const { slot } of tasks) counts.set(slot, (counts.get(slot) ?? 0) + 1);
  return counts;
}
