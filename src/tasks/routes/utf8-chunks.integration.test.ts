import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { type Piece, Utf8Pieces } from './logs.ts';

function bytesOf({ text, base64 }: Piece): Buffer {
  return text === undefined ? Buffer.from(base64 ?? '', 'base64') : Buffer.from(text);
}

/** Cuts bytes at random places and pushes the parts. */
function pushInParts(bytes: Buffer, cuts: readonly number[]): Piece[] {
  const pieces = new Utf8Pieces();
  const places = [...cuts.map((cut) => cut % (bytes.length + 1)), 0, bytes.length].toSorted(
    (a, b) => a - b,
  );
  const given = places.flatMap((from, at) =>
    pieces.push(from, bytes.subarray(from, places[at + 1] ?? bytes.length)),
  );
  return [...given, ...pieces.flush()];
}

test('any bytes in any parts come out the same, in order, without gaps', () => {
  fc.assert(
    fc.property(
      fc.oneof(
        fc.uint8Array(),
        fc.string({ unit: 'binary' }).map((text) => Buffer.from(text)),
      ),
      fc.array(fc.nat(), { maxLength: 6 }),
      (content, cuts) => {
        const bytes = Buffer.from(content);
        let offset = 0;
        for (const piece of pushInParts(bytes, cuts)) {
          assert.equal(piece.offset, offset);
          offset += bytesOf(piece).length;
        }
        assert.deepEqual(Buffer.concat(pushInParts(bytes, cuts).map(bytesOf)), bytes);
      },
    ),
  );
});

test('text stays text wherever it is cut', () => {
  fc.assert(
    fc.property(
      fc.string({ unit: 'binary' }),
      fc.array(fc.nat(), { maxLength: 6 }),
      (text, cuts) => {
        const pieces = pushInParts(Buffer.from(text), cuts);
        assert.ok(pieces.every((piece) => piece.text !== undefined));
        assert.equal(pieces.map((piece) => piece.text).join(''), Buffer.from(text).toString());
      },
    ),
  );
});

test('a gap gives out what was held back, as it is', () => {
  const pieces = new Utf8Pieces();
  assert.deepEqual(pieces.push(0, Buffer.from([0x61, 0xe2, 0x82])), [{ offset: 0, text: 'a' }]);
  assert.equal(pieces.offset, 1);
  assert.deepEqual(pieces.push(100, Buffer.from('b')), [
    { offset: 1, base64: '4oI=' },
    { offset: 100, text: 'b' },
  ]);
  assert.equal(pieces.offset, 101);
});
