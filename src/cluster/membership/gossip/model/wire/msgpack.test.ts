/** Tests buffer growth in the MessagePack writer. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decode } from '@msgpack/msgpack';
import { MsgpackWriter } from './msgpack.ts';

const integers = [
  0,
  127,
  128,
  255,
  256,
  65_535,
  65_536,
  2 ** 32 - 1,
  2 ** 32,
  2 ** 53 - 1,
  -1,
  -32,
  -33,
  -128,
  -129,
  -32_768,
  -32_769,
  -(2 ** 31),
  -(2 ** 31) - 1,
  -(2 ** 53) + 1,
];
const writes: readonly (readonly [unknown, (writer: MsgpackWriter) => void])[] = [
  ...integers.map(
    (value) => [value, (writer: MsgpackWriter) => writer.writeInteger(value)] as const,
  ),
  [0.5, (writer) => writer.writeFloat(0.5)],
  ['häßlich', (writer) => writer.writeText('häßlich')],
  ['x'.repeat(70_000), (writer) => writer.writeText('x'.repeat(70_000))],
];

test('values are written correctly when the buffer grows in the middle of them', () => {
  for (const [value, write] of writes) {
    for (let before = 490; before <= 512; before++) {
      const writer = new MsgpackWriter();
      writer.append(new Uint8Array(before));
      write(writer);
      assert.deepEqual(decode(writer.finish().subarray(before)), value, `${before} bytes before`);
    }
  }
});
