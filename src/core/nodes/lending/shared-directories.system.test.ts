/** Tests the validation of shared host directories on a real file system. */
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmod,
  chown,
  mkdir,
  mkdtemp,
  realpath,
  rename,
  rm,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { openSharedPath } from '../../../execution/mounts/bind-mounts.ts';
import { adminOf, readerOf } from '../../../execution/mounts/share-identity.ts';
import { withShareChange } from './model/share-changes.ts';
import { HostDirectories } from './shared-directories.ts';

let root = '';
let directories = new HostDirectories([]);
const at = (path: string) => join(root, path);

before(async () => {
  root = await realpath(await mkdtemp(join(tmpdir(), 'host-directories-')));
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

async function find(
  source: string,
  shared: readonly string[],
  isForEngine: boolean,
  host = directories,
) {
  const mount = { source, writable: false, create: false };
  return (await host.find(mount, { directories: shared }, isForEngine)).path;
}

test('a symbolic link does not lead from one share into another', async () => {
  await assert.rejects(find(at('models/out'), [at('models'), at('private')], false), {
    details: /leaves its shared directory/,
  });
});

test('only a directory that is shared for writing can be written to or extended', async () => {
  const shares = {
    directories: [at('models'), at('private')],
    writable_directories: [at('models')],
    named_directories: { nfs: at('models') },
  };
  const write = (source: string, create = false) =>
    directories.find({ source, writable: true, create }, shares, false);
  const share = at('models');
  const identity = readerOf(share);
  assert.deepEqual(await write('nfs/file'), { path: at('models/file'), share, identity });
  assert.deepEqual(await write('nfs/current/a/b', true), {
    path: at('models/llama/a/b'),
    share,
    identity,
  });
  await assert.rejects(write('nfs/a/b'), { message: /is missing on its node/ });
  for (const source of [at('private'), 'nfs/out', 'nfs/out/new', 'nfs/new/../../private', 'other'])
    await assert.rejects(write(source, true), { code: 'INVALID_ARGUMENT' }, source);
  await assert.rejects(directories.shareable('/etc', true), { details: /system directories/ });
});

test('a directory is shared by its real path, and secret or system directories are rejected', async () => {
  assert.equal(await directories.shareable(at('link')), at('models'));
  const secret = [at('home'), at('home/keys'), root, '/', '/proc/self', '/run', '/dev/..'];
  for (const path of [...secret, at('models/file'), at('nothing'), 'models']) {
    await assert.rejects(directories.shareable(path), { code: 'INVALID_ARGUMENT' }, path);
  }
});

test('paths cannot escape the shared directories', async () => {
  const shared = [at('models')];
  assert.equal(await find(at('models/current'), shared, true), at('models/llama'));
  const others = [
    'models/out',
    'models/../private',
    'private',
    'models2',
    'link',
    'models/missing',
  ];
  for (const path of others) {
    await assert.rejects(find(at(path), shared, false), { code: 'INVALID_ARGUMENT' }, path);
  }
  await assert.rejects(find(at('models'), [], false), {
    details: 'the machine owner has not shared this directory with tasks',
  });
  // The data directory has since moved into the shared directory.
  for (const path of [at('home/keys'), root]) {
    await assert.rejects(find(path, [root], false), { details: /secret/ }, path);
  }
});

test('a container does not get a directory whose path any user could replace', async () => {
  const scratch = at('scratch');
  const inner = at('scratch/ours/data');
  await mkdir(inner, { recursive: true });
  await chmod(scratch, 0o777);
  await assert.rejects(find(inner, [scratch], true), {
    details: `any user on this machine could replace ${at('scratch/ours')}`,
  });
  // A sandbox with its own uid gets only what it could read anyway.
  const forSandbox = find(inner, [scratch], false);
  if (process.getuid?.() === 0) assert.equal(await forSandbox, inner);
  else await assert.rejects(forSandbox, { code: 'INVALID_ARGUMENT' });
  assert.equal(await find(scratch, [scratch], true), scratch);
  // With the sticky bit, as in /tmp, only an entry's owner can rename it.
  await chmod(scratch, 0o1777);
  assert.equal(await find(inner, [scratch], true), inner);
  if (process.getuid?.() !== 0) return;
  await chown(at('scratch/ours'), 12_345, 12_345);
  await assert.rejects(find(inner, [scratch], true), { code: 'INVALID_ARGUMENT' });
});

test('a container does not get a path below a private directory of a read-only share', async () => {
  await mkdir(at('models/own/notes'), { recursive: true });
  await chmod(at('models/own'), 0o700);
  await assert.rejects(find(at('models/own/notes'), [at('models')], true), {
    details: `${at('models/own')} is not accessible to other users`,
  });
});

test('a directory that tasks cannot enter is rejected', async (context) => {
  if (process.getuid?.() !== 0) return context.skip('tasks run as separate users only under root');
  await chmod(at('private'), 0o700);
  await assert.rejects(directories.shareable(at('private')), {
    suggestion: `share another directory, or run: chmod o+rx ${at('private')}`,
  });
});

/** Mounts a FUSE file system that never responds, and prints a line once it is mounted. */
const hangingMountScript = `import ctypes, os, sys, time
device = os.open("/dev/fuse", os.O_RDWR)
options = b"fd=%d,rootmode=40000,user_id=0,group_id=0" % device
if ctypes.CDLL(None).mount(b"silent", sys.argv[1].encode(), b"fuse", 0, options) == 0:
    print("mounted", flush=True)
    time.sleep(600)`;

test('an unresponsive file system times out without blocking other file I/O', async (context) => {
  await mkdir(at('models/nas'));
  const disk = spawn('python3', ['-c', hangingMountScript, at('models/nas')]);
  const ended = once(disk, 'exit');
  const [output] = await Promise.race([once(disk.stdout, 'data'), ended.then(() => [null])]);
  if (output === null) return context.skip('FUSE cannot be mounted here');
  try {
    const withShortTimeout = new HostDirectories([], { timeoutMs: 100 });
    const lookups = Array.from({ length: 20 }, () => {
      const found = find(at('models/nas'), [at('models')], false, withShortTimeout);
      return assert.rejects(found, { code: 'UNAVAILABLE', message: /is not responding/ });
    });
    await Promise.all(lookups);
    await writeFile(at('file'), 'unrelated data');
  } finally {
    disk.kill();
    await ended;
    // Unmount lazily, because blocked processes may still be using it.
    spawnSync('umount', ['--lazy', at('models/nas')]);
  }
});

test('no link leads out of the path of a project, and a lent machine has no such paths', async () => {
  const data = at('project-data');
  const link = at('project-link');
  const home = at('home');
  await mkdir(data);
  await symlink(data, link);
  const mount = (source: string, writable = false, host = directories) =>
    host.find({ source, writable, create: true, project: 'shop' }, {}, false);
  assert.deepEqual(await mount(data), { path: data, share: data, identity: adminOf(data) });
  await assert.rejects(mount(data, false, new HostDirectories([], { isLent: () => true })), {
    details: /lent/,
  });
  await assert.rejects(mount(link), { details: /symbolic link/ });
  await assert.rejects(mount(home), { details: /stores secrets/ });
  await assert.rejects(mount('/etc/ssl', true), { details: /system directories/ });
});

test('a project does not get a directory that contains the socket of an engine', async (t) => {
  const previous = process.env['DOCKER_HOST'];
  t.after(() => {
    if (previous === undefined) delete process.env['DOCKER_HOST'];
    else process.env['DOCKER_HOST'] = previous;
  });
  await mkdir(at('engine'));
  process.env['DOCKER_HOST'] = `unix://${at('engine/run/socket')}`;
  await assert.rejects(
    directories.find(
      { source: at('engine'), writable: false, create: false, project: 'shop' },
      {},
      false,
    ),
    {
      details: /socket of a container engine/,
    },
  );
});

test('a grantee gets no directory that another account has put in the place of a share', async () => {
  const parent = at('team');
  const share = at('team/results');
  const other = at('team/private');
  for (const path of [share, other]) {
    await mkdir(path, { recursive: true });
    await chown(path, 1234, 1234);
  }
  await chmod(parent, 0o775);
  const create = () => withShareChange({}, { share: { path: share, write: true } }, directories);
  const user = { is_admin: false, grants: [share] };
  const mount = { source: share, writable: true, create: false, user };
  const shares = await create();
  const { identity } = await directories.find(mount, shares, false);
  assert.ok(identity);

  await rename(other, share);
  await assert.rejects(directories.find(mount, shares, false), /has been replaced/);
  await assert.rejects(openSharedPath(share, { identity }), /has been replaced/);
  await directories.find(mount, await create(), false);
  // Only root can replace it now, for example with a copy on a new disk.
  await chmod(parent, 0o755);
  await directories.find(mount, shares, false);
});
