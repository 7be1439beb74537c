/** Collects the samples that the controller exports to Prometheus. */

import type { GatewayMetrics, Gateways } from '../../apps/gateway/controller/reports.ts';
import { durationBounds, responseClasses } from '../../apps/gateway/model/access-log.ts';
import type { MemoryReport } from '../../apps/memory/controller/usage.ts';
import { commands, memoryErrors } from '../../apps/memory/model/frames.ts';
import { requestDurationBounds } from '../../apps/memory/model/request-stats.ts';
import type { ServiceHealth } from '../../apps/services/model/problems.ts';
import type { Events } from '../../cluster/events/controller.ts';
import type { ControllersView } from '../../core/high-availability/api.ts';
import { needsAttention } from '../../core/high-availability/backups/model/status.ts';
import type { NodeDirectory } from '../../core/nodes/controller/directory.ts';
import type { NodeStatus } from '../../core/scheduler/node-status.ts';
import { gpuProblemOf } from '../../domain/nodes/gpu-problem.ts';
import type { Gpu } from '../../domain/nodes/inventory.ts';
import type { ProcessMonitor, ProcessUsage } from '../../lib/ports/process.ts';
import type { Telemetry } from '../../lib/ports/telemetry.ts';
import type { LiveCounts } from '../../platform/http/controller/live-feed.ts';
import type { Alerts } from '../alerts/controller/alerts.ts';
import { alertRuleNames } from '../alerts/model/rules.ts';
import type { TaskTelemetry } from '../export/controller.ts';
import type { StatusView } from '../status/api.ts';
import type { ExportedMetric, Labels, Sample } from './model.ts';

/** The current values of named counters. */
export type Counts = Readonly<Record<string, number>>;

export interface PrometheusOperationsDeps {
  status(): Promise<StatusView>;
  controllerStates(): ControllersView;
  readonly nodeDirectory: NodeDirectory;
  services(this: void): readonly ServiceHealth[];
  readonly events: Events;
  readonly alerts: Alerts;
  /** Statistics of each live list, by list name. */
  readonly live: Readonly<Record<string, LiveCounts>>;
  /** This node's gossip statistics. Empty while gossip is not running. */
  gossipCounts(): Counts;
  readonly gateways: Gateways;
  memoryReports(): Promise<readonly MemoryReport[]>;
  /** The number of rejected control link messages, by reason. */
  linkCounts(): Counts;
  readonly ownProcess: ProcessMonitor;
  readonly taskTelemetry: TaskTelemetry;
  readonly telemetry: Pick<Telemetry, 'dropped'>;
  /** The node that the controller runs on. */
  node(): { readonly id: string };
}

/** Builds the samples for the metrics endpoint. */
export class PrometheusOperations {
  readonly #deps: PrometheusOperationsDeps;

  constructor(deps: PrometheusOperationsDeps) {
    this.#deps = deps;
  }

