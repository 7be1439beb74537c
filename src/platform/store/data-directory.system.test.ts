/** Tests disk cleanup at startup and the PATH given to tasks. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { createSmallDisk, smallDiskSkipReason } from '../../../tests/support/small-disk.ts';
import { mountOverlay } from '../../lib/linux/mount-api.ts';
import { taskSearchPath } from '../../lib/system/task-paths.ts';
import {
  freeSpaceForStartup,
  removeState,
  requireSpaceForRestart,
  startupBallast,
} from './data-directory.ts';

test('startup on a full disk deletes the least useful data first, and no more than necessary', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(64);
  t.after(() => disk.remove());
  const home = disk.directory;
  const store = join(home, 'store.sqlite');
  startupBallast(home).ensure();
  const reserve = join(home, 'start-reserve');
  const cached = join(home, 'cache', 'input');
  mkdirSync(join(home, 'cache'));
  writeFileSync(cached, Buffer.alloc(3 << 20));

  await freeSpaceForStartup(home, store);
  assert.ok(existsSync(cached), 'nothing is deleted while there is enough space');
  disk.fill();
  await freeSpaceForStartup(home, store);
  assert.deepEqual([existsSync(cached), existsSync(reserve)], [false, true]);
  disk.fill();
  await freeSpaceForStartup(home, store);
  assert.equal(existsSync(reserve), false);
});

test('a restart on a full disk uses the ballast, and is rejected without it', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(64);
  t.after(() => disk.remove());
  startupBallast(disk.directory).ensure();
  disk.fill();
  await requireSpaceForRestart(disk.directory);
  disk.fill();
  await assert.rejects(requireSpaceForRestart(disk.directory), { code: 'STORAGE_FULL' });
});

test('finished attempts are deleted only from the disk that is full', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const full = createSmallDisk(64);
  const other = createSmallDisk(64);
  t.after(() => full.remove());
  t.after(() => other.remove());
  const home = join(other.directory, 'home');
  const outputs = [full, other].map(({ directory }) =>
    join(directory, 'attempts', 'ended', 'output'),
  );
  for (const output of outputs) {
    mkdirSync(dirname(output), { recursive: true });
    writeFileSync(output, Buffer.alloc(3 << 20));
  }
  full.fill();
  const attempts = [full, other].map(({ directory }) => join(directory, 'attempts'));
  await freeSpaceForStartup(home, join(home, 'store.sqlite'), attempts);
  assert.deepEqual(outputs.map(existsSync), [false, true]);
});

test('cached trees are deleted from a full disk only if no attempt is running', {
  skip: smallDiskSkipReason,
}, async (t) => {
  const disk = createSmallDisk(64);
  t.after(() => disk.remove());
  const attempts = join(disk.directory, 'attempts');
  for (const path of ['accounts/a/trees', 'active/a.1'])
    mkdirSync(join(attempts, path), { recursive: true });
  for (const isKept of [true, false]) {
    disk.fill();
    await freeSpaceForStartup(disk.directory, join(disk.directory, 'store.sqlite'), [attempts]);
    assert.equal(existsSync(join(attempts, 'accounts')), isKept);
    rmSync(join(attempts, 'active'), { recursive: true, force: true });
  }
});

test('the data directory can be deleted although an overlay is still mounted', {
  skip: smallDiskSkipReason,
}, async () => {
  const home = mkdtempSync(join(tmpdir(), 'muster home-'));
  const [work = '', ...layers] = ['attempts/active/a.1/work', 'upper', 'lower'].map((path) =>
    join(home, path),
  );
  for (const path of [work, ...layers]) mkdirSync(path, { recursive: true });
  mountOverlay(work, `lowerdir=${layers.join(':')}`);
  await removeState(home);
  assert.equal(existsSync(home), false);
});

test('the task PATH omits directories that tasks cannot access', {
  skip: process.getuid?.() === 0 ? false : 'separate task uids require root',
}, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-path-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const closed = join(directory, 'ann', 'bin');
  mkdirSync(closed, { recursive: true });
  assert.equal(await taskSearchPath(`${closed}:/usr/bin:/none:/usr/bin:/bin`), '/usr/bin:/bin');
  assert.equal(await taskSearchPath(closed), await taskSearchPath(undefined));
});
