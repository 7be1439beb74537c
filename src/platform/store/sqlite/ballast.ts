import { randomFillSync } from 'node:crypto';
import { closeSync, openSync, rmSync, statfsSync, statSync, writeSync } from 'node:fs';
import { dirname } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { Call, Committer } from './commit.ts';
import { fromSqliteError } from './database.ts';

/** On a small disk the reserve is small, too. */
const diskShareMax = 1 / 20;

/** Of the database at this path. */
export function reservePath(database: string): string {
  return `${database}-reserve`;
}

/**
 * A file that takes space of the disk while there is enough, so that there is some when the disk is full: for
 * what frees space, for results, and for a start. Whatever else fills the disk does not get it before.
 */
export class Reserve {
  readonly #path: string;
  readonly #bytesMax: number;
  #isThere = false;

  /** @param database or whatever else it stands beside */
  constructor(database: string, bytesMax: number = limits.storeReserveBytes) {
    this.#path = reservePath(database);
    this.#bytesMax = bytesMax;
  }

  /** Makes it where there is room for twice as much. Returns whether it is there. */
  make(): boolean {
    if (this.#isThere) return true;
    this.#write((size, freeBytes) => (freeBytes < 2 * size ? 0 : size));
    return this.#isThere;
  }

  /** To be called when the database was closed: nobody needs the space until the next start. */
  keep(): void {
    if (!this.#isThere) this.#write((size, freeBytes) => Math.min(size, freeBytes));
  }

  #write(sizeFor: (size: number, freeBytes: number) => number): void {
    try {
      const { blocks, bavail, frsize } = statfsSync(dirname(this.#path));
      const size = Math.floor(Math.min(this.#bytesMax, blocks * frsize * diskShareMax));
      this.#isThere = statSync(this.#path, { throwIfNoEntry: false })?.size === size;
      const bytes = this.#isThere ? 0 : sizeFor(size, bavail * frsize);
      if (bytes === 0) return;
      writeIncompressible(this.#path, bytes);
      this.#isThere = bytes === size;
    } catch {
      this.spend();
    }
  }

  /** Gives its space back. */
  spend(): void {
    this.#isThere = false;
    rmSync(this.#path, { force: true });
  }
}

/** More than file systems compress at once. */
const pieceBytes = 1 << 20;

/** The same random bytes again and again, as some file systems store nothing for zeros. */
function writeIncompressible(path: string, sizeBytes: number): void {
  const piece = randomFillSync(Buffer.alloc(Math.min(pieceBytes, sizeBytes)));
  const file = openSync(path, 'w', 0o600);
  try {
    for (let at = 0; at < sizeBytes; )
      at += writeSync(file, piece, 0, Math.min(piece.length, sizeBytes - at));
  } finally {
    closeSync(file);
  }
}

/** Tries it again with ever more room on the disk, for as long as there is too little. */
export function withRoom<Result>(
  work: () => Result,
  waysToMakeRoom: readonly (() => void)[],
): Result {
  const [makeRoom, ...others] = waysToMakeRoom;
  try {
    return work();
  } catch (error) {
    if (!makeRoom || !isFull(error)) throw error;
    makeRoom();
    return withRoom(work, others);
  }
}

/**
 * On a full disk new tasks are refused, and all else gets the space that is left.
 * @param checkpoint lets the write-ahead log begin anew, in the space that it has
 */
export function sparingCommitter(
  commit: Committer,
  reserve: Reserve,
  checkpoint: () => void,
): Committer {
  return (calls) => {
    if (reserve.make()) {
      try {
        return commit(calls);
      } catch (error) {
        if (!isFull(error)) throw error;
      }
    }
    const indexes = [...calls.keys()];
    const vital = indexes.filter((index) => !isEndless(calls[index] ?? []));
    const work = () => commit(vital.map((index) => calls[index] ?? []));
    const failed = withRoom(work, [checkpoint, () => reserve.spend(), checkpoint]);
    return [
      ...indexes
        .filter((index) => !vital.includes(index))
        .map((index) => ({ index, error: full() })),
      ...failed.map(({ index, error }) => ({ index: vital[index] ?? index, error })),
    ];
  };
}

/** Tasks come without end, and so do lines of the audit log about what was refused. */
function isEndless(call: Call): boolean {
  if (call.some(([kind]) => kind === 'task.insert')) return true;
  return call.length > 0 && call.every(([kind]) => kind === 'audit.append');
}

function isFull(error: unknown): boolean {
  return fromSqliteError(error, '').message === full().message;
}

function full(): MusterError {
  return new MusterError('STORAGE_FULL', 'the disk is full', {
    details: 'what little is left is kept for results, and for what frees space',
    suggestion: 'free some space on the disk that holds the database; nothing else is needed',
  });
}
