/** The driver for isolation level 3, which runs attempts in Docker or Podman containers. */

import { basename } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { isAtLeast } from '../../../domain/runtimes/isolation.ts';
import type { ExecSettings } from '../../../domain/tasks/exec-settings.ts';
import type { Usage } from '../../../domain/tasks/outcome.ts';
import { gapLine, type OutputLoss, outputLossOf } from '../../../domain/tasks/output-loss.ts';
import { toolboxLoader } from '../../../domain/tasks/toolbox.ts';
import { errorText, MusterError, succeeds, toMusterError } from '../../../lib/errors.ts';
import { freezerOf } from '../../../lib/linux/cgroup-freezer.ts';
import { type UsageReader, usageReaderOf } from '../../../lib/linux/cgroups.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { KeyedSlots } from '../../../lib/slots.ts';
import { pause } from '../../../lib/system/clock.ts';
import {
  type ProcessIdentity,
  readBootId,
  readProcessStat,
  sendSignal,
} from '../../../lib/system/process-table.ts';
import type { HeldImage } from '../../../platform/link/ports.ts';
import { giveWorkTo } from '../../exec-driver/launch/prepare-directory.ts';
import { removeSecrets } from '../../exec-driver/launch/secret-files.ts';
import { readTerminalCommand } from '../../exec-driver/launch/terminal-placeholder.ts';
import { LogWatch } from '../../exec-driver/output/log-watch.ts';
import { discardOldestOutput, logBytes } from '../../exec-driver/output/oldest-output.ts';
import { leaseEnd, writeLease, writeLeasedGroup } from '../../exec-driver/runner/runner.ts';
import { exitReport, outputReason } from '../../exec-driver/settle-attempt.ts';
import { signalBelowWrapper } from '../../exec-driver/signal-attempt.ts';
import { stdinDisconnected } from '../../exec-driver/stdin-stream.ts';
import { gpuVariables } from '../../gpu/model.ts';
import { environmentOf } from '../../images/model/documents.ts';
import { redactHostPaths } from '../../images/model/image-errors.ts';
import { reclaimWork } from '../../images/workdir-files.ts';
import { checkMountPaths } from '../../mounts/check-mounts.ts';
import { fillToolboxFor } from '../../mounts/toolbox.ts';
import { type AttemptNetworks, loopbackTarget } from '../../network/network-namespaces.ts';
import { openRankError } from '../../network/rank-firewall.ts';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  DriverEvents,
  DriverExit,
  DriverLoad,
  Launch,
  RuntimeImages,
} from '../../ports.ts';
import type { EntryMode, TerminalCommand } from '../../pty/ports.ts';
import { reopenableTextScript, runCommand } from '../../pty/run-command.ts';
import { withWrites } from '../../volumes/flush-mounts.ts';
import type { VolumeDirectories } from '../../volumes/volumes.ts';
import {
  attachCopier,
  isAttached,
  isClient,
  markGap,
  noClient,
  readClientStatus,
  type StreamCopier,
  startClient,
} from './container-client.ts';
import {
  type ContainerRecord,
  persistentOptionsOf,
  readRecord,
  writeRecord,
} from './container-record.ts';
import { splitEnvironment, withSecretVariables, withShellVariables } from './create-arguments.ts';
import { ContainerCreator, keptInfix, nameOf } from './create-container.ts';
import type { ContainerState, Engine } from './engine.ts';
import { EngineHost, type EngineHostDeps, type EngineStatus } from './engine-host.ts';
import { freeContainer, killContainers } from './kept-container.ts';
import { assertContainerOptions } from './launch-options.ts';
import leaseGuard from './lease-guard.sh' with { type: 'text' };
import { engineTraits } from './model/traits.ts';
import { bridgesOf, startNetworkContainer } from './network-container.ts';
import { hasWorkdirData, keepWorkdirChanges } from './workdir-changes.ts';

/** Interval at which running attempts are polled, and at which requests to the engine are retried. */
const pollMs = 500;
/** A service needs no exact final usage, so only `load` measures it, and it is polled less often. */
const servicePollMs = 1000;
/** The engine rejects a pause while it restarts, or while a volume snapshot has frozen the container. */
const pauseRetryMs = 20_000;
const firstStartPollMs = 200;
/** How long the copier may take for the last output of a container that is not running. */
const flushMsMax = 5000;
const firstLeaseMs = 30_000;
/** How long `stop` waits for an engine that does not respond. */
const stopKillMsMax = 5000;

