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

import type { CloseAction } from '../../../domain/nodes/lending-rules.ts';
import type { NodePolicy } from '../../../domain/nodes/policy.ts';
import type { Resources } from '../../../domain/nodes/resources.ts';
import { formatLevels, type IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import { type Assignment, timedSpec } from '../../../domain/tasks/assignment.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import {
  type AttemptOutcome,
  type AttemptReasonCode,
  describeExit,
  type OutputTail,
  refusalForVolumes,
} from '../../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { accessConflicts } from '../../../domain/tasks/storage-spec.ts';
import { defaultTiming, leaseExtensionMs, type Timing } from '../../../domain/tasks/timing.ts';
import { formatDuration } from '../../../lib/duration.ts';
import { parseTraceContext } from '../../../lib/request-context.ts';
import type {
  DataOf,
  LinkMessage,
  OutgoingMessage,
} from '../../../platform/link/model/messages.ts';
import { lossCountResetMs } from '../../scheduler/active-tasks.ts';
import { serviceBackOffMs } from '../../scheduler/after-attempt.ts';
import {
  type AttemptResult,
  attemptResult,
  type Ending,
  isUnfinished,
  minimalResult,
  type ResultStatus,
} from '../../scheduler/attempt-result.ts';
import type { Signal } from '../../scheduler/outbox.ts';
import {
  addResources,
  noResources,
  subtractResources,
} from '../../scheduler/placement/candidate.ts';
import { lentRule, usesHost } from '../../scheduler/placement/container-demand.ts';
import { type Demand, demandOf, engineRule } from '../../scheduler/placement/demand.ts';
import {
  type GpuReservation,
  GpuReservations,
} from '../../scheduler/placement/gpu-reservations.ts';
import { consentRefusal, providesPackages } from '../../scheduler/placement/isolation-gap.ts';
import { networkRefusal, roleRefusal } from '../../scheduler/placement/node-policy.ts';
import {
  blockedRetryMs,
  canRestartLocally,
  type LocalReplicaStatus,
  offlineMsMin,
} from './local-restart.ts';
import { nextToStop, staysDuringReboot } from './stop-order.ts';

const shutdownReason = 'the node is shutting down';

type Phase = 'starting' | 'running' | 'exited' | 'ended';

/**
 * Delay before sending `task_accepted`, as a fraction of the resend interval, like TCP's delayed
 * ACK. Most attempts start within that time, and their `task_progress` message implies acceptance.
 */
const acceptDelayFraction = 1 / 10;

interface TrackedAttempt {
  assignment: Assignment;
  readonly demand: Demand;
  phase: Phase;
  /** Whether the attempt runs, but is still reported as `starting`. See the `started` input. */
  isConcealed: boolean;
  /** Why the attempt is being stopped, or null if it is not. See `attemptResult`. */
  ending: Ending | null;
  hasReceivedSigterm?: boolean;
  /** When its first process started. */
  firstStartMs?: number;
  /** See `Ending.setupMs`. */
  setupMs?: number;
  /**
   * When to send `task_accepted`. Infinity once it, or a message that implies it, has been sent.
   */
  acceptAtMs: number;
  /** When to send SIGKILL. Infinity if the attempt is not being stopped. */
  killAtMs: number;
  timeoutAtMs: number;
  /** Remaining timeout while the attempt is paused, or null if it is not paused. */
  timeoutLeftMs: number | null;
  /** Whether the controller has superseded this attempt or never assigned it, so that nothing is reported. */
  stale: boolean;
  result: AttemptResult | null;
  /** Whether the result has been replaced with a minimal one that any controller can parse. */
  isMinimalResult: boolean;
  /** Whether the attempt is being stopped because its health check has failed. */
  isUnhealthy?: boolean;
  /** Whether the attempt is being given back before its command has been launched. */
  isRecalled?: boolean;
  /** See the input `detached`. The attempt has a result, and reserves nothing. */
  isDetached?: boolean;
  /** When to send the result again. */
  resendAtMs: number;
  /** Whether the node restarts the attempt if it ends while there is no controller. */
  isRestartable: boolean;
  restarts: number;
  /** Number of restarts since the last long run. It determines the backoff. */
  recentRestarts: number;
  /** When the backoff of an ended attempt is over. */
  restartAtMs: number;
  /** Why the last restart that was due could not be admitted, or null. */
  restartBlocker: string | null;
}

