/** Estimates how much memory jobs without a memory limit use, alone and side by side. */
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
