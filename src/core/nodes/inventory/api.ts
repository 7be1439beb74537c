/**
 * Schemas for the live view of nodes and GPUs. Values are rounded to display precision, so that
 * small fluctuations do not cause updates. `NodeGpu` has the full data.
 */

import { gpuProblemOf } from '../../../domain/nodes/gpu-problem.ts';
import { Gpu } from '../../../domain/nodes/inventory.ts';
import { nullable, Type, type Wire } from '../../../lib/schema.ts';
import { named } from '../../../platform/http/api/endpoint.ts';
import { LiveTable } from '../../../platform/http/model/live-table.ts';
import { lentGpu } from '../../scheduler/placement/lent-gpu.ts';
import { Node, type NodeView, nodeColumns } from '../api/nodes.ts';
import type { Trend } from './model/node-columns.ts';
import { type NodePage, type NodeTotals, noTotals } from './model/node-list.ts';

/** A task or process that uses a GPU. */
const GpuUser = Type.Object({
  task_id: nullable(Type.String({ description: 'null for a process that Muster did not start' })),
  name: Type.String({ description: 'name or command of the task, or name of the process' }),
  owner: nullable(Type.String({ description: 'owner of the task' })),
});
export type GpuUserView = Wire<typeof GpuUser>;

const InventoryGpu = Type.Object({
  id: Gpu.properties.id,
  vendor: Gpu.properties.vendor,
  model: Type.String(),
  uuid: nullable(Type.String()),
  state: Type.Enum(['ok', 'lost', 'no_driver']),
  problem: nullable(Type.String({ description: 'what needs attention, e.g. `is lost`' })),
  is_offered: Type.Boolean({ description: 'whether tasks can reserve the GPU' }),
  bottleneck: nullable(
    Type.String({ description: 'slowest PCIe link on the path, e.g. `3.0 x 4`' }),
  ),
  is_pcie_limited: Type.Boolean({ description: 'whether the GPU supports more than that link' }),
  memory_total_bytes: nullable(Type.Integer()),
  memory_used_bytes: nullable(Type.Integer({ description: 'rounded to 16 MiB' })),
  utilization: nullable(Type.Integer({ description: 'percent' })),
  temperature: nullable(Type.Integer({ description: '°C' })),
  power_watts: nullable(Type.Integer()),
  tasks: Type.Integer({ minimum: 0, description: 'number of tasks that have reserved the GPU' }),
  used_by: Type.Array(GpuUser, {
    description: 'the tasks that have reserved the GPU, followed by other processes',
  }),
});
export type InventoryGpuView = Wire<typeof InventoryGpu>;

/** A machine and its GPUs. */
export const InventoryNode = named(
  'InventoryNode',
  Type.Object({ ...Node.properties, gpus: Type.Array(InventoryGpu) }),
);
export type InventoryNodeView = Wire<typeof InventoryNode>;

/** A GPU as a separate row in `/stream/nodes`. */
export interface LiveGpuView extends InventoryGpuView {
  readonly node_id: string;
}

/** The names of all fields of `LiveGpuView`. */
export const gpuColumns = [
  'node_id',
  ...Object.keys(InventoryGpu.properties),
] as (keyof LiveGpuView)[]; // The keys come from the schema.

/** A row of the `nodes` table in `/stream/node-list`. */
export interface ListedNodeView extends NodeView {
  readonly position: number;
  /** The last 15 minutes of CPU usage (`allocation`) or mean GPU utilisation (`hardware`). */
  readonly trend: Trend;
}

/** A row of the `gpus` table in `/stream/node-list`. `position` orders the GPUs of one node. */
export interface ListedGpuView extends LiveGpuView {
  readonly position: number;
}

/** The only row of the `totals` table. Only `total_items` depends on the filter. */
export interface NodeListTotals extends NodeTotals {
  readonly total_items: number;
}

/** Creates the empty tables of `/stream/node-list`. */
export function nodeListTables() {
  // The keys come from an object of that type.
  const totalNames = Object.keys(noTotals) as (keyof NodeTotals)[];
  return {
    nodes: new LiveTable<ListedNodeView>([...nodeColumns, 'position', 'trend'], ({ id }) => id),
    gpus: new LiveTable<ListedGpuView>(
      [...gpuColumns, 'position'],
      (gpu) => `${gpu.node_id}/${gpu.id}`,
    ),
    totals: new LiveTable<NodeListTotals>([...totalNames, 'total_items'], () => ''),
  };
}

/** Returns the rows of each table in `nodeListTables`. */
export function nodeListRows(
  { nodes, total }: NodePage<InventoryNodeView>,
  totals: NodeTotals,
  trendOf: (nodeId: string) => Trend,
) {
  return {
    nodes: nodes.map((node, position) => ({ ...node, position, trend: trendOf(node.id) })),
    gpus: nodes.flatMap((node) => liveGpus(node).map((gpu, position) => ({ ...gpu, position }))),
    totals: [{ ...totals, total_items: total }],
  };
}

/** GPU memory use is rounded to this step, so that smaller changes are not sent. */
const memoryStepBytes = 16 << 20;

/** @param holders The tasks that have reserved the GPU. */
export function gpuView(gpu: Gpu, holders: readonly GpuUserView[]): InventoryGpuView {
  const { id, vendor, model, uuid, state = 'ok', pcie } = gpu;
  const problem = gpuProblemOf(gpu) ?? null;
  return {
    id,
    ...(vendor && { vendor }),
    model,
    uuid: uuid ?? null,
    state,
    problem,
    is_offered: problem === null && lentGpu(gpu) !== undefined,
    bottleneck: pcie?.bottleneck ?? null,
    is_pcie_limited: pcie?.limited_by !== undefined,
    memory_total_bytes: gpu.memory_total_bytes ?? null,
    memory_used_bytes: roundToStep(gpu.memory_used_bytes, memoryStepBytes),
    utilization: roundToStep(gpu.utilization, 1),
    temperature: roundToStep(gpu.temperature, 1),
    power_watts: roundToStep(gpu.power_watts, 1),
    tasks: holders.length,
    used_by: [...holders, ...externalProcesses(gpu)],
  };
}

/** The processes on a GPU that Muster did not start, deduplicated by name. */
function externalProcesses({ processes = [] }: Gpu): readonly GpuUserView[] {
  const names = processes.filter((each) => each.task_id === undefined).map(({ name }) => name);
  return [...new Set(names)].toSorted().map((name) => ({ task_id: null, name, owner: null }));
}

/** Returns the GPUs of a node as separate rows. */
export function liveGpus({ id, gpus }: InventoryNodeView): readonly LiveGpuView[] {
  return gpus.map((gpu) => ({ ...gpu, node_id: id }));
}

/** Rounds to the nearest multiple of `step`. Returns null for a missing value. */
export function roundToStep(value: number | null | undefined, step: number): number | null {
  return value === null || value === undefined ? null : Math.round(value / step) * step;
}
