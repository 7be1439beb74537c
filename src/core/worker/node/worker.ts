/**
 * The worker: runs this node's attempts. The pure `Executor` makes the decisions, this file
 * performs them with the driver, and features add their steps as hooks (see attempt-hook.ts).
 *
 * An attempt is launched (or adopted from a previous daemon), starts, exits, has its outcome
 * collected, and is retired once the controller acknowledges the result. Attempts keep running when
 * the daemon stops. An error in one attempt does not affect the others.
 */

import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import { limitationText } from '../../../domain/runtimes/limitation.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { LogName } from '../../../domain/tasks/log-times.ts';
import {
  attemptReasonCodes,
  type OutputTail,
  type Readiness,
  suggestionLengthMax,
} from '../../../domain/tasks/outcome.ts';
import { publicTitle } from '../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { hostMountsOf, mountedVolumesOf } from '../../../domain/tasks/storage-spec.ts';
import { givenBack } from '../../../execution/model/bundle-queue.ts';
import type { AttemptKey, DriverCapabilities, DriverExit } from '../../../execution/ports.ts';
import { type ErrorCode, errorText, MusterError, toMusterError } from '../../../lib/errors.ts';
import { definedFields } from '../../../lib/pick.ts';
import { RecentResults } from '../../../lib/recent-results.ts';
import type { DataOf, LinkMessage } from '../../../platform/link/model/messages.ts';
import type { Ending } from '../../scheduler/attempt-result.ts';
import type { AttemptSummary } from '../../scheduler/link-messages.ts';
import { noResources } from '../../scheduler/placement/candidate.ts';
import { demandOf, engineRule, levelsOf } from '../../scheduler/placement/demand.ts';
import {
  chooseLevel,
  chooseNetwork,
  networkDemandOf,
} from '../../scheduler/placement/node-policy.ts';
import type {
  LogRange,
  LogStream,
  Pauses,
  RetainedParts,
  UnfinishedAttempt,
} from '../../task-files/ports/attempt-directories.ts';
import { Executor } from '../model/executor.ts';
import type { ExecutorCommand } from '../model/executor-protocol.ts';
import type { CurrentLending } from '../model/lending.ts';
import {
  canRestartLocally,
  fetchedValues,
  type LocalReplicaStatus,
  reusableValues,
  type SavedReplica,
} from '../model/local-restart.ts';
import { orderedStopMsMax, stopAllMsMax } from '../model/stop-order.ts';
import {
  type Attempt,
  InitFailure,
  PreparationFailure,
  type Prepared,
  type PreparingAttempt,
} from './attempt-hook.ts';
import {
  type AttemptReport,
  readReport,
  reasonLengthMax,
  retainedPartsOf,
} from './attempt-report.ts';
import { HookRunner } from './hook-runner.ts';
import type { LaunchMounts } from './launch-mounts.ts';
import { launchSpecOf } from './launch-spec.ts';
import { SavedReplicas } from './saved-replicas.ts';
import { TransferTimer } from './transfer-timer.ts';
import { throwIfAborted } from './waiting.ts';
import type { WorkerDeps } from './worker-deps.ts';

/** The I/O state of an attempt, from its assignment until it is retired. */
interface ActiveAttempt {
  assignment: Assignment;
  directory: string | null;
  /** The last readiness that a hook has reported. */
  readiness: Readiness | null;
  /** Whether gateways may send requests to the attempt. For `starting`, see `servesWhileStarting`. */
  serving: 'no' | 'starting' | 'ready';
  /** Whether the attempt is saved for a restart once it has been launched. */
  isRestartable: boolean;
  readonly timer: TransferTimer;
  /** Aborted to cancel the launch before the process has started. */
  readonly abort: AbortController;
  /** Aborted when the task's command exits or the worker stops. */
  readonly finished: AbortController;
  /** Aborted to stop waiting for uploads. Null until the process has exited. */
  uploadAbort: AbortController | null;
  readonly ended: PromiseWithResolvers<void>;
  /** The files to keep when the attempt is retired. */
  retained: RetainedParts;
  /** When the first process started, on the monotonic clock. This may predate the current daemon. */
  startedMs: number;
  /** Whether this daemon is preparing the attempt, and the driver has accepted none of its commands. */
  isUnlaunched: boolean;
  /** Whether this daemon is preparing the attempt, and has not launched the task's own command. */
  isRecallable: boolean;
  /** The last of the attempt's commands that has started. */
  started: 'none' | 'init' | 'main';
  pauses: Pauses;
  /** Serialises pause and resume operations. */
  pausing: Promise<void>;
  resumeHealthChecks?: (() => void) | undefined;
  /** Receives the exit of an init command. Null unless such a command is the attempt's process. */
  onInitExit: ((exit: DriverExit) => void) | null;
}

/**
 * Launch errors that are not the task's fault: an unreachable controller, a full disk, too many
 * open files. The attempt counts as lost, and the task is retried, on another node if possible.
 */
const retryableCodes: ReadonlySet<ErrorCode> = new Set([
  'UNAVAILABLE',
  'TIMEOUT',
  'STORAGE_FULL',
  'RESOURCE_EXHAUSTED',
]);

/**
 * How long `endAll` waits for attempts to exit. A busy container engine can take 10 s per removal.
 */
const endAllTimeoutMs = 20_000;
const stopAllPollMs = 50;
/** How long `stopping` hooks can delay a signal. The time is part of the grace period. */
const stoppingMsMax = 5000;
/** Without a reason, each abort would create an exception with a stack trace. */
const exitedReason = new DOMException('the attempt has exited', 'AbortError');
/** A disk that takes this long to create the directory of an attempt is hung. */
const hungDiskMs = 30_000;
/** How long `stopAll` waits for acknowledgements. The next daemon resends the remaining results. */
const acknowledgementMsMax = 5000;

