/**
 * Converts a task spec to a `Demand`: the resource request and constraints that placement checks.
 */

import {
  defaultMemoryBytes,
  type GpuDemand,
  type Resources,
} from '../../../domain/nodes/resources.ts';
import type { MountRequest } from '../../../domain/nodes/shares.ts';
import { type ApiRole, lesserRole } from '../../../domain/roles.ts';
import { gpuRuntimeOf } from '../../../domain/runtimes/gpu-runtimes.ts';
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { buildsEnvironment } from '../../../domain/tasks/packages.ts';
import { hasSetupNetwork } from '../../../domain/tasks/setup.ts';
import { priorities, type TaskSpec } from '../../../domain/tasks/spec.ts';
import {
  hostMountsOf,
  mountedVolumesOf,
  type VolumeAccess,
  volumeAccessOf,
  volumesOf,
} from '../../../domain/tasks/storage-spec.ts';
import { runtimeFor } from '../../../execution/runtimes/model/runtimes.ts';
import { type ContainerDemand, containerDemandOf } from './container-demand.ts';
import { networkDemandOf, type PolicyDemand } from './node-policy.ts';
import { type NodeSelector, parseNodeSelector } from './selector.ts';
import type { TaskPolicy } from './task-policy.ts';
import { type TrustNeed, trustNeedOf } from './trust.ts';

/** Default CPU reservation of a task. */
export const defaultCpus = 1;
/**
 * A service reserves no CPU by default, because it is mostly idle. A task needs a whole CPU by
 * default, so even a small reservation by a service would leave room for one task fewer.
 */
const defaultServiceCpus = 0;

/** A task's resource request and placement constraints. */
export interface Demand extends PolicyDemand {
  readonly resources: Resources;
  /** Number of nodes that must each provide the resources at once. Above 1 only for a multi-node job. */
  readonly nodeCount: number;
  readonly isService: boolean;
  /** Null if the task needs no GPU. */
  readonly gpus: GpuDemand | null;
  /** Required free disk space. Never less than `taskLimits.diskFreeBytesMin`. */
  readonly diskBytes: number;
  /** The time limit of an attempt, or 0 if it has none. */
  readonly timeoutMs: number;
  readonly driver: string;
  /** The spec fields that the node must support. */
  readonly features: readonly Feature[];
  /** Names of the volumes that the task uses. */
  readonly volumes: readonly string[];
  /** The id of the node that has the project paths in `mounts`. */
  readonly pathNodeId?: string | undefined;
  readonly volumeAccess: VolumeAccess;
  /** The shared directories that the task mounts. */
  readonly mounts: readonly MountRequest[];
  /** The sources in `mounts` that cannot come from another node, each with the reason. */
  readonly localMounts: readonly (readonly [source: string, reason: string])[];
  readonly account: string;
  /** The caches that the task uses, as `account/name`. */
  readonly caches: readonly string[];
  /** Id of the group whose tasks are spread across nodes (anti-affinity), or null. */
  readonly group: string | null;
  /** Whether to prefer full nodes (bin packing), so that other nodes stay free. */
  readonly isPacked: boolean;
  /** The text of the node selector, or null for any node. `where` is its parsed form. */
  readonly node: string | null;
  readonly where: NodeSelector | null;
  /** Null stands for Linux and Android, and for a node that `where` names. */
  readonly platform: string | null;
  /** What the task needs of Linux, apart from `features`, or null. */
  readonly linuxNeed: string | null;
  readonly architecture: string | null;
  readonly tags: readonly string[];
  /** Whether the task listens on a port below 1024, which requires its own network namespace. */
  readonly hasSystemPort: boolean;
  readonly container: ContainerDemand | null;
  /** Null if the task may run on an untrusted node. */
  readonly trustNeed: TrustNeed | null;
  /** Whether the task must stop when its lease expires. */
  readonly isLeased: boolean;
  /** Whether the task has `verify`. */
  readonly isVerified: boolean;
  /** Ids of the nodes that have already reported a result for a task with `verify`. */
  readonly voters: readonly string[];
  /** Null if the cluster has no policy. */
  readonly policy: TaskPolicy | null;
}

const systemPorts = 1024;

/** Spec fields that some nodes do not support. Workers on Windows and macOS support none of them. */
export const features = [
  'ports',
  'volumes',
  'image',
  'build',
  'restart',
  'container',
  'host_access',
  'links',
  'mounts',
  'files',
  'workdir',
  'caches',
  'packages',
  'setup',
  'memory_inputs',
  'memory_outputs',
  'host_network',
  'project_network',
  'nodes',
  'checkpoint',
  'coordinates',
  // Not a field: `project_network.engine`, which does not need the feature `project_network`.
  'engine_networks',
] as const;
export type Feature = (typeof features)[number];

const isFeature: ReadonlySet<string> = new Set(features);

function featuresOf(spec: TaskSpec): readonly Feature[] {
  // Most specs use none of these features. Looking up every feature would be the slowest part of
  // `demandOf`, so first check the few fields that the spec has.
  for (const name in spec) {
    if (isFeature.has(name)) return features.filter((one) => usesFeature(spec, one));
  }
  return none;
}

