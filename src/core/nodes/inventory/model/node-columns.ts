/**
 * The column values of the node lists. The server filters and sorts by them, and the console
 * displays and exports them.
 */

import type { DiskFailure } from '../../../../domain/nodes/disk-failure.ts';
import { gpuBusyPercent } from '../../../../domain/nodes/inventory.ts';
import { asleepCause } from '../../../../domain/nodes/liveness.ts';
import { counted } from '../../../../lib/counted-names.ts';
import { type Fields, parseTerms } from '../../../../lib/filter.ts';
import type { ColumnValues } from '../../../../lib/list-query.ts';
import { type SelectableNode, selectorFields } from '../../../scheduler/placement/selector.ts';

type Facts<Name extends string, Value> = Readonly<Record<Name, Value>>;

/** A file system that Muster uses, and the percentage used. The disk for task data has no mount point. */
interface Disk {
  readonly mount_point?: string;
  readonly usage: number;
  readonly failure?: DiskFailure;
}

/** The fields of the API's `Node` that the lists use. */
export type ListedNode = Facts<'id' | 'name' | 'state' | 'cause', string> &
  Facts<
    'address' | 'version' | 'platform' | 'os' | 'architecture' | 'last_seen_at',
    string | null
  > &
  Facts<'cpus' | 'cpus_reserved' | 'memory_bytes' | 'memory_reserved_bytes', number> &
  Facts<'gpu_count' | 'gpus_reserved' | 'tasks_running', number> &
  Facts<'cpu_usage' | 'memory_usage' | 'disk_usage' | 'temperature' | 'uptime_s', number | null> &
  Facts<'nic_mbps' | 'nic_max_mbps' | 'clock_drift_s' | 'network_bytes_per_s', number | null> &
  Facts<'roles' | 'tags', readonly string[]> & {
    readonly draining: boolean;
    readonly mode?: string;
    readonly trusted?: boolean;
    readonly ephemeral?: boolean;
    readonly outbound_only?: boolean;
    readonly speed?: number;
    readonly replicas_running?: number;
    readonly file_systems?: readonly Disk[];
    readonly lending: { readonly is_open: boolean } | null;
    readonly labels: Readonly<Record<string, string>>;
    readonly trend?: Trend;
  };

/** The fields of a GPU in `/stream/nodes` that the lists use. */
export type ListedGpu = Facts<'model' | 'state', string> &
  Facts<'uuid' | 'bottleneck' | 'problem', string | null> &
  Facts<'memory_total_bytes' | 'memory_used_bytes', number | null> &
  Facts<'utilization' | 'temperature' | 'power_watts', number | null> & {
    readonly id: number;
    readonly vendor?: string;
    readonly is_offered: boolean;
    readonly used_by: readonly { readonly name: string; readonly owner: string | null }[];
  };

/** Percentages at 30-second intervals, oldest first. Null marks a missing sample. */
export type Trend = readonly (number | null)[];

/** A GPU and its node. A node without GPUs has one row with a null `gpu`. */
export interface NodeRow {
  readonly node: ListedNode;
  readonly gpu: ListedGpu | null;
}

export const nodeListNames = ['allocation', 'hardware'] as const;
export type NodeListName = (typeof nodeListNames)[number];

const common = {
  state: ({ node }) => node.state,
  cpu: ({ node }) => node.cpu_usage,
  trend: ({ node }) => meanOf(node.trend ?? []),
  seen: ({ node }) => node.last_seen_at,
  problems: ({ node, gpu }) => problemCountOf(node) + Number(gpu !== null && gpu.problem !== null),
} satisfies ColumnValues<NodeRow>;

