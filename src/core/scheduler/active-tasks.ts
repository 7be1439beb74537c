/**
 * The dispatcher's in-memory set of unfinished tasks, their state transitions and the queue's
 * capacity.
 *
 * A `pending` task waits for its dependencies or for a time, a `queued` task is in the ready queue,
 * and an `assigned` or `running` task is held by a node. Invariants: every transition is allowed by
 * `taskTransitions` and recorded in the outbox, and a task leaves the set when it reaches a
 * terminal state.
 */

import { versionProblemText } from '../../domain/nodes/liveness.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import {
  type AttemptOutcome,
  describeExit,
  exitCauseOf,
  type Readiness,
  withoutTails,
} from '../../domain/tasks/outcome.ts';
import { rankOf, type TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { canTransition, isTerminal, type TaskState } from '../../domain/tasks/states.ts';
import type { Moment, Timing } from '../../domain/tasks/timing.ts';
import { MusterError } from '../../lib/errors.ts';
import { Heap } from '../../lib/heap.ts';
import { ActiveTask, type ArrayTerms, type OwnerOf, slotLength, slotsOf } from './active-task.ts';
import {
  type AttemptEnd,
  afterAttempt,
  backOffMsMax,
  isGivenBack,
  type NodeSearch,
} from './after-attempt.ts';
import { Dependents } from './dependencies.ts';
import { faultOf } from './fault.ts';
import { afterGangAttempt, isHeld } from './gang.ts';
import { interruptionLengthMax } from './link-messages.ts';
import type { Batch, Outbox } from './outbox.ts';
import type { ClusterPolicy } from './placement/task-policy.ts';
import { type Decisions, ReadyQueue } from './ready-queue.ts';
import type { SchedulerNode, SuspectedCrash } from './scheduler-node.ts';
import type { Verdict } from './verification.ts';
import type { Vote } from './votes.ts';

/** The capacity of the queue, in slots. A task takes one slot for every 4 KiB of its spec. */
export interface QueueCapacity {
  readonly total: number;
  /** Limit per owner. */
  readonly perOwner: number;
}

/**
 * Returns the queue capacity at which unfinished tasks use at most a quarter of the given memory.
 */
export function queueCapacityFor(memoryBytes: number): QueueCapacity {
  const fraction = Math.min(1, memoryBytes / 4 / slotLength / taskLimits.activeTasksMax);
  const of = (places: number) => Math.floor(fraction * places);
  return { total: of(taskLimits.activeTasksMax), perOwner: of(taskLimits.activeTasksPerOwnerMax) };
}

/** Minimum interval between progress reports. Nodes poll for progress slightly less often. */
const progressMsMin = 4000;
/** Maximum number of dependencies that the status text "waiting for …" lists by name. */
const listedNamesMax = 5;
/** An attempt that runs for this long resets the count of lost attempts. */
export const lossCountResetMs = 600_000;

const noTasks: ReadonlySet<ActiveTask> = new Set();

/** Maps a task's owner to its account, such as `key:anns-laptop` to `user:ann`. */
export type AccountOf = (owner: string) => string;

/**
 * Holds all unfinished tasks and performs their state transitions. Each change is recorded in the
 * `Outbox`, which collects the changes that must be stored.
 */
export class ActiveTasks {
  readonly #timing: Timing;
  readonly #outbox: Outbox;
  readonly #tasks = new Map<string, ActiveTask>();
  readonly #slotsByOwner = new Map<string, number>();
  #ready = new ReadyQueue<ActiveTask>();
  #policy: ClusterPolicy | null = null;
  readonly #delayed = new DelayedTasks();
  readonly #dependents = new Dependents();
  readonly #groups = new Map<string, Set<ActiveTask>>();
  readonly #ownerOf: OwnerOf;
  arrayOf: (id: string) => ArrayTerms | undefined = () => undefined;
  #count = 0;
  #slots = 0;

  constructor(timing: Timing, outbox: Outbox, ownerOf: OwnerOf) {
    this.#timing = timing;
    this.#outbox = outbox;
    this.#ownerOf = ownerOf;
  }

  get size(): number {
    return this.#tasks.size;
  }

  /** Total number of queue slots in use. */
  get usedSlots(): number {
    return this.#slots;
  }

  slotsUsedBy(owner: string): number {
    return this.#slotsByOwner.get(owner) ?? 0;
  }

  get(taskId: string | undefined): ActiveTask | undefined {
    return this.#tasks.get(taskId);
  }

  values(): MapIterator<ActiveTask> {
    return this.#tasks.values();
  }

  /** Returns the unfinished tasks of a group. */
  tasksInGroup(groupId: string | undefined): ReadonlySet<ActiveTask> {
    return this.#groups.get(groupId) ?? noTasks;
  }

  /** Returns all ranks of the task's multi-node job in order, or only the task if it is not a rank. */
  gangOf(task: ActiveTask): readonly ActiveTask[] {
    const { spec, group } = task.record;
    if (spec.nodes === undefined || group === null) return [task];
    return [...this.tasksInGroup(group.id)].sort((a, b) => rankOf(a.record) - rankOf(b.record));
  }

  /** Monotonic time at which the next delayed task is due, or Infinity if there is none. */
  get nextMs(): number {
    return this.#delayed.nextMs;
  }

  get policy(): ClusterPolicy | null {
    return this.#policy;
  }

  /** Applies a policy to all unfinished and future tasks. Attempts that have been assigned continue. */
  setPolicy(policy: ClusterPolicy | null): void {
    this.#policy = policy;
    this.#ready = new ReadyQueue();
    for (const task of this.#tasks.values()) {
      task.setPolicy(policy);
      if (task.isReady) this.#ready.push(task);
    }
  }

  /** A waiting task moves to the bucket of its new demand. */
  extendTimeout(id: string, timeoutMs: number): void {
    const task = this.#tasks.get(id);
    if (task === undefined || timeoutMs <= task.demand.timeoutMs) return;
    this.#ready.markRemoved(task);
    task.extendTimeout(timeoutMs, this.#policy);
    if (task.isReady) this.#ready.push(task);
  }

  setGate(id: string, reason: string | null): void {
    const task = this.#tasks.get(id);
    if (task === undefined) return;
    const wasReady = task.isReady;
    task.gate = reason;
    if (!task.isReady) this.#ready.markRemoved(task);
    else if (!wasReady) this.#ready.push(task);
  }

  /** Adds a task that was loaded from the store. */
  restore(at: Moment, record: TaskRecord, votes?: readonly Vote[]): ActiveTask {
    const task = this.#make({ ...record }, true);
    if (votes) task.setVotes(votes);
    task.mayHaveServed = record.state === 'running';
    const { nodeId, outcome, retries, losses, reason } = record;
    // The record shows only the last failure. For the earlier ones, the task may try a node once more.
    const fault = outcome && retries + losses > 0 ? faultOf('failed', outcome) : null;
    if (fault && nodeId !== null)
      task.recordFailure([nodeId], { fault, reason: reason ?? '', at: at.wallMs });
    // The store does not record when a retried, dependent or delayed task entered the queue, so use the
    // current time.
    if (record.attempt > 0 || record.spec.after || record.spec.start_at) task.queuedAt = at.wallMs;
    if (record.attempt > 0 && record.notBefore !== null) {
      const latest = at.wallMs + backOffMsMax(record, this.#timing);
      task.record.notBefore = Math.min(record.notBefore, latest);
    }
    if (!task.isPlaced && !isHeld(record)) this.#wait(at, task);
    return task;
  }

  submit(at: Moment, records: readonly TaskRecord[]): void {
    const tasks = records.map((record) => this.#make(record, false));
    for (const task of tasks) {
      const { record } = task;
      // The status text names the task's dependencies, which may come later in the same submission.
      // That is why all tasks are added above before any text is built.
      if (record.spec.after) record.reason = this.#runsAfter(Object.keys(record.spec.after));
      this.#outbox.changed(task);
      this.#wait(at, task);
    }
  }

  #runsAfter(ids: readonly string[]): string {
    const names = ids.slice(0, listedNamesMax).map((id) => this.get(id)?.record.spec.name ?? id);
    const others = ids.length - names.length;
    return `waiting for ${names.join(', ')}${others > 0 ? ` and ${others} more` : ''}`;
  }

  /** Makes a task wait for a node, for its dependencies, or for its start time or backoff. */
  #wait(at: Moment, task: ActiveTask): void {
    const { attempt, spec, state } = task.record;
    if (state === 'queued') this.#enqueue(task);
    else if (attempt === 0 && spec.after !== undefined) this.#dependents.add(task);
    else this.#delay(at, task);
  }

  #enqueue(task: ActiveTask): void {
    const { spec, attempt } = task.record;
    task.awaitsLookup = spec.reuse === true && attempt === 0;
    if (task.awaitsLookup) this.#outbox.lookUp(task.record);
    else if (task.isReady) this.#ready.push(task);
  }

  /** Completes a task with the result of an earlier one or, if there is none, lets it run. */
  finishLookup({ wallMs }: Moment, task: ActiveTask, earlier: TaskRecord | null): void {
    if (!task.awaitsLookup) return;
    task.awaitsLookup = false;
    if (!earlier?.outcome) return this.#ready.push(task);
    const { receipt, usage: _usage, undeclared_files: undeclared, ...result } = earlier.outcome;
    const origin = {
      task_id: earlier.id,
      attempt: earlier.attempt,
      ...(receipt && { stdout_sha256: receipt.stdout_sha256 }),
    };
    const { record } = task;
    // Give the task an attempt of zero duration, because logs and outputs are looked up by attempt.
    record.attempt = 1;
    record.nodeId = earlier.nodeId;
    record.assignedAt = wallMs;
    record.startedAt = wallMs;
    record.outcome = { ...result, execution_ms: 0, reused_from: origin };
    const omitted = undeclared?.examples.length
      ? ', without the files that are not in --output'
      : '';
    this.#transition(wallMs, task, 'completed', `reused the result of ${earlier.id}${omitted}`);
  }

  /** Records the end of a task or job array that other tasks may depend on. */
  ended(id: string, state: TaskState, name = id): void {
    this.#dependents.ended(id, state, name);
  }

  dependentsOf(id: string): readonly ActiveTask[] {
    return this.#dependents.of(id);
  }

  /**
   * Queues the tasks whose dependencies are satisfied, and cancels those whose dependencies failed.
   * Returns true if any task was queued.
   */
  releaseDependents(at: Moment): boolean {
    let isAny = false;
    for (const [task, failure] of this.#dependents.released()) {
      if (failure !== null) {
        this.cancelled(at, task, failure);
        continue;
      }
      // The task may still have to wait for its start time.
      this.#delay(at, task);
      isAny = true;
    }
    return isAny && this.queueDelayed(at);
  }

  /** Removes a task as if it had never been submitted. */
  forget(task: ActiveTask): void {
    task.record.state = 'cancelled';
    this.#ready.markRemoved(task);
    this.ended(task.id, 'cancelled', task.record.spec.name);
    this.#delete(task);
  }

  #make(record: TaskRecord, isStored: boolean): ActiveTask {
    const task = new ActiveTask(record, isStored, this.#count++, this.#ownerOf(record.owner), {
      policy: this.#policy,
      array: record.group?.kind === 'array' ? this.arrayOf(record.group.id) : undefined,
    });
    this.#add(task);
    return task;
  }

  #add(task: ActiveTask): void {
    this.#tasks.set(task.id, task);
    const { group, owner } = task.record;
    this.#slots += task.slotCount;
    this.#slotsByOwner.set(owner, this.slotsUsedBy(owner) + task.slotCount);
    if (group === null) return;
    const inGroup = this.#groups.get(group.id) ?? new Set();
    this.#groups.set(group.id, inGroup.add(task));
    this.#groupChanged(task);
  }

  #delete(task: ActiveTask): void {
    if (!this.#tasks.delete(task.id)) return;
    const { group, owner } = task.record;
    const left = this.slotsUsedBy(owner) - task.slotCount;
    this.#slots -= task.slotCount;
    if (left > 0) this.#slotsByOwner.set(owner, left);
    else this.#slotsByOwner.delete(owner);
    if (group === null) return;
    const inGroup = this.#groups.get(group.id);
    inGroup?.delete(task);
    if (inGroup?.size === 0) this.#groups.delete(group.id);
    this.#groupChanged(task);
  }

  /**
   * Handles a batch of changes that could not be written to the store. The changes go back into the
   * outbox, so that they are written with the next batch.
   */
  requeueBatch(batch: Batch): void {
    this.#outbox.requeueBatch(
      batch,
      (record) => this.#tasks.get(record.id) ?? new ActiveTask({ ...record }, true),
    );
  }

  /**
   * Assigns, in queue order, every waiting task for which there is a node. See
   * `ReadyQueue.assignAll`.
   */
  assignAll<Node extends object>(by: Decisions<ActiveTask, Node>): void {
    this.#ready.assignAll(by);
  }

  /** See `ReadyQueue.heads`. */
  nextQueued(): readonly ActiveTask[] {
    return this.#ready.heads();
  }

  assigned(at: Moment, task: ActiveTask, nodeId: string): void {
    const { record } = task;
    task.previousAttemptEnd = record.reason ?? (record.outcome && describeExit(record.outcome));
    task.previousCause = record.outcome && exitCauseOf(record.outcome);
    if (record.startedAt !== null) {
      const wasLost = record.outcome === null || record.outcome.reason_code === 'share_lost';
      task.interruption = wasLost ? record.reason?.slice(0, interruptionLengthMax) : undefined;
    }
    this.#transition(at.wallMs, task, 'assigned', null);
    // A task that joins a bundle is still in the queue.
    this.#ready.markRemoved(task);
    const waitMs = Math.max(0, at.wallMs - (task.queuedAt ?? record.createdAt));
    this.#outbox.emit({ type: 'assigned', waitMs });
    record.attempt += 1;
    record.nodeId = nodeId;
    record.assignedAt = at.wallMs;
    record.assignedRole = task.demand.role;
    if (record.bundle !== undefined) delete record.bundle;
    record.startedAt = null;
    record.outcome = null;
    task.readiness = null;
    task.mayHaveServed = false;
    task.restarts = 0;
    task.wasPreempted = false;
  }

  /** Makes a lost attempt the current one again. The task must satisfy `isAdoptable`. */
  readopted(at: Moment, task: ActiveTask): void {
    const { record } = task;
    this.#transition(at.wallMs, task, record.startedAt === null ? 'assigned' : 'running', null);
    this.#ready.markRemoved(task);
    record.notBefore = null;
    record.losses = Math.max(0, record.losses - 1);
    task.suspectedCrashes = [];
  }

  /** Records whether the attempt's node is responding, and shows that in the task's status text. */
  setUnreachable(task: ActiveTask, node: Readonly<SchedulerNode>, isUnreachable: boolean): void {
    const absence = node.versionProblem
      ? `node ${node.name} is not connected: ${versionProblemText(node.versionProblem)}`
      : `node ${node.name} is not responding`;
    const isCurrent = !isUnreachable || !node.versionProblem || task.record.reason === absence;
    if (task.isUnreachable === isUnreachable && isCurrent) return;
    task.isUnreachable = isUnreachable;
    const usual = node.pauseReason ?? task.readiness?.reason ?? null;
    this.#setReason(task, isUnreachable ? absence : usual);
    this.#groupChanged(task);
  }

  /**
   * Stores a node's status text for a task: what the task is waiting for before it can start, or
   * its progress once it runs.
   */
  reportProgress({ nowMs }: Moment, task: ActiveTask, reason: string): void {
    const { state } = task.record;
    // Every report causes a write, so drop reports that arrive faster than a normal node sends
    // them.
    if (state === 'running' && nowMs - task.lastProgressMs < progressMsMin) return;
    if (state === 'running') task.lastProgressMs = nowMs;
    if (state === 'assigned' || state === 'running') this.#setReason(task, reason);
  }

  /** Records that the current attempt is being stopped for an urgent task. */
  preempting(task: ActiveTask, reason: string): void {
    task.preemptionReason = reason;
    this.#setReason(task, `being ${reason}`);
  }

  /** Marks a task as running. `reason` is why it is paused, or null if it is not. */
  started(at: Moment, task: ActiveTask, reason: string | null): void {
    if (task.record.state !== 'assigned') return;
    this.#transition(at.wallMs, task, 'running', reason);
    task.record.startedAt = at.wallMs;
  }

  /** Records the result of the node's health check. */
  observed(task: ActiveTask, readiness: Readiness): void {
    task.readiness = readiness;
    task.mayHaveServed ||= readiness.is_ready;
    task.retriedAt = null;
    if (task.record.state === 'running') this.#setReason(task, task.runningNote);
    this.#groupChanged(task);
  }

  #groupChanged({ record: { group } }: ActiveTask): void {
    if (group !== null) this.#outbox.emitImmediately({ type: 'group_changed', group });
  }

  #setReason(task: ActiveTask, reason: string | null): void {
    if (task.record.reason === reason) return;
    task.record.reason = reason;
    this.#outbox.changed(task);
  }

  /** Cancels a task that is not assigned to a node. */
  cancelled(at: Moment, task: ActiveTask, reason: string): void {
    this.#transition(at.wallMs, task, 'cancelled', reason);
    this.#ready.markRemoved(task);
  }

  failUnplaced(at: Moment, taskId: string, reason: string): void {
    const task = this.get(taskId);
    if (task === undefined || task.isPlaced) return;
    this.#transition(at.wallMs, task, 'failed', reason);
    this.#ready.markRemoved(task);
  }

  /**
   * Ends the current attempt, records it in the history, and moves the task to its next state.
   * @param verdict The next state according to the votes of a task with `verify`. Without a `state`,
   *   the retry policy decides.
   */
  endAttempt(
    at: Moment,
    task: ActiveTask,
    state: AttemptEnd,
    outcome: AttemptOutcome | null,
    {
      reason,
      verdict,
      search,
    }: {
      readonly reason: string | null;
      readonly verdict: Verdict | undefined;
      readonly search: NodeSearch | undefined;
    },
  ): void {
    const { record } = task;
    const assignedAt = record.assignedAt ?? record.createdAt;
    if (outcome && record.startedAt === null && !isGivenBack(state, outcome)) {
      // Use the controller's clock, and round because the node may report fractional milliseconds.
      const startedAt = Math.round(at.wallMs - outcome.execution_ms);
      record.startedAt = Math.max(assignedAt, startedAt);
    }
    const endedAt = outcome ? endOf(record, outcome, at) : at.wallMs;
    if (isGivenBack(state, outcome)) record.givenBack = (record.givenBack ?? 0) + 1;
    task.settleRecall(isGivenBack(state, outcome));
    record.outcome = outcome;
    task.isUnreachable = false;
    task.preemptionReason = null;
    task.isRequeued = false;
    task.isEvicted = false;
    task.wasPreempted = state === 'preempted';
    // After a long stable run, earlier failures should not affect the backoff.
    if (endedAt - (record.startedAt ?? endedAt) >= lossCountResetMs) {
      record.losses = 0;
      if (record.spec.lifetime === 'service') record.retries = 0;
    }
    if (record.spec.nodes !== undefined) {
      const { id: taskId, attempt, nodeId, startedAt } = record;
      const times = { assignedAt, startedAt, endedAt };
      this.#outbox.ended({
        taskId,
        attempt,
        nodeId: nodeId ?? '',
        state,
        reason,
        ...times,
        outcome,
      });
      return this.#holdRank(at, task, state, reason, search);
    }
    const crashedNodes = crashedNodeNames(task.suspectedCrashes, at);
    const next = verdict?.state
      ? {
          ...verdict,
          state: verdict.state,
          retries: record.retries,
          losses: record.losses,
          delayMs: 0,
        }
      : afterAttempt(record, state, verdict?.reason ?? reason, this.#timing, {
          crashedNodes,
          search,
        });
    record.retries = next.retries;
    record.losses = next.losses;
    this.#transition(endedAt, task, next.state, next.reason);
    // Do not store a history record for the attempt that completed the task. `completingAttempt`
    // rebuilds that record from the task record.
    if (next.state === 'completed') return;
    if (next.state === 'queued') this.#ready.push(task);
    if (next.state === 'pending') {
      record.notBefore = at.wallMs + next.delayMs;
      this.#delay(at, task);
    }
    this.#outbox.ended({
      taskId: task.id,
      attempt: record.attempt,
      nodeId: record.nodeId ?? '',
      state,
      reason,
      assignedAt,
      startedAt: record.startedAt,
      endedAt,
      // Omit the output of the final attempt here, because the task record holds it.
      outcome: outcome && isTerminal(record.state) ? withoutTails(outcome) : outcome,
    });
    // A task that will be retried stays in memory. Its output is now in the attempt history, so
    // remove the output from the task to save memory. A service keeps the output, because its
    // status shows the last line.
    if (outcome && !isTerminal(record.state) && record.spec.lifetime !== 'service') {
      record.outcome = summaryOf(outcome);
    }
    if (record.outcome && record.spec.verify !== undefined && !verdict?.isVerified)
      record.outcome = withoutResult(record.outcome, verdict);
  }

  /** Keeps an ended rank pending. When the last rank has ended, retries or ends the job. See gang.ts. */
  #holdRank(
    at: Moment,
    ended: ActiveTask,
    state: AttemptEnd,
    reason: string | null,
    search: NodeSearch | undefined,
  ): void {
    const ranks = this.gangOf(ended);
    const order = ranks.filter(({ record }) => isHeld(record)).length;
    const { outcome } = ended.record;
    ended.record.outcome = outcome && { ...outcome, held: { state, order } };
    const status = outcome ? `attempt ended as ${state}; waiting for the other ranks` : reason;
    this.#transition(at.wallMs, ended, 'pending', status);
    if (order + 1 < ranks.length) return;
    const crashedNodesOf = (task: ActiveTask) => crashedNodeNames(task.suspectedCrashes, at);
    for (const [task, next] of afterGangAttempt(ranks, this.#timing, crashedNodesOf, search)) {
      const { record } = task;
      record.retries = next.retries;
      record.losses = next.losses;
      if (record.outcome) {
        const { held: _held, ...whole } = record.outcome;
        // For a task that will be retried, keep only a summary. The attempt history has the output.
        record.outcome = isTerminal(next.state) ? whole : summaryOf(whole);
      }
      if (next.state === 'pending') {
        record.reason = next.reason;
        record.notBefore = at.wallMs + next.delayMs;
        this.#outbox.changed(task);
        this.#delay(at, task);
      } else this.#transition(at.wallMs, task, next.state, next.reason);
      if (task.isReady) this.#ready.push(task);
    }
  }

  /** Queues the delayed tasks that are due. Returns true if there were any. */
  queueDelayed(at: Moment): boolean {
    let isAny = false;
    for (const task of this.#delayed.due(at.nowMs)) {
      const { attempt, notBefore } = task.record;
      // Delays are measured on the monotonic clock, but `start_at` is a wall-clock time. Before a
      // task's first attempt, check that the wall clock has also reached that time, and keep
      // waiting if it has not.
      if (attempt === 0 && (notBefore ?? 0) > at.wallMs) {
        this.#delay(at, task);
        continue;
      }
      task.record.notBefore = null;
      this.#transition(at.wallMs, task, 'queued', attempt === 0 ? null : task.record.reason);
      this.#enqueue(task);
      isAny = true;
    }
    return isAny;
  }

  /** Forgets the failures of a replica, and ends its backoff. */
  retryNow(at: Moment, id: string): void {
    const task = this.#tasks.get(id);
    if (task === undefined) return;
    const { record } = task;
    task.retriedAt = at.wallMs;
    record.retries = 0;
    record.losses = 0;
    this.#outbox.changed(task);
    this.#groupChanged(task);
    if (record.state !== 'pending' || record.attempt === 0) return;
    record.notBefore = null;
    this.#transition(at.wallMs, task, 'queued', null);
    this.#enqueue(task);
  }

  /** Performs a transition. `sinceMs` is its wall-clock time. */
  #transition(sinceMs: number, task: ActiveTask, state: TaskState, reason: string | null): void {
    const { record } = task;
    if (!canTransition(record.state, state)) {
      throw new Error(`task ${record.id} may not go from ${record.state} to ${state}`);
    }
    record.state = state;
    record.reason = reason;
    if (state === 'queued') task.queuedAt = sinceMs;
    this.#outbox.changed(task);
    this.#groupChanged(task);
    if (!isTerminal(state)) return;
    record.endedAt = sinceMs;
    record.notBefore = null;
    this.ended(task.id, state, record.spec.name);
    this.#delete(task);
  }

  #delay(at: Moment, task: ActiveTask): void {
    const waitMs = Math.max(0, (task.record.notBefore ?? at.wallMs) - at.wallMs);
    this.#delayed.add(at.nowMs + Math.min(waitMs, this.#timing.retryDelayMaxMs), task);
  }
}

