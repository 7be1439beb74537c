/**
 * The worker: runs this node's attempts. The pure `Executor` makes the decisions, this file passes them to
 * the parts that perform them with the driver, and features add their steps as hooks (see attempt-hook.ts).
 *
 * An attempt is launched (or adopted from a previous daemon), starts, exits, has its outcome
 * collected, and is retired once the controller acknowledges the result. Attempts keep running when
 * the daemon stops. An error in one attempt does not affect the others.
 */

import { limitationText } from '../../../domain/runtimes/limitation.ts';
import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { LogName } from '../../../domain/tasks/log-times.ts';
import { publicTitle } from '../../../domain/tasks/records.ts';
import type { AttemptKey, DriverCapabilities } from '../../../execution/ports.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { DataOf, LinkMessage } from '../../../platform/link/model/messages.ts';
import type { Ending } from '../../scheduler/attempt-result.ts';
import type { AttemptSummary } from '../../scheduler/link-messages.ts';
import { noResources } from '../../scheduler/placement/candidate.ts';
import { demandOf } from '../../scheduler/placement/demand.ts';
import type { LogRange, LogStream } from '../../task-files/ports/attempt-directories.ts';
import { isolationOf } from '../model/attempt-isolation.ts';
import { Executor } from '../model/executor.ts';
import type { ExecutorCommand } from '../model/executor-protocol.ts';
import type { CurrentLending } from '../model/lending.ts';
import type { LocalReplicaStatus } from '../model/local-restart.ts';
import { type ActiveAttempt, ActiveAttempts, keyOf } from './active-attempts.ts';
import { Adoption } from './adoption.ts';
import type { PreparingAttempt } from './attempt-hook.ts';
import { AttemptLauncher } from './attempt-launcher.ts';
import { AttemptLogs } from './attempt-logs.ts';
import { CommandLauncher } from './command-launcher.ts';
import { DirectoryCreator } from './directory-creator.ts';
import { ExecutorLoop } from './executor-loop.ts';
import { HookRunner } from './hook-runner.ts';
import { IdleServices } from './idle-services.ts';
import { type JobRequest, NodeJobs } from './node-jobs.ts';
import { OutcomeCollector } from './outcome-collector.ts';
import { ProcessControl } from './process-control.ts';
import { SavedReplicas } from './saved-replicas.ts';
import { endAllAttempts, stopAllAttempts } from './shutdown.ts';
import type { WorkerDeps } from './worker-deps.ts';

/** Manages the directories, inputs, processes, outputs and results of this node's attempts. */
export class Worker {
  readonly #deps: WorkerDeps;
  readonly #loop: ExecutorLoop;
  readonly #attempts: ActiveAttempts;
  readonly #saved: SavedReplicas;
  readonly #idleServices: IdleServices;
  readonly #creator: DirectoryCreator;
  readonly #outcomes: OutcomeCollector;
  readonly #processes: ProcessControl;
  readonly #launcher: AttemptLauncher;
  readonly #jobs: NodeJobs;
  readonly #adoption: Adoption;
  readonly #logs: AttemptLogs;
  #capabilities: DriverCapabilities | null = null;
  #isHandingBack = false;

