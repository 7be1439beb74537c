/** Backup and restore of a controller's data directory, and a check for lost controller state. */

import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import {
  access,
  chmod,
  cp,
  mkdir,
  readdir,
  readFile,
  realpath,
  rename,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { readAuthorityFiles } from '../../../cluster/membership/identity/authority-files.ts';
import {
  identityDirectory,
  openIdentity,
} from '../../../cluster/membership/identity/identity-directory.ts';
import type { MachineIds } from '../../../cluster/membership/identity/model/machine-ids.ts';
import {
  controllerSetOf,
  promotedSet,
  withControllerSet,
} from '../../../domain/cluster/controller-set.ts';
import { JoinAnswer } from '../../../domain/cluster/join-messages.ts';
import { membershipPath } from '../../../lib/data-directory.ts';
import { MusterError, succeeds, toMusterError } from '../../../lib/errors.ts';
import { readMounts } from '../../../lib/linux/mount-table.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type Static, Type } from '../../../lib/schema.ts';
import { assertDataFormat, hasOtherFormat } from '../../../lib/system/data-format.ts';
import { lockDataDirectory, lockFileName } from '../../../lib/system/directory-lock.ts';
import { readPrivateFile, syncPath, writePrivateFile } from '../../../lib/system/private-files.ts';
import { matches } from '../../../lib/validate.ts';
import { readConfigFile, replaceConfigFile } from '../../../platform/config/config-file.ts';
import { loadConfig, textOf } from '../../../platform/config/model/config.ts';
import { withSetting } from '../../../platform/config/model/edit.ts';
import { storeFileName, storePath } from '../../../platform/store/data-directory.ts';
import { isPostgresUrl } from '../../../platform/store/model.ts';
import type { Store } from '../../../platform/store/ports.ts';
import { verifyBackup } from '../../../platform/store/sqlite/backup.ts';

export const manifestName = 'manifest.json';
const authorityDirectory = 'ca';
/** The directory of the key that encrypts the secrets in the store. */
export const secretsDirectory = 'secrets';
export const keyDirectories = ['identity', authorityDirectory, secretsDirectory];
/** Controller state outside the store: keys, and the input files and stdin of queued tasks. */
const copiedDirectories = [...keyDirectories, 'blobs', 'stdin'];
export const settingsFiles = ['muster.toml', 'lending.json'];
/** In the data directory. It holds an encrypted backup while that is created or extracted. */
export const stagingDirectory = 'backup-staging';

const Manifest = Type.Object({
  format: Type.Literal(1),
  created_at: Type.String(),
  files: Type.Array(
    Type.Object({ path: Type.String(), size_bytes: Type.Integer(), sha256: Type.String() }),
  ),
});
export type Manifest = Static<typeof Manifest>;

const innerPartialName = 'muster-backup.partial';

/**
 * Writes a backup of a running controller to a new directory, with mode 0700 because it holds the
 * CA key. Rejects with CONFLICT if the directory is not empty, or with STORAGE_FULL.
 * @param collectFiles Brings the task files of other controllers into the data directory.
 */
export async function createBackup(
  home: string,
  store: Store,
  directory: string,
  clock: Clock,
  collectFiles: () => Promise<void> = async () => {},
): Promise<readonly string[]> {
  return await writeBackup(directory, clock, async (partial) => {
    // The CA may be rotated during the backup, so copy the CA keys both before and after copying
    // the store. The store records which CA is current.
    await copyIfExists(join(home, authorityDirectory), join(partial, authorityDirectory));
    await store.backup(join(partial, storeFileName));
    verifyBackup(join(partial, storeFileName));
    // Files are stored before the commits that refer to them, so collect them after the store.
    await collectFiles();
    for (const name of [...copiedDirectories, ...settingsFiles])
      await copyIfExists(join(home, name), join(partial, name));
  });
}

/** Has `fill` write to a private directory, which then becomes the backup. Returns the paths of its files. */
export async function writeBackup(
  directory: string,
  clock: Clock,
  fill: (partial: string) => Promise<void>,
): Promise<readonly string[]> {
  const names = await readdir(directory).catch(() => []);
  assertEmpty(
    directory,
    names.filter((name) => name !== 'lost+found' && name !== innerPartialName),
  );
  const real = await realpath(directory).catch(() => undefined);
  // A mount point cannot be replaced, and its parent is on another disk.
  const isKept = names.length > 0 || readMounts().some(({ mountPoint }) => mountPoint === real);
  const partial = isKept ? join(directory, innerPartialName) : `${directory}.partial`;
  try {
    await rm(partial, { recursive: true, force: true });
    await mkdir(dirname(partial), { recursive: true });
    // This fails if the directory exists, on purpose. In a shared parent directory, another user
    // could have created it in order to read the keys.
    await mkdir(partial, { mode: 0o700 });
    await fill(partial);
    const files = await finishBackup(partial, clock.wallNow());
    await (isKept ? moveUp(partial) : rename(partial, directory));
    await syncPath(dirname(partial));
    return files;
  } catch (error) {
    throw toMusterError(error);
  } finally {
    await rm(partial, { recursive: true, force: true }).catch(() => {});
  }
}

/** Moves the entries of a backup to its parent, where they stay private. The manifest completes them. */
async function moveUp(partial: string): Promise<void> {
  const names = (await readdir(partial)).filter((name) => name !== manifestName);
  for (const name of [...names, manifestName]) {
    const path = join(partial, name);
    await chmod(path, (await stat(path)).mode & 0o700);
    await rename(path, join(dirname(partial), name));
  }
}

/** Writes the manifest, and flushes the backup to disk. Returns the paths of its files. */
async function finishBackup(directory: string, wallNow: number): Promise<readonly string[]> {
  const manifest = await buildManifest(directory, wallNow);
  await writeFile(join(directory, manifestName), JSON.stringify(manifest, null, 1), {
    mode: 0o600,
  });
  await syncAll(directory);
  return manifest.files.map(({ path }) => path);
}

/** Whether a path in a backup is part of the daemon's state, as opposed to the owner's configuration. */
export function isDaemonState(path: string): boolean {
  return [...copiedDirectories, storeFileName, 'lending.json'].includes(path.split('/')[0]);
}

/** Throws CONFLICT unless `names` is empty, so that existing files are never overwritten. */
function assertEmpty(directory: string, names: readonly string[]): void {
  if (names.length === 0) return;
  const keepsBackups = names.includes('identity') && names.includes('backups');
  throw new MusterError('CONFLICT', 'the directory is not empty', {
    details: `${directory} contains ${names.slice(0, 5).join(', ')}`,
    suggestion: keepsBackups
      ? 'to turn this worker into the controller, start it and run: muster promote; otherwise use a new directory'
      : 'use a new directory, or move the existing files first',
  });
}

async function copyIfExists(from: string, to: string): Promise<void> {
  const found = await stat(from).catch(() => undefined);
  if (!found) return;
  await mkdir(dirname(to), { recursive: true, mode: 0o700 });
  // Files that are still being received can disappear during the copy.
  const filter = (path: string) => !path.endsWith('/blobs/incoming');
  await cp(from, to, { recursive: true, preserveTimestamps: true, dereference: true, filter });
}

async function buildManifest(directory: string, wallNow: number): Promise<Manifest> {
  const found = await readdir(directory, { recursive: true, withFileTypes: true });
  const described = [];
  for (const entry of found) {
    if (!entry.isFile()) continue;
    const absolute = join(entry.parentPath, entry.name);
    const path = relative(directory, absolute);
    const { size } = await stat(absolute);
    described.push({ path, size_bytes: size, sha256: await hashOf(absolute) });
  }
  return { format: 1, created_at: new Date(wallNow).toISOString(), files: described };
}

/** Returns the SHA-256 digest of a file as hexadecimal. */
export async function hashOf(path: string): Promise<string> {
  const hash = createHash('sha256');
  await pipeline(createReadStream(path), hash);
  return hash.digest('hex');
}

/**
 * Staging directory for a restore. It is inside MUSTER_HOME, which may be a separate mount. While
 * it exists, the rest of the data directory is incomplete.
 */
const partialName = 'restore.partial';

export interface RestoredBackup {
  /** Paths of the restored files, relative to the backup directory. */
  readonly files: readonly string[];
  /** Creation time of the backup, in ISO 8601 format. */
  readonly createdAt: string;
  /** True if the backup was taken on a different machine. */
  readonly isMoved: boolean;
  /** True if the `store` setting named PostgreSQL. The restored store is SQLite nevertheless. */
  readonly wasPostgres: boolean;
}

interface RestoreRequest {
  readonly directory: string;
  readonly home: string;
  readonly machineIds: MachineIds;
  readonly wallNow: number;
  /** Skips the check that the cluster in the backup is no longer running. */
  readonly isForced: boolean;
}

/**
 * Verifies every checksum, then restores a backup into an empty data directory, either completely
 * or not at all. Rejects with CONFLICT if the directory is not empty or the cluster is running,
 * INVALID_ARGUMENT if the backup is corrupt, or STORAGE_FULL.
 * @param machineIds Identifiers of this machine.
 * @param readStoreSetting Returns the `store` setting according to the configuration in the backup.
 */
export async function restoreBackup(
  { directory, home, machineIds, wallNow, isForced }: RestoreRequest,
  readStoreSetting: () => Promise<string>,
): Promise<RestoredBackup> {
  await assertDataFormat(home);
  const manifest = await checkedManifest(directory);
  await assertBackupFormat(directory);
  const setting = await readStoreSetting();
  const store = storePath(setting, home);
  const files = manifest.files.map(({ path }) => path);
  await mkdir(home, { recursive: true, mode: 0o700 });
  const unlock = await lockDataDirectory(home);
  try {
    await cleanInterruptedRestore(home);
    assertEmpty(home, await namesIn(home));
    if (await succeeds(access(store))) assertEmpty(dirname(store), [basename(store)]);
    if (!isForced) await (await import('./running-cluster.ts')).assertClusterIsDown(directory);
    await chmod(home, 0o700);
    await restoreFiles({ directory, files, home, store, wallNow });
    const { kind } = await openIdentity(home, machineIds);
    return {
      files,
      createdAt: manifest.created_at,
      isMoved: kind === 'moved',
      wasPostgres: isPostgresUrl(setting),
    };
  } catch (error) {
    throw toMusterError(error);
  } finally {
    await unlock();
  }
}

async function assertBackupFormat(directory: string): Promise<void> {
  if (!(await hasOtherFormat(directory))) return;
  throw new MusterError('INVALID_CONFIG', 'the backup is from an incompatible version of Muster', {
    details: 'nothing was restored',
    suggestion: 'restore it with the version that created it',
  });
}

/** Rejects with INVALID_CONFIG if a restore into this data directory was interrupted. */
export async function assertNoInterruptedRestore(home: string): Promise<void> {
  if (!(await succeeds(access(join(home, partialName))))) return;
  throw new MusterError('INVALID_CONFIG', 'a restore into this data directory was interrupted', {
    details: `${home} contains only part of the backup`,
    suggestion: 'run the restore again: muster admin restore BACKUP',
  });
}

interface Restore {
  readonly directory: string;
  readonly files: readonly string[];
  readonly home: string;
  readonly store: string;
  readonly wallNow: number;
}

async function restoreFiles({ directory, files, home, store, wallNow }: Restore): Promise<void> {
  const partial = join(home, partialName);
  const inHome = relative(home, store);
  const isInHome = !inHome.startsWith('..');
  const newStore = isInHome ? join(partial, inHome) : `${store}.partial`;
  try {
    await mkdir(partial, { mode: 0o700 });
    for (const path of files) {
      await copyIfExists(
        join(directory, path),
        path === storeFileName ? newStore : join(partial, path),
      );
    }
    await switchToSqlite(partial);
    await startGeneration(partial, wallNow);
    await syncAll(partial);
    for (const name of await readdir(partial)) await rename(join(partial, name), join(home, name));
    if (!isInHome) {
      await syncPath(newStore);
      await rename(newStore, store);
      await syncPath(dirname(store));
    }
    await syncPath(home);
    await rm(partial, { recursive: true });
    await syncPath(home);
  } catch (error) {
    await cleanInterruptedRestore(home);
    // Ignore a cleanup failure (the parent directory may be missing), and report the original
    // error.
    if (!isInHome) await rm(newStore, { force: true }).catch(() => {});
    throw error;
  }
}

/**
 * Makes the restored node the only controller of a new generation. Other controllers in the backup
 * have a different history by now, and must not merge it with the restored one.
 */
async function startGeneration(directory: string, wallNow: number): Promise<void> {
  const text = await readPrivateFile(membershipPath(directory));
  if (text === undefined) return;
  const membership: unknown = JSON.parse(text);
  const isValid = matches(JoinAnswer, membership);
  const own =
    isValid && membership.controllers.find(({ node_id: id }) => id === membership.node.id);
  if (!isValid || !own) throw corruptBackupError('the membership', 'is not that of a controller');
  const set = promotedSet(controllerSetOf(membership), own, Math.round(wallNow));
  const promoted = withControllerSet(membership, set);
  await writePrivateFile(membershipPath(directory), `${JSON.stringify(promoted, null, 1)}\n`);
}

/**
 * Like `restoreBackup`, for a backup that must first be extracted. That happens in the data directory,
 * because the backup contains keys and may not fit in /tmp.
 */
export async function restoreExtracted(
  home: string,
  extract: (directory: string) => Promise<void>,
  restore: (directory: string) => Promise<RestoredBackup>,
): Promise<RestoredBackup> {
  await assertDataFormat(home);
  await mkdir(home, { recursive: true, mode: 0o700 });
  const names = await namesIn(home);
  if (!names.includes(partialName)) assertEmpty(home, names);
  const directory = join(home, stagingDirectory);
  await rm(directory, { recursive: true, force: true });
  try {
    await extract(directory);
    return await restore(directory);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** A restore never writes to PostgreSQL, where other controllers may still be using the database. */
async function switchToSqlite(directory: string): Promise<void> {
  const file = await readConfigFile(directory, null);
  if (file === null || !isPostgresUrl(textOf(loadConfig({ flags: {}, env: {}, file }), 'store')))
    return;
  await replaceConfigFile(file.path, withSetting(file.text, 'store', 'sqlite'));
}

/**
 * Cleans up after an interrupted restore. A node refuses to start in such a directory, so all of
 * its contents came from that restore.
 */
async function cleanInterruptedRestore(home: string): Promise<void> {
  if (!(await succeeds(access(join(home, partialName))))) return;
  const others = (await namesIn(home)).filter((name) => name !== partialName);
  for (const name of [...others, partialName]) await rm(join(home, name), { recursive: true });
}

async function namesIn(home: string): Promise<readonly string[]> {
  return (await readdir(home)).filter((name) => name !== lockFileName && name !== stagingDirectory);
}

export async function syncAll(directory: string): Promise<void> {
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
    await syncPath(join(entry.parentPath, entry.name));
  }
  await syncPath(directory);
}

/** Verifies every file of a backup directory. Rejects with INVALID_ARGUMENT. */
export async function checkedManifest(directory: string): Promise<Manifest> {
  const manifest = await readManifest(directory);
  for (const file of manifest.files) {
    const path = join(directory, file.path);
    if (relative(directory, path).startsWith('..'))
      throw corruptBackupError(file.path, 'is outside the backup directory');
    const hash = await hashOf(path).catch((error: unknown) => {
      throw corruptBackupError(file.path, error instanceof Error ? error.message : String(error));
    });
    if (hash !== file.sha256) throw corruptBackupError(file.path, 'does not match its checksum');
  }
  verifyBackup(join(directory, storeFileName));
  return manifest;
}

async function readManifest(directory: string): Promise<Manifest> {
  try {
    const manifest: unknown = JSON.parse(await readFile(join(directory, manifestName), 'utf8'));
    if (matches(Manifest, manifest)) return manifest;
  } catch (error) {
    throw corruptBackupError(manifestName, error instanceof Error ? error.message : String(error));
  }
  throw corruptBackupError(manifestName, 'has an unknown format');
}

function corruptBackupError(path: string, what: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the backup is incomplete or corrupt', {
    details: `${path} ${what}`,
    suggestion: 'use another backup',
  });
}

