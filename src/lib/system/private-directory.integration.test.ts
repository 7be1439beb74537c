/** Tests the search for a directory that other users cannot traverse. */
import assert from 'node:assert/strict';
import { chmod, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { findPrivateDirectory } from './private-directory.ts';

test('the outermost private directory of a path is found', async (t) => {
  const outer = await mkdtemp('/tmp/private-');
  t.after(() => rm(outer, { recursive: true }));
  const inner = join(outer, 'inner');
  await mkdir(inner, { mode: 0o700 });
  assert.equal(findPrivateDirectory(inner), outer);
  await chmod(outer, 0o711);
  assert.equal(findPrivateDirectory(inner), inner);
  await chmod(inner, 0o711);
  assert.equal(findPrivateDirectory(inner), undefined);
});
