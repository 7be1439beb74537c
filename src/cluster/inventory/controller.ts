import { compareNames } from '../../lib/compare-names.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { isoTimeOrNull } from '../../lib/wall-time.ts';
import type { KnownCaller } from '../../platform/http/api/caller.ts';
import { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import { feedTable, type LiveCounts, LiveFeed } from '../../platform/http/controller/live-feed.ts';
import { type FrameFollower, LiveTable } from '../../platform/http/model/live-table.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import { taskTitle } from '../../tasks/model/records.ts';
import type { NodeStatus } from '../../tasks/model/scheduler/fleet-node.ts';
import { type NodeView, nodeColumns } from '../nodes/api.ts';
import { type NodeFilter, type NodeMetrics, nodeView } from '../nodes/controller.ts';
import {
  type DeviceView,
  type GpuUserView,
  gpuColumns,
  gpuView,
  inSteps,
  type LiveGpuView,
  liveGpus,
} from './api.ts';

export interface DeviceOperationsDeps {
  readonly queue: Queue;
  readonly metrics: NodeMetrics;
  readonly clock: Clock;
  /** Tells this start of the controller from others. */
  readonly boot: string;
}

/** A list that is good until something happens; what time alone changes it shows so much later. */
interface Listed {
  readonly devices: readonly DeviceView[];
  readonly version: number;
  readonly untilMs: number;
}
const listedMs = 250;

/** The machines and their GPUs as one list, for those who watch the fleet. */
export class DeviceOperations {
  readonly #deps: DeviceOperationsDeps;
  readonly #feed: LiveFeed;
  readonly #places = new CallerQuota(limits.liveFollowersMax);
  readonly counts: LiveCounts = { readers: 0, gaps: 0 };
  #listed: Listed = { devices: [], version: -1, untilMs: 0 };
  /** As of the last reading for the feed. */
  #live: readonly DeviceView[] = [];

  constructor(deps: DeviceOperationsDeps) {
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
  }

  /** By name. */
  list({ state, role }: NodeFilter): readonly DeviceView[] {
    if (state === undefined && role === undefined) return this.#all();
    return this.#all()
      .filter((node) => state === undefined || node.state === state)
      .filter((node) => role === undefined || node.roles.some((one) => one === role));
  }

  /**
   * Emits the fleet, then what changes in it: see `LiveFeed.follow`. While somebody follows, the nodes
   * measure themselves more often.
   */
  async follow(
    caller: KnownCaller,
    lastId: string | undefined,
    follower: FrameFollower,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#places.during(caller, () => this.#feed.follow(lastId, follower, signal));
  }

  /** The same objects as long as nothing has happened. */
  #all(): readonly DeviceView[] {
    const { queue, clock } = this.#deps;
    const { fleetVersion: version } = queue;
    const nowMs = clock.now();
    if (version !== this.#listed.version || nowMs >= this.#listed.untilMs) {
      const devices = queue
        .nodes()
        .map((node) => deviceView(node, this.#userOf))
        .toSorted((a, b) => compareNames(a.name, b.name));
      this.#listed = { devices, version, untilMs: nowMs + listedMs };
    }
    return this.#listed.devices;
  }

  /** Who is behind a task that holds a GPU. */
  readonly #userOf = (taskId: string): GpuUserView => {
    const task = this.#deps.queue.dispatcher.task(taskId);
    const known = task && { name: taskTitle(task.spec), owner: task.owner };
    return { task_id: taskId, name: taskId.slice(0, 8), owner: null, ...known };
  };

  #read(): readonly DeviceView[] {
    this.#live = this.#all();
    this.#deps.metrics.watchAll(this.#live.map(({ id }) => id));
    return this.#live;
  }
}

/** Steps in which the fleet is shown: what moves less is not sent. */
const lastSeenStepMs = 5000;

/** A member with its GPUs, rounded. */
export function deviceView(node: NodeStatus, userOf: (taskId: string) => GpuUserView): DeviceView {
  const view = nodeView(node);
  return {
    ...view,
    cpu_usage: inSteps(view.cpu_usage, 1),
    memory_usage: inSteps(view.memory_usage, 1),
    disk_usage: inSteps(view.disk_usage, 1),
    temperature: inSteps(view.temperature, 1),
    clock_drift_s: view.clock_drift_s === null ? null : Math.round(view.clock_drift_s * 10) / 10,
    muster_network_bytes_per_s: twoDigits(view.muster_network_bytes_per_s),
    last_seen_at: isoTimeOrNull(
      node.lastSeenAt && Math.floor(node.lastSeenAt / lastSeenStepMs) * lastSeenStepMs,
    ),
    gpus: node.gpus.map((gpu) =>
      gpuView(
        gpu,
        node.holdersOf(gpu.uuid ?? '').map(({ taskId }) => userOf(taskId)),
      ),
    ),
  };
}

/** 12345 becomes 12000. */
function twoDigits(value: number | null): number | null {
  return value === null ? null : Number(value.toPrecision(2));
}
