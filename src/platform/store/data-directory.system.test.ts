/** Tests disk cleanup at startup and the PATH given to tasks. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { createSmallDisk, smallDiskSkipReason } from '../../../tests/support/small-disk.ts';
import { taskSearchPath } from '../../lib/system/task-paths.ts';
import { freeSpaceForStartup, startupBallast } from './data-directory.ts';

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
