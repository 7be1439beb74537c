/**
 * Builds a worker's `register` message, including its allowed isolation levels and automatic tags.
 */

import { hash } from 'node:crypto';
import { canonicalText } from '../../../cluster/membership/identity/model/restricted-nodes.ts';
import { joinAddressOf } from '../../../cluster/membership/identity/node/membership.ts';
import type { Gpu, MachineProfile } from '../../../domain/nodes/inventory.ts';
import type { LendingState } from '../../../domain/nodes/lending-rules.ts';
import { type NodePolicy, optDirectoriesMax } from '../../../domain/nodes/policy.ts';
import { remoteMountsFeature } from '../../../domain/nodes/served-shares.ts';
import { apiRoles } from '../../../domain/roles.ts';
import { type IsolationLevel, levelNumber } from '../../../domain/runtimes/isolation.ts';
import { hostNetworkRuleOf } from '../../../domain/runtimes/network-mode.ts';
import type { DriverCapabilities } from '../../../execution/ports.ts';
import { copiesFeature, freezerFeature } from '../../../execution/volumes/model/jobs.ts';
import { portableSystem } from '../../../lib/operating-system.ts';
import { version } from '../../../lib/version.ts';
import {
  type Config,
  configuredReach,
  listOf,
  textOf,
  transferRateOf,
} from '../../../platform/config/model/config.ts';
import { timingOf } from '../../../platform/config/model/timing.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import type { Probe } from '../../nodes/inventory/ports.ts';
import { features } from '../../scheduler/placement/demand.ts';
import { unconfinedRemedies, unisolatedSetting } from '../../scheduler/placement/isolation-gap.ts';
import { allowsUnconfined, allowsUnisolated, confinesTasks } from '../model/isolation-settings.ts';

export interface RegistrationAdapters {
  readonly probe: Probe;
  /** The resources that the machine can lend. */
  capacity(): { readonly cpus: number; readonly memoryBytes: number };
  readonly isTermux: boolean;
  /** True on Windows and macOS, where a worker supports none of `features` and has no gateway. */
  readonly isPortable?: boolean;
}

interface WorkerState {
  readonly policy: NodePolicy;
  readonly lending: LendingState;
  readonly measured: DataOf<'metrics'>;
  /** Free disk space at startup, used when there is no current measurement. */
  readonly diskBytes: number;
  readonly driver: string;
  readonly hasEngineNetworks?: boolean | undefined;
  readonly hasFreezer?: boolean | undefined;
  readonly hasRemoteMounts?: boolean | undefined;
  readonly fault?: string | undefined;
  readonly isolationLevels: readonly IsolationLevel[];
  readonly attempts: DataOf<'register'>['attempts'];
  /** 0 if the node runs no gateway. */
  readonly gatewayPort: number;
  readonly virtualIp?: string | undefined;
}

/** The addresses at which other nodes can reach this node now, best first. */
export function addressesOf(context: Pick<NodeContext, 'localAddresses' | 'membership'>): string[] {
  return [...new Set([...joinAddressOf(context), ...context.localAddresses.advertised()])];
}

/** Builds the message that a node sends when its control link opens. */
export function registration(
  { boot, config, ports, localAddresses, membership }: NodeContext,
  { probe, capacity, isTermux, isPortable }: RegistrationAdapters,
  { lending, measured, diskBytes, ...runs }: WorkerState,
): DataOf<'register'> {
  const { system_metrics: metrics, gpus = [] } = measured;
  const { roles } = membership().node;
  const reach = configuredReach(config);
  const device = probe.deviceInfo();
  const machine = probe.machine();
  const { cpus: cpuCount, memoryBytes } = capacity();
  const tags = nodeTags({
    ...device,
    cpuCount,
    memoryBytes,
    diskFreeBytes: diskBytes,
    isTermux,
    roles,
    machine,
    gpus,
    hasBattery: metrics.battery !== undefined,
  });
  return {
    boot,
    ...(config.name.text !== null && { name: config.name.text }),
    ...(reach && { reach }),
    restricted_nodes_sha256: hash('sha256', canonicalText(membership())),
    device_info: { ...device, role: roles.join(','), version },
    hardware_specs: {
      cpu_cores: lending.cpus,
      memory_total: lending.memory_bytes,
      disk_space: metrics.disk_free_bytes ?? diskBytes,
      network_interfaces: [...localAddresses.interfaces()],
      gpus: [...gpus],
    },
    lending,
    machine,
    ...(measured.speed && { speed: measured.speed }),
    // Put configured tags first, so that they survive when the list is cut to the schema's limit.
    capabilities: [...new Set([...listOf(config, 'worker.tags'), ...tags])].slice(0, tagsMax),
    drivers: [runs.driver],
    ...(runs.fault && { fault: runs.fault.slice(0, 500) }),
    features: [
      ...(isPortable ? [] : features).filter(
        (name) =>
          (name !== 'engine_networks' || runs.hasEngineNetworks) &&
          (name !== 'links' || runs.policy.network_features.includes('ports')) &&
          (name !== 'project_network' || runs.policy.network_features.includes('projects')),
      ),
      ...(isPortable ? [] : [copiesFeature]),
      ...(runs.hasFreezer ? [freezerFeature] : []),
      ...(runs.hasRemoteMounts ? [remoteMountsFeature] : []),
    ],
    isolation_levels: runs.isolationLevels.map(levelNumber),
    policy: runs.policy,
    attempts: runs.attempts,
    heartbeat_ms: timingOf(config).heartbeatMs,
    addresses: addressesOf({ localAddresses, membership }),
    https_port: ports.https,
    ...(runs.virtualIp && { virtual_ip: runs.virtualIp }),
    ...(runs.gatewayPort > 0 && { gateway_port: runs.gatewayPort }),
  };
}

