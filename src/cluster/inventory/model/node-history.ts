/** In-memory time series of a node's metrics, at full resolution and downsampled. */

import type { DataOf } from '../../../platform/link/model/messages.ts';
import { clusterLimits } from '../../limits.ts';

/** Retention period at full resolution. */
export const recentMs = 15 * 60_000;
/** Bucket width of the downsampled history. */
export const downsampleStepMs = 5 * 60_000;
const downsampledRetentionMs = clusterLimits.downsampledPointsMax * downsampleStepMs;

/** Selected series of a node, with their timestamps. A null value was not measured. */
export interface HistoryPart {
  /** Unix time in ms. */
  readonly at: readonly number[];
  readonly series: Readonly<Partial<Record<MetricName, readonly (number | null)[]>>>;
}

/** A node's metrics: every sample for 15 minutes, and 5-minute means and maxima for one day. */
export class NodeHistory {
  readonly #recent = new MetricRing(metricNames.length, clusterLimits.recentPointsMax);
  readonly #means = new MetricRing(metricNames.length, clusterLimits.downsampledPointsMax);
  readonly #maxima = new MetricRing(metricNames.length, clusterLimits.downsampledPointsMax);
  #bucket: Bucket | null = null;

  /**
   * Records a sample.
   * @param atMs Wall-clock time in ms. It decreases only if the clock is adjusted.
   */
  record(atMs: number, sample: DataOf<'metrics'>): void {
    const values = metricValues(sample);
    this.#recent.push(atMs, values);
    if (this.#bucket && (atMs >= this.#bucket.endMs || atMs < this.#bucket.startMs)) {
      this.#means.push(this.#bucket.startMs, this.#bucket.means());
      this.#maxima.push(this.#bucket.startMs, this.#bucket.maxima);
      this.#bucket = null;
    }
    this.#bucket ??= new Bucket(atMs);
    this.#bucket.add(values);
  }

  recent(nowMs: number, names: readonly MetricName[] = metricNames): HistoryPart {
    return readSeries(this.#recent, nowMs - recentMs, names);
  }

  /** Returns the last 15 minutes of one series as `count` equal buckets, rounded to integers. */
  trend(name: MetricName, nowMs: number, count: number): readonly (number | null)[] {
    const stepMs = recentMs / count;
    // Align buckets to fixed times, so that the graph scrolls without changing shape.
    const endMs = (Math.floor(nowMs / stepMs) + 1) * stepMs;
    const index = metricNames.indexOf(name);
    const means = this.#recent.means(index, endMs - recentMs, stepMs, count);
    return means.map((mean) => (mean === null ? null : Math.round(mean)));
  }

  means(nowMs: number, names: readonly MetricName[] = metricNames): HistoryPart {
    return readSeries(this.#means, nowMs - downsampledRetentionMs, names);
  }

  maxima(nowMs: number, names: readonly MetricName[] = metricNames): HistoryPart {
    return readSeries(this.#maxima, nowMs - downsampledRetentionMs, names);
  }
}

/** Reads series from a ring, omitting those that have no values. */
function readSeries(ring: MetricRing, sinceMs: number, names: readonly MetricName[]): HistoryPart {
  const found = names
    .map((name) => [name, ring.series(metricNames.indexOf(name), sinceMs)] as const)
    .filter(([, values]) => values.some((value) => value !== null));
  return { at: ring.times(sinceMs), series: Object.fromEntries(found) };
}

/** Accumulates the samples of one downsampling bucket. */
class Bucket {
  readonly startMs: number;
  readonly maxima: number[] = metricNames.map(() => Number.NaN);
  readonly #sums: number[] = metricNames.map(() => 0);
  readonly #counts: number[] = metricNames.map(() => 0);

  constructor(atMs: number) {
    this.startMs = Math.floor(atMs / downsampleStepMs) * downsampleStepMs;
  }

  get endMs(): number {
    return this.startMs + downsampleStepMs;
  }

  add(values: readonly number[]): void {
    for (const [index, value] of values.entries()) {
      if (Number.isNaN(value)) continue;
      this.#sums[index] = (this.#sums[index] ?? 0) + value;
      this.#counts[index] = (this.#counts[index] ?? 0) + 1;
      const max = this.maxima[index] ?? Number.NaN;
      this.maxima[index] = Number.isNaN(max) ? value : Math.max(max, value);
    }
  }

  means(): number[] {
    return this.#sums.map((sum, index) => {
      const count = this.#counts[index] ?? 0;
      return count === 0 ? Number.NaN : sum / count;
    });
  }
}

const firstCapacity = 64;

/**
 * A ring buffer for several series. Its typed arrays grow to `capacity` points, after which the
 * oldest points are overwritten.
 */
export class MetricRing {
  readonly #seriesCount: number;
  readonly #capacity: number;
  /** Wall-clock time of each point, in ms. */
  #times: Float64Array;
  /** `seriesCount` consecutive values per point. */
  #values: Float32Array;
  #length = 0;
  /** Slot of the next point. */
  #next = 0;