/** Removes the results of an attempt that another will replace, and the receipt, which covers them. */
function summaryOf(outcome: AttemptOutcome): AttemptOutcome {
  const { outputs: _outputs, only_on_node: _onNode, receipt: _receipt, ...summary } = outcome;
  return withoutTails(summary);
}

/** Removes the files and the standard output that no other node has confirmed. */
function withoutResult(outcome: AttemptOutcome, verdict: Verdict | undefined): AttemptOutcome {
  const { outputs: _outputs, stdout: _stdout, receipt: _receipt, ...unverified } = outcome;
  const { only_on_node: _onNode, lacks_outputs, ...rest } = unverified;
  // Keep `lacks_outputs` if the nodes agree that the outputs are missing, so that the user can fetch
  // the retained files.
  const isAgreed = verdict !== undefined && verdict.state === undefined;
  return isAgreed && lacks_outputs ? { ...rest, lacks_outputs } : rest;
}

/**
 * Returns an attempt's end time on the controller's clock. It is derived from the run time, because
 * the result can arrive much later if the link or the daemon was down.
 */
function endOf({ startedAt }: TaskRecord, outcome: AttemptOutcome, { wallMs }: Moment): number {
  return Math.min(wallMs, Math.round((startedAt ?? wallMs) + outcome.execution_ms));
}

