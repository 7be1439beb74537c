/** Tests nested mounts in a sandbox, and that no mount point is resolved through a symbolic link. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { chmod, chown, mkdir, mkdtemp, readdir, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import type { Launch } from '../../src/execution/ports.ts';
import { until } from '../support/until.ts';
import { execDriver } from './driver-exec.ts';
import { checkSharedVolumes, checkWritableShare } from './driver-storage.ts';
import { endSharedWorlds, needsLevel, sharedWorld } from './driver-world.ts';

const sandboxed = { isolationLevel: 'sandbox' as const };

after(endSharedWorlds);

/** Creates a host directory with the subdirectory `sub/point`. */
async function makeShare(t: TestContext): Promise<string> {
  const share = await mkdtemp(join(tmpdir(), 'muster-share-'));
  t.after(() => rm(share, { recursive: true, force: true, maxRetries: 5 }));
  await mkdir(join(share, 'sub', 'point'), { recursive: true });
  for (const path of ['', 'sub', 'sub/point']) await chmod(join(share, path), 0o755);
  return share;
}

test('a mount point can be inside a volume, a cache, a shared directory or /work', async (t) => {
  const world = await sharedWorld(t, execDriver);
  if (!needsLevel(t, world, 'sandbox')) return;
  const share = await makeShare(t);
  // Inner mounts are listed first, so the driver has to order them.
  const volumes = {
    '/a/x/y': 'in-volume',
    '/a': 'outer',
    '/a/share/sub/point': 'in-share',
    '/work/data': 'in-work',
    '/work/.cache/c/x': 'in-cache',
  };
  const nested = { volumes, mounts: { '/a/share': share }, caches: { '/work/.cache/c': 'c' } };
  const write = 'for path; do echo "$path" >"$path/name"; done; ! touch /a/share/sub/new';
  const paths = Object.keys(volumes);
  const { exit, stderr } = await world.run(['sh', '-ec', write, 'sh', ...paths], {
    ...sandboxed,
    ...nested,
  });
  assert.equal(exit.exitCode, 0, stderr);
  const separate = Object.fromEntries(Object.values(volumes).map((name, at) => [`/v${at}`, name]));
  const { stdout } = await world.run(['sh', '-c', 'cat /v?/name'], {
    ...sandboxed,
    volumes: separate,
  });
  assert.deepEqual(stdout.trimEnd().split('\n'), paths);
});

test('a link that an earlier task left cannot move a mount over /proc or onto the host', async (t) => {
  const world = await sharedWorld(t, execDriver);
  if (!needsLevel(t, world, 'sandbox')) return;
  const share = await makeShare(t);
  await chmod(share, 0o777);
  // While bwrap mounts, the host's root directory is at /oldroot.
  const plant = `ln -s ../proc proc; ln -s /oldroot${share} host; mkdir deep; ln -s ../../proc deep/proc
    mkdir closed; ln -s ../../proc closed/proc; chmod 0 closed; touch file`;
  const inCache = { caches: { '/work/.cache/p': 'planted' } };
  const inVolume = { volumes: { '/a': 'planted' } };
  for (const [outer, mounts] of [
    ['/a', inVolume],
    ['/work/.cache/p', inCache],
  ] as const) {
    const planted = await world.run(['sh', '-ec', plant], {
      ...sandboxed,
      ...mounts,
      workdir: outer,
    });
    assert.equal(planted.exit.exitCode, 0, planted.stderr);
    for (const path of ['proc', 'proc/sys', 'host/new', 'deep/proc', 'closed/proc', 'file/x']) {
      const launch: Partial<Launch> = {
        ...sandboxed,
        ...mounts,
        mounts: { [`${outer}/${path}`]: '/usr' },
      };
      await assert.rejects(world.run(['true'], launch), {
        code: 'INVALID_ARGUMENT',
        details: /is a file or a symbolic link|is not accessible/,
      });
    }
    await world.run(['chmod', '700', `${outer}/closed`], { ...sandboxed, ...mounts });
  }
  assert.deepEqual(await readdir(share), ['sub']);
});

/** Alternates between a directory and a link at `point`, in the working directory. */
const swapLink =
  'echo swapping; while :; do mv point real; ln -s /proc point; rm point; mv real point; done';

