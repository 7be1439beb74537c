/** The cluster status, nodes and events in Retire-Cluster's terms, for both text and JSON. */

import type { EventView } from '../../../../cluster/events/api.ts';
import type { NodeView } from '../../../../core/nodes/api/nodes.ts';
import { nodeStates } from '../../../../domain/nodes/liveness.ts';
import { formatDuration } from '../../../../lib/duration.ts';
import { type Static, Type } from '../../../../lib/schema.ts';
import { closed } from '../../../../platform/http/api/endpoint.ts';
import { type CompatContext, unpaged } from '../../routes/compat-context.ts';
import { deviceRoleOf } from '../model/task-types.ts';

export const DeviceQuery = Type.Object(
  { status: Type.Optional(Type.Enum([...nodeStates])) },
  closed,
);
export type DeviceQuery = Static<typeof DeviceQuery>;

/** Retire-Cluster's pages have 20 items by default. */
export const restPageFields = {
  page: Type.Integer({ minimum: 1, maximum: 1_000_000, default: 1 }),
  page_size: Type.Integer({ minimum: 1, maximum: 1000, default: 20 }),
};

export async function listNodes(
  { call }: CompatContext,
  { status: state }: DeviceQuery,
): Promise<readonly NodeView[]> {
  return (await call('GET /nodes', { ...(state && { state }), ...unpaged })).items;
}

/** Returns a node as a device. `cpu` is the usage in percent, and `memory` the usage in GiB. */
export function deviceOf(node: NodeView) {
  const { memory_usage: memoryPercent, memory_bytes: memoryBytes } = node;
  return {
    id: node.name,
    status: node.state,
    cpu: rounded(node.cpu_usage),
    memory:
      memoryPercent === null ? null : rounded(((memoryPercent / 100) * memoryBytes) / 2 ** 30),
    tasks: node.tasks_running,
    uptime: node.uptime_s === null ? null : formatDuration(node.uptime_s * 1000),
    role: deviceRoleOf(node.tags),
    platform: node.platform,
    tags: node.tags,
    ip_address: node.address,
    device_id: node.name,
    last_heartbeat: node.last_seen_at,
    capabilities: { cpu_count: node.cpus, memory_total_gb: rounded(memoryBytes / 2 ** 30) },
  };
}

/** Counts the devices, and adds up the resources of those that are online. */
export function deviceSummaryOf(nodes: readonly NodeView[]) {
  const online = nodes.filter(({ state }) => state === 'online');
  const sum = (field: 'cpus' | 'memory_bytes') =>
    online.reduce((total, node) => total + node[field], 0);
  const countBy = (keyOf: (node: NodeView) => string) =>
    Object.fromEntries([...Map.groupBy(nodes, keyOf)].map(([key, { length }]) => [key, length]));
  return {
    total_devices: nodes.length,
    online_devices: online.length,
    offline_devices: nodes.length - online.length,
    health_percentage: rounded((100 * online.length) / Math.max(1, nodes.length)),
    by_role: countBy(({ tags }) => deviceRoleOf(tags)),
    by_platform: countBy(({ platform }) => platform ?? 'unknown'),
    by_status: countBy(({ state }) => state),
    total_resources: { cpu_cores: sum('cpus'), memory_gb: rounded(sum('memory_bytes') / 2 ** 30) },
  };
}

/** Returns a cluster event as a log entry. */
export function logEntryOf(event: EventView) {
  const { at, type, node, task_id: taskId, cause } = event;
  const words = [type, taskId, node === null ? null : `on ${node}`].filter((it) => it !== null);
  const message = words.join(' ') + (cause === null ? '' : `: ${cause}`);
  return { timestamp: at, level: levelOf(event), message, device: node };
}

const warningEvents = /\.(failed|timeout|suspect|offline|lost|rejected|firing)$/;

export function levelOf({ type }: EventView): string {
  return warningEvents.test(type) ? 'WARNING' : 'INFO';
}

/** The figures in the cluster summary. */
export interface StatusFigures {
  readonly status: 'healthy' | 'degraded';
  readonly online: number;
  readonly total: number;
  readonly cpus: number;
  /**
   * Latest CPU usage of the online nodes, weighted by core count. Null if no node has reported it.
   */
  readonly cpuPercent: number | null;
  readonly memoryBytes: number;
  /** Rounded to one decimal place. */
  readonly memoryGib: number;
  readonly memoryPercent: number | null;
  readonly tasksActive: number;
  readonly tasksCompleted: number;
  readonly uptimeMs: number;
}

export async function readStatusFigures(compat: CompatContext): Promise<StatusFigures> {
  const status = await compat.call('GET /status', {});
  const nodes = await listNodes(compat, {});
  const online = nodes.filter(({ state }) => state === 'online');
  const { tasks } = status;
  const allNodesUp = status.nodes.suspect === 0 && status.nodes.offline === 0;
  return {
    status: status.store.healthy && allNodesUp ? 'healthy' : 'degraded',
    online: status.nodes.online,
    total: status.nodes.total,
    cpus: status.resources.cpus_total,
    cpuPercent: meanOf(
      online,
      ({ cpus }) => cpus,
      (node) => node.cpu_usage,
    ),
    memoryBytes: status.resources.memory_total_bytes,
    memoryGib: Math.round((10 * status.resources.memory_total_bytes) / 2 ** 30) / 10,
    memoryPercent: meanOf(
      online,
      (node) => node.memory_bytes,
      (node) => node.memory_usage,
    ),
    tasksActive: tasks.pending + tasks.queued + tasks.assigned + tasks.running,
    tasksCompleted: tasks.completed,
    uptimeMs: status.uptime_ms,
  };
}

/** Returns the weighted mean over the nodes that report a value, or null if none does. */
function meanOf(
  nodes: readonly NodeView[],
  weightOf: (node: NodeView) => number,
  valueOf: (node: NodeView) => number | null,
): number | null {
  let sum = 0;
  let weights = 0;
  for (const node of nodes) {
    const value = valueOf(node);
    if (value === null) continue;
    sum += value * weightOf(node);
    weights += weightOf(node);
  }
  return weights === 0 ? null : Math.round((10 * sum) / weights) / 10;
}

/** Rounds to one decimal place. A missing value becomes null. */
export function rounded(value: number | null | undefined): number | null {
  return value === null || value === undefined ? null : Math.round(value * 10) / 10;
}
