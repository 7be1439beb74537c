/**
 * Applies what nodes report over their control links: registrations, heartbeats, progress and results. It
 * also decides about a reported attempt that is not current, which is adopted, stopped or kept as an orphan.
 */

import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { isAdoptable } from '../../domain/tasks/records.ts';
import type { Moment, Timing } from '../../domain/tasks/timing.ts';
import type { DataOf, LinkMessage } from '../../platform/link/model/messages.ts';
import type { ActiveTask, AttemptRef } from './active-task.ts';
import type { ActiveTasks } from './active-tasks.ts';
import type { AttemptEnd } from './after-attempt.ts';
import type { Assignments } from './assignments.ts';
import type { AttemptEnds } from './attempt-ends.ts';
import type { Deadlines } from './deadlines.ts';
import { stopsJob } from './gang.ts';
import type { AttemptSummary } from './link-messages.ts';
import type { NodeSet } from './node-set.ts';
import type { ReportedAttempt } from './orphans.ts';
import { ackDraft, cancelDraft, type Outbox, preemptDraft, staleCancelDraft } from './outbox.ts';
import { isTrustedFor } from './placement/trust.ts';
import type { Recalls } from './recalls.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import { isResult } from './votes.ts';

export type OrphanInput =
  /** The result of looking up a possible orphan in the store. See orphans.ts. */
  | {
      readonly type: 'orphan_checked';
      readonly nodeId: string;
      readonly ref: AttemptRef;
      readonly hasTaskEnded: boolean;
    }
  | {
      readonly type: 'orphans_described';
      readonly nodeId: string;
      readonly attempts: readonly AttemptSummary[];
    }
  | { readonly type: 'stop_orphan'; readonly nodeId: string; readonly ref: AttemptRef };

interface NodeReportsDeps {
  readonly timing: Timing;
  readonly tasks: ActiveTasks;
  readonly nodes: Pick<NodeSet, 'get' | 'lend' | 'markSeen' | 'measured' | 'sweepBefore'>;
  readonly assignments: Pick<Assignments, 'current' | 'hold' | 'send'>;
  readonly ends: AttemptEnds;
  readonly deadlines: Pick<Deadlines, 'afterContact'>;
  readonly recalls: Pick<Recalls, 'started' | 'forget'>;
  readonly outbox: Pick<Outbox, 'send' | 'sendImmediately' | 'changed'>;
  readonly requestPlacement: () => void;
}

export class NodeReports {
  readonly #timing: Timing;
  readonly #tasks: ActiveTasks;
  readonly #nodes: NodeReportsDeps['nodes'];
  readonly #assignments: NodeReportsDeps['assignments'];
  readonly #ends: AttemptEnds;
  readonly #deadlines: NodeReportsDeps['deadlines'];
  readonly #recalls: NodeReportsDeps['recalls'];
  readonly #outbox: NodeReportsDeps['outbox'];
  readonly #requestPlacement: () => void;

  constructor(deps: NodeReportsDeps) {
    this.#timing = deps.timing;
    this.#tasks = deps.tasks;
    this.#nodes = deps.nodes;
    this.#assignments = deps.assignments;
    this.#ends = deps.ends;
    this.#deadlines = deps.deadlines;
    this.#recalls = deps.recalls;
    this.#outbox = deps.outbox;
    this.#requestPlacement = deps.requestPlacement;
  }

