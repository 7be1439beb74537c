/** Tests `muster uninstall` on a controller and a worker. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { access, link, mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { after, before, test } from 'node:test';
import { musterCommand } from '../../../tests/support/muster-program.ts';
import { until } from '../../../tests/support/until.ts';
import { runCli } from '../testing.ts';

let directory = '';
let bin = '';
const address = (last: number) => `127.22.${process.pid % 256}.${last}`;
const homeOf = (name: string) => join(directory, name);

async function on(name: string, line: string, env: Readonly<Record<string, string>> = {}) {
  const PATH = `${bin}:${process.env['PATH']}`;
  const options = { home: homeOf(name), env: { PATH, ...env } };
  const [file, ...entry] = musterCommand;
  if (entry.length > 0) return runCli(line.split(' '), options);
  // A single-file executable deletes itself, so use a hard link instead of the shared file.
  const executable = join(bin, 'muster');
  if (!existsSync(executable)) await link(file, executable);
  return runCli(line.split(' '), { ...options, program: [executable] });
}

async function expect(name: string, line: string, env = {}): Promise<string> {
  const { code, stdout, stderr } = await on(name, line, env);
  assert.equal(code, 0, stderr);
  return stdout.trim();
}

before(async () => {
  directory = await mkdtemp(join(tmpdir(), 'cli-uninstall-'));
  bin = join(directory, 'bin');
  await mkdir(bin);
  if (musterCommand.length > 1) await symlink(resolve('muster'), join(bin, 'muster'));
  await expect('first', `up --detach --name first --bind ${address(1)}`);
  const code = await expect('first', 'nodes invite --quiet');
  await expect('second', `join ${code} --detach --name second --bind ${address(2)}`);
});

after(async () => {
  for (const name of ['first', 'second']) await on(name, 'down --kill-tasks');
  await rm(directory, { recursive: true, force: true });
});

test('uninstall rejects a controller with other nodes and a node with running tasks', async () => {
  const needed = await on('first', 'uninstall --yes');
  assert.equal(needed.code, 1);
  assert.match(needed.stderr, /depend on this controller\n.*\n.*second/);

  const id = await expect('first', 'run --detach --on second -- sleep 1000');
  const state = () => expect('first', `tasks show ${id} --format json`).then(JSON.parse);
  await until('the task is running', async () => (await state()).state === 'running');
  const busy = await on('second', 'uninstall --data --yes');
  assert.equal(busy.code, 1);
  assert.ok(busy.stderr.includes(id), busy.stderr);

  const unconfirmed = await on('second', 'uninstall --data --force');
  assert.equal(unconfirmed.code, 2);
  assert.match(unconfirmed.stderr, /pass --yes/);
  await access(join(bin, 'muster'));
  assert.equal((await state()).state, 'running');
});

test('uninstall does not leave the tasks of a stopped node running', async () => {
  await expect('second', 'down');
  const { stderr } = await on('second', 'uninstall --force --yes');
  await expect('second', `up --detach --bind ${address(2)}`);
  assert.match(stderr, /its workloads still run/);
  await expect('second', 'status');
});

test('a forced uninstall leaves the cluster, deletes all data and records the reason on tasks', async () => {
  const { code, stderr } = await on('second', 'uninstall --data --force --yes');
  assert.equal(code, 0, stderr);
  await assert.rejects(access(homeOf('second')), { code: 'ENOENT' });
  await assert.rejects(access(join(bin, 'muster')), { code: 'ENOENT' });
  assert.equal(
    await expect('first', 'nodes list --format json').then((it) => JSON.parse(it).length),
    1,
  );
  const id = await expect('first', 'tasks list --quiet');
  assert.match(await expect('first', `tasks show ${id}`), /1 .* second .* node second was removed/);
});

test('keys and data are kept unless --data is given', async () => {
  const removed = await on('first', 'uninstall --force --yes');
  assert.equal(removed.code, 0, removed.stderr);
  assert.match(removed.stderr, /will be kept:\n.*first \(keys and data/);
  await access(join(homeOf('first'), 'identity'));

  const whileDown = await on('first', 'uninstall --data --yes');
  assert.match(whileDown.stderr, /is the cluster’s controller and is not running/);
  await expect('first', 'uninstall --data --force --yes');
  await assert.rejects(access(homeOf('first')), { code: 'ENOENT' });
});

test('a directory that is not purely a node’s data directory is never deleted', async () => {
  await mkdir(join(homeOf('photos'), 'holidays'), { recursive: true });
  const photos = await on('photos', 'uninstall --data --yes');
  assert.equal(photos.code, 1);
  assert.match(photos.stderr, /contains more than a node’s data/);
  await mkdir(join(homeOf('photos'), 'identity'));
  const withUserHome = await on('photos', 'uninstall --data --yes', {
    HOME: join(homeOf('photos'), 'holidays'),
  });
  assert.match(withUserHome.stderr, /contains more than a node’s data\n.*\n.*holidays/);
  await access(join(homeOf('photos'), 'holidays'));
});
