/** Tests for the values of `--volume` and `--mount`. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseMount, parseVolume } from './mount-options.ts';

test('mounts and volumes accept their options', () => {
  assert.deepEqual(['/a/', '/a:rw', 'nfs/b:/c:rw,create', '/a:/b:ro'].map(parseMount), [
    { source: '/a', target: '/a' },
    { source: '/a', target: '/a', writable: true },
    { source: 'nfs/b', target: '/c', writable: true, create: true },
    { source: '/a', target: '/b' },
  ]);
  const volume = { name: 'v', target: '/d', subpath: 'a/b', read_only: true, no_copy: true };
  assert.deepEqual(parseVolume('v/a/b:/d:ro,nocopy'), volume);
});

test('unknown and contradictory mount options are rejected', () => {
  for (const value of ['/a:/b:z', '/a:/b:', '/a:/b:ro,rw', '/a:/b:rw:x', '/a:b', 'nfs', './a:/b'])
    assert.throws(() => parseMount(value), { code: 'INVALID_ARGUMENT' }, value);
  for (const value of ['v:/d:create', 'v', '/a:/b'])
    assert.throws(() => parseVolume(value), { code: 'INVALID_ARGUMENT' }, value);
});
