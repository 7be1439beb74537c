import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmod, chown, mkdir, mkdtemp, realpath, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { HostDirectories } from './shared-directories.ts';

let root = '';
let directories = new HostDirectories([]);
const at = (path: string) => join(root, path);

before(async () => {
  root = await realpath(await mkdtemp(join(tmpdir(), 'host-folders-')));
  await chmod(root, 0o755);
  for (const path of ['models/llama', 'private', 'home/keys']) {
    await mkdir(at(path), { recursive: true });
  }
  await writeFile(at('models/file'), '');
  await symlink(at('private'), at('models/out'));
  await symlink(at('models/llama'), at('models/current'));
  await symlink(at('models'), at('link'));
  directories = new HostDirectories([at('home')]);
});
after(async () => await rm(root, { recursive: true, force: true }));

test('a folder is shared under its true path, and only where nothing secret is', async () => {
  assert.equal(await directories.shareable(at('link')), at('models'));
  const secret = [at('home'), at('home/keys'), root, '/', '/proc/self', '/run', '/dev/..'];
  for (const path of [...secret, at('models/file'), at('nothing'), 'models']) {
    await assert.rejects(directories.shareable(path), { code: 'INVALID_ARGUMENT' }, path);
  }
});

test('no path leads out of what is shared', async () => {
  const shared = [at('models')];
  assert.equal(await directories.find(at('models/current'), shared, true), at('models/llama'));
  const others = ['models/out', 'models/../private', 'private', 'models2', 'link', 'models/file'];
  for (const path of others) {
    await assert.rejects(
      directories.find(at(path), shared, false),
      { code: 'INVALID_ARGUMENT' },
      path,
    );
  }
  await assert.rejects(directories.find(at('models'), [], false), {
    details: 'its owner does not share it with tasks',
  });
  // Muster has moved there since.
  for (const path of [at('home/keys'), root]) {
    await assert.rejects(directories.find(path, [root], false), { details: /secret/ }, path);
  }
});

test('an engine is shown no folder that a task could move away meanwhile', async () => {
  const scratch = at('scratch');
  const inner = at('scratch/ours/data');
  await mkdir(inner, { recursive: true });
  await chmod(scratch, 0o777);
  await assert.rejects(directories.find(inner, [scratch], true), {
    details: `anybody on this machine could put something else at ${at('scratch/ours')}`,
  });
  // Who runs without rights of its own is shown what it could read anyway.
  assert.equal(await directories.find(inner, [scratch], false), inner);
  assert.equal(await directories.find(scratch, [scratch], true), scratch);
  // As in /tmp: only who has made something may move it.
  await chmod(scratch, 0o1777);
  assert.equal(await directories.find(inner, [scratch], true), inner);
  if (process.getuid?.() !== 0) return;
  await chown(at('scratch/ours'), 12_345, 12_345);
  await assert.rejects(directories.find(inner, [scratch], true), { code: 'INVALID_ARGUMENT' });
});

test('what tasks could not enter is not shared in vain', async (context) => {
  if (process.getuid?.() !== 0) return context.skip('only root gives tasks accounts of their own');
  await chmod(at('private'), 0o700);
  await assert.rejects(directories.shareable(at('private')), {
    suggestion: `share a folder elsewhere, or let everybody in: chmod o+rx ${at('private')}`,
  });
});

/** Mounts a file system that never says anything, and says when that is done. */
const silentDisk = `import ctypes, os, sys, time
device = os.open("/dev/fuse", os.O_RDWR)
options = b"fd=%d,rootmode=40000,user_id=0,group_id=0" % device
if ctypes.CDLL(None).mount(b"silent", sys.argv[1].encode(), b"fuse", 0, options) == 0:
    print("it is there", flush=True)
    time.sleep(600)`;

test('a disk that has fallen silent keeps nobody waiting, nor the files of others', async (context) => {
  await mkdir(at('models/nas'));
  const disk = spawn('python3', ['-c', silentDisk, at('models/nas')]);
  const ended = once(disk, 'exit');
  const [said] = await Promise.race([once(disk.stdout, 'data'), ended.then(() => [null])]);
  if (said === null) return context.skip('no file system can be mounted here');
  try {
    const impatient = new HostDirectories([], 100);
    const asked = Array.from({ length: 20 }, () => {
      const found = impatient.find(at('models/nas'), [at('models')], false);
      return assert.rejects(found, { code: 'UNAVAILABLE', message: /does not answer/ });
    });
    await Promise.all(asked);
    await writeFile(at('file'), 'of somebody else');
  } finally {
    disk.kill();
    await ended;
    // Those who have asked it may not have heard of its end yet.
    spawnSync('umount', ['--lazy', at('models/nas')]);
  }
});
