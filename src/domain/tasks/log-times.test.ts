/** Tests the time index of logs. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeMarks, encodeMarks, type LogMark, offsetSince, thinMarks } from './log-times.ts';

const everySecond = Array.from({ length: 10_000 }, (_, at): LogMark => [at + 1, 1000 * (at + 1)]);

test('thinning keeps recent lines exact, and never hides a line from a search', () => {
  const thinned = thinMarks(everySecond, 500);
  assert.ok(thinned.length <= 500);
  assert.deepEqual(thinned.slice(-20), everySecond.slice(-20));
  for (const [endBytes, timeMs] of everySecond) {
    const extraLines = endBytes - 1 - offsetSince(thinned, timeMs);
    assert.ok(
      extraLines >= 0 && extraLines <= (10_000 - endBytes) / 20,
      `${extraLines} at ${timeMs}`,
    );
  }
});

test('thinning ends although the clock stands still or runs backwards', () => {
  for (const step of [0, -1])
    assert.ok(
      thinMarks(
        everySecond.map(([end]) => [end, 1e6 + step * end]),
        10,
      ).length <= 10,
    );
});

test('invalid marks and a torn end are ignored', () => {
  const bytes = encodeMarks([
    [5, 1],
    [0, 0],
    [4, 2],
    [6, Number.NaN],
    [7, 1e300],
    [8, 3],
    [9, 4],
  ]);
  assert.deepEqual(decodeMarks(bytes.subarray(0, -1)), [
    [5, 1],
    [8, 3],
  ]);
});