/** Manages the directories, inputs, processes, outputs and results of this node's attempts. */
export class Worker {
  readonly #deps: WorkerDeps;
  readonly #attempts = new Map<string, ActiveAttempt>();
  readonly #saved: SavedReplicas;
  readonly #hooks: HookRunner;
  readonly #recentMounts: RecentResults<LaunchMounts>;
  #executor: Executor | null = null;
  #capabilities: DriverCapabilities | null = null;
  #cancelTimer: () => void = () => {};
  #hungCreations = 0;
  #lastActivityAt: number | null = null;
  #isStopped = true;
  #isHandingBack = false;
  /** See `setIdleServices`. */
  #idleServices: ReadonlyMap<string, readonly string[]> = new Map();
  /** Aborted by `stop`. */
  #stopping = new AbortController();

  constructor(deps: WorkerDeps) {
    this.#deps = deps;
    this.#recentMounts = new RecentResults(deps.clock, taskLimits.bundleWaitMsMax);
    this.#saved = new SavedReplicas(deps.replicaStore, deps.log);
    this.#hooks = new HookRunner(deps.hooks, deps.log);
  }

  /** Probes the driver's capabilities and adopts the attempts of a previous daemon. */
  async start(): Promise<void> {
    const { driver, directories, log } = this.#deps;
    // Set this first, so that `stop` cleans up even if the rest of the start fails.
    this.#isStopped = false;
    this.#stopping = new AbortController();
    await directories.start();
    this.#capabilities = await driver.start({
      started: (key, startedAt, ageMs) => this.#started(key, startedAt, ageMs),
      exited: (key, exit) => void this.#logErrors(key, this.#exited(key, exit)),
      changed: (capabilities) => {
        log.info('driver capabilities changed', { capabilities });
        this.#capabilities = capabilities;
        this.updateLending(this.#deps.lend(capabilities));
        this.#deps.register();
      },
    });
    for (const note of this.#capabilities.limitations.map(limitationText))
      log.warn('driver capabilities are limited', { note });
    this.#executor = new Executor(this.#deps.lend(this.#capabilities));
    await this.#saved.load();
    for (const unfinished of await directories.unfinished()) {
      await this.#logErrors(unfinished.assignment, this.#adopt(unfinished));
    }
    for (const replica of this.#saved.all)
      if (!replica.isAsleep) this.#adoptWithoutDirectory(replica);
    this.disconnected();
  }

  /**
   * Detaches from the attempts, which keep running. Idempotent, and safe to call before `start`.
   */
  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    // The attempts are outside the unit's cgroup, so `systemctl status` does not list them.
    if (this.activeCount > 0)
      this.#deps.log.info(
        'tasks keep running; to stop them, run: muster system down --stop-tasks',
        {
          tasks: this.activeCount,
        },
      );
    this.#stopping.abort();
    this.#cancelTimer();
    for (const { finished } of this.#attempts.values()) finished.abort();
    // Otherwise, an attempt that should be paused would run until the next daemon starts.
    await Promise.all([...this.#attempts.values()].map(({ pausing }) => pausing));
    await this.#saved.idle();
    await this.#deps.driver.stop();
    this.#deps.workFiles.stop();
    await this.#deps.directories.stop();
  }

  /**
   * Kills every attempt and accepts no new ones. Their tasks are requeued, as when the owner
   * reclaims the machine. Resolves when all have exited or after a timeout, because a process in
   * uninterruptible disk sleep cannot be killed.
   */
  async endAll(): Promise<void> {
    const { driver, directories, clock } = this.#deps;
    const closedReason = 'the node is being stopped';
    const lent = { capacity: noResources, closedReason, whenClosed: 'return' } as const;
    this.#handle({ type: 'shutdown' });
    this.#handle({ type: 'lent', lent });
    const timeout = Promise.withResolvers<void>();
    const cancel = clock.after(endAllTimeoutMs, timeout.resolve);
    const exits = [...this.#attempts.values()].map(async ({ assignment, ended }) => {
      // The executor resends a signal that could not be delivered.
      await driver.signal(assignment, 'SIGKILL').catch(() => undefined);
      await ended.promise;
    });
    await Promise.race([timeout.promise, Promise.all(exits)]);
    cancel();
    // Retire the stopped attempts now. Otherwise, if no controller receives their results, the next
    // daemon would find them and report them as failed.
    for (const assignment of this.#executor?.returned ?? []) {
      await directories.retire(assignment, { output: true, work: false }).catch(() => undefined);
    }
  }

  /**
   * Stops every attempt in dependency order, with its signal and grace period, and accepts no new ones.
   * Resolves when the machine can shut down.
   */
  async stopAll(): Promise<void> {
    const { clock, log } = this.#deps;
    const startMs = clock.now();
    let busyAtMs = startMs;
    log.info('stopping all workloads', { attempts: this.activeCount });
    while (!this.#isStopped && clock.now() - startMs < stopAllMsMax) {
      this.#handle({ type: 'stop_all', isOrdered: clock.now() - startMs < orderedStopMsMax });
      const awaited = this.#executor?.awaited ?? null;
      if (awaited === 'attempts') busyAtMs = clock.now();
      if (awaited === null || clock.now() - busyAtMs > acknowledgementMsMax) return;
      await new Promise<void>((resolve) => clock.after(stopAllPollMs, resolve));
    }
    log.warn('some workloads did not stop in time', { attempts: this.activeCount });
  }

  /** Stops every attempt gracefully and accepts no new ones. Their tasks are requeued without a retry. */
  handBack(closedReason: string): void {
    this.#handle({ type: 'shutdown' });
    this.updateLending({ capacity: noResources, closedReason, whenClosed: 'return' });
    this.#isHandingBack = true;
  }

  get capabilities(): DriverCapabilities | null {
    return this.#capabilities;
  }

  get gpuTests() {
    return this.#deps.gpus.tests?.results() ?? [];
  }

  get activeCount(): number {
    return this.#executor?.activeCount ?? 0;
  }

  /** The number of active attempts that are killed when their lease expires. */
  get exclusiveCount(): number {
    return this.#executor?.exclusiveCount ?? 0;
  }

  get lastActivityAt(): number | null {
    return this.#lastActivityAt;
  }

  attempts(): DataOf<'register'>['attempts'] {
    const attempts = this.#executor?.attempts() ?? [];
    return attempts.map((attempt) => {
      const { readiness } = this.#attempts.get(attempt.task_id) ?? {};
      return readiness ? { ...attempt, readiness } : attempt;
    });
  }

  /** Handles an `attempt_list_request`. */
  summaries(): AttemptSummary[] {
    return [...this.#attempts.values()].map(({ assignment: { taskId, attempt, spec } }) => {
      const { milliCpus, memoryBytes } = demandOf(spec).resources;
      const title = publicTitle(spec);
      return { task_id: taskId, attempt, title, milli_cpus: milliCpus, memory_bytes: memoryBytes };
    });
  }

