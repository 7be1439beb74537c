import { type Duplex, Readable } from 'node:stream';
import type { GpuProbe } from '../../cluster/inventory/ports.ts';
import type { AttemptKey, Driver, DriverCapabilities, DriverExit } from '../../drivers/ports.ts';
import { type ErrorCode, MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { OwnPorts } from '../../lib/ports/network.ts';
import type { RegionFiles, RegionWay } from '../../memory/ports.ts';
import type { DataOf, LinkMessage, OutgoingMessage } from '../../platform/link/model/messages.ts';
import {
  type Assignment,
  Executor,
  type ExecutorCommand,
  type Lending,
  type LentNow,
} from '../model/executor.ts';
import type { AttemptOutcome, Readiness } from '../model/outcome.ts';
import { noResources } from '../model/placement/candidate.ts';
import { isolationLevels } from '../model/spec.ts';
import type {
  AttemptDirectories,
  Pauses,
  UnfinishedAttempt,
} from '../ports/attempt-directories.ts';
import type { ControllerFiles } from '../ports/controller-client.ts';
import { collectOutcome } from './collect-outcome.ts';
import { HealthWatch, ProgressWatch } from './health-checks.ts';
import { needsWayOut, prepareAttempt } from './prepare-attempt.ts';

/** An attempt between its assignment and its retirement, as the worker's I/O needs it. */
interface Ongoing {
  assignment: Assignment;
  /** Of one that listens, while it runs. */
  health: HealthWatch | null;
  progress: ProgressWatch | null;
  directory: string | null;
  /** Aborted when it is to end before its process was started. */
  readonly abort: AbortController;
  /** Aborted when its process has ended, and what it left is not to be waited for; null: it has not. */
  storing: AbortController | null;
  readonly ended: PromiseWithResolvers<void>;
  /** Does the controller have all of its output with the result? */
  isOutputComplete: boolean;
  /** Files that were asked for are here, and not at the controller. */
  lacksOutputs: boolean;
  /** When its process was started, on the monotonic clock; that may have been before this daemon. */
  startedMs: number;
  pauses: Pauses;
  /** One pause or continuation after the other. */
  pausing: Promise<void>;
}

/**
 * What keeps an attempt from being started and is not the task's fault: no answer from the controller, a
 * full disk, too many open files. The task deserves another try, on another node if there is one.
 */
const blamelessCodes: ReadonlySet<ErrorCode> = new Set([
  'UNAVAILABLE',
  'TIMEOUT',
  'STORAGE_FULL',
  'RESOURCE_EXHAUSTED',
]);

/** How long attempts may take to go when all are ended: a busy engine removes a container in 10 s. */
const endMsMax = 20_000;

/** Drives the executor: folders, inputs, processes, outputs and results of this node's attempts. */
export class Worker {
  readonly #deps: WorkerDeps;
  readonly #ongoing = new Map<string, Ongoing>();
  #executor: Executor | null = null;
  #capabilities: DriverCapabilities | null = null;
  #cancelTimer: () => void = () => {};
  #lastActivityAt: number | null = null;
  #isStopped = true;
  /** Aborted by `stop`. */
  #stopping = new AbortController();

  constructor(deps: WorkerDeps) {
    this.#deps = deps;
  }

  /** Tests the driver and takes up the attempts of an earlier daemon. */
  async start(): Promise<void> {
    const { driver, directories, log } = this.#deps;
    // From here on there is something to stop, also when the rest of the start fails.
    this.#isStopped = false;
    this.#stopping = new AbortController();
    await directories.start();
    this.#capabilities = await driver.start({
      started: (key, startedAt, ageMs) => this.#started(key, startedAt, ageMs),
      exited: (key, exit) => void this.#contain(key, this.#exited(key, exit)),
      changed: (capabilities) => {
        log.info('the driver can do something else now', { capabilities });
        this.#capabilities = capabilities;
        this.#handle({ type: 'lent', lent: this.#deps.lend(capabilities) });
        this.#deps.register();
      },
    });
    for (const note of this.#capabilities.notes)
      log.warn('the driver cannot do everything', { note });
    this.#executor = new Executor(this.#deps.lend(this.#capabilities));
    for (const unfinished of await directories.unfinished()) {
      await this.#contain(unfinished.assignment, this.#adopt(unfinished));
    }
  }

  /** Lets go of the attempts; they keep running. Idempotent; legal before start. */
  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#stopping.abort();
    this.#cancelTimer();
    for (const { health, progress } of this.#ongoing.values()) {
      health?.stop();
      progress?.stop();
    }
    await this.#deps.driver.stop();
    this.#deps.directories.stop();
  }

  /**
   * Ends every attempt, and takes no new one: its task goes back, as when the owner wants the machine.
   * Resolves when all are gone, or have had time to go: who waits in the kernel for a disk cannot be ended.
   */
  async endAll(): Promise<void> {
    const { driver, directories, clock } = this.#deps;
    const closedBecause = 'its node is being stopped';
    const lent = { capacity: noResources, closedBecause, whenClosed: 'return' } as const;
    this.#handle({ type: 'lent', lent });
    const late = Promise.withResolvers<void>();
    const cancel = clock.after(endMsMax, late.resolve);
    const gone = [...this.#ongoing.values()].map(async ({ assignment, ended }) => {
      // What it cannot be sent is sent again by the executor.
      await driver.signal(assignment, 'SIGKILL').catch(() => undefined);
      await ended.promise;
    });
    await Promise.race([late.promise, Promise.all(gone)]);
    cancel();
    // If no controller hears of it, the next daemon must not take those that were killed for failures.
    for (const assignment of this.#executor?.returned ?? []) {
      await directories.retire(assignment, { output: true, work: false }).catch(() => undefined);
    }
  }

  get capabilities(): DriverCapabilities | null {
    return this.#capabilities;
  }

  get activeCount(): number {
    return this.#executor?.activeCount ?? 0;
  }

  /** Those of them that end with their lease. */
  get exclusiveCount(): number {
    return this.#executor?.exclusiveCount ?? 0;
  }

  get lastActivityAt(): number | null {
    return this.#lastActivityAt;
  }

  attempts(): DataOf<'register'>['attempts'] {
    const attempts = this.#executor?.attempts() ?? [];
    return attempts.map((attempt) => {
      const { health } = this.#ongoing.get(attempt.task_id) ?? {};
      return health?.readiness ? { ...attempt, readiness: health.readiness } : attempt;
    });
  }

  /** Attempts with a folder: those whose process runs, or is about to. */
  running(): readonly AttemptKey[] {
    return [...this.#ongoing.values()]
      .filter(({ directory }) => directory !== null)
      .map(({ assignment: { taskId, attempt } }) => ({ taskId, attempt }));
  }

  /** To a port of a running attempt, by its name. Rejects with NOT_FOUND, UNAVAILABLE. */
  async connect(to: { task_id: string; attempt: number; port: string }): Promise<Duplex> {
    const { assignment, directory = null } =
      this.#find({ taskId: to.task_id, attempt: to.attempt }) ?? {};
    const { ports = {} } = assignment ?? {};
    const port = Object.hasOwn(ports, to.port) ? ports[to.port] : undefined;
    if (port === undefined) throw new MusterError('NOT_FOUND', 'nobody listens there any more');
    const problem = await this.#deps.ports.strangerAt([port], directory ?? '');
    if (problem !== null) throw new MusterError('UNAVAILABLE', problem);
    return await this.#deps.ports.connect(port);
  }

  connected(): void {
    this.#handle({ type: 'connected' });
  }

  /** The owner lends this machine like this from now on. */
  lent(lent: LentNow): void {
    this.#handle({ type: 'lent', lent });
  }

  lease(sentMs: number): void {
    this.#handle({ type: 'lease', sentMs });
  }

  message(message: LinkMessage): void {
    if (message.message_type === 'error') {
      const { code, message: what, detail } = message.data;
      this.#deps.log.warn('the controller refused a message', { code, what, detail });
    }
    if (message.message_type === 'task_cancel') {
      const { task_id: taskId, attempt } = message.data;
      this.#find({ taskId, attempt })?.storing?.abort();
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
        return void this.#contain(command.assignment, this.#launch(command.assignment));
      case 'signal':
        this.#ongoing.get(command.taskId)?.abort.abort();
        return void driver.signal(command, command.signal).catch(report);
      case 'renew':
        return void driver.renewLease(command, command.remainingMs).catch(report);
      case 'pause':
      case 'resume':
        return this.#setPaused(command, command.type === 'pause', report);
      case 'retire':
        return void this.#retire(command).catch(report);
    }
  }

  /** What should never go wrong with one attempt, and does, is no reason to let go of all the others. */
  #contain({ taskId, attempt }: AttemptKey, work: Promise<void>): Promise<void> {
    return work.catch((error: unknown) => {
      const { message, details } = toMusterError(error);
      this.#deps.log.error('an attempt is in trouble', { taskId, attempt, message, details });
    });
  }

  #track(assignment: Assignment): Ongoing {
    const ongoing: Ongoing = {
      assignment,
      health: null,
      progress: null,
      directory: null,
      abort: new AbortController(),
      storing: null,
      ended: Promise.withResolvers<void>(),
      isOutputComplete: false,
      lacksOutputs: false,
      startedMs: this.#deps.clock.now(),
      pauses: { totalMs: 0, ranMs: null },
      pausing: Promise.resolve(),
    };
    this.#ongoing.set(assignment.taskId, ongoing);
    return ongoing;
  }

  async #launch(assigned: Assignment): Promise<void> {
    this.#lastActivityAt = this.#deps.clock.wallNow();
    const ongoing = this.#track(assigned);
    let assignment = assigned;
    try {
      const isolationLevel = this.#levelOf(assigned);
      const hasOwnNetwork = this.#hasOwnNetwork(assigned, isolationLevel);
      const ports = portsHere(assigned, hasOwnNetwork);
      const others = hasOwnNetwork ? this.#portsInUse() : undefined;
      if (ports) assignment = { ...assigned, ports: await this.#deps.ports.choose(ports, others) };
      ongoing.assignment = assignment;
      ongoing.directory = await this.#deps.directories.create(assignment);
      await prepareAttempt(this.#deps, {
        assignment,
        directory: ongoing.directory,
        isolationLevel,
        hasOwnNetwork,
        abort: ongoing.abort.signal,
        stopping: this.#stopping.signal,
        leaseLeftMs: () => this.#executor?.leaseLeftMs(this.#deps.clock.now(), assignment) ?? 0,
      });
    } catch (error) {
      this.#unprepared(assignment, toMusterError(error));
    }
  }

  #portsInUse(): ReadonlySet<number> {
    const all = [...this.#ongoing.values()];
    return new Set(all.flatMap(({ assignment: { ports = {} } }) => Object.values(ports)));
  }

  /** The level asked for, or the best this node has: for an image a container, else a sandbox. */
  #levelOf({ spec }: Assignment): number {
    if (spec.isolation !== undefined) return isolationLevels[spec.isolation];
    const known = this.#capabilities?.isolationLevels ?? [];
    const max = spec.image === undefined ? isolationLevels.sandbox : isolationLevels.container;
    return Math.max(0, ...known.filter((level) => level <= max));
  }

  #hasOwnNetwork({ spec }: Assignment, isolationLevel: number): boolean {
    const isReached = spec.ports !== undefined || spec.links !== undefined;
    if (!isReached || isolationLevel < isolationLevels.sandbox) return false;
    const { ownNetworks } = this.#capabilities ?? {};
    const isPossible = ownNetworks === 'all' || (ownNetworks === 'offline' && !needsWayOut(spec));
    return isPossible || isolationLevel >= isolationLevels.container;
  }

  #unprepared({ taskId, attempt }: Assignment, problem: MusterError): void {
    const lost = blamelessCodes.has(problem.code);
    const reason = [problem.message, problem.details].filter(Boolean).join(': ').slice(0, 4000);
    // Else it would get one task after the other until its next heartbeat.
    if (problem.code === 'STORAGE_FULL' || !this.#deps.directories.isWritable)
      this.#deps.cannotWrite();
    this.#ongoing.get(taskId)?.ended.resolve();
    this.#handle({ type: 'unprepared', taskId, attempt, reason, lost });
  }

  #find({ taskId, attempt }: AttemptKey): Ongoing | undefined {
    const ongoing = this.#ongoing.get(taskId);
    return ongoing?.assignment.attempt === attempt ? ongoing : undefined;
  }

  #started(key: AttemptKey, startedAtWallMs: number, ageMs: number): void {
    const ongoing = this.#find(key);
    if (!ongoing) return;
    const { taskId, attempt } = key;
    ongoing.startedMs = this.#deps.clock.now() - ageMs;
    const { totalMs, ranMs } = ongoing.pauses;
    const runningForMs = ranMs ?? Math.max(0, ageMs - totalMs);
    const isPaused = ranMs !== null;
    this.#handle({ type: 'started', taskId, attempt, startedAtWallMs, runningForMs, isPaused });
    if (ongoing.assignment.ports) ongoing.health = this.#watchHealth(ongoing);
    else if (ongoing.directory !== null)
      ongoing.progress = this.#watchProgress(key, ongoing.directory);
  }

  #watchProgress({ taskId, attempt }: AttemptKey, directory: string): ProgressWatch {
    const { send } = this.#deps;
    return new ProgressWatch(this.#deps, directory, (message) => {
      send({ message_type: 'task_progress', data: { task_id: taskId, attempt, message } });
    });
  }

  #watchHealth({ assignment, directory }: Ongoing): HealthWatch {
    const { clock, ports, driver, send } = this.#deps;
    const { taskId, attempt } = assignment;
    const changed = (readiness: Readiness) => {
      const data = { task_id: taskId, attempt, readiness };
      send({ message_type: 'task_progress', data });
    };
    const failed = (reason: string) => this.#handle({ type: 'unhealthy', taskId, attempt, reason });
    return new HealthWatch(
      { clock, ports, driver, directory: directory ?? '', changed, failed },
      assignment,
    );
  }

  #setPaused(key: AttemptKey, isPaused: boolean, report: (error: unknown) => void): void {
    const { clock, driver, directories } = this.#deps;
    const ongoing = this.#ongoing.get(key.taskId);
    if (!ongoing || ongoing.directory === null) return;
    const { directory, pauses } = ongoing;
    const ageMs = clock.now() - ongoing.startedMs;
    const totalMs = pauses.ranMs === null ? pauses.totalMs : Math.max(0, ageMs - pauses.ranMs);
    const next = { totalMs, ranMs: isPaused ? Math.max(0, ageMs - totalMs) : null };
    ongoing.pauses = next;
    // Written first: a daemon that takes up a stopped process must know that it is one.
    ongoing.pausing = ongoing.pausing
      .then(() => directories.savePauses(directory, next))
      .then(() => driver.setPaused(key, isPaused))
      .catch(report);
  }

  async #adopt({ assignment, directory, pauses }: UnfinishedAttempt): Promise<void> {
    const ongoing = this.#track(assignment);
    ongoing.directory = directory;
    ongoing.pauses = pauses;
    this.#handle({ type: 'adopted', assignment });
    let reason = 'the daemon stopped before the process was started';
    try {
      if ((await this.#deps.driver.adopt(assignment, directory)) === 'running') return;
    } catch (error) {
      reason = `it could not be taken up again: ${toMusterError(error).message}`;
    }
    const { taskId, attempt } = assignment;
    ongoing.ended.resolve();
    this.#handle({ type: 'unprepared', taskId, attempt, reason, lost: true });
  }

  async #exited(key: AttemptKey, exit: DriverExit): Promise<void> {
    const ongoing = this.#find(key);
    ongoing?.health?.stop();
    ongoing?.progress?.stop();
    if (!ongoing || ongoing.directory === null || this.#isStopped) return;
    this.#handle({ type: 'exited', ...key });
    ongoing.storing = new AbortController();
    const { outcome, isOutputComplete, lacksOutputs } = await collectOutcome(
      this.#deps,
      ongoing.assignment,
      ongoing.directory,
      exit,
      AbortSignal.any([this.#stopping.signal, ongoing.storing.signal]),
    );
    ongoing.isOutputComplete = isOutputComplete;
    ongoing.lacksOutputs = lacksOutputs;
    this.#ended(key, ongoing, outcome, exit.interrupted);
  }

  #ended(key: AttemptKey, ongoing: Ongoing, outcome: AttemptOutcome, interrupted: boolean): void {
    this.#lastActivityAt = this.#deps.clock.wallNow();
    ongoing.ended.resolve();
    const { taskId, attempt } = key;
    this.#handle({ type: 'ended', taskId, attempt, outcome, interrupted });
  }

  async #retire({ taskId, attempt }: AttemptKey): Promise<void> {
    const ongoing = this.#find({ taskId, attempt });
    if (!ongoing) return;
    this.#ongoing.delete(taskId);
    if (ongoing.directory === null) return;
    await this.#deps.directories.retire(
      { taskId, attempt },
      { output: !ongoing.isOutputComplete, work: ongoing.lacksOutputs },
    );
  }

  /** The task was deleted: nothing of the attempt stays. Never rejects. */
  async forget(key: AttemptKey): Promise<void> {
    const ongoing = this.#find(key);
    // Its result is not acknowledged yet.
    if (ongoing) {
      ongoing.isOutputComplete = true;
      ongoing.lacksOutputs = false;
    }
    await this.#deps.directories.delete(key).catch((error: unknown) => {
      const problem = toMusterError(error).message;
      this.#deps.log.warn('what is kept of a task could not be deleted', { ...key, problem });
    });
  }

  /** Never rejects. */
  async sendOutput(request: DataOf<'log_request'>): Promise<void> {
    const { directories, files, log } = this.#deps;
    const { task_id: taskId, attempt, stream, tail_bytes: tailBytes, follow } = request;
    let { offset_bytes: offsetBytes } = request;
    try {
      const current = this.#find({ taskId, attempt });
      const directory = current?.directory ?? (await directories.locate({ taskId, attempt }));
      const ended = follow && current ? current.ended.promise : null;
      if (directory !== undefined && tailBytes !== undefined) {
        offsetBytes = Math.max(offsetBytes, directories.sizeBytes(directory, stream) - tailBytes);
      }
      if (directory !== undefined)
        offsetBytes = Math.max(offsetBytes, directories.beginBytes(directory, stream));
      const body =
        directory === undefined
          ? Readable.from([])
          : directories.read(directory, stream, offsetBytes, ended);
      await files.sendOutput(request.stream_id, body, offsetBytes);
    } catch (error) {
      log.debug('output could not be sent', {
        taskId,
        attempt,
        problem: toMusterError(error).message,
      });
    }
  }
}

