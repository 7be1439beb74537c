/** The data directory (MUSTER_HOME): the location of the store, and disk cleanup. */
import { readdir, readFile, realpath, rmdir, statfs } from 'node:fs/promises';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { detachMount } from '../../lib/linux/mount-api.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { removeTree } from '../../lib/system/remove-tree.ts';
import { externalAttemptsDirectory } from '../../lib/system/task-paths.ts';
import { Ballast, ballastPath } from './sqlite/ballast.ts';

/** The store's file name, in the data directory and in a backup. */
export const storeFileName = 'store.sqlite';

/**
 * Resolves the `store` setting to the path of the SQLite file. With PostgreSQL there is no such file, and
 * the result is the default path, which a restore or a migration would use.
 */
export function storePath(setting: string, home: string): string {
  const path = /^sqlite:(?:\/\/)?(.+)$/.exec(setting)?.[1] ?? storeFileName;
  return isAbsolute(path) ? path : join(home, path);
}

/** The free space that a node needs in order to start. */
const startBytesMin = 1 << 20;
/** The free inodes that a node needs, on file systems with a fixed number of them. */
const startFilesMin = 100;

/** Interval at which the startup ballast is recreated after a start has used it. */
const ballastCheckMs = 10_000;

/**
 * Keeps the startup ballast in place while the node runs. Returns the function to call after the node has
 * stopped.
 */
export function keepStartupBallast(home: string, clock: Clock): () => void {
  const ballast = startupBallast(home);
  let cancel: (() => void) | undefined;
  const ensure = () => {
    if (!ballast.ensure()) cancel = clock.after(ballastCheckMs, ensure);
  };
  ensure();
  return () => {
    cancel?.();
    ballast.reclaim();
  };
}

/**
 * Returns the ballast file that reserves disk space for the next start. It is separate from the store's
 * ballast, which a running controller gives up to store results.
 */
export function startupBallast(home: string): Ballast {
  return new Ballast(join(home, 'start'), 2 * startBytesMin);
}

/**
 * On a full disk, deletes expendable data one item at a time until there is enough space to start.
 * The node's regular cleanup cannot help, because it runs only once the node has started.
 */
export async function freeSpaceForStartup(
  home: string,
  store: string,
  attemptsDirectories = [join(home, 'attempts'), externalAttemptsDirectory(home)],
): Promise<void> {
  const oldLogs = (await readdir(join(home, 'logs')).catch(() => []))
    .filter((name) => /\.\d+$/.test(name))
    .map((name) => join(home, 'logs', name));
  const attempts = attemptsDirectories.flatMap((directory) => [
    join(directory, 'trash'),
    join(directory, 'ended'),
  ]);
  // Running attempts may have cached trees mounted.
  for (const directory of attemptsDirectories)
    if ((await readdir(join(directory, 'active')).catch(() => [])).length === 0)
      attempts.push(join(directory, 'accounts'));
  const reserves = [store, join(home, 'start')].map(ballastPath);
  const caches = [join(home, 'cache'), join(home, 'image-cache')];
  for (const path of [...caches, ...attempts, ...oldLogs, ...reserves]) {
    if (!(await isFull(dirname(path)))) continue;
    if (basename(path) === 'accounts') await unmountBelow(path);
    // Root also runs this, on trees that the daemon controls.
    using parent = Directory.open(dirname(path));
    await parent.removeTreeSafely(basename(path));
  }
}

/**
 * Gives up the startup ballast if a restart needs it. Rejects with STORAGE_FULL if that is not enough, as
 * when root has also filled the blocks that ext4 reserves for it.
 */
export async function requireSpaceForRestart(home: string): Promise<void> {
  if (await isFull(home)) startupBallast(home).release();
  if (!(await isFull(home))) return;
  throw new MusterError('STORAGE_FULL', 'the disk is too full for the node to start again', {
    details: 'the node keeps running',
    suggestion: `free some space on the disk that holds ${home}; see: muster df`,
  });
}

/**
 * Whether the disk has too few free bytes or inodes to start. False if the directory does not exist
 * or the file system does not report its usage.
 */
async function isFull(directory: string): Promise<boolean> {
  const disk = await statfs(directory).catch(() => undefined);
  if (disk === undefined || disk.blocks === 0) return false;
  return (
    disk.bavail * disk.frsize < startBytesMin || (disk.files > 0 && disk.ffree < startFilesMin)
  );
}

/** Deletes all of a node's data, including attempts stored outside the data directory. */
export async function removeState(home: string): Promise<void> {
  for (const attempts of [join(home, 'attempts'), externalAttemptsDirectory(home)])
    for (const name of ['active', 'accounts']) await unmountBelow(join(attempts, name));
  const names = await readdir(home);
  const inHome = names.map((name) => join(home, name));
  for (const path of [externalAttemptsDirectory(home), ...inHome]) {
    await removeTree(path);
  }
  // Ignore errors: the directory cannot be removed if it is a mount point.
  await rmdir(home).catch(() => {});
}

/** Unmounts the overlays of attempts that ended while the node was down, or during a crash. */
async function unmountBelow(directory: string): Promise<void> {
  const real = await realpath(directory).catch(() => undefined);
  const mounts = await readFile('/proc/self/mounts', 'utf8').catch(() => '');
  for (const [, escaped = '', type] of mounts.split('\n').map((line) => line.split(' '))) {
    const path = escaped.replace(/\\(\d{3})/g, (_, octal: string) =>
      String.fromCharCode(Number.parseInt(octal, 8)),
    );
    if (type === 'overlay' && real !== undefined && path.startsWith(`${real}/`)) detachMount(path);
  }
}
