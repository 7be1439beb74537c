/** Tests the rules of `.dockerignore` files. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseDockerignore } from './dockerignore.ts';

test('the last pattern that matches a path or a parent decides', () => {
  const rules = parseDockerignore(
    '# comment\r\n/.git/\n*.md\n!README.md\n**/*.key\nlog[0-9]\na+b\n',
  );
  const ignored = ['.git/config', 'notes.md', 'a.key', 'deep/er/a.key', 'log1/x', 'a+b'];
  const kept = ['xgit', 'README.md', 'docs/notes.md', 'logs', 'aab', '# comment'];
  assert.deepEqual(
    [...ignored, ...kept].filter((path) => rules.ignores(path)),
    ignored,
  );
});
