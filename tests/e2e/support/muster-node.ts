/** Controls a real Muster daemon and its CLI on a test machine. */

import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, closeSync, existsSync, mkdirSync, openSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import type { MusterClient } from '../../../src/client/client.ts';
import { connect } from '../../../src/client/connect.ts';
import {
  carriesCredentials,
  type LocalNode,
  readLocalNode,
} from '../../../src/client/local-node.ts';
import { saveLogin } from '../../../src/client/logins.ts';
import type { LoginView } from '../../../src/cluster/accounts/api/logins.ts';
import { certificatesOf } from '../../../src/cluster/membership/identity/node/membership.ts';
import { processKeysOf } from '../../../src/cluster/membership/identity/process-keys.ts';
import type { NodeView } from '../../../src/core/nodes/api/nodes.ts';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import type { DaemonReport } from '../../../src/daemon/model/start-report.ts';
import type { KeyPurpose } from '../../../src/domain/cluster/credentials.ts';
import { nodeSocketPath } from '../../../src/lib/data-directory.ts';
import { fromErrorData } from '../../../src/lib/errors.ts';
import type { StatusView } from '../../../src/observability/status/api.ts';
import { canRunInProcess, runCliInProcess, scratchFor } from '../../support/command-line.ts';
import { musterCommand } from '../../support/muster-program.ts';
import { isSoak } from '../../support/soak.ts';
import { until } from '../../support/until.ts';
import { type Ended, type ExecuteOptions, type Running, userEnvironment } from './execute.ts';
import { type Machine, untilChildOf } from './machine.ts';

const [program, ...entry] = musterCommand;
const readyFd = 3;
/**
 * Saves an extra process per node and skips the container engine probes. Tests that need these
 * features override it. The soak uses the default settings.
 */
const lightweightEnv = isSoak
  ? {}
  : { MUSTER_MEMORY_LEND: '0', MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };

/** A daemon start in progress. */
interface Start {
  /** Startup reports received so far. */
  readonly reports: readonly DaemonReport[];
  /** Resolves when the daemon is ready. Rejects with the MusterError that it reports. */
  readonly ready: Promise<void>;
}

export interface StartOptions {
  readonly args?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** Join code or address. */
  readonly join?: string;
  /** Runs the daemon as this user, who must own the data directory. Default: root. */
  readonly uid?: number;
  /** A command that executes the daemon. */
  readonly wrapper?: readonly string[];
}

type LoginSource = (clusterId: string) => Promise<LoginView | undefined>;

/**
 * A real daemon on a test machine, with helpers for the CLI and the API. On a managed worker, the helpers use
 * the first admin's login. Pass `HOME` to run a command as someone who is not signed in.
 */
export class MusterNode {
  readonly machine: Machine;
  readonly home: string;
  #daemon: ChildProcess | undefined;
  #client: MusterClient | undefined;
  #login: LoginView | undefined;
  readonly #loginFor: LoginSource;

  constructor(machine: Machine, loginFor: LoginSource) {
    this.#loginFor = loginFor;
    this.machine = machine;
    this.home = join(machine.disk?.directory ?? machine.directory, 'home');
  }

  get name(): string {
    return this.machine.name;
  }

  get isRunning(): boolean {
    return this.#daemon?.exitCode === null && this.#daemon.signalCode === null;
  }

  /** The log is never on a machine's own disk, where a power cut would discard its last lines. */
  get logPath(): string {
    return join(this.machine.directory, 'home', 'logs', 'muster.log');
  }

