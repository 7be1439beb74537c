/** Tests for the byte layout of ZIP records. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { zipEnd, zipEntry, zipHeader } from './zip.ts';

const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex');
const file = { name: 'ä', sizeBytes: 5, checksum: 0xfedc_ba98, mode: 0o755, changedAt: 1e12 };

test('headers encode the size, checksum, time and mode', () => {
  const common = '0008 0000 d40d 292b 98badcfe 05000000 05000000 0200 0000'.replaceAll(' ', '');
  assert.equal(hex(zipHeader(file)), `504b03041400${common}c3a4`);
  assert.equal(
    hex(zipEntry(file, 7)),
    `504b0102140314 00${common}000000000000 0000ed81 07000000 c3a4`.replaceAll(' ', ''),
  );
  const directory = { count: 1, offset: 37, sizeBytes: 48 };
  assert.equal(
    hex(zipEnd(directory)),
    '504b05060000000001000100300000002500000000 00'.replace(' ', ''),
  );
});

test('values that are too large use ZIP64 fields', () => {
  const size = '0000000002000000';
  const large = { ...file, sizeBytes: 2 ** 33 };
  assert.ok(hex(zipHeader(large)).endsWith(`ffffffffffffffff02001400c3a401001000${size}${size}`));
  assert.ok(hex(zipEntry(large, 2 ** 33)).endsWith(`c3a401001800${size}${size}${size}`));
  assert.ok(hex(zipEntry(file, 2 ** 33)).endsWith(`ffffffffc3a401000800${size}`));
  const end = zipEnd({ count: 70_000, offset: 2 ** 33, sizeBytes: 4 });
  assert.equal(end.length, 56 + 20 + 22);
  assert.ok(hex(end).endsWith('504b050600000000ffffffff04000000ffffffff0000'));
});
