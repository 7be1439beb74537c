/** Stores volumes and caches, and transfers their ownership between attempts. */
import { join } from 'node:path';
import { MusterError } from '../../lib/errors.ts';
import { Directory, treeDepthMax } from '../../lib/linux/directory.ts';
import { driverLimits } from '../limits.ts';

/**
 * The directory of all volumes. It is inside the attempts directory, so that runners can access it.
 */
const volumesDirectory = 'volumes';
const filesDirectory = 'files';
/**
 * Temporary name of the files directory during a chown, so that an interrupted chown is detected
 * and repeated.
 */
const chownTempDirectory = 'changing';
/**
 * Marks a volume that a container has used since its last chown. Its files can then have any owner and
 * mode, including setuid root, regardless of the owner of its top directory.
 */
const containerMark = 'used-by-container';

/**
 * Caches are stored as volumes with this name prefix. Users cannot give a volume such a name, so a
 * cache is reachable only through `claimCaches`.
 */
const cachePrefix = '_';
const dayMs = 24 * 3_600_000;

export function isCache(name: string): boolean {
  return name.startsWith(cachePrefix);
}

/** The directory with a volume's files, relative to the attempts directory. */
export function volumeFiles(name: string): string {
  return join(volumesDirectory, name, filesDirectory);
}

/**
 * Manages volumes, which are directories that outlive attempts. Attempts have different uids, so a
 * volume's files are chowned before each attempt starts. No other attempt uses the volume at that
 * time. As a further safeguard, chown and deletion follow no links, so they are safe even if a
 * process is writing to the volume.
 */
export class VolumeDirectories {
  readonly #attemptsDirectory: string;
  /** Volume name → the attempt that is using it. */
  readonly #users = new Map<string, string>();

  constructor(attemptsDirectory: string) {
    this.#attemptsDirectory = attemptsDirectory;
  }

  /**
   * The directory of all volumes. Links in this path are followed, so the machine's owner can move
   * it to another disk.
   */
  get #path(): string {
    return join(this.#attemptsDirectory, volumesDirectory);
  }

  /** Records volumes as in use, such as those that an earlier daemon opened. */
  adopt(names: readonly string[], attempt: string): void {
    for (const name of names) this.#users.set(name, attempt);
  }

