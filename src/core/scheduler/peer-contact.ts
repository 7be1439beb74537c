/** Detects that the controller, rather than a silent node, may be the one without a network. */
import { overdueMs } from '../../domain/nodes/liveness.ts';
import type { Timing } from '../../domain/tasks/timing.ts';
import type { ActiveTask } from './active-task.ts';
import type { NodeSet } from './node-set.ts';
import { firstFailedRule } from './placement/place.ts';
import { waitingRules } from './reservation.ts';
import type { SchedulerNode } from './scheduler-node.ts';

/**
 * Tracks the controller's contact with nodes on other machines. A node's silence counts against it
 * only once another node has shown that the controller's network works. In a cluster of two
 * machines no other node can show that, so the wait is limited to `Timing.isolationMs`. See `mayTakeOver` for
 * the jobs that do not wait.
 */
export class PeerContact {
  readonly #timing: Timing;
  readonly #ownNodeId: string | null;
  #lastContactMs = Number.NEGATIVE_INFINITY;
  /** When contact resumed after a period in which no other node was in contact. */
  #recoveredMs = Number.NEGATIVE_INFINITY;
  /** Whether the next contact may change a result of `holdUntilMs`. */
  #isContactAwaited = false;
  #followsOutage = false;

  /** @param ownNodeId The node on the controller's machine, whose link needs no network. */
  constructor(timing: Timing, ownNodeId: string | null) {
    this.#timing = timing;
    this.#ownNodeId = ownNodeId;
  }

  /**
   * Call when the controller starts.
   * @param followsOutage Whether the controllers could not elect a leader for some time before.
   */
  start(nowMs: number, followsOutage: boolean): void {
    this.#lastContactMs = nowMs;
    this.#followsOutage = followsOutage;
  }

  /** Records a heartbeat or registration. Returns true if `holdUntilMs` may have changed. */
  record(nowMs: number, node: Readonly<SchedulerNode>): boolean {
    if (node.id === this.#ownNodeId) return false;
    if (nowMs - this.#lastContactMs > 2 * overdueMs(node.contact)) this.#recoveredMs = nowMs;
    this.#lastContactMs = nowMs;
    const wasAwaited = this.#isContactAwaited;
    this.#isContactAwaited = false;
    return wasAwaited;
  }

  /** After a controller stall, keeps these times in step with the deadlines of the nodes. */
  extend(ms: number): void {
    this.#lastContactMs += ms;
    this.#recoveredMs += ms;
  }

  /**
   * Whether, of two machines, the controller's own should run a job of the silent one without the wait. That
   * needs no network, and loses little if the job has run for less time than the wait would take.
   */
  mayTakeOver(
    { record, demand }: ActiveTask,
    { contact, hasRegistered }: Readonly<SchedulerNode>,
    nodes: Pick<NodeSet, 'get' | 'values'>,
  ): boolean {
    const { lifetime, restart, mounts, nodes: ranks } = record.spec;
    // Both copies could write to a mounted directory.
    if (lifetime === 'service' || restart === 'no' || (mounts ?? ranks) !== undefined) return false;
    const own = nodes.get(this.#ownNodeId);
    if (own === undefined || !hasRegistered || nodes.values().drop(2).next().done !== true)
      return false;
    const ranMs = (contact.lastContactWallMs ?? Infinity) - (record.assignedAt ?? 0);
    return ranMs < this.#timing.isolationMs && firstFailedRule(own, demand, waitingRules) === null;
  }

  /** Returns the time before which a silent node's attempts must not be marked lost. */
  holdUntilMs(node: Readonly<SchedulerNode>): number {
    if (node.id === this.#ownNodeId) return Number.NEGATIVE_INFINITY;
    const { isolationMs, reconnectMs } = this.#timing;
    if (node.contact.wasActiveAtClose) {
      // After an outage, TCP delivers the old heartbeats of a link that the node gave up, and then its end.
      const wasAbandoned =
        node.contact.disconnectedMs - node.contact.resumedMs < overdueMs(node.contact);
      return wasAbandoned ? node.contact.resumedMs + reconnectMs : Number.NEGATIVE_INFINITY;
    }
    const limitMs = node.contact.lastContactMs + isolationMs;
    const silentSinceMs =
      node.contact.lastContactMs + (node.hasRegistered ? overdueMs(node.contact) : 0);
    if (this.#lastContactMs <= silentSinceMs) {
      this.#isContactAwaited = true;
      return limitMs;
    }
    if (this.#recoveredMs <= node.contact.lastContactMs) {
      if (node.hasRegistered) return Number.NEGATIVE_INFINITY;
      // Gossip's verdict may be from the fault that caused the election.
      return (
        node.contact.lastContactMs + (this.#followsOutage ? reconnectMs : node.contact.silentMs)
      );
    }
    // After an outage, the nodes reconnect one by one, each at the end of its own backoff.
    return Math.min(this.#recoveredMs, limitMs) + reconnectMs;
  }
}
