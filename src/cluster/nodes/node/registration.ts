import type { NodeContext, NodeWorkerDeps } from '../../../daemon/node/context.ts';
import type { DriverCapabilities } from '../../../drivers/ports.ts';
import { version } from '../../../lib/executable.ts';
import { type Config, listOf, paceOf, textOf } from '../../../platform/config/model/config.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import { features } from '../../../tasks/model/placement/demand.ts';
import { isolationLevels } from '../../../tasks/model/spec.ts';
import type { Gpu, MachineProfile } from '../../inventory/model/schemas.ts';
import type { LendingState } from '../../lending/model/rules.ts';

interface WorkerNow {
  /** Do attempts have a network of their own? */
  readonly hasOwnNetworks: boolean;
  readonly lending: LendingState;
  readonly measured: DataOf<'metrics'>;
  /** Free at the start, for while it is not measured. */
  readonly diskBytes: number;
  readonly driver: string;
  readonly isolationLevels: readonly number[];
  readonly attempts: DataOf<'register'>['attempts'];
  /** 0: it has no gateway. */
  readonly gatewayPort: number;
}

/** What a node says of itself when its link opens. */
export function registration(
  { boot, config, ports, place, membership }: NodeContext,
  { probe, capacity, isTermux }: Pick<NodeWorkerDeps, 'probe' | 'capacity' | 'isTermux'>,
  { lending, measured, diskBytes, ...runs }: WorkerNow,
): DataOf<'register'> {
  const { system_metrics: metrics, gpus = [] } = measured;
  const { roles } = membership().node;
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
    device_info: { ...device, role: roles.join(','), version },
    hardware_specs: {
      cpu_cores: lending.cpus,
      memory_total: lending.memory_bytes,
      disk_space: metrics.disk_free_bytes ?? diskBytes,
      network_interfaces: [...place.interfaces()],
      gpus: [...gpus],
    },
    lending,
    machine,
    // The owner's come first: the link's schema bounds them all together.
    capabilities: [...new Set([...listOf(config, 'worker.tags'), ...tags])].slice(0, tagsMax),
    drivers: [runs.driver],
    features: features.filter((name) => name !== 'links' || runs.hasOwnNetworks),
    isolation_levels: [...runs.isolationLevels],
    attempts: runs.attempts,
    heartbeat_ms: paceOf(config).heartbeatMs,
    addresses: [...place.advertised()],
    https_port: ports.https,
    ...(runs.gatewayPort > 0 && { gateway_port: runs.gatewayPort }),
  };
}

/**
 * The isolation levels that tasks may have here. Below the sandbox, a task of a node without uids to give
 * away is the node's own user: it reads the node's keys and commands it. So the owner has to want that.
 *
 * @param wanted lowest level by the settings: `none`, `limits` or `sandbox`; null: they do not say
 */
export function allowedLevels(
  { isolationLevels: levels, ownUid }: Pick<DriverCapabilities, 'isolationLevels' | 'ownUid'>,
  wanted: string | null,
): readonly number[] {
  const usual = ownUid || !levels.includes(isolationLevels.sandbox) ? 'none' : 'sandbox';
  const min =
    Object.entries(isolationLevels).find(([name]) => name === (wanted ?? usual))?.[1] ?? 0;
  return levels.filter((level) => level >= min);
}

/**
 * What the owner of a node has to know whose tasks can do whatever it can, and did not choose that; null:
 * nothing.
 */
export function exposureOf(
  { isolationLevels: levels, ownUid, notes }: DriverCapabilities,
  wanted: string | null,
): string | null {
  const isExposed = !ownUid && levels.length > 0 && !levels.includes(isolationLevels.sandbox);
  if (!isExposed || wanted !== null) return null;
  const why = notes.find((note) => note.startsWith('sandbox: '))?.slice('sandbox: '.length);
  const reason = why === undefined ? '' : ` (${why})`;
  return `tasks can read the keys of this node, as it has no sandbox${reason}; to take none: worker.isolation_min = "sandbox"`;
}

/** The highest isolation level that is tried. */
export function highestLevel(config: Config): number {
  const text = textOf(config, 'worker.isolation_max');
  return Object.entries(isolationLevels).find(([name]) => name === text)?.[1] ?? 0;
}

/** What the tags of a node follow from. */
export interface TagFacts {
  /** Node's names: `linux`, `android`, `darwin`; `x64`, `arm64`, `riscv64` … */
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

/** Tags, and when a node has them: those of Retire-Cluster, and what people ask for by name. */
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

/** Inside of them there is no tool of that name, which is what their names ask for as tags. */
const containerEngines = ['docker', 'podman'];

/** The most tags one node tells of; bounded by the link's schema. */
const tagsMax = 64;

/**
 * What a task can demand with `requirements.tags`: platform, architecture, size, kind of machine, GPUs, its
 * roles, what it runs in (`kvm`, `wsl`, `container` …), and every tool that was found (`docker`, `ffmpeg` …).
 */
export function nodeTags(facts: TagFacts): readonly string[] {
  const { platform, architecture, roles, machine } = facts;
  const found = [
    platform,
    architecture,
    ...rules.filter(([, applies]) => applies(facts)).map(([tag]) => tag),
    ...surroundingTags(machine),
    ...roles,
    ...machine.tools,
  ];
  return [...new Set(found)].filter((tag) => isTag.test(tag)).slice(0, tagsMax);
}

function surroundingTags({ virtualization }: MachineProfile): readonly string[] {
  if (virtualization === undefined) return [];
  return [containerEngines.includes(virtualization) ? 'container' : virtualization];
}

/** As a task can name it: see `requirements.tags` in spec.ts. */
const isTag = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

function isPhone({ isTermux, platform }: TagFacts): boolean {
  return isTermux || platform === 'android';
}

function isUsable({ state }: Gpu): boolean {
  return state === undefined || state === 'ok';
}