  /**
   * Throws NOT_FOUND if one of the volumes is missing. A database would initialise an empty directory
   * and appear healthy, which hides the loss of its data.
   */
  assertExist(names: readonly string[] = []): void {
    for (const name of names) {
      using volumes = Directory.find(this.#path);
      if ([filesDirectory, chownTempDirectory].some((files) => volumes?.stat(join(name, files))))
        continue;
      const path = this.filesOf(name);
      // The task's status shows the details but not a suggestion.
      throw new MusterError('NOT_FOUND', `the volume ${name} is missing on its node`, {
        details: `mount its disk or restore its files to ${path}; to start with an empty volume, create that directory`,
      });
    }
  }

  /**
   * Creates the volumes if necessary and assigns them to the attempt. Rejects with UNAVAILABLE if
   * another attempt is still using one.
   * @param uid Undefined to leave ownership unchanged: attempts share a uid, or the container
   *   manages the owners.
   */
  async open(names: readonly string[], attempt: string, uid: number | undefined): Promise<void> {
    const taken = names.find((name) => (this.#users.get(name) ?? attempt) !== attempt);
    if (taken !== undefined) throw inUse(taken, this.#users.get(taken));
    this.adopt(names, attempt);
    for (const name of names) await this.#assign(name, uid);
  }

  /**
   * Claims a volume for each cache, to be released with the attempt's other volumes. Concurrent
   * attempts get separate copies, because different uids cannot write to the same one and not every
   * tool supports concurrent access.
   * @param caches Mount path → cache id (owner and name).
   */
  claimCaches(caches: Readonly<Record<string, string>> = {}, attempt: string) {
    const claimed = Object.entries(caches).map(([mountPath, cache]) => {
      let copy = 0;
      while (this.#users.has(`${cachePrefix}${cache}.${copy}`)) copy += 1;
      const name = `${cachePrefix}${cache}.${copy}`;
      this.#users.set(name, attempt);
      return [mountPath, name] as const;
    });
    return Object.fromEntries(claimed);
  }

  /**
   * Deletes expired caches. While the disk is nearly full, also evicts the least recently used
   * ones.
   */
  async evictCaches(wallMs: number): Promise<void> {
    using volumes = Directory.find(this.#path);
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
      const isFull = bavail < blocks * driverLimits.cachesFreeShareMin;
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
    using volumes = Directory.open(this.#path);
    await volumes.changeTree(join(name, filesDirectory), () => ({ uid }));
  }

  /** Makes a volume's files world-writable. Their private parent directory restricts access. */
  async makeWorldWritable(name: string): Promise<void> {
    using volumes = Directory.open(this.#path);
    await volumes.changeTree(join(name, filesDirectory), (stats) => {
      const isExecutable = stats.isDirectory() || (stats.mode & 0o111) !== 0;
      // Writable files must not be setuid or setgid.
      return stats.isFile() || stats.isDirectory() ? { mode: isExecutable ? 0o777 : 0o666 } : {};
    });
  }

  /** Releases the attempt's volumes. Its processes must have exited. */
  async close(names: readonly string[], attempt: string): Promise<void> {
    for (const name of names) {
      if (this.#users.get(name) !== attempt) continue;
      using volumes = Directory.find(this.#path);
      // Revoke access, so that a later attempt with the same uid cannot enter.
      if (process.getuid?.() === 0) await volumes?.chown(name, 0, 0);
      this.#users.delete(name);
    }
  }

  /** Deletes a volume. Rejects with UNAVAILABLE while an attempt is using it. */
  async remove(name: string): Promise<void> {
    if (this.#users.has(name)) throw inUse(name, this.#users.get(name));
    using volumes = Directory.find(this.#path);
    await volumes?.removeTreeSafely(name);
  }

  /** Deletes all copies of a cache. Rejects with UNAVAILABLE while an attempt uses one. */
  async removeCache(cache: string): Promise<void> {
    using volumes = Directory.find(this.#path);
    const all = (await volumes?.list('')) ?? [];
    const start = `${cachePrefix}${cache}.`;
    const copies = all.filter((it) => it.startsWith(start) && /^\d+$/.test(it.slice(start.length)));
    const used = copies.find((copy) => this.#users.has(copy));
    if (used !== undefined) throw inUse(cache, this.#users.get(used));
    for (const copy of copies) await this.remove(copy);
  }

  async #assign(name: string, uid: number | undefined): Promise<void> {
    using volumes = await Directory.create(this.#path, 0o711);
    await volumes.chmod('', 0o711);
    await volumes.makeDirectory(name, 0o700);
    using volume = volumes.openDirectory(name);
    if (!volume.stat(filesDirectory) && !volume.stat(chownTempDirectory)) {
      await volume.makeDirectory(filesDirectory, 0o755);
      // The volume counts as existing once its attempt starts, so it must survive a power cut.
      using attempts = Directory.open(this.#attemptsDirectory);
      if (!isCache(name))
        await Promise.all([volume, volumes, attempts].map((one) => one.syncEntries()));
    }
    await volume.chmod('', 0o700);
    if (uid === undefined) {
      if (volume.stat(chownTempDirectory)) await volume.rename(chownTempDirectory, filesDirectory);
      if (process.getuid?.() === 0) await volume.writeFile(containerMark, '', 0o600);
      return;
    }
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
}

function inUse(name: string, attempt: string | undefined): MusterError {
  return new MusterError('UNAVAILABLE', `the volume ${name} is still in use on this node`, {
    details: `attempt ${attempt} is using the volume`,
  });
}

function tooDeep(name: string): MusterError {
  return new MusterError('UNSATISFIABLE', `the volume ${name} can be used only by containers`, {
    details: `a container nested its directories ${treeDepthMax} levels deep; delete them from a container`,
  });
}
