/** Tests the warning about a second copy of the program. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { shadowWarning } from './setup-program.ts';

test('setup warns about a copy in ~/.local/bin, but not about a link to the installed one', async (t) => {
  const home = await mkdtemp(join(tmpdir(), 'muster-setup-'));
  t.after(() => rm(home, { recursive: true }));
  const own = join(home, '.local/bin/muster');
  const installed = join(home, 'installed');
  await mkdir(dirname(own), { recursive: true });
  await writeFile(installed, '');
  assert.equal(await shadowWarning(home, installed), undefined);
  await symlink(installed, own);
  assert.equal(await shadowWarning(home, installed), undefined);
  await rm(own);
  await writeFile(own, '');
  assert.match((await shadowWarning(home, installed)) ?? '', /remove it: rm /);
});
