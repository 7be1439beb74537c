/** Helpers for tests of pools on real nodes. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { chmod, copyFile, mkdir, mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { PoolView } from '../../src/core/pools/api.ts';
import type { TaskView } from '../../src/core/tasks/api/tasks.ts';
import { builtExecutable, musterCommand } from './muster-program.ts';
import { until } from './until.ts';

interface Commands {
  muster(this: void, ...args: readonly string[]): Promise<string>;
}

/** Queries a cluster through its CLI. */
export function observe({ muster }: Commands) {
  const json = async (...args: readonly string[]) =>
    JSON.parse(await muster(...args, '--format', 'json'));
  const pool = (name: string): Promise<PoolView> => json('pools', 'show', name);
  const task = (id: string): Promise<TaskView> => json('tasks', 'show', id);
  return {
    json,
    pool,
    task,
    submit: async (...args: readonly string[]) =>
      (await muster('run', '--detach', '--quiet', '--no-stdin', ...args)).trim(),
    nodeNames: async () => (await muster('nodes', 'list', '--quiet')).trim().split('\n'),
    running: (id: string, attempt = 1) =>
      until(`attempt ${attempt} of ${id} runs`, async () => {
        const found = await task(id);
        assert.deepEqual([found.state, found.attempt], ['running', attempt], JSON.stringify(found));
        return found;
      }),
    empty: (name: string) =>
      until(`the pool ${name} is empty`, async () => (await pool(name)).workers.length === 0),
  };
}

/** Creates a directory that every user can write to, with Muster's executable in `bin/muster`. */
export async function sharedDirectory(build?: (bin: string) => void): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'pools-'));
  await chmod(directory, 0o1777);
  await mkdir(join(directory, 'bin'));
  const path = join(directory, 'bin', 'muster');
  const [program, ...args] = musterCommand;
  if (build) build(join(directory, 'bin'));
  else if (builtExecutable !== undefined) await copyFile(builtExecutable, path);
  else await promisify(execFile)(program, [...args, '__program', `linux-${process.arch}`, path]);
  return directory;
}
