/**
 * Mounts an account's cached trees under an attempt's working directory. Every mount needs root.
 *
 * While the overlay is mounted on `work/`, the attempt's own files are in `overlay/upper/`. Unmounting moves
 * them back to `work/`, and `trees.json` then still names the trees that belong below them.
 */
import { createHash } from 'node:crypto';
import { dirname, join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import {
  attachMount,
  cloneMount,
  type Descriptor,
  detachMount,
  mountOverlay,
  openUserNamespace,
  setMountAttributes,
} from '../../lib/linux/mount-api.ts';
import { findPrivateDirectory } from '../../lib/system/private-directory.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import type { Launch } from '../ports.ts';
import { OpenedPaths } from './opened-paths.ts';

/** The parent of the accounts' directories, relative to the attempts directory. */
export const accountsDirectory = 'accounts';
const recordName = 'trees.json';
const recordBytesMax = 64 << 10;
/** These override the kernel's defaults. */
const overlayOptions = 'index=off,metacopy=off';
const userNamespacesMax = 128;

/** The namespaces that present the `files` user as another uid. Creating one starts a process. */
const userNamespaces = new Map<number, Descriptor>();

/** Created for the first watched attempt. */
let openedPaths: OpenedPaths | undefined;

/** An account's directory, relative to the attempts directory. Its name may not be a valid file name. */
export function accountPathOf(account = ''): string {
  return `${accountsDirectory}/${createHash('sha256').update(account).digest('hex').slice(0, 32)}`;
}

/**
 * Turns `work/`, which must already belong to `uid`, into an overlay of the launch's trees. Call
 * `unmountWork` when the attempt has ended, or if this function rejects.
 */
export async function mountWork(
  attemptsDirectory: string,
  launch: Pick<Launch, 'directory' | 'account' | 'trees' | 'watchedTree' | 'replica'>,
  uid: number,
): Promise<void> {
  const { directory, account, trees = [], watchedTree } = launch;
  using root = Directory.open(attemptsDirectory);
  using cache = root.openDirectory(`${accountPathOf(account)}/trees`);
  // A replica keeps only the upper layer, so it must move a directory by copying it, as in Docker.
  await mountOn(directory, cache, trees, uid, launch.replica ? 'off' : 'on');
  if (watchedTree === undefined) return;
  using attempt = Directory.open(directory);
  using work = attempt.openDirectory('work');
  using tree = cache.openDirectory(`${watchedTree}/files`);
  openedPaths ??= new OpenedPaths();
  openedPaths.start(directory, work, tree, `${accountPathOf(account)}/${watchedTree}`);
}

/** @param redirects Whether the task can rename a directory of a tree. */
async function mountOn(
  directory: string,
  cache: Directory,
  trees: readonly string[],
  uid: number,
  redirects: 'on' | 'off',
) {
  using attempt = Directory.open(directory);
  await attempt.makeDirectory('overlay', 0o700);
  // Clear the inherited setgid bit, which the overlay would pass on to the task's directories.
  await attempt.chmod('overlay', 0o700);
  for (const name of ['state', 'lower']) await attempt.makeDirectory(`overlay/${name}`, 0o700);
  await attempt.writeFile(recordName, JSON.stringify(trees), 0o600);
  await attempt.rename('work', 'overlay/upper');
  await attempt.makeDirectory('work', 0o700);
  using held = new DisposableStack();
  const open = (path: string) => pathOf(held.use(attempt.openDirectory(path)));
  const mapped = held.use(cloneMount(cache.fd));
  setMountAttributes(mapped, { isReadOnly: true, userNamespace: await userNamespaceFor(uid) });
  // Before Linux 6.15, a layer must be attached while the overlay is being mounted.
  const lower = join(directory, 'overlay', 'lower');
  attachMount(mapped.fd, lower);
  held.defer(() => detachMount(lower));
  const layers = openTrees(held, held.use(Directory.open(lower)), trees);
  // Without `volatile`, unmounting would flush the node's whole file system.
  const upper = `upperdir=${open('overlay/upper')},workdir=${open('overlay/state')},volatile`;
  const options = `redirect_dir=${redirects},${overlayOptions}`;
  mountOverlay(join(directory, 'work'), `lowerdir=${layers.join(':')},${upper},${options}`);
}

/** Whether the attempt's `work/` is an overlay, or was one when the machine stopped. */
export function hasOverlay(directory: string): boolean {
  return process.getuid?.() === 0 && Directory.exists(join(directory, 'overlay'));
}

/** Ends the watch of `Launch.watchedTree`. See `DriverExit.openedPaths`. */
export function takeOpenedPaths(directory: string): readonly string[] | undefined {
  return openedPaths?.stop(directory);
}

/** Undoes `mountWork`, even after a crash or a reboot. Does nothing if the attempt has no overlay. */
export async function unmountWork(directory: string): Promise<void> {
  takeOpenedPaths(directory);
  if (!hasOverlay(directory)) return;
  using attempt = Directory.open(directory);
  for (const path of ['work', 'overlay/lower']) detachMount(join(directory, path));
  // This replaces the empty mount point, which also removes the mount from other mount namespaces.
  if (attempt.stat('overlay/upper')) await attempt.rename('overlay/upper', 'work');
  await attempt.removeTreeSafely('overlay');
}

/** The trees with which the attempt was launched, topmost first. */
export async function readTrees(attempt: Pick<Directory, 'read'>): Promise<readonly string[]> {
  const text = String((await attempt.read(recordName, recordBytesMax))?.bytes ?? '');
  // `mountWork` wrote this file. A power cut can leave it incomplete.
  return text.endsWith(']') ? (JSON.parse(text) as string[]) : [];
}

/** Mounts a read-only view of what an ended attempt saw in `work/`, with the owners as they are on disk. */
export function mountView(
  target: string,
  work: Directory,
  cache: Directory,
  trees: readonly string[],
): void {
  using held = new DisposableStack();
  const layers = [pathOf(work), ...openTrees(held, cache, trees)];
  mountOverlay(target, `lowerdir=${layers.join(':')},redirect_dir=on,${overlayOptions}`);
}

/** Tests whether attempts can have overlays: Linux 5.19, a suitable file system, and the right to mount. */
export async function canMountTrees(attemptsDirectory: string): Promise<boolean> {
  using root = Directory.open(attemptsDirectory);
  // Below a private directory, each runner has its own mount namespace and would not see the overlay.
  if (findPrivateDirectory(dirname(root.realPath())) !== undefined) return false;
  const probe = `${accountsDirectory}/.probe`;
  const directory = join(attemptsDirectory, probe);
  const remove = async () => {
    await unmountWork(directory);
    await root.removeTreeSafely(probe);
  };
  try {
    await remove();
    for (const path of ['work', 'trees/tree/files/directory'])
      await root.makeDirectory(`${probe}/${path}`, 0o700);
    await root.chownTree(`${probe}/trees`, serviceUids.files);
    using cache = root.openDirectory(`${probe}/trees`);
    await mountOn(directory, cache, ['tree'], serviceUids.daemon, 'on');
    // The kernel turns `redirect_dir` off if the file system has no extended attributes.
    await root.rename(`${probe}/work/directory`, `${probe}/work/renamed`);
    return root.stat(`${probe}/work/renamed`)?.uid === serviceUids.daemon;
  } catch {
    return false;
  } finally {
    await remove().catch(() => {});
  }
}

function pathOf({ fd }: Directory): string {
  return `/proc/self/fd/${fd}`;
}

/** The account's file process controls the entries of `cache`, so the layers are named by descriptor. */
function openTrees(held: DisposableStack, cache: Directory, trees: readonly string[]): string[] {
  return trees.map((name) => {
    if (cache.stat(`${name}/files`)) return pathOf(held.use(cache.openDirectory(`${name}/files`)));
    throw new MusterError('UNAVAILABLE', "the task's files are no longer in the node's cache");
  });
}

/** The result is valid until the caller next waits. */
async function userNamespaceFor(uid: number): Promise<Descriptor> {
  const known = userNamespaces.get(uid);
  if (known) return known;
  const onDisk = { uid: serviceUids.files, gid: serviceUids.files };
  const created = await openUserNamespace({ onDisk, shownAs: { uid, gid: uid }, count: 1 });
  const [oldest = uid] = userNamespaces.size >= userNamespacesMax ? userNamespaces.keys() : [];
  for (const replaced of [uid, oldest]) {
    userNamespaces.get(replaced)?.[Symbol.dispose]();
    userNamespaces.delete(replaced);
  }
  userNamespaces.set(uid, created);
  return created;
}
