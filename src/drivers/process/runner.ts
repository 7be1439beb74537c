/** Starts and communicates with `runner.sh` processes, and reads the files that they write. */

import type { ChildProcess } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { uptime } from 'node:os';
import type { Readable, Writable } from 'node:stream';
import type { UidMeter } from '../../lib/linux/cgroups.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { readUptimeMs } from '../../lib/system/clock.ts';
import type { ProcessIdentity } from '../../lib/system/process-table.ts';
import { startProgram } from '../../lib/system/programs.ts';
import {
  type ExitPipe,
  existingNetwork,
  makeEmptyNetwork,
  openEgress,
  openExitPipe,
} from '../network/isolated-network.ts';
import type { JoinedNetwork } from '../ports.ts';
import type { ExecHost } from './host-types.ts';

/** Receives a runner's events for the attempt that it is executing. */
interface RunnerListener {
  /** The command is about to be executed with this pid. */
  started(mainPid: number): void;
  /** The attempt has ended. */
  ended(report: RunnerReport): void;
  /**
   * The runner could not claim the attempt, for example because an earlier daemon's runner has it.
   */
  refused(): void;
  /** The runner exited without reporting the attempt's result. */
  died(): void;
}

/**
 * The network of a runner's attempts:
 * - `host`: the host network.
 * - `empty`: a private namespace with only loopback, reused between attempts.
 * - `own`: a namespace for a single attempt, with port mappings or links.
 * - `online`: like `own`, with outbound access.
 * - An object: the namespace of a project's member, for a single attempt.
 */
export type RunnerNetwork = 'host' | 'empty' | 'own' | 'online' | JoinedNetwork;

/**
 * Upper bound on a runner's output for one attempt. Anything more comes from an unsandboxed
 * command, which can write to the runner's stdout.
 */
const outputBytesMax = 4096;

/** One `runner.sh` process. Executes one attempt at a time, and outlives the daemon. */
export class Runner {
  readonly slot: number;
  /** Equal to `slot`, or undefined if the runner has the daemon's uid. */
  readonly uid: number | undefined;
  readonly network: RunnerNetwork;
  readonly pid: number;
  /**
   * Resolves when no process of an earlier attempt remains on its uid. Rejects if the runner dies
   * first.
   */
  readonly ready: Promise<void>;
  /** Resolves when the process has exited. */
  readonly gone: Promise<void>;
  /** CPU time of all its children when its last attempt ended. */
  childrenCpuMs = 0;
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
  #reportLines = '';

  /** @param onGone Called when the process exits, whether busy or idle. */
  constructor(
    child: ChildProcess,
    { slot, uid, network }: Pick<Runner, 'slot' | 'uid' | 'network'>,
    onGone: (runner: Runner) => void,
  ) {
    const { stdin, stdout } = child;
    if (!stdin || !stdout) throw new TypeError('the runner has no stdio pipes');
    this.slot = slot;
    this.uid = uid;
    this.network = network;
    this.pid = child.pid ?? 0;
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
      onGone(this);
      const listener = this.#listener;
      this.#listener = null;
      listener?.died();
    };
    child.on('exit', gone).on('error', gone);
  }

  get isGone(): boolean {
    return this.#isGone;
  }

  /** Executes the attempt in `directory`, which is relative to the attempts directory. */
  execute(directory: string, flags: string, marker: string, listener: RunnerListener): void {
    if (this.#isGone) return listener.died();
    this.#listener = listener;
    this.#hasStarted = false;
    this.#reportLines = '';
    this.#stdin.write(`${directory} ${flags} ${marker}\n`);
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
    const bufferedBytes = this.#pending.length + this.#reportLines.length;
    if (bufferedBytes > outputBytesMax) this.#child.kill('SIGKILL');
  }

  #handle(line: string): void {
    if (line === 'ready') return this.#ready.resolve();
    if (line === 'refused') return this.#take()?.refused();
    if (line.startsWith('started ') && !this.#hasStarted) {
      this.#hasStarted = true;
      return this.#listener?.started(Number(line.slice(8)));
    }
    this.#reportLines += `${line}\n`;
    if (!line.startsWith('exit ')) return;
    const report = parseRunnerReport(this.#reportLines);
    if (report) this.#take()?.ended(report);
  }

  #take(): RunnerListener | null {
    const listener = this.#listener;
    this.#listener = null;
    return listener;
  }
}

