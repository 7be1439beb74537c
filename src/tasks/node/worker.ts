/**
 * The worker: runs this node's attempts. The pure `Executor` makes the decisions, and this file
 * performs the I/O.
 *
 * An attempt is launched (or adopted from a previous daemon), starts, exits, has its outcome
 * collected, and is retired once the controller acknowledges the result. Attempts keep running when
 * the daemon stops. An error in one attempt does not affect the others.
 */

import { type Duplex, Readable } from 'node:stream';
import type { AttemptKey, DriverCapabilities, DriverExit } from '../../drivers/ports.ts';
import { type ErrorCode, MusterError, toMusterError } from '../../lib/errors.ts';
import { KeyedSlots } from '../../lib/slots.ts';
import type { DataOf, LinkMessage } from '../../platform/link/model/messages.ts';
import { CheckpointSaver } from '../checkpoints/node.ts';
import { taskLimits } from '../limits.ts';
import type { Assignment } from '../model/assignment.ts';
import { type CurrentLending, Executor, type ExecutorCommand } from '../model/executor.ts';
import type { AttemptSummary } from '../model/link-messages.ts';
import {
  canRestartLocally,
  type Fetched,
  type LocalReplicaStatus,
  type SavedReplica,
} from '../model/local-restart.ts';
import type { AttemptOutcome, Readiness } from '../model/outcome.ts';
import { noResources } from '../model/placement/candidate.ts';
import { demandOf, levelsOf } from '../model/placement/demand.ts';
import { chooseLevel, chooseNetwork, networkDemandOf } from '../model/placement/node-policy.ts';
import { reportsReadiness } from '../model/port-spec.ts';
import { taskTitle } from '../model/records.ts';
import { setupSpecOf } from '../model/setup.ts';
import { inputOfImage } from '../model/spec.ts';
import { blobsOf, mountedVolumesOf } from '../model/storage-spec.ts';
import type {
  LogRange,
  LogStream,
  Pauses,
  UnfinishedAttempt,
} from '../ports/attempt-directories.ts';
import { wantsReceipt } from '../receipts/model/statement.ts';
import { type EndedAttempt, withReceipt } from '../receipts/node.ts';
import { collectOutcome } from './collect-outcome.ts';
import { EnvironmentBuilder } from './environment-builder.ts';
import { HealthWatch, ProgressWatch } from './health-checks.ts';
import { prepareAttempt } from './prepare-attempt.ts';
import { SavedReplicas } from './saved-replicas.ts';
import { TransferTimer } from './transfer-timer.ts';
import type { WorkerDeps } from './worker-deps.ts';

/** The I/O state of an attempt, from its assignment until it is retired. */
interface ActiveAttempt {
  assignment: Assignment;
  /** The health checker of a running attempt that has ports or a health command. */
  health: HealthWatch | null;
  progress: ProgressWatch | null;
  checkpoint: CheckpointSaver | null;
  /** Whether gateways may send requests to the attempt's ports. */
  isServing: boolean;
  /** Whether the attempt is saved for a restart once it has been launched. */
  isRestartable: boolean;
  directory: string | null;
  readonly timer: TransferTimer;
  /** Aborted to cancel the launch before the process has started. */
  readonly abort: AbortController;
  /** Aborted to stop waiting for output uploads. Null until the process has exited. */
  uploadAbort: AbortController | null;
  readonly ended: PromiseWithResolvers<void>;
  /** Whether the result contains all of stdout and stderr. */
  isOutputComplete: boolean;
  /** Whether some declared outputs are missing or exist only on this node. */
  hasMissingOutputs: boolean;
  /** When the process started, on the monotonic clock. This may predate the current daemon. */
  startedMs: number;
  /** Whether the executor knows of a process of the attempt, which may be its setup command. */
  hasStarted: boolean;
  pauses: Pauses;
  /** Serialises pause and resume operations. */
  pausing: Promise<void>;
  /** Receives the exit of the setup command. Null unless that command is the attempt's process. */
  onSetupExit: ((exit: DriverExit) => void) | null;
}

