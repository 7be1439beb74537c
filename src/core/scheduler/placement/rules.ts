/** The placement rules: the filters that a node must pass to run a task. */

import { versionProblemText } from '../../../domain/nodes/liveness.ts';
import type { GpuDemand } from '../../../domain/nodes/resources.ts';
import { missingShare } from '../../../domain/nodes/shares.ts';
import { formatLevels, isAtLeast } from '../../../domain/runtimes/isolation.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { formatDuration } from '../../../lib/duration.ts';
import {
  isPortableSystem,
  type PortableSystem,
  portableSystems,
} from '../../../lib/operating-system.ts';
import type { Candidate } from './candidate.ts';
import { containerRefusal, lentRule, privilegeRefusal } from './container-demand.ts';
import { type Demand, engineRule, type Feature } from './demand.ts';
import {
  consentRefusal,
  isolationGap,
  providesPackages,
  unisolatedSetting,
} from './isolation-gap.ts';
import { networkRefusal, roleRefusal } from './node-policy.ts';
import {
  isRemote,
  lockedPathOf,
  offlineServer,
  servedShareRefusal,
  serversOf,
} from './remote-mounts.ts';

/**
 * One placement rule. A permanent rule checks static properties of a node, and the others check its
 * current state. A task that fails a permanent rule on every node cannot run on the current
 * cluster.
 */
export interface Rule {
  readonly name: string;
  readonly isPermanent: boolean;
  passes(node: Candidate, demand: Demand): boolean;
  /** Describes how the node compares with the demand, whether the rule passes or fails. */
  describe(node: Candidate, demand: Demand): string;
}

const cpus = (milliCpus: number) => `${milliCpus / 1000} CPU${milliCpus === 1000 ? '' : 's'}`;
const mebibytes = (bytes: number) => `${Math.round(bytes / 2 ** 20)} MiB`;
const gpuRequestText = ({ count, isAll, memoryBytes, computeCapability }: GpuDemand) =>
  [
    isAll ? 'all GPUs' : `${count} GPU${count === 1 ? '' : 's'}`,
    ...(memoryBytes === null ? ['for exclusive use'] : []),
    ...(memoryBytes ? [`with ${mebibytes(memoryBytes)} free`] : []),
    ...(computeCapability === null ? [] : [`of compute capability ${computeCapability}`]),
  ].join(' ');
const list = (items: Iterable<string | number>) => [...items].join(', ') || 'none';

export const hasCpus = ({ capacity, reserved }: Candidate, { resources }: Demand) =>
  resources.milliCpus <= capacity.milliCpus - reserved.milliCpus;

/** Returns the node's unreserved memory, capped by its measured free memory. */
export const freeMemory = ({ capacity, reserved, memoryFreeBytes }: Candidate) =>
  Math.max(0, Math.min(capacity.memoryBytes - reserved.memoryBytes, memoryFreeBytes));

export const firstMissingShare = (node: Candidate, { mounts, pathNodeId }: Demand) =>
  mounts.find((mount) =>
    mount.project === undefined
      ? !mount.optional &&
        missingShare(node.shares ?? {}, mount) !== undefined &&
        !(isRemote(node, mount) && serversOf(node, mount).length > 0)
      : node.isLent || node.id !== pathNodeId,
  );

function firstShareRefusal(node: Candidate, demand: Demand): string | undefined {
  // A lender could give any directory the name of the share, and then choose the items of the batch.
  if (node.isLent && demand.features.includes('coordinates'))
    return 'a batch cannot use the share of a lent machine';
  // A lender could reach an omitted share by running a command in another rank.
  const mayOmit = !node.isLent || demand.nodeCount <= 1;
  for (const mount of demand.mounts) {
    const refusal = mount.optional && mayOmit ? null : servedShareRefusal(node, demand, mount);
    if (refusal !== null) return refusal;
  }
  return undefined;
}

const sourceOfSeveralRanks = (node: Candidate, demand: Demand) =>
  demand.nodeCount > 1 ? node.shareWriters?.sharedSources(node, demand)[0] : undefined;

export const singleWriterAdvice =
  'which allows one writer: if no program needs file locks in it, share it again on each node with --write --no-locks';

