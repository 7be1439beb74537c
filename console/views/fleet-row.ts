import type { LiveGpuView, NodeView } from '../../src/client/client.ts';
import type { Fields } from '../../src/lib/filter.ts';
import {
  type SelectableGpu,
  type SelectableNode,
  selectorFields,
} from '../../src/tasks/model/placement/selector.ts';
import type { QuickFilter } from '../parts/list-bar.tsx';
import type { Level } from '../parts/state.tsx';
import { linkSpeed, person, plural, size, visible } from '../pure/format.ts';

/** A GPU with its node; a node without GPUs has one row without. */
export interface FleetRow {
  readonly node: NodeView;
  readonly gpu: LiveGpuView | null;
}

/** The fleet: every node, with a row for each of its GPUs. */
export function fleetRows(
  nodes: readonly NodeView[],
  gpus: readonly LiveGpuView[],
): readonly FleetRow[] {
  const byNode = Map.groupBy(gpus, (gpu) => gpu.node_id);
  return nodes.flatMap((node): readonly FleetRow[] => {
    const own = byNode.get(node.id) ?? [];
    if (own.length === 0) return [{ node, gpu: null }];
    return own.toSorted((left, right) => left.id - right.id).map((gpu) => ({ node, gpu }));
  });
}

/** What the filter of a list of machines finds: whatever `--on` does, and the columns of the list. */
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

/** Share of a GPU's memory that is used, percent. */
export function memoryShare(gpu: LiveGpuView | null): number | null {
  const { memory_used_bytes: used = null, memory_total_bytes: total = null } = gpu ?? {};
  return used === null || total === null || total === 0 ? null : (100 * used) / total;
}

/** What tasks can still have of a machine; null: it takes none now. */
export function roomOf(node: NodeView): { readonly cpus: number; readonly bytes: number } | null {
  const isOpen = node.state === 'online' && !node.draining && node.lending?.is_open !== false;
  if (!isOpen) return null;
  const bytes = Math.max(0, node.memory_bytes - node.memory_reserved_bytes);
  return { cpus: Math.max(0, node.cpus - node.cpus_reserved), bytes };
}

/** Percent of its time; a desktop that is drawn takes less. */
const busyPercent = 50;

/** Can tasks have the GPU? Null: it is none, or nobody gets anything of its machine now. */
export function useOf({ node, gpu }: FleetRow): 'free' | 'used' | null {
  if (gpu === null) return null;
  // In a container its driver names no programs.
  if (gpu.used_by.length > 0 || (gpu.utilization ?? 0) >= busyPercent) return 'used';
  return gpu.state === 'ok' && roomOf(node) !== null ? 'free' : null;
}

/** What people look for among many machines, as filters. */
export function fleetQuestions(rows: readonly FleetRow[]): readonly QuickFilter[] {
  const machines = [...new Set(rows.map(({ node }) => node))];
  const gpus = Map.groupBy(rows, useOf);
  const questions = [
    ['With room', 'room>0', machines.filter((node) => (roomOf(node)?.cpus ?? 0) > 0).length],
    ['GPUs free', 'use:free', gpus.get('free')?.length ?? 0],
    ['GPUs in use', 'use:used', gpus.get('used')?.length ?? 0],
    ['Away', '-state=online', machines.filter(({ state }) => state !== 'online').length],
  ] as const;
  return [
    { label: 'All', filter: '', found: machines.length },
    ...questions
      .filter(([, , found]) => found > 0)
      .map(([label, filter, found]) => ({ label, filter, found })),
  ];
}

/** `18 CPUs, 51 GiB, 1 GPU`; `full`, since nothing runs without a processor. */
export function roomText(node: NodeView): string {
  const room = roomOf(node);
  if (room === null) return '–';
  if (room.cpus === 0) return 'full';
  const gpus = node.gpu_count - node.gpus_reserved;
  const parts = [plural(Number(room.cpus.toFixed(1)), 'CPU'), size(room.bytes)];
  return [...parts, ...(gpus > 0 ? [plural(gpus, 'GPU')] : [])].join(', ');
}

/** What is wrong with a machine that is there: shown only then. */
export function troublesOf(node: NodeView): readonly string[] {
  const { clock_drift_s: drift, nic_mbps: speed, nic_max_mbps: speedMax } = node;
  const isSlow = speed !== null && speedMax !== null && speed > 0 && speed < speedMax;
  return [
    ...(driftLevel(drift) === 'danger' ? [`clock ${drift?.toFixed(0)} s off`] : []),
    ...(isSlow ? [`network at ${linkSpeed(speed)} of ${linkSpeed(speedMax)}`] : []),
  ];
}

/** `train llama (anna), blender`; of a machine without GPU, `3 tasks`. Null: nobody uses it. */
export function usersText({ node, gpu }: FleetRow): string | null {
  if (gpu !== null) return gpu.used_by.map(userText).join(', ') || null;
  return node.tasks_running === 0 ? null : plural(node.tasks_running, 'task');
}

/** `train llama (anna)` */
export function userText({ name, owner }: LiveGpuView['used_by'][number]): string {
  return visible(owner === null ? name : `${name} (${person(owner)})`);
}

/** CoreLink's colours of a link: at most 1 Gbit/s is bad, less than it could be is odd. */
export function linkLevel(
  mbps: number | null | undefined,
  maxMbps: number | null | undefined,
): Level | undefined {
  if (mbps === null || mbps === undefined || mbps === 0) return undefined;
  if (mbps <= 1000) return 'danger';
  return maxMbps !== null && maxMbps !== undefined && mbps < maxMbps ? 'warning' : 'ok';
}

/** A clock may be this far off, in seconds. */
const driftSMax = 5;

export function driftLevel(driftS: number | null | undefined): Level | undefined {
  if (driftS === null || driftS === undefined) return undefined;
  return Math.abs(driftS) <= driftSMax ? 'ok' : 'danger';
}

/** How warm is too warm for a GPU, °C. */
export function heatLevel(temperature: number | null | undefined): Level | undefined {
  if (temperature === null || temperature === undefined || temperature < 80) return undefined;
  return temperature < 90 ? 'warning' : 'danger';
}