/**
 * Tasks that wait for a start time or a retry backoff, ordered by due time. A cancelled task stays
 * in the heap and is skipped later.
 */
class DelayedTasks {
  readonly #entries = new Heap<{ readonly dueMs: number; readonly task: ActiveTask }>(
    (a, b) => a.dueMs < b.dueMs,
    (entry) => this.#isCurrent(entry),
  );
  /** The end of each task's last delay. An entry of a delay that was cut short has another. */
  readonly #dueMs = new WeakMap<ActiveTask, number>();

  #isCurrent({ dueMs, task }: { readonly dueMs: number; readonly task: ActiveTask }): boolean {
    return task.record.state === 'pending' && this.#dueMs.get(task) === dueMs;
  }

  /** When the next task is due, or Infinity if there is none. */
  get nextMs(): number {
    return this.#entries.peek()?.dueMs ?? Number.POSITIVE_INFINITY;
  }

  add(dueMs: number, task: ActiveTask): void {
    this.#dueMs.set(task, dueMs);
    this.#entries.push({ dueMs, task });
  }

  /** Removes and yields the tasks that are due. */
  *due(nowMs: number): Generator<ActiveTask> {
    for (let head = this.#entries.peek(); head; head = this.#entries.peek()) {
      if (head.dueMs > nowMs) return;
      this.#entries.pop();
      if (this.#isCurrent(head)) yield head.task;
    }
  }
}

