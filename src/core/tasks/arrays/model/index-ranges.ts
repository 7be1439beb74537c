/** The index ranges of a job array, in the syntax of Slurm's `--array`. */

import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { ArrayRecord } from './array.ts';

/** Both ends are inclusive. */
export interface IndexRange {
  readonly first: number;
  readonly last: number;
  /** Default: 1. */
  readonly step?: number;
}

export interface ArraySelection {
  readonly ranges: readonly IndexRange[];
  /** The number after `%`: how many tasks may run at once. 0 means no limit. */
  readonly maxRunning?: number;
}

/** Parses text such as `1,3,5`, `0-15:4` or `1-100%8`. Returns undefined if it is malformed. */
export function parseArraySelection(text: string): ArraySelection | undefined {
  const [, list, limit] = /^([^%]+)(?:%(\d{1,9}))?$/.exec(text) ?? [];
  if (list === undefined) return undefined;
  const ranges: IndexRange[] = [];
  for (const part of list.split(',')) {
    const [, first, last = first, step = '1'] =
      /^(\d{1,15})(?:-(\d{1,15}))?(?::(\d{1,9}))?$/.exec(part) ?? [];
    if (first === undefined || Number(step) === 0) return undefined;
    ranges.push({ first: Number(first), last: Number(last), step: Number(step) });
  }
  return { ranges, ...(limit !== undefined && { maxRunning: Number(limit) }) };
}

/**
 * Returns the elements that the ranges select. An index that occurs twice gets one element. Throws
 * INVALID_ARGUMENT if a range is empty or there are too many elements.
 */
export function indexesOf(
  ranges: readonly IndexRange[],
): Pick<ArrayRecord, 'count' | 'first' | 'step' | 'indexes' | 'listBytes'> {
  const count = ranges.reduce((sum, range) => sum + countOf(range), 0);
  if (count > taskLimits.arrayElementsMax) {
    throw new MusterError('INVALID_ARGUMENT', 'the array has too many items', {
      details: `the array has ${count} items; the limit is ${taskLimits.arrayElementsMax}`,
    });
  }
  const [only, ...others] = ranges;
  if (only && others.length === 0)
    return { count, first: only.first, step: only.step ?? 1, listBytes: 0 };
  const all = ranges.flatMap((range) =>
    Array.from({ length: countOf(range) }, (_, at) => range.first + at * (range.step ?? 1)),
  );
  const indexes = [...new Set(all)].toSorted((a, b) => a - b);
  const listBytes = JSON.stringify(indexes).length;
  return { count: indexes.length, first: indexes[0] ?? 0, step: 1, indexes, listBytes };
}

function countOf({ first, last, step = 1 }: IndexRange): number {
  if (first <= last) return Math.floor((last - first) / step) + 1;
  throw new MusterError('INVALID_ARGUMENT', 'the array is empty', {
    details: `the first index is ${first} and the last is ${last}`,
  });
}
