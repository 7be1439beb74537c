import { execFile } from 'node:child_process';
import { chmod, chown, lstat, mkdir, readdir, rename, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { removeTree } from '../../lib/system/remove-tree.ts';

const run = promisify(execFile);

/** In the folder of all attempts, so that runners can reach them. */
const volumesDirectory = 'volumes';
const filesDirectory = 'files';
/** Their name while they change their owner: what was cut short is done again. */
const changingDirectory = 'changing';

/** No volume that people name begins so: nobody gets at a cache but by `claimCaches`. */
const cachePrefix = '_';
const dayMs = 24 * 3_600_000;

export function isCache(name: string): boolean {
  return name.startsWith(cachePrefix);
}

/** The folder with the files of a volume, below the folder of all attempts. */
export function volumeFiles(name: string): string {
  return join(volumesDirectory, name, filesDirectory);
}

/**
 * Folders that outlive attempts. Each attempt has another uid, so the files are given to it before it starts:
 * nobody else uses them then, and no link in them is followed.
 */
export class VolumeDirectories {
  readonly #attemptsDirectory: string;
  /** By name, the attempt that uses it. */
  readonly #users = new Map<string, string>();

  constructor(attemptsDirectory: string) {
    this.#attemptsDirectory = attemptsDirectory;
  }

  /** An earlier daemon has opened them. */
  adopt(names: readonly string[], attempt: string): void {
    for (const name of names) this.#users.set(name, attempt);
  }

  /**
   * Rejects with UNAVAILABLE while an earlier attempt still uses one.
   * @param uid undefined: attempts have none of their own, or their files have owners that only they know
   */
  async open(names: readonly string[], attempt: string, uid: number | undefined): Promise<void> {
    const taken = names.find((name) => (this.#users.get(name) ?? attempt) !== attempt);
    if (taken !== undefined) throw inUse(taken, this.#users.get(taken));
    this.adopt(names, attempt);
    for (const name of names)
      await this.#give(join(this.#attemptsDirectory, volumesDirectory, name), uid);
  }

  /**
   * A volume for each cache, which are released with the others. Who runs beside another one gets a copy of
   * its own: two with different uids could not write in one, and not every tool expects company.
   * @param caches whose they are and what they are called, by where the command finds them
   */
  claimCaches(caches: Readonly<Record<string, string>> = {}, attempt: string) {
    const claimed = Object.entries(caches).map(([place, cache]) => {
      let copy = 0;
      while (this.#users.has(`${cachePrefix}${cache}.${copy}`)) copy += 1;
      const name = `${cachePrefix}${cache}.${copy}`;
      this.#users.set(name, attempt);
      return [place, name] as const;
    });
    return Object.fromEntries(claimed);
  }

  /** Deletes caches that nobody needs any more; while the disk is nearly full, the oldest as well. */
  async tidyCaches(wallMs: number): Promise<void> {
    const directory = join(this.#attemptsDirectory, volumesDirectory);
    const names = (await readdir(directory).catch(unlessMissing)) ?? [];
    const all = names.filter(isCache).map(async (name) => {
      // It changes hands at the start and at the end of each attempt. After a restart of the daemon, that it
      // belongs to somebody is all there is to say that an attempt uses it.
      const { ctimeMs: usedAt, gid } = await lstat(join(directory, name));
      return { name, usedAt, isHeld: process.getuid?.() === 0 && gid !== 0 };
    });
    const oldestFirst = (await Promise.all(all)).toSorted((a, b) => a.usedAt - b.usedAt);
    for (const { name, usedAt, isHeld } of oldestFirst) {
      const { blocks, bavail } = await statfs(directory);
      const isUnused = wallMs - usedAt > limits.cacheDaysMax * dayMs;
      const isFull = bavail < blocks * limits.cachesFreeShareMin;
      if ((isUnused || (isFull && !isHeld)) && !this.#users.has(name)) await this.remove(name);
    }
  }

  /** Where the files of a volume are. */
  filesOf(name: string): string {
    return join(this.#attemptsDirectory, volumeFiles(name));
  }

  /** The processes of the attempt must be gone. */
  async close(names: readonly string[], attempt: string): Promise<void> {
    for (const name of names) {
      if (this.#users.get(name) !== attempt) continue;
      const directory = join(this.#attemptsDirectory, volumesDirectory, name);
      // A later attempt on the same uid must not get in.
      if (process.getuid?.() === 0) await chown(directory, 0, 0);
      this.#users.delete(name);
    }
  }

  /** Deletes it. Rejects with CONFLICT while an attempt uses it. */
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

  async #give(directory: string, uid: number | undefined): Promise<void> {
    const files = join(directory, filesDirectory);
    const changing = join(directory, changingDirectory);
    await mkdir(directory, { recursive: true });
    await chmod(join(this.#attemptsDirectory, volumesDirectory), 0o711);
    const owner = (await ownerOf(files)) ?? (await ownerOf(changing));
    if (owner === undefined) await mkdir(files, { mode: 0o755 });
    if (uid === undefined) return await chmod(directory, 0o700);
    if ((await ownerOf(files)) !== uid) {
      await rename(files, changing).catch(unlessMissing);
      await giveFiles(changing, uid);
      await rename(changing, files);
    }
    await chown(directory, 0, uid);
    await chmod(directory, 0o750);
  }
}

/** The folder, and all in it. No link is followed. */
export async function giveFiles(directory: string, uid: number): Promise<void> {
  await run('chown', ['-hR', `${uid}:${uid}`, directory]);
}

/** Lets everybody write there who gets in: what stands above it is closed. No link is followed. */
export async function openFiles(directory: string): Promise<void> {
  await run('chmod', ['-R', 'a+rwX', directory]);
}

/** The uid; undefined: there is no such folder. */
async function ownerOf(path: string): Promise<number | undefined> {
  return await lstat(path).then(({ uid }) => uid, unlessMissing);
}

function unlessMissing(error: unknown): undefined {
  if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
  throw error;
}

function inUse(name: string, attempt: string | undefined): MusterError {
  return new MusterError('UNAVAILABLE', `the volume ${name} is still in use on this node`, {
    details: `by attempt ${attempt}`,
  });
}
