/**
 * Root's own record of the directories that the machine's owner shares with tasks. The daemon stores the
 * same list with the lending rules, but a compromised daemon could add any directory to that copy.
 */
import { lstat, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { succeeds } from '../lib/errors.ts';
import { readPrivateFile, writePrivateFile } from '../lib/system/private-files.ts';
import { runDirectory } from './paths.ts';

const pathOf = (home: string) => join(runDirectory(home), 'shares.json');

/** Returns the real paths of the shared directories. */
export async function readApprovedShares(home: string): Promise<readonly string[]> {
  // Only root can write this file.
  return JSON.parse((await readPrivateFile(pathOf(home))) ?? '[]') as readonly string[];
}

/** Records that the owner shares a directory, or no longer does. Does nothing on a node without root. */
export async function approveShare(home: string, path: string, isShared: boolean): Promise<void> {
  if (process.getuid?.() !== 0 || !(await succeeds(lstat(runDirectory(home))))) return;
  const real = isShared ? await realpath(path) : path;
  const others = (await readApprovedShares(home)).filter((each) => each !== real);
  await writeApprovedShares(home, isShared ? [...others, real] : others);
}

export function writeApprovedShares(home: string, paths: readonly string[]): Promise<void> {
  return writePrivateFile(pathOf(home), JSON.stringify(paths));
}
