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

/** A period in which no attempt ran, and its place on the axis in percent. */
export interface Pause {
  readonly ms: number;
  readonly left: number;
  readonly width: number;
}

/** A time axis on which long pauses have a small, fixed width. */
export interface TimeAxis {
  readonly pauses: readonly Pause[];
  /** Returns the place of a time outside the pauses, in percent. */
  placeOf(this: void, ms: number): number;
  /** Round times since the start, without the pauses. */
  readonly ticks: readonly { readonly ms: number; readonly place: number }[];
}

/** A pause is shortened if it is longer than both of these: a time, and a fraction of the busy time. */
const pauseMsMin = 1000;
const pauseFractionMin = 0.1;
/** The width of one pause, and of all pauses together, in percent. */
const pauseWidthMax = 3;
const pausesWidthMax = 24;

const ticksMax = 6;
const tickStepsMs = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500],
  ...[1000, 60_000].flatMap((unitMs) => [1, 2, 5, 10, 15, 30].map((count) => count * unitMs)),
  ...[1, 2, 3, 6, 12, 24, 48, 168].map((hours) => hours * 3_600_000),
];

/** @param attempts In the order in which they started. */
export function axisOf(attempts: readonly Attempt[]): TimeAxis {
  const fromMs = attempts[0]?.started_ms ?? 0;
  const gaps: { readonly atMs: number; readonly ms: number }[] = [];
  let untilMs = fromMs;
  for (const { started_ms: startedMs, ended_ms: endedMs } of attempts) {
    if (startedMs > untilMs) gaps.push({ atMs: untilMs, ms: startedMs - untilMs });
    untilMs = Math.max(untilMs, endedMs);
  }
  const totalOf = (some: typeof gaps) => some.reduce((sum, { ms }) => sum + ms, 0);
  const busyMs = untilMs - fromMs - totalOf(gaps);
  const long = gaps.filter(({ ms }) => ms > Math.max(pauseMsMin, pauseFractionMin * busyMs));
  const width = Math.min(pauseWidthMax, pausesWidthMax / long.length);
  const shownMs = Math.max(1, untilMs - fromMs - totalOf(long));
  const msPerPercent = shownMs / (100 - width * long.length);
  const placeOf = (ms: number) => {
    const earlier = long.filter(({ atMs }) => atMs < ms);
    return (ms - fromMs - totalOf(earlier)) / msPerPercent + width * earlier.length;
  };
  const pauses = long.map(({ atMs, ms }) => ({ ms, left: placeOf(atMs), width }));
  const stepMs = tickStepsMs.find((step) => shownMs / step <= ticksMax) ?? shownMs / ticksMax;
  const ticks = Array.from({ length: Math.floor(shownMs / stepMs) }, (_, at) => {
    const ms = (at + 1) * stepMs;
    const atMs = long.reduce((time, gap) => (gap.atMs < time ? time + gap.ms : time), fromMs + ms);
    return { ms, place: placeOf(atMs) };
  });
  return { pauses, placeOf, ticks };
}
