/** Tests which files cause an environment to be rebuilt. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { dependencyRule } from './setup-dependencies.ts';

test('notes and results are no dependencies, but dependency files are', () => {
  const rule = dependencyRule(['', 'g1/', 'README.md', 'requirements.txt', 'bin/install.sh']);
  for (const path of ['NOTES.md', 'result.txt', 'g2', 'g1/score', 'bin/other.sh'])
    assert.equal(rule(path), undefined, path);
  for (const path of ['README.md', 'uv.lock', 'bin/install.sh'])
    assert.equal(rule(path), 'content', path);
});

test('a new file counts beside the sources that the command found by listing a directory', () => {
  const rule = dependencyRule(['', 'a.c', 'pkg/', 'pkg/a.py']);
  for (const path of ['b.c', 'pkg/b.py', 'pkg/sub']) assert.equal(rule(path), 'existence', path);
});

test('a new package counts in a listed directory that has only packages', () => {
  const rule = dependencyRule(['', 'src/', 'src/a/', 'src/a/main.py']);
  assert.deepEqual(['src/b', 'results'].map(rule), ['existence', undefined]);
});