/**
 * Takes the nodes that stopped responding right after a task started, and returns the names of
 * those that really restarted or went offline. The others only lost their connection briefly, so
 * the task did not crash them. With a short `replace_after_ms`, even a brief disconnection loses an
 * attempt.
 */
function crashedNodeNames(
  suspectedCrashes: readonly SuspectedCrash[],
  { nowMs }: Moment,
): readonly string[] {
  if (suspectedCrashes.length === 0) return [];
  const died = suspectedCrashes.filter(({ node, boot }) => {
    return node.registration?.boot !== boot || node.contact.liveness(nowMs).state === 'offline';
  });
  return [...new Map(died.map(({ node, boot }) => [`${node.id} ${boot}`, node.name])).values()];
}

interface SlotUsage {
  readonly usedSlots: number;
  slotsUsedBy(owner: string): number;
}

/**
 * Limits how many tasks the services, job arrays and schedules may create in one scheduling pass.
 * When the queue is full, a user's submission is rejected with an error. These tasks are created
 * without a request, so their creators reserve queue slots here instead.
 */
export class QueueSlotBudget {
  readonly #tasks: SlotUsage;
  readonly #capacity: QueueCapacity;
  #granted = 0;
  readonly #grantedByOwner = new Map<string, number>();

  constructor(tasks: SlotUsage, room: QueueCapacity) {
    this.#tasks = tasks;
    this.#capacity = room;
  }

