/**
 * A workspace holds the stage, the fetched files or the earlier files of a part, on the part's file system.
 *
 * On the file system of the volumes, it is the directory of the copy. On another one, it is a private
 * directory as near to the mount point as possible, where few workloads see it. Other users may be able to
 * rename it there, so a job verifies it, and mounts it by its descriptor.
 */

import { accessSync, constants, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { mountOf, readMounts } from '../../lib/linux/mount-table.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import { isConfined } from '../mounts/share-identity.ts';
import { CopyDirectory } from './copy-directory.ts';
import type { CopiedPath, DiskSpace, PartFacts } from './model/jobs.ts';
import { workspacePrefix } from './model/patterns.ts';
import { openWorkspace, removeWorkspace } from './private-workspace.ts';
import type { VolumeDirectories } from './volumes.ts';

type HostPath = Pick<CopiedPath, 'source' | 'identity' | 'project'>;

/** These store owners and modes, honour the capabilities of a job, and can rename any directory. */
const localFileSystems = /^(ext[234]|xfs|btrfs|zfs|f2fs|bcachefs|tmpfs)$/;
const snapshotFileSystems = /^(btrfs|zfs|bcachefs)$/;
/** In the directory of a copy, a file for each part that has its workspace elsewhere, with that path. */
const locationsDirectory = 'workspaces';
const pathBytesMax = 4096;

/** Follows no links. */
export function openHostDirectory(path: string): Directory {
  using root = Directory.open('/');
  return root.openDirectory(path.slice(1));
}

export function statOf(path: string) {
  using root = Directory.open('/');
  return root.stat(path.slice(1));
}

export const nearestDirectory = (path: string): string =>
  statOf(path)?.isDirectory() || path === '/' ? path : nearestDirectory(dirname(path));

/** Equal for the directories between which a rename works: those of one mount and one Btrfs subvolume. */
function renameScopeOf(directory: Directory): string {
  const info = readFileSync(`/proc/self/fdinfo/${directory.fd}`, 'utf8');
  return `${/^mnt_id:.*/m.exec(info)?.[0]} ${directory.stat()?.dev}`;
}

function isWritable({ fd }: Directory): boolean {
  try {
    accessSync(`/proc/self/fd/${fd}`, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** The outermost directory on the mount of a path that can have its workspace, or the empty string. */
function parentFor({ source, identity }: HostPath, mount: string): string {
  const isRoot = process.getuid?.() === 0;
  // Only an admin's work makes Muster write outside a share.
  const bound = identity?.kind === 'admin' ? '/' : (identity?.directory ?? source);
  let found = '';
  for (let path = nearestDirectory(source); path !== '/'; path = dirname(path)) {
    using directory = openHostDirectory(path);
    if (renameScopeOf(directory) !== mount || path.length < bound.length) break;
    // Without root, workloads have the node's own user, so no directory within their reach is private.
    const isPrivate = isRoot || (bound === '/' && path !== source);
    if (isPrivate && isWritable(directory)) found = path;
  }
  return found;
}

const hasInnerMounts = (source: string) =>
  readMounts().some(({ mountPoint }) => mountPoint.startsWith(`${source}/`));

/**
 * Only the containers of an approved project could already create any file that a snapshot may contain. A
 * disk inside the path has its own free space, and may not be in the snapshot at all.
 */
export const allowsDirectRestore = ({ source, project, identity }: HostPath): boolean =>
  project !== undefined &&
  identity !== undefined &&
  !isConfined(identity) &&
  !hasInnerMounts(source);

/** Finds the place of the workspace for a host path, or else for a volume. */
export async function placeFor(
  volumes: VolumeDirectories,
  path?: HostPath,
): Promise<Pick<PartFacts, 'workspace' | keyof DiskSpace | 'method' | 'direct'>> {
  using home = await Directory.create(volumes.path, 0o711);
  const mounts = readMounts();
  const around = (directory: Directory) => mountOf(mounts, directory.realPath());
  const spaceOf = (directory: Directory) => {
    const { bavail, bsize } = directory.statfs();
    const free = Math.min(bavail * bsize, Number.MAX_SAFE_INTEGER) - driverLimits.copyFreeBytesMin;
    const { device: disk = '', type = '' } = around(directory) ?? {};
    return { disk, can_snapshot: snapshotFileSystems.test(type), free_bytes: free };
  };
  if (path === undefined) return { ...spaceOf(home), workspace: '', method: 'rename' };
  const { source, identity } = path;
  using own = openHostDirectory(nearestDirectory(source));
  const isLocal = localFileSystems.test(around(own)?.type ?? '');
  const isAtHome = renameScopeOf(own) === renameScopeOf(home);
  const workspace = isLocal && !isAtHome ? parentFor(path, renameScopeOf(own)) : '';
  const isDirect = allowsDirectRestore(path) && isWritable(own);
  const place = { workspace, ...(isDirect && { direct: spaceOf(own) }) };
  if (!workspace && !isAtHome) return { ...spaceOf(home), ...place, method: 'copy between disks' };
  // A rename would override the permissions of a confined identity, and take inner mounts along.
  const canRename =
    isLocal && identity !== undefined && !isConfined(identity) && !hasInnerMounts(source);
  return { ...spaceOf(own), ...place, method: canRename ? 'rename' : 'copy' };
}

/** The key of the mount stage for the workspaces of a job. */
export const workspacesPlace = (place: string) => `${place}-workspaces`;

/** The workspaces of one copy, as one job uses them. */
export class Workspaces implements Disposable {
  /** The directory of the copy, which no workload can reach. */
  readonly home: CopyDirectory;
  readonly #volumes: VolumeDirectories;
  readonly #clock: Clock;
  readonly #place: string;
  readonly #opened = new DisposableStack();
  readonly #byPath = new Map<string, CopyDirectory>();
  #stage: MountStage | undefined;

  constructor(
    { volumes, clock }: { readonly volumes: VolumeDirectories; readonly clock: Clock },
    home: Directory,
    place: string,
  ) {
    this.home = this.#opened.use(new CopyDirectory(home, clock));
    this.#volumes = volumes;
    this.#clock = clock;
    this.#place = place;
  }

  [Symbol.dispose](): void {
    this.#opened.dispose();
  }

  /** Creates the workspace of a host path. It is recorded first, so that a crash cannot orphan it. */
  async create(id: string, part: string, path: HostPath): Promise<void> {
    const { workspace: parent } = await placeFor(this.#volumes, path);
    if (!parent) return;
    await this.home.entries.makeDirectory(locationsDirectory, 0o700);
    using locations = this.home.entries.openDirectory(locationsDirectory);
    await locations.replaceFile(part, join(parent, workspacePrefix + id), 0o600);
    await locations.sync(part);
    using directory = openHostDirectory(parent);
    await directory.makeDirectory(workspacePrefix + id, 0o700);
    await this.of(part);
  }

  /** Returns the same object for parts that share a workspace. */
  async of(part: string): Promise<CopyDirectory> {
    const path = await locationOf(this.home.entries, part);
    if (path === undefined) return this.home;
    return this.#byPath.get(path) ?? (await this.#openPrivate(path));
  }

  /** Opens the directory that has the `files` of an idle volume. */
  async ofVolume(name: string): Promise<CopyDirectory> {
    return this.#use(await this.#volumes.openIdle(name));
  }

  /** Like `ofVolume`, but creates a missing volume, without its `files`, beside the workspace of a part. */
  async createVolume(name: string, part: string): Promise<CopyDirectory> {
    const beside = await locationOf(this.home.entries, part);
    const path = beside && join(dirname(beside), workspacePrefix + name);
    await this.#volumes.reserve(name, path);
    if (path === undefined) return await this.ofVolume(name);
    using parent = openHostDirectory(dirname(path));
    await parent.makeDirectory(workspacePrefix + name, 0o700);
    return await this.#openPrivate(path);
  }

  async #openPrivate(path: string): Promise<CopyDirectory> {
    const opened = this.#use(await openWorkspace(path));
    this.#byPath.set(path, opened);
    return opened;
  }

  #use(entries: Directory): CopyDirectory {
    const expose = (directory: Directory) => {
      if (process.getuid?.() !== 0) return directory.realPath();
      this.#stage ??= MountStage.create(workspacesPlace(this.#place), 0);
      return this.#stage.add({ fd: directory.fd, isReadOnly: false });
    };
    return this.#opened.use(new CopyDirectory(entries, this.#clock, expose));
  }
}

async function locationOf(copy: Directory, part: string): Promise<string | undefined> {
  const file = join(locationsDirectory, part);
  return (await copy.read(file, pathBytesMax))?.bytes.toString() || undefined;
}

/** Deletes the workspaces that a copy has on other file systems. */
export async function removeWorkspaces(copy: Directory): Promise<void> {
  for (const part of copy.stat(locationsDirectory) ? await copy.list(locationsDirectory) : [])
    await removeWorkspace(await locationOf(copy, part));
}