  constructor(seriesCount: number, capacity: number) {
    this.#seriesCount = seriesCount;
    this.#capacity = capacity;
    const first = Math.min(firstCapacity, capacity);
    this.#times = new Float64Array(first);
    this.#values = new Float32Array(first * seriesCount);
  }

  get length(): number {
    return this.#length;
  }

  /**
   * Appends a point.
   * @param values One value per series; NaN if it was not measured.
   */
  push(atMs: number, values: readonly number[]): void {
    if (this.#next === this.#times.length && this.#times.length < this.#capacity) this.#grow();
    if (this.#next === this.#times.length) this.#next = 0;
    this.#times[this.#next] = atMs;
    for (let index = 0; index < this.#seriesCount; index++) {
      this.#values[this.#next * this.#seriesCount + index] = values[index] ?? Number.NaN;
    }
    this.#next += 1;
    this.#length = Math.min(this.#length + 1, this.#times.length);
  }

  /** Returns the timestamps from `sinceMs` on, oldest first. */
  times(sinceMs: number): number[] {
    return this.#slots(sinceMs).map((slot) => this.#times[slot] ?? 0);
  }

  /** Returns the values of one series at those timestamps; null if not measured. */
  series(index: number, sinceMs: number): (number | null)[] {
    return this.#slots(sinceMs).map((slot) => {
      const value = this.#values[slot * this.#seriesCount + index] ?? Number.NaN;
      // A 32-bit float has about seven significant digits, so further digits are noise.
      return Number.isNaN(value) ? null : Number(value.toPrecision(6));
    });
  }

