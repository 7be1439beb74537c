/** Deletes untrusted directory trees in a subprocess. */

import { lstat, readdir, rm, rmdir } from 'node:fs/promises';
import { isWindows } from '../operating-system.ts';
import { startProgram } from './programs.ts';

/**
 * Deletes a directory tree or any other file at `path`. The runtime's `rm` takes minutes on a tree
 * that is a thousand levels deep, and blocks one of the daemon's few file I/O threads meanwhile.
 */
export async function removeTree(path: string): Promise<void> {
  await emptyDirectory(path);
  const found = await lstat(path).catch(() => undefined);
  await (found?.isDirectory() ? rmdir(path) : rm(path, { force: true }));
}

/** Deletes as much of a directory's content as possible. Never rejects. */
export function emptyDirectory(path: string): Promise<void> {
  if (isWindows) return emptyWithoutShell(path).catch(() => {});
  // Make the tree writable first. Some programs create read-only directories (Go's module cache),
  // which only root could otherwise delete.
  const makeWritable = process.getuid?.() === 0 ? '' : 'chmod -R u+rwX "$0"; ';
  const script = `${makeWritable}exec find "$0" -mindepth 1 -delete`;
  const child = startProgram('sh', ['-c', script, path], { stdio: 'ignore' });
  child.unref();
  return new Promise((resolve) => child.on('error', () => resolve()).on('exit', () => resolve()));
}

async function emptyWithoutShell(path: string): Promise<void> {
  if (!(await lstat(path)).isDirectory()) return;
  for (const name of await readdir(path)) await removeTree(`${path}/${name}`).catch(() => {});
}
