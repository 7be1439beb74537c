/** Tests the exec driver on different host configurations and with different node settings. */

import assert from 'node:assert/strict';
import { existsSync, statSync } from 'node:fs';
import {
  chmod,
  chown,
  mkdir,
  mkdtemp,
  readFile,
  rename,
  rm,
  symlink,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type TestContext } from 'node:test';
import { limitationText } from '../../src/domain/runtimes/limitation.ts';
import { ExecDriver, type ExecDriverOptions } from '../../src/execution/exec-driver/exec-driver.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { until } from '../support/until.ts';
import { journalLinesOf, journalPathOf, recordOf } from './driver-exec.ts';
import { DriverWorld, pidsWith, uniqueSeconds } from './driver-world.ts';

const needsRoot = process.getuid?.() === 0 ? false : 'per-attempt uids require root';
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

/** Creates a directory with symlinks to the named programs in /usr/bin. */
async function directoryOf(t: TestContext, programs: readonly string[]): Promise<string> {
  const directory = await makeDirectory(t);
  for (const program of programs) await symlink(`/usr/bin/${program}`, join(directory, program));
  return directory;
}

test('the sandbox is unavailable, with a note, until bubblewrap is installed', async (t) => {
  const programs = await directoryOf(t, ['sh', 'env', 'mkfifo', 'setsid', 'setpriv', 'unshare']);
  const world = await startedWorld(t, await makeDirectory(t), { programDirectories: [programs] });
  assert.deepEqual(world.capabilities?.isolationLevels, ['none', 'limits']);
  assert.match(
    world.capabilities?.limitations.map(limitationText).join() ?? '',
    /bubblewrap is not installed/,
  );
  await assert.rejects(world.launch(['true'], { isolationLevel: 'sandbox' }), {
    code: 'UNSATISFIABLE',
  });
  await symlink('/usr/bin/bwrap', join(programs, 'bwrap'));
  await until('the driver finds bubblewrap', () =>
    world.capabilities?.isolationLevels.includes('sandbox'),
  );
  assert.doesNotMatch(
    world.capabilities?.limitations.map(limitationText).join() ?? '',
    /bubblewrap is not installed/,
  );
  assert.equal((await world.run(['true'], { isolationLevel: 'sandbox' })).exit.exitCode, 0);
});

test('a broken sandbox is not advertised until it works, and a note includes its error', async (t) => {
  const programs = await directoryOf(t, ['sh', 'env', 'mkfifo', 'setsid', 'setpriv', 'unshare']);
  await writeFile(
    join(programs, 'bwrap'),
    '#!/bin/sh\necho "bwrap: no user namespaces" >&2; exit 1\n',
  );
  await chmod(join(programs, 'bwrap'), 0o755);
  const world = await startedWorld(t, await makeDirectory(t), { programDirectories: [programs] });
  assert.deepEqual(world.capabilities?.isolationLevels, ['none', 'limits']);
  assert.match(
    world.capabilities?.limitations.map(limitationText).join() ?? '',
    /does not work here: .*no user namespaces/,
  );
  await rm(join(programs, 'bwrap'));
  await symlink(join(await directoryOf(t, ['bwrap']), 'bwrap'), join(programs, 'bwrap'));
  await until('the self-test passes', () =>
    world.capabilities?.isolationLevels.includes('sandbox'),
  );
  assert.equal((await world.run(['true'], { isolationLevel: 'sandbox' })).exit.exitCode, 0);
});

test('a sandbox that does not isolate is not advertised', async (t) => {
  const programs = await directoryOf(t, ['sh', 'env', 'mkfifo', 'setsid', 'setpriv', 'unshare']);
  const fake = '#!/bin/sh\nwhile [ "$1" != -- ]; do shift; done; shift; exec "$@"\n';
  await writeFile(join(programs, 'bwrap'), fake);
  await chmod(join(programs, 'bwrap'), 0o755);
  const world = await startedWorld(t, await makeDirectory(t), { programDirectories: [programs] });
  assert.deepEqual(world.capabilities?.isolationLevels, ['none', 'limits']);
  assert.match(
    world.capabilities?.limitations.map(limitationText).join() ?? '',
    /isolation check failed/,
  );
});

test('without a shell, the driver starts but supports no isolation level', async (t) => {
  const world = await startedWorld(t, await makeDirectory(t), { programDirectories: ['/nowhere'] });
  assert.deepEqual(world.capabilities?.isolationLevels, []);
  assert.match(
    world.capabilities?.limitations.map(limitationText).join() ?? '',
    /sh is not installed/,
  );
  await assert.rejects(world.launch(['true']), { code: 'UNSATISFIABLE' });
});

test('levelMax disables higher isolation levels', async (t) => {
  const world = await startedWorld(t, await makeDirectory(t), { levelMax: 'none' });
  assert.deepEqual(world.capabilities?.isolationLevels, ['none']);
  assert.equal((await world.run(['true'])).exit.exitCode, 0);
});

