/** Tests the persisted start time from which beacon boot ids are built. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { identityDirectory, nextStartTime } from './identity-directory.ts';

test('start times increase even if the clock goes back', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-start-'));
  t.after(() => rm(home, { recursive: true }));
  assert.equal(await nextStartTime(join(home, 'missing'), 5.5), 5);
  await mkdir(identityDirectory(home));
  assert.equal(await nextStartTime(home, 1000.5), 1000);
  assert.equal(await nextStartTime(home, 2000), 2000);
  assert.equal(await nextStartTime(home, 500), 2001);
  await writeFile(join(identityDirectory(home), 'last-start'), 'nonsense');
  assert.equal(await nextStartTime(home, 700), 700);
});