function usesFeature(spec: TaskSpec, feature: Feature): boolean {
  if (feature === 'engine_networks') return spec.project_network?.engine === true;
  if (feature === 'project_network' && spec.project_network?.engine) return false;
  return spec[feature] !== undefined;
}

/** A shared empty list, which avoids allocations in the common case. */
const none: readonly never[] = [];

/** The owner of a task, as the scheduler sees it. */
export interface TaskOwner {
  /** The owner's account. Caches and fair-share scheduling are per account. */
  readonly account: string;
  readonly role: ApiRole;
  /** An admin has permitted the host network for the owner. */
  readonly hasHostNetwork?: boolean;
}

const unknownOwner: TaskOwner = { account: '', role: 'submitter' };

/** Returns the role that policies and nodes see for work of an owner with this role. */
export function placementRole({ role_max: roleMax }: TaskSpec, ownerRole: ApiRole): ApiRole {
  return lesserRole(ownerRole, roleMax ?? ownerRole);
}

/** Returns the resource request and placement constraints of a spec. */
export function demandOf(
  spec: TaskSpec,
  group: string | null = null,
  { account, role, hasHostNetwork = false } = unknownOwner,
  policy: TaskPolicy | null = null,
): Demand {
  const { node = null } = spec.requirements ?? {};
  const where = node === null ? null : parseNodeSelector(node);
  const placedAs = placementRole(spec, role);
  const isolationLevels = levelsOf(spec, placedAs);
  return {
    resources: {
      milliCpus: Math.ceil(cpusOf(spec) * 1000),
      memoryBytes: memoryBytesOf(spec),
    },
    nodeCount: spec.nodes ?? 1,
    isService: spec.lifetime === 'service',
    gpus: gpuDemandOf(spec, where, isolationLevels),
    diskBytes: Math.max(taskLimits.diskFreeBytesMin, spec.resources?.disk_bytes ?? 0),
    timeoutMs: spec.timeout_ms ?? 0,
    driver: spec.driver ?? 'exec',
    features: featuresOf(spec),
    isLeased: spec.on_disconnect === 'exclusive',
    isVerified: spec.verify !== undefined,
    volumes: mountedVolumesOf(spec),
    mounts: hostMountsOf(spec),
    localMounts: spec.mounts === undefined ? none : localMountsOf(spec),
    account,
    pathNodeId: spec.host_access?.node_id,
    volumeAccess: volumeAccessOf(spec),
    caches: spec.caches?.map((name) => `${account}/${name}`) ?? none,
    group,
    isPacked: spec.placement === 'pack',
    node,
    where,
    platform: spec.requirements?.platform ?? null,
    linuxNeed: linuxNeedOf(spec),
    architecture: spec.requirements?.architecture ?? null,
    tags: spec.requirements?.tags ?? none,
    role: placedAs,
    hasHostNetwork,
    isolationLevels,
    network: networkDemandOf(hasSetupNetwork(spec) ? { ...spec, network: true } : spec),
    hasSystemPort: spec.ports !== undefined && hasSystemPort(spec.ports),
    container: containerDemandOf(spec),
    trustNeed: trustNeedOf(spec),
    voters: none,
    policy,
  };
}

/** The mounts that cannot use NFS, each with the reason. */
export function localMountsOf(spec: TaskSpec): Demand['localMounts'] {
  const all = [...hostMountsOf(spec), ...volumesOf(spec), ...(spec.files ?? [])];
  return hostMountsOf(spec).flatMap(({ source, target, writable }): Demand['localMounts'] => {
    if (spec.coordinates) return [[source, 'a batch is coordinated on the node of its share']];
    if (writable && spec.lifetime === 'service')
      return [
        [
          source,
          'a service cannot write to the share of another node; run it on that node, or see muster volumes replicate',
        ],
      ];
    if (spec.isolation === 'microvm')
      return [[source, 'a microVM can mount only the shares of its own node']];
    const inner = all.find((other) => other.target.startsWith(`${target}/`));
    return inner
      ? [[source, `the mount point ${inner.target} is inside it; choose another one`]]
      : [];
  });
}

function linuxNeedOf({ lifetime, terminal, limits }: TaskSpec): string | null {
  if (lifetime === 'service') return 'services';
  if (terminal) return 'terminals';
  const limit = limits?.cpus ?? limits?.memory_bytes ?? limits?.pids ?? limits?.file_size_bytes;
  return limit === undefined ? null : 'limits on CPU, memory, processes or file size';
}

function hasSystemPort(ports: NonNullable<TaskSpec['ports']>): boolean {
  return Object.values(ports).some(({ number = systemPorts }) => number < systemPorts);
}

/**
 * Whether the spec uses a feature that mounts files at given paths, which only a sandbox can do.
 */
