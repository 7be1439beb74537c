/** Tests for aggregating memory regions by owner and label. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeMemoryView } from '../../src/client/client.ts';
import { allocatedBytes, allocationsOf, ownersOf } from './memory-map.ts';

type Region = NodeMemoryView['regions'][number];

function region(owner: string | null, label: string, bytes: number, seconds = 0): Region {
  const lease = seconds === 0 ? 'until_freed' : 'time';
  const is_persistent = seconds > 0;
  const defaults = {
    handle: null,
    is_backup: false,
    replicas: 2,
    replicas_in_sync: seconds > 0 ? 2 : 1,
  };
  return { ...defaults, owner, label, size_bytes: bytes, lease, seconds, is_persistent };
}

test('the allocated amount follows the first region and the last one at once', () => {
  assert.equal(allocatedBytes({ regions: [region('anna', 'a', 8)], used_bytes: 0 }), 8);
  assert.equal(allocatedBytes({ regions: [], used_bytes: 64 }), 0);
});

test('merges regions with the same owner and label and reports the earliest expiry', () => {
  const regions = [region('anna', 'a', 1), region(null, 'a', 5), region('anna', 'a', 9, 60)];
  assert.deepEqual(allocationsOf({ regions }), [
    {
      owner: 'anna',
      label: 'a',
      bytes: 10,
      regions: 2,
      persistent: 1,
      replicated: 2,
      degraded: 1,
      endsInSeconds: 60,
    },
    {
      owner: null,
      label: 'a',
      bytes: 5,
      regions: 1,
      persistent: 0,
      replicated: 1,
      degraded: 1,
      endsInSeconds: null,
    },
  ]);
});

test('merges small regions by owner without losing any', () => {
  const regions = Array.from({ length: 1000 }, (_, index) =>
    region(index % 2 ? 'anna' : 'ben', `${index}`, index),
  );
  const allocations = allocationsOf({ regions });
  assert.equal(allocations.length, 14);
  const sum = (of: 'bytes' | 'regions') => allocations.reduce((total, each) => total + each[of], 0);
  assert.deepEqual([sum('bytes'), sum('regions')], [499_500, 1000]);
  const node = { node: 'n', is_gpu: false, lent_bytes: 1e6, used_bytes: 499_500, regions };
  assert.deepEqual(
    ownersOf([node, node]).map(({ owner, regions: count }) => [owner, count]),
    [
      ['anna', 1000],
      ['ben', 1000],
    ],
  );
});
