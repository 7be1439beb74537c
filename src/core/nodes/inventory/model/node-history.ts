/** In-memory time series of a node's metrics, at full resolution and downsampled. */

import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { DataOf } from '../../../../platform/link/model/messages.ts';

/** Retention period at full resolution. */
export const recentMs = 15 * 60_000;
/** Bucket width of the downsampled history. */
export const downsampleStepMs = 5 * 60_000;
/** Period of the summaries that are stored on disk. */
export const storedStepMs = 3_600_000;

/** The ranges of downsampled history that a client can request, in ms. */
export const historyRanges = {
  '1h': 3_600_000,
  '6h': 6 * 3_600_000,
  '24h': 24 * 3_600_000,
  '7d': 7 * 24 * 3_600_000,
} as const;
export type HistoryRange = keyof typeof historyRanges;
// `Object.keys` loses the key type.
export const historyRangeNames = Object.keys(historyRanges) as HistoryRange[];

/** Selected series of a node, with their timestamps. A null value was not measured. */
export interface HistoryPart {
  /** Unix time in ms. */
  readonly at: readonly number[];
  readonly series: Readonly<Partial<Record<SeriesName, readonly (number | null)[]>>>;
}

/** The means and maxima of the samples in a period. Series without a sample are omitted. */
export interface Summary {
  /** Unix time of the first sample, in ms. */
  readonly at_ms: number;
  readonly mean: Readonly<Record<string, number>>;
  readonly max: Readonly<Record<string, number>>;
}

/**
 * A node's metrics: up to one sample per second for 15 minutes, and 5-minute means and maxima for one day.
 * For longer periods, the caller stores the results of `takeSummary`.
 */
export class NodeHistory {
  /** The name of each column of the rings. The series of a GPU are appended when it first appears. */
  readonly #names: SeriesName[] = [...metricNames];
  readonly #recent = new MetricRing(metricNames.length, clusterLimits.recentPointsMax);
  readonly #means = new MetricRing(metricNames.length, clusterLimits.downsampledPointsMax);
  readonly #maxima = new MetricRing(metricNames.length, clusterLimits.downsampledPointsMax);
  #lastSlot: number | null = null;
  #bucket: Bucket | null = null;
  /** The samples since the last `takeSummary`. */
  #unsaved: Bucket | null = null;

  /**
   * Records a sample.
   * @param atMs Wall-clock time in ms. It decreases only if the clock is adjusted.
   */
  record(atMs: number, sample: DataOf<'metrics'>): void {
    const values = [...metricValues(sample), ...this.#gpuValues(sample.gpus ?? [])];
    // A watched node sends both heartbeats and metrics, which together would overrun the ring early.
    const slot = Math.floor((atMs * clusterLimits.recentPointsMax) / recentMs);
    if (slot !== this.#lastSlot) this.#recent.push(atMs, values);
    this.#lastSlot = slot;
    const startMs = Math.floor(atMs / downsampleStepMs) * downsampleStepMs;
    if (this.#bucket && this.#bucket.startMs !== startMs) {
      this.#means.push(this.#bucket.startMs, this.#bucket.means());
      this.#maxima.push(this.#bucket.startMs, this.#bucket.maxima);
      this.#bucket = null;
    }
    this.#bucket ??= new Bucket(startMs);
    this.#bucket.add(values);
    this.#unsaved ??= new Bucket(atMs);
    this.#unsaved.add(values);
  }

  /** Returns the values of the per-GPU columns, and adds columns for new GPUs. */
  #gpuValues(gpus: Gpus): number[] {
    const charted = gpus.filter(({ id }) => id < clusterLimits.gpusWithHistoryMax);
    const measured = new Map<SeriesName, number | undefined>(charted.flatMap(gpuSeries));
    const added = [...measured.keys()].filter((name) => !this.#names.includes(name));
    if (added.length > 0) {
      this.#names.push(...added);
      for (const ring of [this.#recent, this.#means, this.#maxima]) ring.widen(this.#names.length);
    }
    return this.#names.slice(metricNames.length).map((name) => measured.get(name) ?? Number.NaN);
  }

  recent(nowMs: number): HistoryPart {
    return this.#read(this.#recent, nowMs - recentMs);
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

  /** Returns the 5-minute summaries from `sinceMs` on, oldest first. The last may be incomplete. */
  summaries(sinceMs: number): readonly Summary[] {
    const columns = (ring: MetricRing) => this.#names.map((_, at) => ring.series(at, sinceMs));
    const means = columns(this.#means);
    const maxima = columns(this.#maxima);
    const complete = this.#means.times(sinceMs).map((atMs, point) => ({
      at_ms: atMs,
      mean: this.#byName(means.map((values) => values[point] ?? Number.NaN)),
      max: this.#byName(maxima.map((values) => values[point] ?? Number.NaN)),
    }));
    const current = this.#bucket;
    return current && current.startMs >= sinceMs ? [...complete, this.#summary(current)] : complete;
  }

  /** The summary of the samples since the last `takeSummary`, or null if there are none. */
  get unsavedSummary(): Summary | null {
    return this.#unsaved && this.#summary(this.#unsaved);
  }

  /** Returns `unsavedSummary` and starts a new period. */
  takeSummary(): Summary | null {
    const summary = this.unsavedSummary;
    this.#unsaved = null;
    return summary;
  }

  #summary(bucket: Bucket): Summary {
    const mean = this.#byName(bucket.means());
    const max = this.#byName(bucket.maxima);
    return { at_ms: bucket.startMs, mean, max };
  }

  #byName(values: readonly number[]): Record<string, number> {
    const all = this.#names.map((name, at) => [name, values[at] ?? Number.NaN] as const);
    const measured = all.filter(([, value]) => Number.isFinite(value));
    return Object.fromEntries(
      measured.map(([name, value]) => [name, Number(value.toPrecision(4))]),
    );
  }

  /** Reads all series from a ring, omitting those that have no values. */
  #read(ring: MetricRing, sinceMs: number): HistoryPart {
    const found = this.#names
      .map((name, at) => [name, ring.series(at, sinceMs)] as const)
      .filter(([, values]) => values.some((value) => value !== null));
    return { at: ring.times(sinceMs), series: Object.fromEntries(found) };
  }
}

/** Converts the means or the maxima of consecutive summaries into series. */
export function seriesOf(summaries: readonly Summary[], statistic: 'mean' | 'max'): HistoryPart {
  const names = new Set(summaries.flatMap((summary) => Object.keys(summary[statistic])));
  const valuesOf = (name: string) => summaries.map((summary) => summary[statistic][name] ?? null);
  return {
    at: summaries.map(({ at_ms: atMs }) => atMs),
    series: Object.fromEntries([...names].map((name) => [name, valuesOf(name)])),
  };
}

/** Accumulates the means and maxima of samples. A later sample may have more values. */
class Bucket {
  readonly startMs: number;
  readonly maxima: number[] = [];
  readonly #sums: number[] = [];
  readonly #counts: number[] = [];