export function needsSandbox(spec: TaskSpec): boolean {
  const { secrets, volumes, mounts, files, workdir, caches } = spec;
  // An environment contains absolute paths, which must be the same for every task.
  if (buildsEnvironment(spec)) return true;
  if ((volumes ?? mounts ?? files ?? workdir ?? caches) !== undefined) return true;
  return secrets !== undefined && Object.values(secrets).some((target) => target.startsWith('/'));
}

/**
 * Returns the acceptable isolation levels, or null for any up to the sandbox. The scheduler and the node both
 * choose from this list.
 *
 * Root in a container of Docker or Podman is root on the host, so only admins get the level `container`. For
 * other roles, the list is empty if the spec works only in an engine.
 * @param role See `placementRole`.
 */
export function levelsOf(spec: TaskSpec, role: ApiRole): readonly IsolationLevel[] | null {
  const { isolation, image } = spec;
  if (role !== 'admin' && needsEngine(spec)) return none;
  if (isolation !== undefined) return [isolation];
  const isLinked = (spec.links ?? spec.project_network) !== undefined;
  // `providesPackages` decides about the packages.
  const { packages: _, ...others } = spec;
  if (image === undefined) return isLinked || needsSandbox(others) ? ['sandbox'] : null;
  // The firewall of a rank knows it by its user, which an engine's container does not have for itself.
  return role === 'admin' && spec.nodes === undefined ? ['sandbox', 'container'] : ['sandbox'];
}

/** A build also has `isolation: container`. */
export function needsEngine({ isolation, project_network: network }: TaskSpec): boolean {
  return isolation === 'container' || network?.engine === true;
}

export const engineRule = 'Docker and Podman run only the work of admins';

function memoryBytesOf({ resources, limits, isolation }: TaskSpec): number {
  const guest = isolation && runtimeFor(isolation).guest;
  if (!guest) return resources?.memory_bytes ?? defaultMemoryBytes;
  const unreserved = Math.min(limits?.memory_bytes ?? Infinity, guest.memoryBytesDefault);
  return guest.withOverhead(resources?.memory_bytes ?? unreserved);
}

function cpusOf({ resources, lifetime, coordinates }: TaskSpec): number {
  // A coordinator must not keep its own items from running.
  if (coordinates) return 0;
  return resources?.cpus ?? (lifetime === 'service' ? defaultServiceCpus : defaultCpus);
}

function gpuDemandOf(
  spec: TaskSpec,
  where: NodeSelector | null,
  acceptable: Demand['isolationLevels'],
): GpuDemand | null {
  const { resources: requested = {} } = spec;
  const { gpu_memory_auto: isPacked, gpu_compute_capability: capability } = requested;
  const memoryBytes = requested.gpu_memory_bytes ?? (isPacked ? 0 : null);
  const impliesGpu = memoryBytes !== null || capability !== undefined || requested.all_gpus;
  const count = requested.gpus ?? (impliesGpu ? 1 : 0);
  if (count === 0) return null;
  const matchesSelector = where?.gpu && { matchesSelector: where.gpu };
  const levels = acceptable ?? ['none', 'sandbox'];
  const runtimes = levels.map((level) => gpuRuntimeOf(level, spec.image !== undefined)).reverse();
  return {
    count,
    ...(requested.all_gpus && { isAll: true }),
    ...(isPacked && { isPacked }),
    runtimes,
    selector: spec.requirements?.node,
    memoryBytes,
    computeCapability: capability ?? null,
    ...matchesSelector,
  };
}

/**
 * Returns a key that is equal for tasks with the same requirements. The scheduler groups such tasks, so that
 * it evaluates the nodes once for the whole group. The key is only compared, and never parsed.
 */
export function demandKey(demand: Demand): string {
  const { resources, gpus, mounts } = demand;
  return JSON.stringify([
    resources.milliCpus,
    resources.memoryBytes,
    demand.nodeCount,
    demand.isService,
    gpus && [
      gpus.count,
      gpus.isAll,
      gpus.isPacked,
      gpus.runtimes,
      gpus.memoryBytes,
      gpus.computeCapability,
    ],
    demand.diskBytes,
    demand.timeoutMs,
    demand.driver,
    demand.features,
    demand.volumes,
    demand.volumeAccess,
    mounts.length > 0 && [
      mounts.map(({ source, writable, optional, project }) => [
        source,
        writable,
        optional,
        project,
      ]),
      demand.account,
      demand.localMounts,
    ],
    demand.pathNodeId,
    demand.caches,
    demand.group,
    demand.isPacked,
    demand.isolationLevels,
    demand.hasSystemPort,
    demand.role,
    demand.hasHostNetwork,
    demand.network && Object.values(demand.network),
    demand.container,
    demand.trustNeed,
    demand.isLeased,
    demand.isVerified,
    demand.voters,
    demand.policy?.key,
    demand.platform,
    demand.linuxNeed,
    demand.architecture,
    demand.tags,
    demand.node,
  ]);
}

export function priorityOf(spec: TaskSpec): number {
  return priorities[spec.priority ?? 'normal'];
}