  /**
   * Returns the means of one series in `count` buckets starting at `sinceMs`; null for an empty
   * bucket.
   */
  means(index: number, sinceMs: number, stepMs: number, count: number): (number | null)[] {
    const sums = new Float64Array(count);
    const counts = new Uint32Array(count);
    for (let slot = 0; slot < this.#length; slot++) {
      const step = Math.floor(((this.#times[slot] ?? 0) - sinceMs) / stepMs);
      const value = this.#values[slot * this.#seriesCount + index] ?? Number.NaN;
      if (step < 0 || step >= count || Number.isNaN(value)) continue;
      sums[step] = (sums[step] ?? 0) + value;
      counts[step] = (counts[step] ?? 0) + 1;
    }
    return Array.from(sums, (sum, step) => {
      const measured = counts[step] ?? 0;
      return measured === 0 ? null : sum / measured;
    });
  }

  /** Returns the slots of the points from `sinceMs` on, oldest first. */
  #slots(sinceMs: number): number[] {
    const slots: number[] = [];
    for (let count = 0; count < this.#length; count++) {
      const slot = (this.#next - this.#length + count + this.#times.length) % this.#times.length;
      if ((this.#times[slot] ?? 0) >= sinceMs) slots.push(slot);
    }
    return slots;
  }

  /** Doubles the arrays. Valid only before the ring wraps, while the points are still in order. */
  #grow(): void {
    const size = Math.min(this.#capacity, 2 * this.#times.length);
    const times = new Float64Array(size);
    const values = new Float32Array(size * this.#seriesCount);
    times.set(this.#times);
    values.set(this.#values);
    this.#times = times;
    this.#values = values;
  }
}

/** The recorded series: each API name with the function that extracts its value from a sample. */
const series = {
  /** Percent. */
  cpu_usage: ({ system_metrics: it }) => it.cpu_usage,
  memory_usage: ({ system_metrics: it }) => it.memory_usage,
  disk_usage: ({ system_metrics: it }) => it.disk_usage,
  load_average: ({ system_metrics: it }) => it.load_average?.[0],
  /** °C */
  temperature: ({ system_metrics: it }) => it.temperature,
  battery: ({ system_metrics: it }) => it.battery,
  network_in_bytes_per_s: ({ system_metrics: it }) => it.network_in_bytes_per_s,
  network_out_bytes_per_s: ({ system_metrics: it }) => it.network_out_bytes_per_s,
  disk_read_bytes_per_s: ({ system_metrics: it }) => it.disk_read_bytes_per_s,
  disk_write_bytes_per_s: ({ system_metrics: it }) => it.disk_write_bytes_per_s,
  pressure_cpu: ({ system_metrics: it }) => it.pressure?.cpu,
  pressure_memory: ({ system_metrics: it }) => it.pressure?.memory,
  pressure_io: ({ system_metrics: it }) => it.pressure?.io,
  muster_cpu_percent: ({ system_metrics: it }) => it.muster?.cpu_percent,
  muster_memory_bytes: ({ system_metrics: it }) => it.muster?.memory_bytes,
  muster_network_bytes_per_s: ({ system_metrics: it }) => it.muster?.network_bytes_per_s,
  /** Mean of all GPUs, in percent. */
  gpu_utilization: ({ gpus = [] }) => meanOf(gpus.map(({ utilization }) => utilization)),
  /** Percent of the combined memory of all GPUs. */
  gpu_memory_usage: ({ gpus = [] }) => memoryShare(gpus),
  /** Temperature of the hottest GPU, in °C. */
  gpu_temperature: ({ gpus = [] }) => largestOf(gpus.map(({ temperature }) => temperature)),
  /** Number of sampled attempts. */
  tasks: ({ attempts = [] }) => attempts.length,
} as const satisfies Record<string, (sample: DataOf<'metrics'>) => number | undefined>;

export type MetricName = keyof typeof series;

// `Object.keys` loses the key type.
export const metricNames = Object.keys(series) as readonly MetricName[];

/** Returns one value for each of `metricNames`, or NaN if it was not measured. */
export function metricValues(sample: DataOf<'metrics'>): readonly number[] {
  return metricNames.map((name) => series[name](sample) ?? Number.NaN);
}

type Gpus = NonNullable<DataOf<'metrics'>['gpus']>;

function known(values: readonly (number | undefined)[]): readonly number[] {
  return values.filter((value) => value !== undefined);
}

function meanOf(values: readonly (number | undefined)[]): number | undefined {
  const counted = known(values);
  if (counted.length === 0) return undefined;
  return counted.reduce((sum, value) => sum + value, 0) / counted.length;
}

function largestOf(values: readonly (number | undefined)[]): number | undefined {
  const counted = known(values);
  return counted.length === 0 ? undefined : Math.max(...counted);
}

function memoryShare(gpus: Gpus): number | undefined {
  let used = 0;
  let total = 0;
  for (const { memory_used_bytes: bytes, memory_total_bytes: size } of gpus) {
    if (bytes === undefined || size === undefined) continue;
    used += bytes;
    total += size;
  }
  return total === 0 ? undefined : (100 * used) / total;
}