/** A runner's report of how an attempt ended. */
export interface RunnerReport {
  /** The shell's exit status: 0–255, or 128 + n after signal n. */
  readonly status: number;
  /** The command was never executed. */
  readonly failed: boolean;
  /** The guard killed the attempt because its lease expired. */
  readonly leaseEnded: boolean;
  /** The runner itself received SIGTERM during the attempt. */
  readonly terminated: boolean;
  /**
   * Cumulative CPU time of the runner's children, in ms. Undefined if the runner itself was killed.
   */
  readonly childrenCpuMs: number | undefined;
}

/** A runner's claim on an attempt, written before the attempt starts. */
export interface RunnerClaim {
  readonly identity: ProcessIdentity;
  readonly childrenCpuMs: number;
}

/** Size limit for reading a runner's files, which normally have three short lines. */
const fileBytesMax = 4096;

/**
 * Parses the two `times` lines and the `exit` line, from the runner's stdout or from the
 * space-padded `status` file. Undefined if the last line is incomplete.
 */
export function parseRunnerReport(text: string): RunnerReport | undefined {
  const match = /^(\d+m[\d.]+s .*\n)(\d+m[\d.]+s .*\n)exit (\d{1,3})((?: \w+)*)\n *\n?$/.exec(text);
  if (!match) return undefined;
  const [, , children = '', status, words = ''] = match;
  return {
    status: Number(status),
    failed: words.includes(' failed'),
    leaseEnded: words.includes(' lease'),
    terminated: words.includes(' terminated'),
    childrenCpuMs: parseTimes(children),
  };
}

/** Parses a claim. Undefined if it is incomplete. */
export function parseRunnerClaim(text: string): RunnerClaim | undefined {
  const match = /^(\d+) (\d+) (\S+)\n\d+m[\d.]+s .*\n(\d+m[\d.]+s .*)\n$/.exec(text);
  if (!match) return undefined;
  const [, pid, startTicks, bootId = '-', children = ''] = match;
  return {
    identity: { pid: Number(pid), startTicks: Number(startTicks), bootId },
    childrenCpuMs: parseTimes(children),
  };
}

/** Converts `0m1.25s 0m0.50s` (user and system time) to a total in ms. */
function parseTimes(line: string): number {
  let ms = 0;
  for (const [, minutes, seconds] of line.matchAll(/(\d+)m([\d.]+)s/g)) {
    ms += Number(minutes) * 60_000 + Number(seconds) * 1000;
  }
  return ms;
}

interface RunnerFile {
  readonly text: string;
  /** Modification time, in wall-clock ms. */
  readonly changedAt: number;
}

/** The subdirectory for the runner's files. An unsandboxed command can also write there. */
export const runnerDirectory = 'runner';

/**
 * Reads a file in `runnerDirectory`. The attempt could have replaced it with anything, so only a
 * small regular file is accepted. Undefined otherwise.
 */
export async function readRunnerFile(
  directory: string,
  name: 'claim' | 'status' | 'expired',
): Promise<RunnerFile | undefined> {
  using attempt = Directory.find(directory);
  const found = await attempt?.read(`${runnerDirectory}/${name}`, fileBytesMax);
  if (!found || found.stats.size > fileBytesMax) return undefined;
  return { text: found.bytes.toString('latin1'), changedAt: Math.floor(found.stats.mtimeMs) };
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

/** Quotes text as a single POSIX shell word. The text may contain anything except NUL. */
export function shellQuote(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/**
 * The `oom_score_adj` of attempts. The OOM killer treats them as using an extra half of the
 * machine's memory.
 */
export const attemptOomScore = '500';

/** Starts the runner for a slot, in a new session that outlives this process. */
export async function startRunner(
  host: ExecHost,
  slot: number,
  network: RunnerNetwork,
  onGone: (runner: Runner) => void,
): Promise<Runner> {
  const hasEgress = network === 'online';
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
    runner = new Runner(child, { slot, uid, network }, onGone);
  } catch (error) {
    // Release the namespace, or its placeholder process would keep this process from exiting.
    release();
    throw error;
  }
  raiseOomScore(runner.pid);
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
 * runner, because an attempt cannot lower a value that root has set.
 */
function raiseOomScore(pid: number): void {
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, attemptOomScore);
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
  return startProgram(program, args, {
    cwd: host.attemptsDirectory,
    // Attempts must not inherit the daemon's environment. None of its descriptors are passed on
    // either.
    env: {},
    detached: true,
    // The exit pipe is descriptor 3. The start script reuses and closes that descriptor, so
    // attempts do not inherit the pipe.
    stdio: ['pipe', 'pipe', 'ignore', ...(exitPipe ? [exitPipe.writer] : [])],
  });
}
