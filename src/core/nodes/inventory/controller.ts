/** Streams live changes to the nodes and their GPUs. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { publicTitle, type TaskRecord } from '../../../domain/tasks/records.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { isoTimeOrNull } from '../../../lib/wall-time.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { CallerQuota } from '../../../platform/http/controller/caller-quota.ts';
import {
  feedTable,
  type LiveCounts,
  LiveFeed,
} from '../../../platform/http/controller/live-feed.ts';
import { SharedFeeds } from '../../../platform/http/controller/shared-feeds.ts';
import { type FrameFollower, LiveTable } from '../../../platform/http/model/live-table.ts';
import type { NodeStatus } from '../../scheduler/node-status.ts';
import { type NodeView, nodeColumns } from '../api/nodes.ts';
import type { NodeDirectory } from '../controller/directory.ts';
import type { NodeMetrics } from '../controller/metrics.ts';
import { nodeView } from '../controller/operations.ts';
import {
  type GpuUserView,
  gpuColumns,
  gpuView,
  type InventoryNodeView,
  type LiveGpuView,
  liveGpus,
  nodeListRows,
  nodeListTables,
  roundToStep,
} from './api.ts';
import { withoutLoad } from './model/gpu-load.ts';
import type { Trend } from './model/node-columns.ts';
import { compileNodeList, type NodeListQuery, nodeTotals, noTotals } from './model/node-list.ts';

export interface InventoryOperationsDeps {
  readonly nodeDirectory: NodeDirectory;
  /** Returns an unfinished task. */
  taskOf(taskId: string): Readonly<TaskRecord> | undefined;
  readonly metrics: NodeMetrics;
  readonly clock: Clock;
  /** Identifies this run of the controller. */
  readonly boot: string;
}

/**
 * Cached node list. It is valid until the scheduler's node state changes (`version`) or `untilMs`
 * passes.
 */
interface CachedNodes {
  readonly nodes: readonly InventoryNodeView[];
  readonly version: number;
  readonly untilMs: number;
}
const cacheTtlMs = 250;

/**
 * The node lists share one reading of the cluster for this long per node (3 s with 10,000 nodes), so
 * that their share of the controller's CPU time does not grow with the cluster.
 */
const readingTtlMsPerNode = 0.3;
/** A node list is not selected again for this multiple of the time that its last selection took. */
const pauseFactor = 20;
/** Number of points in a 15-minute trend, one per 30 seconds. */
const trendPoints = 30;
const trendTtlMs = 5000;

/** Serves the nodes and their GPUs as a live feed. */
export class InventoryOperations {
  readonly #deps: InventoryOperationsDeps;
  readonly #feed: LiveFeed;
  readonly #subscriberQuota = new CallerQuota(taskLimits.liveFollowersMax);
  readonly counts: LiveCounts = { readers: 0, gaps: 0 };
  #cache: CachedNodes = { nodes: [], version: -1, untilMs: 0 };
  /** The node list that the live feed last read. */
  #live: readonly InventoryNodeView[] = [];
  #reading = { nodes: this.#live, totals: nodeTotals([]), untilMs: 0 };
  #trends = { byKey: new Map<string, Trend>(), untilMs: 0 };
  /** Live pages of the node lists. */
  readonly lists: SharedFeeds<NodeListQuery>;

  constructor(deps: InventoryOperationsDeps) {
    this.#deps = deps;
    const nodes = new LiveTable<NodeView>(nodeColumns, ({ id }) => id);
    const gpus = new LiveTable<LiveGpuView>(gpuColumns, (gpu) => `${gpu.node_id}/${gpu.id}`);
    this.#feed = new LiveFeed({
      ...deps,
      updateEvent: 'device_update',
      counts: this.counts,
      tables: {
        nodes: feedTable(nodes, () => this.#read()),
        gpus: feedTable(gpus, () => this.#live.flatMap(liveGpus)),
      },
    });
    this.lists = new SharedFeeds({
      ...deps,
      updateEvent: 'device_update',
      noun: 'node',
      counts: this.counts,
      tablesFor: (query) => this.#listTables(query),
    });
  }

  /**
   * Streams a snapshot of the cluster, followed by changes (see `LiveFeed.follow`). Nodes report
   * metrics more often while any client is subscribed.
   */
  async follow(
    caller: AuthenticatedCaller,
    lastId: string | undefined,
    follower: FrameFollower,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#subscriberQuota.withSlot(caller, () => this.#feed.follow(lastId, follower, signal));
  }

