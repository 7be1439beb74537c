/** The client's cache of the hashes of large input files. A missing or unwritable cache only costs time. */
import { createHash, randomUUID } from 'node:crypto';
import { mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { succeeds } from '../lib/errors.ts';
import { fileError } from './errors.ts';

/** A file that changed this recently could change again without a new timestamp, at least on FAT. */
export const timestampResolutionMs = 2000;

/** What is known about the file at one path. */
export interface HashEntry {
  /** The hash, if the file has not changed since it was recorded. */
  readonly sha256: string | undefined;
  /** Whether a file of this size was seen at this path before. The cluster may then have its content. */
  readonly isFamiliar: boolean;
  /** Whether the file still has the identity, size and timestamps that it had when the entry was read. */
  isUnchanged(): Promise<boolean>;
  /**
   * Records the hash, which must have been computed after the entry was read. Without a hash, or if the
   * timestamps cannot vouch for it, records only the size. Resolves with false if the cache is unwritable.
   */
  save(sha256?: string): Promise<boolean>;
}

/** @param nowMs The wall-clock time, taken before this call. */
export async function readHashEntry(
  directory: string,
  local: string | Buffer,
  nowMs: number,
): Promise<HashEntry> {
  const name = createHash('sha256')
    .update(resolve(local.toString('latin1')))
    .digest('hex');
  const { size, version, changedAtMs } = await stateOf(local);
  const text = await readFile(join(directory, name), 'latin1').catch(() => '');
  const [, knownSize, knownVersion, known] = /^(\d+)(?: (\S+) ([0-9a-f]{64}))?\n$/.exec(text) ?? [];
  const isUnchanged = async () => (await stateOf(local)).version === version;
  return {
    sha256: knownVersion === version ? known : undefined,
    isFamiliar: knownSize === size,
    isUnchanged,
    async save(sha256) {
      const isSettled = changedAtMs < nowMs - timestampResolutionMs;
      const isReliable = sha256 !== undefined && isSettled && (await isUnchanged());
      const temporary = join(directory, randomUUID());
      try {
        await mkdir(directory, { recursive: true, mode: 0o700 });
        await writeFile(temporary, isReliable ? `${size} ${version} ${sha256}\n` : `${size}\n`);
        await rename(temporary, join(directory, name));
        return true;
      } catch {
        await succeeds(rm(temporary));
        return false;
      }
    },
  };
}

async function stateOf(local: string | Buffer) {
  const stats = await stat(local, { bigint: true }).catch((error: unknown) => {
    throw fileError(error, local);
  });
  return {
    size: String(stats.size),
    version: [stats.dev, stats.ino, stats.size, stats.mtimeNs, stats.ctimeNs].join(':'),
    changedAtMs: Math.max(Number(stats.mtimeMs), Number(stats.ctimeMs)),
  };
}
