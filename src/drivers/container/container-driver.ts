import { createHash } from 'node:crypto';
import { existsSync, statSync, truncateSync } from 'node:fs';
import {
  chmod,
  lstat,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { usageOfGroupOf } from '../../lib/linux/cgroups.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import {
  isAlive,
  type ProcessIdentity,
  readBootId,
  readProcessStat,
} from '../../lib/system/process-table.ts';
import { removeTree } from '../../lib/system/remove-tree.ts';
import { forgetOldest } from '../../tasks/files/oldest-output.ts';
import type { Usage } from '../../tasks/model/outcome.ts';
import { isForMachine, stopSignalOf } from '../images/model/documents.ts';
import type { OwnNetworks } from '../network/network-namespaces.ts';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  DriverEvents,
  DriverExit,
  DriverLoad,
  HeldImage,
  Launch,
} from '../ports.ts';
import { commandBeside, type LaunchRecord } from '../process/launch-script.ts';
import { leaseEnd, writeLease } from '../process/runner.ts';
import { removeSecrets, writeSecrets } from '../process/secret-files.ts';
import { exitReport, outputReason } from '../process/settle-attempt.ts';
import { giveFiles, openFiles, type VolumeDirectories } from '../process/volumes.ts';
import type { TerminalCommand } from '../pty/ports.ts';
import { runCommand } from '../pty/run-command.ts';
import { startClient, statusHeard } from './container-client.ts';
import {
  createArguments,
  directoryLabel,
  environmentFile,
  readerId,
  withVariables,
} from './create-arguments.ts';
import type { ContainerState, Engine } from './engine.ts';
import { EngineHost, type EngineHostDeps, type EngineStatus } from './engine-host.ts';
import { noImage } from './engine-images.ts';
import leaseGuard from './lease-guard.sh' with { type: 'text' };

export const containerLevel = 3;
/** How often it is looked how attempts are. */
const lookMs = 500;
const firstStartLookMs = 200;
const execLookMs = 50;
const execLooksMax = 200;
const firstLeaseMs = 30_000;
const cutOff = 'its standard input was cut off by a restart';

interface ContainerDriverOptions extends EngineHostDeps {
  /** Those of the sandbox, too: a program finds its files wherever it runs. */
  readonly volumes: VolumeDirectories;
  /** Leads to the ports of containers, and has services opened in their networks. */
  readonly networks: OwnNetworks;
}

/** What of a launch counts for as long as the container runs. */
function lastingOf({
  losesOldest,
  links,
  ports,
  terminal,
}: Launch): Pick<ContainerRecord, 'losesOldest' | 'links' | 'ports' | 'terminal'> {
  return {
    ...(ports && { ports }),
    ...(losesOldest && { losesOldest }),
    ...(links && { links }),
    ...(terminal && { terminal }),
  };
}

/** What a later daemon has to know of an attempt; `container.json` in its folder. */
interface ContainerRecord
  extends Pick<
    LaunchRecord,
    | 'stdin'
    | 'terminal'
    | 'outputBytes'
    | 'losesOldest'
    | 'memoryBytes'
    | 'secretsFolder'
    | 'stopSignal'
  > {
  readonly name: string;
  /** Who copies its output, and goes on without the daemon. */
  readonly client: ProcessIdentity;
  readonly startedAt: number;
  readonly links?: Readonly<Record<string, number>>;
  readonly ports?: Launch['ports'];
  /** Another kind of processor: some machines can run that all the same. */
  readonly madeFor?: string;
  /** Names of volumes. */
  readonly volumes?: readonly string[];
}

interface Attempt {
  readonly key: AttemptKey;
  readonly directory: string;
  record: ContainerRecord;
  readonly stdin: Writable | null;
  /** Resolves when its container runs, or never will. */
  readonly begun: PromiseWithResolvers<void>;
  /** Of its first process; 0: none yet. */
  pid: number;
  /** As it was seen last. */
  usage: Usage;
  /** One renewal of its lease after the other. */
  renewing: Promise<void>;
  /** It was told to end at once: an engine that was away has not heard it. */
  isKilled?: boolean;
  endedBecause?: string;
  interruptedBecause?: string;
}