  async samples(): Promise<readonly Sample[]> {
    const { nodeDirectory, services, events, alerts, live } = this.#deps;
    const { gossipCounts, linkCounts, ownProcess } = this.#deps;
    const [gateways, memories] = await Promise.all([
      this.#deps.gateways.metrics(),
      this.#deps.memoryReports(),
    ]);
    const status = await this.#deps.status();
    const members = nodeDirectory.list().filter(({ state }) => state !== 'removed');
    return [
      ...clusterSamples(status),
      ...controllerSamples(this.#deps.controllerStates()),
      ...events.counts.map(({ kind, what, count }) =>
        sample('muster_state_changes_total', count, { kind, state: what }),
      ),
      ...services().flatMap(({ name: service, wanted, ready }) => [
        sample('muster_service_replicas', wanted, { service }),
        sample('muster_service_replicas_ready', ready, { service }),
      ]),
      ...this.#deps.taskTelemetry.samples(),
      ...members.flatMap(nodeSamples),
      ...members.flatMap((member) => this.#droppedSamples(member)),
      ...alertSamples(alerts),
      ...Object.entries(live).flatMap(([list, { readers, gaps }]) => [
        sample('muster_live_readers', readers, { list }),
        sample('muster_live_gaps_total', gaps, { list }),
      ]),
      ...countSamples('muster_link_refused_total', 'reason', linkCounts()),
      ...gossipSamples(gossipCounts()),
      ...gatewaySamples(gateways),
      ...memories.flatMap(memorySamples),
      ...processSamples(ownProcess.read()),
    ];
  }

  #droppedSamples({ id, name: node, metrics }: NodeStatus): readonly Sample[] {
    const isOwn = id === this.#deps.node().id;
    const dropped = isOwn ? this.#deps.telemetry.dropped() : metrics.export_dropped;
    // A node's report may have further keys, which must not become labels.
    return (['spans', 'logs', 'service_logs'] as const).flatMap((signal) =>
      definedSamples({ muster_export_dropped_total: dropped?.[signal] }, { node, signal }),
    );
  }
}

function clusterSamples({
  backup,
  node,
  nodes,
  tasks,
  store,
  ...status
}: StatusView): readonly Sample[] {
  const { total: _, ...byState } = nodes;
  return [
    sample('muster_build_info', 1, { version: node.version }),
    sample('muster_uptime_seconds', status.uptime_ms / 1000),
    sample('muster_store_healthy', Number(store.healthy)),
    sample('muster_backup_stale', Number(needsAttention(backup.state))),
    ...countSamples('muster_nodes', 'state', byState),
    ...countSamples('muster_tasks', 'state', tasks),
    sample('muster_queue_depth', tasks.pending + tasks.queued),
  ];
}

function controllerSamples({
  controllers,
  survives_failure: survives,
}: ControllersView): readonly Sample[] {
  return [
    sample('muster_controllers_survive_failure', Number(survives)),
    ...controllers.flatMap(({ name: node, leader, problem, lag }) => {
      const measured: Measured = {
        muster_controller_leader: Number(leader),
        muster_controller_ready: Number(problem === null),
        muster_controller_lag_entries: lag ?? undefined,
      };
      return definedSamples(measured, { node });
    }),
  ];
}

/**
 * Returns the samples for one node. Omits its measurements if it is not online, because they are
 * stale.
 */
function nodeSamples(status: NodeStatus): readonly Sample[] {
  const { name, state, draining, lending, attemptCount, capacity, reserved } = status;
  const node = { node: name };
  const isOnline = state === 'online';
  return [
    ...(state === 'left' ? [] : [sample('muster_node_online', Number(isOnline), node)]),
    sample('muster_node_draining', Number(draining), node),
    sample('muster_node_lent', Number(lending?.is_open ?? true), node),
    sample('muster_node_attempts', attemptCount, node),
    sample('muster_node_cpus', capacity.milliCpus / 1000, node),
    sample('muster_node_cpus_reserved', reserved.milliCpus / 1000, node),
    sample('muster_node_memory_bytes', capacity.memoryBytes, node),
    sample('muster_node_memory_reserved_bytes', reserved.memoryBytes, node),
    ...(isOnline ? measuredSamples(status) : []),
  ];
}

function measuredSamples({ name: node, metrics, gpus }: NodeStatus): readonly Sample[] {
  const measured: Measured = {
    muster_node_cpu_usage_ratio: ratio(metrics.cpu_usage),
    muster_node_memory_usage_ratio: ratio(metrics.memory_usage),
    muster_node_memory_available_bytes: metrics.memory_available_bytes,
    muster_node_disk_usage_ratio: ratio(metrics.disk_usage),
    muster_node_disk_free_bytes: metrics.disk_free_bytes,
    muster_node_load1: metrics.load_average?.[0],
    muster_node_temperature_celsius: metrics.temperature,
    muster_node_clock_drift_seconds: metrics.clock_drift_s,
    muster_node_daemon_cpu_ratio: ratio(metrics.muster?.cpu_percent),
    muster_node_daemon_memory_bytes: metrics.muster?.memory_bytes,
  };
  // A node chooses the mount points, and a repeated series would invalidate the whole response.
  const byPath = new Map(metrics.file_systems?.map((one) => [one.mount_point, one]));
  const fileSystems = [...byPath].flatMap(([mountpoint, { usage, free_bytes: free }]) =>
    definedSamples(
      { muster_node_filesystem_usage_ratio: ratio(usage), muster_node_filesystem_free_bytes: free },
      { node, mountpoint },
    ),
  );
  return [
    ...definedSamples(measured, { node }),
    ...fileSystems,
    ...gpus.flatMap((gpu) => gpuSamples(node, gpu)),
  ];
}

function gpuSamples(node: string, gpu: Gpu): readonly Sample[] {
  const measured: Measured = {
    muster_gpu_ok: Number(gpuProblemOf(gpu) === undefined),
    muster_gpu_memory_total_bytes: gpu.memory_total_bytes,
    muster_gpu_memory_used_bytes: gpu.memory_used_bytes,
    muster_gpu_utilization_ratio: ratio(gpu.utilization),
    muster_gpu_temperature_celsius: gpu.temperature,
    muster_gpu_power_watts: gpu.power_watts,
  };
  return definedSamples(measured, { node, gpu: String(gpu.id), model: gpu.model });
}

function alertSamples({ pending, firing, channels }: Alerts): readonly Sample[] {
  const countBy = (all: readonly { readonly rule: string }[]) =>
    Map.groupBy(all, ({ rule }) => rule);
  const states = [
    ['pending', countBy(pending)],
    ['firing', countBy(firing)],
  ] as const;
  return [
    ...states.flatMap(([state, rules]) =>
      alertRuleNames.map((rule) =>
        sample('muster_alerts', rules.get(rule)?.length ?? 0, { rule, state }),
      ),
    ),
    ...channels.flatMap(({ name: channel, counts }) =>
      Object.entries(counts).map(([result, count]) =>
        sample('muster_alert_messages_total', count, { channel, result }),
      ),
    ),
  ];
}

function gatewaySamples({ connections, services }: GatewayMetrics): readonly Sample[] {
  const serviceSamples = [...services].flatMap(
    ([service, { answers, bytes, durations, seconds }]) => [
      ...responseClasses.map((status, at) =>
        sample('muster_service_requests_total', answers[at] ?? 0, { service, status }),
      ),
      sample('muster_service_sent_bytes_total', bytes, { service }),
      sample(
        'muster_service_request_duration_seconds',
        {
          buckets: durationBounds.map((bound, at) => ({ bound, count: durations[at] ?? 0 })),
          count: answers.reduce((sum, count) => sum + count, 0),
          sum: seconds,
        },
        { service },
      ),
    ],
  );
  const connectionSamples = [...connections].map(([node, count]) =>
    sample('muster_gateway_connections', count, { node }),
  );
  return [...connectionSamples, ...serviceSamples];
}

function memorySamples(report: MemoryReport): readonly Sample[] {
  const { requests, errors, durations, seconds } = report;
  const labels = { node: report.node.name, device: report.isGpu ? 'gpu' : 'ram' };
  const countUpTo = (end: number) => durations.slice(0, end).reduce((sum, each) => sum + each, 0);
  const buckets = requestDurationBounds.map((bound, at) => ({ bound, count: countUpTo(at + 1) }));
  const duration = { buckets, count: countUpTo(durations.length), sum: seconds };
  return [
    sample('muster_memory_lent_bytes', report.lent_bytes, labels),
    sample('muster_memory_used_bytes', report.used_bytes, labels),
    sample('muster_memory_regions', report.regions, labels),
    // Only known names become labels, so that a node cannot inflate their cardinality.
    ...Object.entries(requests)
      .filter(([command]) => Object.hasOwn(commands, command))
      .map(([command, count]) =>
        sample('muster_memory_requests_total', count, { ...labels, command }),
      ),
    // Export zeros too, because `rate` does not see the first error of a new series.
    ...Object.keys(memoryErrors).map((code) =>
      sample('muster_memory_errors_total', errors[code] ?? 0, { ...labels, code }),
    ),
    sample('muster_memory_request_duration_seconds', duration, labels),
  ];
}

function gossipSamples(counts: Counts): readonly Sample[] {
  const { intent_queue: intents, event_queue: events, query_queue: queries } = counts;
  const isKnown = intents !== undefined && events !== undefined && queries !== undefined;
  const measured: Measured = {
    muster_serf_members: counts['members'],
    muster_serf_members_failed: counts['failed'],
    muster_serf_health_score: counts['health_score'],
    muster_serf_queue_depth: isKnown ? intents + events + queries : undefined,
    muster_broadcast_skipped_total: counts['broadcasts_dropped'],
    muster_serf_packets_total: counts['packets'],
    muster_serf_unsent_packets_total: counts['unsent_packets'],
    muster_serf_unreadable_total: counts['unreadable'],
  };
  return definedSamples(measured, {});
}

function processSamples(usage: ProcessUsage): readonly Sample[] {
  const measured: Measured = {
    muster_event_loop_delay_p99_seconds: usage.eventLoopDelayP99Seconds,
    muster_process_resident_memory_bytes: usage.residentBytes,
    muster_process_cpu_seconds_total: usage.cpuSeconds,
  };
  return definedSamples(measured, {});
}

/** Metric values by name. Undefined means that the value was not measured. */
type Measured = Readonly<Partial<Record<ExportedMetric, number | undefined>>>;

function definedSamples(measured: Measured, labels: Labels): readonly Sample[] {
  return Object.entries(measured).flatMap(([name, value]) =>
    // `Object.entries` widens the keys of `Measured` to string.
    value === undefined ? [] : [sample(name as ExportedMetric, value, labels)],
  );
}

function countSamples(name: ExportedMetric, label: string, counts: Counts): readonly Sample[] {
  return Object.entries(counts).map(([key, count]) => sample(name, count, { [label]: key }));
}

function sample(name: ExportedMetric, value: Sample['value'], labels: Labels = {}): Sample {
  return { name, value, labels };
}

function ratio(percent: number | undefined): number | undefined {
  return percent === undefined ? undefined : percent / 100;
}