/** Whether a task needs more disk than a pool declares. Unlike a node's free space, that cannot grow. */
const exceedsPoolDisk = ({ isPool, diskFreeBytes }: Candidate, { diskBytes }: Demand) =>
  isPool === true && diskBytes > diskFreeBytes;

/** Returns the policies for the task on the host network, if this node would run it there unasked. */
function fallbackPolicy(node: Candidate, demand: Demand) {
  const onHost = demand.policy?.onHostNetwork;
  return onHost && isolationGap(node, demand) !== null ? onHost : null;
}

export function permanentPolicyRefusal(node: Candidate, demand: Demand): string | null {
  const onHost = fallbackPolicy(node, demand);
  if (onHost === null) return demand.policy?.permanentRefusal(node) ?? null;
  const refusal = onHost.rejection ?? onHost.permanentRefusal(node);
  return refusal && `the node would run the task on the host network: ${refusal}`;
}

export function policyRefusal(node: Candidate, demand: Demand): string | null {
  const { policy } = demand;
  return policy && (policy.rejection ?? (fallbackPolicy(node, demand) ?? policy).refusal(node));
}

const lacksPackages = (node: Candidate, features: Demand['features']) =>
  features.includes('packages') && !providesPackages(node);

export const rules: readonly Rule[] = [
  {
    name: 'node',
    isPermanent: true,
    passes: (node, { where }) => where?.missing(node, node.hasRegistered) === undefined,
    describe: (node, { where }) => {
      const missing = where?.missing(node, node.hasRegistered);
      if (missing === undefined) return 'the task may run on this node';
      // Muster itself selects nodes by id, for example for a project. Users would not recognise the id.
      return /^[\da-f]{32}$/.test(missing)
        ? 'the task is pinned to another node'
        : `the node does not match ${missing}`;
    },
  },
  {
    name: 'trust',
    isPermanent: true,
    passes: ({ isUntrusted }, { trustNeed }) => isUntrusted !== true || trustNeed === null,
    describe: ({ isUntrusted, isPool }, { trustNeed }) => {
      if (isUntrusted !== true) return 'the node is trusted';
      if (trustNeed === null) return 'the node is untrusted, and the task allows that';
      if (trustNeed === 'default' && isPool)
        return 'the pool is untrusted, and the task lacks --allow-untrusted';
      if (trustNeed === 'default')
        return 'the node is untrusted: name it with --on, use --allow-untrusted, or run muster nodes trust';
      return `the node is untrusted, and work with ${trustNeed} runs only on trusted nodes`;
    },
  },
  {
    name: 'reach',
    isPermanent: true,
    passes: ({ isOutbound }, demand) => isOutbound !== true || directReachNeed(demand) === null,
    describe: ({ isOutbound }, demand) => {
      if (isOutbound !== true) return 'the node accepts connections from other nodes';
      const need = directReachNeed(demand);
      return need === null
        ? 'the node is outbound-only, which is enough for the task'
        : `the node is outbound-only, and ${need} needs direct connections between nodes`;
    },
  },
  {
    name: 'lifetime',
    isPermanent: true,
    passes: (node, demand) => lifetimeRefusal(node, demand) === null,
    describe: (node, demand) =>
      lifetimeRefusal(node, demand) ?? 'the node stays long enough for the task',
  },
  {
    name: 'role',
    isPermanent: true,
    passes: ({ policy }, { role }) => roleRefusal(policy, role) === null,
    describe: ({ policy }, { role }) =>
      roleRefusal(policy, role) ?? `the node runs tasks of the ${role} role`,
  },
  {
    name: 'driver',
    isPermanent: true,
    passes: (node, demand) => node.drivers.has(demand.driver),
    describe: (node, demand) => `needs driver ${demand.driver}, the node has ${list(node.drivers)}`,
  },
  {
    name: 'features',
    isPermanent: true,
    passes: (node, demand) =>
      demand.features.every((name) => node.features.has(name)) && !lacksLease(node, demand),
    describe: (node, demand) => {
      if (lacksLease(node, demand))
        return '--on-disconnect exclusive and Slurm jobs need /proc/uptime, which the node cannot read';
      const missing = demand.features.filter((name) => !node.features.has(name));
      if (missing.length === 0) return 'the node supports all requested features';
      if (isPortableSystem(node.platform)) return notOnPortable(node.platform, list(missing));
      // A node also omits the `links` feature if it cannot create network namespaces for tasks. An
      // upgrade would not help then, so give different advice.
      if (missing.includes('links'))
        return 'links require a node that runs as root and has a sandbox: run muster doctor on it';
      if (missing.includes('engine_networks'))
        return 'the project uses Docker’s networks: start Docker on the node, or deploy the project again';
      if (missing.includes('project_network') && node.features.has('engine_networks'))
        return 'with only Docker, a project cannot have replicas, placement constraints, ipam, named networks or services without an image: remove those, or install slirp4netns and nftables with sudo muster setup';
      if (missing.includes('project_network'))
        return 'project networks require a node with a sandbox or a container engine, slirp4netns and nftables: run sudo muster setup on it';
      if (missing.includes('coordinates'))
        return 'the Muster version on the node does not support map --share: muster upgrade';
      return `the Muster version on the node does not support ${list(missing)}: muster upgrade`;
    },
  },
  {
    name: 'isolation',
    isPermanent: true,
    // A node with no isolation level cannot run commands, because its driver did not start.
    passes: (node, { isolationLevels: needed, features }) =>
      needed === null
        ? node.isolationLevels.size > 0 && !lacksPackages(node, features)
        : needed.some((level) => node.isolationLevels.has(level)),
    describe: (node, { isolationLevels: needed, features, role }) => {
      const { isolationLevels: levels, isLent } = node;
      if (isLent && levels.size === 0)
        return `the node is lent and has no sandbox: its owner can run muster doctor, or set ${unisolatedSetting}`;
      if (isLent && needed?.[0] === 'container') return 'a lent node does not use Docker or Podman';
      if (levels.size === 0) return 'the node cannot run commands: run muster doctor on it';
      if (lacksPackages(node, features))
        return 'the node has no sandbox, which packages need: run sudo muster setup on it';
      if (needed === null) return `needs any level, the node has ${formatLevels(levels)}`;
      if (needed.includes('microvm'))
        return 'the node cannot run microVMs: run muster doctor on it';
      if (needed.length === 0 && !features.includes('engine_networks'))
        return `${engineRule}: remove --isolation container, or have an admin submit the work`;
      const hasOnlyEngine = levels.has('container') && !levels.has('sandbox');
      if (needed.length === 0 || (hasOnlyEngine && features.includes('image') && role !== 'admin'))
        return `${engineRule}: run sudo muster setup on the node to install Muster’s own runtime, or have an admin submit the work`;
      const isRefused = needed.every((one) => [...levels].every((level) => !isAtLeast(one, level)));
      const remedy =
        needed.includes('sandbox') && !levels.has('sandbox')
          ? ' (it has no sandbox: run sudo muster setup on it)'
          : needed.includes('container') && !levels.has('container')
            ? ' (install Docker or Podman on it)'
            : '';
      const setting = isRefused ? ' (worker.isolation_min on that node sets the minimum)' : remedy;
      return `needs isolation ${formatLevels(needed, ' or ')}, the node has ${formatLevels(levels)}${setting}`;
    },
  },
  {
    name: 'container',
    isPermanent: true,
    passes: (node, demand) => containerRefusal(node, demand) === null,
    describe: (node, demand) =>
      containerRefusal(node, demand) ?? 'the node supports all requested container settings',
  },
  {
    name: 'privileged',
    isPermanent: true,
    passes: (node, demand) => privilegeRefusal(node, demand) === null,
    describe: (node, demand) =>
      privilegeRefusal(node, demand) ?? 'the node allows all requested privileges',
  },
  {
    name: 'system port',
    isPermanent: true,
    // A task can listen on a port below 1024 only in its own network namespace. A container has
    // one. So does a member of a project, and any task on a node that supports `links` unless the task
    // uses the host network.
    passes: ({ features, isolationLevels: levels }, demand) =>
      !demand.hasSystemPort ||
      demand.container?.isPrivileged === true ||
      demand.network?.isInProject === true ||
      (features.has('links') && !demand.network?.isHost) ||
      (demand.isolationLevels?.includes('container') === true && levels.has('container')),
    describe: (_node, { hasSystemPort }) =>
      hasSystemPort
        ? 'a port below 1024 requires a node that runs as root (sudo muster setup), and a sandbox cannot use it with --host-network'
        : 'the task uses no port below 1024',
  },
  {
    name: 'network',
    isPermanent: true,
    passes: (node, demand) => networkRefusalOn(node, demand) === null,
    describe: (node, demand) =>
      networkRefusalOn(node, demand) ?? 'the node allows the requested network access',
  },
  {
    name: 'platform',
    isPermanent: true,
    passes: (node, demand) =>
      (demand.platform === null || demand.platform === node.platform) &&
      portableRefusal(node, demand) === null &&
      (demand.architecture === null || demand.architecture === node.architecture),
    describe: (node, demand) =>
      portableRefusal(node, demand) ??
      `needs ${demand.platform ?? 'any'}/${demand.architecture ?? 'any'}, the node is ${node.platform}/${node.architecture}`,
  },
  {
    name: 'consent',
    isPermanent: true,
    passes: (node, demand) => consentRefusal(node, demand) === null,
    describe: (node, demand) =>
      consentRefusal(node, demand) ?? "the task is isolated, or the node's owner allows less",
  },
  {
    name: 'tags',
    isPermanent: true,
    passes: (node, demand) => demand.tags.every((tag) => node.tags.has(tag)),
    describe: (node, { tags }) => {
      const missing = tags.filter((tag) => !node.tags.has(tag));
      return missing.length === 0
        ? 'the node has all required tags'
        : `the node has no tag ${missing.join(', ')}`;
    },
  },
  {
    name: 'size',
    isPermanent: true,
    passes: (node, demand) =>
      demand.resources.milliCpus <= node.capacity.milliCpus &&
      demand.resources.memoryBytes <= node.capacity.memoryBytes &&
      !exceedsPoolDisk(node, demand),
    describe: (node, demand) => {
      const { capacity, diskFreeBytes } = node;
      const { resources, diskBytes } = demand;
      if (exceedsPoolDisk(node, demand)) {
        const declared =
          diskFreeBytes > taskLimits.diskFreeBytesMin ? mebibytes(diskFreeBytes) : 'none';
        return `needs ${mebibytes(diskBytes)} of disk, and the pool declares ${declared}: see --disk of muster pools add`;
      }
      return (
        `needs ${cpus(resources.milliCpus)}, ${mebibytes(resources.memoryBytes)}; ` +
        `the node lends ${cpus(capacity.milliCpus)}, ${mebibytes(capacity.memoryBytes)}`
      );
    },
  },
  {
    name: 'gpu-kind',
    isPermanent: true,
    passes: ({ gpus }, demand) => demand.gpus === null || gpus.couldFit(demand.gpus),
    describe: ({ gpus }, demand) =>
      demand.gpus === null
        ? 'needs no GPU'
        : [
            `needs ${gpuRequestText(demand.gpus)}`,
            ...gpus.failuresFor(demand.gpus),
            gpus.offer,
          ].join('; '),
  },
  {
    name: 'mounts',
    isPermanent: true,
    passes: (node, demand) => firstMissingShare(node, demand) === undefined,
    describe: (node, demand) => {
      const { shares = {} } = node;
      const mount = firstMissingShare(node, demand);
      if (mount === undefined) return 'the node shares all requested directories';
      const needed = `${mount.source}${mount.writable ? ' for writing' : ''}`;
      if (mount.project !== undefined)
        return node.isLent
          ? lentRule
          : `needs ${needed} on the node for which an admin has approved it`;
      const orServe = isRemote(node, mount)
        ? ', or add --serve on a trusted node that has the files'
        : '';
      return `needs ${needed}, the node shares ${list(shares.directories ?? [])}: run ${missingShare(shares, mount)} ${node.isLent ? 'on that node' : `--node ${node.name}`}${orServe}`;
    },
  },
  {
    name: 'served shares',
    isPermanent: true,
    passes: (node, demand) => firstShareRefusal(node, demand) === undefined,
    describe: (node, demand) =>
      firstShareRefusal(node, demand) ?? 'no served share excludes the node',
  },
  {
    name: 'single writer',
    isPermanent: true,
    passes: (node, demand) => sourceOfSeveralRanks(node, demand) === undefined,
    describe: (node, demand) => {
      const source = sourceOfSeveralRanks(node, demand);
      return source === undefined
        ? 'every share allows enough writers'
        : `every rank would write to ${source}, ${singleWriterAdvice}`;
    },
  },
  {
    name: 'volumes',
    isPermanent: true,
    passes: ({ id, volumes }, demand) => volumes?.findOnOtherNode(id, demand.volumes) === undefined,
    describe: ({ id, volumes }, demand) => {
      const name = volumes?.findOnOtherNode(id, demand.volumes);
      if (name === undefined) return 'no requested volume is on another node';
      return `volume ${name} is on another node: see muster volumes list`;
    },
  },
  {
    name: 'verify',
    isPermanent: true,
    passes: ({ id }, { voters }) => !voters.includes(id),
    describe: ({ id }, { voters }) =>
      voters.includes(id)
        ? 'the node has already run the task, and another node must verify its result'
        : 'the task has no result from this node to verify',
  },
  {
    name: 'policy',
    isPermanent: true,
    passes: (node, demand) => !permanentPolicyRefusal(node, demand),
    describe: (node, demand) =>
      permanentPolicyRefusal(node, demand) ?? 'no policy rule excludes the node permanently',
  },
  {
    // Every attempt of every task passes this rule, however the task was created. Checks at submission
    // only report a violation earlier.
    name: 'policy now',
    isPermanent: false,
    passes: (node, demand) => !policyRefusal(node, demand),
    describe: (node, demand) =>
      policyRefusal(node, demand) ?? 'the policies allow the task on this node',
  },
  {
    name: 'online',
    isPermanent: false,
    passes: (node) => node.online,
    describe: ({ online, isAsleep, versionProblem }) => {
      if (versionProblem) return versionProblemText(versionProblem);
      if (isAsleep) return 'the node is asleep';
      return online ? 'the node is connected' : 'the node is not connected';
    },
  },
  {
    name: 'share server',
    isPermanent: false,
    passes: (node, demand) => offlineServer(node, demand) === undefined,
    describe: (node, demand) => {
      const server = offlineServer(node, demand);
      return server
        ? `${server.name} serves a share that the task mounts, and is not connected`
        : 'the task needs no share of a disconnected node';
    },
  },
  {
    name: 'lending',
    isPermanent: false,
    passes: (node) => node.closedReason === null,
    describe: (node) => node.closedReason ?? 'the lending rules allow tasks',
  },
  {
    name: 'drain',
    isPermanent: false,
    passes: (node) => !node.draining,
    describe: (node) =>
      node.draining ? 'the node is being drained' : 'the node accepts new tasks',
  },
  {
    name: 'share in use',
    isPermanent: false,
    passes: (node, demand) =>
      !node.shareWriters?.excludes(node, demand) && !lockedPathOf(node, demand),
    describe: (node, demand) => {
      const locked = lockedPathOf(node, demand);
      if (locked) return `a move or a restore is using ${locked}`;
      const unlocked = node.shareWriters?.unlockedWriterOf(node, demand, 'task');
      if (unlocked)
        return `task ${unlocked.taskId} writes to ${unlocked.source}, and file locks would not hold because one of the two tasks cannot use NFS: mount separate subdirectories to run them together`;
      const conflict = node.shareWriters?.conflictOf(node, demand);
      return conflict === undefined
        ? 'no other writer excludes the task from a share'
        : `task ${conflict.taskId} writes to ${conflict.source}, ${singleWriterAdvice}`;
    },
  },
  {
    name: 'cpus',
    isPermanent: false,
    passes: hasCpus,
    describe: ({ capacity, reserved }, { resources }) =>
      `needs ${cpus(resources.milliCpus)}, ${(capacity.milliCpus - reserved.milliCpus) / 1000} of ${capacity.milliCpus / 1000} are free`,
  },
  {
    name: 'memory',
    isPermanent: false,
    passes: (node, { resources }) => resources.memoryBytes <= freeMemory(node),
    describe: (node, { resources }) =>
      `needs ${mebibytes(resources.memoryBytes)}, ${mebibytes(freeMemory(node))} of ${mebibytes(node.capacity.memoryBytes)} are free`,
  },
  {
    name: 'gpus',
    isPermanent: false,
    passes: ({ gpus }, demand) => demand.gpus === null || gpus.pick(demand.gpus) !== null,
    describe: ({ gpus }, demand) =>
      demand.gpus === null
        ? 'needs no GPU'
        : `needs ${gpuRequestText(demand.gpus)}: ${gpus.describe(demand.gpus)}`,
  },
  {
    name: 'disk',
    isPermanent: false,
    passes: (node, demand) => demand.diskBytes <= node.diskFreeBytes,
    describe: (node, demand) =>
      `needs ${mebibytes(demand.diskBytes)} of disk, ${mebibytes(node.diskFreeBytes)} were free`,
  },
  {
    name: 'outdated volumes',
    isPermanent: false,
    passes: ({ id, volumes }, demand) => volumes?.findStaleOn(id, demand.volumes) === undefined,
    describe: ({ id, volumes }, demand) =>
      `it is clearing the files of an earlier volume ${volumes?.findStaleOn(id, demand.volumes) ?? ''}`,
  },
  {
    name: 'volumes in use',
    isPermanent: false,
    passes: ({ volumes }, demand) => volumes?.inUse(demand) === undefined,
    describe: ({ volumes }, demand) => {
      const { name, user } = volumes?.inUse(demand) ?? {};
      return name === undefined
        ? 'no requested volume is in use'
        : `${user} is using volume ${name}`;
    },
  },
  {
    name: 'attempts',
    isPermanent: false,
    passes: (node) => node.attemptCount < taskLimits.attemptsPerNodeMax,
    describe: (node) =>
      `the node runs ${node.attemptCount} of at most ${taskLimits.attemptsPerNodeMax} attempts`,
  },
];