interface ContainerDriverOptions extends EngineHostDeps {
  /**
   * Shared with the sandbox driver, so a volume has the same contents at either isolation level.
   */
  readonly volumes: VolumeDirectories;
  /** Forwards ports into containers and exposes linked services in their networks. */
  readonly networks: AttemptNetworks;
  /** Without the output copier, services have a client too. */
  copier(): StreamCopier | undefined;
  /** Whether ranks need the rules of rank-firewall.ts, which a container cannot have. */
  readonly hasRankFirewall?: boolean;
}

interface Attempt {
  readonly key: AttemptKey;
  readonly directory: string;
  record: ContainerRecord;
  readonly stdin: Writable | null;
  /** Resolves when the container is running or has failed to start. */
  readonly launched: PromiseWithResolvers<void>;
  /** Pid of the container's init process, or 0 if not yet known. */
  pid: number;
  /** Absent until `pid` is known. */
  readUsage?: UsageReader;
  /** Why the engine has rejected the start of a container without a client. */
  startError?: string;
  /** Ends the wait for the next poll. */
  wake?: () => void;
  /** The most recent measurement. */
  usage: Usage;
  /** Serialises lease renewals. */
  leaseRenewal: Promise<void>;
  /**
   * Whether SIGKILL was requested. It is recorded because an unavailable engine misses the request.
   */
  isKilled?: boolean;
  killReason?: string | undefined;
  interruptReason?: string;
  /** See `DriverLoad`. The container then has no client, so the engine drops its output. */
  outputLoss?: OutputLoss | undefined;
}

/**
 * Runs images with the host's Docker or Podman. The engine owns the container, and an engine client or
 * the output copier copies its output into the attempt directory. All keep running while the daemon is down.
 */
export class ContainerDriver implements Driver, RuntimeImages {
  readonly name = 'container';
  readonly #options: ContainerDriverOptions;
  /** By the attempt's directory. */
  readonly #workdirLocks = new KeyedSlots(1);
  readonly #attempts = new Map<string, Attempt>();
  readonly #host: EngineHost;
  readonly #creator: ContainerCreator;
  #events: DriverEvents | null = null;
  /** The next poll, by interval. Attempts share it, so that the process wakes up once for all of them. */
  readonly #polls = new Map<number, Promise<unknown>>();
  #bootId = '';
  #isStopped = false;

  constructor(options: ContainerDriverOptions) {
    this.#options = options;
    this.#host = new EngineHost(options);
    this.#creator = new ContainerCreator(this.#host, options.volumes);
  }