/**
 * Ports to choose on this node. In a network of its own all are free: the program has the one that it knows.
 */
function portsHere({ spec: { ports } }: Assignment, hasOwnNetwork: boolean) {
  if (ports === undefined || !hasOwnNetwork) return ports;
  return Object.fromEntries(Object.keys(ports).map((name) => [name, {}]));
}

/** What a worker is made of. */
export interface WorkerDeps {
  readonly driver: Driver;
  readonly gpus: Pick<GpuProbe, 'access'>;
  readonly directories: AttemptDirectories;
  readonly ports: OwnPorts;
  readonly files: ControllerFiles;
  readonly clock: Clock;
  readonly log: Log;
  /** Name of this node, for `MUSTER_NODE`. */
  nodeName(): string;
  /** Variables every attempt gets unless its task sets them: PATH, LANG. */
  readonly baseEnv: Readonly<Record<string, string>>;
  /** What it lends, given what the driver has just seen working. */
  lend(capabilities: DriverCapabilities): Lending;
  /** What an attempt of this node is told in secret, by name. Rejects with UNAVAILABLE without a link. */
  secretsOf(key: AttemptKey): Promise<Readonly<Record<string, string>>>;
  /** See `SharedFolders.find`. */
  sharedDirectory(path: string, isWhole: boolean): Promise<string>;
  regionFiles(): Promise<RegionFiles>;
  /** The way to a region that its task names, or to room for what it leaves. Rejects with UNAVAILABLE. */
  wayToRegion(
    key: AttemptKey,
    wanted: { readonly handle?: string; readonly size_bytes: number },
  ): Promise<RegionWay>;
  /** An attempt had no room here, or could have no folder. */
  cannotWrite(): void;
  /** Controllers have to hear anew what it can do. */
  register(): void;
  /** False when there is no link now: the executor sends it again. */
  send(draft: OutgoingMessage): boolean;
}
