/** Tests the line that reports how the elements of a job array were shared between nodes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeTallies } from '../../../scheduler/array-results.ts';
import { describeNodeTotals, nodeTotalsOf } from './node-totals.ts';

const describe = (tallies: NodeTallies) => describeNodeTotals(nodeTotalsOf(tallies, (id) => id));
const failing = { done: 0, failed: 6, error: 'no plugin' };

test('the line names each node, and the error of a node that was avoided', () => {
  assert.equal(
    describe({ pi: failing, laptop: { done: 8, failed: 1 }, desktop: { done: 26, failed: 0 } }),
    '26 completed on desktop, 8 on laptop; pi was avoided: no plugin',
  );
});

test('the line reports a lack of memory, even on a single node', () => {
  const limit = { resource: 'memory', slots: 1, needBytes: 600 << 20 } as const;
  assert.equal(
    describe({ pi: { done: 4, failed: 0, reruns: 2, rerunCauses: ['memory'], limit } }),
    'pi ran 1 at a time, because an item needs up to 600 MiB of memory; 2 attempts were repeated for lack of memory',
  );
});

test('there is no line for one node, or if the tasks have failed everywhere', () => {
  assert.equal(describe({ desktop: { done: 4, failed: 0 } }), null);
  assert.equal(describe({ desktop: failing, pi: failing }), null);
});
