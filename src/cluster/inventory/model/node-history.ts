import { limits } from '../../../lib/limits.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';

/** How far back full resolution goes. */
export const recentMs = 15 * 60_000;
/** Points of this much time become one in the long history. */
export const thinnedStepMs = 5 * 60_000;
const thinnedMs = limits.thinnedPointsMax * thinnedStepMs;

/** Some of the series of a node, point by point; null: not measured. */
export interface HistoryPart {
  /** Wall-clock ms since 1970. */
  readonly at: readonly number[];
  readonly series: Readonly<Partial<Record<MetricName, readonly (number | null)[]>>>;
}

/** A node's measurements: all of 15 minutes, and means and maxima of 5 minutes for a day. */
export class NodeHistory {
  readonly #recent = new MetricRing(metricNames.length, limits.recentPointsMax);
  readonly #means = new MetricRing(metricNames.length, limits.thinnedPointsMax);
  readonly #maxima = new MetricRing(metricNames.length, limits.thinnedPointsMax);
  #step: Step | null = null;

  /** @param atMs wall-clock ms; those of one node never go back by more than its clock is set */
  record(atMs: number, look: DataOf<'metrics'>): void {
    const values = metricValues(look);
    this.#recent.push(atMs, values);
    if (this.#step && (atMs >= this.#step.endMs || atMs < this.#step.startMs)) {
      this.#means.push(this.#step.startMs, this.#step.means());
      this.#maxima.push(this.#step.startMs, this.#step.maxima);
      this.#step = null;
    }
    this.#step ??= new Step(atMs);
    this.#step.add(values);
  }

  recent(nowMs: number, names: readonly MetricName[] = metricNames): HistoryPart {
    return part(this.#recent, nowMs - recentMs, names);
  }

  /** The last 15 minutes of one series in `count` equal steps, whole numbers. */
  trend(name: MetricName, nowMs: number, count: number): readonly (number | null)[] {
    const stepMs = recentMs / count;
    // Steps begin at the same times whenever it is asked, so that the shape moves and does not wobble.
    const endMs = (Math.floor(nowMs / stepMs) + 1) * stepMs;
    const index = metricNames.indexOf(name);
    const means = this.#recent.means(index, endMs - recentMs, stepMs, count);
    return means.map((mean) => (mean === null ? null : Math.round(mean)));
  }

  means(nowMs: number, names: readonly MetricName[] = metricNames): HistoryPart {
    return part(this.#means, nowMs - thinnedMs, names);
  }

  maxima(nowMs: number, names: readonly MetricName[] = metricNames): HistoryPart {
    return part(this.#maxima, nowMs - thinnedMs, names);
  }
}

/** Series of which nothing was measured are left out. */
function part(ring: MetricRing, sinceMs: number, names: readonly MetricName[]): HistoryPart {
  const found = names
    .map((name) => [name, ring.series(metricNames.indexOf(name), sinceMs)] as const)
    .filter(([, values]) => values.some((value) => value !== null));
  return { at: ring.times(sinceMs), series: Object.fromEntries(found) };
}

/** What is being thinned to one point. */
class Step {
  readonly startMs: number;
  readonly maxima: number[] = metricNames.map(() => Number.NaN);
  readonly #sums: number[] = metricNames.map(() => 0);
  readonly #counts: number[] = metricNames.map(() => 0);

  constructor(atMs: number) {
    this.startMs = Math.floor(atMs / thinnedStepMs) * thinnedStepMs;
  }

  get endMs(): number {
    return this.startMs + thinnedStepMs;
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
 * The last points of several series, in typed arrays that grow up to `capacity` points and are then written
 * over from the start.
 */
export class MetricRing {
  readonly #seriesCount: number;
  readonly #capacity: number;
  /** Wall-clock ms of each point. */
  #times: Float64Array;
  /** Point after point, `seriesCount` numbers each. */
  #values: Float32Array;
  #length = 0;
  /** Where the next point goes. */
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

  /** @param values one for each series; NaN: not measured */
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

  /** Times of the points since then, oldest first. */
  times(sinceMs: number): number[] {
    return this.#places(sinceMs).map((place) => this.#times[place] ?? 0);
  }

  /** The numbers of one series at those times; null: not measured. */
  series(index: number, sinceMs: number): (number | null)[] {
    return this.#places(sinceMs).map((place) => {
      const value = this.#values[place * this.#seriesCount + index] ?? Number.NaN;
      // A 32-bit number is exact to seven digits; more would be noise.
      return Number.isNaN(value) ? null : Number(value.toPrecision(6));
    });
  }

  /** Means of one series over `count` steps of time from then, in order; null: nothing was measured. */
  means(index: number, sinceMs: number, stepMs: number, count: number): (number | null)[] {
    const sums = new Float64Array(count);
    const counts = new Uint32Array(count);
    for (let place = 0; place < this.#length; place++) {
      const step = Math.floor(((this.#times[place] ?? 0) - sinceMs) / stepMs);
      const value = this.#values[place * this.#seriesCount + index] ?? Number.NaN;
      if (step < 0 || step >= count || Number.isNaN(value)) continue;
      sums[step] = (sums[step] ?? 0) + value;
      counts[step] = (counts[step] ?? 0) + 1;
    }
    return Array.from(sums, (sum, step) => {
      const measured = counts[step] ?? 0;
      return measured === 0 ? null : sum / measured;
    });
  }

  /** Where the points since then stand, oldest first. */
  #places(sinceMs: number): number[] {
    const places: number[] = [];
    for (let count = 0; count < this.#length; count++) {
      const place = (this.#next - this.#length + count + this.#times.length) % this.#times.length;
      if ((this.#times[place] ?? 0) >= sinceMs) places.push(place);
    }
    return places;
  }

  /** Only while it has not been filled: the points stand in order. */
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

/** What is kept of a node over time: its name in the API, and where it stands in a measurement. */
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
  /** The mean of all GPUs, percent. */
  gpu_utilization: ({ gpus = [] }) => meanOf(gpus.map(({ utilization }) => utilization)),
  /** Of the memory of all GPUs together, percent. */
  gpu_memory_usage: ({ gpus = [] }) => memoryShare(gpus),
  /** The hottest GPU, °C. */
  gpu_temperature: ({ gpus = [] }) => largestOf(gpus.map(({ temperature }) => temperature)),
  /** Attempts that were measured. */
  tasks: ({ attempts = [] }) => attempts.length,
} as const satisfies Record<string, (look: DataOf<'metrics'>) => number | undefined>;

export type MetricName = keyof typeof series;

// The keys of the table are its names.
export const metricNames = Object.keys(series) as readonly MetricName[];

/** One number for each of `metricNames`; NaN where nothing was measured. */
export function metricValues(look: DataOf<'metrics'>): readonly number[] {
  return metricNames.map((name) => series[name](look) ?? Number.NaN);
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