function notOnPortable(system: PortableSystem, what: string): string {
  return `a ${portableSystems[system]} node does not support ${what}: use Linux or WSL 2`;
}

/** Why a Windows or macOS node does not get a task, or null. Most commands assume Linux. */
function portableRefusal(node: Candidate, { platform, where, linuxNeed }: Demand): string | null {
  if (!isPortableSystem(node.platform)) return null;
  if (linuxNeed !== null) return notOnPortable(node.platform, linuxNeed);
  if (platform !== null || where?.names(node) || where?.namesPlatform) return null;
  return `the node runs ${portableSystems[node.platform]}, which a task must request with --platform ${node.platform} or --on ${node.name}`;
}

/** The feature of a task that does not work on an outbound-only node, or null. */
function directReachNeed({ features, nodeCount }: Demand): string | null {
  if (nodeCount > 1) return 'a multi-node job';
  const usesMemory = features.includes('memory_inputs') || features.includes('memory_outputs');
  return usesMemory ? 'remote memory' : null;
}

function lacksLease({ policy }: Candidate, { isLeased }: Demand): boolean {
  return isLeased && policy.lacks_uptime === true;
}

/** Features that keep data on a node, or that other nodes depend on. */
const lastingFeatures: readonly Feature[] = [
  'volumes',
  'ports',
  'links',
  'project_network',
  'engine_networks',
  'nodes',
];

/** Returns why an ephemeral worker cannot run the task, or null if it can. */
function lifetimeRefusal(
  { isEphemeral, remainingMs = Number.POSITIVE_INFINITY }: Candidate,
  { features, timeoutMs, isVerified }: Demand,
): string | null {
  if (isEphemeral !== true) return null;
  // A vote counts only while its node is a member, and the workers of one pool are not independent voters.
  if (isVerified) return 'an ephemeral worker runs no work with verify';
  const feature = features.find((name) => lastingFeatures.includes(name));
  if (feature !== undefined) return `an ephemeral worker runs no work with ${feature}`;
  if (timeoutMs <= remainingMs) return null;
  return `the timeout is ${formatDuration(timeoutMs)}, and the wall time leaves ${formatDuration(remainingMs)}`;
}

/** The rules that can be evaluated for a node that has not registered yet. */
export const unregisteredNodeRules = rules.filter(
  ({ name }) =>
    name === 'node' ||
    name === 'trust' ||
    name === 'reach' ||
    name === 'policy' ||
    name === 'online',
);

function networkRefusalOn(node: Candidate, demand: Demand): string | null {
  return networkRefusal(node.policy, node.isolationLevels, demand);
}