  register(at: Moment, nodeId: string, session: number, data: DataOf<'register'>): void {
    const node = this.#nodes.get(nodeId);
    if (!node || node.removed || session < node.contact.lastSession) return;
    node.contact.session = session;
    node.contact.lastSession = session;
    const isSameBoot = data.boot !== undefined && node.registration?.boot === data.boot;
    node.register(data, this.#timing);
    if (data.lending) this.#nodes.lend(at, node, data.lending);
    this.#nodes.markSeen(at, node);
    const reported = new Map(data.attempts.map((attempt) => [attempt.task_id, attempt]));
    for (const taskId of [...node.allocation.tasks.keys()]) {
      const task = this.#tasks.get(taskId);
      if (!task) continue;
      if (reported.get(taskId)?.attempt !== task.record.attempt) {
        // If the daemon has not restarted and never accepted the assignment, the message was lost
        // with its previous link, so resend it.
        if (isSameBoot && node.allocation.tasks.get(taskId) !== null && !this.#mustStop(task)) {
          node.allocation.tasks.set(taskId, at.nowMs);
          this.#assignments.send(task, node);
          this.#resendPreemption(node, task);
        } else this.#ends.end(at, task, 'lost', 'the node reconnected without the attempt', null);
      } else if (this.#mustStop(task)) {
        this.#outbox.send(node, cancelDraft(task.ref, 'SIGTERM'));
      } else this.#resendPreemption(node, task);
      // The machine may have restarted the process, so its old health check result is void.
      if (task.isUnreachable && !isSameBoot) task.readiness = null;
    }
    const unknown: ReportedAttempt[] = [];
    for (const attempt of data.attempts) {
      const task = this.#assignments.current(nodeId, attempt) ?? this.#readopt(at, node, attempt);
      if (!task) {
        if (this.#mayBeOrphan(attempt)) unknown.push(attempt);
        else this.#outbox.send(node, staleCancelDraft(attempt));
        continue;
      }
      node.allocation.tasks.set(task.id, null);
      node.holdGpus(task.id, task.demand, attempt.gpus ?? []);
      task.restarts = attempt.restarts ?? 0;
      // The node's report that the attempt started may have been lost when the previous connection
      // closed, so record the start now.
      if (attempt.state === 'running') this.#started(at, task);
      if (attempt.state !== 'starting') this.#recalls.forget(task);
      if (attempt.readiness) this.#tasks.observed(task, attempt.readiness);
    }
    node.orphans.replace(unknown);
    this.#updatePauseReasons(node);
    this.#deadlines.afterContact(at, node, false);
    this.#requestPlacement();
  }

  #resendPreemption(node: SchedulerNode, { ref, preemptionReason }: ActiveTask): void {
    if (preemptionReason !== null) this.#outbox.send(node, preemptDraft(ref, preemptionReason));
  }

  /** Whether the task has been cancelled, or another rank of its multi-node job has failed. */
  #mustStop(task: ActiveTask): boolean {
    const ranks = this.#tasks.gangOf(task);
    return task.record.cancelReason !== null || ranks.some(({ record }) => stopsJob(record));
  }

