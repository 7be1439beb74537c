import { type ChildProcess, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { chmod, rename, writeFile } from 'node:fs/promises';
import { uptime } from 'node:os';
import { join } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import type { UidMeter } from '../../lib/linux/cgroups.ts';
import { readUptimeMs } from '../../lib/system/clock.ts';
import type { ProcessIdentity } from '../../lib/system/process-table.ts';
import { openUntrusted } from '../../tasks/files/open-untrusted.ts';
import { makeEmptyNetwork, openWayOut } from '../network/isolated-network.ts';
import type { ExecHost } from './host.ts';

/** What a runner tells of the attempt it executes. */
interface RunnerListener {
  /** The command is about to be executed, as this process. */
  started(mainPid: number): void;
  /** The attempt is over. */
  ended(report: RunnerReport): void;
  /** An earlier daemon's runner has the attempt already, or may never have it. */
  refused(): void;
  /** The runner is gone, and with it the news of the attempt. */
  died(): void;
}

/**
 * What the attempts of a runner reach: the machine's network, or an empty one that is theirs alone. One of
 * its own is made for a single attempt, which others reach by it; `online` has a way out.
 */
export type RunnerNetwork = 'host' | 'empty' | 'own' | 'online';

/**
 * What a runner says of one attempt is never longer. More is not from `runner.sh`, but from a command
 * without a sandbox, which can speak in its name.
 */
const saidBytesMax = 4096;

/** One `runner.sh` process. Executes one attempt at a time, and outlives the daemon. */
export class Runner {
  /** Its place among the runners of this daemon; its uid is the slot's, where runners have their own. */
  readonly slot: number;
  readonly network: RunnerNetwork;
  readonly pid: number;
  /** Resolves when no process of an earlier attempt is left on its uid; rejects if it dies before. */
  readonly ready: Promise<void>;
  /** Resolves when its process is gone. */
  readonly gone: Promise<void>;
  /** CPU time of all its children when its last attempt ended. */
  childrenCpuMs = 0;
  /** What a control group had counted for its uid then; undefined when it was not read. */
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

  /** @param onGone is told when the process is gone, busy or idle. */
  constructor(
    child: ChildProcess,
    { slot, network }: Pick<Runner, 'slot' | 'network'>,
    onGone: (runner: Runner) => void,
  ) {
    const { stdin, stdout } = child;
    if (!stdin || !stdout) throw new TypeError('a runner needs pipes');
    this.slot = slot;
    this.network = network;
    this.pid = child.pid ?? 0;
    this.ready = this.#ready.promise;
    this.gone = this.#gone.promise;
    // Most callers do not wait for it, and hear of a death through their attempt.
    this.ready.catch(() => undefined);
    this.#stdin = stdin;
    this.#stdout = stdout;
    this.#child = child;
    // Writing to a runner that just died is no news: `exit` follows.
    stdin.on('error', () => undefined);
    stdout.on('error', () => undefined);
    stdout.setEncoding('latin1').on('data', (text: string) => this.#read(text));
    const gone = () => {
      if (this.#isGone) return;
      this.#isGone = true;
      // A command may hold the other end, and go on.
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

  /** Executes the attempt in `folder` (relative to the folder of all attempts). */
  execute(directory: string, flags: string, marker: string, listener: RunnerListener): void {
    if (this.#isGone) return listener.died();
    this.#listener = listener;
    this.#hasStarted = false;
    this.#reportLines = '';
    this.#stdin.write(`${directory} ${flags} ${marker}\n`);
  }

  /** Ends it, whatever it does. */
  async kill(): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.gone;
  }

  /** Lets it go: it finishes its attempt if it has one, and exits. Nothing is heard of it any more. */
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
    const said = this.#pending.length + this.#reportLines.length;
    if (said > saidBytesMax) this.#child.kill('SIGKILL');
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

/** The end of an attempt in the words of its runner. */
export interface RunnerReport {
  /** As a shell gives it: 0–255, 128 + n after signal n. */
  readonly status: number;
  /** The command was never executed. */
  readonly failed: boolean;
  /** The guard ended it, because its lease was over. */
  readonly leaseEnded: boolean;
  /** The runner itself was asked to end (SIGTERM) meanwhile. */
  readonly terminated: boolean;
  /** CPU time of all children of the runner so far, in ms; undefined when it was killed itself. */
  readonly childrenCpuMs: number | undefined;
}

/** A runner's claim on an attempt, written before anything of it was started. */
export interface RunnerClaim {
  readonly identity: ProcessIdentity;
  readonly childrenCpuMs: number;
}

/** Longest file of a runner that is read: they are three short lines. */
const fileBytesMax = 4096;

/**
 * Parses the two `times` lines and the `exit` line, as they stand in `status`, with blanks behind them, and
 * come on the runner's stdout. Undefined while the last line is not complete.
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

/** Parses the claim; undefined while it is not complete. */
export function parseRunnerClaim(text: string): RunnerClaim | undefined {
  const match = /^(\d+) (\d+) (\S+)\n\d+m[\d.]+s .*\n(\d+m[\d.]+s .*)\n$/.exec(text);
  if (!match) return undefined;
  const [, pid, startTicks, bootId = '-', children = ''] = match;
  return {
    identity: { pid: Number(pid), startTicks: Number(startTicks), bootId },
    childrenCpuMs: parseTimes(children),
  };
}

/** `0m1.25s 0m0.50s` (user and system time) in ms. */
function parseTimes(line: string): number {
  let ms = 0;
  for (const [, minutes, seconds] of line.matchAll(/(\d+)m([\d.]+)s/g)) {
    ms += Number(minutes) * 60_000 + Number(seconds) * 1000;
  }
  return ms;
}

interface RunnerFile {
  readonly text: string;
  /** Wall-clock ms of its last change. */
  readonly changedAt: number;
}

/** What a runner writes about an attempt; a command without a sandbox can write there, too. */
export const runnerDirectory = 'runner';

/**
 * Reads a file of a runner by its name in `runnerFolder`. The attempt could have put anything in its place,
 * so nothing but a small regular file is read. Undefined when there is none.
 */
export async function readRunnerFile(
  directory: string,
  name: 'claim' | 'status' | 'expired',
): Promise<RunnerFile | undefined> {
  await using file = await openUntrusted(join(directory, runnerDirectory, name));
  if (!file) return undefined;
  const stat = await file.stat();
  if (stat.size > fileBytesMax) return undefined;
  const { buffer, bytesRead } = await file.read(Buffer.alloc(fileBytesMax), 0, fileBytesMax, 0);
  return { text: buffer.toString('latin1', 0, bytesRead), changedAt: Math.floor(stat.mtimeMs) };
}

/** When a lease ends that has this much left: hundredths of a second since boot, as in /proc/uptime. */
export function leaseEnd(remainingMs: number): number {
  const uptimeMs = readUptimeMs() ?? uptime() * 1000;
  return Math.max(0, Math.floor((uptimeMs + remainingMs) / 10));
}

/**
 * Sets the end of the attempt's lease, which `runner.sh` and the start script read. The file is replaced, so
 * that they never read half; one writer at a time.
 */
export async function writeLease(directory: string, endsAt: number): Promise<void> {
  const next = join(directory, 'lease.next');
  await writeFile(next, `${endsAt}\n`);
  await chmod(next, 0o640);
  await rename(next, join(directory, 'lease'));
}

/** The text as one word of a POSIX shell, whatever it contains but NUL. */
export function shellQuote(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** How much sooner than others the kernel ends attempts: as if they used half of the memory more. */
export const attemptOomScore = '500';

/** Starts the runner of a slot, as a session of its own that outlives this process. */
export async function startRunner(
  host: ExecHost,
  slot: number,
  network: RunnerNetwork,
  onGone: (runner: Runner) => void,
): Promise<Runner> {
  const own = network === 'host' ? undefined : await makeEmptyNetwork(host.programs);
  const release = () => own?.release();
  const command = host.runnerCommand(slot);
  let runner: Runner;
  try {
    const child = startShell(host, own ? [...own.enter, ...command] : command);
    runner = new Runner(child, { slot, network }, onGone);
  } catch (error) {
    // What keeps the network would keep this process, too.
    release();
    throw error;
  }
  runner.ready.then(release, release);
  giveUpFirst(runner.pid);
  if (host.uidBase !== undefined && host.cgroups && runner.pid > 0) {
    const uid = host.uidBase + slot;
    // Without this the runner still works; what then does not, the self-test finds out.
    try {
      host.cgroups.admitRunner(runner.pid, uid);
    } catch {
      // See above.
    }
  }
  if (network === 'online') await openWayOut(host, runner);
  return runner;
}

/**
 * When the machine has no memory left, the kernel is to take what attempts run, and no daemon. Set from here
 * and not by the runner itself, because what root has set an attempt cannot take back.
 */
function giveUpFirst(pid: number): void {
  try {
    writeFileSync(`/proc/${pid}/oom_score_adj`, attemptOomScore);
  } catch {
    // It is gone already, or this system has no such thing.
  }
}

/** Throws when the process has too few file descriptors. */
function startShell(host: ExecHost, [program, ...args]: readonly [string, ...string[]]) {
  return spawn(program, args, {
    cwd: host.attemptsDirectory,
    // Nothing of the daemon's environment may reach an attempt. Of its descriptors none is passed on.
    env: {},
    detached: true,
    stdio: ['pipe', 'pipe', 'ignore'],
  });
}
