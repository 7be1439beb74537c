/** Reads process information from procfs: status, ancestry, memory, owners and environments. */
import { readFileSync } from 'node:fs';
import { open, readdir, readFile } from 'node:fs/promises';
import { nextTurn } from './clock.ts';

/** Fields of `/proc/PID/stat` (proc(5)). */
export interface ProcessStat {
  readonly pid: number;
  readonly parentPid: number;
  readonly session: number;
  /** CPU time of the process and its waited-for children, in ms. */
  readonly cpuMs: number;
  /**
   * Start time in clock ticks since boot. With the pid, it identifies a process within one boot.
   */
  readonly startTicks: number;
  /** Whether the process has exited but has not been reaped. */
  readonly isZombie: boolean;
  /** Whether the process is stopped by SIGSTOP or a debugger. */
  readonly isStopped: boolean;
}

/** USER_HZ, the unit of times in /proc. It is 100 per second on Linux. */
const ticksPerSecond = 100;

/** Parses the content of `/proc/PID/stat`. Returns undefined if it is malformed. */
export function parseProcessStat(line: string): ProcessStat | undefined {
  // The command name is in parentheses and may itself contain spaces and parentheses.
  const nameEnd = line.lastIndexOf(')');
  if (nameEnd < 0) return undefined;
  const pid = Number.parseInt(line, 10);
  // Index 0 is field 3 in proc(5), the state.
  const fields = line.slice(nameEnd + 2).split(' ');
  const field = (manualNumber: number) => Number(fields[manualNumber - 3]);
  const numbers = {
    pid,
    parentPid: field(4),
    session: field(6),
    cpuMs: ((field(14) + field(15) + field(16) + field(17)) * 1000) / ticksPerSecond,
    startTicks: field(22),
  };
  if (!Object.values(numbers).every(Number.isFinite)) return undefined;
  const [state = ''] = fields;
  return { ...numbers, isZombie: /^[ZX]$/.test(state), isStopped: /^[Tt]$/.test(state) };
}

/** Reads a process's current status, or returns undefined if it is gone. Takes about 20 µs. */
export function readProcessStat(pid: number): ProcessStat | undefined {
  try {
    return parseProcessStat(readFileSync(`/proc/${pid}/stat`, 'latin1'));
  } catch {
    return undefined;
  }
}

/** Processes read per event loop tick, which takes about half a millisecond. */
const readsPerTick = 25;

/** Returns all pids in ascending order. */
export async function listPids(): Promise<number[]> {
  const names = await readdir('/proc');
  return names
    .map(Number)
    .filter(Number.isInteger)
    .sort((a, b) => a - b);
}

/**
 * Reads every process, or only those in `pids`. Processes that exit during the scan are omitted.
 */
export async function readProcessTable(pids?: readonly number[]): Promise<ProcessStat[]> {
  const table: ProcessStat[] = [];
  let tickReads = 0;
  for (const pid of pids ?? (await listPids())) {
    if (tickReads === readsPerTick) {
      await nextTurn();
      tickReads = 0;
    }
    tickReads += 1;
    const stat = readProcessStat(pid);
    if (stat) table.push(stat);
  }
  return table;
}

/** Returns the pids of all descendants of `root`, excluding `root` itself. */
export function descendants(table: readonly ProcessStat[], root: number): number[] {
  return processTree(table)(root).map(({ pid }) => pid);
}

/** Indexes a table once, and returns a function that finds the descendants of any process in it. */
export function processTree(table: readonly ProcessStat[]): (root: number) => ProcessStat[] {
  const children = Map.groupBy(table, ({ parentPid }) => parentPid);
  return (root) => {
    const found: ProcessStat[] = [];
    const toVisit = [...(children.get(root) ?? [])];
    for (let next = toVisit.pop(); next !== undefined; next = toVisit.pop()) {
      found.push(next);
      toVisit.push(...(children.get(next.pid) ?? []));
    }
    return found;
  };
}

/** Identifies one process in one boot of this machine. A pid alone can be reused. */
export interface ProcessIdentity {
  readonly pid: number;
  readonly startTicks: number;
  /** `/proc/sys/kernel/random/boot_id`, or `-` if it is not readable. */
  readonly bootId: string;
}

/** Returns the kernel's boot ID, or `-` if it is not readable, as on some Android devices. */
export async function readBootId(): Promise<string> {
  try {
    return (await readFile('/proc/sys/kernel/random/boot_id', 'latin1')).trim();
  } catch {
    return '-';
  }
}

/** Returns whether this exact process is still running. */
export function isAlive(identity: ProcessIdentity, bootId: string): boolean {
  if (identity.bootId !== bootId) return false;
  const stat = readProcessStat(identity.pid);
  return stat !== undefined && !stat.isZombie && stat.startTicks === identity.startTicks;
}

interface ProcessMemory {
  readonly residentBytes: number;
  /** The part that no file backs, and the part that is in swap. */
  readonly anonBytes: number;
  /** Peak resident set size. */
  readonly peakBytes: number;
}

/** Parses `/proc/PID/status`; undefined for a kernel thread or zombie, which have no memory. */
export function parseProcessMemory(status: string): ProcessMemory | undefined {
  const kibibytes = (name: string) => {
    const match = new RegExp(`^${name}:\\s+(\\d+) kB$`, 'm').exec(status);
    return match ? Number(match[1]) * 1024 : undefined;
  };
  const residentBytes = kibibytes('VmRSS');
  const peakBytes = kibibytes('VmHWM');
  const anonBytes = ['RssAnon', 'RssShmem', 'VmSwap'].reduce(
    (sum, name) => sum + (kibibytes(name) ?? 0),
    0,
  );
  return residentBytes === undefined || peakBytes === undefined
    ? undefined
    : { residentBytes, anonBytes, peakBytes };
}

