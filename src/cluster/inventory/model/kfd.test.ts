import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseKfdAddress } from './procfs.ts';

test('a GPU of AMD’s compute driver is found on the bus', () => {
  assert.equal(parseKfdAddress('simd_count 224\nlocation_id 2304\ndomain 0\n'), '0000:09:00.0');
  assert.equal(parseKfdAddress('location_id 49921\ndomain 1\n'), '0001:c3:00.1');
});

test('a CPU in the topology is no GPU', () => {
  assert.equal(parseKfdAddress('cpu_cores_count 16\nlocation_id 0\n'), undefined);
  assert.equal(parseKfdAddress('garbage'), undefined);
});
