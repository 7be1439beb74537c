/** Tests PCIe link parsing and the bottleneck calculation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import {
  hopsOf,
  type PcieHop,
  type PcieLink,
  parseGeneration,
  parsePcieLink,
  pcieSummary,
  pcieText,
  sysfsAddress,
} from './pcie-link.ts';

const unknown: PcieLink = { generation: 0, width: 0 };
const hop = (address: string, max: PcieLink, current = unknown): PcieHop => ({
  address,
  max,
  current,
});

test('a gen 4 x16 GPU in a gen 3 x4 slot is limited to 3.0 x 4 (CoreLink test vector)', () => {
  const gpu = hop('0000:01:00.0', parsePcieLink('16.0 GT/s PCIe', '16'));
  const slot = hop('0000:00:01.0', parsePcieLink('8.0 GT/s PCIe', '4'));
  assert.deepEqual(pcieSummary([gpu, slot]), {
    max: '4.0 x 16',
    current: '0.0 x 0',
    bottleneck: '3.0 x 4',
    limited_by: '0000:00:01.0',
  });
});

test('maps every speed to its generation, in old and new kernel formats', () => {
  const speeds = ['2.5', '5.0', '8.0', '16.0', '32.0', '64.0'];
  assert.deepEqual(
    speeds.map((speed) => parseGeneration(`${speed} GT/s PCIe`)),
    [1, 2, 3, 4, 5, 6],
  );
  assert.equal(parseGeneration('8 GT/s'), 3);
  assert.deepEqual(
    ['Unknown', '', undefined, '7 GT/s', 'x8.0 GT/s'].map(parseGeneration),
    [0, 0, 0, 0, 0],
  );
});

test('finds a limit above a bridge, and ignores a bridge with unknown values', () => {
  const gpu = hop('0000:03:00.0', { generation: 4, width: 16 });
  const bridge = hop('0000:02:00.0', unknown);
  const root = hop('0000:00:01.0', { generation: 4, width: 8 });
  const summary = pcieSummary([gpu, bridge, root]);
  assert.equal(summary?.bottleneck, '4.0 x 8');
  assert.equal(summary?.limited_by, '0000:00:01.0');
});

test('a lower idle speed is not a bottleneck, but a narrower width is', () => {
  const max = { generation: 3, width: 16 };
  const idle = hop('a', max, { generation: 1, width: 16 });
  assert.deepEqual(pcieSummary([idle]), {
    max: '3.0 x 16',
    current: '1.0 x 16',
    bottleneck: '3.0 x 16',
  });
  const narrow = pcieSummary([hop('a', max, { generation: 1, width: 8 })]);
  assert.deepEqual([narrow?.bottleneck, narrow?.limited_by], ['3.0 x 8', 'a']);
});

test('derives the hops from the real path, and converts addresses to sysfs format', () => {
  const path = '/sys/devices/pci0000:40/0000:40:01.1/0000:41:00.0/0000:42:00.0/0000:43:00.0';
  assert.deepEqual(hopsOf(path), ['0000:43:00.0', '0000:42:00.0', '0000:41:00.0', '0000:40:01.1']);
  assert.equal(sysfsAddress('00000000:AF:00.0'), '0000:af:00.0');
  assert.equal(sysfsAddress('00010000:01:00.0'), '10000:01:00.0');
  assert.equal(sysfsAddress('../../etc/passwd'), undefined);
});

test('the bottleneck is the minimum over all known hops', async () => {
  const link = fc.record({ generation: fc.nat(6), width: fc.constantFrom(0, 1, 2, 4, 8, 16) });
  const hops = fc.array(
    link.map((max) => hop('0000:00:01.0', max)),
    { minLength: 1, maxLength: 6 },
  );
  await fc.assert(
    fc.property(hops, (all) => {
      const known = (key: keyof PcieLink) => all.map(({ max }) => max[key]).filter((it) => it > 0);
      const least = (key: keyof PcieLink) => Math.min(...known(key), Number.POSITIVE_INFINITY);
      const worst = (key: keyof PcieLink) => (known(key).length === 0 ? 0 : least(key));
      const expected = pcieText({ generation: worst('generation'), width: worst('width') });
      assert.equal(pcieSummary(all)?.bottleneck, expected);
    }),
  );
});
