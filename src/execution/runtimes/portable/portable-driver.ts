/** The driver of Windows and macOS. It runs each attempt under a runner process, without a sandbox. */

import { hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { userInfo } from 'node:os';
import { basename, join, relative, resolve } from 'node:path';
import { Writable } from 'node:stream';
import type { Usage } from '../../../domain/tasks/outcome.ts';
import { MusterError, succeeds } from '../../../lib/errors.ts';
import { isWindows, needsLinux } from '../../../lib/operating-system.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { longRunningEnvironment, subprocessArguments } from '../../../lib/subprocess.ts';
import { readJsonLines, writeJsonLine } from '../../../lib/system/detached-processes.ts';
import { startProgram } from '../../../lib/system/programs.ts';
import type {
  AttemptKey,
  Driver,
  DriverCapabilities,
  DriverEvents,
  DriverExit,
  DriverLoad,
  Launch,
} from '../../ports.ts';
import {
  type AttemptSignal,
  type Claim,
  claimFile,
  exitFile,
  type Request,
  type Response,
} from './model/protocol.ts';
import { ProcessGroup } from './process-group.ts';

/** The lease of an attempt whose launch specifies none. */
const defaultLeaseMs = 30_000;

export interface PortableDriverOptions {
  readonly attemptsDirectory: string;
  readonly clock: Clock;
  /** The daemon's environment. Tasks on Windows inherit the system's variables from it. */
  readonly env: Readonly<Record<string, string | undefined>>;
}

export class PortableDriver implements Driver {
  readonly name = 'exec';
  readonly #options: PortableDriverOptions;
  /** By attempt name. Null while the runner is starting. */
  readonly #attempts = new Map<string, Connection | null>();
  /** Launches in progress. A signal, pause or renewal waits for its launch, so that it is not lost. */
  readonly #launches = new Map<string, Promise<unknown>>();
  #events: DriverEvents | null = null;

  constructor(options: PortableDriverOptions) {
    this.#options = options;
  }

  async start(events: DriverEvents): Promise<DriverCapabilities> {
    await mkdir(join(this.#options.attemptsDirectory, 'sockets'), { recursive: true, mode: 0o700 });
    this.#events = events;
    const limitations = [
      { topic: 'sandbox', reason: 'Muster has none for Windows or macOS' },
    ] as const;
    return {
      driver: this.name,
      isolationLevels: ['none'],
      ownUid: false,
      limits: 'none',
      limitations,
    };
  }

  async stop(): Promise<void> {
    this.#events = null;
    for (const connection of this.#attempts.values()) connection?.close();
    this.#attempts.clear();
  }

  async launch(launch: Launch): Promise<void> {
    const name = nameOf(launch.key);
    if (this.#launches.has(name)) throw alreadyLaunched(launch.key);
    const launched = this.#launch(launch).finally(() => this.#launches.delete(name));
    this.#launches.set(name, succeeds(launched));
    await launched;
  }

  async #launch(launch: Launch): Promise<void> {
    const { key, directory, command, outputBytes, leaseMs = defaultLeaseMs } = launch;
    const { attemptsDirectory, clock } = this.#options;
    const env = { ...defaultVariables(directory), ...launch.env, ...launch.secrets };
    checkLaunch(launch, env, attemptsDirectory);
    if (existsSync(join(directory, claimFile))) throw alreadyLaunched(key);
    const leaseEndMs = clock.now() + leaseMs;
    const connection = await this.#attach(key, () => this.#startRunner(directory));
    if (connection === null) {
      throw new MusterError('UNAVAILABLE', 'the runner process of the attempt did not start', {
        suggestion: 'check that the node has free memory, and that MUSTER_HOME is a short path',
      });
    }
    const response = await connection.call({
      kind: 'launch',
      launch: {
        command,
        env: { ...env, MUSTER_ATTEMPT: basename(directory) },
        hasStdin: launch.stdin,
        outputBytes,
        diskBytes: launch.diskBytes ?? null,
        leaseMs: launch.leased ? leaseEndMs - clock.now() : null,
      },
    });
    this.#follow(key, directory, connection, response);
  }

  async adopt(key: AttemptKey, directory: string): Promise<'running' | 'unknown'> {
    const connection = await this.#attach(key, () => Connection.open(this.#addressOf(directory)));
    const response = await connection?.call({ kind: 'adopt' });
    if (existsSync(join(directory, claimFile))) {
      this.#follow(key, directory, connection, response);
      return 'running';
    }
    await connection?.closed;
    this.#attempts.delete(nameOf(key));
    return 'unknown';
  }

  async #attach(key: AttemptKey, open: () => Promise<Connection | null>) {
    const stopped = new MusterError('UNAVAILABLE', 'the driver is not running');
    if (this.#events === null) throw stopped;
    if (this.#attempts.has(nameOf(key))) throw alreadyLaunched(key);
    this.#attempts.set(nameOf(key), null);
    const connection = await open().catch(() => null);
    if (!this.#attempts.delete(nameOf(key))) {
      connection?.close();
      throw stopped;
    }
    if (connection !== null) this.#attempts.set(nameOf(key), connection);
    return connection;
  }

  async #startRunner(directory: string): Promise<Connection | null> {
    const address = this.#addressOf(directory);
    if (!isWindows) await rm(address, { force: true });
    const args = [...subprocessArguments('__runner', import.meta.url), directory, address];
    const child = startProgram(process.execPath, args, {
      cwd: this.#options.attemptsDirectory,
      env: { ...longRunningEnvironment, ...(isWindows && this.#options.env) },
      stdio: ['pipe', 'pipe', 'ignore'],
      detached: true,
      windowsHide: true,
    });
    const isListening = await Promise.race([
      once(child.stdout, 'data').then(() => true),
      once(child, 'exit').then(() => false),
    ]);
    // Connect only after the runner reports that it is listening. On Windows, another user could
    // create a pipe with this name first and receive the task's secrets.
    const connection = isListening ? await Connection.open(address) : null;
    child.stdout.destroy();
    child.unref();
    // A runner that has received no launch exits when its standard input closes.
    void Promise.resolve(connection?.closed).then(() => child.stdin.destroy());
    return connection;
  }

  /** A named pipe, or a Unix socket whose path is short enough for macOS. */
  #addressOf(directory: string): string {
    const name = hash('sha256', directory).slice(0, 16);
    if (isWindows) return `\\\\.\\pipe\\muster-attempt-${name}`;
    return join(this.#options.attemptsDirectory, 'sockets', name);
  }

  /** Reports the start of an attempt, and its exit once the runner has gone. */
  #follow(
    key: AttemptKey,
    directory: string,
    connection: Connection | null,
    first?: Response,
  ): void {
    const events = this.#events;
    if (first?.started) events?.started(key, first.started.startedAt, first.started.ageMs);
    void Promise.resolve(connection?.closed).then(async () => {
      if (this.#events !== events) return;
      const exit =
        (await readRecord<DriverExit>(directory, exitFile)) ?? (await this.#abandon(directory));
      if (this.#events !== events) return;
      this.#attempts.delete(nameOf(key));
      events?.exited(key, exit);
    });
  }

  /** Cleans up after a runner that recorded no exit. On Windows, its job has ended with it. */
  async #abandon(directory: string): Promise<DriverExit> {
    if (!isWindows) {
      new ProcessGroup(basename(directory)).signal('SIGKILL');
      await rm(this.#addressOf(directory), { force: true }).catch(() => {});
    }
    const endedAt = this.#options.clock.wallNow();
    const { startedAt = endedAt } = (await readRecord<Claim>(directory, claimFile)) ?? {};
    const reason = 'the runner process was killed';
    return {
      exitCode: null,
      reason,
      interrupted: true,
      startedAt,
      endedAt,
      usage: {},
      isolationLevel: 'none',
    };
  }

  /** Resolves with undefined if the attempt is not running. Never rejects. */
  async #call(key: AttemptKey, request: Request): Promise<Response | undefined> {
    await this.#launches.get(nameOf(key));
    return await this.#attempts.get(nameOf(key))?.call(request);
  }

  async stdin(key: AttemptKey): Promise<Writable> {
    if (!this.#attempts.has(nameOf(key)))
      throw new MusterError('NOT_FOUND', 'the attempt is not running', { details: nameOf(key) });
    const send = (request: Request, done: (error?: Error) => void) =>
      void this.#call(key, request).then((response) => {
        const isClosed = request.kind === 'stdin' && response?.isClosed !== false;
        done(
          isClosed
            ? new MusterError('CONFLICT', 'the command closed its standard input')
            : undefined,
        );
      });
    return new Writable({
      write: (chunk: Buffer, _encoding, done) =>
        send({ kind: 'stdin', base64: chunk.toString('base64') }, done),
      final: (done) => send({ kind: 'endStdin' }, done),
    });
  }

  async signal(key: AttemptKey, signal: AttemptSignal): Promise<void> {
    if (isWindows && signal.startsWith('SIGUSR'))
      throw new MusterError('UNSATISFIABLE', `Windows has no signal ${signal}`);
    await this.#call(key, { kind: 'signal', signal });
  }

  async setPaused(key: AttemptKey, isPaused: boolean): Promise<void> {
    await this.#call(key, { kind: 'pause', isPaused });
  }

  async renewLease(key: AttemptKey, remainingMs: number): Promise<void> {
    await this.#call(key, { kind: 'lease', remainingMs });
  }

  async usage(key: AttemptKey): Promise<Usage> {
    const { usage } = (await this.#call(key, { kind: 'measure' })) ?? {};
    return usage ? { cpu_ms: usage.cpuMs, memory_peak_bytes: usage.memoryPeakBytes } : {};
  }

  async load(key: AttemptKey): Promise<DriverLoad> {
    const { usage } = (await this.#call(key, { kind: 'measure' })) ?? {};
    return usage ? { cpuMs: usage.cpuMs, memoryBytes: usage.memoryBytes } : {};
  }

  enter = () => Promise.reject(needsLinux('a terminal'));
  check = async () => needsLinux('a health check').message;
  // This driver never has an image, and cannot attribute GPU processes.
  imageCheck = async () => null;
  ownerOf = async () => undefined;
}

/** A connection to a runner. It closes when the runner exits. */
class Connection {
  readonly closed: Promise<void>;
  readonly #socket: Socket;
  readonly #pending = new Map<number, (response: Response) => void>();
  #lastId = 0;

  /** Resolves with null if no runner listens at the address. */
  static async open(address: string): Promise<Connection | null> {
    const socket = connect(address);
    const connection = new Connection(socket);
    return (await succeeds(once(socket, 'connect'))) ? connection : null;
  }

  private constructor(socket: Socket) {
    this.#socket = socket.on('error', () => {});
    this.closed = new Promise((closed) => socket.once('close', () => closed()));
    socket.once('close', () => {
      for (const [id, respond] of this.#pending) respond({ id });
    });
    readJsonLines<Response>(socket, (response) => {
      this.#pending.get(response.id)?.(response);
      this.#pending.delete(response.id);
    });
  }

  /** Resolves with an empty response if the connection closes first. */
  async call(request: Request): Promise<Response> {
    const id = ++this.#lastId;
    if (this.#socket.destroyed) return { id };
    writeJsonLine(this.#socket, { ...request, id });
    return await new Promise((respond) => this.#pending.set(id, respond));
  }

  close(): void {
    this.#socket.destroy();
  }
}

function defaultVariables(directory: string): Readonly<Record<string, string>> {
  const home = resolve(directory, 'work');
  const temporary = resolve(directory, 'tmp');
  if (isWindows) return { HOME: home, TEMP: temporary, TMP: temporary };
  const { username } = userInfo();
  return { HOME: home, TMPDIR: temporary, USER: username, LOGNAME: username };
}

function checkLaunch(launch: Launch, env: Readonly<Record<string, string>>, root: string): void {
  const { command, directory, isolationLevel, image, terminal, isService } = launch;
  if (isolationLevel !== 'none' || image !== undefined) throw needsLinux('isolation');
  if (terminal || isService) throw needsLinux(terminal ? 'a terminal' : 'a service');
  const invalid = (problem: string) => new MusterError('INVALID_ARGUMENT', problem);
  if (command.length === 0) throw invalid('the command is empty');
  if ([...command, ...Object.values(env)].some((text) => text.includes('\0')))
    throw invalid('an argument or environment variable contains a NUL character');
  const badName = Object.keys(env).find((name) => !/^[A-Za-z_]\w*$/.test(name));
  if (badName !== undefined) throw invalid(`invalid environment variable name: ${badName}`);
  if (!/^active[\\/][\w-]+\.\d+$/.test(relative(root, directory)))
    throw invalid(`${directory} is not the directory of an attempt`);
}

async function readRecord<Content>(directory: string, name: string): Promise<Content | undefined> {
  try {
    // The runner wrote this file. A task could too, but it has all of the daemon's rights anyway.
    return JSON.parse(await readFile(join(directory, name), 'utf8')) as Content;
  } catch {
    return undefined;
  }
}

function nameOf({ taskId, attempt }: AttemptKey): string {
  return `${taskId}.${attempt}`;
}

function alreadyLaunched(key: AttemptKey): MusterError {
  return new MusterError('CONFLICT', 'the attempt has already been launched', {
    details: nameOf(key),
  });
}
