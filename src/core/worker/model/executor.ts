/**
 * The worker's state machine for attempts, from assignment until the controller acknowledges the
 * result.
 *
 * Phases: `starting` (inputs are being fetched), `running`, `exited` (the processes are gone and
 * outputs are being stored) and `ended` (the result is resent until acknowledged). Phases only
 * advance, and may be skipped. The exception is a replica that ends while the node has no controller:
 * after a backoff, its result is withdrawn and it starts again under the same attempt number. A *detached*
 * attempt has its result early, and is still `running` until its setup command has ended.
 *
 * Invariants: two attempts of one task never run at the same time on this node; an attempt's
 * resources stay reserved until it has ended, and the attempts of a bundle share one reservation
 * (see execution/model/bundle-queue.ts); an attempt with `on_disconnect: exclusive` is killed
 * when the node's lease expires; an attempt that the controller has superseded reports no result;
 * two attempts never use one volume at the same time.
 */

import { type Assignment, timedSpec } from '../../../domain/tasks/assignment.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { defaultTiming, leaseExtensionMs, type Timing } from '../../../domain/tasks/timing.ts';
import { formatDuration } from '../../../lib/duration.ts';
import type {
  DataOf,
  LinkMessage,
  OutgoingMessage,
} from '../../../platform/link/model/messages.ts';
import { lossCountResetMs } from '../../scheduler/active-tasks.ts';
import { serviceBackOffMs } from '../../scheduler/after-attempt.ts';
import {
  attemptResult,
  type Ending,
  isUnfinished,
  minimalResult,
  type ResultStatus,
} from '../../scheduler/attempt-result.ts';
import type { Signal } from '../../scheduler/outbox.ts';
import { lentRule, usesHost } from '../../scheduler/placement/container-demand.ts';
import type { Demand } from '../../scheduler/placement/demand.ts';
import { assignmentOf, demandOfAssignment } from './assignments.ts';
import {
  registeredAttempt,
  replicaStatus,
  reportedOutcome,
  reportedPhase,
  unpreparedOutcome,
} from './attempt-status.ts';
import type { ExecutorCommand, ExecutorInput } from './executor-protocol.ts';
import type { CurrentLending, Lending } from './lending.ts';
import { blockedRetryMs, type LocalReplicaStatus, offlineMsMin } from './local-restart.ts';
import { rejectionReason, shutdownReason, volumeUsers } from './rejection.ts';
import { Reservations } from './reservations.ts';
import { nextToStop, staysDuringReboot } from './stop-order.ts';
import { isExclusive, mayRun, newTrackedAttempt, type TrackedAttempt } from './tracked-attempt.ts';

/**
 * Delay before sending `task_accepted`, as a fraction of the resend interval, like TCP's delayed
 * ACK. Most attempts start within that time, and their `task_progress` message implies acceptance.
 */
const acceptDelayFraction = 1 / 10;

/**
 * Tracks the attempts on one worker, without I/O. Pass events to `handle`, send a `tick` at
 * `wakeAt`, and execute the commands from `drain`.
 */
export class Executor {
  readonly #timing: Timing;
  #lending: Lending;
  readonly #tracked = new Map<string, TrackedAttempt>();
  /** Attempts that wait for an older one of their task, or for a stopping user of a volume, by task id. */
  readonly #waiting = new Map<string, Assignment>();
  /**
   * Rejections that the controller has not acknowledged, by task id. If the assignment is resent,
   * it must be rejected again, because the controller reschedules the task as soon as it receives
   * the first rejection.
   */
  readonly #rejected = new Map<string, DataOf<'task_rejected'>>();
  readonly #reservations = new Reservations();
  #leaseUntilMs = Number.NEGATIVE_INFINITY;
  /** Since when the node has had no controller. Infinity while it has one. */
  #offlineSinceMs = Number.POSITIVE_INFINITY;
  #commands: ExecutorCommand[] = [];
  #isStoppingAll = false;

  constructor(lending: Lending, timing: Timing = defaultTiming) {
    this.#lending = lending;
    this.#timing = timing;
  }

