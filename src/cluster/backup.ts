import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import {
  access,
  chmod,
  cp,
  mkdir,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { basename, dirname, join, relative } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { MusterError, succeeds, toMusterError } from '../lib/errors.ts';
import type { Clock } from '../lib/ports/clock.ts';
import { type Static, Type } from '../lib/schema.ts';
import { lockFileName, lockHome } from '../lib/system/directory-lock.ts';
import { readAuthorityFiles, syncPath } from '../lib/system/private-files.ts';
import { matches } from '../lib/validate.ts';
import { storeFileName } from '../platform/store/data-directory.ts';
import type { Store } from '../platform/store/ports.ts';
import { verifyBackup } from '../platform/store/sqlite/backup.ts';
import { identityDirectory, openIdentity } from './identity/identity-directory.ts';
import type { MachineMarks } from './identity/model/machine-ids.ts';

const manifestName = 'manifest.json';
const authorityDirectory = 'ca';
/** What the secrets in the store are encrypted with. */
export const secretsDirectory = 'secrets';
/** What a controller needs beside its store: keys, inputs and standard input of waiting tasks. */
const copiedDirectories = ['identity', authorityDirectory, secretsDirectory, 'blobs', 'stdin'];
const copiedFiles = ['muster.toml', 'lending.json'];

const Manifest = Type.Object({
  format: Type.Literal(1),
  created_at: Type.String(),
  files: Type.Array(
    Type.Object({ path: Type.String(), size_bytes: Type.Integer(), sha256: Type.String() }),
  ),
});
type Manifest = Static<typeof Manifest>;

/**
 * Writes a backup of this controller into a new folder (0700: it holds the CA's key) while it runs.
 * Rejects with CONFLICT when the folder has anything in it, STORAGE_FULL.
 */
export async function createBackup(
  home: string,
  store: Store,
  directory: string,
  clock: Clock,
): Promise<readonly string[]> {
  refuseNames(directory, await readdir(directory).catch(() => []));
  const partial = `${directory}.partial`;
  await rm(partial, { recursive: true, force: true });
  try {
    await mkdir(dirname(partial), { recursive: true });
    // Must be new: in a folder that others may write to, one of theirs would get the keys.
    await mkdir(partial, { mode: 0o700 });
    // The CA may be replaced meanwhile: of the keys before and after, the store says which one counts.
    await copyIfThere(join(home, authorityDirectory), join(partial, authorityDirectory));
    await store.backup(join(partial, storeFileName));
    verifyBackup(join(partial, storeFileName));
    for (const name of [...copiedDirectories, ...copiedFiles])
      await copyIfThere(join(home, name), join(partial, name));
    const manifest = await describe(partial, clock.wallNow());
    await writeFile(join(partial, manifestName), JSON.stringify(manifest, null, 1), {
      mode: 0o600,
    });
    await rm(directory, { recursive: true, force: true });
    await rename(partial, directory);
    return manifest.files.map(({ path }) => path);
  } catch (error) {
    await rm(partial, { recursive: true, force: true });
    throw toMusterError(error);
  }
}

/** Throws CONFLICT when there are any: nothing that is in a folder is written over. */
function refuseNames(directory: string, names: readonly string[]): void {
  if (names.length === 0) return;
  throw new MusterError('CONFLICT', 'the folder is not empty', {
    details: `${directory} holds ${names.slice(0, 5).join(', ')}`,
    suggestion: 'name a new folder, or move what is there away first',
  });
}

async function copyIfThere(from: string, to: string): Promise<void> {
  const found = await stat(from).catch(() => undefined);
  if (!found) return;
  await mkdir(dirname(to), { recursive: true, mode: 0o700 });
  await cp(from, to, { recursive: true, preserveTimestamps: true });
}

async function describe(directory: string, wallNow: number): Promise<Manifest> {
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

/** SHA-256 of a file, in hexadecimal. */
async function hashOf(path: string): Promise<string> {
  const hash = createHash('sha256');
  await pipeline(createReadStream(path), hash);
  return hash.digest('hex');
}

/** In MUSTER_HOME, which may be a mount of its own. While it is there, what is beside it is not whole. */
const partialName = 'restore.partial';

export interface RestoredBackup {
  /** Their paths in the backup. */
  readonly files: readonly string[];
  /** When the backup was made, ISO 8601. */
  readonly createdAt: string;
  /** It is of another machine than this one. */
  readonly isMoved: boolean;
}

/**
 * Brings a backup back into an empty data folder, after every file was found to be what was written: all of
 * it or nothing. Rejects with CONFLICT when something is there, INVALID_ARGUMENT when the backup is damaged,
 * STORAGE_FULL.
 * @param marks of this machine
 * @param findStore where the settings of the backup want the store to be
 */
export async function restoreBackup(
  { directory, home, marks }: { directory: string; home: string; marks: MachineMarks },
  findStore: () => Promise<string>,
): Promise<RestoredBackup> {
  const manifest = await checkedManifest(directory);
  const store = await findStore();
  const files = manifest.files.map(({ path }) => path);
  await mkdir(home, { recursive: true, mode: 0o700 });
  const unlock = await lockHome(home);
  try {
    await emptyHalfRestored(home);
    refuseNames(home, await namesIn(home));
    if (await succeeds(access(store))) refuseNames(dirname(store), [basename(store)]);
    await chmod(home, 0o700);
    await bringBack({ directory, files, home, store });
    const { kind } = await openIdentity(home, marks);
    return { files, createdAt: manifest.created_at, isMoved: kind === 'moved' };
  } catch (error) {
    throw toMusterError(error);
  } finally {
    await unlock();
  }
}

/** Rejects with INVALID_CONFIG when a restore into this data folder was cut short. */
export async function refuseHalfRestored(home: string): Promise<void> {
  if (!(await succeeds(access(join(home, partialName))))) return;
  throw new MusterError('INVALID_CONFIG', 'a restore into this data folder was cut short', {
    details: `${home} holds only a part of the backup`,
    suggestion: 'do it again: muster restore FOLDER',
  });
}

interface Restore {
  readonly directory: string;
  readonly files: readonly string[];
  readonly home: string;
  readonly store: string;
}

async function bringBack({ directory, files, home, store }: Restore): Promise<void> {
  const partial = join(home, partialName);
  const inHome = relative(home, store);
  const isInHome = !inHome.startsWith('..');
  const newStore = isInHome ? join(partial, inHome) : `${store}.partial`;
  try {
    await mkdir(partial, { mode: 0o700 });
    for (const path of files) {
      await copyIfThere(
        join(directory, path),
        path === storeFileName ? newStore : join(partial, path),
      );
    }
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
    await emptyHalfRestored(home);
    // Where its folder is missing there is nothing to delete: what counts is the first error.
    if (!isInHome) await rm(newStore, { force: true }).catch(() => {});
    throw error;
  }
}

/** No node starts in such a folder, so that all in it is of the restore that was cut short. */
async function emptyHalfRestored(home: string): Promise<void> {
  if (!(await succeeds(access(join(home, partialName))))) return;
  const others = (await namesIn(home)).filter((name) => name !== partialName);
  for (const name of [...others, partialName]) await rm(join(home, name), { recursive: true });
}

async function namesIn(home: string): Promise<readonly string[]> {
  return (await readdir(home)).filter((name) => name !== lockFileName);
}

async function syncAll(directory: string): Promise<void> {
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
    await syncPath(join(entry.parentPath, entry.name));
  }
  await syncPath(directory);
}

async function checkedManifest(directory: string): Promise<Manifest> {
  const manifest = await readManifest(directory);
  for (const file of manifest.files) {
    const path = join(directory, file.path);
    if (relative(directory, path).startsWith('..'))
      throw damaged(file.path, 'leads out of the backup');
    const hash = await hashOf(path).catch((error: unknown) => {
      throw damaged(file.path, error instanceof Error ? error.message : String(error));
    });
    if (hash !== file.sha256) throw damaged(file.path, 'was changed since');
  }
  verifyBackup(join(directory, storeFileName));
  return manifest;
}

async function readManifest(directory: string): Promise<Manifest> {
  try {
    const manifest: unknown = JSON.parse(await readFile(join(directory, manifestName), 'utf8'));
    if (matches(Manifest, manifest)) return manifest;
  } catch (error) {
    throw damaged(manifestName, error instanceof Error ? error.message : String(error));
  }
  throw damaged(manifestName, 'is of an unknown form');
}

function damaged(path: string, what: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'this is no complete backup', {
    details: `${path} ${what}`,
    suggestion: 'use another backup',
  });
}

