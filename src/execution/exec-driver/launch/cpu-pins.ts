/** Assigns CPUs to attempts for pinning. */
import { readFileSync } from 'node:fs';

/**
 * Pins attempts that reserve whole CPUs to specific processors. Programs size their thread pools by
 * the number of usable processors, which a CPU quota alone does not change.
 */
export class CpuPins {
  readonly #usable: readonly number[];
  readonly #taken = new Map<string, readonly number[]>();

  constructor(usable: readonly number[]) {
    this.#usable = usable;
  }

  /**
   * Assigns the least-used processors. Undefined if `cpus` is fractional or covers all processors.
   */
  take(attempt: string, cpus: number | undefined): readonly number[] | undefined {
    if (cpus === undefined || !Number.isInteger(cpus) || cpus >= this.#usable.length) {
      return undefined;
    }
    const counts = new Map(this.#usable.map((id) => [id, 0]));
    for (const id of [...this.#taken.values()].flat()) counts.set(id, (counts.get(id) ?? 0) + 1);
    const countOf = (id: number) => counts.get(id) ?? 0;
    const ids = this.#usable
      .toSorted((a, b) => countOf(a) - countOf(b))
      .slice(0, cpus)
      .toSorted((a, b) => a - b);
    this.keep(attempt, ids);
    return ids;
  }

  /** Records an assignment, such as that of an adopted attempt. */
  keep(attempt: string, ids: readonly number[]): void {
    this.#taken.set(attempt, ids);
  }

  release(attempt: string): void {
    this.#taken.delete(attempt);
  }
}

/** Returns the processors that this process may use, or an empty list if that is unknown. */
export function usableCpus(): readonly number[] {
  try {
    const status = readFileSync('/proc/self/status', 'latin1');
    return parseCpuList(/^Cpus_allowed_list:\s*(\S+)$/m.exec(status)?.[1] ?? '');
  } catch {
    return [];
  }
}

/** Parses the kernel's CPU list format: `0-2,5` → 0, 1, 2, 5. */
export function parseCpuList(list: string): readonly number[] {
  return list.split(',').flatMap((range) => {
    const [first = Number.NaN, last = first] = range
      .split('-')
      .map((id) => Number.parseInt(id, 10));
    return Array.from({ length: last - first + 1 || 0 }, (_, index) => first + index);
  });
}