test('a running task cannot race the mount points in its volume or cache', async (t) => {
  const world = await sharedWorld(t, execDriver);
  if (!needsLevel(t, world, 'sandbox')) return;
  const script = `mkdir /a/point .cache/r/point; (cd /a; ${swapLink}) & cd .cache/r; ${swapLink}`;
  const caches = { '/work/.cache/r': 'raced' };
  const racer = await world.launch(['sh', '-c', script], {
    ...sandboxed,
    volumes: { '/a': 'raced' },
    caches,
  });
  await until(
    'the task swaps links',
    async () => (await racer.stdout()) === 'swapping\nswapping\n',
  );
  const inVolume = world.run(['true'], {
    ...sandboxed,
    volumes: { '/a': 'raced', '/a/point': 'inner' },
  });
  await assert.rejects(inVolume, { message: /a mount conflicts with one of attempt/ });
  // A concurrent attempt gets its own copy of the cache, which may have caught the link.
  const inCache = { ...sandboxed, caches, volumes: { '/work/.cache/r/point': 'inner' } };
  await world
    .run(['sh', '-c', 'for i in $(seq 200); do test ! -L .cache/r/point || exit; done'], inCache)
    .then(
      ({ exit }) => assert.equal(exit.exitCode, 0),
      (error: unknown) => assert.match(String(error), /invalid mount point/),
    );
  await world.driver.signal(racer.key, 'SIGKILL');
  await racer.exited;
});

test('a mount point in a shared directory is rejected if another user could race it', async (t) => {
  const world = await sharedWorld(t, execDriver);
  if (!needsLevel(t, world, 'sandbox')) return;
  const share = await makeShare(t);
  const sub = join(share, 'sub');
  const mountAt = (path: string) =>
    world.run(['true'], {
      ...sandboxed,
      mounts: { '/s': share },
      volumes: { [`/s/${path}`]: 'inner' },
    });
  await symlink('../proc', join(share, 'link'));
  for (const path of ['link', 'link/sys', 'missing'])
    await assert.rejects(mountAt(path), { details: /is missing, or is a file or a symbolic link/ });
  const replaceable = { details: /another user of the node could replace/ };
  for (const path of [share, sub]) {
    await chmod(path, 0o775);
    await assert.rejects(mountAt('sub/point'), replaceable);
    await chmod(path, 0o755);
  }
  if (process.getuid?.() === 0) {
    await chown(sub, 12_345, 12_345);
    await assert.rejects(mountAt('sub/point'), replaceable);
  }
  await chmod(sub, 0o777);
  const racer = spawn('sh', ['-c', swapLink], { cwd: sub, stdio: 'ignore' });
  try {
    for (let round = 0; round < 20; round++)
      await assert.rejects(mountAt('sub/point'), { code: 'INVALID_ARGUMENT' });
  } finally {
    racer.kill('SIGKILL');
  }
});

test('the node rejects reserved and ambiguous mount points without the controller', async (t) => {
  const world = await sharedWorld(t, execDriver);
  if (!needsLevel(t, world, 'sandbox')) return;
  const cases: readonly Partial<Launch>[] = [
    { volumes: { '/proc': 'b' } },
    { volumes: { '/work': 'b' } },
    { mounts: { '/x/../proc': '/usr' } },
    { volumes: { '/a\ud800': 'a', '/a\ud801/x': 'b' } },
    { volumes: { '/tmp/a': 'a', '/var/tmp/a/y': 'b' } },
  ];
  for (const mounts of cases) {
    const run = world.run(['true'], { ...sandboxed, ...mounts });
    await assert.rejects(run, { code: 'INVALID_ARGUMENT' });
  }
});

test('a cache is not mounted through a symbolic link in the work directory', async (t) => {
  const world = await sharedWorld(t, execDriver);
  if (!needsLevel(t, world, 'sandbox')) return;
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

test('sandboxes share a volume, and mount subpaths, seeds and files', async (t) => {
  const world = await sharedWorld(t, execDriver);
  if (needsLevel(t, world, 'sandbox')) await checkSharedVolumes(world, sandboxed);
});

for (const fileSystem of ['local', 'FUSE'] as const) {
  test(`a sandbox writes to a ${fileSystem} share as its owner, and cannot leave setuid files`, async (t) => {
    const world = await sharedWorld(t, execDriver);
    if (needsLevel(t, world, 'sandbox'))
      await checkWritableShare(t, world, sandboxed, { fileSystem });
  });
}