/**
 * Returns the owner's rules for tasks. On a controller without separate uids, a task that escaped
 * its sandbox could read the CA key and become an admin, so by default only admins' tasks run there.
 * @param roles The node's roles in the cluster.
 */
export function policyOf(
  config: Config,
  capabilities: DriverCapabilities,
  roles: readonly string[],
): NodePolicy {
  const { ownUid, networkFeatures = [], ociFeatures, microvm, systemView } = capabilities;
  const { lacksEngineEgress, lacksUptime } = capabilities;
  const defaultRole = !ownUid && roles.includes('controller') ? 'admin' : 'submitter';
  const transferRate = transferRateOf(config);
  const tagCount = new Set(listOf(config, 'worker.tags')).size;
  const inOpt = systemView?.directories
    .concat(systemView.links.map(({ path }) => path))
    .filter((path) => path.startsWith('/opt/'));
  return {
    min_role: apiRoles.find((role) => role === config['worker.min_role'].text) ?? defaultRole,
    host_network: hostNetworkRuleOf(textOf(config, 'worker.host_network')),
    allow_unisolated: allowsUnisolated(config),
    ...(confinesTasks(config, capabilities) && { is_confined: true }),
    ...(allowsUnconfined(config) && { allow_unconfined: true }),
    ...(textOf(config, 'worker.private_images') === 'everyone' && { shares_private_images: true }),
    ...(!ownUid && { is_rootless: true }),
    ...(tagCount > 0 && { configured_tags: tagCount }),
    ...(inOpt && inOpt.length <= optDirectoriesMax && { opt_directories: inOpt }),
    network_features: [...networkFeatures],
    ...(lacksEngineEgress && { lacks_engine_egress: true }),
    ...(lacksUptime && { lacks_uptime: true }),
    ...(ociFeatures && { oci_features: [...ociFeatures] }),
    ...(microvm && { microvm }),
    ...(transferRate !== undefined && { transfer_bytes_per_second: transferRate }),
  };
}

/**
 * Returns a notice for the owner of a node that runs no tasks for lack of confinement, runs them unconfined,
 * or confines them too tightly for common programs. Otherwise returns null. An owner who has set
 * `worker.isolation_min` needs none.
 */
export function exposureOf(
  { isolationLevels: levels, ownUid, canConfine, limitations }: DriverCapabilities,
  config: Config,
  isLent: boolean,
): string | null {
  const isChosen = config['worker.isolation_min'].text !== null;
  if (levels.length === 0 || levels.includes('sandbox') || isChosen) return null;
  const why = limitations.find(({ topic }) => topic === 'sandbox')?.reason;
  const reason = why === undefined ? '' : ` (${why})`;
  if (isLent)
    return `this lent node runs no work because it has no sandbox${reason}; run sudo muster setup, or set ${unisolatedSetting}`;
  const gap = limitations.find(({ topic }) => topic === 'landlock')?.reason;
  if (canConfine) return gap === undefined ? null : `${gap}; to fix this, run: sudo muster setup`;
  if (!allowsUnconfined(config))
    return `this node runs no tasks because it has neither a sandbox${reason} nor Landlock: ${unconfinedRemedies}`;
  const exposed = ownUid ? 'reach the files and network' : 'read the keys';
  const portable =
    portableSystem !== null &&
    `tasks have all the rights of this user, so use a dedicated account; the node runs only tasks that name it or --platform ${portableSystem}`;
  const scope = `it runs only the work of admins, unless you set ${unisolatedSetting}`;
  const problem = `tasks can ${exposed} of this node because it has no sandbox${reason}`;
  return [problem, portable, scope].filter(Boolean).join('; ');
}

