/** Selects one page of a node list, and computes the totals of the whole cluster. */
import { type ColumnValues, compileListQuery } from '../../../../lib/list-query.ts';
import {
  filterFields,
  freeCapacityOf,
  fullestDiskUsage,
  gpuStatusOf,
  type ListedGpu,
  type ListedNode,
  meanOf,
  type NodeListName,
  type NodeRow,
  nodeListColumns,
  problemCountOf,
  type Trend,
} from './node-columns.ts';

type ListedNodeWithGpus = ListedNode & { readonly gpus: readonly ListedGpu[] };

export interface NodeListQuery {
  readonly list: NodeListName;
  readonly filter?: string;
  readonly sort?: string;
  readonly page: number;
  readonly page_size: number;
}

/** One page of nodes, each with only its matching GPUs, and the number of matching nodes. */
export interface NodePage<Node> {
  readonly nodes: readonly Node[];
  readonly total: number;
}

/**
 * Compiles a query to a function that selects its page from nodes that are sorted by name. The
 * filter and the sort order apply to rows (`NodeRow`), and a node takes the place of its first row.
 * @param trendOf Called only for a query that uses the `trend` column, because it is expensive.
 * @throws INVALID_ARGUMENT if the filter or the sort order is invalid.
 */
export function compileNodeList(
  query: NodeListQuery,
  trendOf: (nodeId: string) => Trend,
): <Node extends ListedNodeWithGpus>(nodes: readonly Node[]) => NodePage<Node> {
  const { list, filter = '', sort = '', page, page_size: size } = query;
  const columns: ColumnValues<NodeRow> = {
    ...nodeListColumns[list],
    ...(/trend/i.test(filter + sort) && { trend: ({ node }) => meanOf(trendOf(node.id)) }),
  };
  const select = compileListQuery(query, columns, filterFields(columns, filter));
  return (nodes) => {
    const matching = [...Map.groupBy(select(nodes.flatMap(rowsOf)), ({ node }) => node)];
    const shown = matching.slice((page - 1) * size, page * size).map(([node, rows]) => ({
      // `select` returns a subset of the rows of `nodes`.
      ...(node as (typeof nodes)[number]),
      gpus: rows.flatMap(({ gpu }) => gpu ?? []),
    }));
    return { nodes: shown, total: matching.length };
  };
}

function rowsOf(node: ListedNodeWithGpus): readonly NodeRow[] {
  return node.gpus.length === 0 ? [{ node, gpu: null }] : node.gpus.map((gpu) => ({ node, gpu }));
}

export const noTotals = {
  nodes: 0,
  nodes_online: 0,
  /** Nodes that accept tasks and have a free CPU. */
  nodes_available: 0,
  /** Of the online nodes. So is `memory_bytes`. */
  cpus: 0,
  cpus_free: 0,
  /** Measured on the online nodes, including programs outside Muster. So is `memory_used_bytes`. */
  cpus_used: 0,
  memory_used_bytes: 0,
  /** The percentage used of the fullest disk. */
  disk_usage_max: 0,
  memory_bytes: 0,
  memory_free_bytes: 0,
  gpus: 0,
  gpus_free: 0,
  gpus_used: 0,
  /** Summed over the GPUs that report both amounts. */
  vram_bytes: 0,
  vram_used_bytes: 0,
  /** The machines' traffic, summed over the online nodes. */
  network_bytes_per_s: 0,
  /** Problems of nodes and of GPUs. */
  problems: 0,
};
export type NodeTotals = Readonly<typeof noTotals>;

export function nodeTotals(nodes: readonly ListedNodeWithGpus[]): NodeTotals {
  const totals = { ...noTotals, nodes: nodes.length };
  for (const node of nodes) {
    const free = freeCapacityOf(node) ?? { cpus: 0, bytes: 0 };
    if (node.state === 'online') {
      totals.nodes_online += 1;
      totals.cpus += node.cpus;
      totals.memory_bytes += node.memory_bytes;
      totals.cpus_used += (node.cpus * (node.cpu_usage ?? 0)) / 100;
      totals.memory_used_bytes += (node.memory_bytes * (node.memory_usage ?? 0)) / 100;
      totals.disk_usage_max = Math.max(totals.disk_usage_max, fullestDiskUsage(node) ?? 0);
      totals.network_bytes_per_s += node.network_bytes_per_s ?? 0;
    }
    totals.nodes_available += Number(free.cpus > 0);
    totals.cpus_free += free.cpus;
    totals.memory_free_bytes += free.bytes;
    totals.problems += problemCountOf(node);
    for (const gpu of node.gpus) addGpu(totals, node, gpu);
  }
  return totals;
}

function addGpu(totals: typeof noTotals, node: ListedNode, gpu: ListedGpu): void {
  const status = gpuStatusOf({ node, gpu });
  totals.gpus += 1;
  totals.gpus_free += Number(status === 'free');
  totals.gpus_used += Number(status === 'used');
  totals.problems += Number(gpu.problem !== null);
  if (gpu.memory_total_bytes === null || gpu.memory_used_bytes === null) return;
  totals.vram_bytes += gpu.memory_total_bytes;
  totals.vram_used_bytes += gpu.memory_used_bytes;
}
