/** Driver conformance tests for running a command, streaming its stdin, and validating calls. */

import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chmod, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import test from 'node:test';
import type { IsolationLevel } from '../../src/domain/runtimes/isolation.ts';
import { stdinCompleteFile } from '../../src/execution/exec-driver/stdin-stream.ts';
import type { Launch } from '../../src/execution/ports.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { until } from '../support/until.ts';
import {
  type DriverSubject,
  type DriverWorld,
  launchAt,
  makeWorld,
  needsLevel,
  sharedWorld,
  uniqueSeconds,
  untilNoneWith,
} from './driver-world.ts';

/**
 * Strings that shells tend to mangle: quotes, newlines, control characters and 8-bit characters.
 */
export const awkwardTexts = [
  '',
  ' ',
  "it's",
  '"quoted" $HOME `id` $(id) \\',
  'two\nlines\n',
  '\u0001\u0007\u001b[31m\u007f',
  'ümläut ☃ 𝄞 \u0081\u0082\u0088',
  '-n',
  '*?[a-z]{x,y}~!#&;|<>()',
  'tab\tand trailing space ',
];

/**
 * Registers tests of a command's arguments, environment, output and exit status at one isolation
 * level.
 */
export function commandTests(subject: DriverSubject, level: IsolationLevel): void {
  const atLevel = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(title('stdout and stderr are complete and separate'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'seq 1 200000; seq 1 1000 >&2';
    const { exit, stdout, stderr } = await world.run(['sh', '-c', script], atLevel);
    assert.equal(exit.exitCode, 0);
    assert.equal(stdout, sequence(200_000));
    assert.equal(stderr, sequence(1000));
    assert.equal(exit.isolationLevel, level);
    assert.equal(exit.interrupted, false);
  });

  test(title('exit codes are distinguished from signals'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    for (const status of [0, 1, 2, 126, 127, 128, 255]) {
      const { exit } = await world.run(['sh', '-c', `exit ${status}`], atLevel);
      assert.deepEqual([exit.exitCode, exit.signal, exit.reason], [status, undefined, undefined]);
    }
    for (const signal of ['TERM', 'KILL', 'SEGV', 'INT', 'HUP', 'PIPE']) {
      const { exit } = await world.run(['sh', '-c', `kill -s ${signal} $$`], atLevel);
      assert.deepEqual([exit.exitCode, exit.signal], [null, `SIG${signal}`]);
    }
  });

  test(title('arguments are passed unchanged'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const { stdout } = await world.run(['printf', '%s\\0', ...awkwardTexts], atLevel);
    assert.deepEqual(stdout.split('\0').slice(0, -1), awkwardTexts);
  });

  test(title('the environment contains only the requested variables'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    process.env['MUSTER_TEST_LEAK'] = 'the daemon has secrets in its environment';
    t.after(() => delete process.env['MUSTER_TEST_LEAK']);
    const env: Record<string, string> = {
      PATH: '/usr/bin:/bin',
      HOME: '/nowhere',
      USER: 'alice',
      LOGNAME: 'alice',
      TMPDIR: '/elsewhere',
    };
    for (const [index, text] of awkwardTexts.entries()) env[`TEXT_${index}`] = text;
    for (const name of ['IFS', 'PS1', 'OPTIND', 'LINENO', 'UID', 'PPID', 'SHLVL', 'a', '_x']) {
      env[name] = `value of ${name}`;
    }
    const { key, stdout } = await world.run(['env', '-0'], { ...atLevel, env });
    const seen = Object.fromEntries(
      stdout
        .split('\0')
        .slice(0, -1)
        .map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]),
    );
    const { PWD, MUSTER_ATTEMPT, ...rest } = seen;
    assert.deepEqual(rest, env);
    assert.equal(MUSTER_ATTEMPT, `${key.taskId}.1`);
    assert.match(PWD ?? '', /\/work$/);
  });

  test(title('a program can look up its user name'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'import getpass, os; print(getpass.getuser() == os.environ["USER"] != "")';
    assert.equal((await world.run(['python3', '-c', script], atLevel)).stdout, 'True\n');
  });

  test(
    title('the command starts in the work directory, which holds its inputs and outputs'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const { key, directory } = await world.makeDirectory();
      await writeFile(join(directory, 'work', 'input'), 'from outside', { mode: 0o600 });
      await chmod(join(directory, 'work', 'input'), 0o600);
      const script = 'cat input; echo more >>input; mkdir -p out/deep; pwd >out/deep/pwd; cd; pwd';
      const attempt = await world.launchIn(key, directory, ['sh', '-c', script], atLevel);
      assert.equal((await attempt.exited).exitCode, 0);
      assert.match(await attempt.stdout(), /^from outside\/.*work\n$/);
      assert.equal(await readFile(join(directory, 'work', 'input'), 'utf8'), 'from outsidemore\n');
      assert.match(await readFile(join(directory, 'work', 'out/deep/pwd'), 'utf8'), /\/work\n$/);
    },
  );

  test(title('no signal is ignored or blocked, and no file descriptor leaks'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const script = 'grep -E "^Sig(Ign|Blk)" /proc/self/status; readlink /proc/$$/fd/*';
    const { stdout } = await world.run(['sh', '-c', script], atLevel);
    if (subject.isPortable)
      return assert.match(stdout, /^SigBlk:\t0+\nSigIgn:\t0+\n(socket:.*\n){3}$/);
    assert.match(
      stdout,
      /^SigBlk:\t0+\nSigIgn:\t0+\n(\/dev\/null\n|\/.*\/(std|[\d-]+\.)(out|err)\n)+$/,
    );
  });

  test(title('the exit reason explains why a command could not be executed'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const missing = await world.run(['no-such-program'], atLevel);
    assert.equal(missing.exit.exitCode, 127);
    assert.match(missing.exit.reason ?? '', /^the command could not be started: .*no-such-program/);
    const forbidden = await world.run(['/etc/services'], atLevel);
    assert.equal(forbidden.exit.exitCode, 126);
    assert.match(
      forbidden.exit.reason ?? '',
      /could not be started: .*([Pp]ermission denied|is not executable)/,
    );
  });
}

