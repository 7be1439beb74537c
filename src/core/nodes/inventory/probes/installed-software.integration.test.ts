/** Tests the detection of installed software. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { readSoftwareChangedAt } from './installed-software.ts';

test('a Python package counts as installed software, and other files do not', async (t) => {
  const root = await mkdtemp(join(tmpdir(), 'muster-software-'));
  t.after(() => rm(root, { recursive: true }));
  await mkdir(join(root, 'opt/app/data'), { recursive: true });
  assert.equal(await readSoftwareChangedAt(root), 0);
  await mkdir(join(root, 'usr/local/lib/python3.11/dist-packages/numpy'), { recursive: true });
  assert.ok((await readSoftwareChangedAt(root)) > 0);
});
