import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { chmod, chown, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { ExecDriver, type ExecDriverOptions } from '../../src/drivers/process/exec-driver.ts';
import { claimUidRange } from '../../src/drivers/process/host.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { until } from '../support/until.ts';
import { DriverWorld, pidsWith, uniqueSeconds } from './driver-world.ts';

/** What the exec driver makes of different machines and owners. */

const needsRoot = process.getuid?.() === 0 ? false : 'own uids need root';
const silent = () => undefined;
const log = { debug: silent, info: silent, warn: console.warn, error: console.error };

async function makeDirectory(t: TestContext, parent = tmpdir()): Promise<string> {
  const directory = await mkdtemp(join(parent, 'muster-host-'));
  await chmod(directory, 0o711);
  t.after(() => rm(directory, { recursive: true, force: true, maxRetries: 5 }));
  return directory;
}

async function startedWorld(
  t: TestContext,
  attemptsDirectory: string,
  options: Partial<ExecDriverOptions> = {},
): Promise<DriverWorld> {
  const clock = createSystemClock();
  const driver = new ExecDriver({ attemptsDirectory, clock, log, ...options });
  const world = new DriverWorld(attemptsDirectory, driver);
  await world.start();
  t.after(() => driver.stop());
  return world;
}

/** A folder with links to those of the machine's programs. */
async function directoryOf(t: TestContext, programs: readonly string[]): Promise<string> {
  const directory = await makeDirectory(t);
  for (const program of programs) await symlink(`/usr/bin/${program}`, join(directory, program));
  return directory;
}

test('without bubblewrap there is no sandbox, and the note says what to install', async (t) => {
  const programs = await directoryOf(t, ['sh', 'env', 'mkfifo', 'setsid', 'setpriv', 'unshare']);
  const world = await startedWorld(t, await makeDirectory(t), { programDirectories: [programs] });
  assert.deepEqual(world.capabilities?.isolationLevels, [0, 1]);
  assert.match(
    world.capabilities?.notes.join() ?? '',
    /bubblewrap is not installed; apt install bubblewrap/,
  );
  await assert.rejects(world.launch(['true'], { isolationLevel: 2 }), { code: 'UNSATISFIABLE' });
});

test('a sandbox that does not work is not declared, with its complaint', async (t) => {
  const programs = await directoryOf(t, ['sh', 'env', 'mkfifo', 'setsid', 'setpriv', 'unshare']);
  await writeFile(
    join(programs, 'bwrap'),
    '#!/bin/sh\necho "bwrap: no user namespaces" >&2; exit 1\n',
  );
  await chmod(join(programs, 'bwrap'), 0o755);
  const world = await startedWorld(t, await makeDirectory(t), { programDirectories: [programs] });
  assert.deepEqual(world.capabilities?.isolationLevels, [0, 1]);
  assert.match(world.capabilities?.notes.join() ?? '', /does not work here: .*no user namespaces/);
});

test('a sandbox that does not isolate is not declared', async (t) => {
  const programs = await directoryOf(t, ['sh', 'env', 'mkfifo', 'setsid', 'setpriv', 'unshare']);
  const fake = '#!/bin/sh\nwhile [ "$1" != -- ]; do shift; done; shift; exec "$@"\n';
  await writeFile(join(programs, 'bwrap'), fake);
  await chmod(join(programs, 'bwrap'), 0o755);
  const world = await startedWorld(t, await makeDirectory(t), { programDirectories: [programs] });
  assert.deepEqual(world.capabilities?.isolationLevels, [0, 1]);
  assert.match(world.capabilities?.notes.join() ?? '', /isolation check failed/);
});

test('without a shell there is no level at all, and the driver starts all the same', async (t) => {
  const world = await startedWorld(t, await makeDirectory(t), { programDirectories: ['/nowhere'] });
  assert.deepEqual(world.capabilities?.isolationLevels, []);
  assert.match(world.capabilities?.notes.join() ?? '', /sh is not installed/);
  await assert.rejects(world.launch(['true']), { code: 'UNSATISFIABLE' });
});

test('an owner can switch levels off', async (t) => {
  const world = await startedWorld(t, await makeDirectory(t), { levelMax: 0 });
  assert.deepEqual(world.capabilities?.isolationLevels, [0]);
  assert.equal((await world.run(['true'])).exit.exitCode, 0);
});

test('attempts below a folder that is closed to others run nevertheless', {
  skip: needsRoot,
}, async (t) => {
  const closed = await makeDirectory(t);
  await chmod(closed, 0o700);
  const world = await startedWorld(t, join(closed, 'attempts'));
  assert.deepEqual(world.capabilities?.isolationLevels, [0, 1, 2]);
  for (const isolationLevel of [0, 1, 2]) {
    const { exit, stdout, directory } = await world.run(['sh', '-c', 'pwd; echo x >file'], {
      isolationLevel,
    });
    assert.equal(exit.exitCode, 0);
    assert.match(stdout, /work\n$/);
    assert.equal(await readFile(join(directory, 'work', 'file'), 'utf8'), 'x\n');
  }
  const peek = ['sh', '-c', `ls '${closed}'`];
  assert.equal((await world.run(peek)).stdout, '');
});

test('a folder inside the shown system stays hidden', { skip: needsRoot }, async (t) => {
  await mkdir('/opt', { recursive: true });
  const shown = await makeDirectory(t, '/opt');
  await chmod(shown, 0o755);
  await writeFile(join(shown, 'open'), 'text');
  const home = await makeDirectory(t, '/opt');
  const world = await startedWorld(t, join(home, 'attempts'), { hiddenDirectories: [home] });
  const { stdout } = await world.run(['find', shown, home], { isolationLevel: 2 });
  assert.equal(stdout, `${shown}\n${shown}/open\n${home}\n`);
});

test('a strict umask of the daemon is no obstacle', { skip: needsRoot }, async (t) => {
  const before = process.umask(0o077);
  t.after(() => process.umask(before));
  const world = await startedWorld(t, await makeDirectory(t));
  await chmod(world.root, 0o711);
  assert.deepEqual(world.capabilities?.isolationLevels, [0, 1, 2]);
});

test('attempts behind a link into a closed folder run nevertheless', {
  skip: needsRoot,
}, async (t) => {
  const closed = await makeDirectory(t);
  await chmod(closed, 0o700);
  await mkdir(join(closed, 'real'));
  const link = join(await makeDirectory(t), 'attempts');
  await symlink(join(closed, 'real'), link);
  const world = await startedWorld(t, link);
  assert.deepEqual(world.capabilities?.isolationLevels, [0, 1, 2]);
});

test('the uids are where the owner wants them', { skip: needsRoot }, async (t) => {
  const uidBase = 2_147_400_000;
  const world = await startedWorld(t, await makeDirectory(t), { uidBase });
  const uid = Number((await world.run(['id', '-u'])).stdout);
  assert.ok(uid >= uidBase && uid < uidBase + 4096, `${uid}`);
});

test('what attempts left while no daemon saw their end is deleted by the next one', {
  skip: needsRoot,
}, async (t) => {
  const uidBase = 2_147_410_000;
  const left = await makeDirectory(t);
  await writeFile(join(left, 'file'), '');
  for (const path of [join(left, 'file'), left]) await chown(path, uidBase + 2050, uidBase + 2050);
  await startedWorld(t, await makeDirectory(t), { uidBase });
  await until('it is gone', async () => !existsSync(left));
});

test('daemons of one machine do not share uids', { skip: needsRoot }, async (t) => {
  const claims = await makeDirectory(t);
  const one = await makeDirectory(t);
  const two = await makeDirectory(t);
  const base = await claimUidRange(one, claims);
  assert.equal(await claimUidRange(one, claims), base);
  // As if the second folder had been chosen the same range.
  const wanted = await claimUidRange(two, claims);
  await writeFile(join(claims, String(wanted)), one);
  const other = await claimUidRange(two, claims);
  assert.notEqual(other, wanted);
  await rm(one, { recursive: true });
  assert.equal(await claimUidRange(two, claims), wanted);
});

test('an attempt of another boot of the machine was interrupted by that', async (t) => {
  const root = await makeDirectory(t);
  const first = await startedWorld(t, root);
  const { key, directory, exited } = await first.launch(['sleep', '30']);
  await first.driver.signal(key, 'SIGKILL');
  await exited;
  await first.driver.stop();
  await asIfOfAnotherBoot(directory);
  await rm(join(directory, 'runner', 'status'), { force: true });
  const second = await startedWorld(t, root);
  assert.equal(await second.driver.adopt(key, directory), 'running');
  const exit = await second.attempt(key, directory).exited;
  assert.deepEqual([exit.reason, exit.interrupted], ['the machine was restarted', true]);
});

test('what an attempt makes of the shutdown of its machine is not its result', async (t) => {
  const root = await makeDirectory(t);
  const first = await startedWorld(t, root);
  const seconds = uniqueSeconds();
  const script = `trap 'exit 0' TERM; echo ready; sleep ${seconds} & wait`;
  const { key, directory, stdout } = await first.launch(['sh', '-c', script]);
  await until('it is ready', async () => (await stdout().catch(() => '')) !== '');
  await first.driver.stop();
  // In this order, as the runner hears it while it waits for the attempt.
  const runner = Number.parseInt(await readFile(join(directory, 'runner', 'claim'), 'utf8'), 10);
  process.kill(runner, 'SIGTERM');
  for (const pid of await pidsWith(seconds)) process.kill(pid, 'SIGTERM');
  await until('its end is written', async () => {
    return (await readFile(join(directory, 'runner', 'status'), 'utf8')).includes('exit ');
  });
  await asIfOfAnotherBoot(directory);
  const second = await startedWorld(t, root);
  assert.equal(await second.driver.adopt(key, directory), 'running');
  const exit = await second.attempt(key, directory).exited;
  assert.deepEqual([exit.reason, exit.interrupted], ['the machine was shut down', true]);
});

async function asIfOfAnotherBoot(directory: string): Promise<void> {
  const claim = await readFile(join(directory, 'runner', 'claim'), 'utf8');
  await writeFile(join(directory, 'runner', 'claim'), claim.replace(/ \S+\n/, ' another-boot\n'));
}

test('after many starts attempts still run', async (t) => {
  const root = await makeDirectory(t);
  for (let start = 0; start < 6; start++) {
    const world = await startedWorld(t, root);
    assert.equal((await world.run(['true'])).exit.exitCode, 0);
    await world.driver.stop();
  }
});
