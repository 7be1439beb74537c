/** The rows of the Hardware table, and the values and filters that are derived from them. */
import type { LiveGpuView, NodeView } from '../../src/client/client.ts';
import type { Fields } from '../../src/lib/filter.ts';
import {
  type SelectableGpu,
  type SelectableNode,
  selectorFields,
} from '../../src/tasks/model/placement/selector.ts';
import type { QuickFilter } from '../components/list-bar.tsx';
import type { Level } from '../components/state.tsx';
import { linkSpeed, ownerName, plural, sanitise, size } from '../model/format.ts';

/** A GPU and its node. A node without GPUs has one row with a null `gpu`. */
export interface FleetRow {
  readonly node: NodeView;
  readonly gpu: LiveGpuView | null;
}

/** Builds one row per GPU, and one for each node without GPUs. */
export function fleetRows(
  nodes: readonly NodeView[],
  gpus: readonly LiveGpuView[],
): readonly FleetRow[] {
  const byNode = Map.groupBy(gpus, (gpu) => gpu.node_id);
  return nodes.flatMap((node): readonly FleetRow[] => {
    const nodeGpus = byNode.get(node.id) ?? [];
    if (nodeGpus.length === 0) return [{ node, gpu: null }];
    return nodeGpus.toSorted((left, right) => left.id - right.id).map((gpu) => ({ node, gpu }));
  });
}

/** Returns the filterable fields: those of node selectors (`--on`) plus the table's columns. */
export function fleetFields(columns: Fields<FleetRow>, text: string): Fields<FleetRow> {
  return selectorFields(text, placeOf, gpuOf, columns);
}

function placeOf({ node }: FleetRow): SelectableNode {
  return {
    id: node.id,
    name: node.name,
    labels: new Set(Object.entries(node.labels).map((label) => label.join('='))),
    os: node.os ?? '',
    platform: node.platform ?? '',
    architecture: node.architecture ?? '',
    tags: new Set(node.tags),
    capacity: { milliCpus: node.cpus * 1000, memoryBytes: node.memory_bytes },
    gpus: { count: node.gpu_count },
  };
}

function gpuOf({ gpu }: FleetRow): SelectableGpu | null {
  return gpu && { model: gpu.model, memoryBytes: gpu.memory_total_bytes ?? 0 };
}

/** GPU memory usage in percent; null if unknown. */
export function memoryShare(gpu: LiveGpuView | null): number | null {
  const { memory_used_bytes: used = null, memory_total_bytes: total = null } = gpu ?? {};
  return used === null || total === null || total === 0 ? null : (100 * used) / total;
}

/** Returns a node's unreserved capacity, or null if it is not accepting tasks. */
export function freeCapacityOf(
  node: NodeView,
): { readonly cpus: number; readonly bytes: number } | null {
  const isOpen = node.state === 'online' && !node.draining && node.lending?.is_open !== false;
  if (!isOpen) return null;
  const bytes = Math.max(0, node.memory_bytes - node.memory_reserved_bytes);
  return { cpus: Math.max(0, node.cpus - node.cpus_reserved), bytes };
}

/**
 * A GPU counts as used at or above this utilisation, which is more than rendering a desktop needs.
 */
const busyPercent = 50;

/**
 * Returns whether a GPU is free or used. Null if there is no GPU, or if it is idle but unavailable.
 */
export function gpuStatusOf({ node, gpu }: FleetRow): 'free' | 'used' | null {
  if (gpu === null) return null;
  // Also check the utilisation, because the driver lists no processes from inside a container.
  if (gpu.used_by.length > 0 || (gpu.utilization ?? 0) >= busyPercent) return 'used';
  return gpu.state === 'ok' && freeCapacityOf(node) !== null ? 'free' : null;
}

