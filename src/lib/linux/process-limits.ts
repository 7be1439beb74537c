import { availableParallelism, totalmem } from 'node:os';
import { join } from 'node:path';
import { amountOf, fieldsOf } from '../../cluster/inventory/model/text-fields.ts';
import { countOf, readControl } from './cgroups.ts';

/** The text of a file below `/`; undefined when it is not there. */
export type ReadFile = (path: string) => string | undefined;

const ofThisMachine: ReadFile = (path) => readControl('/', path);

/** What this process may have of its machine. Infinity: all of it. */
export interface OwnLimits {
  readonly cpus: number;
  readonly memoryBytes: number;
  /** Of that, what new work could have now. */
  readonly memoryFreeBytes: number;
}

/**
 * The least that the control groups of this process allow, of both versions and up to the root: a container,
 * a service or a session may be limited anywhere above it.
 */
export function readOwnLimits(read: ReadFile = ofThisMachine): OwnLimits {
  const groups = ownGroups(read).map(({ directory, ...has }) => {
    const readHere: ReadFile = (name) => read(join(directory, name));
    return {
      cpus: has.cpu ? cpusOf(readHere, has.version) : Number.POSITIVE_INFINITY,
      ...(has.memory ? memoryOf(readHere, has.version) : anyMemory),
    };
  });
  return {
    cpus: Math.min(...groups.map(({ cpus }) => cpus)),
    memoryBytes: Math.min(...groups.map(({ memoryBytes }) => memoryBytes)),
    memoryFreeBytes: Math.min(...groups.map(({ memoryFreeBytes }) => memoryFreeBytes)),
  };
}

/** A control group, and what it may limit: files that cannot be there are not looked for. */
interface Group {
  readonly directory: string;
  readonly version: 1 | 2;
  readonly cpu: boolean;
  readonly memory: boolean;
}

type Memory = Omit<OwnLimits, 'cpus'>;
const anyMemory: Memory = {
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
  // Above `high` a group is slowed down until it has given memory back.
  const bounds = version === 2 ? ['memory.max', 'memory.high'] : ['memory.limit_in_bytes'];
  const known = bounds.map((name) => amountOf(read(name))).filter((bytes) => bytes !== undefined);
  if (known.length === 0) return anyMemory;
  const memoryBytes = Math.min(...known);
  const stat = read('memory.stat') ?? '';
  // What was only read from files goes when it is in the way.
  const cached = countOf(stat, 'total_inactive_file') || countOf(stat, 'inactive_file');
  const used = amountOf(read(version === 2 ? 'memory.current' : 'memory.usage_in_bytes')) ?? 0;
  return { memoryBytes, memoryFreeBytes: Math.max(0, memoryBytes - Math.max(0, used - cached)) };
}

/** The groups that this process is in, and all above them. */
function ownGroups(read: ReadFile): readonly Group[] {
  const membership = (read('proc/self/cgroup') ?? '').split('\n').map((line) => line.split(':'));
  const mounts = (read('proc/self/mounts') ?? '').split('\n').map((line) => line.split(' '));
  return mounts.flatMap(([, mountPoint = '', type, options = '']) => {
    const version = type === 'cgroup2' ? 2 : 1;
    const controllers = options.split(',');
    const [cpu, memory] = ['cpu', 'memory'].map(
      (name) => version === 2 || controllers.includes(name),
    );
    if (!type?.startsWith('cgroup') || !(cpu || memory)) return [];
    const own = membership.find(([number, names = '']) =>
      version === 2 ? number === '0' : names.split(',').some((name) => controllers.includes(name)),
    );
    const names = own?.slice(2).join(':').split('/').filter(Boolean) ?? [];
    // In a container the last of them may be the mount itself: then those below it are not there.
    return [...names.keys(), names.length].map((depth) => {
      const directory = join(mountPoint, ...names.slice(0, depth));
      return { directory, version, cpu: cpu === true, memory: memory === true } as const;
    });
  });
}

/** The memory of this machine, or of the container or service that this node is held in. */
export function usableMemoryBytes(): number {
  return Math.min(totalmem(), readOwnLimits().memoryBytes);
}

/**
 * The CPUs that this node may run on, or the share of them that it is held to. Less than one is lent as one:
 * most tasks do not say how little would do.
 */
export function usableCpus(): number {
  return Math.min(availableParallelism(), Math.max(1, readOwnLimits().cpus));
}
