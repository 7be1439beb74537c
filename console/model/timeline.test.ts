/** Tests the layout of a job array's timeline. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { axisOf, lanesOf } from './timeline.ts';

test('attempts share a row of their node unless they overlap', () => {
  const attempt = (node: string, started_ms: number, ended_ms: number) => {
    return { index: 0, node, state: 'completed', is_retry: false, started_ms, ended_ms };
  };
  const lanes = lanesOf([
    attempt('rig', 0, 10),
    attempt('nas', 1, 2),
    attempt('rig', 5, 20),
    attempt('rig', 10, 12),
  ]);
  assert.deepEqual(
    lanes.map(({ node, rows, bars }) => [node, rows, bars.map(({ row }) => row)]),
    [
      ['nas', 1, [0]],
      ['rig', 2, [0, 1, 0]],
    ],
  );
});

const between = (startedMs: number, endedMs: number) => ({
  index: 1,
  node: 'nas',
  state: 'completed',
  is_retry: false,
  started_ms: startedMs,
  ended_ms: endedMs,
});

test('a night between two runs gets a narrow band, and the ticks skip it', () => {
  const nightMs = 8 * 3_600_000;
  const { pauses, placeOf, ticks } = axisOf([
    between(0, 10_000),
    between(10_000 + nightMs, 20_000 + nightMs),
  ]);
  assert.deepEqual(
    pauses.map(({ ms, width }) => [ms, width]),
    [[nightMs, 3]],
  );
  const places = [10_000, 10_000 + nightMs, 20_000 + nightMs].map((ms) => placeOf(ms).toFixed(1));
  assert.deepEqual(places, ['48.5', '51.5', '100.0']);
  assert.deepEqual(ticks.map(({ ms, place }) => [ms, Math.round(place)]).slice(-2), [
    [15_000, 76],
    [20_000, 100],
  ]);
});

test('short gaps keep their scale, and many pauses leave most of the axis to the bars', () => {
  assert.deepEqual(axisOf([between(0, 60_000), between(62_000, 120_000)]).pauses, []);
  const hourly = Array.from({ length: 50 }, (_, hour) =>
    between(hour * 3_600_000, hour * 3_600_000 + 1000),
  );
  const { pauses, placeOf } = axisOf(hourly);
  assert.equal(Math.round(pauses.reduce((sum, { width }) => sum + width, 0)), 24);
  assert.equal(Math.round(placeOf(hourly.at(-1)?.ended_ms ?? 0)), 100);
});
