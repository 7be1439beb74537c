/** Tests that the value of a secret is kept exactly or refused. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeSecret, withoutLineEnd } from './secret-value.ts';

test('only a single line loses its final newline', () => {
  for (const text of [' a ', ' a \n', ' a \r\n']) assert.equal(withoutLineEnd(text), ' a ');
  for (const text of ['a\nb\n', 'a\r\nb\r\n', 'a\n\n', '\na\n', 'a\r'])
    assert.equal(withoutLineEnd(text), text);
});

test('text keeps every byte, and other data is refused', () => {
  assert.equal(decodeSecret(Buffer.from('\uFEFFé\uFFFD')), '\uFEFFé\uFFFD');
  for (const byte of [0, 0xe9])
    assert.throws(() => decodeSecret(Uint8Array.of(0x61, byte)), /not UTF-8/);
});
