/**
 * Divides the ownership of the data directory between root and the service users.
 *
 * The directory belongs to root, and the daemon's group can write to it. The sticky bit keeps the
 * daemon from renaming or deleting root's entries, so the privileged process can rely on their
 * paths. This module also divides a directory that root wrote entirely, as in `muster admin restore`.
 *
 * The content of the directory is trusted only before it is first divided. Afterwards, even a new
 * entry that root owns may come from the daemon, which can create root-owned files by running a
 * container.
 */
import { chmod, chown, lchown, lstat, mkdir, readdir, stat, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { MusterError, succeeds } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import {
  isLentMachine,
  lendingFileName,
  rootOwnsLendingRules,
  takeLendingRules,
  writeRootsLendingRules,
} from '../../lib/system/machine-mode.ts';
import { isDivided, serviceUids } from '../../lib/system/service-users.ts';
import { assertOwnedByRoot } from '../../platform/config/config-file.ts';

const { daemon } = serviceUids;

/**
 * The entries that the daemon owns. The data directory may also contain unrelated files, which must keep
 * their owner.
 */
const daemonEntries =
  /^(identity(\.(old|new)-.*)?|ca|etcd|disk-check|superseded-\d+|secrets|backups|backup-staging|former-settings|controller-watch\.json|blobs|stdin|metrics|cache|image-(cache|ids)|share-mounts\.json|programs|services|replicas|start-reserve|(node|listeners)\.json|members\.snapshot|(muster|files)\.sock)$/;

/**
 * Root's directories: name, group and mode. They are created before the daemon starts, so that it
 * cannot create them itself.
 */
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
  const isTrusted = !(await isDivided(home));
  for (const [name, gid, mode] of rootDirectories) {
    const path = join(home, name);
    await assertNotPlanted(path);
    await mkdir(path, { recursive: true, mode: 0o700 });
    await chown(path, 0, gid);
    await chmod(path, mode);
  }
  await reserveConfigFile(join(home, 'muster.toml'), isTrusted);
  const isLent = isLentMachine(home);
  if (isLent && isTrusted) await takeLendingRules(home);
  else if (isLent && !rootOwnsLendingRules(home))
    await writeRootsLendingRules(home, '{"is_on":false}');
  if (isLent) await lchown(join(home, 'lent'), 0, 0);
  const logs = join(home, 'logs');
  const entries = [
    ...(await entriesOf(
      home,
      (name) => daemonEntries.test(name) || (name === lendingFileName && !isLent),
    )),
    ...(await entriesOf(logs, (name) => name.startsWith('muster.log'))),
    ...(await storeEntries(home, store)),
  ];
  for (const path of entries) await giveToDaemon(path, isTrusted);
  // Change the data directory itself last. That marks it as divided, so an interrupted run is
  // resumed at the next start.
  await chown(home, 0, daemon);
  await chmod(home, 0o1771);
}

/**
 * Rejects if a service user owns the path, because a compromised process could then have created
 * it.
 */
export async function assertNotPlanted(path: string): Promise<void> {
  const found = await lstat(path).catch(() => undefined);
  if (found === undefined || !Object.values<number>(serviceUids).includes(found.uid)) return;
  throw new MusterError('INVALID_CONFIG', `${path} must not belong to one of Muster's own users`, {
    details: `its owner is uid ${found.uid}, but only the owner of this machine may create it`,
    suggestion: `check its content, then delete it or run: chown root ${path}`,
  });
}

/**
 * Creates an empty configuration file if there is none, so that the daemon cannot create one. Lets the
 * daemon read the file, which is part of a backup.
 */
async function reserveConfigFile(path: string, isTrusted: boolean): Promise<void> {
  await succeeds(writeFile(path, '', { flag: 'wx' }));
  if (isTrusted) await lchown(path, 0, 0);
  await assertOwnedByRoot(path);
  const found = await lstat(path);
  if (!found.isFile() || (found.mode & 0o004) !== 0) return;
  await chown(path, 0, daemon);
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

/** Changes the owner of a tree, unless the daemon owns it already. Follows no symbolic links. */
async function giveToDaemon(path: string, isTrusted: boolean): Promise<void> {
  using parent = Directory.open(dirname(path));
  const name = basename(path);
  if ((parent.stat(name)?.uid ?? daemon) === daemon) return;
  if (isTrusted) await parent.chownTree(name, daemon);
  // Unlike `chownTree`, `changeTree` skips files that have a hard link outside the tree.
  else await parent.changeTree(name, () => ({ uid: daemon }));
}