  /**
   * Lists the unfinished attempts and those with an unacknowledged result, for the `register`
   * message.
   */
  attempts(): DataOf<'register'>['attempts'] {
    const attempts: DataOf<'register'>['attempts'] = [];
    for (const tracked of this.#tracked.values())
      if (!tracked.stale) attempts.push(registeredAttempt(tracked));
    for (const { taskId, attempt } of this.#waiting.values()) {
      attempts.push({ task_id: taskId, attempt, state: 'starting' });
    }
    return attempts;
  }

  /** The state of every replica that the controller has not yet acknowledged as ended. */
  replicas(): readonly LocalReplicaStatus[] {
    return [...this.#tracked.values()]
      .filter(({ assignment }) => assignment.spec.lifetime === 'service')
      .map(replicaStatus);
  }

  /**
   * Returns how long the attempt's process may run from now without a lease renewal. Infinity means
   * no limit. Zero or less means that it must not be started.
   */
  leaseLeftMs(nowMs: number, ref: { readonly taskId: string; readonly attempt: number }): number {
    const tracked = this.#current(ref);
    return tracked ? this.#leaseEndMs(tracked) - nowMs : 0;
  }

  /** Whether the attempt counts as unfinished even if its process exits with 0. See `isUnfinished`. */
  isUnfinished(ref: { readonly taskId: string; readonly attempt: number }, ranMs: number): boolean {
    const tracked = this.#current(ref);
    return (
      tracked !== undefined && isUnfinished(timedSpec(tracked.assignment), tracked.ending, ranMs)
    );
  }

  /** Whether the node has stopped accepting attempts, so that none may enter the queue of a bundle. */
  get isClosed(): boolean {
    return this.#lending.closedReason !== null;
  }

  /** Number of attempts that have not ended. */
  get activeCount(): number {
    let count = 0;
    for (const tracked of this.#tracked.values()) if (tracked.phase !== 'ended') count += 1;
    return count;
  }

  /**
   * The attempts that were stopped because the owner reclaimed the node (status `returned`), and
   * whose result the controller has not yet acknowledged.
   */
  get returned(): readonly Assignment[] {
    return [...this.#tracked.values()]
      .filter(({ phase }) => phase === 'exited' || phase === 'ended')
      .filter(({ result, ending }) => (result ?? ending)?.status === 'returned')
      .map(({ assignment }) => assignment);
  }

  /**
   * Number of active attempts with `on_disconnect: exclusive`, which are killed when the lease
   * expires.
   */
  get exclusiveCount(): number {
    return [...this.#tracked.values()].filter((it) => it.phase !== 'ended' && isExclusive(it))
      .length;
  }

  /** What `stop_all` still waits for. Without a controller, only the exits of processes can be awaited. */
  get awaited(): 'attempts' | 'acknowledgements' | null {
    const all = [...this.#tracked.values()];
    if (all.some(mayRun)) return 'attempts';
    if (Number.isFinite(this.#offlineSinceMs)) return null;
    if (this.activeCount > 0) return 'attempts';
    return all.every((one) => this.#withholdsResult(one)) ? null : 'acknowledgements';
  }

  handle(nowMs: number, input: ExecutorInput): void {
    switch (input.type) {
      case 'adopted':
        this.#adopt(input.assignment, input.restarts);
        return input.ending && this.#resumeEnding(nowMs, input.assignment, input.ending);
      case 'message':
        return this.#message(nowMs, input.message);
      case 'lease':
        // If the lease expired before this renewal arrived, the controller may already be replacing
        // the attempts that depend on it. Kill those attempts first, and only then apply the
        // renewal.
        this.#tick(nowMs);
        return this.#renew(nowMs, input.sentMs);
      case 'started':
        return this.#started(nowMs, input);
      case 'unprepared':
        return this.#unprepared(nowMs, input);
      case 'unhealthy': {
        const tracked = this.#current(input);
        if (tracked?.phase !== 'running' || tracked.ending) return;
        tracked.isUnhealthy = true;
        return this.#end(nowMs, tracked, 'failed', input.reason, 'SIGTERM');
      }
      case 'recalled':
        return this.#recalled(nowMs, input);
      case 'detached':
        return this.#detach(nowMs, input);
      case 'pause_failed':
        return this.#pauseFailed(nowMs, input);
      case 'exited':
        return this.#exited(input);
      case 'ended':
        return this.#ended(nowMs, input);
      case 'connected':
        // After connecting, the node registers with a list of its attempts, and the controller
        // treats any unlisted attempt as ended. Unacknowledged rejections are therefore no longer
        // needed.
        this.#rejected.clear();
        this.#offlineSinceMs = Number.POSITIVE_INFINITY;
        for (const tracked of this.#tracked.values())
          if (tracked.result) this.#sendResult(nowMs, tracked);
        return;
      case 'disconnected':
        this.#offlineSinceMs = Math.min(this.#offlineSinceMs, nowMs);
        return;
      case 'sleep':
        return this.#cancelled(nowMs, {
          task_id: input.taskId,
          attempt: input.attempt,
          signal: 'SIGTERM',
        });
      case 'wake':
        return this.#wake(nowMs, input.assignment);
      case 'shutdown':
        for (const tracked of this.#tracked.values()) this.#keepStopped(tracked);
        return;
      case 'stop_all':
        return this.#stopAll(nowMs, input.isOrdered);
      case 'lent':
        return this.#onLendingChanged(nowMs, input.lent);
      case 'tick':
        return this.#tick(nowMs);
    }
  }

  wakeAt(): number | null {
    let wake = Number.POSITIVE_INFINITY;
    for (const tracked of this.#tracked.values()) wake = Math.min(wake, this.#wakeOf(tracked));
    return Number.isFinite(wake) ? wake : null;
  }

  drain(): readonly ExecutorCommand[] {
    const commands = this.#commands;
    this.#commands = [];
    return commands;
  }

  #stopAll(nowMs: number, isOrdered: boolean): void {
    this.#isStoppingAll = true;
    const running = [...this.#tracked.values()].filter(mayRun);
    for (const tracked of isOrdered ? nextToStop(running) : running)
      if (!tracked.ending) this.#end(nowMs, tracked, 'returned', shutdownReason, 'SIGTERM');
  }

  /** Whether the result is left to the next daemon. Its acknowledgement would delete the saved replica. */
  #withholdsResult({ isRestartable, assignment }: TrackedAttempt): boolean {
    return this.#isStoppingAll && isRestartable && staysDuringReboot(assignment.spec);
  }

  #wakeOf(tracked: TrackedAttempt): number {
    if (tracked.phase === 'ended') return Math.min(tracked.resendAtMs, this.#restartMs(tracked));
    if (tracked.phase === 'exited') return tracked.acceptAtMs;
    const leaseEndMs = tracked.ending ? Number.POSITIVE_INFINITY : this.#leaseEndMs(tracked);
    const { acceptAtMs, timeoutAtMs, killAtMs, resendAtMs } = tracked;
    return Math.min(acceptAtMs, timeoutAtMs, killAtMs, resendAtMs, leaseEndMs);
  }

  /** Returns when an ended attempt is restarted, or Infinity if that is left to the controller. */
  #restartMs({ isRestartable, restartAtMs }: TrackedAttempt): number {
    if (!isRestartable) return Number.POSITIVE_INFINITY;
    return Math.max(restartAtMs, this.#offlineSinceMs + offlineMsMin);
  }

  /** Returns when the attempt must be killed unless the lease is renewed, or Infinity if never. */
  #leaseEndMs(tracked: TrackedAttempt): number {
    // A restarted daemon has no lease yet. Until it gets one, the attempt's runner process
    // enforces the previous lease.
    const isLeased = isExclusive(tracked) && Number.isFinite(this.#leaseUntilMs);
    if (!isLeased) return Number.POSITIVE_INFINITY;
    return this.#leaseUntilMs + leaseExtensionMs(tracked.assignment.spec);
  }

  #message(nowMs: number, message: LinkMessage): void {
    switch (message.message_type) {
      case 'task_assign':
        return this.#assigned(nowMs, assignmentOf(message.data));
      case 'task_cancel':
        return this.#cancelled(nowMs, message.data);
      case 'task_preempt':
        return this.#preempt(nowMs, message.data);
      case 'builds_cancel':
        return this.#killBuilds(
          nowMs,
          message.data.account,
          (it) => it.isDetached === true || it.assignment.isNodeJob === true,
        );
      case 'ack':
        return this.#acknowledged(nowMs, message.data.original_message_id);
      case 'error':
        return this.#onParseError(nowMs, message.data);
      default:
        return;
    }
  }

  #assigned(nowMs: number, assignment: Assignment): void {
    const rejected = this.#rejected.get(assignment.taskId);
    if (rejected?.attempt === assignment.attempt) return this.#sendRejection(rejected);
    if ((this.#waiting.get(assignment.taskId)?.attempt ?? 0) > assignment.attempt) return;
    const older = this.#tracked.get(assignment.taskId);
    if (older && older.assignment.attempt > assignment.attempt) return;
    if (older?.assignment.attempt === assignment.attempt) return this.#accept(nowMs, older);
    if (older) {
      // Never run two attempts of one task at once, even if the controller has abandoned the older
      // one.
      this.#waiting.set(assignment.taskId, assignment);
      return this.#abandon(nowMs, older, 'SIGTERM');
    }
    this.#admit(nowMs, assignment);
  }

  #admit(nowMs: number, assignment: Assignment): void {
    const demand = demandOfAssignment(assignment);
    const users = demand.volumes.flatMap((name) => volumeUsers(this.#tracked, name, demand));
    // Rejections would count as failures of a new version, although the volume is about to be free.
    if (users.length > 0 && users.every(({ ending }) => ending !== null))
      return void this.#waiting.set(assignment.taskId, assignment);
    this.#waiting.delete(assignment.taskId);
    const refusal = this.#rejectionReason(nowMs, demand, assignment);
    if (refusal !== null) return this.#reject(assignment, refusal);
    this.#track(assignment, demand).acceptAtMs =
      nowMs + this.#timing.resendMs * acceptDelayFraction;
    this.#commands.push({ type: 'launch', assignment });
  }

  /**
   * Tracks a job that the node runs for itself, so that its timeout and the lending rules apply. The caller
   * launches it. Returns why the node does not accept it, or null.
   */
  admitJob(nowMs: number, assignment: Assignment): string | null {
    const demand = demandOfAssignment(assignment);
    const refusal = this.#rejectionReason(nowMs, demand, assignment);
    if (refusal === null) this.#track(assignment, demand);
    return refusal;
  }

  /** Why the attempt is being stopped, or null. */
  endingOf(ref: { readonly taskId: string; readonly attempt: number }): Ending | null {
    return this.#current(ref)?.ending ?? null;
  }

  /** Launches an ended replica again, if the node would also accept it as a new assignment. */
  #restart(nowMs: number, ended: TrackedAttempt): void {
    const { assignment } = ended;
    const demand = demandOfAssignment(assignment);
    ended.restartBlocker = this.#rejectionReason(nowMs, demand, assignment);
    if (ended.restartBlocker !== null) {
      ended.restartAtMs = nowMs + blockedRetryMs;
      return;
    }
    const tracked = this.#track(assignment, demand);
    tracked.restarts = ended.restarts + 1;
    tracked.recentRestarts = ended.recentRestarts + 1;
    this.#commands.push({ type: 'launch', assignment, restarts: tracked.restarts });
  }

  #wake(nowMs: number, assignment: Assignment): void {
    const { phase = 'ended', isRestartable = false } = this.#tracked.get(assignment.taskId) ?? {};
    if (!Number.isFinite(this.#offlineSinceMs) || phase !== 'ended' || isRestartable) return;
    const demand = demandOfAssignment(assignment);
    if (this.#rejectionReason(nowMs, demand, assignment) !== null) return;
    this.#track(assignment, demand).restarts = 1;
    this.#commands.push({ type: 'launch', assignment, restarts: 1 });
  }

  /** Prevents any further restart of the attempt, also by a later daemon. */
  #keepStopped(tracked: TrackedAttempt): void {
    if (!tracked.isRestartable) return;
    tracked.isRestartable = false;
    const { taskId, attempt } = tracked.assignment;
    this.#commands.push({ type: 'keep_stopped', taskId, attempt });
  }

  #reject({ taskId, attempt }: Assignment, reason: string): void {
    const rejection = { task_id: taskId, attempt, reason };
    this.#rejected.set(taskId, rejection);
    this.#sendRejection(rejection);
  }

  #sendRejection(data: DataOf<'task_rejected'>): void {
    const message_id = `${data.task_id}/${data.attempt}/rejected`;
    this.#send({ message_type: 'task_rejected', message_id, data });
  }

  /**
   * Adopts an attempt after a daemon restart. If two attempts of one task are found, the older one
   * is discarded: it must have ended, because the newer one starts only after that.
   */
  #adopt(assignment: Assignment, restarts: number | undefined): void {
    const other = this.#tracked.get(assignment.taskId);
    if (other && other.assignment.attempt > assignment.attempt) return this.#dispose(assignment);
    if (other) {
      if (other.phase !== 'ended') this.#release(other);
      this.#dispose(other.assignment);
    }
    const tracked = this.#track(assignment, demandOfAssignment(assignment));
    tracked.isRestartable &&= restarts !== undefined;
    tracked.restarts = restarts ?? 0;
  }

  /** Continues to stop an adopted attempt. It has received its signal, and gets a new grace period. */
  #resumeEnding(nowMs: number, assignment: Assignment, ending: Ending): void {
    const tracked = this.#current(assignment);
    if (!tracked) return;
    tracked.ending = ending;
    tracked.killAtMs = nowMs + this.#graceMs(tracked);
  }

  #track(assignment: Assignment, demand: Demand): TrackedAttempt {
    const tracked = newTrackedAttempt(assignment, demand);
    this.#tracked.set(assignment.taskId, tracked);
    this.#reservations.reserve(assignment, demand);
    return tracked;
  }

  #release({ assignment, demand }: TrackedAttempt): void {
    this.#reservations.release(assignment, demand);
  }

  #rejectionReason(nowMs: number, demand: Demand, assignment: Assignment): string | null {
    const state = {
      lending: this.#lending,
      reservations: this.#reservations,
      attempts: this.#tracked,
      hasLease: this.#leaseUntilMs > nowMs,
      isStoppingAll: this.#isStoppingAll,
    };
    return rejectionReason(state, assignment, demand);
  }

  /**
   * Applies a change in what the machine's owner lends to the cluster. Running attempts keep their
   * resources even if the capacity shrinks.
   */
  #onLendingChanged(nowMs: number, lent: CurrentLending): void {
    this.#lending = { ...this.#lending, ...lent };
    for (const tracked of this.#tracked.values()) this.#applyLending(nowMs, tracked);
  }

  /**
   * Updates an attempt when the machine's owner stops or resumes lending the machine. Depending on
   * the owner's settings, the attempt is paused, resumed, or stopped with the status `returned` so
   * that it is requeued.
   */
  #applyLending(nowMs: number, tracked: TrackedAttempt): void {
    const { closedReason, whenClosed } = this.#lending;
    if (tracked.ending || !mayRun(tracked)) return;
    if (this.#lending.isLent && usesHost(tracked.assignment.spec))
      return this.#end(nowMs, tracked, 'returned', lentRule, 'SIGTERM');
    // Stop and requeue a service instead of pausing it, because its clients could otherwise hang
    // for hours.
    const isService = tracked.assignment.spec.lifetime === 'service';
    if (closedReason !== null && (whenClosed === 'return' || (isService && this.#shouldPause))) {
      return this.#end(nowMs, tracked, 'returned', closedReason, 'SIGTERM');
    }
    const { taskId, attempt, bundle } = tracked.assignment;
    // Starts are reported late, so SIGTERM could hit an attempt that should be paused or should finish.
    if (this.isClosed && bundle !== undefined && tracked.phase === 'starting')
      this.#commands.push({ type: 'give_back', taskId, attempt });
    if (!this.#shouldPause) return this.#resume(nowMs, tracked);
    if (tracked.phase === 'running') this.#pause(nowMs, tracked);
  }

  get #shouldPause(): boolean {
    const { closedReason, whenClosed } = this.#lending;
    return closedReason !== null && whenClosed === 'pause';
  }

  #pause(nowMs: number, tracked: TrackedAttempt): void {
    if (tracked.timeoutLeftMs !== null) return;
    const { taskId, attempt } = tracked.assignment;
    this.#commands.push({ type: 'pause', taskId, attempt });
    tracked.timeoutLeftMs = tracked.timeoutAtMs - nowMs;
    tracked.timeoutAtMs = Number.POSITIVE_INFINITY;
  }

  /** Otherwise the attempt would run while it must not, or would never continue. */
  #pauseFailed(nowMs: number, input: Extract<ExecutorInput, { type: 'pause_failed' }>): void {
    const tracked = this.#current(input);
    if (tracked?.phase !== 'running' || tracked.ending) return;
    this.#end(nowMs, tracked, 'returned', input.reason, 'SIGTERM');
  }

  /** Resumes a paused attempt. Time spent paused does not count towards its timeout. */
  #resume(nowMs: number, tracked: TrackedAttempt): void {
    if (tracked.timeoutLeftMs === null) return;
    const { taskId, attempt } = tracked.assignment;
    this.#commands.push({ type: 'resume', taskId, attempt });
    tracked.timeoutAtMs = nowMs + tracked.timeoutLeftMs;
    tracked.timeoutLeftMs = null;
  }

  #accept(nowMs: number, tracked: TrackedAttempt): void {
    tracked.acceptAtMs = Number.POSITIVE_INFINITY;
    if (tracked.result) return this.#sendResult(nowMs, tracked);
    const { taskId, attempt } = tracked.assignment;
    this.#send({ message_type: 'task_accepted', data: { task_id: taskId, attempt } });
  }

