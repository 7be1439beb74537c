/**
 * Runs the unit tests of the Python, C, Go and Rust clients. They use shared frame fixtures, not a
 * cluster.
 */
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
const frames = join(repository, 'src/apps/memory/model/fixtures/frames.json');

test('the Python client passes its unit tests', async () => {
  const tests = ['-B', '-m', 'unittest', 'discover', 'tests'];
  await execute('python3', tests, { cwd: join(clients, 'python') });
});

test('the C client passes its unit tests', async (context) => {
  const directory = await mkdtemp(join(tmpdir(), 'client-c-'));
  context.after(() => rm(directory, { recursive: true }));
  const program = join(directory, 'frames');
  const flags = ['-D_GNU_SOURCE', '-Wall', '-Wextra', '-Werror', '-o', program];
  await execute('gcc', [...flags, join(clients, 'c/frames_test.c')]);
  await execute(program, [frames]);
});

test('the Go client passes its unit tests', async (context) => {
  const version = await execute('go', ['version']).catch(() => null);
  if (version === null) return context.skip('needs go');
  // Keep the build cache, because compiling takes most of the time. The prebuilt standard library
  // uses cgo.
  const cache = join(repository, 'node_modules/.cache/go');
  const env = { ...process.env, GOCACHE: cache, GOPROXY: 'off' };
  // Vetting reads the whole standard library, which takes eight times as long as the tests.
  await execute('go', ['test', '-vet=off', '.'], { cwd: join(clients, 'go'), env });
});

test('the Rust client passes its unit tests', async (context) => {
  const version = await execute('cargo', ['version']).catch(() => null);
  if (version === null) return context.skip('needs cargo');
  const env = { ...process.env, ...rustEnvironment };
  await execute('cargo', ['test', '--offline', '--quiet'], { cwd: join(clients, 'rust'), env });
});