export const nodeListColumns = {
  allocation: {
    ...common,
    name: ({ node }) => node.name,
    lent: ({ node }) => (node.lending?.is_open === false ? 'no' : 'yes'),
    roles: ({ node }) => node.roles.join(' '),
    labels: ({ node }) => labelsOf(node).join(' '),
    address: ({ node }) => node.address,
    cpus: ({ node }) => (node.cpus === 0 ? null : node.cpus_reserved),
    memory: ({ node }) => (node.memory_bytes === 0 ? null : node.memory_reserved_bytes),
    speed: ({ node }) => node.speed ?? null,
    gpus: ({ node }) => (node.gpu_count === 0 ? null : node.gpus_reserved),
    used: ({ node }) => node.memory_usage,
    tasks: ({ node }) => jobCountOf(node),
    replicas: ({ node }) => node.replicas_running ?? 0,
    platform: ({ node }) => node.platform && `${node.platform} ${node.architecture ?? ''}`.trim(),
    tags: ({ node }) => node.tags.join(' '),
    version: ({ node }) => node.version,
    id: ({ node }) => node.id,
  },
  hardware: {
    ...common,
    pc: ({ node }) => node.name,
    room: ({ node }) => freeCapacityOf(node)?.cpus ?? null,
    model: ({ gpu }) => gpu?.model ?? null,
    users: usersText,
    vram: ({ gpu }) => gpu?.memory_used_bytes ?? null,
    memory: ({ node: { memory_usage: percent, memory_bytes: bytes } }) =>
      percent === null ? null : Math.round((bytes * percent) / 100),
    util: ({ gpu }) => gpu?.utilization ?? null,
    temp: ({ gpu }) => gpu?.temperature ?? null,
    cputemp: ({ node }) => node.temperature,
    disk: ({ node }) => fullestDiskUsage(node),
    use: gpuStatusOf,
    gpu: ({ gpu }) => gpu?.id ?? null,
    bottleneck: ({ gpu }) => gpu?.bottleneck ?? null,
    nic: ({ node }) => node.nic_mbps,
    drift: ({ node }) => node.clock_drift_s,
    io: ({ node }) => node.network_bytes_per_s,
    uptime: ({ node }) => uptimeMsOf(node),
    power: ({ gpu }) => gpu?.power_watts ?? null,
    uuid: ({ gpu }) => gpu?.uuid ?? null,
  },
} satisfies Record<NodeListName, ColumnValues<NodeRow>>;

/** The fields that match what a list shows: the headings Node and GPU, and the notes next to a state. */
const shownFields: Fields<NodeRow> = {
  node: ({ node }) => node.name,
  gpu: ({ gpu }) => gpu && [gpu.id, gpu.model],
  state: ({ node }) => [
    node.state,
    ...(node.cause === asleepCause ? ['asleep'] : []),
    ...stateNotesOf(node),
  ],
};

export function stateNotesOf(node: ListedNode): readonly string[] {
  return [
    node.mode === 'lent' && !node.ephemeral && 'lent',
    node.trusted === false && 'untrusted',
    node.ephemeral && 'ephemeral',
    node.outbound_only && 'outbound-only',
    node.draining && 'draining',
    node.state === 'online' && node.lending?.is_open === false && 'not lending',
  ].filter((note) => typeof note === 'string');
}

/**
 * Returns the filterable fields: those of node selectors (`--on`) plus the list's columns. As in a selector,
 * `cpus`, `memory`, `gpus` and `vram` are totals, although their columns sort by the amount in use.
 */
export function filterFields(columns: Fields<NodeRow>, filter: string): Fields<NodeRow> {
  // A filter reads many fields of one node in succession, so convert each node only once.
  let last: readonly [ListedNode, SelectableNode] | undefined;
  return selectorFields(
    filter,
    ({ node }) => {
      if (last?.[0] !== node) last = [node, selectableNode(node)];
      return last[1];
    },
    ({ gpu }) =>
      gpu && { vendor: gpu.vendor, model: gpu.model, memoryBytes: gpu.memory_total_bytes ?? 0 },
    { ...columns, ...shownFields, ...(namesGpuIndex(filter) && { gpu: ({ gpu }) => gpu?.id }) },
  );
}

/** `gpu:0` means an index, although the names of most models contain a 0. */
const namesGpuIndex = (filter: string): boolean =>
  parseTerms(filter).some(({ field, value }) => field === 'gpu' && /^\d\d?$/.test(value));

function selectableNode(node: ListedNode): SelectableNode {
  return {
    id: node.id,
    name: node.name,
    labels: new Set(labelsOf(node)),
    os: node.os ?? '',
    platform: node.platform ?? '',
    architecture: node.architecture ?? '',
    tags: new Set(node.tags),
    capacity: { milliCpus: node.cpus * 1000, memoryBytes: node.memory_bytes },
    gpus: { count: node.gpu_count },
  };
}

function labelsOf({ labels }: ListedNode): readonly string[] {
  return Object.entries(labels).map((label) => label.join('='));
}

