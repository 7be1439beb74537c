/** Tests the encoding of the inputs that a task has changed or removed. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { deflateSync } from 'node:zlib';
import type { Original } from './file-tree.ts';
import { packOriginals, unpackOriginals } from './originals.ts';

test('originals survive their encoding', () => {
  const one: Original = { path: 'ä/b', fingerprint: '>c', mode: 0o644, fate: 'removed' };
  for (const originals of [[], [one]])
    assert.deepEqual(unpackOriginals(packOriginals(originals)), originals);
});

test('a damaged list of originals is rejected', () => {
  for (const packed of ['AAAA', deflateSync('[{"path":1}]').toString('base64')])
    assert.throws(() => unpackOriginals(packed), { code: 'INVALID_ARGUMENT' });
});