  /**
   * The attempts that have a directory, which means that their process is running or about to
   * start.
   */
  running(): readonly AttemptKey[] {
    return [...this.#attempts.values()]
      .filter(({ directory }) => directory !== null)
      .map(({ assignment: { taskId, attempt } }) => ({ taskId, attempt }));
  }

  /** The directory of an attempt whose process has started and that is not retired yet. */
  directoryOf(key: AttemptKey): string | undefined {
    const { directory = null, started = 'none' } = this.#find(key) ?? {};
    return started !== 'none' && directory !== null ? directory : undefined;
  }

  /** The state of this node's replicas. */
  replicas(): readonly LocalReplicaStatus[] {
    return (this.#executor?.replicas() ?? []).map((status) => {
      const readiness = this.#find(status.assignment)?.readiness;
      if (status.state !== 'running' || readiness?.is_ready !== false) return status;
      return { ...status, state: 'starting', reason: readiness.reason ?? null };
    });
  }

  find(
    key: AttemptKey,
  ): Readonly<Pick<ActiveAttempt, 'assignment' | 'directory' | 'serving'>> | undefined {
    return this.#find(key);
  }

  /** Whether attempts of this task run in the network namespace of the host. */
  usesHostNetwork(assignment: Assignment): boolean {
    return this.#isolationOf(assignment).network === 'host';
  }

  /** The replicas that this node restarts while it has no controller. */
  get savedReplicas(): Pick<SavedReplicas, 'all' | 'find'> {
    return this.#saved;
  }

  /** @param services The services that scale to zero, with the ids of the tasks that may wake them. */
  setIdleServices(services: ReadonlyMap<string, readonly string[]>): void {
    this.#idleServices = services;
    for (const { assignment, isAsleep } of this.#saved.all) {
      const isListed = services.get(assignment.spec.name)?.includes(assignment.taskId);
      if (isAsleep && !isListed && !this.#find(assignment)) this.#saved.remove(assignment);
    }
  }

  /** Starts the last replicas of a sleeping service and of its dependencies, if there is no controller. */
  wake(service: string): void {
    const sleepersOf = (name: string) =>
      this.#saved.all.flatMap(({ assignment, isAsleep }) =>
        isAsleep && this.#idleServices.get(name)?.includes(assignment.taskId) ? assignment : [],
      );
    for (const own of sleepersOf(service))
      for (const assignment of [...(own.spec.stop_before ?? []).flatMap(sleepersOf), own])
        this.#handle({ type: 'wake', assignment });
  }

  connected(): void {
    this.#handle({ type: 'connected' });
    // The controller may have no record of a woken replica, and would keep it as an orphan.
    const sleepers = new Set([...this.#idleServices.values()].flat());
    for (const { assignment, restarts, state } of this.replicas())
      if (restarts > 0 && state !== 'stopping' && sleepers.has(assignment.taskId))
        this.#handle({ type: 'sleep', ...keyOf(assignment) });
  }

  disconnected(): void {
    this.#handle({ type: 'disconnected' });
  }

  /** Applies a change in the resources that the owner lends. */
  updateLending(lent: CurrentLending): void {
    if (!this.#isHandingBack) this.#handle({ type: 'lent', lent });
  }

  lease(sentMs: number): void {
    this.#handle({ type: 'lease', sentMs });
  }

  message(message: LinkMessage): void {
    if (message.message_type === 'error') {
      const { code, message: what, detail } = message.data;
      this.#deps.log.warn('the controller rejected a message', { code, what, detail });
    }
    if (message.message_type === 'task_cancel') {
      const { task_id: taskId, attempt, request_id: requestId } = message.data;
      if (requestId !== undefined)
        this.#deps.log.info('cancelling an attempt', { requestId, taskId, attempt });
      const found = this.#find({ taskId, attempt });
      found?.uploadAbort?.abort();
      // The next run of the program will need the same environment.
      const isForProgram = found?.assignment.spec.env?.['MUSTER_PROGRAM'] !== undefined;
      if (isForProgram && !message.data.stale && message.data.signal !== 'SIGKILL')
        this.#detachSetup(found, { status: 'cancelled', reason: 'cancelled' });
    }
    if (message.message_type === 'task_recall') {
      const { task_id: taskId, attempt, reason } = message.data;
      const found = this.#find({ taskId, attempt });
      this.#detachSetup(found, { status: 'returned', reason });
      if (found?.isRecallable) this.#handle({ type: 'recalled', taskId, attempt, reason });
      else if (found?.assignment.bundle) this.#perform({ type: 'give_back', taskId, attempt });
    }
    this.#handle({ type: 'message', message });
  }

  /** Ends the attempt without stopping its setup command, if that has begun. */
  #detachSetup(attempt: ActiveAttempt | undefined, ending: Ending): void {
    if (attempt?.isRecallable && attempt.started === 'init')
      this.#handle({ type: 'detached', ...keyOf(attempt.assignment), ending });
  }

  #handle(input: Parameters<Executor['handle']>[1]): void {
    const executor = this.#executor;
    if (!executor || this.#isStopped) return;
    executor.handle(this.#deps.clock.now(), input);
    for (const command of executor.drain()) this.#perform(command);
    this.#arm(executor);
  }

  #arm(executor: Executor): void {
    this.#cancelTimer();
    const wakeAt = executor.wakeAt();
    if (wakeAt === null) return;
    const delayMs = Math.max(0, wakeAt - this.#deps.clock.now());
    this.#cancelTimer = this.#deps.clock.after(delayMs, () => this.#handle({ type: 'tick' }));
  }

  async #signal(command: Extract<ExecutorCommand, { type: 'signal' }>): Promise<void> {
    const { signal, ending } = command;
    const attempt = this.#find(command);
    const work =
      ending && signal !== 'SIGKILL' && attempt?.directory && attempt.started === 'main'
        ? this.#hooks.stopping(this.#viewOf(attempt, attempt.directory), ending)
        : [];
    if (work.length > 0) {
      const timeout = Promise.withResolvers<void>();
      const cancel = this.#deps.clock.after(stoppingMsMax, timeout.resolve);
      await Promise.race([timeout.promise, Promise.all(work)]).finally(cancel);
    }
    await this.#deps.driver.signal(keyOf(command), signal);
  }

  #perform(command: ExecutorCommand): void {
    const { driver, log, send } = this.#deps;
    const report = (error: unknown) => {
      log.warn('a command for an attempt failed', {
        ...command,
        problem: toMusterError(error).message,
      });
    };
    switch (command.type) {
      case 'send':
        send(command.draft);
        return;
      case 'launch':
        return void this.#logErrors(
          command.assignment,
          this.#launch(command.assignment, command.restarts),
        );
      case 'keep_stopped':
        return this.#keepStopped(command);
      case 'signal':
        this.#attempts.get(command.taskId)?.abort.abort();
        return void this.#signal(command).catch(report);
      case 'save_ending': {
        const directory = this.#find(command)?.directory;
        if (directory) this.#deps.directories.saveEnding(directory, command.ending).catch(report);
        return;
      }
      case 'give_back':
        return void driver.giveBack?.(command).catch(report);
      case 'renew':
        return void driver.renewLease(command, command.remainingMs).catch(report);
      case 'pause':
      case 'resume':
        return this.#setPaused(command, command.type === 'pause', report);
      case 'retire':
        return void this.#retire(keyOf(command)).catch(report);
    }
  }