  async start(events: DriverEvents): Promise<DriverCapabilities> {
    this.#events = events;
    this.#isStopped = false;
    this.#bootId = await readBootId();
    // The driver requires root, because no other user can read and delete the files that a
    // container leaves behind.
    const describe = (status: EngineStatus) => capabilitiesOf(status, this.#host);
    if (process.getuid?.() !== 0) return describe({ isUsable: false, problem: undefined });
    return describe(await this.#host.start((now) => events.changed?.(describe(now))));
  }

  async stop(): Promise<void> {
    await this.#killAwaitingStdin();
    this.#isStopped = true;
    this.#host.stop();
    for (const { launched } of this.#attempts.values()) launched.resolve();
    this.#attempts.clear();
  }

  /** Kills the containers that would take the exit of this process for the end of their input. */
  async #killAwaitingStdin(): Promise<void> {
    const fed = [...this.#attempts.values()].filter(
      ({ stdin }) => stdin && !stdin.writableFinished,
    );
    for (const attempt of fed) attempt.interruptReason ??= stdinDisconnected;
    const killed = new AbortController();
    const kills = fed.map(({ key }) => this.signal(key, 'SIGKILL'));
    void Promise.allSettled(kills).then(() => killed.abort());
    await pause(this.#options.clock, stopKillMsMax, killed.signal);
  }

  async pullImage(...image: Parameters<RuntimeImages['pullImage']>): Promise<string> {
    return await (this.#host.images ?? noEngine()).pullImage(...image);
  }

  /** Absent without an engine. */
  get images() {
    return this.#host.images;
  }

  async findImage(name: string): Promise<HeldImage | null> {
    return (await this.#host.images?.find(name)) ?? null;
  }

  async packImage(name: string): Promise<Readable> {
    return await (this.#host.images ?? noEngine()).pack(name);
  }

  async launch(launch: Launch): Promise<void> {
    const { key, directory, image, env, outputBytes, memoryBytes, stdin } = launch;
    const engine = this.#host.engine ?? noEngine();
    if (image === undefined) {
      throw new MusterError('INVALID_ARGUMENT', 'a container needs an image');
    }
    if (launch.peers?.admitted && this.#options.hasRankFirewall) throw openRankError();
    assertContainerOptions(launch);
    checkMountPaths(launch);
    this.#options.volumes.assertExist(launch.existingVolumes);
    using attemptDirectory = Directory.open(directory);
    const { Config: config = {} } =
      (launch.gpuBinds && (await engine.inspect('image', image))) ?? {};
    const added = gpuVariables(launch.gpuBinds, { ...environmentOf({ config }), ...env });
    const { file, others } = splitEnvironment({ ...env, ...added });
    await attemptDirectory.writeFile('environment', file, 0o600);
    // Any user in the container may write to work/. The private parent directory keeps host users
    // out.
    await attemptDirectory.chmod('', 0o700);
    if (process.getuid?.() === 0) await giveWorkTo(attemptDirectory, 0);
    await attemptDirectory.chmod('work', 0o777);
    const hasSocket = await engine.hasSocket();
    const request = hasSocket ? launch : withShellVariables(launch, others);
    const created = await this.#creator.create(
      engine,
      { ...request, image, env: { ...env, ...added } },
      hasSocket ? others : {},
    );
    const { name } = created;
    const place = { directory, name, bootId: this.#bootId };
    const attach = ['start', '--attach', ...(stdin ? ['--interactive'] : [])];
    // The stream of a container with a terminal has no frames.
    const mayUseCopier = launch.isService && !stdin && !launch.container?.tty;
    const hasCopier = mayUseCopier && (await this.#attachCopier(engine, place));
    const client = hasCopier ? undefined : startClient(engine, place, attach, stdin);
    const attempt: Attempt = {
      key,
      directory,
      record: {
        client: client?.identity ?? noClient(this.#bootId),
        startedAt: this.#options.clock.wallNow(),
        outputBytes,
        ...persistentOptionsOf(launch),
        ...(memoryBytes !== undefined && { memoryBytes }),
        stdin,
        ...created,
      },
      pid: 0,
      usage: {},
      leaseRenewal: Promise.resolve(),
      stdin: client?.child.stdin ?? null,
      launched: Promise.withResolvers<void>(),
    };
    client?.child.once('exit', () => attempt.wake?.());
    try {
      await writeRecord(attempt);
      if (launch.leased) {
        await writeLease(directory, leaseEnd(launch.leaseMs ?? firstLeaseMs));
        this.#guardLease(engine, attempt);
      }
    } catch (error) {
      // The container is already starting, so a rejection would leave it running without supervision.
      attempt.interruptReason = `the node could not record it: ${toMusterError(error).message}`;
    }
    this.#attempts.set(basename(directory), attempt);
    const started = hasCopier ? engine.start(name) : Promise.resolve();
    // Neither step rejects.
    void started
      .catch((error: unknown) => (attempt.startError = toMusterError(error).details ?? ''))
      .then(() => this.#watch(attempt, 0));
  }

  /** Resolves with false if the container needs a client instead. */
  async #attachCopier(
    engine: Engine,
    place: { directory: string; name: string },
  ): Promise<boolean> {
    const { clock } = this.#options;
    const copier = this.#options.copier();
    if (copier === undefined || !(await engine.hasSocket())) return false;
    const wake = () => this.#attempts.get(basename(place.directory))?.wake?.();
    return await succeeds(attachCopier({ engine, copier, clock }, place, wake));
  }

  /**
   * Starts a process that kills the container when its lease expires, even if the daemon is dead.
   */
  #guardLease(engine: Engine, { directory, record }: Attempt): void {
    engine.detachShell(leaseGuard, [directory, engine.program, record.name]);
  }

  /** The engine creates the cgroup only when the container starts. */
  async #showGroupToGuard({ directory, pid }: Attempt): Promise<void> {
    using files = Directory.open(directory);
    if (pid !== 0 && files.stat('lease') && !files.stat('leased-group'))
      await writeLeasedGroup(directory, freezerOf(pid));
  }

  async adopt(key: AttemptKey, directory: string): Promise<'running' | 'unknown'> {
    const record = await readRecord(directory);
    if (record === undefined) {
      const { engine } = this.#host;
      await engine?.remove(nameOf(directory)).catch(() => undefined);
      if (engine)
        await killContainers(engine, nameOf(directory) + keptInfix).catch(() => undefined);
      await this.#options.volumes.close([], directory);
      return 'unknown';
    }
    const launched = Promise.withResolvers<void>();
    const fresh = { pid: 0, usage: {}, leaseRenewal: Promise.resolve() };
    const attempt: Attempt = { key, directory, record, stdin: null, launched, ...fresh };
    this.#options.volumes.adopt(record.volumes ?? [], basename(directory), record.writable);
    this.#options.volumes.mounted.adopt(directory);
    this.#options.volumes.layers.adopt(record.layer, basename(directory));
    if (record.stdin) attempt.interruptReason = stdinDisconnected;
    this.#attempts.set(basename(directory), attempt);
    const ageMs = Math.max(0, this.#options.clock.wallNow() - record.startedAt);
    setImmediate(() => void this.#watch(attempt, ageMs));
    return 'running';
  }

  /** Monitors an attempt from the start of its client until it exits. Never rejects. */
  async #watch(attempt: Attempt, ageMs: number): Promise<void> {
    const { clock, log } = this.#options;
    const { key } = attempt;
    const logs = new LogWatch(attempt.directory);
    const isCopying = () => isAttached(attempt.directory, attempt.record.client, this.#bootId);
    try {
      let state = await this.#inspectWithRetry(attempt);
      // Back off, because frequent polling would delay the start on a busy machine.
      for (
        let delayMs = firstStartPollMs;
        state?.Status === 'created' && isClient(attempt.record.client) && isCopying();
        delayMs *= 1.5
      ) {
        await pause(clock, delayMs);
        state = await this.#inspectWithRetry(attempt);
      }
      if (this.#isReleased(attempt)) return;
      const { startedAt } = attempt.record;
      if (state?.Pid) this.#connect(attempt.record, state.Pid);
      if (state && state.Status !== 'created') this.#events?.started(key, startedAt, ageMs);
      attempt.pid = state?.Pid ?? 0;
      if (attempt.pid !== 0) attempt.readUsage = usageReaderOf(attempt.pid);
      attempt.launched.resolve();
      await this.#showGroupToGuard(attempt).catch((error: unknown) => {
        attempt.interruptReason ??= `the node could not record it: ${toMusterError(error).message}`;
      });
      if (attempt.interruptReason !== undefined) await this.signal(key, 'SIGKILL');
      do {
        // The stream of a container that has not started stays open, unlike a client.
        const mayEnd = isClient(attempt.record.client) || isLive(state);
        const endMs = mayEnd ? Number.POSITIVE_INFINITY : clock.now() + flushMsMax;
        while (isCopying() && clock.now() < endMs) {
          await this.#nextPoll(attempt);
          if (this.#isReleased(attempt)) return;
          if (await logs.poll(attempt.record))
            await this.#enforceOutputLimit(attempt).catch((error: unknown) =>
              log.error('attempt polling failed', { problem: String(error) }),
            );
          if (!attempt.record.isService) measure(attempt);
        }
        state = await this.#inspectWithRetry(attempt);
        if (this.#isReleased(attempt)) return;
      } while (await this.#reattach(attempt, state));
      const exit = withArchitectureHint(await this.#settle(attempt, state), attempt.record);
      if (this.#isReleased(attempt)) return;
      const { directory, record } = attempt;
      this.#attempts.delete(basename(directory));
      this.#events?.exited(key, withWrites(exit, directory, record, record.client.bootId));
    } catch (error) {
      log.error('container monitoring failed', {
        name: attempt.record.name,
        problem: String(error),
      });
    }
  }

  /** Resolves early if the client or the stream that this process has started ends. */
  #nextPoll(attempt: Attempt): Promise<void> {
    const intervalMs = attempt.record.isService ? servicePollMs : pollMs;
    const poll =
      this.#polls.get(intervalMs) ??
      pause(this.#options.clock, intervalMs).then(() => this.#polls.delete(intervalMs));
    this.#polls.set(intervalMs, poll);
    const { promise, resolve } = Promise.withResolvers<void>();
    attempt.wake = resolve;
    void poll.then(() => resolve());
    return promise;
  }

  /**
   * Returns the container's state, retrying while the engine is unavailable. Null if the container
   * does not exist, or if the engine is unavailable and the init process has exited.
   */
  async #inspectWithRetry(attempt: Attempt): Promise<ContainerState | null> {
    const { name, client } = attempt.record;
    for (;;) {
      try {
        const engine = this.#host.engine ?? noEngine();
        return (await engine.inspect('container', name))?.State ?? null;
      } catch {
        const isGone = attempt.pid !== 0 && readProcessStat(attempt.pid) === undefined;
        if (isGone || client.bootId !== this.#bootId || this.#isReleased(attempt)) return null;
        await pause(this.#options.clock, pollMs);
      }
    }
  }

  /**
   * Attaches again if the container outlived its stream, which ends when the engine restarts or a client
   * cannot write a log. Output written in between is lost. Returns whether monitoring should continue.
   */
  async #reattach(attempt: Attempt, state: ContainerState | null): Promise<boolean> {
    const { record } = attempt;
    if (!isLive(state)) return false;
    if (record.stdin) attempt.interruptReason ??= stdinDisconnected;
    // The output of a batch task is its result, and must not have a gap.
    if (!record.isService)
      attempt.interruptReason ??=
        'output was lost, because the engine restarted or the disk was full';
    if (attempt.isKilled || attempt.interruptReason !== undefined) return false;
    // Docker and Podman cannot attach to a paused container.
    if (state?.Status === 'running') await this.#attachIfWritable(attempt);
    await pause(this.#options.clock, pollMs);
    return !this.#isReleased(attempt);
  }

  async #attachIfWritable(attempt: Attempt): Promise<void> {
    const { record, directory } = attempt;
    const engine = this.#host.engine ?? noEngine();
    let client: ProcessIdentity | undefined;
    try {
      // Unlike a short line in a log, this needs a new block, and so shows whether the disk has room.
      await writeRecord(attempt);
      await markGap(directory, gapLine(attempt.outputLoss ?? 'detached'));
      const place = { directory, name: record.name, bootId: this.#bootId };
      const attach = ['attach', '--no-stdin', '--sig-proxy=false'];
      // The record stays valid, so nothing can fail after the copier has the stream.
      if (isClient(record.client) || !(await this.#attachCopier(engine, place))) {
        client = startClient(engine, place, attach, false).identity;
        await writeRecord({ directory, record: { ...record, client } });
        attempt.record = { ...record, client };
      }
      attempt.outputLoss = undefined;
    } catch (error) {
      // The next daemon would not know this client, and would start a second one.
      if (client?.pid) sendSignal(-client.pid, 'SIGKILL');
      attempt.outputLoss = outputLossOf(error);
    }
  }

  /**
   * Connects the container to its linked services and forwards its ports. Muster does not use the
   * engine's port publishing, because published ports are open to every local process.
   */
  #connect({ links, ports = [], address = loopbackTarget }: ContainerRecord, pid: number): void {
    const { networks } = this.#options;
    if (links) networks.link(pid, links);
    for (const { host, container } of ports) networks.mapPort(host, pid, container, address);
  }

  /** Whether the driver has stopped and left the attempt for the next daemon to adopt. */
  #isReleased({ directory }: Attempt): boolean {
    return !this.#attempts.has(basename(directory));
  }

  async #enforceOutputLimit(attempt: Attempt): Promise<void> {
    const { outputBytes } = attempt.record;
    if (attempt.killReason !== undefined) return;
    if (attempt.record.isService && (await discardOldestOutput(attempt.directory, outputBytes)))
      return;
    attempt.killReason = outputReason(outputBytes);
    void this.signal(attempt.key, 'SIGKILL').catch(() => {
      // The next poll tries again.
      attempt.killReason = undefined;
    });
  }

  async #settle(attempt: Attempt, state: ContainerState | null): Promise<DriverExit> {
    const { directory, record } = attempt;
    using files = Directory.open(directory);
    const isLeaseExpired = files.stat('expired') !== undefined;
    await files.remove('lease');
    const { workdir } = record;
    if (workdir && state && state.Status !== 'created' && this.#host.engine)
      await this.#keepWorkdir(attempt).catch((error: unknown) => {
        attempt.killReason ??= `the files in ${workdir} could not be saved: ${errorText(redactHostPaths(error))}`;
      });
    const removed = this.#removeWithRetry(record);
    if (state !== null) await removed;
    await removeSecrets(record.secretsDirectory);
    await this.#options.volumes.close(record.volumes ?? [], directory);
    // This is safe because no other user had files in this directory.
    await reclaimWork(files, record.isService);
    for (const stream of ['stdout', 'stderr'] as const) {
      const isTooLong = logBytes(files, stream) > record.outputBytes && !record.isService;
      if (isTooLong) await files.truncate(stream, record.outputBytes);
    }
    const isOver = state !== null && !['running', 'created', 'paused'].includes(state.Status);
    const isKnown = isOver && (await this.#exitedByItself(attempt, state));
    const neverRan = state?.Status === 'created' || (state?.Error ?? '') !== '';
    const interruptReason =
      attempt.interruptReason ?? (isKnown || neverRan ? undefined : 'the container was lost');
    const { killReason } = attempt;
    return exitReport({
      record: {
        isolationLevel: 'container',
        ...(record.memoryBytes !== undefined && { memoryBytes: record.memoryBytes }),
      },
      report: {
        status: state?.ExitCode ?? 0,
        failed: neverRan,
        leaseEnded: isLeaseExpired,
        terminated: false,
        childrenCpuMs: undefined,
      },
      ...(killReason !== undefined && { killReason }),
      ...(interruptReason !== undefined && { interruptReason }),
      ...(neverRan && { startError: state?.Error || (attempt.startError ?? '') }),
      isOutputLost: false,
      oomKills: state?.OOMKilled ? 1 : 0,
      forksRefused: 0,
      startedAt: record.startedAt,
      endedAt: Math.max(record.startedAt, this.#options.clock.wallNow()),
      usage: attempt.usage,
    });
  }

  async #exitedByItself(
    { directory, record }: Attempt,
    { ExitCode }: ContainerState,
  ): Promise<boolean> {
    if (isClient(record.client) && (await readClientStatus(directory)) !== ExitCode) return false;
    const seen = this.#host.engine?.hasRecordedExit(record.name, this.#options.clock.wallNow());
    return (await seen?.catch(() => false)) ?? false;
  }

  /**
   * Removes the container, retrying while the engine is unavailable. If the driver stops first, the
   * next start removes it. A container with a layer is only killed.
   */
  async #removeWithRetry({ name, layer }: ContainerRecord): Promise<void> {
    while (!this.#isStopped) {
      try {
        const engine = this.#host.engine ?? noEngine();
        await (layer ? killContainers(engine, name) : engine.remove(name));
        return;
      } catch {
        await pause(this.#options.clock, pollMs);
      }
    }
  }

  stdin(key: AttemptKey): Promise<Writable> {
    const stdin = this.#find(key)?.stdin;
    if (stdin) return Promise.resolve(stdin);
    return Promise.reject(
      new MusterError('CONFLICT', 'the standard input of this attempt is not a stream'),
    );
  }

  async signal(key: AttemptKey, signal: string): Promise<void> {
    const attempt = this.#find(key);
    if (attempt && signal === 'SIGKILL') attempt.isKilled = true;
    await attempt?.launched.promise;
    if (!attempt || this.#isStopped) return;
    const { name, terminal, stopSignal = 'SIGTERM', isService } = attempt.record;
    const signalName = (signal === 'SIGTERM' ? stopSignal : signal).slice(3);
    const { clock, log } = this.#options;
    const warn = (error: unknown) => {
      log.warn('cannot signal the processes in a container', { name, problem: String(error) });
      return false;
    };
    if (
      !terminal &&
      !isService &&
      (await signalBelowWrapper(clock, attempt.pid, `SIG${signalName}`).catch(warn))
    )
      return;
    // For a terminal, signal every process in the container. The engine's `kill` signals only the
    // init process, which would keep waiting for the terminal's command.
    const kill =
      terminal && signal !== 'SIGKILL'
        ? ['exec', name, '/bin/sh', '-c', `kill -${signalName} -1`]
        : ['kill', '--signal', signalName, name];
    await this.#change(name, kill);
  }

  async setPaused(key: AttemptKey, isPaused: boolean): Promise<void> {
    const attempt = this.#find(key);
    await attempt?.launched.promise;
    if (!attempt || this.#isStopped) return;
    const { name } = attempt.record;
    const { clock } = this.#options;
    const [command, goal] = isPaused ? ['pause', 'paused'] : ['unpause', 'running'];
    const deadlineMs = clock.now() + pauseRetryMs;
    while (!this.#isReleased(attempt)) {
      try {
        return await this.#change(name, [command, name], goal);
      } catch (error) {
        if (clock.now() > deadlineMs) throw error;
      }
      await pause(clock, pollMs);
    }
  }

  /** Runs a command of the engine. It may fail only if the container has exited or has the status `goal`. */
  async #change(name: string, command: readonly string[], goal?: string): Promise<void> {
    const engine = this.#host.engine ?? noEngine();
    try {
      await engine.request(command);
    } catch (error) {
      const status = (await engine.inspect('container', name))?.State.Status;
      if ((status === 'running' || status === 'paused') && status !== goal) throw error;
    }
  }

  async renewLease(key: AttemptKey, remainingMs: number): Promise<void> {
    const attempt = this.#find(key);
    if (!attempt) return;
    const endsAt = leaseEnd(remainingMs);
    const renewed = attempt.leaseRenewal.then(() => writeLease(attempt.directory, endsAt));
    attempt.leaseRenewal = renewed.catch(() => undefined);
    await renewed;
  }

  async #keepWorkdir({ directory, record }: Attempt): Promise<void> {
    const { engine } = this.#host;
    const { workdir } = record;
    using _ = await this.#workdirLocks.take(directory);
    if (engine && workdir) await keepWorkdirChanges(engine, { ...record, workdir }, directory);
  }

  /** See `EngineFiles`. */
  async hasUnsavedData(directory: string): Promise<boolean> {
    const { name, workdir } = this.#attempts.get(basename(directory))?.record ?? {};
    const { engine } = this.#host;
    return Boolean(engine && name && workdir && (await hasWorkdirData(engine, { name, workdir })));
  }

  /** See `EngineFiles`. */
  async saveFiles(directory: string): Promise<void> {
    const attempt = this.#attempts.get(basename(directory));
    if (attempt) await this.#keepWorkdir(attempt);
  }

  /** Removes the engine's container that holds the files of a `Launch.containerId`. */
  freeLayer(layer: string) {
    return freeContainer(this.#host.engine, layer);
  }

  usage(key: AttemptKey): Promise<Usage> {
    const attempt = this.#find(key);
    if (attempt) measure(attempt);
    return Promise.resolve(attempt?.usage ?? {});
  }

  load(key: AttemptKey): Promise<DriverLoad> {
    const attempt = this.#find(key);
    const outputLoss =
      attempt && (attempt.outputLoss ?? this.#options.copier()?.lossOf(attempt.record.name));
    const { volumes, clock } = this.#options;
    const mountProblems = volumes.mounted.problemsOf(`${key.taskId}.${key.attempt}`, clock.now());
    const { cpuMs, memoryBytes } = attempt ? measure(attempt) : {};
    return Promise.resolve({
      ...(cpuMs !== undefined && { cpuMs }),
      ...(memoryBytes !== undefined && { memoryBytes }),
      ...(outputLoss && { outputLoss }),
      ...mountProblems,
    });
  }

  async imageCheck(key: AttemptKey): ReturnType<Driver['imageCheck']> {
    const attempt = this.#find(key);
    if (!attempt) throw new MusterError('NOT_FOUND', 'this attempt is not running on this node');
    return attempt.record.imageCheck ?? null;
  }

  async check(...requested: Parameters<Driver['check']>): Promise<string | null> {
    const [key, command, timeoutMs] = requested;
    const { engine } = this.#host;
    try {
      const attempt = this.#find(key);
      if (attempt && engine && (await engine.hasSocket())) {
        await fillToolboxFor(attempt.directory, command);
        const args = withSecretsOf(attempt.record, command);
        return await engine.check(attempt.record.name, args, timeoutMs, this.#options.clock);
      }
      return await runCommand(await this.enter(key, command, 'check'), timeoutMs);
    } catch (error) {
      return errorText(error);
    }
  }

  async enter(
    key: AttemptKey,
    command: readonly string[],
    mode: EntryMode = 'terminal',
    { user, workdir, env }: ExecSettings = {},
  ): Promise<TerminalCommand> {
    const attempt = this.#find(key);
    if (!attempt) throw new MusterError('NOT_FOUND', 'this attempt is not running on this node');
    const { record, pid } = attempt;
    await fillToolboxFor(attempt.directory, command);
    const isMainCommand = command.length === 0 && record.terminal === true;
    const requested = command.length === 0 ? ['sh'] : command;
    const plain = isMainCommand ? await readTerminalCommand(pid, this.#options.clock) : requested;
    const args = withSecretsOf(record, plain);
    const { program } = this.#host.engine ?? noEngine();
    if (user !== undefined && record.hasFixedUser) {
      throw new MusterError(
        'PERMISSION_DENIED',
        `cannot run as ${user}, because the container mounts a shared directory`,
        {
          suggestion: 'omit --user',
        },
      );
    }
    const flags = [
      ...(mode === 'terminal' ? ['--tty'] : []),
      ...(user === undefined ? [] : [`--user=${user}`]),
      ...(workdir === undefined ? [] : [`--workdir=${workdir}`]),
      ...(env ? ['--env-file=/dev/fd/3'] : []),
    ];
    const client = env ? ['sh', '-c', reopenableTextScript, 'sh', program] : [program];
    return {
      argv: ['/usr/bin/env', ...client, 'exec', '--interactive', ...flags, record.name, ...args],
      ...(env && { descriptors: [{ kind: 'text', text: env.join('\n') }] }),
      env: Object.fromEntries(
        Object.entries(this.#options.env).flatMap(([name, value]) =>
          value === undefined ? [] : [[name, value]],
        ),
      ),
      directory: '/',
      ...(isMainCommand && { isMainCommand }),
    };
  }

  async commandPid(key: AttemptKey): Promise<number | undefined> {
    return this.#find(key)?.pid;
  }

  async pidsOf(name: string): Promise<readonly number[]> {
    const found = this.#attempts
      .values()
      .find(({ key }) => `${key.taskId}.${key.attempt}` === name);
    return found?.pid ? [found.pid] : [];
  }

  ownerOf(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  /** See `NetworkContainers`. */
  async startNetworkContainer(launch: Launch, address: string) {
    const { engine } = this.#host;
    if (!isAtLeast(launch.isolationLevel, 'container') || engine?.program !== 'docker')
      return undefined;
    const name = `${nameOf(launch.directory)}-network`;
    const place = {
      name,
      node: this.#options.directory,
      shimOptions: this.#host.shimOptions(launch),
    };
    try {
      return { name, ...(await startNetworkContainer(engine, place, launch, address)) };
    } catch (error) {
      await this.removeNetworkContainer(name, launch.project);
      throw error;
    }
  }

  /** If the engine is unavailable, its next start removes the container as an orphan. */
  async removeNetworkContainer(name: string, network: Launch['project']): Promise<void> {
    const { engine } = this.#host;
    await engine?.remove(name).catch(() => undefined);
    // Docker keeps a network that has other members.
    for (const bridge of network ? bridgesOf(this.#options.directory, network) : [])
      await engine?.request(['network', 'rm', bridge]).catch(() => undefined);
  }

  /** Whether this driver manages the attempt. */
  has(key: AttemptKey): boolean {
    return this.#find(key) !== undefined;
  }

  #find({ taskId, attempt }: AttemptKey): Attempt | undefined {
    return [...this.#attempts.values()].find(
      ({ key }) => key.taskId === taskId && key.attempt === attempt,
    );
  }
}

/** Loading the secret variables needs the image's shell, so a command of the toolbox runs without them. */
function withSecretsOf(
  { secretsDirectory }: ContainerRecord,
  command: readonly string[],
): readonly string[] {
  const hasSecrets = secretsDirectory !== undefined && command[0] !== toolboxLoader;
  return hasSecrets ? withSecretVariables(command) : command;
}

function capabilitiesOf(
  { isUsable, hasFailed, problem }: EngineStatus,
  { engine, kernel, lacksNetwork }: EngineHost,
): DriverCapabilities {
  const noQuota = 'Docker reports that the kernel has no CFS quota';
  return {
    driver: 'container',
    isolationLevels: isUsable ? engineTraits.levels : [],
    ownUid: true,
    limits: 'cgroup-v1',
    ...(hasFailed && { fault: `container: ${problem}` }),
    ...(engine?.program === 'docker' && { hasEngineNetworks: true }),
    ...(lacksNetwork && { lacksEngineEgress: true }),
    limitations: [
      ...(problem === undefined ? [] : [{ topic: 'container', reason: problem } as const]),
      ...(kernel.cpusWithoutQuota ? [{ topic: 'cpu quota', reason: noQuota } as const] : []),
    ],
  };
}

function noEngine(): never {
  throw new MusterError('UNAVAILABLE', 'no container engine is available on this node');
}

/**
 * Adds a reason to a failed exit if the image is for another architecture, because the error that
 * the container itself reports is obscure.
 */
function withArchitectureHint(exit: DriverExit, { madeFor }: ContainerRecord): DriverExit {
  if (madeFor === undefined || exit.exitCode === 0 || exit.reason !== undefined) return exit;
  return { ...exit, reason: `image is for ${madeFor}, but this node is ${process.arch}` };
}

function isLive(state: ContainerState | null): boolean {
  return state?.Status === 'running' || state?.Status === 'paused';
}

/**
 * Samples usage. The cgroup disappears when the container exits, so the last sample is the final
 * value.
 */
function measure(attempt: Attempt): ReturnType<UsageReader> {
  const sample = attempt.readUsage?.() ?? {};
  const { cpuMs, memoryPeakBytes, anonBytes = 0 } = sample;
  if (cpuMs !== undefined) attempt.usage = { ...attempt.usage, cpu_ms: Math.round(cpuMs) };
  if (memoryPeakBytes !== undefined) {
    attempt.usage = { ...attempt.usage, memory_peak_bytes: memoryPeakBytes };
  }
  if (anonBytes > (attempt.usage.anon_peak_bytes ?? 0))
    attempt.usage = { ...attempt.usage, anon_peak_bytes: anonBytes };
  return sample;
}
