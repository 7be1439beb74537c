/** Tests parsing of PCI addresses in the AMD KFD topology. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseKfdAddress } from './procfs.ts';

test('returns the PCI address of a GPU node', () => {
  assert.equal(parseKfdAddress('simd_count 224\nlocation_id 2304\ndomain 0\n'), '0000:09:00.0');
  assert.equal(parseKfdAddress('location_id 49921\ndomain 1\n'), '0001:c3:00.1');
});

test('returns undefined for a CPU node or invalid input', () => {
  assert.equal(parseKfdAddress('cpu_cores_count 16\nlocation_id 0\n'), undefined);
  assert.equal(parseKfdAddress('garbage'), undefined);
});