export function readProcessMemory(pid: number): ProcessMemory | undefined {
  try {
    return parseProcessMemory(readFileSync(`/proc/${pid}/status`, 'latin1'));
  } catch {
    return undefined;
  }
}

/** Sends a signal, ignoring the error if the process has already exited. */
export function sendSignal(pid: number, signal: NodeJS.Signals | number): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has exited, or its pid now belongs to another user.
  }
}

/**
 * Signals processes so that none can react to the exit of another first. Otherwise the reader of a pipe
 * could take the death of its writer for the end of its input. Resumes those that were suspended.
 */
export function signalTogether(pids: readonly number[], signal: NodeJS.Signals | number): void {
  for (const step of ['SIGSTOP', signal, 'SIGCONT'] as const)
    for (const pid of pids) sendSignal(pid, step);
}

interface Owner {
  readonly uid: number;
  readonly threads: number;
}

/** Processes read per event loop tick, which takes about half a millisecond. */
const ownersPerTick = 15;

function readOwner(pid: number): Owner | undefined {
  try {
    const status = readFileSync(`/proc/${pid}/status`, 'latin1');
    const uid = /^Uid:\s+(\d+)/m.exec(status)?.[1];
    const threads = /^Threads:\s+(\d+)/m.exec(status)?.[1];
    return uid === undefined ? undefined : { uid: Number(uid), threads: Number(threads ?? 1) };
  } catch {
    return undefined;
  }
}

/** Returns a process's real uid, or undefined if the process is gone. */
export function processUid(pid: number): number | undefined {
  return readOwner(pid)?.uid;
}

/** Returns the number of threads per uid, which is what RLIMIT_NPROC limits. */
export async function threadsByUid(): Promise<Map<number, number>> {
  const counts = new Map<number, number>();
  for (const [index, pid] of (await listPids()).entries()) {
    if (index % ownersPerTick === ownersPerTick - 1) await nextTurn();
    const owner = readOwner(pid);
    if (owner) counts.set(owner.uid, (counts.get(owner.uid) ?? 0) + owner.threads);
  }
  return counts;
}

/** The environment variable that marks an attempt's processes. `runner.sh` uses the same name. */
export const attemptVariable = 'MUSTER_ATTEMPT';

/** Environments read concurrently. */
const concurrentReads = 32;
/**
 * Initial read size, enough for nearly every environment. The kernel's limit is 2 MiB (1/4 of the
 * stack).
 */
const firstReadBytes = 32 << 10;
/**
 * How many times to read the environment of a process that is in `exec`. That takes a millisecond,
 * or much longer under CPU contention.
 */
const triesMax = 1000;
/**
 * An environment counts as empty only after this many consecutive empty reads, because a starting
 * process briefly appears to have none.
 */
const emptyReadsMax = 3;

/**
 * Returns a process's initial environment as NUL-terminated `NAME=value` entries, or undefined if
 * the process is gone or belongs to another user.
 */
export async function readEnvironment(pid: number): Promise<string | undefined> {
  let emptyReads = 0;
  for (let tries = 0; tries < triesMax && emptyReads < emptyReadsMax; tries++) {
    const text = await readAtOnce(`/proc/${pid}/environ`).catch(() => undefined);
    // The environment reads as empty during `exec`.
    if (text !== '') return text;
    const size = await environmentSize(pid);
    if (size === undefined) return '';
    emptyReads = size === 0 ? emptyReads + 1 : 0;
  }
  return '';
}

/**
 * Reads a file with a single system call. If the process that the file describes called `exec`
 * between two reads, the rest of its environment would be missing.
 */
async function readAtOnce(path: string): Promise<string> {
  await using file = await open(path);
  for (let size = firstReadBytes; ; size *= 4) {
    const { bytesRead, buffer } = await file.read(Buffer.allocUnsafe(size), 0, size, 0);
    if (bytesRead < size) return buffer.toString('utf8', 0, bytesRead);
  }
}

/**
 * Returns the environment's size according to the kernel: NaN while it is being set up, or
 * undefined if the process has no address space and so will never have one.
 */
async function environmentSize(pid: number): Promise<number | undefined> {
  const stat = await readFile(`/proc/${pid}/stat`, 'latin1').catch(() => '');
  // The first field after the command name is field 3 in proc(5).
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const [memoryBytes = 0, start = 0, end = 0] = [23, 50, 51].map((at) => Number(fields[at - 3]));
  if (!(memoryBytes > 0)) return undefined;
  return end === 0 ? Number.NaN : end - start;
}

/**
 * Returns the value of an environment variable for each process that was started with it. Children
 * inherit variables, so this also finds descendants that have left their process group and session.
 * Other users' processes are unreadable and are omitted.
 */
export async function environmentValues(
  pids: readonly number[],
  variable: string,
): Promise<Map<number, string>> {
  const values = new Map<number, string>();
  const read = async (pid: number) => {
    const environment = await readEnvironment(pid);
    const line = environment?.split('\0').find((entry) => entry.startsWith(`${variable}=`));
    if (line !== undefined) values.set(pid, line.slice(variable.length + 1));
  };
  for (let at = 0; at < pids.length; at += concurrentReads) {
    await Promise.all(pids.slice(at, at + concurrentReads).map(read));
  }
  return values;
}
