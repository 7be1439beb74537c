import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { rustEnvironment } from '../support/rust-environment.ts';

const execute = promisify(execFile);
const repository = join(import.meta.dirname, '../..');
const clients = join(repository, 'clients');
const frames = join(repository, 'src/memory/model/fixtures/frames.json');

/** What clients of other languages try without a cluster: their own tests, by the frames that all share. */
test('the client in Python', async () => {
  const tests = ['-B', '-m', 'unittest', 'discover', 'tests'];
  await execute('python3', tests, { cwd: join(clients, 'python') });
});

test('the client in C', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'client-c-'));
  context.after(() => rm(directory, { recursive: true }));
  const program = join(directory, 'frames');
  const flags = ['-D_GNU_SOURCE', '-Wall', '-Wextra', '-Werror', '-o', program];
  await execute('gcc', [...flags, join(clients, 'c/frames_test.c')]);
  await execute(program, [frames]);
});

test('the client in Go', async (context) => {
  const isThere = await execute('go', ['version']).catch(() => null);
  if (isThere === null) return context.skip('needs go');
  // What it has compiled stays, since that takes most of the time. Its library comes compiled with cgo.
  const cache = join(repository, 'node_modules/.cache/go');
  const env = { ...process.env, GOCACHE: cache, GOPROXY: 'off' };
  // To vet three files, Go reads its whole library: that takes eight times as long as the test.
  await execute('go', ['test', '-vet=off', '.'], { cwd: join(clients, 'go'), env });
});

test('the client in Rust', async (context) => {
  const isThere = await execute('cargo', ['version']).catch(() => null);
  if (isThere === null) return context.skip('needs cargo');
  const env = { ...process.env, ...rustEnvironment };
  await execute('cargo', ['test', '--offline', '--quiet'], { cwd: join(clients, 'rust'), env });
});