/**
 * Checks whether a stopped node could start from its data directory, and returns the error or null.
 * Changes nothing, but blocks the event loop while it reads a controller's entire store.
 * @param findStore Returns the path of the SQLite store, or null if the store is on a server.
 * @param roles The node's roles; null if it is not in a cluster or its membership is unreadable.
 * @param hasOtherControllers If true, missing keys or state are no problem, because the leader sends them.
 */
export async function stateProblem(
  home: string,
  findStore: () => string | null,
  roles: readonly string[] | null = null,
  hasOtherControllers = false,
): Promise<MusterError | null> {
  try {
    await assertNoInterruptedRestore(home);
    const hasAuthority = (await readAuthorityFiles(home)).length > 0;
    if (roles === null) {
      // A CA without a node identity means that state was lost. An interrupted first start is
      // different: it leaves an identity behind, and the next start resumes from it.
      const isLost = hasAuthority && !existsSync(identityDirectory(home));
      return isLost
        ? lostStateError('its identity', `${identityDirectory(home)} is missing`)
        : null;
    }
    if (!roles.includes('controller')) return null;
    if (!hasAuthority && !hasOtherControllers)
      return lostStateError('its CA key', `${home}/ca is incomplete`);
    const store = findStore();
    if (store === null) return null;
    const { hasCluster } = verifyBackup(store);
    return hasCluster || hasOtherControllers
      ? null
      : lostStateError('its cluster record', `${store} contains no cluster`);
  } catch (error) {
    const problem = toMusterError(error);
    // The store is from a newer version, or a restore was interrupted. These errors already include
    // a suggestion, so return them unchanged.
    if (problem.code === 'INVALID_CONFIG') return problem;
    // Only these two codes mean that the store is lost or damaged. Other errors can have other
    // causes, such as an unresponsive daemon that holds the store's lock.
    const isLost = problem.code === 'NOT_FOUND' || problem.code === 'INVALID_ARGUMENT';
    if (isLost && hasOtherControllers) {
      if (problem.code === 'NOT_FOUND') return null;
      return new MusterError('INVALID_CONFIG', 'this controller’s copy of the store is damaged', {
        details: problem.details,
        suggestion:
          'replace the copy: run `muster controllers remove NODE`, start this node, then run `muster controllers add NODE`',
      });
    }
    return isLost ? lostStateError('its store', problem.details ?? problem.message) : null;
  }
}

function lostStateError(what: string, details: string): MusterError {
  return new MusterError('INVALID_CONFIG', `this controller has lost ${what}`, {
    details,
    suggestion: 'restore a backup into an empty MUSTER_HOME: muster admin restore BACKUP',
  });
}
