/** Tests how programs are found, which environment they get, and how their limits are enforced. */
import assert from 'node:assert/strict';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { after, describe, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import {
  findProgram,
  ProgramError,
  type RunOptions,
  runProgram,
  runProgramSync,
  searchPath,
  systemPath,
} from './programs.ts';

const directory = mkdtempSync(join(tmpdir(), 'muster-programs-'));
after(() => rmSync(directory, { recursive: true }));

const runners = {
  runProgram,
  runProgramSync: async (program: string, args: readonly string[], options?: RunOptions) =>
    runProgramSync(program, args, options),
};

for (const [name, run] of Object.entries(runners)) {
  describe(name, () => {
    test('returns the output, and passes on no variable except the search path', async () => {
      assert.equal(await run('env', []), `PATH=${searchPath}\n`);
      assert.equal(await run('env', [], { env: { A: 'é' } }), 'A=é\n');
    });

    test('a failure has the status and the error output, but not the arguments', async () => {
      await assert.rejects(run('sh', ['-c', 'echo out; echo bad >&2; exit 3', 'secret']), {
        failure: 'failed',
        message: 'sh exited with status 3',
        details: 'bad',
        output: { stdout: 'out\n', stderr: 'bad\n', exitCode: 3 },
      });
      await assert.rejects(run('sh', ['-c', 'kill -9 $$']), {
        message: 'sh was killed by SIGKILL',
      });
    });

    test('a missing program is distinguished from one that cannot start', async () => {
      await assert.rejects(run('muster-absent', []), { failure: 'not_installed' });
      const plain = join(directory, 'plain');
      writeFileSync(plain, '');
      await assert.rejects(run(plain, []), { failure: 'not_started' });
    });

    test('time and output are limited', async () => {
      await assert.rejects(run('sleep', ['1000'], { timeoutMs: 50 }), { failure: 'timed_out' });
      await assert.rejects(run('yes', [], { outputBytesMax: 1000 }), { failure: 'output_limit' });
    });
  });
}

test('an input stream that fails ends the input, and a program that exits ends the stream', async () => {
  for (const error of [new Error('the disk has failed'), undefined]) {
    const input = new Readable({ read: () => input.destroy(error) });
    assert.equal(await runProgram('cat', [], { input }), '');
  }
  const endless = new Readable({ read: () => endless.push(Buffer.alloc(1 << 16)) });
  const closed = new Promise((resolve) => endless.on('close', resolve));
  await runProgram('true', [], { input: endless });
  await closed;
});

test('input is text or a stream, and a program may ignore it', async () => {
  assert.equal(await runProgram('cat', []), '');
  assert.equal(await runProgram('cat', [], { input: 'text' }), 'text');
  assert.equal(await runProgram('cat', [], { input: Readable.from(['a', 'b']) }), 'ab');
  assert.equal(await runProgram('true', [], { input: 'x'.repeat(1 << 20) }), '');
});

test('a program that ignores SIGTERM is killed after it exceeds a limit', async () => {
  const script = 'trap "" TERM PIPE; echo $$; head -c 2000 /dev/zero >&2; exec sleep 1000';
  const pidFile = join(directory, 'pid');
  const running = runProgram('sh', ['-c', `exec >"$0"; ${script}`, pidFile], {
    outputBytesMax: 1000,
  });
  await assert.rejects(running, ProgramError);
  const pid = (await runProgram('cat', [pidFile])).trim();
  await until('the program has ended', () => !existsSync(`/proc/${pid}`));
});

test('an abort rejects with its reason', async () => {
  const controller = new AbortController();
  const running = runProgram('sleep', ['1000'], { signal: controller.signal });
  controller.abort(new Error('stopping'));
  await assert.rejects(running, { message: 'stopping' });
});

test('only executable files in absolute directories are found', () => {
  const [first, second, third] = ['a', 'b', 'c'].map((name) => join(directory, name));
  mkdirSync(`${first}/tool`, { recursive: true });
  for (const parent of [second, third]) {
    mkdirSync(`${parent}`);
    writeFileSync(`${parent}/tool`, '');
  }
  chmodSync(`${third}/tool`, 0o755);
  assert.equal(findProgram('tool', `${first}:${second}:${third}`), `${third}/tool`);
  assert.equal(findProgram('muster', '.:'), undefined);
});

test("the search path includes the user's PATH, unless the user is root", async () => {
  const module = JSON.stringify(import.meta.resolve('./programs.ts'));
  const script = `console.log((await import(${module})).searchPath)`;
  const env = { PATH: '/opt/own/bin:.:/usr/bin' };
  const own = process.getuid?.() === 0 ? '' : ':/opt/own/bin';
  assert.equal(
    await runProgram(process.execPath, ['-e', script], { env }),
    `${systemPath}${own}\n`,
  );
});
