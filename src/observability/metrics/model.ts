/** The definitions of all exported metrics, and the Prometheus text exposition format. */
import { printable } from '../../lib/printable.ts';

/** One value of a metric. */
export interface Sample {
  readonly name: ExportedMetric;
  /** A `HistogramValue` for histograms, and a number for all other metrics. */
  readonly value: number | HistogramValue;
  readonly labels: Labels;
}

export type Labels = Readonly<Record<string, string>>;

/** The media type of the exposition format. */
export const expositionType = 'text/plain; version=0.0.4; charset=utf-8';

/**
 * Renders samples in the Prometheus text format 0.0.4. Metrics without samples are omitted, and
 * unprintable characters in labels are escaped.
 */
export function exposition(samples: readonly Sample[]): string {
  const byName = Map.groupBy<string, Sample>(samples, ({ name }) => name);
  const lines = Object.entries<MetricDefinition>(exportedMetrics).flatMap(
    ([name, { type, help }]) => {
      const found = byName.get(name) ?? [];
      if (found.length === 0) return [];
      return [`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`, ...found.flatMap(sampleLines)];
    },
  );
  return `${lines.join('\n')}\n`;
}

function sampleLines({ name, value, labels }: Sample): readonly string[] {
  if (typeof value === 'number') return [line(name, labels, value)];
  const { buckets, count, sum } = value;
  return [
    ...buckets.map((bucket) =>
      line(`${name}_bucket`, { ...labels, le: numberText(bucket.bound) }, bucket.count),
    ),
    line(`${name}_bucket`, { ...labels, le: '+Inf' }, count),
    line(`${name}_sum`, labels, sum),
    line(`${name}_count`, labels, count),
  ];
}

function line(name: string, labels: Labels, value: number): string {
  const pairs = Object.entries(labels).map(([key, text]) => `${key}="${labelText(text)}"`);
  const suffix = pairs.length === 0 ? '' : `{${pairs.join(',')}}`;
  return `${name}${suffix} ${numberText(value)}`;
}

/** Escapes a label value. `printable` has already escaped line breaks. */
function labelText(text: string): string {
  return printable(text).replaceAll('\\', '\\\\').replaceAll('"', '\\"');
}

function numberText(value: number): string {
  if (value === Infinity) return '+Inf';
  return value === -Infinity ? '-Inf' : String(value);
}

/** Cumulative bucket counts, with the count and sum of all observations. */
interface HistogramValue {
  readonly buckets: readonly { readonly bound: number; readonly count: number }[];
  readonly count: number;
  readonly sum: number;
}

/** Counts observations in buckets. */
export class Histogram {
  readonly #bounds: readonly number[];
  readonly #counts: number[];
  #count = 0;
  #sum = 0;

  /** @param bounds The buckets' inclusive upper bounds, in ascending order. */
  constructor(bounds: readonly number[]) {
    this.#bounds = bounds;
    this.#counts = bounds.map(() => 0);
  }

  observe(value: number): void {
    this.#count += 1;
    this.#sum += value;
    const index = this.#bounds.findIndex((bound) => value <= bound);
    if (index !== -1) this.#counts[index] = (this.#counts[index] ?? 0) + 1;
  }

  get value(): HistogramValue {
    let count = 0;
    const buckets = this.#bounds.map((bound, index) => {
      count += this.#counts[index] ?? 0;
      return { bound, count };
    });
    return { buckets, count: this.#count, sum: this.#sum };
  }
}

/**
 * Describes a metric. The unit is part of its name: seconds, bytes, celsius, watts or ratio (0–1).
 */
export interface MetricDefinition {
  readonly type: 'gauge' | 'counter' | 'histogram';
  /** The metric's HELP text, one sentence long. */
  readonly help: string;
  readonly labels: readonly string[];
}

const gauge = (help: string, ...labels: readonly string[]): MetricDefinition => ({
  type: 'gauge',
  help,
  labels,
});
const counter = (help: string, ...labels: readonly string[]): MetricDefinition => ({
  type: 'counter',
  help,
  labels,
});
const histogram = (help: string, ...labels: readonly string[]): MetricDefinition => ({
  type: 'histogram',
  help,
  labels,
});