  /** The environment in which a client finds this node and its login. */
  get env(): Readonly<Record<string, string>> {
    const config = join(this.machine.directory, 'config');
    return { MUSTER_HOME: this.home, ...(this.#login && { XDG_CONFIG_HOME: config }) };
  }

  /** The data directory through the machine's root, because it may be on a private mount. */
  get #reachableHome(): string {
    return join(`/proc/${this.machine.firstPid}/root`, this.home);
  }

  localNode(): LocalNode | null {
    try {
      return readLocalNode(this.#reachableHome, true);
    } catch {
      // The machine is off.
      return null;
    }
  }

  async #signIn(): Promise<void> {
    const node = this.localNode();
    if (!node || node.is_controller || node.cluster.id === this.#login?.cluster.id) return;
    const login = carriesCredentials(node) ? await this.#loginFor(node.cluster.id) : undefined;
    if (login === undefined) return;
    this.#login = login;
    this.#client = undefined;
    saveLogin(this.env, login);
  }

  /** Starts the daemon without waiting until it is ready. */
  begin({ args = [], env = {}, join: target, uid, wrapper = [] }: StartOptions = {}): Start {
    mkdirSync(dirname(this.logPath), { recursive: true });
    const log = openSync(this.logPath, 'a');
    const joining = target === undefined ? [] : ['--join'];
    if (uid !== undefined)
      for (const path of [dirname(this.logPath), this.logPath]) chownSync(path, uid, uid);
    const ids = uid === undefined ? [] : [`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];
    const daemon = spawn(
      ...this.machine.command('setpriv', [
        ...ids,
        ...wrapper,
        program,
        ...entry,
        '__daemon',
        ...joining,
        ...args,
      ]),
      {
        env: {
          ...userEnvironment(),
          MUSTER_HOME: this.home,
          MUSTER_READY_FD: String(readyFd),
          ...lightweightEnv,
          // The disk of the host may seem slow while other tests are running.
          ...(!this.machine.disk && { MUSTER_CONTROLLERS_WRITE_CACHE_MAX: '0' }),
          ...(target === undefined ? {} : { MUSTER_JOIN: target }),
          ...env,
        },
        stdio: ['ignore', log, log, 'pipe'],
      },
    );
    closeSync(log);
    this.#daemon = daemon;
    const reports: DaemonReport[] = [];
    const ready = untilReady(daemon, reports, this.logPath).then(() => this.#signIn());
    ready.catch(() => {});
    return { reports, ready };
  }

  async up(options: StartOptions = {}): Promise<void> {
    await this.begin(options).ready;
  }

  /** Sends SIGKILL to the daemon only. Its tasks keep running. */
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

  /** Returns the daemon's host PID. */
  async pid(): Promise<number> {
    if (!this.#daemon) throw new Error(`${this.name} was not started`);
    return untilChildOf(this.#daemon);
  }

  privilegedPid(): number {
    const found = this.machine
      .processes()
      .find(({ commandLine: line }) => line.includes(' __privileged ') && !line.includes('sh -c'));
    assert.ok(found, `${this.name} has no privileged process`);
    return found.pid;
  }

  /** Freezes the daemon with SIGSTOP until `resume` is called. */
  async pause(): Promise<void> {
    process.kill(await this.pid(), 'SIGSTOP');
  }

  async resume(): Promise<void> {
    // nsenter stops itself when its child stops, so it must be resumed too.
    this.#daemon?.kill('SIGCONT');
    process.kill(await this.pid(), 'SIGCONT');
  }

  /** Runs `muster down` and waits for the daemon to exit. */
  async down(...flags: readonly string[]): Promise<void> {
    const ended = this.#ended();
    await this.expect('down', ...flags);
    await ended;
  }

  /** Stops the daemon gracefully with SIGTERM. */
  async stop(): Promise<void> {
    const daemon = this.#daemon;
    if (!daemon || !this.isRunning) return;
    const ended = this.#ended();
    process.kill(await untilChildOf(daemon), 'SIGTERM');
    await ended;
  }

  /** Powers the machine off, which kills every process on it. */
  async powerOff(): Promise<void> {
    await this.#client?.close();
    this.#client = undefined;
    await this.machine.powerOff();
  }

  /** Starts a CLI command on this machine. */
  start(args: readonly string[], options: ExecuteOptions = {}): Running {
    const own = options.env?.['HOME'] ? { MUSTER_HOME: this.home } : this.env;
    const env = { ...lightweightEnv, ...own, ...options.env };
    const cwd = options.cwd ?? scratchFor(args, this.machine.directory);
    return this.machine.start(program, [...entry, ...args], {
      ...options,
      env,
      ...(cwd && { cwd }),
    });
  }

  /** Starts a CLI command in a terminal, so that it can prompt. All its output goes to `stdout`. */
  startAtTerminal(args: readonly string[]): Running {
    const env = { ...lightweightEnv, ...this.env, TERM: 'dumb' };
    const line = [...musterCommand, ...args].join(' ');
    const options = { env, stdin: '', keepStdinOpen: true };
    return this.machine.start('script', ['-qec', line, '/dev/null'], options);
  }

  /**
   * Runs a CLI command to completion. A command that only calls the API runs in this process if the
   * node's socket is reachable.
   */
  async muster(args: readonly string[], options?: ExecuteOptions): Promise<Ended> {
    await this.#signIn();
    const node = this.localNode();
    const usesNetwork = this.#login !== undefined && node !== null && !carriesCredentials(node);
    const isInProcess =
      options === undefined &&
      !usesNetwork &&
      canRunInProcess(args) &&
      existsSync(nodeSocketPath(this.home));
    if (!isInProcess) return await this.start(args, options).ended;
    const env = { ...userEnvironment(), ...this.env };
    return { ...(await runCliInProcess(args, env)), signal: null };
  }

  /** Runs a CLI command, asserts that it exits with 0 and returns its stdout. */
  async expect(...args: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await this.muster(args);
    assert.equal(exitCode, 0, `muster ${args.join(' ')} on ${this.name}: ${stdout}${stderr}`);
    return stdout;
  }

  /**
   * Runs a CLI command with `--format json` and parses the output. The caller supplies the type.
   */
  async json<T>(...args: readonly string[]): Promise<T> {
    return JSON.parse(await this.expect(...args, '--format', 'json')) as T;
  }

  async status(): Promise<StatusView> {
    return (await this.client()).request('GET /status');
  }

  // Uses the API because tests poll this, and starting the CLI for each poll is slow.
  async nodes(): Promise<readonly NodeView[]> {
    return (await this.client()).all('GET /nodes');
  }

  async task(id: string): Promise<TaskView> {
    return (await this.client()).request('GET /tasks/:id', { id });
  }

  /** Submits a task with `muster run --detach` and returns its ID. */
  async submit(flags: readonly string[], ...command: readonly string[]): Promise<string> {
    return (await this.expect('run', '--detach', ...flags, '--', ...command)).trim();
  }

  /** Polls a task until it satisfies the predicate, and returns it. */
  untilTask(id: string, label: string, predicate: (task: TaskView) => boolean): Promise<TaskView> {
    const poll = async () => {
      const task = await (await this.client()).request('GET /tasks/:id', { id });
      return predicate(task) && task;
    };
    return until(`task ${id} ${label}`, poll);
  }

  /** Returns an API client that is connected to the node's local socket. */
  async client(): Promise<MusterClient> {
    await this.#signIn();
    const socketPath = join(this.#reachableHome, 'muster.sock');
    this.#client ??= await connect({ socketPath, ...(this.#login && { apiKey: this.#login.key }) });
    return this.#client;
  }

  /** Reads the certificate and private key of a process, as an attacker who stole them would. */
  tlsCredentials(purpose: KeyPurpose = 'daemon'): {
    readonly nodeId: string;
    readonly key: string;
    readonly cert: string;
  } {
    const read = (file: string) => readFileSync(join(this.home, 'identity', file), 'utf8');
    const membership = JSON.parse(read('membership.json'));
    const { own, links } = certificatesOf(membership.certificate_pem, purpose);
    const key = processKeysOf(read('identity.key'))[purpose];
    return { nodeId: membership.node.id, key, cert: [own[0], ...links].join('') };
  }

  /** Returns the last lines of the daemon's log. */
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
  // The `stdio` option of `spawn` makes this descriptor a readable pipe.
  for await (const line of createInterface({ input: daemon.stdio[readyFd] as Readable })) {
    const report = JSON.parse(line) as DaemonReport;
    reports.push(report);
    if ('ready' in report) return;
    if ('error' in report) throw fromErrorData(report.error);
  }
  throw new Error(`the daemon exited before it was ready: see ${logPath}`);
}