/**
 * Runs images by the Docker or Podman of this machine. The engine keeps the container, and a client
 * of its own copies the output into the attempt's folder: both go on while there is no daemon.
 */
export class ContainerDriver implements Driver {
  readonly name = 'container';
  readonly #options: ContainerDriverOptions;
  readonly #attempts = new Map<string, Attempt>();
  readonly #host: EngineHost;
  #events: DriverEvents | null = null;
  #bootId = '';
  #isStopped = false;

  constructor(options: ContainerDriverOptions) {
    this.#options = options;
    this.#host = new EngineHost(options);
  }

  async start(events: DriverEvents): Promise<DriverCapabilities> {
    this.#events = events;
    this.#isStopped = false;
    this.#bootId = await readBootId();
    // Others could neither read nor delete what a container leaves.
    if (process.getuid?.() !== 0) return capabilitiesOf({ isThere: false, problem: undefined });
    return capabilitiesOf(await this.#host.start((now) => events.changed?.(capabilitiesOf(now))));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#host.stop();
    for (const { begun } of this.#attempts.values()) begun.resolve();
    this.#attempts.clear();
  }

  async bring(...image: Parameters<Driver['bring']>): Promise<string> {
    return await (this.#host.images ?? noEngine()).bring(...image);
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
    const home = launch.mounts && { HOME: '/work' };
    await writeFile(join(directory, 'environment'), environmentFile({ ...home, ...env }), {
      mode: 0o600,
    });
    // Whoever runs in the container writes there; nobody else gets through the folder above.
    await chmod(directory, 0o700);
    await chmod(join(directory, 'work'), 0o777);
    const made = await this.#create(engine, { ...launch, image });
    const { name } = made;
    const place = { directory, name, bootId: this.#bootId };
    const attach = ['start', '--attach', ...(stdin ? ['--interactive'] : [])];
    const client = startClient(engine, place, attach, stdin);
    const attempt: Attempt = {
      key,
      directory,
      record: {
        client: client.identity,
        startedAt: this.#options.clock.wallNow(),
        outputBytes,
        ...lastingOf(launch),
        ...(memoryBytes !== undefined && { memoryBytes }),
        stdin,
        ...made,
      },
      pid: 0,
      usage: {},
      renewing: Promise.resolve(),
      stdin: client.stdin,
      begun: Promise.withResolvers<void>(),
    };
    await writeRecord(attempt);
    if (launch.leased) {
      await writeLease(directory, leaseEnd(launch.leaseMs ?? firstLeaseMs));
      this.#guardLease(engine, attempt);
    }
    this.#attempts.set(basename(directory), attempt);
    void this.#watch(attempt, 0);
  }

  /** Makes the container, and all that it is shown; or nothing of it is left. */
  async #create(
    engine: Engine,
    launch: Launch & { readonly image: string },
  ): Promise<
    Pick<ContainerRecord, 'name' | 'secretsFolder' | 'volumes' | 'stopSignal' | 'madeFor'>
  > {
    const { directory, image, secrets, volumes = {} } = launch;
    const { Architecture: architecture, Config: config } =
      (await engine.inspect('image', image)) ?? noImage(image);
    const name = nameOf(directory);
    const { volumes: directories } = this.#options;
    const user = basename(directory);
    const caches = directories.claimCaches(launch.caches, user);
    const volumeNames = [...Object.values(volumes), ...Object.values(caches)];
    try {
      await directories.open(volumeNames, user, undefined);
    } catch (error) {
      await directories.close(volumeNames, user);
      throw error;
    }
    const secretsFolder = secrets && (await writeSecrets(launch, undefined));
    try {
      for (const [path, volume] of Object.entries(volumes)) {
        await fillVolume(engine, image, path, directories.filesOf(volume));
      }
      if (launch.mounts) await directories.open(volumeNames, user, readerId);
      // The engine would make these places with an owner that this user may not delete.
      for (const path of Object.keys(caches)) {
        await mkdir(join(directory, path.slice(1)), { recursive: true });
      }
      // Each image runs its programs as somebody else.
      for (const cache of Object.values(caches)) await openFiles(directories.filesOf(cache));
      const mounts = Object.entries({ ...volumes, ...caches }).map(([path, volume]) => {
        return [directories.filesOf(volume), path] as const;
      });
      const place = {
        name,
        engine: engine.program,
        networkName: this.#host.networkName,
        mounts,
        deviceGroups: await groupsOf(launch.devices),
        ...(secretsFolder !== undefined && { secretsFolder }),
      };
      await engine.request(createArguments(launch, place, config));
    } catch (error) {
      await directories.close(volumeNames, user);
      await removeSecrets(secretsFolder);
      throw error;
    }
    return {
      name,
      volumes: volumeNames,
      stopSignal: stopSignalOf(config.StopSignal),
      ...(!isForMachine({ architecture }, process.arch) && { madeFor: architecture }),
      ...(secretsFolder !== undefined && { secretsFolder }),
    };
  }

  /** Ends the container when its lease is over, also without a daemon. */
  #guardLease(engine: Engine, { directory, record }: Attempt): void {
    engine.detachShell(leaseGuard, [directory, engine.program, record.name]);
  }

  async adopt(key: AttemptKey, directory: string): Promise<'running' | 'unknown'> {
    const text = await readFile(join(directory, 'container.json'), 'utf8').catch(() => '');
    if (text === '') {
      await this.#host.engine?.remove(nameOf(directory)).catch(() => undefined);
      return 'unknown';
    }
    // Written by `launch`, in a folder that belongs to this daemon.
    const record = JSON.parse(text) as ContainerRecord;
    const begun = Promise.withResolvers<void>();
    const fresh = { pid: 0, usage: {}, renewing: Promise.resolve() };
    const attempt: Attempt = { key, directory, record, stdin: null, begun, ...fresh };
    this.#options.volumes.adopt(record.volumes ?? [], basename(directory));
    if (record.stdin) attempt.interruptedBecause = cutOff;
    this.#attempts.set(basename(directory), attempt);
    const ageMs = Math.max(0, this.#options.clock.wallNow() - record.startedAt);
    setImmediate(() => void this.#watch(attempt, ageMs));
    return 'running';
  }

  /** From the start of its client to the end of it. Never rejects. */
  async #watch(attempt: Attempt, ageMs: number): Promise<void> {
    const { clock, log } = this.#options;
    const { key } = attempt;
    const isCopying = () => isAlive(attempt.record.client, this.#bootId);
    try {
      let state = await this.#stateOnceThere(attempt);
      // On a busy machine, questions would only keep it from its start.
      for (
        let restMs = firstStartLookMs;
        state?.Status === 'created' && isCopying();
        restMs *= 1.5
      ) {
        await pause(clock, restMs);
        state = await this.#stateOnceThere(attempt);
      }
      if (this.#hasLetGo(attempt)) return;
      const { startedAt } = attempt.record;
      if (state?.Pid) this.#connect(attempt.record, state.Pid);
      if (state && state.Status !== 'created') this.#events?.started(key, startedAt, ageMs);
      attempt.pid = state?.Pid ?? 0;
      attempt.begun.resolve();
      if (attempt.interruptedBecause !== undefined) await this.signal(key, 'SIGKILL');
      do {
        while (isCopying()) {
          await pause(clock, lookMs);
          if (this.#hasLetGo(attempt)) return;
          await this.#boundOutput(attempt);
          measure(attempt);
        }
        state = await this.#stateOnceThere(attempt);
        if (this.#hasLetGo(attempt)) return;
      } while (await this.#followAgain(attempt, state));
      const exit = withKind(await this.#settle(attempt, state), attempt.record);
      if (this.#hasLetGo(attempt)) return;
      this.#attempts.delete(basename(attempt.directory));
      this.#events?.exited(key, exit);
    } catch (error) {
      log.error('a container is in trouble', {
        name: attempt.record.name,
        problem: String(error),
      });
    }
  }

  /** Null: there is no such container, or its engine is away, and its first process is gone. */
  async #stateOnceThere(attempt: Attempt): Promise<ContainerState | null> {
    const { name, client } = attempt.record;
    for (;;) {
      try {
        const engine = this.#host.engine ?? noEngine();
        return (await engine.inspect('container', name))?.State ?? null;
      } catch {
        const isGone = attempt.pid !== 0 && readProcessStat(attempt.pid) === undefined;
        if (isGone || client.bootId !== this.#bootId || this.#hasLetGo(attempt)) return null;
        await pause(this.#options.clock, lookMs);
      }
    }
  }

  /**
   * Whether it runs on without its client, as it may while its engine restarts. Then it gets another one;
   * what it says until then is lost.
   */
  async #followAgain(attempt: Attempt, state: ContainerState | null): Promise<boolean> {
    const { record, directory } = attempt;
    if (state?.Status !== 'running' && state?.Status !== 'paused') return false;
    if (record.stdin) attempt.interruptedBecause ??= cutOff;
    if (attempt.isKilled || attempt.interruptedBecause !== undefined) return false;
    // An engine shows nothing of who is paused.
    if (state.Status === 'running') {
      const place = { directory, name: record.name, bootId: this.#bootId };
      const attach = ['attach', '--no-stdin', '--sig-proxy=false'];
      const { identity: client } = startClient(
        this.#host.engine ?? noEngine(),
        place,
        attach,
        false,
      );
      attempt.record = { ...record, client };
      await writeRecord(attempt);
    } else await pause(this.#options.clock, lookMs);
    return !this.#hasLetGo(attempt);
  }

  /** An engine would publish its ports to every program of this machine. */
  #connect({ links, ports = [] }: ContainerRecord, pid: number): void {
    const { networks } = this.#options;
    if (links) networks.link(pid, links);
    for (const { host, container } of ports) networks.lead(host, pid, container);
  }

  /** The daemon has stopped meanwhile: another one takes it up. */
  #hasLetGo({ directory }: Attempt): boolean {
    return !this.#attempts.has(basename(directory));
  }

  async #boundOutput(attempt: Attempt): Promise<void> {
    const { outputBytes } = attempt.record;
    const isTooLong = ['stdout', 'stderr'].some(
      (stream) => statSync(join(attempt.directory, stream)).size > outputBytes,
    );
    if (!isTooLong || attempt.endedBecause !== undefined) return;
    if (attempt.record.losesOldest && (await forgetOldest(attempt.directory, outputBytes))) return;
    attempt.endedBecause = outputReason(outputBytes);
    void this.signal(attempt.key, 'SIGKILL').catch(() => undefined);
  }

  async #settle(attempt: Attempt, state: ContainerState | null): Promise<DriverExit> {
    const { directory, record } = attempt;
    const isLeaseOver = existsSync(join(directory, 'expired'));
    await rm(join(directory, 'lease'), { force: true });
    const removed = this.#removeOnceThere(record.name);
    if (state !== null) await removed;
    await removeSecrets(record.secretsFolder);
    await this.#options.volumes.close(record.volumes ?? [], basename(directory));
    // Whoever it ran as: nobody else had a file there.
    await giveFiles(join(directory, 'work'), 0);
    for (const stream of ['stdout', 'stderr']) {
      const path = join(directory, stream);
      const isTooLong = statSync(path).size > record.outputBytes && !record.losesOldest;
      if (isTooLong) truncateSync(path, record.outputBytes);
    }
    const isOver = state !== null && !['running', 'created', 'paused'].includes(state.Status);
    const isKnown = isOver && (await this.#isItsOwnEnd(attempt, state));
    const neverRan = state?.Status === 'created' || (state?.Error ?? '') !== '';
    const interruptedBecause =
      attempt.interruptedBecause ?? (isKnown || neverRan ? undefined : 'its container was lost');
    const { endedBecause } = attempt;
    return exitReport({
      record: {
        isolationLevel: containerLevel,
        stdin: record.stdin,
        leased: isLeaseOver,
        outputBytes: record.outputBytes,
        ...(record.memoryBytes !== undefined && { memoryBytes: record.memoryBytes }),
        grouped: true,
      },
      report: {
        status: state?.ExitCode ?? 0,
        failed: neverRan,
        leaseEnded: isLeaseOver,
        terminated: false,
        childrenCpuMs: undefined,
      },
      ...(endedBecause !== undefined && { endedBecause }),
      ...(interruptedBecause !== undefined && { interruptedBecause }),
      ...(neverRan && { complaint: state?.Error ?? '' }),
      isUnwritten: false,
      oomKills: state?.OOMKilled ? 1 : 0,
      forksRefused: 0,
      startedAt: record.startedAt,
      endedAt: Math.max(record.startedAt, this.#options.clock.wallNow()),
      usage: attempt.usage,
    });
  }

  async #isItsOwnEnd(
    { directory, record }: Attempt,
    { ExitCode }: ContainerState,
  ): Promise<boolean> {
    if ((await statusHeard(directory)) !== ExitCode) return false;
    const seen = this.#host.engine?.hasSeenEnd(record.name, this.#options.clock.wallNow());
    return (await seen?.catch(() => false)) ?? false;
  }

  /** What is left when this driver stops before, its next start removes. */
  async #removeOnceThere(name: string): Promise<void> {
    while (!this.#isStopped) {
      try {
        await (this.#host.engine ?? noEngine()).remove(name);
        return;
      } catch {
        await pause(this.#options.clock, lookMs);
      }
    }
  }

  stdin(key: AttemptKey): Promise<Writable> {
    const stdin = this.#find(key)?.stdin;
    if (stdin) return Promise.resolve(stdin);
    return Promise.reject(new MusterError('CONFLICT', 'its standard input is not a stream'));
  }

  async signal(key: AttemptKey, signal: string): Promise<void> {
    const attempt = this.#find(key);
    if (attempt && signal === 'SIGKILL') attempt.isKilled = true;
    await attempt?.begun.promise;
    if (!attempt || this.#isStopped) return;
    const { name, terminal, stopSignal = 'SIGTERM' } = attempt.record;
    const word = (signal === 'SIGTERM' ? stopSignal : signal).slice(3);
    // An engine tells the first process only, which then waits for the one on the terminal.
    const kill =
      terminal && signal !== 'SIGKILL'
        ? ['exec', name, '/bin/sh', '-c', `kill -${word} -1`]
        : ['kill', '--signal', word, name];
    // It may have ended just now.
    await this.#host.engine?.request(kill).catch(() => undefined);
  }

  async setPaused(key: AttemptKey, isPaused: boolean): Promise<void> {
    const attempt = this.#find(key);
    await attempt?.begun.promise;
    if (!attempt || this.#isStopped) return;
    await this.#host.engine?.request([isPaused ? 'pause' : 'unpause', attempt.record.name]);
  }

  async renewLease(key: AttemptKey, remainingMs: number): Promise<void> {
    const attempt = this.#find(key);
    if (!attempt) return;
    const endsAt = leaseEnd(remainingMs);
    const renewed = attempt.renewing.then(() => writeLease(attempt.directory, endsAt));
    attempt.renewing = renewed.catch(() => undefined);
    await renewed;
  }

  async removeVolume(name: string): Promise<void> {
    await this.#options.volumes.remove(name);
  }

  async removeCache(cache: string): Promise<void> {
    await this.#options.volumes.removeCache(cache);
  }

  usage(key: AttemptKey): Promise<Usage> {
    const attempt = this.#find(key);
    if (attempt) measure(attempt);
    return Promise.resolve(attempt?.usage ?? {});
  }

  load(key: AttemptKey): Promise<DriverLoad> {
    const { pid = 0 } = this.#find(key) ?? {};
    const { cpuMs, memoryBytes } = pid === 0 ? {} : usageOfGroupOf(pid);
    return Promise.resolve({
      ...(cpuMs !== undefined && { cpuMs }),
      ...(memoryBytes !== undefined && { memoryBytes }),
    });
  }

  async check(...asked: Parameters<Driver['check']>): Promise<string | null> {
    const [key, command, timeoutMs] = asked;
    try {
      const { argv, ...more } = await this.enter(key, command);
      // There is no terminal.
      const [program, ...words] = argv;
      const plain = words.filter((word, at) => at > 3 || word !== '--tty');
      return await runCommand({ ...more, argv: [program, ...plain] }, timeoutMs);
    } catch (error) {
      return toMusterError(error).message;
    }
  }

  async enter(key: AttemptKey, command: readonly string[]): Promise<TerminalCommand> {
    const attempt = this.#find(key);
    if (!attempt) throw new MusterError('NOT_FOUND', 'this attempt does not run here');
    const { record, pid } = attempt;
    const isWhole = command.length === 0 && record.terminal === true;
    const asked = command.length === 0 ? ['sh'] : command;
    const plain = isWhole ? await commandOnceBeside(pid, this.#options.clock) : asked;
    const words = record.secretsFolder === undefined ? plain : withVariables(plain);
    const { program } = this.#host.engine ?? noEngine();
    return {
      argv: ['/usr/bin/env', program, 'exec', '--interactive', '--tty', record.name, ...words],
      env: Object.fromEntries(
        Object.entries(this.#options.env).flatMap(([name, value]) =>
          value === undefined ? [] : [[name, value]],
        ),
      ),
      directory: '/',
      ...(isWhole && { isWhole }),
    };
  }

  ownerOf(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  /** Is it an attempt of this driver? */
  has(key: AttemptKey): boolean {
    return this.#find(key) !== undefined;
  }

  #find({ taskId, attempt }: AttemptKey): Attempt | undefined {
    return [...this.#attempts.values()].find(
      ({ key }) => key.taskId === taskId && key.attempt === attempt,
    );
  }
}

/** An engine says that a container runs a moment before its first process is what it is to be. */
async function commandOnceBeside(pid: number, clock: Clock): Promise<readonly string[]> {
  for (let looks = 1; ; looks++) {
    try {
      return await commandBeside(pid);
    } catch (error) {
      if (looks === execLooksMax || readProcessStat(pid) === undefined) throw error;
    }
    await pause(clock, execLookMs);
  }
}

function capabilitiesOf({ isThere, problem }: EngineStatus): DriverCapabilities {
  return {
    driver: 'container',
    isolationLevels: isThere ? [containerLevel] : [],
    ownUid: true,
    limits: 'cgroup-v1',
    notes: problem === undefined ? [] : [`container: ${problem}`],
  };
}

async function writeRecord({ directory, record }: Attempt): Promise<void> {
  await writeFile(join(directory, 'container.json'), JSON.stringify(record), { mode: 0o600 });
}

function noEngine(): never {
  throw new MusterError('UNAVAILABLE', 'there is no container engine on this node');
}

/** A program for other processors fails with words that few understand. */
function withKind(exit: DriverExit, { madeFor }: ContainerRecord): DriverExit {
  if (madeFor === undefined || exit.exitCode === 0 || exit.reason !== undefined) return exit;
  return { ...exit, reason: `its image is made for ${madeFor}, and this is ${process.arch}` };
}

/** Its control group is gone as soon as it ends: what was seen last counts then. */
function measure(attempt: Attempt): void {
  if (attempt.pid === 0) return;
  const { cpuMs, memoryPeakBytes } = usageOfGroupOf(attempt.pid);
  if (cpuMs !== undefined) attempt.usage = { ...attempt.usage, cpu_ms: Math.round(cpuMs) };
  if (memoryPeakBytes !== undefined) {
    attempt.usage = { ...attempt.usage, memory_peak_bytes: memoryPeakBytes };
  }
}

/**
 * A new volume has what the image has there, with its owners, as by Docker: programs that are not root could
 * not write to it otherwise.
 */
async function fillVolume(
  engine: Engine,
  image: string,
  path: string,
  files: string,
): Promise<void> {
  if ((await readdir(files)).length > 0) return;
  const container = await engine.request([
    'create',
    '--label',
    `${directoryLabel}=${files}/-`,
    image,
    '-',
  ]);
  const filling = `${files}.new`;
  try {
    await removeTree(filling);
    await engine.request(['cp', '--archive', `${container}:${path}`, filling]);
    // A link would lead anywhere on this machine, and the container there.
    if (!(await lstat(filling)).isDirectory()) return;
    await removeTree(files);
    await rename(filling, files);
  } catch {
    // The image has nothing there.
    await mkdir(files, { recursive: true });
  } finally {
    await removeTree(filling);
    await engine.remove(container);
  }
}

/** Who may use these devices, besides root. */
async function groupsOf(devices: readonly string[] = []): Promise<readonly number[]> {
  const found = devices.map(async (path) => (await stat(path).catch(() => undefined))?.gid ?? 0);
  return [...new Set(await Promise.all(found))].filter((gid) => gid !== 0);
}

/** Two nodes on one machine may have the same task, one after the other. */
function nameOf(directory: string): string {
  const place = createHash('sha256').update(directory).digest('hex').slice(0, 8);
  return `muster-${basename(directory)}-${place}`;
}
