import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { MusterClient } from '../../../src/client/client.ts';
import { connect } from '../../../src/client/connect.ts';
import type { StatusView } from '../../../src/cluster/api.ts';
import type { NodeView } from '../../../src/cluster/nodes/api.ts';
import type { DaemonReport } from '../../../src/daemon/model/start-report.ts';
import { nodeSocketPath } from '../../../src/lib/data-directory.ts';
import { fromErrorData } from '../../../src/lib/errors.ts';
import type { TaskView } from '../../../src/tasks/api/tasks.ts';
import { onlyAsks, typeHere } from '../../support/command-line.ts';
import { musterProgram } from '../../support/muster-program.ts';
import { until } from '../../support/until.ts';
import { type Ended, type ExecuteOptions, personalEnvironment, type Running } from './execute.ts';
import { type Machine, untilChildOf } from './machine.ts';

const [program, ...entry] = musterProgram;
const readyFd = 3;
/** Else each node has another process, and tries the container engines; tests of these say otherwise. */
const less = { MUSTER_MEMORY_LEND: '0', MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };

/** A start of the daemon that is under way. */
interface Start {
  /** What it has said so far. */
  readonly reports: readonly DaemonReport[];
  /** Rejects with the MusterError that it reported. */
  readonly ready: Promise<void>;
}

export interface StartOptions {
  readonly args?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Join code or address. */
  readonly join?: string;
}

/** A real daemon on a machine, and its command line. */
export class MusterNode {
  readonly machine: Machine;
  readonly home: string;
  #daemon: ChildProcess | undefined;
  #client: MusterClient | undefined;

  constructor(machine: Machine) {
    this.machine = machine;
    this.home = join(machine.directory, 'home');
  }

  get name(): string {
    return this.machine.name;
  }

  get isRunning(): boolean {
    return this.#daemon?.exitCode === null && this.#daemon.signalCode === null;
  }

  get logPath(): string {
    return join(this.home, 'logs', 'muster.log');
  }

  /** Starts the daemon without waiting for it. */
  begin({ args = [], env = {}, join: target }: StartOptions = {}): Start {
    mkdirSync(join(this.home, 'logs'), { recursive: true });
    const log = openSync(this.logPath, 'a');
    const joining = target === undefined ? [] : ['--join'];
    const daemon = spawn(
      ...this.machine.command(program, [...entry, '__daemon', ...joining, ...args]),
      {
        env: {
          ...personalEnvironment(),
          MUSTER_HOME: this.home,
          MUSTER_READY_FD: String(readyFd),
          ...less,
          ...(target === undefined ? {} : { MUSTER_JOIN: target }),
          ...env,
        },
        stdio: ['ignore', log, log, 'pipe'],
      },
    );
    closeSync(log);
    this.#daemon = daemon;
    const reports: DaemonReport[] = [];
    const ready = untilReady(daemon, reports, this.logPath);
    ready.catch(() => {});
    return { reports, ready };
  }

  async up(options: StartOptions = {}): Promise<void> {
    await this.begin(options).ready;
  }

  /** SIGKILL for the daemon alone; what it runs goes on. */
  async kill(): Promise<void> {
    const daemon = this.#daemon;
    if (!daemon || !this.isRunning) return;
    const ended = this.#ended();
    process.kill(await untilChildOf(daemon), 'SIGKILL');
    await ended;
  }

  async #ended(): Promise<void> {
    if (this.#daemon && this.isRunning) await once(this.#daemon, 'exit');
  }