  #current(ref: { readonly taskId: string; readonly attempt: number }): TrackedAttempt | undefined {
    const tracked = this.#tracked.get(ref.taskId);
    return tracked?.assignment.attempt === ref.attempt ? tracked : undefined;
  }

  #started(nowMs: number, input: Extract<ExecutorInput, { type: 'started' }>): void {
    const tracked = this.#current(input);
    if (tracked === undefined) return;
    // An attempt with a setup command starts two processes.
    tracked.firstStartMs ??= nowMs - input.runningForMs;
    if (tracked.phase === 'running') tracked.setupMs = nowMs - tracked.firstStartMs;
    const ref = { task_id: input.taskId, attempt: input.attempt };
    if (reportedPhase(tracked) === 'running' && !input.isInit && !tracked.stale)
      this.#send({ message_type: 'task_progress', data: { ...ref, is_preparing: false } });
    if (reportedPhase(tracked) !== 'starting') return;
    if (tracked.phase === 'starting') this.#beginRunning(nowMs, tracked, input);
    tracked.isConcealed = input.isConcealed ?? false;
    if (tracked.isConcealed) return;
    tracked.acceptAtMs = Number.POSITIVE_INFINITY;
    if (tracked.stale) return;
    const data = {
      ...ref,
      started_at: input.startedAtWallMs,
      ...(input.isInit && { is_preparing: true }),
    };
    this.#send({ message_type: 'task_progress', data });
  }

  #beginRunning(
    nowMs: number,
    tracked: TrackedAttempt,
    input: Extract<ExecutorInput, { type: 'started' }>,
  ): void {
    tracked.phase = 'running';
    const timeoutMs = timedSpec(tracked.assignment).timeout_ms ?? Number.POSITIVE_INFINITY;
    const leftMs = timeoutMs - input.runningForMs;
    if (tracked.ending?.status !== 'timeout') tracked.timeoutAtMs = nowMs + leftMs;
    // A previous daemon may have paused this process. If it should run now, record it as paused, so
    // that `#applyLending` resumes it. If it should stay paused, record it as running, so that
    // `#applyLending` pauses it again: the previous daemon may have died before it finished pausing
    // it.
    if (input.isPaused && !this.#shouldPause) tracked.timeoutLeftMs = leftMs;
    // The attempt's runner process was given the lease deadline at launch. The lease may have
    // been renewed since then, so send it the current deadline.
    this.#renewOne(nowMs, tracked);
    this.#applyLending(nowMs, tracked);
  }

  #unprepared(nowMs: number, input: Extract<ExecutorInput, { type: 'unprepared' }>): void {
    const { reason, lost, isGivenBack } = input;
    const tracked = this.#current(input);
    // The privileged process rejects a launch if lending stopped while the attempt was being prepared.
    const returnReason = isGivenBack ? reason : this.#lending.closedReason;
    if (tracked && lost && returnReason !== null)
      tracked.ending ??= { status: 'returned', reason: returnReason };
    this.#ended(nowMs, { ...input, outcome: unpreparedOutcome(input), interrupted: lost });
  }

  #exited(input: Extract<ExecutorInput, { type: 'exited' }>): void {
    const tracked = this.#current(input);
    if (!tracked || !mayRun(tracked)) return;
    tracked.phase = 'exited';
    if (input.wasUnsignalled) tracked.ending = null;
  }

  #ended(nowMs: number, input: Omit<Extract<ExecutorInput, { type: 'ended' }>, 'type'>): void {
    const tracked = this.#current(input);
    if (!tracked || tracked.phase === 'ended') return;
    tracked.phase = 'ended';
    if (!tracked.isDetached) this.#release(tracked);
    for (const next of [...this.#waiting.values()])
      if (!this.#tracked.has(next.taskId)) this.#admit(nowMs, next);
    if (tracked.stale) return this.#retire(nowMs, tracked);
    if (tracked.isDetached) return;
    const { assignment, ending } = tracked;
    tracked.result = attemptResult(
      { ...assignment, spec: timedSpec(assignment) },
      ending,
      reportedOutcome(tracked, input.outcome),
      input.interrupted,
    );
    if (input.outcome.execution_ms >= lossCountResetMs) tracked.recentRestarts = 0;
    tracked.restartAtMs = nowMs + serviceBackOffMs(tracked.recentRestarts);
    this.#sendResult(nowMs, tracked);
  }

  #sendResult(nowMs: number, tracked: TrackedAttempt): void {
    if (!tracked.result) return;
    tracked.resendAtMs = nowMs + this.#timing.resendMs;
    if (this.#withholdsResult(tracked)) return;
    const { task_id: taskId, attempt } = tracked.result;
    this.#send({
      message_type: 'task_result',
      message_id: `${taskId}/${attempt}/result`,
      data: tracked.result,
    });
  }

  /**
   * Handles a message that the controller could not parse. An unparsable result is replaced with a
   * minimal one, because it would otherwise be resent forever.
   */
  #onParseError(nowMs: number, error: DataOf<'error'>): void {
    const [taskId = '', attempt, kind] = error.original_message_id?.split('/') ?? [];
    const tracked = this.#current({ taskId, attempt: Number(attempt) });
    if (kind !== 'result' || !tracked?.result || tracked.isMinimalResult) return;
    tracked.isMinimalResult = true;
    tracked.result = minimalResult(tracked.result, error.detail ?? error.message);
    this.#sendResult(nowMs, tracked);
  }

  /** Handles the controller's acknowledgement that it has stored a result or rejection. */
  #acknowledged(nowMs: number, messageId: string): void {
    const [taskId = '', attempt, kind] = messageId.split('/');
    const tracked = this.#current({ taskId, attempt: Number(attempt) });
    if (kind === 'result' && tracked?.result && tracked.phase !== 'ended') {
      tracked.stale = true;
      tracked.resendAtMs = Number.POSITIVE_INFINITY;
    } else if (kind === 'result' && tracked?.result) this.#retire(nowMs, tracked);
    const isRejected = this.#rejected.get(taskId)?.attempt === Number(attempt);
    if (kind === 'rejected' && isRejected) this.#rejected.delete(taskId);
  }

  /** Removes an ended attempt, and starts the newer attempt that was waiting for it, if any. */
  #retire(nowMs: number, tracked: TrackedAttempt): void {
    const { taskId } = tracked.assignment;
    this.#tracked.delete(taskId);
    this.#dispose(tracked.assignment);
    const next = this.#waiting.get(taskId);
    if (!next) return;
    this.#waiting.delete(taskId);
    this.#admit(nowMs, next);
  }

  #dispose({ taskId, attempt }: Assignment): void {
    this.#commands.push({ type: 'retire', taskId, attempt });
  }

  #cancelled(nowMs: number, data: DataOf<'task_cancel'>): void {
    const waiting = this.#waiting.get(data.task_id);
    if (waiting?.attempt === data.attempt) {
      this.#waiting.delete(data.task_id);
      return data.stale ? undefined : this.#reject(waiting, 'cancelled before it was started');
    }
    const tracked = this.#current({ taskId: data.task_id, attempt: data.attempt });
    if (!tracked) return;
    if (data.stale) return this.#abandon(nowMs, tracked, data.signal);
    this.#keepStopped(tracked);
    if (!mayRun(tracked) || tracked.isDetached) return;
    // The controller repeats a cancellation after every reconnection, and many programs treat a second
    // SIGTERM as a request to skip their cleanup.
    if (data.signal === 'SIGTERM' && tracked.hasReceivedSigterm) return;
    this.#end(nowMs, tracked, 'cancelled', 'cancelled', data.signal);
  }

  /** Returns false if the attempt has ended or is being stopped. */
  extendTimeout(
    ref: { readonly taskId: string; readonly attempt: number },
    timeoutMs: number,
  ): boolean {
    const tracked = this.#current(ref);
    if (!tracked || !mayRun(tracked) || tracked.ending) return false;
    const addedMs = timeoutMs - (timedSpec(tracked.assignment).timeout_ms ?? timeoutMs);
    tracked.assignment = { ...tracked.assignment, extendedTimeoutMs: timeoutMs };
    tracked.timeoutAtMs += addedMs;
    if (tracked.timeoutLeftMs !== null) tracked.timeoutLeftMs += addedMs;
    return true;
  }

  #preempt(nowMs: number, { task_id: taskId, attempt, reason }: DataOf<'task_preempt'>): void {
    const waiting = this.#waiting.get(taskId);
    if (waiting?.attempt === attempt) {
      this.#waiting.delete(taskId);
      return this.#reject(waiting, reason);
    }
    const tracked = this.#current({ taskId, attempt });
    if (tracked && mayRun(tracked) && !tracked.ending)
      this.#end(nowMs, tracked, 'preempted', reason, 'SIGTERM');
  }

  #recalled(nowMs: number, input: Extract<ExecutorInput, { type: 'recalled' }>): void {
    const tracked = this.#current(input);
    if (!tracked || !mayRun(tracked) || tracked.ending || tracked.isDetached) return;
    tracked.isRecalled = true;
    this.#end(nowMs, tracked, 'returned', input.reason, 'SIGTERM');
  }

  #detach(nowMs: number, input: Extract<ExecutorInput, { type: 'detached' }>): void {
    const tracked = this.#current(input);
    if (tracked?.phase !== 'running' || tracked.ending || tracked.stale || tracked.result) return;
    const { ending } = input;
    const isRecalled = ending.status === 'returned';
    const outcome = reportedOutcome({ ending, isRecalled }, { exit_code: null, execution_ms: 0 });
    // A detached setup command is outside every quota, so an account has only its newest one.
    this.#killBuilds(nowMs, tracked.assignment.account, (other) => other.isDetached === true);
    tracked.isDetached = true;
    tracked.result = attemptResult(tracked.assignment, ending, outcome, false);
    if (tracked.timeoutLeftMs === null)
      tracked.timeoutAtMs = Math.min(tracked.timeoutAtMs, nowMs + taskLimits.detachedSetupMsMax);
    else tracked.timeoutLeftMs = Math.min(tracked.timeoutLeftMs, taskLimits.detachedSetupMsMax);
    this.#release(tracked);
    this.#sendResult(nowMs, tracked);
  }

  #killBuilds(
    nowMs: number,
    account: string | undefined,
    isBuild: (it: TrackedAttempt) => boolean,
  ): void {
    for (const tracked of this.#tracked.values())
      if (tracked.assignment.account === account && isBuild(tracked) && mayRun(tracked))
        this.#end(nowMs, tracked, 'cancelled', 'the build was cancelled', 'SIGKILL');
  }

  /** Whether the attempt must not launch its command, because its result has been reported. */
  isDetached(ref: { readonly taskId: string; readonly attempt: number }): boolean {
    return this.#current(ref)?.isDetached === true;
  }

  /**
   * Stops an attempt that the controller has superseded, without reporting a result. An `exclusive`
   * attempt gets no grace period, because its successor may already be running.
   */
  #abandon(nowMs: number, tracked: TrackedAttempt, requested: Signal): void {
    tracked.stale = true;
    this.#keepStopped(tracked);
    tracked.acceptAtMs = Number.POSITIVE_INFINITY;
    if (tracked.phase === 'ended') return this.#retire(nowMs, tracked);
    const signal = isExclusive(tracked) ? 'SIGKILL' : requested;
    // Many programs treat a second SIGTERM as a request to skip their cleanup.
    if (!mayRun(tracked) || (tracked.ending && signal !== 'SIGKILL')) return;
    this.#end(nowMs, tracked, 'lost', 'replaced by a newer attempt', signal);
  }

  #end(
    nowMs: number,
    tracked: TrackedAttempt,
    status: ResultStatus,
    reason: string,
    signal: Signal,
  ): void {
    const isFirst = tracked.ending === null;
    if (signal === 'SIGTERM') tracked.hasReceivedSigterm = true;
    const { setupMs = 0 } = tracked;
    const ending = (tracked.ending ??= { status, reason, ...(setupMs > 0 && { setupMs }) });
    const { taskId, attempt, spec } = tracked.assignment;
    this.#commands.push({ type: 'signal', taskId, attempt, signal, ...(isFirst && { ending }) });
    if (isFirst && isUnfinished(spec, ending, Number.POSITIVE_INFINITY))
      this.#commands.push({ type: 'save_ending', taskId, attempt, ending });
    // A paused process reacts to no signal except SIGKILL, so resume it.
    this.#resume(nowMs, tracked);
    const graceEndMs =
      nowMs + (signal === 'SIGKILL' ? this.#timing.killGraceMs : this.#graceMs(tracked));
    // The grace period never extends past the lease.
    const killAtMs = Math.min(graceEndMs, Math.max(nowMs, this.#leaseEndMs(tracked)));
    // After SIGKILL, schedule another one: a process in uninterruptible sleep may need it.
    tracked.killAtMs = signal === 'SIGKILL' ? graceEndMs : Math.min(tracked.killAtMs, killAtMs);
    tracked.timeoutAtMs = Number.POSITIVE_INFINITY;
  }

  #graceMs({ assignment: { spec } }: TrackedAttempt): number {
    const { graceMsMax = Number.POSITIVE_INFINITY } = this.#lending;
    return Math.min(spec.grace_ms ?? this.#timing.killGraceMs, graceMsMax);
  }

  #renew(nowMs: number, sentMs: number): void {
    this.#leaseUntilMs = Math.max(this.#leaseUntilMs, sentMs + this.#timing.leaseMs);
    for (const tracked of this.#tracked.values()) this.#renewOne(nowMs, tracked);
  }

  #renewOne(nowMs: number, tracked: TrackedAttempt): void {
    const leaseEndMs = this.#leaseEndMs(tracked);
    if (tracked.phase !== 'running' || tracked.ending || !Number.isFinite(leaseEndMs)) return;
    const { taskId, attempt } = tracked.assignment;
    const remainingMs = Math.max(0, leaseEndMs - nowMs);
    this.#commands.push({ type: 'renew', taskId, attempt, remainingMs });
  }

  #tick(nowMs: number): void {
    for (const tracked of [...this.#tracked.values()]) {
      if (tracked.phase !== 'ended' && tracked.acceptAtMs <= nowMs) this.#accept(nowMs, tracked);
      if (this.#wakeOf(tracked) > nowMs) continue;
      if (this.#restartMs(tracked) <= nowMs) this.#restart(nowMs, tracked);
      else if (tracked.phase === 'ended' || tracked.resendAtMs <= nowMs)
        this.#sendResult(nowMs, tracked);
      else if (tracked.killAtMs <= nowMs) this.#end(nowMs, tracked, 'lost', '', 'SIGKILL');
      else if (tracked.timeoutAtMs <= nowMs) {
        const limit = `timed out after ${formatDuration(timedSpec(tracked.assignment).timeout_ms ?? 0)}`;
        this.#end(nowMs, tracked, 'timeout', limit, 'SIGTERM');
      } else
        this.#end(
          nowMs,
          tracked,
          'lost',
          'the lease expired while the node was disconnected',
          'SIGKILL',
        );
    }
  }

  #send(draft: OutgoingMessage): void {
    this.#commands.push({ type: 'send', draft });
  }
}