  /** Makes a lost attempt current again if it has no successor. Returns its task in that case. */
  #readopt(
    at: Moment,
    node: SchedulerNode,
    reported: AttemptRef & Partial<ReportedAttempt>,
  ): ActiveTask | undefined {
    const task = this.#tasks.get(reported.task_id);
    if (!task || !isAdoptable(task.record)) return undefined;
    const { nodeId, attempt, spec } = task.record;
    if (nodeId !== node.id || attempt !== reported.attempt) return undefined;
    // An `exclusive` attempt must not outlive its lease, but the result of one that ended is valid.
    const isFenced = spec.on_disconnect === 'exclusive' && reported.state !== 'ended';
    if (isFenced || !isTrustedFor(node, spec)) return undefined;
    this.#tasks.readopted(at, task);
    this.#assignments.hold(at, node, task, null);
    return task;
  }

  /** Adopts or stops the attempts that were marked lost while the node's link was silent. */
  #resumeLink(at: Moment, node: SchedulerNode): void {
    for (const [taskId, { attempt, sentMs, gpus }] of node.lostOnLink) {
      const ref = { task_id: taskId, attempt };
      const task = this.#readopt(at, node, ref);
      if (!task) {
        this.#outbox.send(node, staleCancelDraft(ref));
        continue;
      }
      node.allocation.tasks.set(taskId, sentMs);
      node.holdGpus(taskId, task.demand, gpus);
    }
    node.lostOnLink.clear();
    this.#nodes.sweepBefore(at.nowMs);
  }

  /** Whether the attempt still runs, and the unfinished tasks do not show that it is superseded. */
  #mayBeOrphan({ task_id: taskId, attempt, state }: ReportedAttempt): boolean {
    const record = this.#tasks.get(taskId)?.record;
    if (state === 'ended') return false;
    if (!record) return true;
    // The restored task will run again, so an `exclusive` attempt must be stopped instead of kept as an
    // orphan.
    return attempt > record.attempt && record.spec.on_disconnect !== 'exclusive';
  }

  updateOrphans(input: OrphanInput): void {
    const node = this.#nodes.get(input.nodeId);
    if (!node) return;
    if (input.type === 'orphans_described') {
      for (const summary of input.attempts) node.orphans.describe(summary);
      return;
    }
    const orphan = node.orphans.get(input.ref);
    if (!orphan) return;
    if (input.type === 'stop_orphan') {
      orphan.isStopping = true;
      this.#outbox.send(node, cancelDraft(input.ref, 'SIGTERM'));
    } else if (input.hasTaskEnded) {
      this.#forgetOrphan(node, input.ref);
      this.#outbox.send(node, staleCancelDraft(input.ref));
    } else orphan.isConfirmed = true;
  }

  #forgetOrphan(node: SchedulerNode, ref: AttemptRef): void {
    node.orphans.delete(ref);
    this.#requestPlacement();
  }

  message(at: Moment, nodeId: string, session: number, message: LinkMessage): void {
    const node = this.#nodes.get(nodeId);
    if (!node || node.contact.session !== session) return;
    if (node.lostOnLink.size > 0) this.#resumeLink(at, node);
    switch (message.message_type) {
      case 'heartbeat': {
        const wasOnline = node.online;
        if (node.recordMeasurement(message.data)) this.#requestPlacement();
        node.observations.decay(at.nowMs);
        this.#nodes.measured(node);
        if (message.data.status === 'stopping') node.contact.stopping = true;
        if (message.data.stops_attempts) node.contact.stopsAttempts = true;
        if (at.nowMs - node.contact.lastContactMs > node.contact.silentMs)
          node.contact.resumedMs = at.nowMs;
        this.#nodes.markSeen(at, node);
        this.#deadlines.afterContact(at, node, wasOnline);
        return this.#renewLease(node, message.message_id);
      }
      case 'metrics':
        if (node.recordMeasurement(message.data)) this.#requestPlacement();
        return this.#nodes.measured(node);
      case 'lending':
        this.#nodes.lend(at, node, message.data);
        return this.#updatePauseReasons(node);
      case 'task_accepted':
      case 'task_progress':
        return this.#progress(at, node, message);
      case 'task_rejected': {
        const task = this.#assignments.current(nodeId, message.data);
        if (task) this.#ends.end(at, task, 'rejected', message.data.reason, null);
        return this.#outbox.send(
          node,
          ackDraft(message.message_id, { accepted: task !== undefined }),
        );
      }
      case 'task_result':
        return this.#result(at, node, message);
      case 'error':
        return this.#onParseError(at, node, message.data);
      default:
        return;
    }
  }

  /**
   * Updates the status text (`reason`) of a node's running tasks to show whether and why they are
   * paused.
   */
  #updatePauseReasons(node: SchedulerNode): void {
    for (const id of node.allocation.tasks.keys()) {
      const task = this.#tasks.get(id);
      if (task?.record.state !== 'running') continue;
      const reason = node.pauseReason ?? task.runningNote;
      if (task.record.reason === reason) continue;
      task.record.reason = reason;
      this.#outbox.changed(task);
    }
  }

  #renewLease(node: SchedulerNode, messageId: string): void {
    this.#outbox.sendImmediately(node, ackDraft(messageId, { lease_ms: node.contact.leaseMs }));
  }

  #progress(
    at: Moment,
    node: SchedulerNode,
    message: Extract<LinkMessage, { message_type: 'task_accepted' | 'task_progress' }>,
  ): void {
    const task = this.#assignments.current(node.id, message.data);
    if (!task)
      return node.orphans.get(message.data)
        ? undefined
        : this.#outbox.send(node, staleCancelDraft(message.data));
    node.allocation.tasks.set(task.id, null);
    if (message.message_type !== 'task_progress') return;
    const { started_at: startedAt, readiness, message: progressText } = message.data;
    if (startedAt !== undefined) this.#started(at, task);
    const { is_preparing: isPreparing = startedAt === undefined } = message.data;
    if (!isPreparing) this.#recalls.started(at, task);
    if (readiness !== undefined) this.#tasks.observed(task, readiness);
    if (progressText !== undefined) this.#tasks.reportProgress(at, task, progressText);
  }

  #started(at: Moment, task: ActiveTask): void {
    const node = this.#nodes.get(task.record.nodeId);
    if (task.record.state === 'assigned') node?.recordTaskStart(task.id, at.nowMs);
    this.#tasks.started(at, task, node?.pauseReason ?? null);
  }

  #result(
    at: Moment,
    node: SchedulerNode,
    message: Extract<LinkMessage, { message_type: 'task_result' }>,
  ): void {
    const { data } = message;
    node.recordResult(data.status === 'lost' ? data.task_id : null);
    const task = this.#assignments.current(node.id, data);
    // The schema allows unknown fields, so remove those that only the controller may set.
    const { reused_from: _reusedFrom, held: _held, ...outcome }: AttemptOutcome = data.result;
    if (task)
      this.#ends.end(
        at,
        task,
        statusOf(task, data.status, outcome),
        outcome.reason ?? null,
        outcome,
      );
    else this.#forgetOrphan(node, data);
    // Acknowledge stale and duplicate results too, so that the node can discard them.
    this.#outbox.send(node, ackDraft(message.message_id, { accepted: task !== undefined }));
  }

  /** Treats an assignment that the node could not parse as rejected. */
  #onParseError(at: Moment, node: SchedulerNode, error: DataOf<'error'>): void {
    const [taskId, attempt, kind] = error.original_message_id?.split('/') ?? [];
    if (taskId === undefined || kind !== 'assign') return;
    const task = this.#assignments.current(node.id, { task_id: taskId, attempt: Number(attempt) });
    if (task) this.#ends.end(at, task, 'rejected', error.message, null);
  }
}

/** A node must not complete a task with `verify` by reporting a success without a result. */
function statusOf(task: ActiveTask, status: AttemptEnd, outcome: AttemptOutcome): AttemptEnd {
  const lacksResult = task.record.spec.verify !== undefined && !isResult(status, outcome);
  return status === 'completed' && lacksResult ? 'failed' : status;
}
