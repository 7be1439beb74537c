/**
 * Handles a full disk: a ballast file that can be deleted to free space, and the choice of which
 * commits may use that space.
 */
import { randomFillSync } from 'node:crypto';
import { closeSync, openSync, rmSync, statfsSync, statSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { platformLimits } from '../../limits.ts';
import type { Call } from '../group-commit.ts';
import type { Committer } from './commit.ts';
import { fromSqliteError } from './database.ts';

/** The ballast takes at most this fraction of the disk. */
const diskFractionMax = 1 / 20;

/** Returns the path of a database's ballast file. */
export function ballastPath(database: string): string {
  return `${database}-reserve`;
}

/**
 * A ballast file. It occupies disk space that other programs cannot take, and is deleted when the
 * disk is full, so that Muster can still start, store results and prune history.
 */
export class Ballast {
  readonly #path: string;
  readonly #bytesMax: number;
  #exists = false;

  /** @param database The database, or another path, next to which the file is created. */
  constructor(database: string, bytesMax: number = platformLimits.storeReserveBytes) {
    this.#path = ballastPath(database);
    this.#bytesMax = bytesMax;
  }

  /**
   * Creates the file if twice its size is free. Returns whether the file exists at its full size.
   */
  ensure(): boolean {
    if (this.#exists) return true;
    this.#write((size, freeBytes) => (freeBytes < 2 * size ? 0 : size));
    return this.#exists;
  }

  /**
   * Recreates as much of the file as fits on the disk, for the next start. Call this after closing
   * the database.
   */
  reclaim(): void {
    if (!this.#exists) this.#write((size, freeBytes) => Math.min(size, freeBytes));
  }

  #write(sizeFor: (size: number, freeBytes: number) => number): void {
    try {
      const { blocks, bavail, frsize } = statfsSync(dirname(this.#path));
      const size = Math.floor(Math.min(this.#bytesMax, blocks * frsize * diskFractionMax));
      this.#exists = statSync(this.#path, { throwIfNoEntry: false })?.size === size;
      const bytes = this.#exists ? 0 : sizeFor(size, bavail * frsize);
      if (bytes === 0) return;
      writeIncompressible(this.#path, bytes);
      this.#exists = bytes === size;
    } catch {
      this.release();
    }
  }

  /** Deletes the file to free its space. */
  release(): void {
    this.#exists = false;
    rmSync(this.#path, { force: true });
  }
}

/**
 * The size of the repeated random block. It exceeds the unit in which file systems compress, so
 * that the repetition saves no space.
 */
const blockBytes = 1 << 20;

/**
 * Writes a repeated block of random bytes, because some file systems allocate no space for zeros.
 */
function writeIncompressible(path: string, sizeBytes: number): void {
  const block = randomFillSync(Buffer.alloc(Math.min(blockBytes, sizeBytes)));
  const file = openSync(path, 'w', 0o600);
  try {
    for (let at = 0; at < sizeBytes;)
      at += writeSync(file, block, 0, Math.min(block.length, sizeBytes - at));
  } finally {
    closeSync(file);
  }
}

/** Runs `work`. Each time it fails on a full disk, runs the next cleanup step and retries. */
export function retryOnDiskFull<Result>(
  work: () => Result,
  cleanupSteps: readonly (() => void)[],
): Result {
  const [cleanUp, ...others] = cleanupSteps;
  try {
    return work();
  } catch (error) {
    if (!cleanUp || !isFull(error)) throw error;
    cleanUp();
    return retryOnDiskFull(work, others);
  }
}

/**
 * Wraps a committer so that a full disk rejects new tasks and leaves the remaining space to other
 * writes.
 * @param checkpoint Restarts the write-ahead log, so that it reuses its existing space.
 */
export function diskFullAwareCommitter(
  commit: Committer,
  reserve: Ballast,
  checkpoint: () => void,
): Committer {
  return (calls) => {
    if (reserve.ensure()) {
      try {
        return commit(calls);
      } catch (error) {
        if (!isFull(error)) throw error;
      }
    }
    const indexes = [...calls.keys()];
    const essential = indexes.filter((index) => !isUnbounded(calls[index] ?? []));
    const work = () => commit(essential.map((index) => calls[index] ?? []));
    const failed = retryOnDiskFull(work, [checkpoint, () => reserve.release(), checkpoint]);
    return [
      ...indexes
        .filter((index) => !essential.includes(index))
        .map((index) => ({ index, error: diskFullError() })),
      ...failed.map(({ index, error }) => ({ index: essential[index] ?? index, error })),
    ];
  };
}

/**
 * Whether clients can cause such calls without limit, so that a full disk must reject them. This
 * applies to new tasks and to standalone audit entries, such as denials.
 */
export function isUnbounded(call: Call): boolean {
  if (call.some(([kind]) => kind === 'task.insert')) return true;
  return call.length > 0 && call.every(([kind]) => kind === 'audit.append');
}

function isFull(error: unknown): boolean {
  return fromSqliteError(error, '').reason?.code === 'disk_full';
}

export function diskFullError(): MusterError {
  return new MusterError('STORAGE_FULL', 'the disk is full', {
    reason: { code: 'disk_full' },
    details: 'the remaining space is reserved for task results and cleanup',
    suggestion:
      'free some space on the disk that holds the database; Muster then recovers automatically',
  });
}
