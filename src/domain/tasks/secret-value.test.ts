/** Tests that the value of a secret loses only the line end of a single line. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withoutLineEnd } from './secret-value.ts';

test('only a single line loses its final newline', () => {
  for (const text of [' a ', ' a \n', ' a \r\n']) assert.equal(withoutLineEnd(text), ' a ');
  for (const text of ['a\nb\n', 'a\r\nb\r\n', 'a\n\n', '\na\n', 'a\r'])
    assert.equal(withoutLineEnd(text), text);
});
