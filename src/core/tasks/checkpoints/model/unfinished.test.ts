/** Tests the recognition of unfinished files in a checkpoint directory. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findIncompleteStep, observeOpen, staysOpen } from './unfinished.ts';

const filesOf = (sizes: Record<string, number>) =>
  Object.entries(sizes).map(([path, sizeBytes], at) => ({
    path,
    sizeBytes,
    createdAt: at,
    modifiedAt: at,
  }));

test('only the latest step is incomplete, and shards are not compared with each other', () => {
  assert.equal(
    findIncompleteStep(filesOf({ 'epoch=9.pt': 9000, 'epoch=10.pt': 4000 })),
    'epoch=10.pt',
  );
  for (const sizes of [
    { 'step-1': 9000, 'step-2': 8900 },
    { 'step-1': 9000, 'step-2': 4000, latest: 6 },
    { 'step-1/shard-1': 9000, 'step-1/shard-2': 10 },
    { 'ckpt-1.data-0': 9000, 'ckpt-1.data-1': 10 },
  ])
    assert.equal(findIncompleteStep(filesOf(sizes)), undefined);
});

test('a save stops waiting for an open file only if it grows slowly and outlasts other writes', () => {
  const seen = (bytesPerTry: number, since: number) =>
    [1, 2, 3, 4].reduce(
      (file, at) => observeOpen(file, at * bytesPerTry, 99),
      observeOpen(undefined, 0, since),
    );
  const verdicts = [seen(100, 0), seen(1e8, 0), seen(100, 5), observeOpen(undefined, 0, 0)].map(
    (file) => staysOpen(file, filesOf({ a: 1, b: 1 })),
  );
  assert.deepEqual(verdicts, [true, false, false, false]);
});
