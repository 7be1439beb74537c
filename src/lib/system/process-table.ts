import { readFileSync } from 'node:fs';
import { open, readdir, readFile } from 'node:fs/promises';
import { nextTurn } from './clock.ts';

/** What the kernel says of one process in `/proc/PID/stat` (proc(5)). */
export interface ProcessStat {
  readonly pid: number;
  readonly parentPid: number;
  readonly session: number;
  /** CPU time of the process and its waited-for children, in ms. */
  readonly cpuMs: number;
  /** Start in clock ticks since boot. With the pid it names a process while the machine runs. */
  readonly startTicks: number;
  /** Ended, and only waiting for its parent to notice. */
  readonly isZombie: boolean;
  /** By SIGSTOP, or a debugger. */
  readonly isStopped: boolean;
}

/** USER_HZ: the unit of times in /proc, 100 per second on every Linux. */
const ticksPerSecond = 100;

/** Parses the one line of `/proc/PID/stat`; undefined if it is not such a line. */
export function parseProcessStat(line: string): ProcessStat | undefined {
  // The command name stands in parentheses and may itself hold spaces and parentheses.
  const nameEnd = line.lastIndexOf(')');
  if (nameEnd < 0) return undefined;
  const pid = Number.parseInt(line, 10);
  // Field 3 of the manual, the state, is index 0 here.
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

/** The process as it is now; undefined when it is gone. One small read of procfs, about 20 µs. */
export function readProcessStat(pid: number): ProcessStat | undefined {
  try {
    return parseProcessStat(readFileSync(`/proc/${pid}/stat`, 'latin1'));
  } catch {
    return undefined;
  }
}

/** Processes read per turn of the event loop: about half a millisecond. */
const readsPerTurn = 25;

/** The pids of this machine, ascending. */
export async function listPids(): Promise<number[]> {
  const names = await readdir('/proc');
  return names
    .map(Number)
    .filter(Number.isInteger)
    .sort((a, b) => a - b);
}

/** Every process (or only those of `pids`). What ends during the walk is left out. */
export async function readProcessTable(pids?: readonly number[]): Promise<ProcessStat[]> {
  const table: ProcessStat[] = [];
  let turnReads = 0;
  for (const pid of pids ?? (await listPids())) {
    if (turnReads === readsPerTurn) {
      await nextTurn();
      turnReads = 0;
    }
    turnReads += 1;
    const stat = readProcessStat(pid);
    if (stat) table.push(stat);
  }
  return table;
}

/** Pids below `root` in the tree of parents, without `root` itself. */
export function descendants(table: readonly ProcessStat[], root: number): number[] {
  const children = new Map<number, number[]>();
  for (const { pid, parentPid } of table) {
    const siblings = children.get(parentPid);
    if (siblings) siblings.push(pid);
    else children.set(parentPid, [pid]);
  }
  const found: number[] = [];
  const toVisit = [...(children.get(root) ?? [])];
  for (let pid = toVisit.pop(); pid !== undefined; pid = toVisit.pop()) {
    found.push(pid);
    toVisit.push(...(children.get(pid) ?? []));
  }
  return found;
}

/** Names one process of one boot of this machine; a pid alone is reused. */
export interface ProcessIdentity {
  readonly pid: number;
  readonly startTicks: number;
  /** `/proc/sys/kernel/random/boot_id`, or `-` where the system hides it. */
  readonly bootId: string;
}

/** The id of this boot of the machine, or `-` where the system hides it (some Androids). */
export async function readBootId(): Promise<string> {
  try {
    return (await readFile('/proc/sys/kernel/random/boot_id', 'latin1')).trim();
  } catch {
    return '-';
  }
}

/** Does exactly this process still exist? */
export function isAlive(identity: ProcessIdentity, bootId: string): boolean {
  if (identity.bootId !== bootId) return false;
  const stat = readProcessStat(identity.pid);
  return stat !== undefined && !stat.isZombie && stat.startTicks === identity.startTicks;
}

interface ProcessMemory {
  readonly residentBytes: number;
  /** The most it ever had resident. */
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
  return residentBytes === undefined || peakBytes === undefined
    ? undefined
    : { residentBytes, peakBytes };
}

export function readProcessMemory(pid: number): ProcessMemory | undefined {
  try {
    return parseProcessMemory(readFileSync(`/proc/${pid}/status`, 'latin1'));
  } catch {
    return undefined;
  }
}

/** Signals a process that may have ended by itself meanwhile. */
export function sendSignal(pid: number, signal: NodeJS.Signals): void {
  try {
    process.kill(pid, signal);
  } catch {
    // Gone, or not ours any more: there is nothing to signal.
  }
}

interface Owner {
  readonly uid: number;
  readonly threads: number;
}

/** Processes read per turn of the event loop: about half a millisecond. */
const ownersPerTurn = 15;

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

/** The real uid of a process; undefined when it is gone. */
export function processUid(pid: number): number | undefined {
  return readOwner(pid)?.uid;
}

/** How many threads each uid of this machine has: what RLIMIT_NPROC counts. */
export async function threadsByUid(): Promise<Map<number, number>> {
  const counts = new Map<number, number>();
  for (const [index, pid] of (await listPids()).entries()) {
    if (index % ownersPerTurn === ownersPerTurn - 1) await nextTurn();
    const owner = readOwner(pid);
    if (owner) counts.set(owner.uid, (counts.get(owner.uid) ?? 0) + owner.threads);
  }
  return counts;
}

/** The variable by which the processes of an attempt are found again. `runner.sh` knows it, too. */
export const attemptVariable = 'MUSTER_ATTEMPT';

/** Environments read at once. */
const readsAtOnce = 32;
/** Nearly every environment is smaller. The kernel bounds them by a quarter of the stack: 2 MiB. */
const firstReadBytes = 32 << 10;
/** Looks at a process that executes a program; it takes a millisecond, and many where CPUs are scarce. */
const triesMax = 1000;
/** For a moment of its start every process looks as if it had an empty environment. */
const emptyLooksMax = 3;

/**
 * The environment that a process was started with, `NAME=value` and NUL for each variable; undefined when
 * it is gone or belongs to another user.
 */
export async function readEnvironment(pid: number): Promise<string | undefined> {
  let emptyLooks = 0;
  for (let tries = 0; tries < triesMax && emptyLooks < emptyLooksMax; tries++) {
    const text = await readAtOnce(`/proc/${pid}/environ`).catch(() => undefined);
    // While it executes a program, the kernel shows none.
    if (text !== '') return text;
    const size = await environmentSize(pid);
    if (size === undefined) return '';
    emptyLooks = size === 0 ? emptyLooks + 1 : 0;
  }
  return '';
}

/** In one call: between two the process may execute another program, and the rest would be missing. */
async function readAtOnce(path: string): Promise<string> {
  await using file = await open(path);
  for (let size = firstReadBytes; ; size *= 4) {
    const { bytesRead, buffer } = await file.read(Buffer.allocUnsafe(size), 0, size, 0);
    if (bytesRead < size) return buffer.toString('utf8', 0, bytesRead);
  }
}

/**
 * How long the kernel says that it is. Undefined: the process has no memory, and will have no environment.
 * NaN: it is being set up.
 */
async function environmentSize(pid: number): Promise<number | undefined> {
  const stat = await readFile(`/proc/${pid}/stat`, 'latin1').catch(() => '');
  // Field 3 of the manual (proc(5)) comes first behind the name.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const [memoryBytes = 0, start = 0, end = 0] = [23, 50, 51].map((at) => Number(fields[at - 3]));
  if (!(memoryBytes > 0)) return undefined;
  return end === 0 ? Number.NaN : end - start;
}

/**
 * The value of a variable in the environment that each of the processes was started with, for those
 * that have it. Children inherit it, so it finds what left the process group and session of its
 * ancestor. Processes of other users cannot be read, and are left out.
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
  for (let at = 0; at < pids.length; at += readsAtOnce) {
    await Promise.all(pids.slice(at, at + readsAtOnce).map(read));
  }
  return values;
}