/**
 * Why a node that does not run could not start with what is in its data folder; null: it could. Changes
 * nothing, and reads the whole store of a controller, during which nothing else is done.
 * @param roles of the node; null: it is in no cluster, or we may not read it
 */
export async function stateProblem(
  home: string,
  findStore: () => string,
  roles: readonly string[] | null = null,
): Promise<MusterError | null> {
  try {
    await refuseHalfRestored(home);
    const hasAuthority = (await readAuthorityFiles(home)).length > 0;
    if (roles === null) {
      // A first start that was cut short has an identity, and goes on with the next.
      const isLost = hasAuthority && !existsSync(identityDirectory(home));
      return isLost ? lost('its identity', `${identityDirectory(home)} is missing`) : null;
    }
    if (!roles.includes('controller')) return null;
    if (!hasAuthority) return lost('the key of its cluster', `${home}/ca is incomplete`);
    const store = findStore();
    const { hasCluster } = verifyBackup(store);
    return hasCluster ? null : lost('its cluster', `${store} knows none`);
  } catch (error) {
    const problem = toMusterError(error);
    // Of a newer Muster, or half restored: that says what to do itself.
    if (problem.code === 'INVALID_CONFIG') return problem;
    // Anything else is no fault of the store: a daemon that does not answer may have it, for example.
    const isLost = problem.code === 'NOT_FOUND' || problem.code === 'INVALID_ARGUMENT';
    return isLost ? lost('its store', problem.details ?? problem.message) : null;
  }
}

function lost(what: string, details: string): MusterError {
  return new MusterError('INVALID_CONFIG', `this controller has lost ${what}`, {
    details,
    suggestion: 'bring it back from a backup, into an empty MUSTER_HOME: muster restore FOLDER',
  });
}