  #listTables(query: NodeListQuery) {
    const { clock } = this.#deps;
    const metric = query.list === 'hardware' ? 'gpu_utilization' : 'cpu_usage';
    const trendOf = (nodeId: string) => this.#trendOf(nodeId, metric);
    const select = compileNodeList(query, trendOf);
    let rows = nodeListRows({ nodes: [], total: 0 }, noTotals, trendOf);
    let selectedFrom: readonly InventoryNodeView[] | undefined;
    let pausedUntilMs = 0;
    const refresh = () => {
      if (clock.now() < pausedUntilMs) return rows;
      const { nodes, totals } = this.#sharedReading();
      if (nodes === selectedFrom) return rows;
      const startMs = clock.now();
      rows = nodeListRows(select(nodes), totals, trendOf);
      selectedFrom = nodes;
      pausedUntilMs = startMs + pauseFactor * (clock.now() - startMs);
      return rows;
    };
    const tables = nodeListTables();
    // `nodes` must come first: a feed refreshes its tables in this order, and the others reuse its
    // rows.
    return {
      nodes: feedTable(tables.nodes, () => refresh().nodes),
      gpus: feedTable(tables.gpus, () => rows.gpus),
      totals: feedTable(tables.totals, () => rows.totals),
    };
  }

  #sharedReading() {
    const nowMs = this.#deps.clock.now();
    if (nowMs >= this.#reading.untilMs) {
      const nodes = this.#watchAll();
      const untilMs = nowMs + readingTtlMsPerNode * nodes.length;
      this.#reading = { nodes, totals: nodeTotals(nodes), untilMs };
    }
    return this.#reading;
  }

  /** Returns an empty trend if the node has no samples of the metric. */
  #trendOf(nodeId: string, metric: 'cpu_usage' | 'gpu_utilization'): Trend {
    const { clock, metrics } = this.#deps;
    if (clock.now() >= this.#trends.untilMs)
      this.#trends = { byKey: new Map(), untilMs: clock.now() + trendTtlMs };
    const key = `${nodeId} ${metric}`;
    let trend = this.#trends.byKey.get(key);
    if (trend === undefined) {
      const points = metrics.history(nodeId)?.trend(metric, clock.wallNow(), trendPoints) ?? [];
      trend = points.every((point) => point === null) ? [] : points;
      this.#trends.byKey.set(key, trend);
    }
    return trend;
  }

  /** Returns all nodes. The same objects are returned while the cache is valid. */
  #all(): readonly InventoryNodeView[] {
    const { nodeDirectory, clock } = this.#deps;
    const { version } = nodeDirectory;
    const nowMs = clock.now();
    if (version !== this.#cache.version || nowMs >= this.#cache.untilMs) {
      const nodes = nodeDirectory
        .list()
        .map((node) => inventoryNodeView(node, this.#userOf))
        .toSorted((a, b) => compareNames(a.name, b.name));
      this.#cache = { nodes, version, untilMs: nowMs + cacheTtlMs };
    }
    return this.#cache.nodes;
  }

  /** Returns the name and owner of a task that holds a GPU. */
  readonly #userOf = (taskId: string): GpuUserView => {
    const task = this.#deps.taskOf(taskId);
    const known = task && { name: publicTitle(task.spec), owner: task.owner };
    return { task_id: taskId, name: taskId.slice(0, 8), owner: null, ...known };
  };

  #read(): readonly InventoryNodeView[] {
    this.#live = this.#watchAll();
    return this.#live;
  }

  /** Returns all nodes, and requests frequent metrics from them. */
  #watchAll(): readonly InventoryNodeView[] {
    const nodes = this.#all();
    this.#deps.metrics.watchAll(nodes.map(({ id }) => id));
    return nodes;
  }
}

/** Granularity of `last_seen_at` in the feed. Smaller changes are not sent. */
const lastSeenStepMs = 5000;

/** Builds the view of a node and its GPUs, with rounded metrics. */
export function inventoryNodeView(
  node: NodeStatus,
  userOf: (taskId: string) => GpuUserView,
): InventoryNodeView {
  const view = nodeView(node);
  // The last sample of a node that has gone says nothing about its load now.
  const isGone = node.state === 'suspect' || node.state === 'offline' || node.state === 'left';
  return {
    ...view,
    cpu_usage: isGone ? null : roundToStep(view.cpu_usage, 1),
    memory_usage: isGone ? null : roundToStep(view.memory_usage, 1),
    disk_usage: roundToStep(view.disk_usage, 1),
    temperature: isGone ? null : roundToStep(view.temperature, 1),
    clock_drift_s: view.clock_drift_s === null ? null : Math.round(view.clock_drift_s * 10) / 10,
    network_bytes_per_s: isGone ? null : twoDigits(view.network_bytes_per_s),
    uptime_s: roundToStep(view.uptime_s, 60),
    last_seen_at: isoTimeOrNull(
      node.lastSeenAt && Math.floor(node.lastSeenAt / lastSeenStepMs) * lastSeenStepMs,
    ),
    gpus: node.gpus.map((gpu) =>
      gpuView(
        isGone ? withoutLoad(gpu) : gpu,
        node.holdersOf(gpu.uuid).map(({ taskId }) => userOf(taskId)),
      ),
    ),
  };
}

/** Rounds to two significant digits, so 12345 becomes 12000. */
function twoDigits(value: number | null): number | null {
  return value === null ? null : Number(value.toPrecision(2));
}
