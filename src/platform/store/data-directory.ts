/**
 * The data directory (MUSTER_HOME): locations of the store, the configuration file and attempts,
 * and disk cleanup at startup.
 */
import { createHash } from 'node:crypto';
import {
  chmod,
  mkdir,
  readdir,
  readFile,
  realpath,
  rm,
  rmdir,
  stat,
  statfs,
} from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { removeTree } from '../../lib/system/remove-tree.ts';
import type { ConfigSources } from '../config/model/config.ts';
import type { Store } from './ports.ts';
import { Ballast, ballastPath } from './sqlite/ballast.ts';
import type { SqliteStoreOptions } from './sqlite/store.ts';

/** The store's file name, in the data directory and in a backup. */
export const storeFileName = 'store.sqlite';

/** Resolves the `store` setting to a file path. Throws INVALID_CONFIG. */
export function storePath(setting: string, home: string): string {
  if (setting === 'sqlite') return join(home, storeFileName);
  const path = /^sqlite:(?:\/\/)?(.+)$/.exec(setting)?.[1];
  if (path !== undefined) return isAbsolute(path) ? path : join(home, path);
  throw new MusterError('INVALID_CONFIG', 'unsupported store type', {
    // Show only the scheme, because a URL may contain a password.
    details: `the setting store begins with ${JSON.stringify(setting.split(':')[0])}`,
    suggestion: 'use `sqlite`, or `sqlite:PATH`',
  });
}

/**
 * Opens the store. The SQLite code is loaded lazily, to save memory on nodes that have no store.
 */
export async function openStore(options: SqliteStoreOptions): Promise<Store> {
  const { createSqliteStore } = await import('./sqlite/store.ts');
  const store = createSqliteStore(options);
  await store.open();
  return store;
}

/** The free space that a node needs in order to start. */
const startBytesMin = 1 << 20;
/** The free inodes that a node needs, on file systems with a fixed number of them. */
const startFilesMin = 100;

/**
 * Returns the ballast file, which reserves disk space so that a node without a store can start on a
 * full disk. A store has its own ballast file.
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
  const reserves = [store, join(home, 'start')].map(ballastPath);
  for (const path of [join(home, 'cache'), ...attempts, ...oldLogs, ...reserves]) {
    if (await isFull(dirname(path))) await rm(path, { recursive: true, force: true });
  }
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
  const names = await readdir(home);
  const inHome = names.map((name) => join(home, name));
  for (const path of [externalAttemptsDirectory(home), ...inHome]) {
    await removeTree(path);
  }
  // Ignore errors: the directory cannot be removed if it is a mount point.
  await rmdir(home).catch(() => {});
}

/**
 * Reads the configuration file. The default file is optional; an explicitly named file must exist.
 */
export async function readConfigFile(
  home: string,
  named: string | null,
): Promise<ConfigSources['file']> {
  const path = named ?? join(home, 'muster.toml');
  try {
    return { path, text: await readFile(path, 'utf8') };
  } catch (error) {
    const isMissing = error instanceof Error && 'code' in error && error.code === 'ENOENT';
    if (isMissing && named === null) return null;
    throw new MusterError('INVALID_CONFIG', 'the configuration file cannot be read', {
      details: toMusterError(error).details ?? path,
      suggestion: 'check the path and its permissions',
      cause: error,
    });
  }
}

/** The attempts directory to use when task users cannot reach the data directory. */
export function externalAttemptsDirectory(home: string): string {
  const name = createHash('sha256').update(home).digest('hex').slice(0, 16);
  return join('/var/lib/muster-attempts', name);
}

/**
 * Returns the parent of the attempt directories. Under a root daemon, attempts run as separate
 * uids, which must be able to reach their directories. The data directory is made traversable (its
 * contents stay private), but it cannot be used if it is below a private directory such as /root.
 */
export async function attemptsRoot(home: string): Promise<string> {
  const isRoot = process.getuid?.() === 0;
  if (!isRoot) return join(home, 'attempts');
  await mkdir(home, { recursive: true, mode: 0o711 });
  await chmod(home, (await stat(home)).mode | 0o001);
  if (await isReachable(home)) return join(home, 'attempts');
  const external = externalAttemptsDirectory(home);
  await mkdir(external, { recursive: true, mode: 0o711 });
  return external;
}

/**
 * Returns the PATH for tasks. Under a root daemon, tasks run as separate uids, so directories that
 * they cannot access are removed, which also keeps those names private.
 */
export async function taskSearchPath(path: string | undefined): Promise<string> {
  const defaultPath = '/usr/local/bin:/usr/bin:/bin';
  if (path === undefined || process.getuid?.() !== 0) return path ?? defaultPath;
  const directories = [...new Set(path.split(':'))];
  const areReachable = await Promise.all(
    directories.map((directory) => realpath(directory).then(isReachable, () => false)),
  );
  return directories.filter((_, at) => areReachable[at]).join(':') || defaultPath;
}

/** Whether all users can traverse the directory and all of its ancestors. */
async function isReachable(path: string): Promise<boolean> {
  for (let directory = path; ; directory = dirname(directory)) {
    if (((await stat(directory)).mode & 0o001) === 0) return false;
    if (directory === dirname(directory)) return true;
  }
}
