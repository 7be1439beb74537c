/** Lays out the attempts of a job array as bars, with one lane for each node. */
import type { JobArrayActivityView } from '../../src/client/client.ts';

type Attempt = JobArrayActivityView['attempts'][number];

export interface Bar extends Attempt {
  /** Concurrent attempts on one node get different rows, from 0. */
  readonly row: number;
}

export interface Lane {
  readonly node: string;
  readonly rows: number;
  readonly bars: readonly Bar[];
}

/**
 * Returns the lanes in the order of their names.
 * @param attempts In the order in which they started.
 */
export function lanesOf(attempts: readonly Attempt[]): readonly Lane[] {
  return [...Map.groupBy(attempts, ({ node }) => node)]
    .toSorted(([a], [b]) => a.localeCompare(b, 'en', { numeric: true }))
    .map(([node, own]) => {
      const rowEndsMs: number[] = [];
      const bars = own.map((attempt) => {
        const free = rowEndsMs.findIndex((endMs) => endMs <= attempt.started_ms);
        const row = free < 0 ? rowEndsMs.length : free;
        rowEndsMs[row] = attempt.ended_ms;
        return { ...attempt, row };
      });
      return { node, rows: rowEndsMs.length, bars };
    });
}
