/** Tests for the host paths and the /etc that a sandbox sees. */
import assert from 'node:assert/strict';
import {
  chmod,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  readlink,
  rm,
  stat,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { copyPublicConfig, prepareSystemView, visibleInOpt } from './system-view.ts';

async function makeDirectory(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'muster-view-'));
  t.after(() => rm(directory, { recursive: true }));
  return directory;
}

test('programs and libraries are visible, and home directories and secrets are not', async (t) => {
  const etcDirectory = join(await makeDirectory(t), 'etc');
  const view = await prepareSystemView(etcDirectory);
  assert.ok(view.directories.includes('/usr'));
  assert.ok(!view.directories.includes('/opt'));
  const shown = [
    ...view.directories,
    ...view.links.map(({ path }) => path),
    ...view.etc,
    ...view.etcForNetwork,
  ];
  assert.deepEqual(
    shown.filter((path) =>
      /^\/(home|root|var|run|srv|mnt|sys(?!\/devices\/system$)|proc|tmp)|shadow|sudoers|ssh/.test(
        path,
      ),
    ),
    [],
  );
  const names = await readdir(etcDirectory);
  assert.ok(!names.some((name) => /shadow|sudoers|ssh|hostname|fstab|crypttab/.test(name)));
  assert.match(await readFile(join(etcDirectory, 'passwd'), 'utf8'), /^muster:x:1000:1000:/m);
});

test('each mounted part of /etc has a mount point', async (t) => {
  const etcDirectory = join(await makeDirectory(t), 'etc');
  const { etc, etcForNetwork } = await prepareSystemView(etcDirectory);
  for (const path of [...etc, ...etcForNetwork]) {
    const [own, host] = await Promise.all([stat(path.replace('/etc', etcDirectory)), stat(path)]);
    assert.equal(own.isDirectory(), host.isDirectory(), path);
  }
});

test('a second preparation writes nothing', async (t) => {
  const etcDirectory = join(await makeDirectory(t), 'etc');
  const first = await prepareSystemView(etcDirectory);
  const before = await stat(join(etcDirectory, 'passwd'));
  assert.deepEqual(await prepareSystemView(etcDirectory), first);
  assert.equal((await stat(join(etcDirectory, 'passwd'))).mtimeMs, before.mtimeMs);
});

test('configuration is copied with its links, omitting files that are not world-readable', async (t) => {
  const directory = await makeDirectory(t);
  const source = join(directory, 'source');
  await mkdir(join(source, 'deep'), { recursive: true });
  await writeFile(join(source, 'deep', 'open'), 'text');
  await writeFile(join(source, 'secret'), 'text', { mode: 0o640 });
  await chmod(join(source, 'secret'), 0o640);
  await symlink('deep/open', join(source, 'link'));
  const target = join(directory, 'target');
  await copyPublicConfig(source, target);
  assert.equal(await readFile(join(target, 'deep', 'open'), 'utf8'), 'text');
  assert.equal(await readlink(join(target, 'link')), 'deep/open');
  assert.deepEqual((await readdir(target)).sort(), ['deep', 'link']);
  await writeFile(join(source, 'deep', 'open'), 'new');
  await copyPublicConfig(source, target);
  assert.equal(await readFile(join(target, 'deep', 'open'), 'utf8'), 'new');
});

test('of /opt, only toolchains and the directories that the owner lists are visible', () => {
  const names = ['stacks', 'rocm-6.1.0', 'miniconda3', 'jupyterhub', 'tool', 'other'];
  const visible = ['/opt/rocm-6.1.0', '/opt/miniconda3', '/opt/tool', '/opt/other'];
  assert.deepEqual(visibleInOpt(names, ['tool', '/opt/other', '../root']), visible);
});
