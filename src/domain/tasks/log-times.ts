/**
 * The index that gives times to a log, whose bytes are stored unchanged. A mark states that the bytes before
 * an offset had been written by a time. Removing a mark makes some lines appear later, but never earlier, so
 * a search for recent lines misses none.
 */

/** An offset in bytes, and a time in ms since 1970 on the node's clock. */
export type LogMark = [endBytes: number, timeMs: number];

/** The files of an attempt that the controller can read. */
export const logNames = ['stdout', 'stderr', 'stdout.times', 'stderr.times'] as const;
export type LogName = (typeof logNames)[number];

/** In a file, a mark is two little-endian doubles. */
export const markBytes = 16;
/** Enough for 18 hours of a log that grows every second. */
export const marksMax = 65_536;
/** The marks that are stored with an attempt's result. */
export const resultMarksMax = 128;
/** The last time that a `Date` can represent. */
const timeMsMax = 8.64e15;

export function encodeMarks(marks: readonly LogMark[]): Buffer {
  const bytes = Buffer.alloc(marks.length * markBytes);
  for (const [at, value] of marks.flat().entries()) bytes.writeDoubleLE(value, 8 * at);
  return bytes;
}

/** Omits invalid marks, such as the zeros that a power cut leaves. */
export function decodeMarks(bytes: Buffer): LogMark[] {
  const marks: LogMark[] = [];
  for (let at = 0; at + markBytes <= bytes.length; at += markBytes) {
    const mark: LogMark = [bytes.readDoubleLE(at), bytes.readDoubleLE(at + 8)];
    const isValid = mark.every(
      (value) => Number.isInteger(value) && value > 0 && value <= timeMsMax,
    );
    if (isValid && mark[0] > (marks.at(-1)?.[0] ?? 0)) marks.push(mark);
  }
  return marks;
}

/** Returns at most `countMax` marks, including the last. A line's error is proportional to its age. */
export function thinMarks(marks: readonly LogMark[], countMax: number): LogMark[] {
  const newestMs = marks.at(-1)?.[1] ?? 0;
  let kept = [...marks];
  for (let tolerance = 1 / countMax; kept.length > countMax; tolerance *= 2) {
    let nextMs = Infinity;
    kept = [];
    for (const mark of marks.toReversed()) {
      const [, timeMs] = mark;
      if (nextMs - timeMs <= tolerance * Math.abs(newestMs - timeMs)) continue;
      kept.push(mark);
      nextMs = timeMs;
    }
    kept.reverse();
  }
  return kept;
}

/** The offset before which all bytes are older than `timeMs`. */
export function offsetSince(marks: readonly LogMark[], timeMs: number): number {
  const first = marks.findIndex(([, markMs]) => markMs >= timeMs);
  return marks[(first < 0 ? marks.length : first) - 1]?.[0] ?? 0;
}
