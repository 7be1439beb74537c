/** Starts and communicates with `runner.sh` processes. */

import type { ChildProcess } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { getPriority, setPriority, uptime } from 'node:os';
import type { Readable, Writable } from 'node:stream';
import type { AttemptGroup, UidMeter } from '../../../lib/linux/cgroups.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { startSurvivor } from '../../../lib/linux/workload-scope.ts';
import { readUptimeMs } from '../../../lib/system/clock.ts';
import { type ProcessIdentity, readProcessStat } from '../../../lib/system/process-table.ts';
import {
  type ExitPipe,
  existingNetwork,
  makeEmptyNetwork,
  openEgress,
  openExitPipe,
  skipTimeWait,
} from '../../network/isolated-network.ts';
import type { JoinedNetwork } from '../../ports.ts';
import type { ExecHost } from '../host/host-types.ts';

/** Receives a runner's events for the attempt that it is executing. */
interface RunnerListener {
  /** The command is about to be executed. An item in a shared sandbox has no `mainPid`. */
  started(mainPid?: number): void;
  /** The attempt has ended, and the journal has its result unless the runner could not write it. */
  ended(): void;
  /** The runner exited without reporting the attempt's result. */
  died(): void;
}

/**
 * The network of a runner's attempts:
 * - `host`: the host network.
 * - `empty`: a private namespace with only loopback, reused between attempts.
 * - `own`: a namespace for a single attempt, with port mappings or links.
 * - `online`: like `own`, with outbound access.
 * - `shared online`: a namespace with outbound access, for the items in one shared sandbox.
 * - An object: the namespace of a project's member, for a single attempt.
 */
export type RunnerNetwork = 'host' | 'empty' | 'own' | 'online' | 'shared online' | JoinedNetwork;

/** A sandbox in which a runner executes several attempts. See `item-runner.sh`. */
export interface SharedSandbox {
  /** Equal for the attempts that may run in it. */
  readonly key: string;
  /** The name of the `OutputPipes` that it has mounted. */
  readonly pipes: string;
  readonly group: AttemptGroup | undefined;
  readonly groupName: string;
  readonly secretsDirectory: string | undefined;
  /** See `PreparedMounts`. An item claims these paths while it runs. */
  readonly writable: readonly string[];
  /** The value of `leaseEnd` that its lease guard was last given by a launch. */
  leaseEndsAt: number;
  /** Removes its secrets, mounts and spare directory. */
  release(): Promise<void>;
}

/** An attempt for a runner. Paths are relative to the attempts directory. */
export interface RunnerJob {
  readonly directory: string;
  /** The runner's directory, which has the start script. */
  readonly home: string;
  /** The value of `attemptVariable`. */
  readonly marker: string;
  readonly isLeased: boolean;
  /** The sandbox that the start script creates, or with `isItem` the one that already exists. */
  readonly sandbox?: SharedSandbox | undefined;
  readonly isItem?: boolean;
}

/** A longer line comes from an unsandboxed command, which can write to the runner's stdout. */
const lineBytesMax = 64;
/** A runner is replaced once its journal has this size, after about 1,000 attempts. */
export const journalBytesMax = 128 << 10;

/** One `runner.sh` process. Executes one attempt at a time, and outlives the daemon. */
export class Runner {
  readonly slot: number;
  /** Equal to `slot`, or undefined if the runner has the daemon's uid. */
  readonly uid: number | undefined;
  readonly network: RunnerNetwork;
  readonly pid: number;
  readonly identity: ProcessIdentity;
  /**
   * Resolves when no process of an earlier attempt remains on its uid. Rejects if the runner dies
   * first.
   */
  readonly ready: Promise<void>;
  /** Resolves when the process has exited. */
  readonly gone: Promise<void>;
  /** The size of its journal when its last attempt was launched. */
  journalBytes = 0;
  /**
   * The cgroup counters of its uid when its last attempt ended. Undefined if they were not read.
   */
  metered: UidMeter | undefined;
  readonly #stdin: Writable;
  readonly #stdout: Readable;
  readonly #child: ChildProcess;
  readonly #ready = Promise.withResolvers<void>();
  readonly #gone = Promise.withResolvers<void>();
  #listener: RunnerListener | null = null;
  #hasStarted = false;
  #isGone = false;
  #pending = '';
  #sandbox: SharedSandbox | undefined;
  /** Resolves when the sandbox that `leaveSandbox` is ending has gone. */
  #leaving: PromiseWithResolvers<void> | undefined;
  /** Resolves when the previous sandbox has been cleaned up. */
  #released: Promise<unknown> = Promise.resolve();

