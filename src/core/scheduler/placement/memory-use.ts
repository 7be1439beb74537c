/** Estimates how much memory or GPU memory jobs without a size use, alone and side by side. */
import { defaultMemoryBytes } from '../../../domain/nodes/resources.ts';
import { setNewest } from '../../../lib/set-newest.ts';

/** The estimate follows this many runs, so an outlier is forgotten. */
const windowRuns = 32;
/** The least recently updated entries are evicted. */
const keysMax = 2000;
/** Bounds what a node reports, so that a wrong value cannot overflow the sums. */
export const memoryBytesMax = 2 ** 44;
/** Jobs of unequal size rarely all peak together, so they get their mean and this many deviations. */
const deviations = 2;
/** A job was still growing when it was stopped, so it expects this much more than its peak. */
const growthFactor = 1.25;
/** Memory counts as larger only by this factor, because equal machines report slightly different sizes. */
export const largerFactor = 1.1;

/** The distribution of a job's peak, in bytes. */
export interface MemoryUse {
  readonly mean: number;
  readonly variance: number;
  readonly max: number;
}

export const noUse: MemoryUse = { mean: 0, variance: 0, max: 0 };

/** Returns the use of a job that is known to need at least this much. */
export function atLeast(use: MemoryUse, bytes: number): MemoryUse {
  return bytes <= use.mean ? use : { ...use, mean: bytes, max: Math.max(use.max, bytes) };
}

/** Returns the memory that these jobs will probably need together. */
export function bytesTogether(uses: readonly MemoryUse[]): number {
  const sum = (field: keyof MemoryUse) => uses.reduce((total, use) => total + use[field], 0);
  return Math.min(sum('max'), sum('mean') + deviations * Math.sqrt(sum('variance')));
}

/** What a job had when it ran out of memory. */
export interface Shortfall {
  /** The number of its earlier shortages, and what it has expected to need since. */
  readonly count: number;
  readonly needBytes: number;
  /** Its measured peak, or 0. */
  readonly peakBytes: number;
  /** The memory for all jobs, and the number of jobs that shared it. */
  readonly wholeBytes: number;
  readonly jobCount: number;
  readonly isAlone: boolean;
}

/** The expectation grows with each shortage. From the third, the job expects all of the memory. */
export function needAfter(shortfall: Shortfall): number {
  const { count, needBytes, peakBytes, wholeBytes, jobCount, isAlone } = shortfall;
  if (isAlone || count >= 2) return Math.max(wholeBytes, peakBytes, needBytes);
  const firstBytes = peakBytes > 0 ? growthFactor * peakBytes : wholeBytes / jobCount;
  return Math.max(firstBytes, Math.min(wholeBytes, 2 * needBytes));
}

/** The recent peaks of each job array, and of each kind of task. */
export class MemoryHistory {
  readonly #entries = new Map<string, { readonly peaks: readonly number[]; use: MemoryUse }>();

  /** While this is true, placement need not look up any key. */
  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  get(key: string): MemoryUse | undefined {
    return this.#entries.get(key)?.use;
  }

  /**
   * @param bytes The peak of a successful run. 0 if it was too short to be measured.
   * @param isNeeded Whether to keep even a small peak. Otherwise the default reservation covers it.
   */
  add(key: string, bytes: number, isNeeded = false): void {
    const earlier = this.#entries.get(key)?.peaks;
    if (earlier === undefined && bytes <= defaultMemoryBytes && !isNeeded) return;
    const peaks = [...(earlier ?? []), Math.min(bytes, memoryBytesMax)].slice(-windowRuns);
    const average = (values: readonly number[]) => values.reduce((a, b) => a + b) / values.length;
    const mean = average(peaks);
    const variance = average(peaks.map((peak) => (peak - mean) ** 2));
    const use = { mean, variance, max: Math.max(...peaks) };
    setNewest(this.#entries, key, { peaks, use }, keysMax);
  }
}
