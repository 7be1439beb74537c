/**
 * Divides the data directory between root and the service users.
 *
 * The directory belongs to root, and the daemon's group can write to it. The sticky bit keeps the daemon
 * from renaming or deleting root's entries, so the privileged process can rely on their paths. This also
 * migrates a directory that was written entirely by root: by an earlier version, or by `muster restore`.
 */
import { execFile } from 'node:child_process';
import { chmod, chown, lstat, mkdir, readdir, rm, stat, symlink } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { groupSocketDirectory, groupSocketPath } from '../../lib/data-directory.ts';
import { MusterError } from '../../lib/errors.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { writeApprovedShares } from '../approved-shares.ts';

const { daemon } = serviceUids;

/**
 * The entries that the daemon owns. The data directory may also contain unrelated files, which must keep
 * their owner.
 */
const daemonEntries =
  /^(identity(\.(old|new)-.*)?|ca|secrets|blobs|stdin|cache|programs|services|start-reserve|lending\.json|agent-rpc\.key|members\.snapshot|muster\.sock)$/;

/** Root's directories: name, group and mode. They exist before the daemon could create them. */
const rootDirectories = [
  ['attempts', 0, 0o711],
  ['containers', 0, 0o700],
  ['ports', serviceUids.gateway, 0o751],
  ['run', 0, 0o711],
  ['logs', daemon, 0o1770],
] as const;

/**
 * Sets the owners and modes. Rejects with INVALID_CONFIG if one of root's entries was replaced.
 * @param store Path of the store's database, which may be outside the data directory.
 */
export async function divideDataDirectory(home: string, store: string): Promise<void> {
  await chown(home, 0, daemon);
  await chmod(home, 0o1771);
  for (const [name, gid, mode] of rootDirectories) {
    const path = join(home, name);
    await assertNotPlanted(path);
    await mkdir(path, { recursive: true, mode: 0o700 });
    await chown(path, 0, gid);
    await chmod(path, mode);
  }
  await shareConfigFile(join(home, 'muster.toml'));
  await adoptSharesOfRoot(home);
  const logs = join(home, 'logs');
  await giveTo(daemon, [
    ...(await entriesOf(home, (name) => daemonEntries.test(name))),
    ...(await entriesOf(logs, (name) => name.startsWith('muster.log'))),
    ...(await storeEntries(home, store)),
  ]);
}

/** Rejects if a service user owns the path, which a compromised process could have created. */
export async function assertNotPlanted(path: string): Promise<void> {
  const found = await lstat(path).catch(() => undefined);
  if (found === undefined || !Object.values<number>(serviceUids).includes(found.uid)) return;
  throw new MusterError('INVALID_CONFIG', `${path} must not belong to one of Muster's own users`, {
    details: `its owner is uid ${found.uid}, but only the owner of this machine may create it`,
    suggestion: `check its content, then delete it or run: chown root ${path}`,
  });
}

/** Lets the daemon read the configuration file, which is part of a backup. */
async function shareConfigFile(path: string): Promise<void> {
  const found = await lstat(path).catch(() => undefined);
  if (!found?.isFile() || (found.mode & 0o004) !== 0) return;
  await chown(path, found.uid, daemon);
  await chmod(path, (found.mode & 0o700) | 0o040);
}

/** The store's files. SQLite also creates files next to them, so a dedicated directory is included. */
async function storeEntries(home: string, store: string): Promise<readonly string[]> {
  const directory = dirname(store);
  const isStoreFile = (name: string) => name.startsWith(basename(store));
  if (directory === home) return await entriesOf(home, isStoreFile);
  const isDedicated = (await entriesOf(directory, (name) => !isStoreFile(name))).length === 0;
  const isShared = ((await stat(directory).catch(() => undefined))?.mode ?? 0o002) & 0o002;
  return isDedicated && !isShared ? [directory] : await entriesOf(directory, isStoreFile);
}

async function entriesOf(directory: string, isMatch: (name: string) => boolean) {
  const names = await readdir(directory).catch(() => []);
  return names.filter(isMatch).map((name) => join(directory, name));
}

/**
 * Changes the owner of each tree that the user does not own yet. chown(1) follows no symbolic links and
 * changes a directory after its content, so an interrupted migration is resumed at the next start.
 */
export async function giveTo(uid: number, paths: readonly string[]): Promise<void> {
  const owners = await Promise.all(paths.map(async (path) => (await lstat(path)).uid));
  const foreign = paths.filter((_, index) => owners[index] !== uid);
  if (foreign.length === 0) return;
  await promisify(execFile)('chown', ['-hR', `${uid}:${uid}`, '--', ...foreign]);
}

/** Prepares the location of the socket for members of `socket_group`. */
export async function prepareGroupSocket(): Promise<void> {
  await mkdir(groupSocketDirectory, { recursive: true });
  await chown(groupSocketDirectory, daemon, daemon);
  await chmod(groupSocketDirectory, 0o755);
  await rm(groupSocketPath, { force: true });
  await symlink(join(groupSocketDirectory, basename(groupSocketPath)), groupSocketPath);
}

/** Approves the shares in lending rules that root wrote: an earlier version, or `muster restore`. */
async function adoptSharesOfRoot(home: string): Promise<void> {
  const file = await lstat(join(home, 'lending.json')).catch(() => undefined);
  if (!file?.isFile() || file.uid !== 0) return;
  const { JsonLendingFile } = await import('../../cluster/lending/rules-file.ts');
  // The daemon reports a file that is not valid.
  const rules = await new JsonLendingFile(home).read().catch(() => undefined);
  await writeApprovedShares(home, rules?.directories ?? []);
}
