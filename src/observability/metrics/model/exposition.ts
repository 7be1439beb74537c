import { printable } from '../../../lib/printable.ts';

/** One value of a metric. */
export interface Sample {
  readonly name: ExportedMetric;
  /** Of histograms a `HistogramValue`, of all others a number. */
  readonly value: number | HistogramValue;
  readonly labels: Labels;
}

export type Labels = Readonly<Record<string, string>>;

/** Media type of the text. */
export const expositionType = 'text/plain; version=0.0.4; charset=utf-8';

/**
 * The samples as Prometheus reads them: text format 0.0.4. A metric without a sample is left out;
 * unprintable characters in labels are written as escapes.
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

/** No line break is left after `printable`. */
function labelText(text: string): string {
  return printable(text).replaceAll('\\', '\\\\').replaceAll('"', '\\"');
}

function numberText(value: number): string {
  if (value === Infinity) return '+Inf';
  return value === -Infinity ? '-Inf' : String(value);
}

/** What a histogram has seen: how often a value was at most each bound, and of all values. */
interface HistogramValue {
  readonly buckets: readonly { readonly bound: number; readonly count: number }[];
  readonly count: number;
  readonly sum: number;
}

/** Counts values by size. */
export class Histogram {
  readonly #bounds: readonly number[];
  readonly #counts: number[];
  #count = 0;
  #sum = 0;

  /** @param bounds ascending */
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

/** What a metric is. Its unit is in its name: seconds, bytes, celsius, watts, ratio (0–1). */
export interface MetricDefinition {
  readonly type: 'gauge' | 'counter' | 'histogram';
  /** One sentence. */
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

/**
 * Every metric that a controller shows to Prometheus, in the order in which it does. `docs/reference/metrics.md` is
 * generated from here. Counters start from 0 with the daemon. What a node measured is shown while it is
 * online, and what it does not measure is absent.
 */
export const exportedMetrics = {
  muster_build_info: gauge('Always 1; the version of the controller.', 'version'),
  muster_uptime_seconds: gauge('Time since the controller started.'),
  muster_store_healthy: gauge('1: the store can be written; 0: it cannot, and no task is taken.'),
  muster_nodes: gauge('Nodes in each state.', 'state'),
  muster_tasks: gauge('Tasks on record in each state.', 'state'),
  muster_queue_depth: gauge('Tasks that wait for a node, or for their back-off to end.'),
  muster_state_changes_total: counter(
    'Tasks, nodes and alerts (kind) that came into each state.',
    'kind',
    'state',
  ),

  muster_service_replicas: gauge('Replicas that a service should have.', 'service'),
  muster_service_replicas_ready: gauge('Replicas of it that can be used.', 'service'),

  muster_alerts: gauge('Alerts that fire, or may soon (pending), of each rule.', 'rule', 'state'),
  muster_alert_messages_total: counter(
    'Messages about alerts that a channel took (sent) or not (failed); alerts that were given_up.',
    'channel',
    'result',
  ),

  muster_node_online: gauge(
    '1: the node is online; 0: it is not; absent: it said goodbye.',
    'node',
  ),
  muster_node_draining: gauge('1: the node takes no new work.', 'node'),
  muster_node_lent: gauge('1: its owner lends the node; 0: not now.', 'node'),
  muster_workload_count: gauge('Attempts that the node holds.', 'node'),
  muster_node_cpus: gauge('Processors that the node lends.', 'node'),
  muster_node_cpus_reserved: gauge('Processors of it that tasks have reserved.', 'node'),
  muster_node_memory_bytes: gauge('Memory that the node lends.', 'node'),
  muster_node_memory_reserved_bytes: gauge('Memory of it that tasks have reserved.', 'node'),
  muster_node_cpu_usage_ratio: gauge('Share of all processors that is in use.', 'node'),
  muster_node_memory_usage_ratio: gauge('Share of the memory that is in use.', 'node'),
  muster_node_memory_available_bytes: gauge('Memory that new programs can have.', 'node'),
  muster_node_disk_usage_ratio: gauge('Share of the disk for tasks that is in use.', 'node'),
  muster_node_disk_free_bytes: gauge('Room on the disk for tasks.', 'node'),
  muster_node_load1: gauge('Load average of the last minute.', 'node'),
  muster_node_temperature_celsius: gauge("The processor's hottest place.", 'node'),
  muster_node_clock_drift_seconds: gauge("The node's clock less that of the time servers.", 'node'),
  muster_node_daemon_cpu_ratio: gauge('What Muster itself uses there, of one core.', 'node'),
  muster_node_daemon_memory_bytes: gauge('Memory that Muster itself uses there.', 'node'),

  muster_gpu_ok: gauge('1: the GPU works; 0: it is lost, or has no driver.', ...gpu),
  muster_gpu_memory_total_bytes: gauge('Memory of the GPU.', ...gpu),
  muster_gpu_memory_used_bytes: gauge('Memory of the GPU that is in use, by whomever.', ...gpu),
  muster_gpu_utilization_ratio: gauge('Share of the time in which the GPU was busy.', ...gpu),
  muster_gpu_temperature_celsius: gauge('Temperature of the GPU.', ...gpu),
  muster_gpu_power_watts: gauge('Power that the GPU draws.', ...gpu),

  muster_link_refused_total: counter(
    'Messages on links, and links, that the controller refused.',
    'reason',
  ),
  muster_serf_members: gauge('Members of gossip that the controller knows, in every status.'),
  muster_serf_members_failed: gauge('Members of gossip that do not answer.'),
  muster_serf_health_score: gauge(
    '0: gossip hears in time; more: this machine or its network lags.',
  ),
  muster_serf_queue_depth: gauge('Intents, events and queries that wait to be gossiped.'),
  muster_broadcast_skipped_total: counter(
    'Intents, events and queries not gossiped on, because too many waited.',
  ),
  muster_serf_packets_total: counter('Packets of gossip that were received.'),
  muster_serf_unsent_packets_total: counter('Packets of gossip that the system did not send.'),
  muster_serf_unreadable_total: counter('Messages of Serf that could not be read.'),

  muster_live_readers: gauge('Clients that follow a live list.', 'list'),
  muster_live_gaps_total: counter(
    'Times that a client of a live list was too far behind, and got a new snapshot.',
    'list',
  ),

  muster_gateway_connections: gauge('Open connections to the gateway of a node.', 'node'),
  muster_service_requests_total: counter(
    'Requests to a service, through whichever gateway, by the class of their answer; cut: it had none, or no end.',
    'service',
    'status',
  ),
  muster_service_sent_bytes_total: counter('Bytes of the answers to them.', 'service'),
  muster_service_request_duration_seconds: histogram(
    'Time until the answers were complete.',
    'service',
  ),

  muster_http_requests_total: counter(
    'Requests that were answered, by the template of their route and the class of their status.',
    'method',
    'route',
    'status',
  ),
  muster_http_request_duration_seconds: histogram(
    'Time until the answer began; live streams are left out.',
    'method',
    'route',
  ),
  muster_event_loop_delay_p99_seconds: gauge(
    'How late the controller got to what was due, at worst but for 1 %, since the scrape before.',
  ),
  muster_process_resident_memory_bytes: gauge('Memory of the controller.'),
  muster_process_cpu_seconds_total: counter('Processor time of the controller.'),
} as const satisfies Readonly<Record<`muster_${string}`, MetricDefinition>>;

export type ExportedMetric = keyof typeof exportedMetrics;