  /** Logs an unexpected error in one attempt, so that it does not affect the others. */
  #logErrors(key: AttemptKey, work: Promise<void>): Promise<void> {
    return work.catch((error: unknown) => {
      const { message, details } = toMusterError(error);
      this.#deps.log.error('unexpected error in an attempt', {
        ...logFieldsOf(this.#find(key)?.assignment ?? key),
        message,
        details,
      });
    });
  }

  #track(assignment: Assignment): ActiveAttempt {
    const attempt: ActiveAttempt = {
      assignment,
      directory: null,
      readiness: null,
      serving: 'no',
      isRestartable: canRestartLocally(assignment.spec),
      timer: new TransferTimer(this.#deps.clock),
      abort: new AbortController(),
      finished: new AbortController(),
      uploadAbort: null,
      ended: Promise.withResolvers<void>(),
      retained: { output: !assignment.isNodeJob, work: false },
      startedMs: this.#deps.clock.now(),
      isUnlaunched: false,
      isRecallable: false,
      started: 'none',
      pauses: { totalMs: 0, ranMs: null },
      pausing: Promise.resolve(),
      onInitExit: null,
    };
    this.#attempts.set(assignment.taskId, attempt);
    return attempt;
  }

  /** The attempt as hooks see it. */
  #viewOf({ assignment, timer, ended }: ActiveAttempt, directory: string): Attempt {
    const reportProgress = (message: string) => this.#sendProgress(assignment, { message });
    return { assignment, directory, timer, ended: ended.promise, reportProgress };
  }

  #sendProgress(
    { taskId, attempt }: AttemptKey,
    progress: Pick<DataOf<'task_progress'>, 'message' | 'readiness'>,
  ): void {
    const data = { task_id: taskId, attempt, ...progress };
    this.#deps.send({ message_type: 'task_progress', data });
  }

  async #launch(assigned: Assignment, restarts = 0): Promise<void> {
    const { log, clock } = this.#deps;
    const { taskId, spec } = assigned;
    if (restarts > 0) {
      const fields = { name: spec.name, taskId, attempt: assigned.attempt, restarts };
      log.info('restarting a replica without the controller', fields);
    } else log[assigned.bundle ? 'debug' : 'info']('starting an attempt', logFieldsOf(assigned));
    this.#lastActivityAt = clock.wallNow();
    const saved = this.#saved.find(assigned);
    const { directory: earlierDirectory = null } = this.#find(assigned) ?? {};
    const attempt = this.#track(saved?.assignment ?? assigned);
    attempt.directory = earlierDirectory;
    attempt.isUnlaunched = restarts === 0;
    attempt.isRecallable = restarts === 0;
    try {
      const kept = spec.container_id
        ? await this.#deps.housekeeping.containerLevel(spec.container_id)
        : null;
      const { isolationLevel, network } = this.#isolationOf(assigned, kept);
      const reused = reusableValues(saved, isolationLevel);
      const others = () =>
        [...this.#attempts.values()].filter((it) => it !== attempt).map((it) => it.assignment);
      attempt.assignment = await this.#hooks.reserve(attempt.assignment, { network, others });
      // The files of the run before the sleep would be in the way when this one is retired.
      if (saved?.isAsleep && earlierDirectory === null)
        await this.#deps.directories.delete(keyOf(assigned));
      attempt.directory = await this.#createDirectory(attempt.assignment);
      const prepared = await this.#prepareAndLaunch(
        attempt,
        attempt.directory,
        isolationLevel,
        reused,
      );
      if (!attempt.isRestartable) return;
      const { omitted, users } = attempt.assignment.hostPaths ?? {};
      this.#saved.save({
        ...fetchedValues(prepared),
        assignment: {
          ...attempt.assignment,
          existingVolumes: mountedVolumesOf(spec),
          hostPaths: {
            existing: hostMountsOf(spec).map(({ source }) => source),
            ...(omitted && { omitted }),
            ...(users && { users }),
          },
        },
        isolationLevel,
        restarts,
      });
    } catch (error) {
      if (error instanceof InitFailure) await this.#initFailed(attempt, error);
      else this.#launchFailed(attempt.assignment, toMusterError(error));
    }
  }

  get isDiskHung(): boolean {
    return this.#hungCreations > 0;
  }

  /** Rejects with TIMEOUT on a hung disk, so that the task is retried on another node. */
  #createDirectory(assignment: Assignment): Promise<string> {
    const { clock, directories } = this.#deps;
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const creation = directories.create(assignment);
    const cancel = clock.after(hungDiskMs, () => {
      this.#hungCreations += 1;
      reject(new MusterError('TIMEOUT', 'the disk of the node is not responding'));
      const cleanup = creation
        .finally(() => (this.#hungCreations -= 1))
        .then(async (directory) => {
          const attempt = this.#find(assignment);
          if (attempt) attempt.directory = directory;
          else await directories.retire(assignment, { output: false, work: false });
        });
      void this.#logErrors(assignment, cleanup);
    });
    creation.finally(cancel).then(resolve, reject);
    return promise;
  }

  /** Runs the `prepare` hooks, and then launches the task's command. */
  async #prepareAndLaunch(
    attempt: ActiveAttempt,
    directory: string,
    isolationLevel: IsolationLevel,
    reused: Prepared,
  ): Promise<Prepared> {
    const { preparing, launch } = this.#launcherOf(attempt, directory, isolationLevel);
    const isDetached = () => this.#executor?.isDetached(attempt.assignment) ?? false;
    const prepared = await this.#hooks.prepare(preparing, reused, isDetached);
    await launch(attempt.assignment.spec, prepared);
    this.#hooks.launched({ ...preparing, finished: attempt.finished.signal });
    return prepared;
  }

  /**
   * Runs a job of the node in a sandbox, for an account. `work` gets an attempt without hooks, and starts its
   * command with `runInit`. The job reserves no resources, but its limits, its timeout and the lending rules
   * apply. A restart of the daemon ends it.
   * @throws UNAVAILABLE if the node refuses or stops the job, and UNSATISFIABLE after its timeout
   */
  async runJob<Result>(
    {
      spec,
      account,
      role,
      hasHostNetwork,
    }: Pick<Assignment, 'spec' | 'account' | 'role' | 'hasHostNetwork'>,
    work: (job: PreparingAttempt) => Promise<Result>,
  ): Promise<Result> {
    const { isolationLevels = [], ownUid } = this.#capabilities ?? {};
    const isConfined = this.#confinesTasks && !ownUid && !isolationLevels.includes('sandbox');
    const isolation = isConfined ? 'limits' : 'sandbox';
    const assignment: Assignment = {
      taskId: `job-${randomUUID()}`,
      attempt: 1,
      spec: { ...spec, isolation, resources: { cpus: 0, memory_bytes: 0 } },
      leaseMs: 0,
      isNodeJob: true,
      ...definedFields({ account, role, hasHostNetwork }),
    };
    const executor = this.#isStopped ? null : this.#executor;
    const refusal = executor
      ? executor.admitJob(this.#deps.clock.now(), assignment)
      : 'the node is stopping';
    if (refusal !== null) throw new MusterError('UNAVAILABLE', refusal);
    const job = this.#track(assignment);
    try {
      job.directory = await this.#createDirectory(assignment);
      const { preparing } = this.#launcherOf(job, job.directory, isolation);
      const runInit: PreparingAttempt['runInit'] = async (...args) => {
        const exit = await preparing.runInit(...args);
        this.#handle({ type: 'exited', ...keyOf(assignment) });
        if (exit.interrupted) throw new MusterError('UNAVAILABLE', 'the job was interrupted');
        throwIfAborted(preparing.abort);
        return exit;
      };
      return await work({ ...preparing, runInit });
    } catch (error) {
      const { status, reason } = executor?.endingOf(assignment) ?? {};
      if (reason === undefined) throw error;
      throw new MusterError(status === 'timeout' ? 'UNSATISFIABLE' : 'UNAVAILABLE', reason);
    } finally {
      job.ended.resolve();
      this.#handle({ type: 'unprepared', ...keyOf(assignment), reason: 'ended', lost: false });
    }
  }

  get #confinesTasks(): boolean {
    const capabilities = this.#capabilities;
    return (
      capabilities?.canConfine === true && this.#deps.lend(capabilities).policy.is_confined === true
    );
  }

  /** Returns the attempt as `prepare` steps see it, and the function that launches one of its commands. */
  #launcherOf(attempt: ActiveAttempt, directory: string, isolationLevel: IsolationLevel) {
    const { driver, clock } = this.#deps;
    const { assignment } = attempt;
    const abort = attempt.abort.signal;
    const launch = async (spec: TaskSpec, fetched: Prepared) => {
      throwIfAborted(abort);
      const settings = await launchSpecOf(this.#deps, {
        directory,
        isolationLevel,
        isConfined: isolationLevel === 'limits' && this.#confinesTasks,
        fetched,
        assignment: { ...assignment, spec },
        recentMounts: this.#recentMounts,
        network: this.#networkOf(spec, isolationLevel),
        leaseLeftMs: () => this.#executor?.leaseLeftMs(clock.now(), assignment) ?? 0,
      });
      throwIfAborted(abort);
      if (this.#executor?.isDetached(assignment)) throw givenBack();
      if (assignment.bundle && attempt.isUnlaunched && this.#executor?.isClosed) throw givenBack();
      // A setup command's directory is being observed, so its files cannot move into a shared sandbox.
      // Nor may the files of an earlier replica become part of its environment.
      const { series: _, replica: _replica, ...unshared } = settings;
      if (attempt.onInitExit === null) attempt.isRecallable = false;
      await driver.launch(attempt.onInitExit ? unshared : settings);
      attempt.isUnlaunched = false;
      // If the attempt was stopped during the launch, signal it again: the first signal may have
      // arrived before the process existed.
      if (abort.aborted) await driver.signal(settings.key, 'SIGTERM');
    };
    const runInit = async (spec: TaskSpec, fetched: Prepared) => {
      const { promise: exit, resolve } = Promise.withResolvers<DriverExit>();
      attempt.onInitExit = resolve;
      try {
        await launch(spec, fetched);
        return await exit;
      } finally {
        attempt.onInitExit = null;
      }
    };
    const preparing = { ...this.#viewOf(attempt, directory), isolationLevel, abort, runInit };
    return { preparing, launch };
  }

  /** Reports the exit and the output of an init command as the attempt's result. */
  async #initFailed(attempt: ActiveAttempt, { exit, reasonCode }: InitFailure): Promise<void> {
    const { directory } = attempt;
    if (directory === null || this.#isStopped) return;
    this.#handle({ type: 'exited', ...attempt.assignment });
    // The task's own command, network and outputs have no part in this failure.
    const assignment = { ...attempt.assignment, spec: { command: ['sh'], network: true } };
    const exited = { assignment, directory, exit, isUnfinished: false };
    const report = await readReport(this.#deps, exited);
    const outcome = { ...report.outcome, ...(!exit.hasLostShare && { reason_code: reasonCode }) };
    await this.#ended(attempt, directory, { ...report, outcome }, exit);
  }

  #keepStopped(key: AttemptKey): void {
    const attempt = this.#find(key);
    if (attempt) attempt.isRestartable = false;
    if (this.#idleServices.has(attempt?.assignment.spec.name)) this.#saved.putToSleep(key);
    else this.#saved.remove(key);
  }

  #setServing(attempt: ActiveAttempt, serving: ActiveAttempt['serving']): void {
    if (attempt.serving === serving) return;
    attempt.serving = serving;
    this.#deps.onServingChanged();
  }

  /**
   * The isolation level and the network for which the executor admitted the task.
   * @param kept See `Housekeeping.containerLevel`. No other runtime can read the container's files.
   */
  #isolationOf({ spec, role = 'submitter' }: Assignment, kept?: IsolationLevel | null) {
    const offered = this.#capabilities?.isolationLevels ?? [];
    const acceptable = levelsOf(spec, role);
    if (acceptable?.length === 0) throw new MusterError('PERMISSION_DENIED', engineRule);
    if (kept === 'container' && !acceptable?.includes(kept))
      throw new MusterError('PERMISSION_DENIED', engineRule, {
        details:
          'the engine has the container’s files, and the owner is no longer an admin; to continue outside the engine with only the volumes and mounts, run muster deploy --force-recreate; see docs/concepts/security.md',
      });
    const policy = { lacks_engine_egress: this.#capabilities?.lacksEngineEgress ?? false };
    const needs = { isolationLevels: acceptable, network: networkDemandOf(spec) };
    const isolationLevel =
      kept && acceptable?.includes(kept)
        ? kept
        : chooseLevel({ isolationLevels: offered, policy }, needs);
    if (isolationLevel === kept && !offered.includes(kept)) {
      const runtime = kept === 'container' ? 'the container engine' : 'runc';
      throw new MusterError(
        'UNAVAILABLE',
        `${runtime} has the container’s files, but is unavailable`,
        {
          details:
            'run muster doctor on the node, or discard the files with muster deploy --force-recreate',
        },
      );
    }
    return { isolationLevel, network: this.#networkOf(spec, isolationLevel) };
  }

  #networkOf(spec: TaskSpec, isolationLevel: IsolationLevel) {
    const { networkFeatures = [] } = this.#capabilities ?? {};
    return chooseNetwork(networkDemandOf(spec), isolationLevel, networkFeatures);
  }

  #launchFailed(assignment: Assignment, problem: MusterError): void {
    const { taskId, attempt } = assignment;
    const isGivenBack = problem.reason?.code === 'given_back';
    this.#deps.log[isGivenBack ? 'debug' : 'info']('an attempt did not start', {
      ...logFieldsOf(assignment),
      problem: problem.message,
    });
    const lost = retryableCodes.has(problem.code);
    const reason = [problem.message, problem.details]
      .filter(Boolean)
      .join(': ')
      .slice(0, reasonLengthMax);
    // Report a full or read-only disk immediately. Otherwise the node would keep receiving tasks
    // until its next heartbeat.
    if (problem.code === 'STORAGE_FULL' || !this.#deps.directories.isWritable)
      this.#deps.onDiskUnwritable();
    this.#attempts.get(taskId)?.ended.resolve();
    const volumePaths = problem.reason?.paths;
    const wasNeverLaunched = this.#find(assignment)?.isUnlaunched ?? false;
    this.#handle({
      type: 'unprepared',
      taskId,
      attempt,
      reason,
      reasonCode: attemptReasonCodes.find((code) => code === problem.reason?.code),
      suggestion: problem.suggestion?.slice(0, suggestionLengthMax),
      stderr: problem instanceof PreparationFailure ? tailOf(problem.log) : undefined,
      volumePaths,
      lost,
      wasNeverLaunched,
      isGivenBack,
    });
  }

  #find(key: AttemptKey): ActiveAttempt | undefined {
    const attempt = this.#attempts.get(key.taskId);
    return attempt?.assignment.attempt === key.attempt ? attempt : undefined;
  }

  #started(key: AttemptKey, startedAt: number, ageMs: number): void {
    const attempt = this.#find(key);
    if (!attempt) return;
    const { assignment, directory, started: earlier, pauses } = attempt;
    const { spec } = assignment;
    const isInit = attempt.onInitExit !== null;
    attempt.started = isInit ? 'init' : 'main';
    const isPaused = pauses.ranMs !== null;
    if (earlier === 'none') attempt.startedMs = this.#deps.clock.now() - ageMs;
    // The attempt may have been paused between an init command and its own command.
    else if (isPaused) void this.#logErrors(key, this.#applyPause(key, true));
    this.#handle({
      type: 'started',
      ...key,
      startedAtWallMs: startedAt,
      runningForMs: pauses.ranMs ?? Math.max(0, ageMs - pauses.totalMs),
      isPaused,
      isInit,
      // Do not report a service or terminal as started during an init command, or it would receive
      // requests or input too early.
      isConcealed: isInit && (spec.terminal === true || spec.lifetime === 'service'),
    });
    if (isInit || earlier === 'main' || directory === null) return;
    this.#hooks.started({
      ...this.#viewOf(attempt, directory),
      startedAt,
      ageMs,
      finished: attempt.finished.signal,
      reportReadiness: (readiness) => {
        attempt.readiness = readiness;
        const isEarly = readiness.serves_while_starting && !this.#idleServices.has(spec.name);
        this.#setServing(attempt, readiness.is_ready ? 'ready' : isEarly ? 'starting' : 'no');
        this.#sendProgress(key, { readiness });
      },
      fail: (reason) => this.#handle({ type: 'unhealthy', ...key, reason }),
    });
  }

  #setPaused(key: AttemptKey, isPaused: boolean, report: (error: unknown) => void): void {
    const { clock, directories } = this.#deps;
    const attempt = this.#attempts.get(key.taskId);
    if (!attempt || attempt.directory === null) return;
    const { directory, pauses } = attempt;
    const ageMs = clock.now() - attempt.startedMs;
    const totalMs = pauses.ranMs === null ? pauses.totalMs : Math.max(0, ageMs - pauses.ranMs);
    const next = { ...pauses, totalMs, ranMs: isPaused ? Math.max(0, ageMs - totalMs) : null };
    attempt.pauses = next;
    attempt.resumeHealthChecks?.();
    if (isPaused)
      attempt.resumeHealthChecks = this.#deps.frozen?.add([`${key.taskId}.${key.attempt}`]);
    // Persist first, because a daemon that adopts a stopped process must know that it is paused.
    attempt.pausing = attempt.pausing
      .then(() => directories.savePauses(directory, next).catch(report))
      .then(() => this.#applyPause(key, isPaused))
      .catch(report);
  }

  async #applyPause(key: AttemptKey, isPaused: boolean): Promise<void> {
    try {
      await this.#deps.driver.setPaused(key, isPaused);
    } catch (error) {
      const reason = `the node could not ${isPaused ? 'pause' : 'resume'} it: ${errorText(error)}`;
      this.#handle({ type: 'pause_failed', ...keyOf(key), reason });
      throw error;
    }
  }

  /** Resolves when the next daemon would also apply the timeout. Rejects with CONFLICT. */
  async extendTimeout(key: AttemptKey, extendedTimeoutMs: number): Promise<void> {
    const attempt = this.#find(key);
    const directory = this.directoryOf(key);
    if (
      !attempt ||
      directory === undefined ||
      !this.#executor?.extendTimeout(key, extendedTimeoutMs)
    )
      throw new MusterError(
        'CONFLICT',
        'the task is still starting, or is already being stopped; try again once it is running',
      );
    attempt.assignment = { ...attempt.assignment, extendedTimeoutMs };
    const pauses = { ...attempt.pauses, extendedTimeoutMs };
    attempt.pauses = pauses;
    const saved = attempt.pausing.then(() => this.#deps.directories.savePauses(directory, pauses));
    attempt.pausing = saved.catch(() => {});
    await saved;
  }

  async #adopt(found: UnfinishedAttempt): Promise<void> {
    const { driver } = this.#deps;
    const { directory, pauses, ending } = found;
    const { extendedTimeoutMs } = pauses;
    const assignment = { ...found.assignment, ...(extendedTimeoutMs && { extendedTimeoutMs }) };
    const attempt = this.#track(assignment);
    attempt.directory = directory;
    attempt.pauses = pauses;
    // Keep the routes of an adopted attempt until a hook reports its readiness.
    attempt.serving = 'ready';
    const saved = this.#saved.find(assignment);
    this.#handle({
      type: 'adopted',
      assignment,
      ...(saved && !saved.isAsleep && { restarts: saved.restarts }),
      ...(ending && { ending }),
    });
    const refusal = assignment.isNodeJob
      ? new MusterError('UNAVAILABLE', 'the daemon restarted during a job of the node')
      : await this.#hooks
          .adopt(this.#viewOf(attempt, directory), found)
          .then(() => null, toMusterError);
    if (refusal) {
      attempt.serving = 'no';
      // As for an init command, the exit of this process is not the task's result.
      attempt.onInitExit = () => this.#launchFailed(assignment, refusal);
    }
    let reason = 'the daemon stopped before the process was started';
    try {
      if ((await driver.adopt(assignment, directory, assignment.bundle)) === 'running')
        return refusal ? await driver.signal(assignment, 'SIGKILL') : undefined;
    } catch (error) {
      reason = `the attempt could not be adopted after a daemon restart: ${toMusterError(error).message}`;
    }
    this.#setServing(attempt, 'no');
    attempt.ended.resolve();
    this.#handle({
      type: 'unprepared',
      ...keyOf(assignment),
      reason,
      lost: true,
      isGivenBack: found.isUnstarted === true && assignment.bundle !== undefined,
    });
  }

  /** Adopts a saved replica if its attempt directory, which is never synced, was lost in a power cut. */
  #adoptWithoutDirectory({ assignment, restarts }: SavedReplica): void {
    const { taskId, attempt } = assignment;
    if (this.#find(assignment)) return;
    if (this.#attempts.has(taskId)) return this.#saved.remove(assignment);
    this.#track(assignment).ended.resolve();
    this.#handle({ type: 'adopted', assignment, restarts });
    this.#handle({
      type: 'unprepared',
      taskId,
      attempt,
      reason: 'the machine was restarted',
      lost: true,
    });
  }

  async #exited(key: AttemptKey, exit: DriverExit): Promise<void> {
    const { failureDelayMs = 0, clock } = this.#deps;
    if (failureDelayMs > 0 && exit.exitCode !== 0 && !this.#isHandingBack)
      await new Promise<void>((resolve) => clock.after(failureDelayMs, resolve));
    const attempt = this.#find(key);
    if (attempt && exit.isGivenBack) return this.#launchFailed(attempt.assignment, givenBack());
    if (attempt?.onInitExit) return attempt.onInitExit(exit);
    attempt?.finished.abort(exitedReason);
    attempt?.resumeHealthChecks?.();
    if (!attempt || attempt.directory === null || this.#isStopped) return;
    const { assignment, directory, timer } = attempt;
    this.#setServing(attempt, 'no');
    // With a failure delay, the system may have signalled the process before it signalled the daemon.
    const wasUnsignalled =
      exit.wasUnsignalled === true && (exit.exitCode === 0 || failureDelayMs === 0);
    this.#handle({ type: 'exited', ...key, wasUnsignalled });
    attempt.uploadAbort = new AbortController();
    const exited = {
      ...this.#viewOf(attempt, directory),
      exit,
      isUnfinished: this.#executor?.isUnfinished(key, exit.endedAt - exit.startedAt) ?? false,
      abort: AbortSignal.any([this.#stopping.signal, attempt.uploadAbort.signal]),
    };
    const report = await this.#hooks.exited(exited, await readReport(this.#deps, exited));
    const { transfers } = timer;
    const isItem = (assignment.series ?? assignment.ownInputs) !== undefined;
    const isTimed = (isItem && Object.keys(transfers).length > 0) || assignment.trace?.isSampled;
    const outcome = { ...report.outcome, ...(isTimed && { transfers }) };
    await this.#ended(attempt, directory, { ...report, outcome }, exit);
  }

  async #ended(
    attempt: ActiveAttempt,
    directory: string,
    report: AttemptReport,
    { interrupted }: DriverExit,
  ): Promise<void> {
    const { directories, clock, log } = this.#deps;
    const { assignment } = attempt;
    const { outcome, keepsWork, hasRoom } = report;
    // If the disk is nearly full, delete the working directory now, because storing the result may
    // need space on the same disk.
    if (outcome.outputs === undefined && !keepsWork && !hasRoom)
      await directories.clearWork(directory);
    attempt.retained = retainedPartsOf(report);
    this.#lastActivityAt = clock.wallNow();
    attempt.ended.resolve();
    const { exit_code: exitCode, signal } = outcome;
    log[assignment.bundle && exitCode === 0 ? 'debug' : 'info']('an attempt ended', {
      ...logFieldsOf(assignment),
      ...(signal === undefined ? { exitCode } : { signal }),
    });
    this.#handle({ type: 'ended', ...keyOf(assignment), outcome, interrupted });
  }

  async #retire(key: AttemptKey): Promise<void> {
    this.#keepStopped(key);
    const attempt = this.#find(key);
    if (!attempt) return;
    this.#attempts.delete(key.taskId);
    if (attempt.directory !== null) await this.#deps.directories.retire(key, attempt.retained);
  }

  /** Deletes all files of an attempt whose task was deleted. Never rejects. */
  async forget(key: AttemptKey): Promise<void> {
    const attempt = this.#find(key);
    // If the attempt is still tracked, its result is not acknowledged yet, and `#retire` will follow.
    if (attempt) attempt.retained = { output: false, work: false };
    await this.#deps.directories.delete(key).catch((error: unknown) => {
      const problem = toMusterError(error).message;
      this.#deps.log.warn('failed to delete the retained files of a task', { ...key, problem });
    });
  }

  /** Reads a part of an attempt's log. The log is empty if the node no longer has it. */
  async readLog(key: AttemptKey, stream: LogName, range: LogRange): Promise<LogStream> {
    const { directories } = this.#deps;
    const directory = this.#find(key)?.directory ?? (await directories.locate(key));
    if (directory === undefined) return { offsetBytes: range.offsetBytes, body: Readable.from([]) };
    return await this.#deps.readLog(directory, stream, range);
  }

  /** Handles a `log_request` by streaming the log to the controller. Never rejects. */
  async sendOutput(request: DataOf<'log_request'>): Promise<void> {
    const { files, log } = this.#deps;
    const { task_id: taskId, attempt, stream, tail_bytes: tailBytes, follow } = request;
    try {
      const current = this.#find({ taskId, attempt });
      const ended = follow && current ? current.ended.promise : null;
      const range = { offsetBytes: request.offset_bytes, tailBytes, ended };
      const { offsetBytes, body } = await this.readLog({ taskId, attempt }, stream, range);
      await files.sendOutput(request.stream_id, body, offsetBytes).finally(() => body.destroy());
    } catch (error) {
      log.debug('failed to send task output', {
        taskId,
        attempt,
        problem: toMusterError(error).message,
      });
    }
  }
}

function tailOf(log: string): OutputTail {
  const tail = Buffer.from(log.replace(/(?<=.)\n?$/, '\n')).subarray(
    -taskLimits.outputTailBytesMax,
  );
  return { size_bytes: tail.length, tail_base64: tail.toString('base64') };
}

function keyOf({ taskId, attempt }: AttemptKey): AttemptKey {
  return { taskId, attempt };
}

function logFieldsOf({ taskId, attempt, requestId, trace }: AttemptKey & Partial<Assignment>) {
  return {
    ...(requestId !== undefined && { requestId }),
    taskId,
    attempt,
    ...(trace && { traceId: trace.traceId }),
  };
}
