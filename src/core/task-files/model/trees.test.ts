/** Tests the eviction of cached trees. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { type EvictionPressure, evictableTrees } from './trees.ts';

const hour = 3_600_000;
const evicted = (idleMs: Readonly<Record<string, number>>, pressure: EvictionPressure = 'none') => {
  const trees = Object.entries(idleMs).map(([name, ms]) => ({ name, idleMs: ms }));
  return evictableTrees(trees, pressure).map(({ name }) => name);
};

test('environments outlast inputs, and old drafts and unknown entries are deleted', () => {
  const trees = {
    'draft-new': 0,
    'draft-a': hour / 2,
    other: 1,
    'sync-a': hour,
    'input-a': 25 * hour,
    'env-a': 26 * hour,
  };
  assert.deepEqual(evicted(trees), ['other', 'draft-a', 'input-a']);
  assert.deepEqual(evicted({ 'env-a': taskLimits.environmentRetentionMs }), ['env-a']);
});

test('low disk space evicts environments last, and keeps what was just used', () => {
  const trees = { 'sync-new': 1000, 'sync-old': hour, 'env-old': 2 * hour };
  assert.deepEqual(evicted(trees, 'inputs'), ['sync-old']);
  assert.deepEqual(evicted(trees, 'all'), ['sync-old', 'env-old']);
});

test('repeated edits do not accumulate versions of a synced directory', () => {
  const count = taskLimits.unusedSyncTreesMax;
  const versions = Array.from({ length: count + 1 }, (_, at) => [`sync-${at}`, at] as const);
  assert.deepEqual(evicted(Object.fromEntries(versions)), [`sync-${count}`]);
});
