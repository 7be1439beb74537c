/** A cache of built directories, which concurrent test files share. */
import { spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { root } from '../../../tools/release/run.ts';
import { shell } from './shell.ts';

const cache = join(root, 'node_modules', '.cache', 'machines');

/**
 * Returns the directory that `build` filled for these inputs. Only one process builds it, and the build
 * replaces the entry that has the same name and other inputs.
 */
export async function cached(
  name: string,
  inputs: unknown,
  build: (directory: string) => Promise<unknown>,
): Promise<string> {
  const entry = join(cache, name);
  const directory = join(entry, hash('sha256', JSON.stringify(inputs)).slice(0, 16));
  // The root file systems contain setuid programs that get no security updates.
  await mkdir(cache, { recursive: true, mode: 0o700 });
  // The lock is released when the pipe closes, even if this process is killed.
  const lock = spawn('flock', [`${entry}.lock`, 'sh', '-c', 'echo locked; exec cat']);
  await once(lock.stdout, 'data');
  try {
    if (existsSync(directory)) return directory;
    // The programs of an interrupted build may still be writing to their own directory.
    const partial = `${directory}.${process.pid}`;
    await shell('rm -rf --one-file-system "$entry"; mkdir -p "$partial"', { entry, partial });
    await build(partial);
    await rename(partial, directory);
    return directory;
  } finally {
    lock.stdin.end();
    await once(lock, 'exit');
  }
}