  constructor(deps: WorkerDeps) {
    const capabilities = () => this.#capabilities;
    const isHandingBack = () => this.#isHandingBack;
    const loop = new ExecutorLoop(deps.clock, (command) => this.#perform(command));
    const attempts = new ActiveAttempts(deps);
    const saved = new SavedReplicas(deps.replicaStore, deps.log);
    const hooks = new HookRunner(deps.hooks, deps.log);
    const idleServices = new IdleServices({ attempts, loop, saved });
    const creator = new DirectoryCreator(deps, { attempts });
    const commands = new CommandLauncher(deps, { attempts, loop, capabilities });
    const outcomes = new OutcomeCollector(deps, { attempts, loop, hooks, isHandingBack });
    this.#deps = deps;
    this.#loop = loop;
    this.#attempts = attempts;
    this.#saved = saved;
    this.#idleServices = idleServices;
    this.#creator = creator;
    this.#outcomes = outcomes;
    this.#processes = new ProcessControl(deps, { attempts, loop, hooks, idleServices });
    this.#launcher = new AttemptLauncher(deps, {
      attempts,
      loop,
      hooks,
      saved,
      creator,
      commands,
      outcomes,
      capabilities,
    });
    this.#jobs = new NodeJobs(deps, { attempts, loop, creator, commands, capabilities });
    this.#adoption = new Adoption(deps, { attempts, loop, hooks, saved, outcomes });
    this.#logs = new AttemptLogs(deps, { attempts });
  }

  /** Probes the driver's capabilities and adopts the attempts of a previous daemon. */
  async start(): Promise<void> {
    const { driver, directories, log } = this.#deps;
    // Set this first, so that `stop` cleans up even if the rest of the start fails.
    this.#loop.start();
    await directories.start();
    this.#capabilities = await driver.start({
      started: (key, startedAt, ageMs) => this.#processes.started(key, startedAt, ageMs),
      exited: (key, exit) => void this.#attempts.logErrors(key, this.#outcomes.exited(key, exit)),
      changed: (capabilities) => {
        log.info('driver capabilities changed', { capabilities });
        this.#capabilities = capabilities;
        this.updateLending(this.#deps.lend(capabilities));
        this.#deps.register();
      },
    });
    for (const note of this.#capabilities.limitations.map(limitationText))
      log.warn('driver capabilities are limited', { note });
    this.#loop.attach(new Executor(this.#deps.lend(this.#capabilities)));
    await this.#saved.load();
    const unfinished = await directories.unfinished();
    for (const found of unfinished) {
      await this.#attempts.logErrors(found.assignment, this.#adoption.adopt(found, unfinished));
    }
    for (const replica of this.#saved.all)
      if (!replica.isAsleep) this.#adoption.adoptWithoutDirectory(replica);
    this.disconnected();
  }

  /**
   * Detaches from the attempts, which keep running. Idempotent, and safe to call before `start`.
   */
  async stop(): Promise<void> {
    if (this.#loop.isStopped) return;
    // The attempts are outside the unit's cgroup, so `systemctl status` does not list them.
    if (this.activeCount > 0)
      this.#deps.log.info(
        'tasks keep running; to stop them, run: muster system down --stop-tasks',
        {
          tasks: this.activeCount,
        },
      );
    this.#loop.stop();
    for (const { finished } of this.#attempts.values()) finished.abort();
    // Otherwise, an attempt that should be paused would run until the next daemon starts.
    await Promise.all([...this.#attempts.values()].map(({ pausing }) => pausing));
    await this.#saved.idle();
    await this.#deps.driver.stop();
    this.#deps.workFiles.stop();
    await this.#deps.directories.stop();
  }

  /** See `endAllAttempts`. */
  endAll(): Promise<void> {
    return endAllAttempts(this.#deps, this.#loop, this.#attempts);
  }

  /** See `stopAllAttempts`. */
  stopAll(): Promise<void> {
    return stopAllAttempts(this.#deps, this.#loop);
  }

  /** Stops every attempt gracefully and accepts no new ones. Their tasks are requeued without a retry. */
  handBack(closedReason: string): void {
    this.#loop.handle({ type: 'shutdown' });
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
    return this.#loop.executor?.activeCount ?? 0;
  }

  /** The number of active attempts that are killed when their lease expires. */
  get exclusiveCount(): number {
    return this.#loop.executor?.exclusiveCount ?? 0;
  }

  get lastActivityAt(): number | null {
    return this.#attempts.lastActivityAt;
  }

  get isDiskHung(): boolean {
    return this.#creator.isDiskHung;
  }

  attempts(): DataOf<'register'>['attempts'] {
    const attempts = this.#loop.executor?.attempts() ?? [];
    return attempts.map((attempt) => {
      const { readiness } = this.#attempts.ofTask(attempt.task_id) ?? {};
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

  /** See `ActiveAttempts.directoryOf`. */
  directoryOf(key: AttemptKey): string | undefined {
    return this.#attempts.directoryOf(key);
  }

  /** The state of this node's replicas. */
  replicas(): readonly LocalReplicaStatus[] {
    return (this.#loop.executor?.replicas() ?? []).map((status) => {
      const readiness = this.#attempts.find(status.assignment)?.readiness;
      if (status.state !== 'running' || readiness?.is_ready !== false) return status;
      return { ...status, state: 'starting', reason: readiness.reason ?? null };
    });
  }

  find(
    key: AttemptKey,
  ): Readonly<Pick<ActiveAttempt, 'assignment' | 'directory' | 'serving'>> | undefined {
    return this.#attempts.find(key);
  }

  /** Whether attempts of this task run in the network namespace of the host. */
  usesHostNetwork(assignment: Assignment): boolean {
    return isolationOf(this.#capabilities, assignment).network === 'host';
  }

  /** The replicas that this node restarts while it has no controller. */
  get savedReplicas(): Pick<SavedReplicas, 'all' | 'find'> {
    return this.#saved;
  }

  /** See `IdleServices.set`. */
  setIdleServices(services: ReadonlyMap<string, readonly string[]>): void {
    this.#idleServices.set(services);
  }

  /** See `IdleServices.wake`. */
  wake(service: string): void {
    this.#idleServices.wake(service);
  }

  /** See `NodeJobs.run`. */
  runJob<Result>(
    request: JobRequest,
    work: (job: PreparingAttempt) => Promise<Result>,
  ): Promise<Result> {
    return this.#jobs.run(request, work);
  }

  /** See `ProcessControl.extendTimeout`. */
  extendTimeout(key: AttemptKey, extendedTimeoutMs: number): Promise<void> {
    return this.#processes.extendTimeout(key, extendedTimeoutMs);
  }

  /** See `AttemptLogs.read`. */
  readLog(key: AttemptKey, stream: LogName, range: LogRange): Promise<LogStream> {
    return this.#logs.read(key, stream, range);
  }

  /** See `AttemptLogs.send`. Never rejects. */
  sendOutput(request: DataOf<'log_request'>): Promise<void> {
    return this.#logs.send(request);
  }

  connected(): void {
    this.#loop.handle({ type: 'connected' });
    this.#idleServices.stopWoken(this.replicas());
  }

  disconnected(): void {
    this.#loop.handle({ type: 'disconnected' });
  }

  /** Applies a change in the resources that the owner lends. */
  updateLending(lent: CurrentLending): void {
    if (!this.#isHandingBack) this.#loop.handle({ type: 'lent', lent });
  }

  lease(sentMs: number): void {
    this.#loop.handle({ type: 'lease', sentMs });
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
      const found = this.#attempts.find({ taskId, attempt });
      found?.uploadAbort?.abort();
      // The next run of the program will need the same environment.
      const isForProgram = found?.assignment.spec.env?.['MUSTER_PROGRAM'] !== undefined;
      if (isForProgram && !message.data.stale && message.data.signal !== 'SIGKILL')
        this.#detachSetup(found, { status: 'cancelled', reason: 'cancelled' });
    }
    if (message.message_type === 'task_recall') {
      const { task_id: taskId, attempt, reason } = message.data;
      const found = this.#attempts.find({ taskId, attempt });
      this.#detachSetup(found, { status: 'returned', reason });
      if (found?.isRecallable) this.#loop.handle({ type: 'recalled', taskId, attempt, reason });
      else if (found?.assignment.bundle) this.#perform({ type: 'give_back', taskId, attempt });
    }
    this.#loop.handle({ type: 'message', message });
  }

  /** Ends the attempt without stopping its setup command, if that has begun. */
  #detachSetup(attempt: ActiveAttempt | undefined, ending: Ending): void {
    if (attempt?.isRecallable && attempt.started === 'init')
      this.#loop.handle({ type: 'detached', ...keyOf(attempt.assignment), ending });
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
        return void this.#attempts.logErrors(
          command.assignment,
          this.#launcher.launch(command.assignment, command.restarts),
        );
      case 'keep_stopped':
        return this.#idleServices.keepStopped(command);
      case 'signal':
        this.#attempts.ofTask(command.taskId)?.abort.abort();
        return void this.#processes.signal(command).catch(report);
      case 'save_ending': {
        const directory = this.#attempts.find(command)?.directory;
        if (directory) this.#deps.directories.saveEnding(directory, command.ending).catch(report);
        return;
      }
      case 'give_back':
        return void driver.giveBack?.(command).catch(report);
      case 'renew':
        return void driver.renewLease(command, command.remainingMs).catch(report);
      case 'pause':
      case 'resume':
        return this.#processes.setPaused(command, command.type === 'pause', report);
      case 'retire':
        return void this.#retire(keyOf(command)).catch(report);
    }
  }

  async #retire(key: AttemptKey): Promise<void> {
    this.#idleServices.keepStopped(key);
    const attempt = this.#attempts.find(key);
    if (!attempt) return;
    this.#attempts.delete(key.taskId);
    if (attempt.directory !== null) await this.#deps.directories.retire(key, attempt.retained);
  }

  /** Deletes all files of an attempt whose task was deleted. Never rejects. */
  async forget(key: AttemptKey): Promise<void> {
    const attempt = this.#attempts.find(key);
    // If the attempt is still tracked, its result is not acknowledged yet, and `#retire` will follow.
    if (attempt) attempt.retained = { output: false, work: false };
    await this.#deps.directories.delete(key).catch((error: unknown) => {
      const problem = toMusterError(error).message;
      this.#deps.log.warn('failed to delete the retained files of a task', { ...key, problem });
    });
  }
}
