/** Tests attempt directories on full disks and with the files of other users. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { chmod, chown, link, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { createSmallDisk, smallDiskSkipReason } from '../../../tests/support/small-disk.ts';
import { nextTurn } from '../../lib/system/clock.ts';
import { readDiskSpace } from '../nodes/inventory/probes/live-metrics.ts';
import { assignment, keepsOutput, useAttemptDirectories } from './testing/attempt-directories.ts';

const { root, started, filesOf } = useAttemptDirectories();

test('retained logs use at most a tenth of the disk, and are evicted when space is low', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(100);
  t.after(() => disk.remove());
  const directories = await started({ root: disk.directory });
  const kept = async () => (await readdir(join(disk.directory, 'ended'))).sort();
  for (const id of ['a', 'b', 'c', 'd']) {
    const directory = await directories.create(assignment(id));
    await writeFile(join(directory, 'stdout'), Buffer.alloc(4 << 20));
    await directories.retire({ taskId: id, attempt: 1 }, keepsOutput);
  }
  assert.deepEqual(await kept(), ['c.1', 'd.1']);
  while ((await readdir(join(disk.directory, 'trash'))).length > 0) await nextTurn();
  disk.fill(14 << 20);
  await directories.create(assignment('e'));
  assert.deepEqual(await kept(), ['d.1'], 'evicts no more than necessary');
  disk.clear();
  disk.fill();
  await directories.create(assignment('f'));
  assert.deepEqual(await kept(), []);
});

test('retiring an attempt that filled the disk frees the space', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(48);
  t.after(() => disk.remove());
  const directories = await started({ root: disk.directory });
  for (const work of [false, true]) {
    const directory = await directories.create(assignment('a'));
    await writeFile(join(directory, 'work', 'x'), Buffer.alloc(44 << 20));
    await directories.retire({ taskId: 'a', attempt: 1 }, { output: false, work });
    assert.ok(
      (await readDiskSpace(disk.directory)).freeBytes > 40 << 20,
      `keeps its files: ${work}`,
    );
  }
});

test('a non-root daemon deletes directories that a task made read-only', async (t) => {
  const program = `
    import { existsSync, mkdirSync, chmodSync, writeFileSync, readdirSync } from 'node:fs';
    import { FileAttemptDirectories } from ${JSON.stringify(join(import.meta.dirname, 'attempt-directories.ts'))};
    import { createSystemClock } from ${JSON.stringify(join(import.meta.dirname, '../../lib/system/clock.ts'))};
    const root = ${JSON.stringify(join(root, 'own'))};
    const directories = new FileAttemptDirectories({ root, clock: createSystemClock() });
    await directories.start();
    const directory = await directories.create({ taskId: 'a', attempt: 1, spec: { command: ['x'] }, leaseMs: 1 });
    const inner = directory + '/work/module';
    mkdirSync(inner);
    writeFileSync(inner + '/file', '');
    for (const path of [inner, directory + '/work']) chmodSync(path, 0o555);
    await directories.retire({ taskId: 'a', attempt: 1 }, { output: true, work: false });
    while (existsSync(root + '/ended/a.1/work') || readdirSync(root + '/trash').length > 0) await Bun.sleep(20);`;
  await chmod(root, 0o777);
  const ids = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {};
  const daemon = spawnSync(process.execPath, ['-e', program], {
    ...ids,
    cwd: '/',
    env: { PATH: process.env['PATH'] ?? '', HOME: '/tmp' },
    encoding: 'utf8',
    timeout: 30_000,
  });
  if (daemon.error && 'code' in daemon.error && daemon.error.code === 'EACCES') {
    return t.skip('other users cannot run this Bun');
  }
  assert.deepEqual([daemon.status, daemon.stderr], [0, '']);
});

test("a hard link to another user's file is not collected", async (t) => {
  if (process.getuid?.() !== 0) return t.skip('only root can change file ownership');
  const directories = await started();
  const directory = await directories.create(assignment('a'));
  await writeFile(join(root, 'secret'), '');
  await link(join(root, 'secret'), join(directory, 'work', 'mine'));
  await chown(join(directory, 'work'), 12_345, 12_345);
  const [file] = await filesOf(directories).collect(assignment('a'), ['mine']);
  assert.equal(file?.problem, 'the file belongs to another user');
});

test('a read-only disk counts as full', { skip: smallDiskSkipReason }, async (t) => {
  const disk = createSmallDisk(10);
  t.after(() => disk.remove());
  const onDisk = await started({ root: disk.directory });
  assert.ok((await readDiskSpace(disk.directory)).freeBytes > 0);
  disk.makeReadOnly();
  await assert.rejects(onDisk.create(assignment('a')), { code: 'STORAGE_FULL' });
  // With no free space reported, the node receives no tasks.
  assert.equal((await readDiskSpace(disk.directory)).freeBytes, 0);
});
