/** Tests for detecting files that an attempt's uid left behind. */
import assert from 'node:assert/strict';
import { chmod, chown, mkdir, mkdtemp, rm, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { createSystemClock } from '../../lib/system/clock.ts';
import { LeftoverWatch } from './orphans.ts';

const needsRoot = process.getuid?.() === 0 ? false : 'needs root to create files for other users';

test('a uid’s leftover files are detected, however recently they were created', {
  skip: needsRoot,
}, async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'muster-open-'));
  t.after(() => rm(root, { recursive: true }));
  const [own, open, closed] = ['own', 'open', 'closed'].map((name) => join(root, name));
  if (!own || !open || !closed) return;
  for (const path of [open, closed]) await mkdir(path);
  await chmod(open, 0o1777);
  for (const path of [root, open]) await utimes(path, 1, 1);
  const watch = new LeftoverWatch(createSystemClock(), [root, join(root, 'missing')]);
  const uid = 1_234_567;
  const leave = async (path: string) => {
    await writeFile(path, '');
    await chown(path, uid, uid);
  };
  assert.equal(watch.mayHaveLeftovers(uid), false);
  await leave(own);
  assert.equal(watch.mayHaveLeftovers(uid), true);
  await rm(own);
  assert.equal(watch.mayHaveLeftovers(uid), false);
  await leave(join(open, 'own'));
  assert.equal(watch.mayHaveLeftovers(uid), true);
  await rm(open, { recursive: true });
  assert.equal(watch.mayHaveLeftovers(uid), false);
  // An attempt could not have written to this directory.
  await leave(join(closed, 'own'));
  assert.equal(watch.mayHaveLeftovers(uid), false);
  for (let name = 0; name < 5000; name++) await writeFile(join(root, `many-${name}`), '');
  assert.equal(watch.mayHaveLeftovers(uid), true);
});