/** Returns the Hardware tab's quick filters, omitting those with no matches. */
export function fleetQuickFilters(rows: readonly FleetRow[]): readonly QuickFilter[] {
  const machines = [...new Set(rows.map(({ node }) => node))];
  const gpus = Map.groupBy(rows, gpuStatusOf);
  const filters = [
    [
      'Available',
      'room>0',
      machines.filter((node) => (freeCapacityOf(node)?.cpus ?? 0) > 0).length,
    ],
    ['GPUs free', 'use:free', gpus.get('free')?.length ?? 0],
    ['GPUs in use', 'use:used', gpus.get('used')?.length ?? 0],
    ['Not online', '-state=online', machines.filter(({ state }) => state !== 'online').length],
  ] as const;
  return [
    { label: 'All', filter: '', found: machines.length },
    ...filters
      .filter(([, , found]) => found > 0)
      .map(([label, filter, found]) => ({ label, filter, found })),
  ];
}

/** Formats free capacity, such as `18 CPUs, 51 GiB, 1 GPU`. A node with no free CPU is `full`. */
export function freeCapacityText(node: NodeView): string {
  const free = freeCapacityOf(node);
  if (free === null) return '–';
  if (free.cpus === 0) return 'full';
  const gpus = node.gpu_count - node.gpus_reserved;
  const amounts = [plural(Number(free.cpus.toFixed(1)), 'CPU'), size(free.bytes)];
  return [...amounts, ...(gpus > 0 ? [plural(gpus, 'GPU')] : [])].join(', ');
}

/** Returns warnings about a node's clock and network link. */
export function warningsOf(node: NodeView): readonly string[] {
  const { clock_drift_s: drift, nic_mbps: speed, nic_max_mbps: speedMax } = node;
  const isSlow = speed !== null && speedMax !== null && speed > 0 && speed < speedMax;
  return [
    ...(driftLevel(drift) === 'danger' ? [`clock drift ${drift?.toFixed(0)} s`] : []),
    ...(isSlow ? [`link at ${linkSpeed(speed)} (max ${linkSpeed(speedMax)})`] : []),
  ];
}

/**
 * Formats a GPU's users (`train llama (anna), blender`) or a node's task count (`3 tasks`). Null if
 * idle.
 */
export function usersText({ node, gpu }: FleetRow): string | null {
  if (gpu !== null) return gpu.used_by.map(userText).join(', ') || null;
  return node.tasks_running === 0 ? null : plural(node.tasks_running, 'task');
}

/** Formats one GPU user, such as `train llama (anna)`. */
export function userText({ name, owner }: LiveGpuView['used_by'][number]): string {
  return sanitise(owner === null ? name : `${name} (${ownerName(owner)})`);
}

/**
 * Rates a network link speed: danger at 1 Gbit/s or less, warning below the adapter's maximum. The
 * CoreLink project uses the same thresholds.
 */
export function linkLevel(
  mbps: number | null | undefined,
  maxMbps: number | null | undefined,
): Level | undefined {
  if (mbps === null || mbps === undefined || mbps === 0) return undefined;
  if (mbps <= 1000) return 'danger';
  return maxMbps !== null && maxMbps !== undefined && mbps < maxMbps ? 'warning' : 'ok';
}

/** Maximum acceptable clock drift, in seconds. */
const driftSMax = 5;

export function driftLevel(driftS: number | null | undefined): Level | undefined {
  if (driftS === null || driftS === undefined) return undefined;
  return Math.abs(driftS) <= driftSMax ? 'ok' : 'danger';
}

/** Rates a temperature: warning from 80 °C, danger from 90 °C. */
export function temperatureLevel(temperature: number | null | undefined): Level | undefined {
  if (temperature === null || temperature === undefined || temperature < 80) return undefined;
  return temperature < 90 ? 'warning' : 'danger';
}

/** Null unless the node is online, because its last sample may be from an earlier boot. */
export function uptimeMsOf({ state, uptime_s: seconds }: NodeView): number | null {
  return state === 'online' && seconds !== null ? seconds * 1000 : null;
}

/** Returns Muster's own traffic in bytes per second, summed over the online nodes. */
export function lanTrafficOf(nodes: readonly NodeView[]): number {
  return nodes
    .filter(({ state }) => state === 'online')
    .reduce((sum, node) => sum + (node.muster_network_bytes_per_s ?? 0), 0);
}
