/** Tests the layout of a job array's timeline. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lanesOf } from './timeline.ts';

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