/** Registers tests of stdin streaming at one isolation level. */
export function stdinTests(subject: DriverSubject, level: IsolationLevel): void {
  const atLevel = launchAt(level);
  const title = (text: string) => `${subject.name}, level ${level}: ${text}`;

  test(title('stdin is empty unless streaming is requested'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const { exit, stdout } = await world.run(['wc', '-c'], atLevel);
    assert.deepEqual([exit.exitCode, stdout], [0, '0\n']);
  });

  test(title('streamed stdin arrives intact'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const bytes = randomBytes(5_000_000);
    const attempt = await world.launch(['sha256sum'], { ...atLevel, stdin: true });
    const chunks = Array.from({ length: 50 }, (_, index) =>
      bytes.subarray(index * 1e5, (index + 1) * 1e5),
    );
    await pipeline(Readable.from(chunks), await world.driver.stdin(attempt.key));
    assert.equal((await attempt.exited).exitCode, 0);
    const digest = createHash('sha256').update(bytes).digest('hex');
    assert.equal(await attempt.stdout(), `${digest}  -\n`);
  });

  test(title('short stdin that closes immediately is not lost'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    for (let round = 0; round < 5; round++) {
      const attempt = await world.launch(['cat'], { ...atLevel, stdin: true });
      (await world.driver.stdin(attempt.key)).end(`round ${round}`);
      assert.equal((await attempt.exited).exitCode, 0);
      assert.equal(await attempt.stdout(), `round ${round}`);
    }
  });

  if (!subject.isPortable)
    test(title('unread stdin is reported only if the command read none of it'), async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const script = 'trap isSent=1 TERM; echo up; until [ "$isSent" ]; do sleep 0.2; done; ';
      const unread = async (command: string) => {
        const launch = { ...atLevel, stdin: true };
        const attempt = await world.launch(['sh', '-c', script + command], launch);
        (await world.driver.stdin(attempt.key)).end('one\ntwo\n');
        const complete = join(attempt.directory, stdinCompleteFile);
        await until('stdin is complete', async () => existsSync(complete));
        await until('the command is waiting', async () => (await attempt.stdout()) === 'up\n');
        await world.driver.signal(attempt.key, 'SIGTERM');
        return (await attempt.exited).usage.stdin_unread_bytes;
      };
      assert.deepEqual([await unread('true'), await unread('read -r line')], [8, undefined]);
    });

  test(title('a command may exit without reading all of its stdin'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const command = ['head', '-c', '3'];
    const attempt = await world.launch(command, { ...atLevel, stdin: true });
    const sent = pipeline(Readable.from([randomBytes(4e6)]), await world.driver.stdin(attempt.key));
    await assert.rejects(sent);
    const exit = await attempt.exited;
    assert.deepEqual([exit.exitCode, exit.interrupted], [0, false]);
  });

  test(title('an aborted stdin stream is not treated as end of file'), async (t) => {
    const world = await sharedWorld(t, subject);
    if (!needsLevel(t, world, level)) return;
    const attempt = await world.launch(['cat'], { ...atLevel, stdin: true });
    const broken = new Readable({
      read() {
        this.push('half');
        this.destroy(new Error('the source broke'));
      },
    });
    await assert.rejects(pipeline(broken, await world.driver.stdin(attempt.key)));
    await world.driver.signal(attempt.key, 'SIGKILL');
    assert.equal((await attempt.exited).signal, 'SIGKILL');
  });

  test(title('a command never sees end of file because its driver stops'), async (t) => {
    const world = await makeWorld(t, subject);
    if (needsLevel(t, world, level)) await assertStopIsNotEndOfFile(world, atLevel);
  });

  if (!subject.isPortable)
    test(title('a command never sees end of file because its runner dies'), async (t) => {
      const world = await sharedWorld(t, subject);
      if (!needsLevel(t, world, level)) return;
      const attempt = await launchHalfFed(world, atLevel, uniqueSeconds());
      process.kill(await subject.runnerPid(attempt.directory), 'SIGKILL');
      assert.equal((await attempt.exited).interrupted, true);
      assert.equal(await attempt.stdout(), 'half');
    });
}

