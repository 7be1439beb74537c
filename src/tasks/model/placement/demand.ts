import { limits } from '../../../lib/limits.ts';
import { isolationLevels, priorities, type TaskSpec } from '../spec.ts';
import type { LentGpu } from './node-gpus.ts';
import { type Where, whereOf } from './selector.ts';

/** Memory reserved for a task that names none: room for a small interpreter. */
export const defaultMemoryBytes = 64 * 2 ** 20;
/** CPUs reserved for a task that names none. */
export const defaultCpus = 1;
/** The same for a service: it waits for most of its time, and others need whole ones. */
const defaultServiceCpus = 0;

/** Countable resources. CPUs are thousandths, so that sums stay exact. */
export interface Resources {
  readonly milliCpus: number;
  readonly memoryBytes: number;
}

/** The GPUs that a task asks for. */
export interface GpuDemand {
  readonly count: number;
  /** Of each, shared with others; null: it wants them for itself. */
  readonly memoryBytes: number | null;
  /** The least that each must have, e.g. 8.6; null: any. */
  readonly computeCapability: number | null;
  /** Absent: any is. */
  readonly isWanted?: (gpu: LentGpu) => boolean;
}

/** What a task asks of a node, in the scheduler's terms. */
export interface Demand {
  readonly resources: Resources;
  /** Null: none. */
  readonly gpus: GpuDemand | null;
  /** Free space; never less than `limits.diskFreeBytesMin`. */
  readonly diskBytes: number;
  readonly driver: string;
  /** What of the spec the node must understand. */
  readonly features: readonly Feature[];
  /** Names of the volumes that it uses. */
  readonly volumes: readonly string[];
  /** Folders of machines that it reads. */
  readonly mounts: readonly string[];
  /** Whose caches it uses, with their names. */
  readonly caches: readonly string[];
  /** What it is a part of: its members keep away from each other. Null: nothing. */
  readonly group: string | null;
  /** Does it prefer full machines, so that others stay free? */
  readonly isPacked: boolean;
  /** As it was written; null: anywhere. */
  readonly node: string | null;
  readonly where: Where | null;
  readonly platform: string | null;
  readonly architecture: string | null;
  readonly tags: readonly string[];
  /** It must run at one of these levels; null: at the node's best up to sandbox. */
  readonly isolationLevels: readonly number[] | null;
  /** Does it listen where only a network of its own lets everybody listen? */
  readonly hasSystemPort: boolean;
}

const systemPorts = 1024;

/** Fields of a spec that earlier versions of Muster ignore: a node says which of them it understands. */
export const features = [
  'ports',
  'secrets',
  'volumes',
  'image',
  'links',
  'mounts',
  'workdir',
  'caches',
  'memory_inputs',
  'memory_outputs',
] as const;
export type Feature = (typeof features)[number];

const isFeature: ReadonlySet<string> = new Set(features);

function featuresOf(spec: TaskSpec): readonly Feature[] {
  // A spec has few fields: to look for each of these by its name takes longer than all the rest of a demand.
  for (const name in spec) {
    if (isFeature.has(name)) return features.filter((one) => spec[one] !== undefined);
  }
  return none;
}

/** Of the many tasks that ask for nothing of a kind. */
const none: readonly never[] = [];

function namesOf(named: object | undefined): readonly string[] {
  return named === undefined ? none : Object.keys(named);
}

/** @param account whose task it is */
export function demandOf(spec: TaskSpec, group: string | null = null, account = ''): Demand {
  const { node = null } = spec.requirements ?? {};
  const where = node === null ? null : whereOf(node);
  return {
    resources: {
      milliCpus: Math.ceil(cpusOf(spec) * 1000),
      memoryBytes: spec.resources?.memory_bytes ?? defaultMemoryBytes,
    },
    gpus: gpuDemandOf(spec.resources ?? {}, where),
    diskBytes: Math.max(limits.diskFreeBytesMin, spec.resources?.disk_bytes ?? 0),
    driver: spec.driver ?? 'exec',
    features: featuresOf(spec),
    volumes: namesOf(spec.volumes),
    mounts: namesOf(spec.mounts),
    caches: spec.caches?.map((name) => `${account}/${name}`) ?? none,
    group,
    isPacked: spec.placement === 'pack',
    node,
    where,
    platform: spec.requirements?.platform ?? null,
    architecture: spec.requirements?.architecture ?? null,
    tags: spec.requirements?.tags ?? none,
    isolationLevels: levelsOf(spec),
    hasSystemPort: spec.ports !== undefined && hasSystemPort(spec.ports),
  };
}

function hasSystemPort(ports: NonNullable<TaskSpec['ports']>): boolean {
  return Object.values(ports).some(({ number = systemPorts }) => number < systemPorts);
}

/** What shows a program files in places of their own is a sandbox. */
export function needsSandbox({ secrets, volumes, mounts, workdir, caches }: TaskSpec): boolean {
  if ((volumes ?? mounts ?? workdir ?? caches) !== undefined) return true;
  return secrets !== undefined && Object.values(secrets).some((place) => place.startsWith('/'));
}

/** An image has its place in a container, or in a sandbox. */
export function levelsOf(spec: TaskSpec): readonly number[] | null {
  const { sandbox, container } = isolationLevels;
  const { isolation, image } = spec;
  if (isolation !== undefined) return [isolationLevels[isolation]];
  const isLinked = spec.links !== undefined;
  if (image === undefined) return isLinked || needsSandbox(spec) ? [sandbox] : null;
  return [sandbox, container];
}

function cpusOf({ resources, lifetime }: TaskSpec): number {
  return resources?.cpus ?? (lifetime === 'service' ? defaultServiceCpus : defaultCpus);
}

function gpuDemandOf(
  wanted: NonNullable<TaskSpec['resources']>,
  where: Where | null,
): GpuDemand | null {
  const { gpu_memory_bytes: memoryBytes = null, gpu_compute_capability: capability } = wanted;
  const isAsked = memoryBytes !== null || capability !== undefined;
  const count = wanted.gpus ?? (isAsked ? 1 : 0);
  if (count === 0) return null;
  const isWanted = where?.gpu && { isWanted: where.gpu };
  return { count, memoryBytes, computeCapability: capability ?? null, ...isWanted };
}

/** Tasks with equal keys ask for the same: what suits one of them best suits all. */
export function demandKey(demand: Demand, priority: number): string {
  const { resources, gpus, tags } = demand;
  return [
    priority,
    resources.milliCpus,
    resources.memoryBytes,
    gpus?.count,
    gpus?.memoryBytes,
    gpus?.computeCapability,
    demand.diskBytes,
    demand.driver,
    demand.features.join(),
    demand.volumes.join(),
    demand.mounts.join('\u0000'),
    demand.caches.join('\u0000'),
    demand.group,
    demand.isPacked,
    demand.isolationLevels?.join(),
    demand.hasSystemPort,
    demand.platform,
    demand.architecture,
    ...tags,
    // The last: see `anywhereKey`.
    demand.node,
    // No name in a spec can hold a NUL, so that no name can pass for two fields.
  ].join('\u0000');
}

/** The key of the same demand, were it not for where it is to run: `Demand.node`. */
export function anywhereKey(key: string, node: string): string {
  return key.slice(0, key.length - node.length);
}

export function priorityOf(spec: TaskSpec): number {
  return priorities[spec.priority ?? 'normal'];
}
