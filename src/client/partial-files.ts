/**
 * Names the temporary files of downloads, and removes those that a killed process has left.
 *
 * A name identifies its machine and process. One fixed name for each output would need no cleanup, but two
 * downloads of the same output would then replace each other's incomplete file.
 */
import { createHash, randomBytes } from 'node:crypto';
import { lstat, readdir, rm } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path/posix';
import { localPath } from '../lib/byte-names.ts';
import { isOwnDirectory } from './own-directory.ts';

/** Each directory is listed once, or again after this many others. */
const cleanedMax = 1000;
const cleaned = new Set<string>();
const prefix = `.muster-${createHash('sha256').update(hostname()).digest('hex').slice(0, 8)}-`;

/** Returns an unused path in `directory`, which is relative to `top`. */
export async function newPartialPath(top: string, directory: string): Promise<string | Buffer> {
  const key = join(top, directory);
  if (!cleaned.has(key)) {
    if (cleaned.size >= cleanedMax) cleaned.clear();
    cleaned.add(key);
    // A leftover only wastes space, so it must not fail the download.
    await removeLeftovers(top, directory).catch(() => {});
  }
  // oxlint-disable-next-line eslint/no-restricted-properties -- the file belongs to the process
  const name = `${prefix}${process.pid}-${randomBytes(8).toString('hex')}.tmp`;
  return localPath(top, join(directory, name));
}

/** Whether an entry of a directory is one of Muster's own, which is never sent to a task. */
export function isOwnFile(name: string): boolean {
  return isOwnDirectory(name) || /^\.muster-[0-9a-f-]+\.tmp$/.test(name);
}

async function removeLeftovers(top: string, directory: string): Promise<void> {
  for (const name of await readdir(localPath(top, directory || '.'))) {
    const [, pid] = /^(\d+)-[0-9a-f]{16}\.tmp$/.exec(name.slice(prefix.length)) ?? [];
    if (!name.startsWith(prefix) || pid === undefined) continue;
    const path = localPath(top, join(directory, name));
    // In a sandbox or container, an earlier process has had the same id as this one.
    // oxlint-disable-next-line eslint/no-restricted-properties -- the file belongs to a process
    const hasOwnId = Number(pid) === process.pid;
    if (hasOwnId ? (await lstat(path)).ctimeMs < performance.timeOrigin : hasEnded(Number(pid)))
      await rm(path, { force: true });
  }
}

function hasEnded(pid: number): boolean {
  try {
    // oxlint-disable-next-line eslint/no-restricted-properties -- signal 0 only checks for the process
    return !process.kill(pid, 0);
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'ESRCH';
  }
}
