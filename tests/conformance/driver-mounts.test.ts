/** Tests that the exec driver never resolves a mount point through a task's symbolic link. */
import assert from 'node:assert/strict';
import { symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { Driver, Launch } from '../../src/drivers/ports.ts';
import { ExecDriver } from '../../src/drivers/process/exec-driver.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { endSharedWorlds, needsLevel, sharedWorld } from './driver-world.ts';

const silent = () => undefined;
const log = { debug: silent, info: silent, warn: console.warn, error: console.error };
const subject = {
  name: 'exec',
  create: (attemptsDirectory: string): Driver =>
    new ExecDriver({ attemptsDirectory, clock: createSystemClock(), log }),
  supervisorPid: () => Promise.reject(new Error('not needed')),
  daemonCommand: ['false'] as const,
};
const sandboxed = { isolationLevel: 2 };

after(endSharedWorlds);

test('a mount point inside another mount is rejected', async (t) => {
  const world = await sharedWorld(t, subject);
  if (!needsLevel(t, world, 2)) return;
  const plant = ['sh', '-c', 'ln -s ../proc /a/x && ln -s ../../proc /a/y'];
  const { exit } = await world.run(plant, { ...sandboxed, volumes: { '/a': 'a' } });
  assert.equal(exit.exitCode, 0);
  const cases: readonly Partial<Launch>[] = [
    { volumes: { '/a': 'a', '/a/x': 'b' } },
    { volumes: { '/a': 'a' }, mounts: { '/a/x': '/usr' } },
    { volumes: { '/a/x': 'b' }, mounts: { '/a': '/usr' } },
    { volumes: { '/tmp/a': 'a', '/var/tmp/a/y': 'b' } },
    { caches: { '/work/.cache/a': 'a', '/work/.cache/a/x': 'b' } },
  ];
  for (const mounts of cases) {
    const rejection = { code: 'INVALID_ARGUMENT', details: /is inside/ };
    await assert.rejects(world.run(['true'], { ...sandboxed, ...mounts }), rejection);
  }
});

test('the node rejects reserved and ambiguous mount points without the controller', async (t) => {
  const world = await sharedWorld(t, subject);
  if (!needsLevel(t, world, 2)) return;
  const cases: readonly Partial<Launch>[] = [
    { volumes: { '/proc': 'b' } },
    { mounts: { '/x/../proc': '/usr' } },
    { volumes: { '/a\ud800': 'a', '/a\ud801/x': 'b' } },
  ];
  for (const mounts of cases) {
    const run = world.run(['true'], { ...sandboxed, ...mounts });
    await assert.rejects(run, { code: 'INVALID_ARGUMENT' });
  }
});

test('a cache is not mounted through a symbolic link in the work directory', async (t) => {
  const world = await sharedWorld(t, subject);
  if (!needsLevel(t, world, 2)) return;
  const caches = { '/work/.cache/proc': 'c' };
  const { key, directory } = await world.makeDirectory();
  await symlink('..', join(directory, 'work', '.cache'));
  await assert.rejects(world.launchIn(key, directory, ['true'], { ...sandboxed, caches }), {
    code: 'INVALID_ARGUMENT',
    details: /"\/work\/\.cache" is a file or a symbolic link/,
  });
  const siblings = { ...sandboxed, caches, volumes: { '/tmp/a': 'a', '/tmp/ab': 'b' } };
  const { exit } = await world.run(['touch', '.cache/proc/1', '/tmp/a/1', '/tmp/ab/1'], siblings);
  assert.equal(exit.exitCode, 0);
});
