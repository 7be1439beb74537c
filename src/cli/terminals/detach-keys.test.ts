/** Tests the key sequence of `--detach-keys`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { detachFilter, parseDetachKeys } from './detach-keys.ts';

test('only the complete sequence detaches, and other keys arrive unchanged', () => {
  const filter = detachFilter(parseDetachKeys('ctrl-p,q'));
  const results = ['é\x10', 'a', '\x10\x10', 'q'].map((keys) => filter(Buffer.from(keys)));
  assert.deepEqual(
    results.map(({ bytes }) => String(bytes)),
    ['é', '\x10a', '\x10', ''],
  );
  assert.deepEqual(
    results.map(({ detaches }) => detaches),
    [false, false, false, true],
  );
});