const gpu = ['node', 'gpu', 'model'] as const;
const memory = ['node', 'device'] as const;

/**
 * All metrics that a controller exports, in output order. `docs/reference/metrics.md` is generated
 * from this table. Counters reset when the daemon starts. A node's measurements are exported only
 * while it is online, and values that it does not measure are omitted.
 */
export const exportedMetrics = {
  muster_build_info: gauge('Always 1. The label holds the controller version.', 'version'),
  muster_uptime_seconds: gauge('Time since the controller started.'),
  muster_store_healthy: gauge(
    '1 if the store is writable; 0 if it is not, in which case new tasks are rejected.',
  ),
  muster_backup_stale: gauge('1 if the automatic backup is missing or stale; otherwise 0.'),
  muster_controller_leader: gauge('1 if the controller is the leader.', 'node'),
  muster_controller_ready: gauge(
    '1 if the controller responds and has a working copy of the state.',
    'node',
  ),
  muster_controller_lag_entries: gauge(
    'Commits that the controller has not copied yet. Only with etcd.',
    'node',
  ),
  muster_controllers_survive_failure: gauge(
    '1 if the cluster would recover by itself from the loss of any one controller.',
  ),
  muster_nodes: gauge('Nodes in each state.', 'state'),
  muster_tasks: gauge('Stored tasks in each state.', 'state'),
  muster_queue_depth: gauge('Tasks waiting for a node or for their retry backoff to end.'),
  muster_state_changes_total: counter(
    'State transitions of tasks, nodes and alerts, by kind and new state.',
    'kind',
    'state',
  ),
  muster_task_queue_wait_seconds: histogram(
    'Time that an attempt was queued before it was assigned, excluding dependencies and retry backoff.',
  ),
  muster_task_duration_seconds: histogram(
    'Run time of the last attempt of a finished task, by final state. Services are excluded.',
    'state',
  ),

  muster_service_replicas: gauge('Desired number of replicas of the service.', 'service'),
  muster_service_replicas_ready: gauge('Number of ready replicas of the service.', 'service'),

  muster_alerts: gauge('Pending and firing alerts, by rule.', 'rule', 'state'),
  muster_alert_messages_total: counter(
    'Notifications delivered (sent) or failed (failed), and alerts whose retries ran out (given_up).',
    'channel',
    'result',
  ),

  muster_node_online: gauge(
    '1 if the node is online, otherwise 0. Absent if the node was shut down cleanly.',
    'node',
  ),
  muster_node_draining: gauge(
    '1 if the node is draining and accepts no new work, otherwise 0.',
    'node',
  ),
  muster_node_lent: gauge(
    '1 if the lending rules of the node currently allow work, otherwise 0.',
    'node',
  ),
  muster_node_attempts: gauge('Task attempts currently on the node.', 'node'),
  muster_node_cpus: gauge('CPUs that the node offers to tasks.', 'node'),
  muster_node_cpus_reserved: gauge('CPUs reserved by tasks on the node.', 'node'),
  muster_node_memory_bytes: gauge('Memory that the node offers to tasks.', 'node'),
  muster_node_memory_reserved_bytes: gauge('Memory reserved by tasks on the node.', 'node'),
  muster_node_cpu_usage_ratio: gauge('CPU utilisation across all cores.', 'node'),
  muster_node_memory_usage_ratio: gauge('Fraction of memory in use.', 'node'),
  muster_node_memory_available_bytes: gauge('Memory available to new processes.', 'node'),
  muster_node_disk_usage_ratio: gauge('Fraction of the task disk in use.', 'node'),
  muster_node_disk_free_bytes: gauge('Free space on the task disk.', 'node'),
  muster_node_filesystem_usage_ratio: gauge(
    'Fraction in use of another file system with a volume, a writable mount, a share or a repository.',
    'node',
    'mountpoint',
  ),
  muster_node_filesystem_free_bytes: gauge(
    'Free space on such a file system.',
    'node',
    'mountpoint',
  ),
  muster_node_load1: gauge('One-minute load average.', 'node'),
  muster_node_temperature_celsius: gauge('Highest CPU sensor temperature.', 'node'),
  muster_node_clock_drift_seconds: gauge(
    'Offset of the node clock from NTP time; positive if it is ahead.',
    'node',
  ),
  muster_node_daemon_cpu_ratio: gauge(
    'CPU usage of Muster on the node, as a fraction of one core.',
    'node',
  ),
  muster_node_daemon_memory_bytes: gauge('Memory usage of Muster on the node.', 'node'),
  muster_export_dropped_total: counter(
    'Spans and log records that the node could not export, because its queue was full or they were rejected.',
    'node',
    'signal',
  ),

  muster_gpu_ok: gauge(
    '1 if the GPU works; 0 if it is lost, has no driver, or cannot run tasks.',
    ...gpu,
  ),
  muster_gpu_memory_total_bytes: gauge('Total GPU memory.', ...gpu),
  muster_gpu_memory_used_bytes: gauge('GPU memory in use by all processes.', ...gpu),
  muster_gpu_utilization_ratio: gauge('Fraction of time that the GPU was busy.', ...gpu),
  muster_gpu_temperature_celsius: gauge('GPU temperature.', ...gpu),
  muster_gpu_power_watts: gauge('GPU power draw.', ...gpu),

  muster_memory_lent_bytes: gauge(
    'Memory that the node offers for remote memory regions. The device is ram or gpu.',
    ...memory,
  ),
  muster_memory_used_bytes: gauge('Memory that regions use, including overhead.', ...memory),
  muster_memory_regions: gauge('Regions on the node, including backup copies.', ...memory),
  muster_memory_requests_total: counter(
    'Requests to the memory server since it started. A forwarded request counts on both nodes.',
    ...memory,
    'command',
  ),
  muster_memory_errors_total: counter(
    'Error responses of the memory server since it started.',
    ...memory,
    'code',
  ),
  muster_memory_request_duration_seconds: histogram(
    'Time from the header of a request for a region until its response was sent.',
    ...memory,
  ),

  muster_link_refused_total: counter(
    'Control link connections and messages that the controller rejected.',
    'reason',
  ),
  muster_serf_members: gauge('Gossip members known to the controller, in any status.'),
  muster_serf_members_failed: gauge('Gossip members that are marked as failed.'),
  muster_serf_health_score: gauge(
    'Gossip health score: 0 is healthy; higher values mean that this node or its network is slow.',
  ),
  muster_serf_queue_depth: gauge('Intents, events and queries queued for gossip.'),
  muster_broadcast_skipped_total: counter(
    'Intents, events and queries dropped because the gossip queue was full.',
  ),
  muster_serf_packets_total: counter('Gossip packets received.'),
  muster_serf_unsent_packets_total: counter('Gossip packets that could not be sent.'),
  muster_serf_unreadable_total: counter('Serf messages that could not be decoded.'),

  muster_live_readers: gauge('Clients subscribed to a live list.', 'list'),
  muster_live_gaps_total: counter(
    'Times that a live list client fell too far behind and was sent a new snapshot.',
    'list',
  ),

  muster_gateway_connections: gauge('Open connections to the gateway on the node.', 'node'),
  muster_service_requests_total: counter(
    'Requests to the service through all gateways, by status class; cut means a missing or incomplete response.',
    'service',
    'status',
  ),
  muster_service_sent_bytes_total: counter('Response bytes sent for the service.', 'service'),
  muster_service_request_duration_seconds: histogram(
    'Time until the response was complete.',
    'service',
  ),

  muster_http_requests_total: counter(
    'HTTP requests handled by the API server, by route template and status class.',
    'method',
    'route',
    'status',
  ),
  muster_http_request_duration_seconds: histogram(
    'Time until the response started, excluding live streams.',
    'method',
    'route',
  ),
  muster_event_loop_delay_p99_seconds: gauge(
    '99th percentile of event loop delay on the controller since the previous scrape.',
  ),
  muster_process_resident_memory_bytes: gauge('Resident memory of the controller process.'),
  muster_process_cpu_seconds_total: counter('CPU time used by the controller process.'),
} as const satisfies Readonly<Record<`muster_${string}`, MetricDefinition>>;

export type ExportedMetric = keyof typeof exportedMetrics;