/** Returns a node's unreserved capacity, or null if it is not accepting tasks. */
export function freeCapacityOf(
  node: ListedNode,
): { readonly cpus: number; readonly bytes: number } | null {
  const isOpen = node.state === 'online' && !node.draining && node.lending?.is_open !== false;
  if (!isOpen) return null;
  const bytes = Math.max(0, node.memory_bytes - node.memory_reserved_bytes);
  return { cpus: Math.max(0, node.cpus - node.cpus_reserved), bytes };
}

/**
 * Returns whether a GPU is free or used. Null if there is no GPU, or if it is idle but unavailable.
 */
export function gpuStatusOf({ node, gpu }: NodeRow): 'free' | 'used' | null {
  if (gpu === null) return null;
  // Also check the utilisation, because the driver lists no processes from inside a container.
  if (gpu.used_by.length > 0 || (gpu.utilization ?? 0) >= gpuBusyPercent) return 'used';
  return gpu.is_offered && freeCapacityOf(node) !== null ? 'free' : null;
}

/** The number of running tasks, without replicas. */
function jobCountOf(node: ListedNode): number {
  return node.tasks_running - (node.replicas_running ?? 0);
}

/** Returns a text such as `1 task, 2 replicas`, or null if the node is idle. */
function workloadText(node: ListedNode): string | null {
  const counts = [
    [jobCountOf(node), 'task'],
    [node.replicas_running ?? 0, 'replica'],
  ] as const;
  return (
    counts.flatMap(([count, noun]) => (count === 0 ? [] : counted(count, noun))).join(', ') || null
  );
}

/** Formats a GPU's users, or the workload of a node without GPUs. Null if idle. */
export function usersText({ node, gpu }: NodeRow): string | null {
  if (gpu === null) return workloadText(node);
  const users = gpu.used_by.map(({ name, owner }) =>
    owner === null ? name : `${name} (${owner})`,
  );
  return users.join(', ') || null;
}

/** Maximum acceptable clock drift, in seconds. */
export const driftSMax = 5;

/** Whether the node is unreachable for a reason other than sleep. */
export function isDown({ state, cause }: ListedNode): boolean {
  return (state === 'offline' || state === 'suspect') && cause !== asleepCause;
}

/** Whether the network link is slower than the adapter allows. */
export function isLinkSlow({ nic_mbps: speed, nic_max_mbps: speedMax }: ListedNode): boolean {
  return speed !== null && speedMax !== null && speed > 0 && speed < speedMax;
}

/** Whether a disk or the memory is nearly full at this usage. */
export function isNearlyFull(percent: number | null | undefined): boolean {
  return (percent ?? 0) >= 90;
}

function disksOf({ disk_usage: usage, file_systems: others = [] }: ListedNode): readonly Disk[] {
  return usage === null ? others : [{ usage }, ...others];
}

/** In percent. Null if the node has reported no disk. */
export function fullestDiskUsage(node: ListedNode): number | null {
  const usages = disksOf(node).map(({ usage }) => usage);
  return usages.length === 0 ? null : Math.max(...usages);
}

export function nearlyFullDisks(node: ListedNode): readonly Disk[] {
  return disksOf(node).filter(({ usage }) => isNearlyFull(usage));
}

export function failedDisks({ file_systems: all = [] }: ListedNode) {
  return all.flatMap(({ mount_point: mountPoint, failure }) =>
    failure && mountPoint ? { mountPoint, failure } : [],
  );
}

/** The limit is the default of the `memory_full` alert. The sample of a node that is not online is stale. */
export function isMemoryFull({ state, memory_usage: percent }: ListedNode): boolean {
  return state === 'online' && (percent ?? 0) > 95;
}

/** Counts a node's problems. The clock and link of a node that is down are not checked. */
export function problemCountOf(node: ListedNode): number {
  const hasDrift = Math.abs(node.clock_drift_s ?? 0) > driftSMax;
  const count = isDown(node) ? 1 : Number(hasDrift) + Number(isLinkSlow(node));
  const disks = nearlyFullDisks(node).length + failedDisks(node).length;
  return count + disks + Number(isMemoryFull(node));
}

/** Null unless the node is online, because its last sample may be from an earlier boot. */
export function uptimeMsOf({ state, uptime_s: seconds }: ListedNode): number | null {
  return state === 'online' && seconds !== null ? seconds * 1000 : null;
}

/** Returns the mean of the non-null values, or null if there are none. */
export function meanOf(values: readonly (number | null)[]): number | null {
  const measured = values.filter((value) => value !== null);
  if (measured.length === 0) return null;
  return measured.reduce((sum, value) => sum + value, 0) / measured.length;
}
