/** Stores volumes and caches, and transfers their ownership between attempts. */

import { basename, join } from 'node:path';
import { driverLimits } from '../../domain/runtimes/limits.ts';
import { MusterError } from '../../lib/errors.ts';
import { Directory, treeDepthMax } from '../../lib/linux/directory.ts';
import { serviceUids } from '../../lib/system/service-users.ts';
import { ContainerLayers } from '../exec-driver/container-layers.ts';
import { MountStage } from '../mounts/mount-stage.ts';
import { MountedDirectories } from '../mounts/mounted-directories.ts';
import { PathClaims } from '../mounts/path-claims.ts';
import { CacheClaims } from './cache-claims.ts';
import { openWorkspace, removeWorkspace, workspaceExists } from './private-workspace.ts';
import { VolumeLoans } from './volume-loans.ts';

/**
 * The directory of all volumes. It is inside the attempts directory, so that runners can access it.
 */
export const volumesDirectory = 'volumes';
export const filesDirectory = 'files';
/**
 * Temporary name of the files directory during a chown, so that an interrupted chown is detected
 * and repeated.
 */
const chownTempDirectory = 'changing';
/** Holds the initial content of a volume until it is complete. */
const fillDirectory = 'files.new';
/** Holds the previous files after an import, until they have been deleted. */
const replacedDirectory = 'files.old';
/**
 * Marks a volume that a container has used since its last chown. Its files can then have any owner and
 * mode, including setuid root, regardless of the owner of its top directory.
 */
const containerMark = 'used-by-container';
/** Has the path of the directory with the `files` of a volume that a restore set aside on another disk. */
const locationFile = 'location';
const pathBytesMax = 4096;

/**
 * Caches are stored as volumes with this name prefix. Users cannot give a volume such a name, so a
 * cache is reachable only through `CacheClaims`.
 */
export const cachePrefix = '_';
const dayMs = 24 * 3_600_000;

export function isCache(name: string): boolean {
  return name.startsWith(cachePrefix);
}

/** The directory with a volume's files, relative to the attempts directory. */
export function volumeFiles(name: string): string {
  return join(volumesDirectory, name, filesDirectory);
}

/**
 * Manages volumes, which are directories that outlive attempts. Sandboxes have different uids, so the
 * files of an idle volume are chowned before a sandbox starts. A sandbox that joins other attempts gets
 * an ID-mapped mount instead. Chown and deletion follow no links, so they are safe even if a process is
 * writing to the volume.
 */
