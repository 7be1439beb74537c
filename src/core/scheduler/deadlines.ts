/**
 * Enforces the deadlines of nodes and their attempts. It resends assignments, marks attempts as unreachable
 * or lost, and evicts those whose node is no longer trusted.
 */

import { leaseExtensionMs, type Moment, type Timing } from '../../domain/tasks/timing.ts';
import type { ActiveTask } from './active-task.ts';
import type { ActiveTasks } from './active-tasks.ts';
import { lossMs, mayRunElsewhere, unreachableMs } from './after-attempt.ts';
import type { Assignments } from './assignments.ts';
import type { AttemptEnds } from './attempt-ends.ts';
import type { NodeSet } from './node-set.ts';
import { cancelDraft, type Outbox, staleCancelDraft } from './outbox.ts';
import type { PeerContact } from './peer-contact.ts';
import { isTrustedFor } from './placement/trust.ts';
import type { SchedulerNode } from './scheduler-node.ts';

interface DeadlinesDeps {
  readonly timing: Timing;
  readonly tasks: Pick<ActiveTasks, 'get' | 'setUnreachable'>;
  readonly nodes: NodeSet;
  readonly peers: PeerContact;
  readonly assignments: Pick<Assignments, 'send'>;
  readonly ends: AttemptEnds;
  readonly outbox: Pick<Outbox, 'send' | 'sendImmediately'>;
}

export class Deadlines {
  readonly #timing: Timing;
  readonly #tasks: DeadlinesDeps['tasks'];
  readonly #nodes: NodeSet;
  readonly #peers: PeerContact;
  readonly #assignments: DeadlinesDeps['assignments'];
  readonly #ends: AttemptEnds;
  readonly #outbox: DeadlinesDeps['outbox'];

  constructor(deps: DeadlinesDeps) {
    this.#timing = deps.timing;
    this.#tasks = deps.tasks;
    this.#nodes = deps.nodes;
    this.#peers = deps.peers;
    this.#assignments = deps.assignments;
    this.#ends = deps.ends;
    this.#outbox = deps.outbox;
  }

  /** Re-evaluates the deadlines that a heartbeat or registration may have changed. */
  afterContact(at: Moment, node: SchedulerNode, wasOnline: boolean): void {
    if (this.#peers.record(at.nowMs, node)) this.sweep(at);
    else if (!wasOnline) this.#sweepNode(at, node);
  }

  /** Checks every node's deadlines: liveness, lost attempts and unacknowledged assignments. */
  sweep(at: Moment): void {
    this.#nodes.beginSweep();
    for (const node of this.#nodes.values()) {
      this.#nodes.observe(at, node);
      this.#sweepNode(at, node);
      if (node.removed && node.allocation.tasks.size === 0) this.#nodes.delete(node);
    }
  }

  #sweepNode(at: Moment, node: SchedulerNode): void {
    for (const [taskId, sentMs] of node.allocation.tasks) this.#sweepTask(at, node, taskId, sentMs);
  }

  /**
   * Stops an attempt that requires a trusted node after its node was marked as untrusted. The node
   * may be disconnected and miss the cancellation. An attempt with `on_disconnect: exclusive` is
   * therefore replaced only after the node's lease has expired.
   */
  #evict(at: Moment, node: SchedulerNode, task: ActiveTask): void {
    task.isEvicted = true;
    // Do not wait for a commit. Heartbeats renew the attempt's lease even while commits fail.
    this.#outbox.sendImmediately(node, cancelDraft(task.ref, 'SIGKILL', true));
    const marginMs = leaseExtensionMs(task.record.spec) + this.#timing.exclusiveMarginMs;
    const expiredMs = node.trustedLeaseUntilMs + marginMs;
    if (task.record.spec.on_disconnect === 'exclusive' && at.nowMs < expiredMs) {
      return this.#nodes.sweepBefore(expiredMs);
    }
    this.#ends.end(at, task, 'lost', `node ${node.name} is no longer trusted`, null);
  }

  #markLost(at: Moment, node: SchedulerNode, task: ActiveTask, sentMs: number | null): void {
    const { attempt, spec, cancelReason } = task.record;
    // Stop only an exclusive or cancelled attempt. For others, a cancellation would wait in the
    // unresponsive link and stop the attempt when the network recovers.
    if (spec.on_disconnect === 'exclusive' || cancelReason !== null)
      this.#outbox.send(node, staleCancelDraft(task.ref));
    else if (node.contact.session !== null) {
      node.lostOnLink.set(task.id, { attempt, sentMs, gpus: node.gpus.reservations.of(task.id) });
    }
    const reason = node.removed
      ? `node ${node.name} was removed from the cluster`
      : `node ${node.name} stopped responding`;
    this.#ends.end(at, task, 'lost', reason, null);
  }

  /** Like `lossMs`, but later while the controller's own network may be the cause of the silence. */
  #lossMs(at: Moment, node: SchedulerNode, task: ActiveTask): number {
    const lostAtMs = lossMs(node, task, this.#timing);
    if (lostAtMs > at.nowMs || node.removed || task.record.cancelReason !== null) return lostAtMs;
    if (!mayRunElsewhere(node, task) || this.#peers.mayTakeOver(task, node, this.#nodes))
      return lostAtMs;
    return this.#peers.holdUntilMs(node);
  }

  #sweepTask(at: Moment, node: SchedulerNode, taskId: string, sentMs: number | null): void {
    const task = this.#tasks.get(taskId);
    if (!task) return;
    if (task.isEvicted || !isTrustedFor(node, task.record.spec)) return this.#evict(at, node, task);
    const lostAtMs = this.#lossMs(at, node, task);
    if (lostAtMs <= at.nowMs) return this.#markLost(at, node, task, sentMs);
    this.#nodes.sweepBefore(lostAtMs);
    const unreachableAtMs = unreachableMs(node, task.record, this.#timing);
    this.#tasks.setUnreachable(task, node, unreachableAtMs <= at.nowMs);
    if (!task.isUnreachable) this.#nodes.sweepBefore(unreachableAtMs);
    if (sentMs === null || node.contact.session === null) return;
    const resendMs = sentMs + this.#timing.resendMs;
    if (resendMs > at.nowMs) return this.#nodes.sweepBefore(resendMs);
    node.allocation.tasks.set(taskId, at.nowMs);
    this.#nodes.sweepBefore(at.nowMs + this.#timing.resendMs);
    this.#assignments.send(task, node);
  }
}
