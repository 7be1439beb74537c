/** Checks of volumes, shared directories and files that every driver must pass. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { chmod, mkdir, mkdtemp, readFile, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { TestContext } from 'node:test';
import { uploadsDirectory } from '../../src/domain/tasks/mount-points.ts';
import { adminOf } from '../../src/execution/mounts/share-identity.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { until } from '../support/until.ts';
import type { DriverWorld } from './driver-world.ts';

const isRoot = process.getuid?.() === 0;

/** @param isStaged Whether the driver can use a mount stage. */
export async function checkSharedVolumes(
  world: DriverWorld,
  base: Partial<Launch>,
  isStaged = isRoot,
): Promise<void> {
  const { key, directory } = await world.makeDirectory();
  const uploads = { 'file-0': 'setting\n', 'seed-0/sub/seeded': 'seed\n' };
  for (const [path, content] of Object.entries(uploads)) {
    const file = join(directory, 'work', uploadsDirectory, path);
    await mkdir(dirname(file), { recursive: true });
    await writeFile(file, content);
  }
  const script = `cat /app/app.conf /a/sub/seeded; ls -A /work; ! echo x 2>/dev/null >/app/app.conf
    umask 077; echo first >/a/sub/first; ln -s /etc /a/link; echo ready
    until [ -e /a/sub/second ]; do sleep 0.05; done; echo more >>/a/sub/second; cat /a/sub/second`;
  const first = await world.launchIn(key, directory, ['sh', '-ec', script], {
    ...base,
    volumes: { '/a': 'together' },
    mountOptions: { '/a': { seed: 'seed-0' } },
    files: ['/app/app.conf'],
  });
  await until('the first attempt is ready', async () => {
    assert.equal(await first.stderr(), '');
    return (await first.stdout()).endsWith('ready\n');
  });
  const withSubpath = (subpath: string) => ({
    ...base,
    volumes: { '/sub': 'together', '/all': 'together' },
    mountOptions: { '/sub': { subpath }, '/all': { readOnly: true } },
  });
  if (isStaged) {
    await assert.rejects(world.run(['true'], withSubpath('link')), /cannot mount the subpath/);
    const writer = 'cat /sub/first; ! touch /all/x; echo second >/sub/new; mv /sub/new /sub/second';
    const second = await world.run(['sh', '-ec', writer], withSubpath('sub'));
    assert.deepEqual([second.stdout, second.exit.exitCode], ['first\n', 0], second.stderr);
  } else {
    await assert.rejects(world.run(['true'], withSubpath('sub')), /a mount conflicts/);
    const writer = 'echo second >/a/new; mv /a/new /a/sub/second';
    await world.run(['sh', '-ec', writer], { ...base, volumes: { '/a': 'together' } });
  }
  assert.equal((await first.exited).exitCode, 0, await first.stderr());
  assert.equal(await first.stdout(), 'setting\nseed\nready\nsecond\nmore\n');
  const created = await world.run(
    ['sh', '-ec', 'touch /sub/x; ls /all/new/deep'],
    withSubpath('new/deep'),
  );
  assert.equal(created.stdout, 'x\n', created.stderr);
}

/** @param options.createdUid The expected owner of new files, if it is not the directory's owner. */
export async function checkWritableShare(
  t: TestContext,
  world: DriverWorld,
  base: Partial<Launch>,
  options: { readonly fileSystem: 'local' | 'FUSE'; readonly createdUid?: number },
): Promise<void> {
  const isFuse = options.fileSystem === 'FUSE';
  if (isFuse && (!isRoot || spawnSync('bindfs', ['--version']).error))
    return t.skip('needs root and bindfs');
  const root = await mkdtemp(join(tmpdir(), 'muster-share-'));
  const disk = join(root, 'disk');
  const mounted = join(root, 'mounted');
  t.after(() => {
    spawnSync('umount', ['--lazy', mounted]);
    execFileSync('rm', ['-rf', root]);
  });
  await chmod(root, 0o755);
  for (const path of [disk, mounted]) await mkdir(path, 0o700);
  await writeFile(join(disk, 'private'), 'private\n', { mode: 0o600 });
  await symlink('/etc', join(disk, 'link'));
  const owner = isRoot ? 12_345 : (await stat(disk)).uid;
  if (isRoot) execFileSync('chown', ['-hR', `${owner}:23456`, disk]);
  if (isFuse) execFileSync('bindfs', [disk, mounted]);
  const share = isFuse ? mounted : disk;
  const identity = adminOf(share);
  const write = { writable: true, share, identity, writers: 'single' };
  const run = (script: string, mounts: Record<string, string>, mount: object = write) => {
    const mountOptions = Object.fromEntries(Object.keys(mounts).map((target) => [target, mount]));
    return world.run(['sh', '-ec', script], { ...base, mounts, mountOptions });
  };

  const script = `cd /s; cat private; mkdir -m 700 made; echo 1 >made/file; cp /bin/sh shell
    for mode in 4755 2755 u+s; do chmod $mode shell 2>/dev/null && echo $mode; done; chmod 755 shell`;
  const first = await run(script, { '/s': share });
  assert.deepEqual([first.stdout, first.exit.exitCode], ['private\n', 0], first.stderr);
  const created = await stat(join(disk, 'made', 'file'));
  assert.equal(created.uid, options.createdUid ?? owner);
  assert.equal(String(execFileSync('find', [disk, '-perm', '/6000'])), '');

  const parts = { '/file': join(share, 'made', 'file'), '/new': join(share, 'a', 'b') };
  const second = await run('echo 2 >>/file; touch /new/c', parts, { ...write, create: true });
  assert.equal(second.exit.exitCode, 0, second.stderr);
  assert.equal(await readFile(join(disk, 'made', 'file'), 'utf8'), '1\n2\n');
  assert.equal((await stat(join(disk, 'a', 'b'))).uid, owner);

  const reader = await run('cat /s/private; ! touch /s/x', { '/s': share }, { share, identity });
  assert.deepEqual([reader.stdout, reader.exit.exitCode], ['private\n', 0], reader.stderr);
  for (const path of ['link', 'link/new'])
    await assert.rejects(
      run('true', { '/s': join(share, path) }, { ...write, create: true }),
      /cannot mount/,
    );
}