export class VolumeDirectories {
  readonly claims = new PathClaims();
  readonly mounted = new MountedDirectories();
  readonly caches: CacheClaims = new CacheClaims(this, cachePrefix);
  readonly layers: ContainerLayers;
  readonly loans = new VolumeLoans((name) => this.#users.has(name));
  readonly #attemptsDirectory: string;
  /** Volume name → the attempts that are using it → whether its files were given to that attempt. */
  readonly #users = new Map<string, Map<string, boolean>>();
  readonly #filling = new Set<string>();
  readonly #locks = new Map<string, Promise<void>>();

  constructor(attemptsDirectory: string) {
    this.#attemptsDirectory = attemptsDirectory;
    this.layers = new ContainerLayers(attemptsDirectory);
  }

  /**
   * The directory of all volumes. Links in this path are followed, so the machine's owner can move
   * it to another disk.
   */
  get path(): string {
    return join(this.#attemptsDirectory, volumesDirectory);
  }

  /**
   * Records volumes as in use, such as those that an earlier daemon opened.
   * @param writable See `PreparedMounts`.
   */
  adopt(names: readonly string[], attempt: string, writable: readonly string[] = []): void {
    for (const name of names) {
      const users = this.#users.get(name) ?? new Map<string, boolean>();
      this.#users.set(name, users.set(attempt, users.get(attempt) ?? false));
    }
    this.claims.adopt(attempt, writable);
  }

  /** Waits until no other attempt is preparing one of the volumes, and then holds them. */
  async lock(names: readonly string[]): Promise<Disposable> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const earlier = names.flatMap((name) => this.#locks.get(name) ?? []);
    for (const name of names) this.#locks.set(name, promise);
    await Promise.all(earlier);
    return {
      [Symbol.dispose]: () => {
        for (const name of names) {
          this.#filling.delete(name);
          if (this.#locks.get(name) === promise) this.#locks.delete(name);
        }
        resolve();
      },
    };
  }

  /** Whether more than one attempt is using the volume. */
  isShared(name: string): boolean {
    return (this.#users.get(name)?.size ?? 0) > 1;
  }

  isAssignedTo(name: string, attempt: string): boolean {
    return this.#users.get(name)?.get(attempt) === true;
  }

  exists(name: string): boolean {
    using volume = Directory.find(join(this.path, name));
    return volume !== undefined && (hasFiles(volume) || isHalfReplaced(volume));
  }

  /**
   * Throws NOT_FOUND if one of the volumes is missing. A database would initialise an empty directory
   * and appear healthy, which hides the loss of its data.
   */
  assertExist(names: readonly string[] = []): void {
    for (const name of names) {
      if (this.exists(name)) continue;
      if (Directory.exists(join(this.path, name, locationFile)))
        throw new MusterError(
          'CONFLICT',
          `the volume ${name} is on the disk where it was set aside`,
          {
            details: `read it with muster volumes export ${name}, or undo its restore`,
          },
        );
      const path = this.filesOf(name);
      // Put the advice in `details`, because the task's status does not show a suggestion.
      throw new MusterError('NOT_FOUND', `the volume ${name} is missing on its node`, {
        details: `mount its disk or restore its files to ${path}; to start with an empty volume, create that directory`,
      });
    }
  }

  /**
   * Creates the volumes if necessary, and gives the idle ones to the attempt's uid.
   * @param uid Undefined to leave ownership unchanged: attempts share a uid, or the container
   *   manages the owners.
   * @param readOnly Volumes in which the owners that a container has set must be kept.
   */
  async open(
    names: readonly string[],
    attempt: string,
    uid: number | undefined,
    readOnly: readonly string[] = [],
  ): Promise<void> {
    this.adopt(names, attempt);
    for (const name of new Set(names)) {
      const users = this.#users.get(name) ?? new Map<string, boolean>();
      using volume = await this.#create(name);
      const keepsOwners = readOnly.includes(name) && volume.stat(containerMark) !== undefined;
      const isLent = this.loans.attemptOf(name) !== undefined;
      const isAssigned = uid !== undefined && users.size === 1 && !keepsOwners && !isLent;
      if (users.size === 1) await volume.chmod('', 0o700);
      if (isAssigned) await assign(volume, name, uid);
      else if (volume.stat(chownTempDirectory))
        await volume.rename(chownTempDirectory, filesDirectory);
      if (uid === undefined && process.getuid?.() === 0)
        await volume.writeFile(containerMark, '', 0o600);
      users.set(attempt, isAssigned);
    }
  }

  /** Returns an empty directory for the initial content of a volume, or undefined if it has files. */
  async beginFill(name: string): Promise<string | undefined> {
    using volume = Directory.open(join(this.path, name));
    if ((await volume.list(filesDirectory)).length > 0) return undefined;
    await volume.removeTreeSafely(fillDirectory);
    await volume.makeDirectory(fillDirectory, 0o755);
    this.#filling.add(name);
    return join(this.path, name, fillDirectory);
  }

  isFilling(name: string): boolean {
    return this.#filling.has(name);
  }

  /** Moves the content that was staged after `beginFill` into the volume, if there is any. */
  async finishFill(name: string): Promise<void> {
    if (!this.#filling.delete(name)) return;
    using volume = Directory.open(join(this.path, name));
    // A symbolic link from an image could expose any host path.
    const staged = volume.stat(fillDirectory);
    const names = staged?.isDirectory() ? volume.listBytes(fillDirectory) : [];
    const isContainer = volume.stat(containerMark) !== undefined;
    // For a container, use the image's directory even if it is empty, because it sets the volume's
    // owner and mode.
    if (staged?.isDirectory() && (names.length > 0 || isContainer)) {
      const users = this.#users.get(name) ?? new Map<string, boolean>();
      if (users.size <= 1) return await volume.rename(fillDirectory, filesDirectory);
      // Other attempts have mounted the directory, so move the entries into it instead of replacing it.
      const { uid = 0 } = volume.stat(filesDirectory) ?? {};
      if (!isContainer && uid !== staged.uid) await volume.chownTree(fillDirectory, uid);
      using from = volume.openDirectory(fillDirectory);
      using to = volume.openDirectory(filesDirectory);
      for (const entry of names) if (!to.stat(entry)) await from.rename(entry, entry, to);
      if (isContainer && names.length > 0) {
        await volume.chown(filesDirectory, staged.uid, staged.gid);
        await volume.chmod(filesDirectory, staged.mode & 0o7777);
      }
    }
    await volume.removeTreeSafely(fillDirectory);
  }

  /** Fills an idle, empty cache. One `fill` runs at a time, so each sees the free space. */
  async fillIfEmpty(name: string, fill: (path: string) => Promise<void>): Promise<void> {
    using _ = await this.lock([name]);
    if (this.isInUse(name)) return;
    using volume = await this.#create(name);
    const staging = await this.beginFill(name);
    if (staging === undefined) return;
    const turn = await this.lock([cachePrefix]);
    try {
      await fill(staging);
      if (process.getuid?.() === 0) await volume.writeFile(containerMark, '', 0o600);
      await volume.syncFileSystem();
      await this.finishFill(name);
    } finally {
      turn[Symbol.dispose]();
      await volume.removeTreeSafely(fillDirectory);
    }
  }

  isInUse(name: string): boolean {
    return this.#users.has(name);
  }

  /**
   * Deletes expired caches. While the disk is nearly full, also evicts the least recently used
   * ones.
   */
  async evictCaches(wallMs: number): Promise<void> {
    using volumes = Directory.find(this.path);
    if (volumes === undefined) return;
    const all = (await volumes.list('')).filter(isCache).map((name) => {
      // The owner changes when an attempt starts and ends, so ctime is the time of last use. After
      // a daemon restart, a non-root group is the only sign that the cache is in use.
      const { ctimeMs: usedAt = wallMs, gid } = volumes.stat(name) ?? {};
      return { name, usedAt, isHeld: process.getuid?.() === 0 && gid !== 0 };
    });
    const oldestFirst = all.toSorted((a, b) => a.usedAt - b.usedAt);
    for (const { name, usedAt, isHeld } of oldestFirst) {
      const { blocks, bavail } = volumes.statfs();
      const isUnused = wallMs - usedAt > driverLimits.cacheDaysMax * dayMs;
      const isFull = bavail < blocks * driverLimits.cachesFreeFractionMin;
      if ((isUnused || (isFull && !isHeld)) && !this.#users.has(name)) await this.remove(name);
    }
  }

  /** Returns the absolute path of a volume's files. */
  filesOf(name: string): string {
    return join(this.#attemptsDirectory, volumeFiles(name));
  }

  /**
   * Gives the files of an open volume to the user of a container. Their parent directory stays private,
   * because the host has users with the same id, and the container engine mounts the files as root.
   */
  async giveToContainerUser(name: string, uid: number): Promise<void> {
    using volumes = Directory.open(this.path);
    await volumes.changeTree(join(name, filesDirectory), () => ({ uid }));
  }

  /** Makes a volume's files world-writable. Their private parent directory restricts access. */
  async makeWorldWritable(name: string): Promise<void> {
    // The other attempts have the same user, and may rely on the modes that they have set.
    if (this.isShared(name)) return;
    using volumes = Directory.open(this.path);
    await volumes.changeTree(join(name, filesDirectory), (stats) => {
      const isExecutable = stats.isDirectory() || (stats.mode & 0o111) !== 0;
      // Set the whole mode, which also clears setuid and setgid bits. They would be unsafe on a
      // world-writable file.
      return stats.isFile() || stats.isDirectory() ? { mode: isExecutable ? 0o777 : 0o666 } : {};
    });
  }

  /** The writable mounts without the caches, because a task must work without those. */
  durableOf(writable: readonly string[] = []): readonly string[] {
    const caches = join(this.path, cachePrefix);
    return writable.filter((path) => !path.startsWith(caches));
  }

  /** Releases the volumes and mounts of the attempt in this directory. Its processes must have exited. */
  async close(names: readonly string[], attemptDirectory: string): Promise<void> {
    const attempt = basename(attemptDirectory);
    this.claims.release(attempt);
    this.mounted.release(attempt);
    this.caches.release(attempt);
    this.layers.release(attempt);
    if (process.getuid?.() === 0) MountStage.remove(attemptDirectory);
    for (const name of names) {
      const users = this.#users.get(name);
      if (!users?.has(attempt)) continue;
      using volumes = Directory.find(this.path);
      // Revoke access, so that a later attempt with the same uid cannot enter.
      const isNeeded = users.entries().some(([user, isAssigned]) => isAssigned && user !== attempt);
      if (process.getuid?.() === 0 && !isNeeded && volumes?.stat(name))
        await volumes.chown(name, 0, 0);
      users.delete(attempt);
      if (users.size === 0) this.#users.delete(name);
    }
  }

  /** Throws UNAVAILABLE while an attempt or a job is using the volume. */
  assertIdle(name: string): void {
    const user = this.#users.get(name)?.keys().next().value ?? this.loans.attemptOf(name);
    if (user !== undefined) throw inUse(name, user);
  }

  /** Opens an existing volume for a job, which keeps sandboxes from changing its owners. */
  async openForReading(name: string, jobDirectory: string): Promise<void> {
    this.assertExist([name]);
    this.adopt([name], basename(jobDirectory));
    using volume = Directory.open(join(this.path, name));
    await undoHalfReplacement(volume);
    if (volume.stat(chownTempDirectory)) await volume.rename(chownTempDirectory, filesDirectory);
  }

  /** Creates or replaces an idle volume with the files that `fill` writes. Changes nothing if it rejects. */
  async replace(name: string, jobDirectory: string, fill: (path: string) => Promise<void>) {
    using _ = await this.lock([name]);
    this.assertIdle(name);
    this.adopt([name], basename(jobDirectory));
    using volumes = await Directory.create(this.path, 0o711);
    const isNew = volumes.stat(name) === undefined;
    await volumes.makeDirectory(name, 0o700);
    using volume = volumes.openDirectory(name);
    await volume.chmod('', 0o700);
    await undoHalfReplacement(volume);
    for (const left of [fillDirectory, replacedDirectory]) await volume.removeTreeSafely(left);
    await volume.makeDirectory(fillDirectory, 0o755);
    await volume.chmod(fillDirectory, 0o755);
    try {
      await fill(join(this.path, name, fillDirectory));
    } catch (error) {
      await volumes.removeTreeSafely(isNew ? name : join(name, fillDirectory));
      throw error;
    }
    // Restrict the volume to containers, because an archive can contain files with any owner and mode.
    if (process.getuid?.() === 0) await volume.writeFile(containerMark, '', 0o600);
    await volume.syncFileSystem();
    for (const old of [chownTempDirectory, filesDirectory].filter((it) => volume.stat(it)))
      await volume.rename(old, replacedDirectory);
    await volume.rename(fillDirectory, filesDirectory);
    await volume.syncEntries();
    await volume.removeTreeSafely(replacedDirectory);
  }

  /** Creates a volume by moving a directory of the same file system. Never replaces files. */
  async createFrom(name: string, parent: Directory, path: string): Promise<void> {
    using _ = await this.lock([name]);
    this.assertIdle(name);
    using volume = await Directory.create(join(this.path, name), 0o700);
    await volume.chmod('', 0o700);
    if (process.getuid?.() === 0) await volume.writeFile(containerMark, '', 0o600);
    await parent.rename(path, filesDirectory, volume);
    await volume.syncFileSystem();
  }

  async createEmpty(name: string): Promise<void> {
    using _ = await this.#create(name);
  }

  /**
   * Opens the files of a volume for the replica to which it is lent. Rejects with NOT_FOUND.
   * @param use For writing, the files can then have any owner and mode.
   */
  async openFiles(name: string, use?: 'for writing'): Promise<Directory> {
    this.assertExist([name]);
    using volume = Directory.open(join(this.path, name));
    await undoHalfReplacement(volume);
    if (volume.stat(chownTempDirectory)) await volume.rename(chownTempDirectory, filesDirectory);
    if (use && process.getuid?.() === 0 && !volume.stat(containerMark))
      await volume.writeFile(containerMark, '', 0o600);
    return volume.openDirectory(filesDirectory);
  }

  /** Creates the directory of a volume, but not its files. They will be in `location`, if that is set. */
  async reserve(name: string, location: string | undefined): Promise<void> {
    using volume = await Directory.create(join(this.path, name), 0o700);
    if (location === undefined || (await this.#locationOf(name)) === location) return;
    await volume.replaceFile(locationFile, location, 0o600);
    await volume.sync(locationFile);
  }

  async #locationOf(name: string): Promise<string | undefined> {
    using volume = Directory.find(join(this.path, name));
    return (await volume?.read(locationFile, pathBytesMax))?.bytes.toString() || undefined;
  }

  /** Opens the files of a volume that was set aside on another disk. Undefined for any other volume. */
  async findElsewhere(name: string): Promise<Directory | undefined> {
    const location = this.exists(name) ? undefined : await this.#locationOf(name);
    using parent = workspaceExists(location) ? await openWorkspace(location) : undefined;
    return parent?.stat(filesDirectory) && parent.openDirectory(filesDirectory);
  }

  /** Opens the parent of an idle volume's files, for a job that may add files of any owner. */
  async openIdle(name: string): Promise<Directory> {
    this.assertIdle(name);
    const location = this.exists(name) ? undefined : await this.#locationOf(name);
    if (location) return await openWorkspace(location);
    using volume = Directory.open(join(this.path, name));
    await volume.chmod('', 0o700);
    await undoHalfReplacement(volume);
    if (volume.stat(chownTempDirectory)) await volume.rename(chownTempDirectory, filesDirectory);
    if (process.getuid?.() === 0) await volume.writeFile(containerMark, '', 0o600);
    return volume.openDirectory('');
  }

  /** Renames an idle volume, unless that has been done. Rejects with NOT_FOUND if neither name exists. */
  async rename(name: string, to: string): Promise<void> {
    using _ = await this.lock([name, to]);
    this.assertIdle(name);
    using volumes = Directory.find(this.path);
    if (!volumes?.stat(name) || volumes.stat(to)) return this.assertExist([to]);
    await volumes.rename(name, to);
    await volumes.syncEntries();
  }

  /** Creates a directory for restic next to the volumes, and returns its path. */
  async openForRestic(path: string, uid: number = serviceUids.files): Promise<string> {
    using volumes = await Directory.create(this.path, 0o711);
    await volumes.makeDirectory(path, 0o700);
    if (process.getuid?.() === 0) await volumes.chown(path, uid, uid);
    return join(this.path, path);
  }

  /** Deletes a volume. Rejects with UNAVAILABLE while an attempt is using it. */
  async remove(name: string): Promise<void> {
    this.assertIdle(name);
    // A repeated request must not report success while an earlier one is still deleting files.
    using _ = await this.lock([name]);
    this.assertIdle(name);
    using volumes = Directory.find(this.path);
    await removeWorkspace(await this.#locationOf(name));
    await volumes?.removeTreeSafely(name);
  }

  /** Deletes all copies of a cache. Rejects with UNAVAILABLE while an attempt uses one. */
  async removeCache(cache: string): Promise<void> {
    using volumes = Directory.find(this.path);
    const all = (await volumes?.list('')) ?? [];
    const start = `${cachePrefix}${cache}.`;
    const copies = all.filter((it) => it.startsWith(start) && /^\d+$/.test(it.slice(start.length)));
    const used = copies.find((copy) => this.#users.has(copy));
    if (used !== undefined) throw inUse(cache, this.#users.get(used)?.keys().next().value);
    for (const copy of copies) await this.remove(copy);
  }

  async #create(name: string): Promise<Directory> {
    using volumes = await Directory.create(this.path, 0o711);
    await volumes.chmod('', 0o711);
    await volumes.makeDirectory(name, 0o700);
    using volume = volumes.openDirectory(name);
    await undoHalfReplacement(volume);
    if (!hasFiles(volume)) {
      await volume.makeDirectory(filesDirectory, 0o755);
      // The volume counts as existing once its attempt starts, so it must survive a power cut.
      using attempts = Directory.open(this.#attemptsDirectory);
      if (!isCache(name))
        await Promise.all([volume, volumes, attempts].map((one) => one.syncEntries()));
    }
    return volumes.openDirectory(name);
  }
}

function hasFiles(volume: Directory): boolean {
  return [filesDirectory, chownTempDirectory].some((name) => volume.stat(name));
}

/** Whether a crash interrupted `replace` between its two renames. */
function isHalfReplaced(volume: Directory): boolean {
  return !hasFiles(volume) && [replacedDirectory, fillDirectory].every((name) => volume.stat(name));
}

/** Restores the previous files, because the interrupted `replace` never reported success. */
async function undoHalfReplacement(volume: Directory): Promise<void> {
  if (!isHalfReplaced(volume)) return;
  await volume.rename(replacedDirectory, filesDirectory);
  await volume.syncEntries();
}

/** Gives the files of an idle volume to a sandbox's uid. */
async function assign(volume: Directory, name: string, uid: number): Promise<void> {
  const files = volume.stat(filesDirectory);
  const isFromContainer = volume.stat(containerMark) !== undefined;
  if (files?.uid !== uid || isFromContainer) {
    if (files) await volume.rename(filesDirectory, chownTempDirectory);
    let depthMax = 0;
    // The kernel clears the setuid and setgid bits of an executable whose owner is set.
    await volume.changeTree(chownTempDirectory, (stats, depth) => {
      if (stats.isDirectory()) depthMax = Math.max(depthMax, depth);
      return { uid };
    });
    await volume.rename(chownTempDirectory, filesDirectory);
    if (isFromContainer && depthMax >= treeDepthMax) throw tooDeep(name);
    if (isFromContainer) await volume.remove(containerMark);
  }
  await volume.chown('', 0, uid);
  await volume.chmod('', 0o750);
}

function inUse(name: string, attempt: string | undefined): MusterError {
  return new MusterError('UNAVAILABLE', `the volume ${name} is still in use on this node`, {
    details: `attempt ${attempt} is using the volume`,
    suggestion: 'stop that task or service, wait until it has exited, and try again',
  });
}

function tooDeep(name: string): MusterError {
  return new MusterError('UNSATISFIABLE', `the volume ${name} can be used only by containers`, {
    details: `a container nested its directories ${treeDepthMax} levels deep; delete them from a container`,
  });
}
