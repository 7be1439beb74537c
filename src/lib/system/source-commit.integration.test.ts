/** Tests the label that distinguishes the builds of different commits. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { commitLabel } from './source-commit.ts';

test('every commit has its own label, except the one with the tag of the release', (t) => {
  const root = mkdtempSync(join(tmpdir(), 'muster-commit-'));
  t.after(() => rmSync(root, { recursive: true }));
  const env = { PATH: process.env['PATH'], GIT_COMMITTER_DATE: '2027-01-02T03:04:05+02:00' };
  const identity = ['-c', 'user.name=a', '-c', 'user.email=a@example.org'];
  const git = (...args: string[]) =>
    execFileSync('git', ['-C', root, ...identity, ...args], { env, encoding: 'utf8' });
  const commit = () => {
    git('commit', '--allow-empty', '-m', 'change');
    return `20270102010405.${git('rev-parse', 'HEAD').slice(0, 9)}`;
  };
  assert.equal(commitLabel('1.0.0', root), null);
  git('init', '--quiet');
  assert.equal(commitLabel('1.0.0', root), null);
  const first = commit();
  git('tag', 'v0.9.0');
  assert.equal(commitLabel('1.0.0', root), first);
  git('tag', '--annotate', '-m', 'release', 'v1.0.0');
  assert.equal(commitLabel('1.0.0', root), null);
  assert.equal(commit(), commitLabel('1.0.0', root));
});
