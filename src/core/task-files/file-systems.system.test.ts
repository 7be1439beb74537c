/** Tests the measurement of file systems with real mounts. */
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { createSmallDisk, smallDiskSkipReason as skip } from '../../../tests/support/small-disk.ts';
import { until } from '../../../tests/support/until.ts';
import { readMounts } from '../../lib/linux/mount-table.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { findProgram } from '../../lib/system/programs.ts';
import { FileSystems } from './file-systems.ts';

function setUp(t: TestContext, inodes = 0) {
  const home = mkdtempSync(join(tmpdir(), 'muster-file-systems-'));
  const disk = createSmallDisk(4, inodes);
  const fileSystems = new FileSystems(home, createSystemClock());
  const cleaners: (() => unknown)[] = [
    () => disk.remove(),
    () => rmSync(home, { recursive: true }),
  ];
  t.after(async () => {
    for (const clean of cleaners) await clean();
  });
  const measure = async (...paths: string[]) =>
    (await fileSystems.measure(paths)).map(({ mount_point: path, usage }) => [path, usage]);
  return { home, disk, measure, cleaners };
}

test('a file system is listed once, if a path or the volumes lead to it', { skip }, async (t) => {
  const { home, disk, measure } = setUp(t);
  disk.fill();
  assert.deepEqual(await measure(join(home, 'data'), '/proc'), []);
  symlinkSync(disk.directory, join(home, 'link'));
  const full = [[disk.directory, 100]];
  assert.deepEqual(await measure(join(home, 'link/films'), join(home, 'link/music')), full);
  symlinkSync(disk.directory, join(home, 'volumes'));
  const [found] = await new FileSystems(home, createSystemClock()).measure([]);
  assert.equal(found?.mount_point, disk.directory);
});

test('a file system without a free inode is full', { skip }, async (t) => {
  const { disk, measure } = setUp(t, 2);
  assert.deepEqual(await measure(disk.directory), [[disk.directory, 0]]);
  mkdirSync(join(disk.directory, 'last'));
  assert.deepEqual(await measure(disk.directory), [[disk.directory, 100]]);
});

test('a pool whose FUSE server hangs is omitted until it responds again', {
  skip: skip || (findProgram('mergerfs') === undefined && 'mergerfs is not installed'),
}, async (t) => {
  const { home, disk, measure, cleaners } = setUp(t);
  const pool = join(home, 'pool');
  mkdirSync(pool);
  const server = spawn('mergerfs', ['-f', disk.directory, pool], { stdio: 'ignore' });
  const exited = once(server, 'exit');
  cleaners.unshift(async () => {
    server.kill('SIGKILL');
    await exited;
    execFileSync('umount', ['--lazy', pool]);
  });
  await until('the pool is mounted', () => readMounts().some((it) => it.mountPoint === pool));
  const listed = async () =>
    (await measure(join(pool, 'films'), disk.directory)).map(([path]) => path);
  server.kill('SIGSTOP');
  await until('the disk is listed', async () => (await listed()).includes(disk.directory));
  assert.ok(!(await listed()).includes(pool));
  server.kill('SIGCONT');
  await until('the pool is listed', async () => (await listed()).includes(pool));
});