/** Launches a command that prints its input, and `committed` at end of file. */
async function launchHalfFed(world: DriverWorld, launch: Partial<Launch>, marker: string) {
  const command = ['sh', '-c', 'cat; echo committed', marker];
  const attempt = await world.launch(command, { ...launch, stdin: true });
  (await world.driver.stdin(attempt.key)).write('half');
  await until('the input is read', async () => (await attempt.stdout()) === 'half');
  return attempt;
}

/** Stops the driver during a stream. The command must end without acting on the partial input. */
export async function assertStopIsNotEndOfFile(world: DriverWorld, launch: Partial<Launch>) {
  const marker = uniqueSeconds();
  const attempt = await launchHalfFed(world, launch, marker);
  await world.driver.stop();
  await untilNoneWith(marker);
  assert.equal(await attempt.stdout(), 'half');
}

/** Registers tests of the calls that a driver must reject and those that it must tolerate. */
export function callTests(subject: DriverSubject): void {
  const title = (text: string) => `${subject.name}: ${text}`;

  test(title('invalid and unsatisfiable launches are rejected'), async (t) => {
    const world = await sharedWorld(t, subject);
    const assertRejected = async (
      command: readonly string[],
      extra: Partial<Launch>,
      code: string,
    ) => {
      await assert.rejects(world.launch(command, extra), (error) => {
        assert.ok(error instanceof MusterError);
        assert.equal(error.code, code);
        return true;
      });
    };
    await assertRejected(['echo', 'a\0b'], {}, 'INVALID_ARGUMENT');
    await assertRejected([], {}, 'INVALID_ARGUMENT');
    await assertRejected(['true'], { env: { 'A B': '1' } }, 'INVALID_ARGUMENT');
    await assertRejected(['true'], { env: { A: '\0' } }, 'INVALID_ARGUMENT');
    await assertRejected(['true'], { directory: '/tmp' }, 'INVALID_ARGUMENT');
    await assertRejected(['true'], { directory: `${world.root}/../x` }, 'INVALID_ARGUMENT');
    await assertRejected(['true'], { isolationLevel: 'microvm' }, 'UNSATISFIABLE');
    assert.equal((await world.run(['true'])).exit.exitCode, 0);
  });

  test(title('an attempt is launched once and its exit is reported once'), async (t) => {
    const world = await sharedWorld(t, subject);
    const { key, directory, exited } = await world.launch(['sleep', '30']);
    await assert.rejects(world.launchIn(key, directory, ['true']), { code: 'CONFLICT' });
    await world.driver.signal(key, 'SIGKILL');
    assert.equal((await exited).signal, 'SIGKILL');
    await assert.rejects(world.launchIn(key, directory, ['true']), { code: 'CONFLICT' });
    await world.run(['true']);
    assert.equal(world.exitsOf(key), 1);
  });

  test(
    title('signals, lease renewals and usage queries tolerate unknown and finished attempts'),
    async (t) => {
      const world = await sharedWorld(t, subject);
      const { key } = await world.run(['true']);
      for (const target of [key, { taskId: 'never', attempt: 1 }]) {
        await world.driver.signal(target, 'SIGTERM');
        await world.driver.renewLease(target, 1000);
        assert.deepEqual(await world.driver.usage(target), {});
        await assert.rejects(world.driver.stdin(target), { code: 'NOT_FOUND' });
      }
    },
  );

  test(title('stop is idempotent and may be called before start'), async (t) => {
    const world = await makeWorld(t, subject);
    await world.driver.stop();
    await world.driver.stop();
    await assert.rejects(world.launch(['true']), { code: 'UNAVAILABLE' });
    await subject.create(world.root).stop();
  });
}

function sequence(last: number): string {
  return Array.from({ length: last }, (_, index) => `${index + 1}\n`).join('');
}
