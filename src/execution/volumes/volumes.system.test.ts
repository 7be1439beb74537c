/** Tests for volume and cache directories. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { succeeds } from '../../lib/errors.ts';
import { treeDepthMax } from '../../lib/linux/directory.ts';
import { VolumeDirectories } from './volumes.ts';

/** Containers of different images cannot share a directory. */
async function claim(
  { caches }: VolumeDirectories,
  cache: string,
  attempt: string,
  image = attempt,
) {
  const launch = {
    caches: { '/work/.cache/pip': cache },
    isolationLevel: 'container',
    image,
  } as const;
  return Object.values(await caches.claim(launch, attempt));
}

test('a cache is shared or copied, reused, and evicted when unused', async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  context.after(() => rm(root, { recursive: true, force: true }));
  const directories = new VolumeDirectories(root);
  const open = async (attempt: string, cache: string, image?: string) => {
    const names = await claim(directories, cache, attempt, image);
    await directories.open(names, attempt, undefined);
    return { names, files: directories.filesOf(names[0] ?? '') };
  };
  const first = await open('a.1', 'ada.pip');
  await writeFile(join(first.files, 'wheel'), '');
  const second = await open('b.1', 'ada.pip');
  assert.deepEqual(await readdir(second.files), ['wheel'], 'another image gets a warm copy');
  assert.notEqual(second.files, first.files);
  assert.deepEqual(await open('same.1', 'ada.pip', 'a.1'), first);
  await directories.close(first.names, 'same.1');
  await directories.close(first.names, 'a.1');
  assert.deepEqual(await readdir((await open('c.1', 'ada.pip')).files), ['wheel']);
  assert.deepEqual(
    await readdir((await open('d.1', 'bob.pip')).files),
    [],
    'another account gets its own cache',
  );
  await assert.rejects(directories.removeCache('ada.pip'), /still in use/);
  await directories.close(second.names, 'b.1');
  const later = Date.now() + (driverLimits.cacheDaysMax + 1) * 24 * 3_600_000;
  await directories.evictCaches(later);
  const left = await readdir(join(root, 'volumes'));
  assert.deepEqual(left.toSorted(), ['_ada.pip.0', '_bob.pip.0'], 'caches in use are kept');
});

test('removing a cache deletes all its copies and no other cache', async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  context.after(() => rm(root, { recursive: true, force: true }));
  const directories = new VolumeDirectories(root);
  await directories.removeCache('ada.pip');
  for (const cache of ['ada.pip', 'ada.pip', 'ada.pip.1', 'bob.pip']) {
    const names = await claim(directories, cache, 'a.1', crypto.randomUUID());
    await directories.open(names, 'a.1', undefined);
  }
  const all = await readdir(join(root, 'volumes'));
  await directories.close(all, 'a.1');
  await directories.removeCache('ada.pip');
  const left = await readdir(join(root, 'volumes'));
  assert.deepEqual(left.toSorted(), ['_ada.pip.1.0', '_bob.pip.0']);
});

test('a volume with deeply nested directories can be deleted', async (context) => {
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

test('changing and deleting a volume follows no link, even while a process swaps entries', async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  const directories = new VolumeDirectories(root);
  await directories.open(['data'], 'a.1', undefined);
  const cwd = directories.filesOf('data');
  const outside = join(root, 'outside');
  const setUp = 'mkdir "$0" d; touch "$0/hard"; ln "$0/hard" hard; ln -s "$0" link';
  execFileSync(
    'sh',
    ['-ec', `${setUp}; for i in $(seq 100); do : >d/$i; : >"$0/$i"; done`, outside],
    { cwd },
  );
  const describe = () => String(execFileSync('find', [outside, '-printf', '%p %U %m\n']));
  const before = describe();
  const swap = `console.log(); for (;;) for (const [from, to] of [['d', 'x'], ['link', 'd'], ['d', 'link'], ['x', 'd']])
    try { require('node:fs').renameSync(from, to); } catch {}`;
  const writer = spawn(process.execPath, ['-e', swap], {
    cwd,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  context.after(async () => {
    writer.kill('SIGKILL');
    await rm(root, { recursive: true, force: true });
  });
  await once(writer.stdout, 'data');
  for (let round = 0; round < 50; round++) {
    if (process.getuid?.() === 0) await directories.open(['data'], 'a.1', 50_000 + round);
    await directories.makeWorldWritable('data');
  }
  await directories.close(['data'], 'a.1');
  await until('the volume is deleted', () => succeeds(directories.remove('data')));
  assert.deepEqual(await readdir(join(root, 'volumes')), []);
  assert.equal(describe(), before);
});

test('setuid files that a container leaves in a volume are not exposed on the host', {
  skip: process.getuid?.() !== 0 && 'needs root',
}, async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  context.after(() => execFileSync('rm', ['-rf', root]));
  const directories = new VolumeDirectories(root);
  const uid = 50_000;
  const inVolume = (script: string) =>
    String(execFileSync('sh', ['-ec', script], { cwd: directories.filesOf('data') }));
  const asContainer = async (script: string) => {
    await directories.open(['data'], 'a.1', undefined);
    inVolume(script);
  };
  // The top directory already has the owner of the next attempt.
  await asContainer(`touch shell; chmod 6755 shell; chown ${uid} .`);
  await directories.open(['data'], 'a.1', uid);
  assert.equal(inVolume('stat -c "%u %a" shell'), `${uid} 755\n`);

  const deep = 'd/'.repeat(treeDepthMax + 1);
  await asContainer(`mkdir -p ${deep}; touch ${deep}shell; chmod 6755 ${deep}shell`);
  await directories.giveToContainerUser('data', 65_534);
  assert.equal(inVolume('stat -c %a ..'), '700\n');
  await assert.rejects(directories.open(['data'], 'a.1', uid), /only by containers/);
  assert.equal(inVolume('stat -c %a ..'), '700\n');
});

test('a crash between the renames of an import keeps the previous files', async (context) => {
  const root = await mkdtemp(join(tmpdir(), 'volumes-'));
  context.after(() => rm(root, { recursive: true, force: true }));
  const directories = new VolumeDirectories(root);
  const nextUses = {
    attempt: () => directories.open(['attempt'], 'a.1', undefined),
    export: () => directories.openForReading('export', 'job'),
    import: () =>
      assert.rejects(directories.replace('import', 'job', () => Promise.reject(new Error('cut')))),
  };
  for (const [name, use] of Object.entries(nextUses)) {
    await mkdir(join(directories.path, name, 'files.old', 'data'), { recursive: true });
    await mkdir(join(directories.path, name, 'files.new'));
    directories.assertExist([name]);
    await use();
    assert.deepEqual(await readdir(directories.filesOf(name)), ['data']);
  }
});