  /** The process id of the daemon, as the real machine numbers it. */
  async pid(): Promise<number> {
    if (!this.#daemon) throw new Error(`${this.name} was not started`);
    return untilChildOf(this.#daemon);
  }

  /** The daemon stands still until `resume`. */
  async pause(): Promise<void> {
    process.kill(await this.pid(), 'SIGSTOP');
  }

  async resume(): Promise<void> {
    // The door to the machine has stopped with what it leads to.
    this.#daemon?.kill('SIGCONT');
    process.kill(await this.pid(), 'SIGCONT');
  }

  /** `muster down`. */
  async down(...flags: readonly string[]): Promise<void> {
    const ended = this.#ended();
    await this.expect('down', ...flags);
    await ended;
  }

  /** Ends the daemon in good order with a signal. */
  async stop(): Promise<void> {
    const daemon = this.#daemon;
    if (!daemon || !this.isRunning) return;
    const ended = this.#ended();
    process.kill(await untilChildOf(daemon), 'SIGTERM');
    await ended;
  }

  /** Ends the machine with everything on it. */
  async powerOff(): Promise<void> {
    await this.#client?.close();
    this.#client = undefined;
    await this.machine.powerOff();
  }

  /** Starts a command of the command line on this machine. */
  start(args: readonly string[], options: ExecuteOptions = {}): Running {
    const env = { ...less, MUSTER_HOME: this.home, ...options.env };
    return this.machine.start(program, [...entry, ...args], { ...options, env });
  }

  /** The same at a terminal, where a person can be asked; what it writes is all in `stdout`. */
  startAtTerminal(args: readonly string[]): Running {
    const env = { ...less, MUSTER_HOME: this.home, TERM: 'dumb' };
    const line = [...musterProgram, ...args].join(' ');
    const options = { env, stdin: '', keepStdinOpen: true };
    return this.machine.start('script', ['-qec', line, '/dev/null'], options);
  }

  /** Runs a command to its end: in this process, where it only asks the node and that is within reach. */
  async muster(args: readonly string[], options?: ExecuteOptions): Promise<Ended> {
    const isHere = options === undefined && onlyAsks(args) && existsSync(nodeSocketPath(this.home));
    if (!isHere) return await this.start(args, options).ended;
    const env = { ...personalEnvironment(), MUSTER_HOME: this.home };
    return { ...(await typeHere(args, env)), signal: null };
  }

  /** Runs a command that must end with 0; resolves with its stdout. */
  async expect(...args: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await this.muster(args);
    assert.equal(exitCode, 0, `muster ${args.join(' ')} on ${this.name}: ${stdout}${stderr}`);
    return stdout;
  }

  /** The answer of a command as JSON; the caller knows its shape. */
  async json<T>(...args: readonly string[]): Promise<T> {
    return JSON.parse(await this.expect(...args, '--format', 'json')) as T;
  }

  async status(): Promise<StatusView> {
    return (await this.client()).request('GET /status');
  }

  // Tests ask this again and again: to start the command line for each took most of their time.
  async nodes(): Promise<readonly NodeView[]> {
    return (await this.client()).all('GET /nodes');
  }

  async task(id: string): Promise<TaskView> {
    return (await this.client()).request('GET /tasks/:id', { id });
  }

  /** Submits with `muster run --detach`; resolves with the id. */
  async submit(flags: readonly string[], ...command: readonly string[]): Promise<string> {
    return (await this.expect('run', '--detach', ...flags, '--', ...command)).trim();
  }

  /** Waits until the task is as wanted. */
  untilTask(id: string, what: string, isSo: (task: TaskView) => boolean): Promise<TaskView> {
    const ask = async () => {
      const task = await (await this.client()).request('GET /tasks/:id', { id });
      return isSo(task) && task;
    };
    return until(`task ${id} ${what}`, ask);
  }

  /** The typed client on the local socket. */
  async client(): Promise<MusterClient> {
    // As its machine sees it: the home may be on a disk that nobody else has.
    const root = `/proc/${this.machine.firstPid}/root`;
    this.#client ??= await connect({ socketPath: join(root, this.home, 'muster.sock') });
    return this.#client;
  }

  /** The end of its log. */
  log(lines = 40): string {
    if (!existsSync(this.logPath)) return '(no log)';
    return readFileSync(this.logPath, 'utf8').trimEnd().split('\n').slice(-lines).join('\n');
  }
}

async function untilReady(
  daemon: ChildProcess,
  reports: DaemonReport[],
  logPath: string,
): Promise<void> {
  // `stdio` says that it is a pipe that we read.
  for await (const line of createInterface({ input: daemon.stdio[readyFd] as Readable })) {
    const report = JSON.parse(line) as DaemonReport;
    reports.push(report);
    if ('ready' in report) return;
    if ('error' in report) throw fromErrorData(report.error);
  }
  throw new Error(`the daemon ended before it was ready: see ${logPath}`);
}