  /** @param onGone Called when the process exits, whether busy or idle. */
  constructor(
    child: ChildProcess,
    {
      slot,
      uid,
      network,
      bootId,
    }: Pick<Runner, 'slot' | 'uid' | 'network'> & Pick<ExecHost, 'bootId'>,
    onGone: (runner: Runner) => void,
  ) {
    const { stdin, stdout } = child;
    if (!stdin || !stdout) throw new TypeError('the runner has no stdio pipes');
    this.slot = slot;
    this.uid = uid;
    this.network = network;
    this.pid = child.pid ?? 0;
    this.identity = {
      pid: this.pid,
      startTicks: readProcessStat(this.pid)?.startTicks ?? 0,
      bootId,
    };
    this.ready = this.#ready.promise;
    this.gone = this.#gone.promise;
    // Avoid an unhandled rejection. Most callers do not await `ready`, and see a failure as their
    // attempt's result.
    this.ready.catch(() => undefined);
    this.#stdin = stdin;
    this.#stdout = stdout;
    this.#child = child;
    // Ignore write errors from a dead runner, because the `exit` event follows.
    stdin.on('error', () => undefined);
    stdout.on('error', () => undefined);
    stdout.setEncoding('latin1').on('data', (text: string) => this.#read(text));
    const gone = () => {
      if (this.#isGone) return;
      this.#isGone = true;
      // Close stdout explicitly. A surviving command may still hold the other end of the pipe, so
      // EOF may never come.
      stdout.destroy();
      this.#ready.reject(new Error('the runner died'));
      this.#gone.resolve();
      this.#sandboxEnded();
      onGone(this);
      this.#take()?.died();
    };
    child.on('exit', gone).on('error', gone);
  }

  get isGone(): boolean {
    return this.#isGone;
  }

  /** The sandbox that the runner is in, whether it is busy or idle. */
  get sandbox(): SharedSandbox | undefined {
    return this.#sandbox;
  }

  execute(job: RunnerJob, listener: RunnerListener): void {
    const { directory, home, marker, isLeased, sandbox, isItem = false } = job;
    if (this.#isGone) return listener.died();
    if (isItem && this.#sandbox !== sandbox) return listener.ended();
    this.#listener = listener;
    this.#sandbox = sandbox;
    this.#hasStarted = isItem;
    const flags = isLeased ? 'l' : '-';
    const lease = isLeased ? ` ${sandbox?.leaseEndsAt}` : '';
    this.#stdin.write(
      isItem ? `item ${directory}${lease}\n` : `${flags} ${directory} ${marker} ${home}\n`,
    );
    if (isItem) listener.started();
  }

  /** Ends the sandbox of an idle runner, if it has one. Never rejects. */
  async leaveSandbox(): Promise<void> {
    if (!this.#sandbox) return void (await this.#released);
    if (!this.#leaving) this.#stdin.write('leave\n');
    this.#leaving ??= Promise.withResolvers();
    await this.#leaving.promise;
  }

  /** Whether the runner is idle in a sandbox that an attempt with this key may use. */
  canShare(key: string | undefined): boolean {
    return key !== undefined && this.#sandbox?.key === key && !this.#leaving;
  }

  /** If an attempt is running, its end cleans up instead, after reading the cgroup's counters. */
  #sandboxEnded(): void {
    const idle = this.#listener ? undefined : this.#sandbox;
    const leaving = this.#leaving;
    // The next daemon removes anything that remains.
    if (idle) this.#released = Promise.allSettled([idle.release(), idle.group?.remove()]);
    void this.#released.then(() => leaving?.resolve());
    this.#sandbox = undefined;
    this.#leaving = undefined;
  }

  /** Kills the runner, even if it is busy. */
  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.gone;
  }

  /**
   * Detaches from the runner, which finishes any current attempt and exits. No further attempt
   * events are delivered.
   */
  retire(): void {
    this.#sandboxEnded();
    this.#listener = null;
    this.#stdin.destroy();
    this.#stdout.destroy();
    this.#child.unref();
  }

  #read(text: string): void {
    this.#pending += text;
    for (;;) {
      const end = this.#pending.indexOf('\n');
      if (end < 0) break;
      const line = this.#pending.slice(0, end);
      this.#pending = this.#pending.slice(end + 1);
      this.#handle(line);
    }
    if (this.#pending.length > lineBytesMax) this.#child.kill('SIGKILL');
  }

  #handle(line: string): void {
    if (line === 'ready') return this.#ready.resolve();
    if (line === 'ended') this.#sandboxEnded();
    if (line === 'ended' || line === 'item ended') return this.#take()?.ended();
    if (!line.startsWith('started ') || this.#hasStarted) return void this.#child.kill('SIGKILL');
    this.#hasStarted = true;
    this.#listener?.started(Number(line.slice(8)));
  }

  #take(): RunnerListener | null {
    const listener = this.#listener;
    this.#listener = null;
    return listener;
  }
}

/**
 * Converts a lease's remaining time to an expiry time in hundredths of a second since boot, as in
 * /proc/uptime.
 */
export function leaseEnd(remainingMs: number): number {
  const uptimeMs = readUptimeMs() ?? uptime() * 1000;
  return Math.max(0, Math.floor((uptimeMs + remainingMs) / 10));
}

/**
 * Writes the lease expiry time that `runner.sh` and the start script read. The file is replaced
 * atomically. Callers must not write concurrently.
 */
export async function writeLease(directory: string, endsAt: number): Promise<void> {
  using attempt = Directory.open(directory);
  await attempt.replaceFile('lease', `${endsAt}\n`, 0o640);
}

/**
 * Names the cgroup v2 group that the lease guard kills. AppArmor can deny the guard's signals, and a
 * container engine can hang.
 * @param uid The guard's user, unless it is that of this process.
 */
export async function writeLeasedGroup(
  directory: string,
  group: string | undefined,
  uid?: number,
): Promise<void> {
  if (group === undefined) return;
  using controls = Directory.find(group);
  // Linux 5.14 added this file.
  if (uid !== undefined && controls?.stat('cgroup.kill'))
    await controls.chown('cgroup.kill', uid, uid);
  using attempt = Directory.open(directory);
  await attempt.replaceFile('leased-group', `${group}\n`, 0o640);
}

/** Quotes text as a single POSIX shell word. The text may contain anything except NUL. */
export function shellQuote(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/**
 * The `oom_score_adj` of attempts. The OOM killer treats them as using an extra half of the
 * machine's memory.
 */
export const attemptOomScore = '500';

/** A job without a memory limit has the highest score, so that a batch is killed before a service. */
export function oomScoreOf(attempt: {
  readonly isService?: boolean | undefined;
  readonly memoryBytes?: number | undefined;
}): string {
  return attempt.isService || attempt.memoryBytes !== undefined ? attemptOomScore : '1000';
}

/** Starts the runner for a slot, in a new session that outlives this process. */
export async function startRunner(
  host: ExecHost,
  slot: number,
  network: RunnerNetwork,
  onGone: (runner: Runner) => void,
): Promise<Runner> {
  const isShared = network === 'shared online';
  const hasEgress = network === 'online' || isShared;
  using exitPipe = hasEgress ? await openExitPipe(host) : undefined;
  const namespace =
    typeof network === 'object'
      ? existingNetwork(host.programs, network.pid)
      : network === 'host'
        ? undefined
        : await makeEmptyNetwork(host.programs, { hasEgress });
  const release = () => namespace?.release();
  const uid = host.uids && slot;
  const command = host.runnerCommand(uid);
  let runner: Runner;
  try {
    const child = startShell(
      host,
      namespace ? [...namespace.enter, ...command] : command,
      exitPipe,
    );
    runner = new Runner(child, { slot, uid, network, bootId: host.bootId }, onGone);
  } catch (error) {
    // Release the namespace, or its placeholder process would keep this process from exiting.
    release();
    throw error;
  }
  yieldToDaemon(runner.pid);
  if (uid !== undefined && host.cgroups && runner.pid > 0) {
    // The runner works without the cgroup, and the self-test detects which features are then
    // missing.
    try {
      host.cgroups.admitRunner(runner.pid, uid);
    } catch {
      // Continue without the cgroup.
    }
  }
  if (!namespace || !exitPipe) {
    runner.ready.then(release, release);
    return runner;
  }
  try {
    // Start slirp4netns only when the runner is ready, because a starting runner kills all other
    // processes of its uid.
    await runner.ready;
    await openEgress(host.programs, namespace.pid, uid, exitPipe);
    if (isShared) await skipTimeWait(host.programs, namespace.pid);
  } catch (error) {
    runner.retire();
    throw error;
  } finally {
    release();
  }
  return runner;
}

/**
 * Makes the OOM killer prefer attempts over the daemon. The daemon sets the score instead of the
 * runner, because an attempt cannot lower a value that root has set. Also lowers the CPU priority, which
 * matters where attempts share a scheduling group with the daemon, as in a container.
 */
function yieldToDaemon(pid: number): void {
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, attemptOomScore);
    setPriority(pid, Math.min(19, getPriority() + 10));
  } catch {
    // The process has already exited, or the system has no oom_score_adj.
  }
}

/** Spawns the runner's shell. Throws if this process has run out of file descriptors. */
function startShell(
  host: ExecHost,
  [program, ...args]: readonly [string, ...string[]],
  exitPipe: ExitPipe | undefined,
) {
  return startSurvivor(program, args, {
    cwd: host.attemptsDirectory,
    // Attempts must not inherit the daemon's environment. None of its descriptors are passed on
    // either.
    env: {},
    // The exit pipe is descriptor 3. The start script reuses and closes that descriptor, so
    // attempts do not inherit the pipe.
    stdio: ['pipe', 'pipe', 'ignore', ...(exitPipe ? [exitPipe.writer] : [])],
  });
}
