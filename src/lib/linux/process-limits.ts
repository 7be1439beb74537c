/** Reads the CPU and memory limits that cgroups impose on the current process. */
import { availableParallelism, totalmem } from 'node:os';
import { join } from 'node:path';
import { amountOf, fieldsOf } from '../text-fields.ts';
import { countOf, readControl, workingSetOf } from './cgroups.ts';

/** Reads a file relative to `/`. Returns undefined if it does not exist. */
export type ReadFile = (path: string) => string | undefined;

const readLocalFile: ReadFile = (path) => readControl('/', path);

/** The resources that this process may use. Infinity means unlimited. */
export interface ProcessLimits {
  readonly cpus: number;
  readonly memoryBytes: number;
  /** The part of `memoryBytes` that is currently available for new work. */
  readonly memoryFreeBytes: number;
}

/**
 * Returns the tightest limits among this process's cgroups and their ancestors, in both v1 and v2.
 * A container, service or session can be limited at any level.
 */
export function readProcessLimits(read: ReadFile = readLocalFile): ProcessLimits {
  const groups = processGroups(read).map(({ directory, ...has }) => {
    const readHere: ReadFile = (name) => read(join(directory, name));
    return {
      cpus: has.cpu ? cpusOf(readHere, has.version) : Number.POSITIVE_INFINITY,
      ...(has.memory ? memoryOf(readHere, has.version) : unlimitedMemory),
    };
  });
  return {
    cpus: Math.min(...groups.map(({ cpus }) => cpus)),
    memoryBytes: Math.min(...groups.map(({ memoryBytes }) => memoryBytes)),
    memoryFreeBytes: Math.min(...groups.map(({ memoryFreeBytes }) => memoryFreeBytes)),
  };
}

/** A cgroup and the controllers that apply to it, so that files which cannot exist are not read. */
interface Group {
  readonly directory: string;
  readonly version: 1 | 2;
  readonly cpu: boolean;
  readonly memory: boolean;
}

type Memory = Omit<ProcessLimits, 'cpus'>;
const unlimitedMemory: Memory = {
  memoryBytes: Number.POSITIVE_INFINITY,
  memoryFreeBytes: Number.POSITIVE_INFINITY,
};

function cpusOf(read: ReadFile, version: Group['version']): number {
  const text =
    version === 2
      ? read('cpu.max')
      : `${read('cpu.cfs_quota_us')?.trim()} ${read('cpu.cfs_period_us')}`;
  const [quota, period] = fieldsOf(text ?? '').map(amountOf);
  return quota === undefined || !period ? Number.POSITIVE_INFINITY : quota / period;
}

function memoryOf(read: ReadFile, version: Group['version']): Memory {
  // `memory.high` is effectively a limit: above it, the kernel throttles the group to reclaim
  // memory.
  const bounds = version === 2 ? ['memory.max', 'memory.high'] : ['memory.limit_in_bytes'];
  const known = bounds.map((name) => amountOf(read(name))).filter((bytes) => bytes !== undefined);
  if (known.length === 0) return unlimitedMemory;
  const memoryBytes = Math.min(...known);
  const used = amountOf(read(version === 2 ? 'memory.current' : 'memory.usage_in_bytes')) ?? 0;
  const stat = read('memory.stat') ?? '';
  // Like `MemAvailable`, count the active page cache as available too.
  const activeBytes = countOf(stat, 'total_active_file') || countOf(stat, 'active_file');
  const neededBytes = Math.max(0, workingSetOf(used, stat) - activeBytes);
  return {
    memoryBytes,
    memoryFreeBytes: Math.max(0, memoryBytes - neededBytes),
  };
}

/** Returns this process's cgroups and all of their ancestors. */
function processGroups(read: ReadFile): readonly Group[] {
  const membership = (read('proc/self/cgroup') ?? '').split('\n').map((line) => line.split(':'));
  const mounts = (read('proc/self/mounts') ?? '').split('\n').map((line) => line.split(' '));
  return mounts.flatMap(([, mountPoint = '', type, options = '']) => {
    const version = type === 'cgroup2' ? 2 : 1;
    const controllers = options.split(',');
    const [cpu, memory] = ['cpu', 'memory'].map(
      (name) => version === 2 || controllers.includes(name),
    );
    if (!type?.startsWith('cgroup') || !(cpu || memory)) return [];
    const entry = membership.find(([number, names = '']) =>
      version === 2 ? number === '0' : names.split(',').some((name) => controllers.includes(name)),
    );
    const names = entry?.slice(2).join(':').split('/').filter(Boolean) ?? [];
    // In a container, the mount point may be the process's own group, so deeper paths may not
    // exist.
    return [...names.keys(), names.length].map((depth) => {
      const directory = join(mountPoint, ...names.slice(0, depth));
      return { directory, version, cpu: cpu === true, memory: memory === true } as const;
    });
  });
}

/**
 * Returns the machine's memory, or the limit of the node's container or service if that is lower.
 */
export function usableMemoryBytes(): number {
  return Math.min(totalmem(), readProcessLimits().memoryBytes);
}

/**
 * Returns the number of CPUs that this node may use, taking its CPU quota into account. The minimum
 * is 1, because most tasks do not request less.
 */
export function usableCpus(): number {
  return Math.min(availableParallelism(), Math.max(1, readProcessLimits().cpus));
}
