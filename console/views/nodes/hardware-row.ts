/** Display texts and warning levels for nodes and GPUs. */
import type { InventoryGpuView, NodeListTotals, NodeView } from '../../../src/client/client.ts';
import {
  driftSMax,
  freeCapacityOf,
  isLinkSlow,
  isNearlyFull,
} from '../../../src/core/nodes/inventory/model/node-columns.ts';
import type { QuickFilter } from '../../components/list-bar.tsx';
import type { Level } from '../../components/state.tsx';
import { linkSpeed, ownerName, plural, sanitise, size } from '../../model/format.ts';

/** GPU memory usage in percent; null if unknown. */
export function memoryPercent(gpu: InventoryGpuView | null): number | null {
  const { memory_used_bytes: used = null, memory_total_bytes: total = null } = gpu ?? {};
  return used === null || total === null || total === 0 ? null : (100 * used) / total;
}

/** Returns the Hardware tab's quick filters, omitting those with no matches. */
export function hardwareQuickFilters(totals: NodeListTotals): readonly QuickFilter[] {
  const filters = [
    ['Available', 'room>0', totals.nodes_available],
    ['GPUs free', 'use:free', totals.gpus_free],
    ['GPUs in use', 'use:used', totals.gpus_used],
    ['Not online', '-state=online', totals.nodes - totals.nodes_online],
  ] as const;
  return [
    { label: 'All', filter: '', found: totals.nodes },
    ...filters
      .filter(([, , found]) => found > 0)
      .map(([label, filter, found]) => ({ label, filter, found })),
  ];
}

/**
 * Formats free capacity, such as `18 CPUs, 51 GiB, 1 GPU`. A node with no free CPU is `full`.
 * @param gpus The number of free GPUs. The default also counts those that other processes use.
 */
export function freeCapacityText(
  node: NodeView,
  gpus: number = node.gpu_count - node.gpus_reserved,
): string {
  const free = freeCapacityOf(node);
  if (free === null) return '–';
  if (free.cpus === 0) return 'full';
  const amounts = [plural(Number(free.cpus.toFixed(1)), 'CPU'), size(free.bytes)];
  return [...amounts, ...(gpus > 0 ? [plural(gpus, 'GPU')] : [])].join(', ');
}

/** Returns warnings about a node's clock and network link. */
export function warningsOf(node: NodeView): readonly string[] {
  const { clock_drift_s: drift, nic_mbps: speed, nic_max_mbps: speedMax } = node;
  return [
    ...(driftLevel(drift) === 'danger' ? [`clock drift ${drift?.toFixed(0)} s`] : []),
    ...(isLinkSlow(node) ? [`link at ${linkSpeed(speed)} (max ${linkSpeed(speedMax)})`] : []),
  ];
}

/** Formats one GPU user, such as `train llama (anna)`. */
export function userText({ name, owner }: InventoryGpuView['used_by'][number]): string {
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

export function driftLevel(driftS: number | null | undefined): Level | undefined {
  if (driftS === null || driftS === undefined) return undefined;
  return Math.abs(driftS) <= driftSMax ? 'ok' : 'danger';
}

/** Rates a temperature: warning from 80 °C, danger from 90 °C. */
export function temperatureLevel(temperature: number | null | undefined): Level | undefined {
  if (temperature === null || temperature === undefined || temperature < 80) return undefined;
  return temperature < 90 ? 'warning' : 'danger';
}

/** Rates the usage of a disk or of memory, in percent. A busy CPU or GPU is not a fault. */
export function fullnessLevel(usage: number | null | undefined): Level | undefined {
  return isNearlyFull(usage) ? 'warning' : undefined;
}