test('attempts run below a directory that other users cannot traverse', {
  skip: needsRoot,
}, async (t) => {
  const closed = await makeDirectory(t);
  await chmod(closed, 0o700);
  const world = await startedWorld(t, join(closed, 'attempts'));
  assert.deepEqual(world.capabilities?.isolationLevels, ['none', 'limits', 'sandbox']);
  for (const isolationLevel of ['none', 'limits', 'sandbox'] as const) {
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

test('a hidden directory stays hidden inside a visible system directory', {
  skip: needsRoot,
}, async (t) => {
  await mkdir('/opt', { recursive: true });
  const shown = await makeDirectory(t, '/opt');
  await chmod(shown, 0o755);
  await writeFile(join(shown, 'open'), 'text');
  const home = await makeDirectory(t, shown);
  const unlisted = await makeDirectory(t, '/opt');
  const options = { hiddenDirectories: [home], optDirectories: [shown] };
  const world = await startedWorld(t, join(home, 'attempts'), options);
  const { stdout } = await world.run(['find', join(shown, 'open'), home, unlisted], {
    isolationLevel: 'sandbox',
  });
  assert.equal(stdout, `${shown}/open\n${home}\n`);
});

test('attempts run behind a symlink into a private directory', {
  skip: needsRoot,
}, async (t) => {
  const closed = await makeDirectory(t);
  await chmod(closed, 0o700);
  await mkdir(join(closed, 'real'));
  const link = join(await makeDirectory(t), 'attempts');
  await symlink(join(closed, 'real'), link);
  const world = await startedWorld(t, link);
  assert.deepEqual(world.capabilities?.isolationLevels, ['none', 'limits', 'sandbox']);
});

test('attempt uids start at the configured base', { skip: needsRoot }, async (t) => {
  const uidBase = 2_147_400_000;
  const world = await startedWorld(t, await makeDirectory(t), { uidBase });
  const uid = Number((await world.run(['id', '-u'])).stdout);
  assert.ok(uid >= uidBase && uid < uidBase + 4096, `${uid}`);
});

test('files that attempts left while the daemon was down are deleted at startup', {
  skip: needsRoot,
}, async (t) => {
  const uidBase = 2_147_410_000;
  const leftover = await makeDirectory(t);
  await writeFile(join(leftover, 'file'), '');
  for (const path of [join(leftover, 'file'), leftover])
    await chown(path, uidBase + 2050, uidBase + 2050);
  await startedWorld(t, await makeDirectory(t), { uidBase });
  await until('the leftover directory is deleted', async () => !existsSync(leftover));
});

test('accounts share no uid and no network namespace', { skip: needsRoot }, async (t) => {
  const world = await startedWorld(t, await makeDirectory(t));
  const script = 'readlink /proc/self/ns/net; touch file';
  const seen = async (account: string) => {
    const launch = { isolationLevel: 'sandbox', account } as const;
    const { stdout, directory } = await world.run(['sh', '-c', script], launch);
    return { network: stdout, uid: statSync(join(directory, 'work', 'file')).uid };
  };
  const ada = await seen('ada');
  const ben = await seen('ben');
  assert.notEqual(ben.network, ada.network);
  assert.ok(Math.abs(ben.uid - ada.uid) >= 4096, `${ada.uid} and ${ben.uid}`);
  assert.deepEqual(await seen('ada'), ada);
});

test('no sandbox can set a setuid or setgid bit', async (t) => {
  const world = await startedWorld(t, await makeDirectory(t));
  const script = 'touch file; chmod u+s file; chmod g+s file; chmod 755 file; stat -c %a file';
  const { stdout, stderr } = await world.run(['sh', '-c', script], { isolationLevel: 'sandbox' });
  assert.deepEqual([stdout, stderr.match(/not permitted/g)?.length], ['755\n', 2]);
});

test('an attempt from an earlier boot is reported as interrupted by the restart', async (t) => {
  const root = await makeDirectory(t);
  const first = await startedWorld(t, root);
  const { key, directory, exited } = await first.launch(['sleep', '30']);
  await first.driver.signal(key, 'SIGKILL');
  await exited;
  await first.driver.stop();
  await simulateReboot(directory);
  const journal = await journalPathOf(directory);
  await writeFile(journal, (await readFile(journal, 'latin1')).replace(/exit .*\n$/, ''));
  const second = await startedWorld(t, root);
  assert.equal(await second.driver.adopt(key, directory), 'running');
  const exit = await second.attempt(key, directory).exited;
  assert.deepEqual([exit.reason, exit.interrupted], ['the machine was restarted', true]);
});

test('an exit caused by host shutdown counts as an interruption, not as a result', async (t) => {
  const root = await makeDirectory(t);
  const first = await startedWorld(t, root);
  const seconds = uniqueSeconds();
  const script = `trap 'exit 0' TERM; echo ready; sleep ${seconds} & wait`;
  const { key, directory, stdout } = await first.launch(['sh', '-c', script]);
  await until('the command is ready', async () => (await stdout().catch(() => '')) !== '');
  await first.driver.stop();
  // Signal the runner first, so that it receives SIGTERM while it is still waiting for the
  // attempt.
  process.kill((await recordOf(directory)).runner.pid, 'SIGTERM');
  for (const pid of await pidsWith(seconds)) process.kill(pid, 'SIGTERM');
  await until('the exit status is written', async () => {
    return (await journalLinesOf(directory)).includes('\nexit ');
  });
  await simulateReboot(directory);
  const second = await startedWorld(t, root);
  assert.equal(await second.driver.adopt(key, directory), 'running');
  const exit = await second.attempt(key, directory).exited;
  assert.deepEqual([exit.reason, exit.interrupted], ['the machine was shut down', true]);
});

async function simulateReboot(directory: string): Promise<void> {
  const record = await recordOf(directory);
  const home = dirname(await journalPathOf(directory));
  const runner = { ...record.runner, bootId: 'another-boot' };
  await writeFile(join(directory, 'launch.json'), JSON.stringify({ ...record, runner }));
  await rename(home, dirname(await journalPathOf(directory)));
}

test('attempts still run after repeated driver restarts', async (t) => {
  const root = await makeDirectory(t);
  for (let start = 0; start < 6; start++) {
    const world = await startedWorld(t, root);
    assert.equal((await world.run(['true'])).exit.exitCode, 0);
    await world.driver.stop();
  }
});
