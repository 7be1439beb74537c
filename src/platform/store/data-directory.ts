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
import { Reserve, reservePath } from './sqlite/ballast.ts';
import type { SqliteStoreOptions } from './sqlite/store.ts';

/** Name of the store's file, in MUSTER_HOME and in a backup. */
export const storeFileName = 'store.sqlite';

/** Where the store is that the setting `store` names. Throws INVALID_CONFIG. */
export function storePath(setting: string, home: string): string {
  if (setting === 'sqlite') return join(home, storeFileName);
  const path = /^sqlite:(?:\/\/)?(.+)$/.exec(setting)?.[1];
  if (path !== undefined) return isAbsolute(path) ? path : join(home, path);
  throw new MusterError('INVALID_CONFIG', 'this store is not known', {
    // A URL may hold a password.
    details: `the setting store begins with ${JSON.stringify(setting.split(':')[0])}`,
    suggestion: 'use `sqlite`, or `sqlite:PATH`',
  });
}

/** Code that only some nodes need is loaded only there: memory is what old machines lack. */
export async function openStore(options: SqliteStoreOptions): Promise<Store> {
  const { createSqliteStore } = await import('./sqlite/store.ts');
  const store = createSqliteStore(options);
  await store.open();
  return store;
}

/** With less than this a node cannot start. */
const startBytesMin = 1 << 20;
/** The same of the files that it makes, where a disk has room for a fixed number. */
const startFilesMin = 100;

/** What a node without a store keeps for its next start; a store has a reserve of its own. */
export function startReserve(home: string): Reserve {
  return new Reserve(join(home, 'start'), 2 * startBytesMin);
}

/**
 * A node that cannot start frees no space either: on a full disk what it can do without goes, one after the
 * other, until there is room.
 */
export async function makeRoomToStart(
  home: string,
  store: string,
  attemptsDirectories = [join(home, 'attempts'), attemptsElsewhere(home)],
): Promise<void> {
  const oldLogs = (await readdir(join(home, 'logs')).catch(() => []))
    .filter((name) => /\.\d+$/.test(name))
    .map((name) => join(home, 'logs', name));
  const attempts = attemptsDirectories.flatMap((directory) => [
    join(directory, 'trash'),
    join(directory, 'ended'),
  ]);
  const reserves = [store, join(home, 'start')].map(reservePath);
  for (const path of [join(home, 'cache'), ...attempts, ...oldLogs, ...reserves]) {
    if (await isFull(dirname(path))) await rm(path, { recursive: true, force: true });
  }
}

/** False also where there is no such folder, and of file systems that do not tell. */
async function isFull(directory: string): Promise<boolean> {
  const disk = await statfs(directory).catch(() => undefined);
  if (disk === undefined || disk.blocks === 0) return false;
  return (
    disk.bavail * disk.frsize < startBytesMin || (disk.files > 0 && disk.ffree < startFilesMin)
  );
}

/** Deletes all that a node has kept, also outside its folder. */
export async function removeState(home: string): Promise<void> {
  const names = await readdir(home);
  const inHome = names.map((name) => join(home, name));
  for (const path of [attemptsElsewhere(home), ...inHome]) {
    await removeTree(path);
  }
  // A disk of its own stays where it is.
  await rmdir(home).catch(() => {});
}

/** The default file need not be there; one that was named must. */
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

/** Where attempts are whose users cannot reach the home. */
export function attemptsElsewhere(home: string): string {
  const name = createHash('sha256').update(home).digest('hex').slice(0, 16);
  return join('/var/lib/muster-attempts', name);
}

/**
 * Where the folders of the attempts are. As root they run under uids of their own, which must be able
 * to reach them: MUSTER_HOME may be passed through (its contents are private all the same), but a home
 * below a closed folder, such as /root, cannot hold them.
 */
export async function attemptsRoot(home: string): Promise<string> {
  const isRoot = process.getuid?.() === 0;
  if (!isRoot) return join(home, 'attempts');
  await mkdir(home, { recursive: true, mode: 0o711 });
  await chmod(home, 0o711);
  if (await isReachable(home)) return join(home, 'attempts');
  const elsewhere = attemptsElsewhere(home);
  await mkdir(elsewhere, { recursive: true, mode: 0o711 });
  return elsewhere;
}

/**
 * Of the daemon's PATH, what its tasks can use: as root they run under uids of their own. The names of
 * folders that are closed to them are nobody's business.
 */
export async function pathOfTasks(path: string | undefined): Promise<string> {
  const usual = '/usr/local/bin:/usr/bin:/bin';
  if (path === undefined || process.getuid?.() !== 0) return path ?? usual;
  const directories = [...new Set(path.split(':'))];
  const areOpen = await Promise.all(
    directories.map((directory) => realpath(directory).then(isReachable, () => false)),
  );
  return directories.filter((_, at) => areOpen[at]).join(':') || usual;
}

/** May everybody pass through it and all folders above? */
async function isReachable(path: string): Promise<boolean> {
  for (let directory = path; ; directory = dirname(directory)) {
    if (((await stat(directory)).mode & 0o001) === 0) return false;
    if (directory === dirname(directory)) return true;
  }
}