  /**
   * Returns how many of the requested tasks may start, and reserves their slots.
   * @param share A factor for the queue's limits. With a value above 1, tasks can start even when
   *   submitted tasks have filled the queue.
   */
  take(owner: string, spec: TaskSpec, requested: number, fraction = 1): number {
    const givenBefore = this.#grantedByOwner.get(owner) ?? 0;
    const own = this.#tasks.slotsUsedBy(owner) + givenBefore;
    const all = this.#tasks.usedSlots + this.#granted;
    const each = slotsOf(spec);
    const free = Math.min(
      fraction * this.#capacity.total - all,
      fraction * this.#capacity.perOwner - own,
    );
    const count = Math.max(0, Math.min(requested, Math.floor(free / each)));
    this.#granted += count * each;
    this.#grantedByOwner.set(owner, givenBefore + count * each);
    return count;
  }
}

/** Throws RESOURCE_EXHAUSTED if the queue has too few free slots for these tasks. */
export function checkQueueCapacity(
  tasks: SlotUsage,
  { total: max, perOwner: ownMax }: QueueCapacity,
  owner: string,
  specs: readonly TaskSpec[],
): void {
  const { usedSlots: all } = tasks;
  const own = tasks.slotsUsedBy(owner);
  const count = specs.reduce((sum, spec) => sum + slotsOf(spec), 0);
  if (all + count <= max && own + count <= ownMax) return;
  const details = all + count > max ? `${all} of ${max} slots` : `${own} of your ${ownMax} slots`;
  throw new MusterError('RESOURCE_EXHAUSTED', 'the queue is full', {
    details: `${details} are in use; a task takes one slot per 4 KiB of its spec`,
    suggestion:
      'wait for tasks to finish, cancel unneeded tasks, or pass large data as input files',
  });
}