  constructor(startMs: number) {
    this.startMs = startMs;
  }

  /** @param values NaN marks a value that was not measured. */
  add(values: readonly number[]): void {
    for (const [index, value] of values.entries()) {
      const isMeasured = !Number.isNaN(value);
      this.#sums[index] = (this.#sums[index] ?? 0) + (isMeasured ? value : 0);
      this.#counts[index] = (this.#counts[index] ?? 0) + Number(isMeasured);
      const max = this.maxima[index] ?? Number.NaN;
      this.maxima[index] = Number.isNaN(max) || value > max ? value : max;
    }
  }

  /** NaN marks a series without samples. */
  means(): number[] {
    return this.#sums.map((sum, index) => sum / (this.#counts[index] ?? 0));
  }
}

const firstCapacity = 64;

/**
 * A ring buffer for several series. Its typed arrays grow to `capacity` points, after which the
 * oldest points are overwritten.
 */
export class MetricRing {
  #seriesCount: number;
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

  /** Adds series, up to `seriesCount` in total. They have no values at the existing points. */
  widen(seriesCount: number): void {
    const before = this.#seriesCount;
    const values = new Float32Array(this.#times.length * seriesCount).fill(Number.NaN);
    for (let slot = 0; slot < this.#times.length; slot++) {
      values.set(this.#values.subarray(slot * before, (slot + 1) * before), slot * seriesCount);
    }
    this.#values = values;
    this.#seriesCount = seriesCount;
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
  /** Mean of all GPUs, in percent. */
  gpu_utilization: ({ gpus = [] }) => meanOf(gpus.map(({ utilization }) => utilization)),
  /** Percent of the combined memory of all GPUs. */
  gpu_memory_usage: ({ gpus = [] }) => memoryPercent(gpus),
  /** Temperature of the hottest GPU, in °C. */
  gpu_temperature: ({ gpus = [] }) => largestOf(gpus.map(({ temperature }) => temperature)),
  /** Number of sampled attempts. */
  tasks: ({ attempts = [] }) => attempts.length,
} as const satisfies Record<string, (sample: DataOf<'metrics'>) => number | undefined>;

export type MetricName = keyof typeof series;

/** A series of one GPU, such as `gpu0_utilization`. The units are those of the combined series. */
type GpuSeriesName = `gpu${number}_${'utilization' | 'memory_usage' | 'temperature'}`;
export type SeriesName = MetricName | GpuSeriesName;

// `Object.keys` loses the key type.
export const metricNames = Object.keys(series) as readonly MetricName[];

/** Returns one value for each of `metricNames`, or NaN if it was not measured. */
export function metricValues(sample: DataOf<'metrics'>): readonly number[] {
  return metricNames.map((name) => series[name](sample) ?? Number.NaN);
}

type Gpus = NonNullable<DataOf<'metrics'>['gpus']>;

function gpuSeries(gpu: Gpus[number]): (readonly [GpuSeriesName, number | undefined])[] {
  return [
    [`gpu${gpu.id}_utilization`, gpu.utilization],
    [`gpu${gpu.id}_memory_usage`, memoryPercent([gpu])],
    [`gpu${gpu.id}_temperature`, gpu.temperature],
  ];
}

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

function memoryPercent(gpus: Gpus): number | undefined {
  let used = 0;
  let total = 0;
  for (const { memory_used_bytes: bytes, memory_total_bytes: size } of gpus) {
    if (bytes === undefined || size === undefined) continue;
    used += bytes;
    total += size;
  }
  return total === 0 ? undefined : (100 * used) / total;
}