/**
 * The resources and capabilities that this worker offers. It rejects any assignment that exceeds
 * them.
 */
export interface Lending extends CurrentLending {
  readonly drivers: ReadonlySet<string>;
  readonly isolationLevels: ReadonlySet<IsolationLevel>;
  readonly policy: NodePolicy;
  /** The owner's limit on the grace period between SIGTERM and SIGKILL. Absent means no limit. */
  readonly graceMsMax?: number;
}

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
  #reserved: Resources = noResources;
  /** The number of attempts in each bundle that have not ended. */
  readonly #bundles = new Map<string, number>();
  readonly #gpus = new GpuReservations();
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
    for (const tracked of this.#tracked.values()) {
      const { assignment, stale, restarts } = tracked;
      const { taskId, attempt, gpus } = assignment;
      const phase = reportedPhase(tracked);
      const state = tracked.isDetached ? 'ended' : phase === 'exited' ? 'running' : phase;
      const gpuFields = gpus === undefined ? {} : { gpus: [...gpus] };
      if (!stale)
        attempts.push({
          task_id: taskId,
          attempt,
          state,
          ...gpuFields,
          ...(restarts > 0 && { restarts }),
        });
    }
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
        return this.#assigned(nowMs, message);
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

  #assigned(nowMs: number, message: Extract<LinkMessage, { message_type: 'task_assign' }>): void {
    const { task } = message.data;
    // The controller validated the spec at submission, and the control link authenticates the
    // controller.
    const spec = { ...(task.payload as TaskSpec), env: task.environment };
    const trace = parseTraceContext(task.traceparent, task.tracestate);
    const assignment = {
      taskId: task.task_id,
      attempt: task.attempt,
      spec,
      leaseMs: task.lease_ms,
      ...(task.timeout !== null &&
        task.timeout > (spec.timeout_ms ?? Infinity) && { extendedTimeoutMs: task.timeout }),
      ...(task.gpus === undefined ? {} : { gpus: task.gpus }),
      ...(task.account === undefined ? {} : { account: task.account }),
      ...(task.has_host_network && { hasHostNetwork: true }),
      ...(task.share_rights && { shareRights: task.share_rights }),
      ...(task.is_untrusted && { isUntrusted: true }),
      ...(task.series !== undefined && { series: task.series }),
      ...(task.own_inputs && { ownInputs: task.own_inputs }),
      ...(task.service_id !== undefined && { serviceId: task.service_id }),
      ...(task.bundle !== undefined && { bundle: task.bundle }),
      ...(task.bundle_wait_ms && { bundleWaitMs: task.bundle_wait_ms }),
      ...(task.interruption && { interruption: task.interruption }),
      ...(task.given_back && { givenBack: task.given_back }),
      ...(task.role === undefined ? {} : { role: task.role }),
      ...(task.host_paths && { hostPaths: task.host_paths }),
      ...(task.existing_volumes && { existingVolumes: task.existing_volumes }),
      ...(task.request_id !== undefined && { requestId: task.request_id }),
      ...(task.rendezvous && {
        rendezvous: {
          ...task.rendezvous,
          addresses: [...task.rendezvous.addresses],
          names: [...task.rendezvous.names],
        },
      }),
      ...(trace && { trace }),
    };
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
    const users = demand.volumes.flatMap((name) => this.#usersOf(name, demand));
    // Rejections would count as failures of a new version, although the volume is about to be free.
    if (users.length > 0 && users.every(({ ending }) => ending !== null))
      return void this.#waiting.set(assignment.taskId, assignment);
    this.#waiting.delete(assignment.taskId);
    const rejectionReason = this.#rejectionReason(nowMs, demand, assignment);
    if (rejectionReason !== null) return this.#reject(assignment, rejectionReason);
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
    const tracked: TrackedAttempt = {
      assignment,
      demand,
      phase: 'starting',
      isConcealed: false,
      ending: null,
      acceptAtMs: Number.POSITIVE_INFINITY,
      killAtMs: Number.POSITIVE_INFINITY,
      timeoutAtMs: Number.POSITIVE_INFINITY,
      timeoutLeftMs: null,
      stale: assignment.isNodeJob === true,
      result: null,
      isMinimalResult: false,
      resendAtMs: Number.POSITIVE_INFINITY,
      isRestartable: canRestartLocally(assignment.spec),
      restarts: 0,
      recentRestarts: 0,
      restartAtMs: Number.POSITIVE_INFINITY,
      restartBlocker: null,
    };
    this.#tracked.set(assignment.taskId, tracked);
    if (this.#countInBundle(assignment, 1) === 1)
      this.#reserved = addResources(this.#reserved, demand.resources);
    this.#gpus.reserve(assignment.taskId, gpuReservation(assignment, demand));
    return tracked;
  }

  #release({ assignment, demand }: TrackedAttempt): void {
    if (this.#countInBundle(assignment, -1) <= 0)
      this.#reserved = subtractResources(this.#reserved, demand.resources);
    this.#gpus.release(assignment.taskId);
  }

  /** Returns the new number of attempts in the bundle, or `change` for an attempt without one. */
  #countInBundle({ bundle }: Assignment, change: 1 | -1): number {
    if (bundle === undefined) return change;
    const count = (this.#bundles.get(bundle) ?? 0) + change;
    if (count > 0) this.#bundles.set(bundle, count);
    else this.#bundles.delete(bundle);
    return count;
  }

  #rejectionReason(nowMs: number, demand: Demand, assignment: Assignment): string | null {
    const { spec, gpus = [] } = assignment;
    const { resources, driver, isolationLevels: needed } = demand;
    const { capacity, closedReason, drivers, isolationLevels, policy } = this.#lending;
    if (this.#isStoppingAll) return shutdownReason;
    if (closedReason !== null) return closedReason;
    if (this.#lending.isLent && usesHost(spec)) return lentRule;
    if (isolationLevels.size === 0) return 'the node offers no isolation level';
    const isReserved = this.#bundles.has(assignment.bundle);
    const total = isReserved ? noResources : addResources(this.#reserved, resources);
    if (total.milliCpus > capacity.milliCpus) return 'not enough free CPUs';
    if (total.memoryBytes > capacity.memoryBytes) return 'not enough free memory';
    if (gpus.length < (demand.gpus?.count ?? 0)) return 'too few GPUs were assigned';
    if (this.#gpus.conflictsWith(gpuReservation(assignment, demand)))
      return 'the assigned GPUs are in use';
    const busyVolume = demand.volumes.find((name) => this.#usersOf(name, demand).length > 0);
    if (busyVolume !== undefined) return `volume ${busyVolume} is still in use on the node`;
    if (!drivers.has(driver)) return `driver ${driver} is not available`;
    if (isolationLevels.size === 0) return 'the node cannot run commands at the moment';
    if (needed?.length === 0) return engineRule;
    if (needed && !needed.some((level) => isolationLevels.has(level))) {
      return `isolation level ${formatLevels(needed, ' or ')} is not available`;
    }
    if (spec.packages && !providesPackages(this.#lending)) return 'packages need a sandbox';
    if (spec.on_disconnect === 'exclusive' && this.#leaseUntilMs <= nowMs) {
      return 'the node holds no lease';
    }
    return (
      consentRefusal(this.#lending, demand) ??
      roleRefusal(policy, demand.role) ??
      networkRefusal(policy, isolationLevels, demand)
    );
  }

  /** The controller does not track the volumes of orphans, or of superseded attempts that are stopping. */
  #usersOf(name: string, { volumeAccess }: Demand): readonly TrackedAttempt[] {
    return [...this.#tracked.values()].filter(
      (one) =>
        mayRun(one) &&
        one.demand.volumes.includes(name) &&
        accessConflicts(one.demand.volumeAccess, volumeAccess),
    );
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
    const outcome = {
      exit_code: null,
      execution_ms: 0,
      reason,
      ...(input.reasonCode && { reason_code: input.reasonCode }),
      ...(input.stderr && { stderr: input.stderr }),
      ...(input.suggestion && { suggestion: input.suggestion }),
      ...(isGivenBack && { reason_code: 'given_back' satisfies AttemptReasonCode }),
      ...(input.volumePaths && refusalForVolumes(input.volumePaths)),
      ...(input.wasNeverLaunched && { never_launched: true }),
    };
    this.#ended(nowMs, { ...input, outcome, interrupted: lost });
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

function demandOfAssignment({
  spec,
  account = '',
  role = 'submitter',
  hasHostNetwork = false,
}: Assignment): Demand {
  return demandOf(spec, null, { account, role, hasHostNetwork });
}

/** Adds the reason for which the node has stopped the attempt. */
function reportedOutcome(
  {
    ending,
    isUnhealthy,
    isRecalled,
  }: Pick<TrackedAttempt, 'ending' | 'isUnhealthy' | 'isRecalled'>,
  outcome: AttemptOutcome,
): AttemptOutcome {
  if (ending === null) return outcome;
  if (isUnhealthy) return { ...outcome, reason_code: 'unhealthy' satisfies AttemptReasonCode };
  if (!isRecalled) return outcome;
  const code = 'given_back' satisfies AttemptReasonCode;
  return { exit_code: null, execution_ms: 0, reason_code: code, never_launched: true };
}

function reportedPhase({ phase, isConcealed }: TrackedAttempt): Phase {
  return phase === 'running' && isConcealed ? 'starting' : phase;
}

function replicaStatus(tracked: TrackedAttempt): LocalReplicaStatus {
  const { assignment, restarts, ending, result, isRestartable, restartBlocker } = tracked;
  const phase = reportedPhase(tracked);
  if (result === null) {
    const isUp = ending === null && (phase === 'starting' || phase === 'running');
    return {
      assignment,
      restarts,
      state: isUp ? phase : 'stopping',
      reason: ending?.reason ?? null,
    };
  }
  const reason = restartBlocker ?? result.result.reason ?? describeExit(result.result);
  return { assignment, restarts, state: isRestartable ? 'waiting' : 'stopped', reason };
}

function gpuReservation({ gpus = [] }: Assignment, demand: Demand): GpuReservation {
  return { uuids: gpus, memoryBytes: demand.gpus?.memoryBytes ?? null };
}

/** Whether the attempt has a process or is about to start one. */
function mayRun({ phase }: TrackedAttempt): boolean {
  return phase === 'starting' || phase === 'running';
}

function isExclusive(tracked: TrackedAttempt): boolean {
  return tracked.assignment.spec.on_disconnect === 'exclusive';
}

/** What this machine's owner currently lends to the cluster. */
export interface CurrentLending {
  readonly isLent?: boolean;
  readonly capacity: Resources;
  /** Why the node accepts no new attempts, or null if it accepts them. */
  readonly closedReason: string | null;
  /** What happens to running attempts while the owner is not lending the machine. */
  readonly whenClosed: CloseAction;
}

/** Events that the executor handles. Times are monotonic ms. */
export type ExecutorInput =
  /** An attempt that the previous daemon launched, found after a restart. */
  | {
      readonly type: 'adopted';
      readonly assignment: Assignment;
      /** The restarts so far. Absent if the node has not saved the attempt for a restart. */
      readonly restarts?: number;
      /** The argument of the attempt's `save_ending` command, if there was one. */
      readonly ending?: Ending;
    }
  | { readonly type: 'message'; readonly message: LinkMessage }
  /** The controller responded to a `register` or heartbeat message that was sent at `sentMs`. */
  | { readonly type: 'lease'; readonly sentMs: number }
  | {
      readonly type: 'started';
      readonly taskId: string;
      readonly attempt: number;
      readonly startedAtWallMs: number;
      /**
       * Run time so far, excluding pauses. Greater than 0 if a previous daemon started the process.
       */
      readonly runningForMs: number;
      /** Whether a previous daemon paused the process. */
      readonly isPaused?: boolean;
      /** Whether the process is a setup command. The timeout, the lease and the lending rules apply to it. */
      readonly isInit?: boolean;
      /** Whether that start is not reported to the controller, so that no request or terminal reaches it. */
      readonly isConcealed?: boolean;
    }
  /** The inputs could not be fetched, or the process could not be started. */
  | {
      readonly type: 'unprepared';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
      readonly reasonCode?: AttemptReasonCode | undefined;
      readonly suggestion?: string | undefined;
      /** The log of the step that has failed. */
      readonly stderr?: OutputTail | undefined;
      /** The `VOLUME` paths of the image that have no storage, if that is the cause. */
      readonly volumePaths?: readonly string[] | undefined;
      /** Whether no command of the attempt has run. Absent if that is unknown, as after a restart. */
      readonly wasNeverLaunched?: boolean;
      /** Whether the driver has taken the attempt out of its bundle's queue. */
      readonly isGivenBack?: boolean;
      readonly lost: boolean;
    }
  /** The controller has sent `task_recall`, and the task's own command has not been launched. */
  | {
      readonly type: 'recalled';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
    }
  /**
   * The attempt is no longer needed here, but its setup command may finish, so that later tasks find its
   * environment. A slow node would otherwise begin every build again, and never take part.
   */
  | {
      readonly type: 'detached';
      readonly taskId: string;
      readonly attempt: number;
      readonly ending: Ending;
    }
  /** A `pause` or `resume` command has failed. */
  | {
      readonly type: 'pause_failed';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
    }
  /** The process is running but has failed its health check. */
  | {
      readonly type: 'unhealthy';
      readonly taskId: string;
      readonly attempt: number;
      readonly reason: string;
    }
  /**
   * The process tree has exited and outputs are being stored. Timeouts, leases and signals stop
   * applying.
   */
  | {
      readonly type: 'exited';
      readonly taskId: string;
      readonly attempt: number;
      /** It had exited before the node tried to stop it, so its result stands. */
      readonly wasUnsignalled?: boolean;
    }
  /** The outputs are stored. `interrupted` means that it is not known how the process ended. */
  | {
      readonly type: 'ended';
      readonly taskId: string;
      readonly attempt: number;
      readonly outcome: AttemptOutcome;
      readonly interrupted: boolean;
    }
  | { readonly type: 'connected' }
  /** The control link has closed, or the daemon has started and has not connected yet. */
  | { readonly type: 'disconnected' }
  /** A client needs the last replica of a sleeping service. It starts only while there is no controller. */
  | { readonly type: 'wake'; readonly assignment: Assignment }
  /** Stops a replica that the node has woken. */
  | { readonly type: 'sleep'; readonly taskId: string; readonly attempt: number }
  /** The node is being stopped together with its workloads. */
  | { readonly type: 'shutdown' }
  /** Stops the next attempts before the machine shuts down. Repeat it until `awaited` is null. */
  | { readonly type: 'stop_all'; readonly isOrdered: boolean }
  | { readonly type: 'lent'; readonly lent: CurrentLending }
  | { readonly type: 'tick' };

/** Commands for the worker. Those for one attempt must be executed in order. */
export type ExecutorCommand =
  | {
      readonly type: 'launch';
      readonly assignment: Assignment;
      /** The number of this restart. Absent for the first launch. */
      readonly restarts?: number;
    }
  /** Delete the saved replica, so that it does not start again after a reboot. */
  | { readonly type: 'keep_stopped'; readonly taskId: string; readonly attempt: number }
  | {
      readonly type: 'signal';
      readonly taskId: string;
      readonly attempt: number;
      readonly signal: Signal;
      /** Present with the first signal. */
      readonly ending?: Ending;
    }
  /** Persist why the attempt is stopping, so that a later daemon does not mistake its exit for a success. */
  | {
      readonly type: 'save_ending';
      readonly taskId: string;
      readonly attempt: number;
      readonly ending: Ending;
    }
  /** Give back the attempt if it still waits in its bundle. */
  | { readonly type: 'give_back'; readonly taskId: string; readonly attempt: number }
  /** Pause or resume the attempt's processes. */
  | {
      readonly type: 'pause' | 'resume';
      readonly taskId: string;
      readonly attempt: number;
    }
  /** The executor is finished with the attempt, so its directory moves to the history. */
  | { readonly type: 'retire'; readonly taskId: string; readonly attempt: number }
  /** Extend the time for which the runner lets the process run without the daemon. */
  | {
      readonly type: 'renew';
      readonly taskId: string;
      readonly attempt: number;
      readonly remainingMs: number;
    }
  | { readonly type: 'send'; readonly draft: OutgoingMessage };
