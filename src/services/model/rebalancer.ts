/**
 * Spreads the replicas of a stateless service across nodes again, for example after an outage.
 *
 * A rebalancer is idle or moves one replica. It marks that replica with `mustMove`, and `reconcile`
 * then starts a replacement and stops the replica once the replacement is ready. To abandon a move,
 * it removes the mark, which makes the replacement surplus. A controller restart has the same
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

interface RebalanceStep {
  /** The given replicas, with `mustMove` set for the one that is moving. */
  readonly members: readonly GroupMember[];
  /** Delay before the next step is due even if nothing changes, or Infinity. */
  readonly checkAfterMs: number;
}

/** Interval at which an emptier node that has no room is checked again. */
const recheckMs = 30_000;
/** Backoff after an abandoned move. It doubles each time. */
const backOffMinMs = 60_000;
const backOffMaxMs = 3_600_000;

/** Decides which replica of one service moves. Times are monotonic ms. */
export class Rebalancer {
  #move: { readonly taskId: string; readonly others: ReadonlySet<string> } | null = null;
  #backOffMs = backOffMinMs;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  /** @param targets Called only if the replicas share a node. */
  step(
    nowMs: number,
    replicas: number,
    members: readonly GroupMember[],
    targets: () => SpreadTargets,
  ): RebalanceStep {
    this.#reviewMove(nowMs, members);
    const checkAfterMs = this.#move ? Infinity : this.#startMove(nowMs, replicas, members, targets);
    const taskId = this.#move?.taskId;
    return {
      members: members.map((one) => (one.taskId === taskId ? { ...one, mustMove: true } : one)),
      checkAfterMs,
    };
  }

  /** Ends the current move if it is complete or cannot succeed. */
  #reviewMove(nowMs: number, members: readonly GroupMember[]): void {
    if (!this.#move) return;
    const { taskId, others } = this.#move;
    const moving = members.find((member) => member.taskId === taskId);
    if (!moving || moving.isStopping) {
      this.#move = null;
      this.#backOffMs = backOffMinMs;
      return;
    }
    const counts = countByNode(members);
    const isOnTrack = (member: GroupMember) => {
      if (member === moving || others.has(member.taskId)) return member.isReady;
      const isStarting = member.state === 'assigned' || member.state === 'running';
      const isBetter = (counts.get(member.slot) ?? 0) < (counts.get(moving.slot) ?? 0);
      return isStarting && isBetter && member.failures === 0 && !member.isUnreachable;
    };
    if (members.every(isOnTrack)) return;
    this.#move = null;
    this.#notBeforeMs = nowMs + this.#backOffMs;
    this.#backOffMs = nextBackoffMs(
      { firstMs: backOffMinMs, maxMs: backOffMaxMs },
      this.#backOffMs,
    );
  }

  /** Starts a move if one is due. Returns the delay before checking again. */
  #startMove(
    nowMs: number,
    replicas: number,
    members: readonly GroupMember[],
    targets: () => SpreadTargets,
  ): number {
    const isSteady = members.every(({ isReady, mustMove }) => isReady && !mustMove);
    if (!isSteady || members.length !== replicas) return Infinity;
    const counts = countByNode(members);
    const most = Math.max(...counts.values());
    if (most < 2) return Infinity;
    const { eligible, next } = targets();
    const isEmptier = ({ id }: { readonly id: string }) => (counts.get(id) ?? 0) <= most - 2;
    if (!eligible.some(isEmptier)) return Infinity;
    if (!next || !isEmptier(next)) return recheckMs;
    const waitMs = Math.max(next.stableAtMs, this.#notBeforeMs) - nowMs;
    if (waitMs > 0) return waitMs;
    const crowded = members.filter(({ slot }) => counts.get(slot) === most);
    const { taskId } = crowded.reduce((a, b) => (b.ageMs < a.ageMs ? b : a));
    this.#move = { taskId, others: new Set(members.map((member) => member.taskId)) };
    return Infinity;
  }
}

function countByNode(members: readonly GroupMember[]): ReadonlyMap<string | null, number> {
  const counts = new Map<string | null, number>();
  for (const { slot } of members) counts.set(slot, (counts.get(slot) ?? 0) + 1);
  return counts;
}
