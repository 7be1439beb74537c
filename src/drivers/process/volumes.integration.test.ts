import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { limits } from '../../lib/limits.ts';
import { VolumeDirectories } from './volumes.ts';

test('a cache is found again, shared by nobody at the same time, and deleted when nobody needs it', async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  context.after(() => rm(root, { recursive: true, force: true }));
  const directories = new VolumeDirectories(root);
  const open = async (attempt: string, cache: string) => {
    const names = Object.values(directories.claimCaches({ '/work/.cache/pip': cache }, attempt));
    await directories.open(names, attempt, undefined);
    return { names, files: directories.filesOf(names[0] ?? '') };
  };
  const first = await open('a.1', 'ada.pip');
  await writeFile(join(first.files, 'wheel'), '');
  const second = await open('b.1', 'ada.pip');
  assert.deepEqual(await readdir(second.files), [], 'beside another: a copy of its own');
  await directories.close(first.names, 'a.1');
  assert.deepEqual(await readdir((await open('c.1', 'ada.pip')).files), ['wheel']);
  assert.deepEqual(await readdir((await open('d.1', 'bob.pip')).files), [], 'of another account');
  await assert.rejects(directories.removeCache('ada.pip'), /still in use/);
  await directories.close(second.names, 'b.1');
  const later = Date.now() + (limits.cacheDaysMax + 1) * 24 * 3_600_000;
  await directories.tidyCaches(later);
  const left = await readdir(join(root, 'volumes'));
  assert.deepEqual(left.toSorted(), ['_ada.pip.0', '_bob.pip.0'], 'what is in use stays');
});

test('a cache is deleted with all of its copies, and no other', async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  context.after(() => rm(root, { recursive: true, force: true }));
  const directories = new VolumeDirectories(root);
  await directories.removeCache('ada.pip');
  for (const cache of ['ada.pip', 'ada.pip', 'ada.pip.1', 'bob.pip']) {
    const names = Object.values(directories.claimCaches({ '/work/.cache/pip': cache }, 'a.1'));
    await directories.open(names, 'a.1', undefined);
  }
  const all = await readdir(join(root, 'volumes'));
  await directories.close(all, 'a.1');
  await directories.removeCache('ada.pip');
  const left = await readdir(join(root, 'volumes'));
  assert.deepEqual(left.toSorted(), ['_ada.pip.1.0', '_bob.pip.0']);
});

test('a volume can be deleted, however deep its folders are', async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  context.after(() => rm(root, { recursive: true, force: true }));
  const directories = new VolumeDirectories(root);
  await directories.open(['data'], 'a.1', undefined);
  const cwd = directories.filesOf('data');
  for (const name of ['a', 'b']) execFileSync('mkdir', ['-p', `${name}/`.repeat(1800)], { cwd });
  await directories.close(['data'], 'a.1');
  await directories.remove('data');
  assert.deepEqual(await readdir(join(root, 'volumes')), []);
});