/** Ends the preparation of an attempt whose setup command did not succeed. */
class SetupFailure extends Error {
  readonly exit: DriverExit;

  constructor(exit: DriverExit) {
    super('the setup command failed');
    this.exit = exit;
  }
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

/** Manages the directories, inputs, processes, outputs and results of this node's attempts. */
export class Worker {
  readonly #deps: WorkerDeps;
  readonly #activeAttempts = new Map<string, ActiveAttempt>();
  readonly #saved: SavedReplicas;
  readonly #builder: EnvironmentBuilder;
  readonly #saveSlots = new KeyedSlots(taskLimits.accountSnapshotsMax);
  #executor: Executor | null = null;
  #capabilities: DriverCapabilities | null = null;
  #cancelTimer: () => void = () => {};
  #lastActivityAt: number | null = null;
  #isStopped = true;
  #isHandingBack = false;
  /** Aborted by `stop`. */
  #stopping = new AbortController();

  constructor(deps: WorkerDeps) {
    this.#deps = deps;
    this.#saved = new SavedReplicas(deps.replicaStore, deps.log);
    this.#builder = new EnvironmentBuilder(deps);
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
    for (const note of this.#capabilities.notes)
      log.warn('driver capabilities are limited', { note });
    this.#executor = new Executor(this.#deps.lend(this.#capabilities));
    await this.#saved.load();
    for (const unfinished of await directories.unfinished()) {
      await this.#logErrors(unfinished.assignment, this.#adopt(unfinished));
    }
    for (const replica of this.#saved.all) this.#adoptWithoutDirectory(replica);
    this.disconnected();
  }

  /**
   * Detaches from the attempts, which keep running. Idempotent, and safe to call before `start`.
   */
  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#stopping.abort();
    this.#cancelTimer();
    for (const { health, progress, checkpoint } of this.#activeAttempts.values()) {
      checkpoint?.stop();
      health?.stop();
      progress?.stop();
    }
    // Otherwise, an attempt that should be paused would run until the next daemon starts.
    await Promise.all([...this.#activeAttempts.values()].map(({ pausing }) => pausing));
    await this.#saved.idle();
    await this.#deps.driver.stop();
    this.#deps.directories.stop();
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
    const exits = [...this.#activeAttempts.values()].map(async ({ assignment, ended }) => {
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

  /** Stops every attempt gracefully and accepts no new ones. Their tasks are requeued without a retry. */
  handBack(closedReason: string): void {
    this.#handle({ type: 'shutdown' });
    this.updateLending({ capacity: noResources, closedReason, whenClosed: 'return' });
    this.#isHandingBack = true;
  }

  get capabilities(): DriverCapabilities | null {
    return this.#capabilities;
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
      const { health } = this.#activeAttempts.get(attempt.task_id) ?? {};
      return health?.readiness ? { ...attempt, readiness: health.readiness } : attempt;
    });
  }

  /** Handles an `attempt_list_request`. */
  summaries(): AttemptSummary[] {
    return [...this.#activeAttempts.values()].map(({ assignment: { taskId, attempt, spec } }) => {
      const { milliCpus, memoryBytes } = demandOf(spec).resources;
      const title = taskTitle(spec);
      return { task_id: taskId, attempt, title, milli_cpus: milliCpus, memory_bytes: memoryBytes };
    });
  }

  /**
   * The attempts that have a directory, which means that their process is running or about to
   * start.
   */
  running(): readonly AttemptKey[] {
    return [...this.#activeAttempts.values()]
      .filter(({ directory }) => directory !== null)
      .map(({ assignment: { taskId, attempt } }) => ({ taskId, attempt }));
  }

  /** The directory of an attempt whose process has started and that is not retired yet. */
  directoryOf(key: AttemptKey): string | undefined {
    const { directory = null, hasStarted = false } = this.#find(key) ?? {};
    return hasStarted && directory !== null ? directory : undefined;
  }

  /** The state of this node's replicas. */
  replicas(): readonly LocalReplicaStatus[] {
    return (this.#executor?.replicas() ?? []).map((status) => {
      const readiness = this.#find(status.assignment)?.health?.readiness;
      if (status.state !== 'running' || readiness?.is_ready !== false) return status;
      return { ...status, state: 'starting', reason: readiness.reason ?? null };
    });
  }

  /**
   * Returns the host port to use for a route that names `port`, or undefined if the attempt is not
   * ready for requests. The two differ if the port was taken when the node restarted the attempt.
   */
  servingPort(key: AttemptKey, port: number): number | undefined {
    const { assignment: { ports = {} } = {}, isServing = false } = this.#find(key) ?? {};
    const allocations = [...(this.#saved.find(key)?.earlierPorts ?? []), ports];
    const [name] = allocations.flatMap(Object.entries).findLast(([, used]) => used === port) ?? [];
    return isServing && name !== undefined ? ports[name] : undefined;
  }

  /** Whether the restart of a replica needs this cached input file. */
  needsInput(sha256: string): boolean {
    return this.#saved.all.some(({ assignment: { spec } }) => {
      const archive = spec.image === undefined ? undefined : inputOfImage(spec.image);
      return blobsOf(spec).some((input) => input.sha256 === sha256 && input.path !== archive);
    });
  }

  /** Connects to a named port of a running attempt. Rejects with NOT_FOUND or UNAVAILABLE. */
  async connect(to: { task_id: string; attempt: number; port: string }): Promise<Duplex> {
    const { assignment, directory = null } =
      this.#find({ taskId: to.task_id, attempt: to.attempt }) ?? {};
    const { ports = {} } = assignment ?? {};
    const port = Object.hasOwn(ports, to.port) ? ports[to.port] : undefined;
    if (port === undefined)
      throw new MusterError('NOT_FOUND', 'the attempt no longer listens on that port');
    const problem = await this.#deps.ports.findPortConflict([port], directory ?? '');
    if (problem !== null) throw new MusterError('UNAVAILABLE', problem);
    return await this.#deps.ports.connect(port);
  }

  connected(): void {
    this.#handle({ type: 'connected' });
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
      this.#find({ taskId, attempt })?.uploadAbort?.abort();
    }
    this.#handle({ type: 'message', message });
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
        this.#activeAttempts.get(command.taskId)?.abort.abort();
        return void driver.signal(command, command.signal).catch(report);
      case 'save_ending': {
        const directory = this.#find(command)?.directory;
        if (directory) this.#deps.directories.saveEnding(directory, command.ending).catch(report);
        return;
      }
      case 'renew':
        return void driver.renewLease(command, command.remainingMs).catch(report);
      case 'pause':
      case 'resume':
        return this.#setPaused(command, command.type === 'pause', report);
      case 'retire':
        return void this.#retire(command).catch(report);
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
    const activeAttempts: ActiveAttempt = {
      assignment,
      health: null,
      progress: null,
      checkpoint: null,
      isServing: false,
      isRestartable: canRestartLocally(assignment.spec),
      directory: null,
      timer: new TransferTimer(this.#deps.clock),
      abort: new AbortController(),
      uploadAbort: null,
      ended: Promise.withResolvers<void>(),
      isOutputComplete: false,
      hasMissingOutputs: false,
      startedMs: this.#deps.clock.now(),
      hasStarted: false,
      pauses: { totalMs: 0, ranMs: null },
      pausing: Promise.resolve(),
      onSetupExit: null,
    };
    this.#activeAttempts.set(assignment.taskId, activeAttempts);
    return activeAttempts;
  }

  async #launch(assigned: Assignment, restarts = 0): Promise<void> {
    const { taskId, attempt, spec } = assigned;
    if (restarts > 0)
      this.#deps.log.info('restarting a replica without the controller', {
        name: spec.name,
        taskId,
        attempt,
        restarts,
      });
    else this.#deps.log.info('starting an attempt', logFieldsOf(assigned));
    this.#lastActivityAt = this.#deps.clock.wallNow();
    const saved = this.#saved.find(assigned);
    let assignment = saved?.assignment ?? assigned;
    const { directory = null } = this.#find(assigned) ?? {};
    const activeAttempts = this.#track(assignment);
    activeAttempts.directory = directory;
    try {
      const { isolationLevel, network } = this.#isolationOf(assignment);
      const fetched = reusableValues(saved, isolationLevel);
      if (assignment.rendezvous?.rank === 0)
        await this.#checkMasterPort(taskId, assignment.rendezvous.port);
      if (spec.ports)
        assignment = {
          ...assignment,
          ports: await this.#choosePorts(assignment, network !== 'host'),
        };
      activeAttempts.assignment = assignment;
      activeAttempts.directory = await this.#deps.directories.create(assignment);
      await this.#forwardOutput(activeAttempts, activeAttempts.directory);
      const used = await prepareAttempt(this.#deps, {
        assignment,
        directory: activeAttempts.directory,
        isolationLevel,
        network,
        fetched,
        timer: activeAttempts.timer,
        abort: activeAttempts.abort.signal,
        stopping: this.#stopping.signal,
        leaseLeftMs: () => this.#executor?.leaseLeftMs(this.#deps.clock.now(), assignment) ?? 0,
        builder: this.#builder,
        setupNetwork:
          spec.setup === undefined
            ? network
            : this.#isolationOf({ ...assignment, spec: setupSpecOf(spec) }).network,
        superviseSetup: (launch) => this.#superviseSetup(activeAttempts, launch),
      });
      if (!activeAttempts.isRestartable) return;
      const existingVolumes = mountedVolumesOf(spec);
      this.#saved.save({
        ...used,
        assignment: { ...assignment, existingVolumes },
        isolationLevel,
        restarts,
      });
    } catch (error) {
      if (error instanceof SetupFailure) await this.#setupFailed(activeAttempts, error.exit);
      else this.#launchFailed(assignment, toMusterError(error));
    }
  }

  async #superviseSetup(activeAttempts: ActiveAttempt, launch: () => Promise<void>): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<DriverExit>();
    activeAttempts.onSetupExit = resolve;
    try {
      await launch();
      const exit = await promise;
      // Do not rely on the exit code alone, because a command that handles SIGTERM can exit with 0
      // before it has finished.
      const isComplete = !exit.interrupted && !activeAttempts.abort.signal.aborted;
      if (exit.exitCode !== 0 || exit.reason !== undefined || !isComplete)
        throw new SetupFailure(exit);
    } finally {
      activeAttempts.onSetupExit = null;
    }
  }

  /** Reports the exit and the output of a setup command as the attempt's result. */
  async #setupFailed(activeAttempts: ActiveAttempt, exit: DriverExit): Promise<void> {
    const { assignment, directory } = activeAttempts;
    if (directory === null || this.#isStopped) return;
    this.#handle({ type: 'exited', ...assignment });
    const cause =
      exit.reason ?? (exit.signal ? `killed by ${exit.signal}` : `exit code ${exit.exitCode}`);
    const collected = await collectOutcome(
      this.#deps,
      { ...assignment, spec: { command: ['sh'], network: true } },
      directory,
      { ...exit, reason: `the setup command failed: ${cause}` },
      this.#stopping.signal,
    );
    activeAttempts.isOutputComplete = collected.isOutputComplete;
    this.#ended(assignment, activeAttempts, collected.outcome, exit.interrupted);
  }

  /** Rejects with UNAVAILABLE if the port is taken. The job then starts again with another port. */
  async #checkMasterPort(taskId: string, port: number): Promise<void> {
    // Also check the assignments, because rank 0 of another job may have this port but not be listening
    // yet.
    const isPromised = [...this.#activeAttempts.values()].some(
      ({ assignment: { taskId: other, rendezvous } }) =>
        other !== taskId && rendezvous?.rank === 0 && rendezvous.port === port,
    );
    if (!isPromised && (await this.#deps.ports.isFree(port))) return;
    throw new MusterError('UNAVAILABLE', `MASTER_PORT ${port} is already in use on this node`);
  }

  /**
   * Allocates the host ports. A restarted replica keeps its ports if possible, because the routes of all
   * gateways name them.
   */
  async #choosePorts(
    { spec: { ports = {} }, ports: previous }: Assignment,
    hasOwnNetwork: boolean,
  ) {
    const allocator = this.#deps.ports;
    // With its own network namespace, the program keeps its port numbers, so any host port will do.
    if (hasOwnNetwork) {
      const anyPorts = Object.fromEntries(Object.keys(ports).map((name) => [name, {}]));
      return previous ?? (await allocator.choose(anyPorts, this.#portsInUse()));
    }
    if (previous === undefined) return await allocator.choose(ports);
    const same = Object.fromEntries(
      Object.entries(previous).map(([name, number]) => [name, { number }]),
    );
    return await allocator.choose(same).catch(() => allocator.choose(ports));
  }

  /** Starts to forward what a replica writes from now on, if the node is configured to. Never rejects. */
  async #forwardOutput({ assignment, ended }: ActiveAttempt, directory: string): Promise<void> {
    const { forwardOutput, directories, log } = this.#deps;
    const { taskId, attempt, spec } = assignment;
    if (!forwardOutput || spec.lifetime !== 'service') return;
    try {
      for (const stream of ['stdout', 'stderr'] as const) {
        const range = { offsetBytes: 0, tailBytes: 0, ended: ended.promise };
        const { body } = await directories.readLog(directory, stream, range);
        forwardOutput({ service: spec.name ?? taskId, taskId, attempt, stream }, body);
      }
    } catch (error) {
      const problem = toMusterError(error).message;
      log.warn('failed to forward the output of a replica', { taskId, attempt, problem });
    }
  }

  #keepStopped(key: AttemptKey): void {
    const activeAttempts = this.#find(key);
    if (activeAttempts) activeAttempts.isRestartable = false;
    this.#saved.remove(key);
  }

  #setServing(activeAttempts: ActiveAttempt, isServing: boolean): void {
    if (activeAttempts.isServing === isServing) return;
    activeAttempts.isServing = isServing;
    this.#deps.onServingChanged();
  }

  #portsInUse(): ReadonlySet<number> {
    const all = [...this.#activeAttempts.values()];
    return new Set(all.flatMap(({ assignment: { ports = {} } }) => Object.values(ports)));
  }

  /** The isolation level and the network for which the executor admitted the assignment. */
  #isolationOf({ spec }: Assignment) {
    const { isolationLevels = [], networkFeatures = [] } = this.#capabilities ?? {};
    const isolationLevel = chooseLevel(isolationLevels, levelsOf(spec));
    return {
      isolationLevel,
      network: chooseNetwork(networkDemandOf(spec), isolationLevel, networkFeatures),
    };
  }

  #launchFailed(assignment: Assignment, problem: MusterError): void {
    const { taskId, attempt } = assignment;
    this.#deps.log.info('an attempt did not start', {
      ...logFieldsOf(assignment),
      problem: problem.message,
    });
    const lost = retryableCodes.has(problem.code);
    const reason = [problem.message, problem.details].filter(Boolean).join(': ').slice(0, 4000);
    // Report a full or read-only disk immediately. Otherwise the node would keep receiving tasks
    // until its next heartbeat.
    if (problem.code === 'STORAGE_FULL' || !this.#deps.directories.isWritable)
      this.#deps.onDiskUnwritable();
    this.#activeAttempts.get(taskId)?.ended.resolve();
    this.#handle({ type: 'unprepared', taskId, attempt, reason, lost });
  }

  #find({ taskId, attempt }: AttemptKey): ActiveAttempt | undefined {
    const activeAttempts = this.#activeAttempts.get(taskId);
    return activeAttempts?.assignment.attempt === attempt ? activeAttempts : undefined;
  }

  #started(key: AttemptKey, startedAtWallMs: number, ageMs: number): void {
    const activeAttempts = this.#find(key);
    if (!activeAttempts) return;
    const { taskId, attempt } = key;
    const { spec } = activeAttempts.assignment;
    const isSetup = activeAttempts.onSetupExit !== null;
    // Do not report a service or terminal as started during its setup command, or it would receive
    // requests or input too early.
    const isConcealed = isSetup && (spec.terminal === true || spec.lifetime === 'service');
    // The attempt may have been paused between its setup command and its own command.
    const followsSetup = activeAttempts.hasStarted;
    if (followsSetup && activeAttempts.pauses.ranMs !== null)
      void this.#logErrors(key, this.#deps.driver.setPaused(key, true));
    if (!followsSetup) activeAttempts.startedMs = this.#deps.clock.now() - ageMs;
    activeAttempts.hasStarted = true;
    const { totalMs, ranMs } = activeAttempts.pauses;
    const runningForMs = ranMs ?? Math.max(0, ageMs - totalMs);
    const isPaused = ranMs !== null;
    const state = { startedAtWallMs, runningForMs, isPaused, isConcealed };
    this.#handle({ type: 'started', taskId, attempt, ...state });
    if (isSetup) return;
    this.#saverOf(activeAttempts, startedAtWallMs)?.start();
    if (reportsReadiness(activeAttempts.assignment.spec))
      activeAttempts.health = this.#watchHealth(activeAttempts, ageMs);
    else if (activeAttempts.directory !== null)
      activeAttempts.progress = this.#watchProgress(key, activeAttempts.directory);
  }

  #saverOf(active: ActiveAttempt, startedAt: number): CheckpointSaver | null {
    const { assignment, directory } = active;
    if (assignment.spec.checkpoint === undefined || directory === null) return null;
    const deps = { ...this.#deps, saveSlots: this.#saveSlots };
    active.checkpoint ??= new CheckpointSaver(deps, assignment, directory, startedAt);
    return active.checkpoint;
  }

  #watchProgress({ taskId, attempt }: AttemptKey, directory: string): ProgressWatch {
    const { send } = this.#deps;
    return new ProgressWatch(this.#deps, directory, (message) => {
      send({ message_type: 'task_progress', data: { task_id: taskId, attempt, message } });
    });
  }

  #watchHealth(activeAttempts: ActiveAttempt, ageMs: number): HealthWatch {
    const { assignment, directory } = activeAttempts;
    const { clock, ports, driver, send } = this.#deps;
    const { taskId, attempt } = assignment;
    const changed = (readiness: Readiness) => {
      this.#setServing(activeAttempts, readiness.is_ready);
      const data = { task_id: taskId, attempt, readiness };
      send({ message_type: 'task_progress', data });
    };
    const failed = (reason: string) => this.#handle({ type: 'unhealthy', taskId, attempt, reason });
    return new HealthWatch(
      { clock, ports, driver, directory: directory ?? '', changed, failed },
      assignment,
      ageMs,
    );
  }

  #setPaused(key: AttemptKey, isPaused: boolean, report: (error: unknown) => void): void {
    const { clock, driver, directories } = this.#deps;
    const activeAttempts = this.#activeAttempts.get(key.taskId);
    if (!activeAttempts || activeAttempts.directory === null) return;
    const { directory, pauses } = activeAttempts;
    const ageMs = clock.now() - activeAttempts.startedMs;
    const totalMs = pauses.ranMs === null ? pauses.totalMs : Math.max(0, ageMs - pauses.ranMs);
    const next = { totalMs, ranMs: isPaused ? Math.max(0, ageMs - totalMs) : null };
    activeAttempts.pauses = next;
    // Persist first, because a daemon that adopts a stopped process must know that it is paused.
    activeAttempts.pausing = activeAttempts.pausing
      .then(() => directories.savePauses(directory, next))
      .then(() => driver.setPaused(key, isPaused))
      .catch(report);
  }

  async #adopt({
    assignment,
    directory,
    pauses,
    isInSetup,
    ending,
  }: UnfinishedAttempt): Promise<void> {
    const activeAttempts = this.#track(assignment);
    activeAttempts.directory = directory;
    activeAttempts.pauses = pauses;
    // Keep the routes of an adopted attempt until its first health check.
    activeAttempts.isServing = true;
    const saved = this.#saved.find(assignment);
    this.#handle({
      type: 'adopted',
      assignment,
      ...(saved && { restarts: saved.restarts }),
      ...(ending && { ending }),
    });
    let reason = 'the daemon stopped before the process was started';
    await this.#forwardOutput(activeAttempts, directory);
    if (isInSetup) {
      // The steps after a setup command cannot be resumed, so the attempt is replaced.
      activeAttempts.isServing = false;
      activeAttempts.onSetupExit = () =>
        this.#launchFailed(
          assignment,
          new MusterError('UNAVAILABLE', 'the daemon restarted during the setup command'),
        );
    }
    try {
      if ((await this.#deps.driver.adopt(assignment, directory)) === 'running')
        return isInSetup ? await this.#deps.driver.signal(assignment, 'SIGKILL') : undefined;
    } catch (error) {
      reason = `the attempt could not be adopted after a daemon restart: ${toMusterError(error).message}`;
    }
    const { taskId, attempt } = assignment;
    this.#setServing(activeAttempts, false);
    activeAttempts.ended.resolve();
    this.#handle({ type: 'unprepared', taskId, attempt, reason, lost: true });
  }

  /** Adopts a saved replica if its attempt directory, which is never synced, was lost in a power cut. */
  #adoptWithoutDirectory({ assignment, restarts }: SavedReplica): void {
    const { taskId, attempt } = assignment;
    if (this.#find(assignment)) return;
    if (this.#activeAttempts.has(taskId)) return this.#saved.remove(assignment);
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
    const activeAttempts = this.#find(key);
    if (activeAttempts?.onSetupExit) return activeAttempts.onSetupExit(exit);
    activeAttempts?.health?.stop();
    activeAttempts?.progress?.stop();
    activeAttempts?.checkpoint?.stop();
    if (!activeAttempts || activeAttempts.directory === null || this.#isStopped) return;
    this.#setServing(activeAttempts, false);
    this.#handle({ type: 'exited', ...key });
    activeAttempts.uploadAbort = new AbortController();
    const { assignment, directory, timer } = activeAttempts;
    const stopping = AbortSignal.any([this.#stopping.signal, activeAttempts.uploadAbort.signal]);
    const collectionMs = this.#deps.clock.now();
    const isUnfinished = this.#executor?.isUnfinished(key, exit.endedAt - exit.startedAt) ?? false;
    const ended = {
      ...exit,
      isUnfinished,
      checkpoint: this.#saverOf(activeAttempts, exit.startedAt),
    };
    const collected = await collectOutcome(this.#deps, assignment, directory, ended, stopping);
    activeAttempts.isOutputComplete = collected.isOutputComplete;
    activeAttempts.hasMissingOutputs = collected.hasMissingOutputs;
    const { outputs } = collected.outcome;
    const outputBytes = outputs?.reduce((sum, file) => sum + file.size_bytes, 0);
    if (outputBytes !== undefined) timer.add('outputs', collectionMs, outputBytes);
    const outcome = {
      ...collected.outcome,
      ...(assignment.trace?.isSampled && { transfers: timer.transfers }),
    };
    const isSigned = wantsReceipt(assignment.spec) && !exit.interrupted && !isUnfinished;
    const result = isSigned
      ? await this.#signed({ assignment, directory, exit, outcome })
      : outcome;
    this.#ended(key, activeAttempts, result, exit.interrupted);
  }

  /** A failure to make the receipt must not lose the result. */
  async #signed(ended: EndedAttempt): Promise<AttemptOutcome> {
    return await withReceipt(this.#deps, ended).catch((error: unknown) => {
      const problem = toMusterError(error).message;
      this.#deps.log.warn('failed to make a receipt', { taskId: ended.assignment.taskId, problem });
      return ended.outcome;
    });
  }

  #ended(
    key: AttemptKey,
    activeAttempts: ActiveAttempt,
    outcome: AttemptOutcome,
    interrupted: boolean,
  ): void {
    this.#lastActivityAt = this.#deps.clock.wallNow();
    activeAttempts.ended.resolve();
    const { exit_code: exitCode, signal } = outcome;
    this.#deps.log.info('an attempt ended', {
      ...logFieldsOf(activeAttempts.assignment),
      ...(signal === undefined ? { exitCode } : { signal }),
    });
    const { taskId, attempt } = key;
    this.#handle({ type: 'ended', taskId, attempt, outcome, interrupted });
  }

  async #retire({ taskId, attempt }: AttemptKey): Promise<void> {
    this.#keepStopped({ taskId, attempt });
    const activeAttempts = this.#find({ taskId, attempt });
    if (!activeAttempts) return;
    this.#activeAttempts.delete(taskId);
    if (activeAttempts.directory === null) return;
    await this.#deps.directories.retire(
      { taskId, attempt },
      { output: !activeAttempts.isOutputComplete, work: activeAttempts.hasMissingOutputs },
    );
  }

  /** Deletes all files of an attempt whose task was deleted. Never rejects. */
  async forget(key: AttemptKey): Promise<void> {
    const activeAttempts = this.#find(key);
    // If the attempt is still tracked, its result is not acknowledged yet. Set these flags so that
    // `#retire` keeps none of its files.
    if (activeAttempts) {
      activeAttempts.isOutputComplete = true;
      activeAttempts.hasMissingOutputs = false;
    }
    await this.#deps.directories.delete(key).catch((error: unknown) => {
      const problem = toMusterError(error).message;
      this.#deps.log.warn('failed to delete the retained files of a task', { ...key, problem });
    });
  }

  /** Reads a part of an attempt's log. The log is empty if the node no longer has it. */
  async readLog(key: AttemptKey, stream: 'stdout' | 'stderr', range: LogRange): Promise<LogStream> {
    const { directories } = this.#deps;
    const directory = this.#find(key)?.directory ?? (await directories.locate(key));
    if (directory === undefined) return { offsetBytes: range.offsetBytes, body: Readable.from([]) };
    return await directories.readLog(directory, stream, range);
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

function logFieldsOf({ taskId, attempt, requestId, trace }: AttemptKey & Partial<Assignment>) {
  return {
    ...(requestId !== undefined && { requestId }),
    taskId,
    attempt,
    ...(trace && { traceId: trace.traceId }),
  };
}

/**
 * Returns the values of a replica's last launch that apply at this isolation level. Throws UNAVAILABLE
 * if the level is weaker than before, as when the container engine has not started yet after a reboot.
 */
function reusableValues(saved: SavedReplica | undefined, isolationLevel: number): Fetched {
  if (saved === undefined) return {};
  if (isolationLevel === saved.isolationLevel) return saved;
  // Each driver has its own images, so the image id does not apply at another level.
  if (isolationLevel > saved.isolationLevel) return saved.secrets ? { secrets: saved.secrets } : {};
  throw new MusterError('UNAVAILABLE', `isolation level ${saved.isolationLevel} is not available`, {
    details: 'run muster doctor on the node',
  });
}
