/** Tests of provider commands as real processes. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import { localProviders } from './local-providers.ts';
import { testProvider } from './testing.ts';

test('the processes of a provider command are killed when the daemon dies', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'muster-provider-'));
  const pidFile = join(directory, 'pid');
  const argv = ['sh', '-c', 'sleep 300 & echo $! >"$0"; wait', pidFile];
  const program = `
    const { localProviders } = await import(${JSON.stringify(join(import.meta.dirname, 'local-providers.ts'))});
    const providers = localProviders('/', 'node', process.env, {});
    const command = { argv: ${JSON.stringify(argv)} };
    const ended = providers.run({ pool: 'cloud', env: {} }, command, new AbortController().signal);
    console.log('started');
    await ended;`;
  const daemon = spawn(process.execPath, ['-e', program], { stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    const read = (path: string) => readFile(path, 'utf8').catch(() => '');
    let hasStarted = false;
    daemon.stdout.once('data', () => (hasStarted = true));
    await until('the command runs', async () => hasStarted && (await read(pidFile)).endsWith('\n'));
    const commandLine = `/proc/${(await read(pidFile)).trim()}/cmdline`;
    assert.notEqual(await read(commandLine), '');
    daemon.kill('SIGKILL');
    await until('the command has ended', async () => (await read(commandLine)) === '');
  } finally {
    daemon.kill('SIGKILL');
    await rm(directory, { recursive: true });
  }
});

test('a provider that floods its output is killed, and its incomplete line is dropped', async () => {
  const providers = localProviders('/', 'node', process.env, new ManualClock());
  const argv = ['sh', '-c', 'printf "whole\\nhalf-a-secr"; exec yes >&2'];
  const { failure, stdout } = await providers.run(
    testProvider,
    { argv },
    new AbortController().signal,
  );
  assert.deepEqual([failure, stdout], ['too much output', 'whole\n']);
});
