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
import { nextBackoffMs } from '../../lib/backoff.ts';
import type { GroupMember } from './service.ts';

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
  members: readonly GroupMember[],
  targets: () => SpreadTargets,
): RebalanceStep {
  const rebalancing = reviewMove(before, nowMs, members);
  const wait = (checkAfterMs: number) => ({ rebalancing, checkAfterMs });
  const isSteady = members.every(({ isReady, mustMove }) => isReady && !mustMove);
  if (rebalancing.move || !isSteady || members.length !== replicas) return wait(Infinity);
  const counts = countByNode(members);
  const most = Math.max(...counts.values());
  if (most < 2) return wait(Infinity);
  const { eligible, next } = targets();
  const isEmptier = ({ id }: { readonly id: string }) => (counts.get(id) ?? 0) <= most - 2;
  if (!eligible.some(isEmptier)) return wait(Infinity);
  if (!next || !isEmptier(next)) return wait(recheckMs);
  const waitMs = Math.max(next.stableAtMs, rebalancing.notBeforeMs) - nowMs;
  if (waitMs > 0) return wait(waitMs);
  const crowded = members.filter(({ slot }) => counts.get(slot) === most);
  const { taskId } = crowded.reduce((a, b) => (b.ageMs < a.ageMs ? b : a));
  const move = { taskId, others: new Set(members.map((member) => member.taskId)) };
  return { rebalancing: { ...rebalancing, move }, checkAfterMs: Infinity };
}

/** Ends the current move if it is complete or cannot succeed. */
function reviewMove(
  state: Rebalancing,
  nowMs: number,
  members: readonly GroupMember[],
): Rebalancing {
  const { move, backOffMs } = state;
  if (!move) return state;
  const moving = members.find((member) => member.taskId === move.taskId);
  if (!moving || moving.isStopping) return { ...state, move: null, backOffMs: backOffMinMs };
  const counts = countByNode(members);
  const isOnTrack = (member: GroupMember) => {
    if (member === moving || move.others.has(member.taskId)) return member.isReady;
    const isStarting = member.state === 'assigned' || member.state === 'running';
    const isBetter = (counts.get(member.slot) ?? 0) < (counts.get(moving.slot) ?? 0);
    return isStarting && isBetter && member.failures === 0 && !member.isUnreachable;
  };
  if (members.every(isOnTrack)) return state;
  return {
    move: null,
    notBeforeMs: nowMs + backOffMs,
    backOffMs: nextBackoffMs({ firstMs: backOffMinMs, maxMs: backOffMaxMs }, backOffMs),
  };
}

function countByNode(members: readonly GroupMember[]): ReadonlyMap<string | null, number> {
  const counts = new Map<string | null, number>();
  for (const { slot } of members) counts.set(slot, (counts.get(slot) ?? 0) + 1);
  return counts;
}
