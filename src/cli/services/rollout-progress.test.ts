/** Tests of the progress lines of `muster deploy`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RolloutProgress } from './rollout-progress.ts';

test('the ready count and each lasting reason are printed once, and download progress every 10 s', () => {
  const progress = new RolloutProgress();
  const polls = [
    [0, 0, null],
    [1, 0, 'pulling nginx: 100 KiB of 60 MiB'],
    [3, 0, 'pulling nginx: 900 KiB of 60 MiB'],
    [4, 0, 'pulling nginx: 4.5 MiB of 60 MiB'],
    [13, 0, 'pulling nginx: 50 MiB of 60 MiB'],
    [14, 0, null],
    [15, 0, 'waiting for the first health check'],
    [16, 0, 'the port is closed'],
    [18, 0, 'the port is closed'],
    [19, 1, null],
    [30, 1, 'the port is closed'],
  ] as const;
  const lines = polls.flatMap(([second, ready, reason]) =>
    progress.lines({ name: 'web', replicas: 2, ready, reason }, second * 1000),
  );
  assert.deepEqual(lines, [
    'web: 0 of 2 ready',
    'web: pulling nginx: 900 KiB of 60 MiB',
    'web: pulling nginx: 50 MiB of 60 MiB',
    'web: the port is closed',
    'web: 1 of 2 ready',
  ]);
});