/** The inputs from which a node's tags are derived. */
export interface TagFacts {
  /** Node.js names, such as `linux`, `android` or `darwin`, and `x64`, `arm64` or `riscv64`. */
  readonly platform: string;
  readonly architecture: string;
  readonly cpuCount: number;
  readonly memoryBytes: number;
  readonly diskFreeBytes: number;
  readonly isTermux: boolean;
  readonly hasBattery: boolean;
  readonly roles: readonly string[];
  readonly machine: MachineProfile;
  readonly gpus: readonly Gpu[];
}

const gibibyte = 2 ** 30;

/**
 * Each automatic tag with its condition. Includes the tags that the Retire-Cluster project defines,
 * and other commonly requested ones.
 */
const rules: readonly (readonly [string, (facts: TagFacts) => boolean])[] = [
  ['arm', ({ architecture }) => architecture.startsWith('arm')],
  ['x86', ({ architecture }) => architecture === 'x64' || architecture === 'ia32'],
  ['low_memory', ({ memoryBytes }) => memoryBytes < 2 * gibibyte],
  ['high_memory', ({ memoryBytes }) => memoryBytes > 8 * gibibyte],
  ['low_cpu', ({ cpuCount }) => cpuCount <= 2],
  ['high_cpu', ({ cpuCount }) => cpuCount >= 8],
  ['android', ({ isTermux, platform }) => isTermux || platform === 'android'],
  ['mobile', ({ isTermux, platform }) => isTermux || platform === 'android'],
  ['termux', ({ isTermux }) => isTermux],
  ['battery', ({ hasBattery }) => hasBattery],
  ['virtual', ({ machine }) => machine.virtualization !== undefined],
  ['raspberry_pi', ({ machine }) => /^raspberry pi/i.test(machine.board ?? '')],
  ['jetson', ({ machine }) => /jetson/i.test(machine.board ?? '')],
  ['general_compute', (facts) => !isPhone(facts)],
  ['mobile_compute', isPhone],
  ['low_power', (facts) => isPhone(facts) || facts.architecture.startsWith('arm')],
  ['parallel_processing', ({ cpuCount }) => cpuCount >= 4],
  ['gpu_compute', ({ gpus }) => gpus.some(isUsable)],
  ['cuda', ({ gpus }) => gpus.some((gpu) => isUsable(gpu) && gpu.vendor === 'nvidia')],
  ['rocm', ({ gpus }) => gpus.some((gpu) => isUsable(gpu) && gpu.vendor === 'amd')],
  ['storage', ({ diskFreeBytes }) => diskFreeBytes > 100e9],
  ['large_storage', ({ diskFreeBytes }) => diskFreeBytes > 1e12],
  ['network_tasks', ({ machine }) => machine.interfaces.some(({ is_up: isUp }) => isUp)],
  ['android_automation', ({ isTermux }) => isTermux],
  ['file_operations', () => true],
  ['script_execution', ({ machine }) => machine.tools.some((tool) => tool.startsWith('python'))],
];

/**
 * The tags `docker` and `podman` mean that the tool is installed. A node that itself runs inside
 * such a container is therefore tagged `container` instead.
 */
const containerEngines = ['docker', 'podman'];

/** Maximum number of tags per node, set by the link schema. */
const tagsMax = 64;

/**
 * Returns the tags that tasks can require with `requirements.tags`: platform, architecture, size,
 * machine type, GPUs, roles, virtualisation (such as `kvm`, `wsl` or `container`) and installed
 * tools (such as `docker` or `ffmpeg`).
 */
export function nodeTags(facts: TagFacts): readonly string[] {
  const { platform, architecture, roles, machine } = facts;
  const found = [
    platform,
    architecture,
    ...rules.filter(([, applies]) => applies(facts)).map(([tag]) => tag),
    ...virtualizationTags(machine),
    ...roles,
    ...machine.tools,
  ];
  return [...new Set(found)].filter((tag) => isTag.test(tag)).slice(0, tagsMax);
}

function virtualizationTags({ virtualization }: MachineProfile): readonly string[] {
  if (virtualization === undefined) return [];
  return [containerEngines.includes(virtualization) ? 'container' : virtualization];
}

/** The tag syntax that tasks can use (see `requirements.tags` in spec.ts). */
const isTag = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

function isPhone({ isTermux, platform }: TagFacts): boolean {
  return isTermux || platform === 'android';
}

function isUsable({ state }: Gpu): boolean {
  return state === undefined || state === 'ok';
}
