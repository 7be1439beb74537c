/** Stores volumes and caches, and transfers their ownership between attempts. */
import { execFile } from 'node:child_process';
import { chmod, chown, lstat, mkdir, readdir, rename, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { MusterError } from '../../lib/errors.ts';
import { removeTree } from '../../lib/system/remove-tree.ts';
import { driverLimits } from '../limits.ts';

const run = promisify(execFile);

/** Inside the attempts directory, so that runners can access it. */
const volumesDirectory = 'volumes';
const filesDirectory = 'files';
/**
 * Temporary name of the files directory during a chown, so that an interrupted chown is detected
 * and repeated.
 */
const chownTempDirectory = 'changing';

/**
 * User-named volumes cannot start with this prefix, so caches are reachable only through
 * `claimCaches`.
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
 * Directories that outlive attempts. Attempts have different uids, so a volume's files are chowned
 * before each attempt starts. No other attempt uses the volume at that time, and symbolic links are
 * not followed.
 */
export class VolumeDirectories {
  readonly #attemptsDirectory: string;
  /** Volume name → the attempt that is using it. */
  readonly #users = new Map<string, string>();

  constructor(attemptsDirectory: string) {
    this.#attemptsDirectory = attemptsDirectory;
  }

  /** Records volumes as in use, such as those that an earlier daemon opened. */
  adopt(names: readonly string[], attempt: string): void {
    for (const name of names) this.#users.set(name, attempt);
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
    for (const name of names)
      await this.#assign(join(this.#attemptsDirectory, volumesDirectory, name), uid);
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
    const directory = join(this.#attemptsDirectory, volumesDirectory);
    const names = (await readdir(directory).catch(unlessMissing)) ?? [];
    const all = names.filter(isCache).map(async (name) => {
      // The owner changes when an attempt starts and ends, so ctime is the time of last use. After
      // a daemon restart, a non-root group is the only sign that the cache is in use.
      const { ctimeMs: usedAt, gid } = await lstat(join(directory, name));
      return { name, usedAt, isHeld: process.getuid?.() === 0 && gid !== 0 };
    });
    const oldestFirst = (await Promise.all(all)).toSorted((a, b) => a.usedAt - b.usedAt);
    for (const { name, usedAt, isHeld } of oldestFirst) {
      const { blocks, bavail } = await statfs(directory);
      const isUnused = wallMs - usedAt > driverLimits.cacheDaysMax * dayMs;
      const isFull = bavail < blocks * driverLimits.cachesFreeShareMin;
      if ((isUnused || (isFull && !isHeld)) && !this.#users.has(name)) await this.remove(name);
    }
  }

  /** Returns the absolute path of a volume's files. */
  filesOf(name: string): string {
    return join(this.#attemptsDirectory, volumeFiles(name));
  }

  /** Releases the attempt's volumes. Its processes must have exited. */
  async close(names: readonly string[], attempt: string): Promise<void> {
    for (const name of names) {
      if (this.#users.get(name) !== attempt) continue;
      const directory = join(this.#attemptsDirectory, volumesDirectory, name);
      // Revoke access, so that a later attempt with the same uid cannot enter.
      if (process.getuid?.() === 0) await chown(directory, 0, 0);
      this.#users.delete(name);
    }
  }

  /** Deletes a volume. Rejects with UNAVAILABLE while an attempt is using it. */
  async remove(name: string): Promise<void> {
    if (this.#users.has(name)) throw inUse(name, this.#users.get(name));
    const directory = join(this.#attemptsDirectory, volumesDirectory, name);
    await removeTree(directory);
  }

  /** Deletes all copies of a cache. Rejects with UNAVAILABLE while an attempt uses one. */
  async removeCache(cache: string): Promise<void> {
    const all =
      (await readdir(join(this.#attemptsDirectory, volumesDirectory)).catch(unlessMissing)) ?? [];
    const start = `${cachePrefix}${cache}.`;
    const copies = all.filter((it) => it.startsWith(start) && /^\d+$/.test(it.slice(start.length)));
    const used = copies.find((copy) => this.#users.has(copy));
    if (used !== undefined) throw inUse(cache, this.#users.get(used));
    for (const copy of copies) await this.remove(copy);
  }

  async #assign(directory: string, uid: number | undefined): Promise<void> {
    const files = join(directory, filesDirectory);
    const changing = join(directory, chownTempDirectory);
    await mkdir(directory, { recursive: true });
    await chmod(join(this.#attemptsDirectory, volumesDirectory), 0o711);
    const owner = (await ownerOf(files)) ?? (await ownerOf(changing));
    if (owner === undefined) await mkdir(files, { mode: 0o755 });
    if (uid === undefined) return await chmod(directory, 0o700);
    if ((await ownerOf(files)) !== uid) {
      await rename(files, changing).catch(unlessMissing);
      await chownTree(changing, uid);
      await rename(changing, files);
    }
    await chown(directory, 0, uid);
    await chmod(directory, 0o750);
  }
}

/** Changes the owner of a directory recursively, without following symbolic links. */
export async function chownTree(directory: string, uid: number): Promise<void> {
  await run('chown', ['-hR', `${uid}:${uid}`, directory]);
}

/**
 * Makes a tree world-writable, without following symbolic links. Its private parent directory
 * restricts access.
 */
export async function makeWorldWritable(directory: string): Promise<void> {
  await run('chmod', ['-R', 'a+rwX', directory]);
}

/** Returns the owner's uid, or undefined if the path does not exist. */
async function ownerOf(path: string): Promise<number | undefined> {
  return await lstat(path).then(({ uid }) => uid, unlessMissing);
}

function unlessMissing(error: unknown): undefined {
  if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
  throw error;
}

function inUse(name: string, attempt: string | undefined): MusterError {
  return new MusterError('UNAVAILABLE', `the volume ${name} is still in use on this node`, {
    details: `attempt ${attempt} is using the volume`,
  });
}
