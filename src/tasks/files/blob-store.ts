import { createHash, randomUUID } from 'node:crypto';
import { statfsSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rename, rm, stat, utimes } from 'node:fs/promises';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { BlobContent, BlobFacts, BlobStored, Blobs, BlobUsage } from '../ports/blobs.ts';

const hashPattern = /^[0-9a-f]{64}$/;
const privateFile = 0o600;
const privateDirectory = 0o700;
/** Received between two looks at what is free. */
const uncheckedBytesMax = 1 << 20;
/** What a file takes at least. */
const smallFileBytes = 4096;

/**
 * Blobs as plain files: `<root>/ab/abcd…`, written under `<root>/incoming` first and renamed when
 * whole, so that what stands under a hash always has that hash.
 */
export class FileBlobs implements Blobs {
  readonly #root: string;
  readonly #clock: Clock;
  readonly #incoming: string;
  readonly #keepFreeBytes: number;
  #files = 0;
  #bytes = 0;

  /** @param keepFreeBytes of the disk, which files that are stored never take */
  constructor(root: string, clock: Clock, keepFreeBytes = 0) {
    this.#root = root;
    this.#clock = clock;
    this.#keepFreeBytes = keepFreeBytes;
    this.#incoming = join(root, 'incoming');
  }

  async start(): Promise<void> {
    await rm(this.#incoming, { recursive: true, force: true });
    await mkdir(this.#incoming, { recursive: true, mode: privateDirectory });
  }

  async stat(sha256: string): Promise<number | undefined> {
    const path = this.pathOf(sha256);
    const now = new Date(this.#clock.wallNow());
    try {
      await utimes(path, now, now);
      return (await stat(path)).size;
    } catch (error) {
      return undefinedIfMissing(error);
    }
  }

  async put(
    sha256: string,
    content: Readable,
    bytesMax: number,
    wrote?: (bytes: number) => void,
  ): Promise<BlobStored> {
    const path = this.pathOf(sha256);
    const known = await this.stat(sha256);
    if (known !== undefined) {
      await drain(content, bytesMax);
      return { sizeBytes: known, created: false };
    }
    const temporary = join(this.#incoming, randomUUID());
    try {
      const received = await receive(this.#whileThereIsRoom(content), temporary, bytesMax, wrote);
      if (received.sha256 !== sha256) throw wrongHash(sha256, received.sha256);
      const directory = join(this.#root, sha256.slice(0, 2));
      await mkdir(directory, { recursive: true, mode: privateDirectory });
      await rename(temporary, path);
      await syncDirectory(directory);
      this.#count(1, diskBytesOf(await stat(path)));
      return { sizeBytes: received.sizeBytes, created: true };
    } catch (error) {
      await rm(temporary, { force: true });
      throw toMusterError(error);
    }
  }

  async get(sha256: string): Promise<BlobContent | undefined> {
    try {
      const file = await open(this.pathOf(sha256), 'r');
      const { size } = await file.stat();
      return { sizeBytes: size, stream: file.createReadStream() };
    } catch (error) {
      return undefinedIfMissing(error);
    }
  }

  get isDiskLow(): boolean {
    return roomBytes(this.#root, this.#keepFreeBytes, 2) < 0;
  }

  get usage(): BlobUsage {
    const { blocks, frsize } = statfsSync(this.#root);
    const freeBytes = Math.max(0, roomBytes(this.#root, this.#keepFreeBytes));
    return { files: this.#files, bytes: this.#bytes, diskBytes: blocks * frsize, freeBytes };
  }

  #count(files: number, bytes: number): void {
    this.#files = Math.max(0, this.#files + files);
    this.#bytes = Math.max(0, this.#bytes + bytes);
  }

  async *#whileThereIsRoom(content: Readable): AsyncIterable<Buffer> {
    let uncheckedBytes = Number.POSITIVE_INFINITY;
    for await (const piece of piecesOf(content)) {
      uncheckedBytes += piece.length;
      if (uncheckedBytes > uncheckedBytesMax) {
        uncheckedBytes = 0;
        if (roomBytes(this.#root, this.#keepFreeBytes) < 0) throw diskFull();
      }
      yield piece;
    }
  }

  async list(): Promise<readonly BlobFacts[]> {
    const found: BlobFacts[] = [];
    for await (const sha256 of this.#hashes()) {
      // It may have gone since its folder was read.
      const facts = await stat(this.pathOf(sha256)).catch(undefinedIfMissing);
      if (facts) found.push({ sha256, diskBytes: diskBytesOf(facts), usedAt: facts.mtimeMs });
    }
    this.#files = found.length;
    this.#bytes = found.reduce((sum, { diskBytes }) => sum + diskBytes, 0);
    return found.toSorted((a, b) => a.usedAt - b.usedAt);
  }

  async *#hashes(): AsyncIterable<string> {
    for (const prefix of await readdir(this.#root)) {
      if (!/^[0-9a-f]{2}$/.test(prefix)) continue;
      for (const name of await readdir(join(this.#root, prefix))) {
        if (hashPattern.test(name)) yield name;
      }
    }
  }

  async remove(sha256: string): Promise<void> {
    await rm(this.pathOf(sha256), { force: true });
  }

  async sweep(olderThan: number, keep: (sha256: string) => boolean): Promise<readonly BlobFacts[]> {
    const gone: BlobFacts[] = [];
    for await (const sha256 of this.#hashes()) {
      if (keep(sha256)) continue;
      const path = this.pathOf(sha256);
      const facts = await stat(path).catch(undefinedIfMissing);
      if (!facts || facts.mtimeMs >= olderThan) continue;
      await rm(path, { force: true });
      gone.push({ sha256, diskBytes: diskBytesOf(facts), usedAt: facts.mtimeMs });
    }
    this.#count(-gone.length, -gone.reduce((sum, { diskBytes }) => sum + diskBytes, 0));
    return gone;
  }

  /** Where the blob stands, whether it is here or not. Throws INVALID_ARGUMENT when it is no hash. */
  pathOf(sha256: string): string {
    if (!hashPattern.test(sha256)) {
      throw new MusterError('INVALID_ARGUMENT', 'this is no SHA-256 hash', {
        details: 'a hash is 64 characters of 0-9 and a-f',
      });
    }
    return join(this.#root, sha256.slice(0, 2), sha256);
  }
}

/** Leaves the stream intact when it is not read to its end, so that an answer can still be sent over it. */
function piecesOf(content: Readable): AsyncIterable<Buffer> {
  return content.iterator({ destroyOnReturn: false });
}

/** Writes the stream to a new file, flushed to the disk, hashing and counting on the way. */
async function receive(
  content: AsyncIterable<Buffer>,
  path: string,
  bytesMax: number,
  wrote?: (bytes: number) => void,
): Promise<{ sha256: string; sizeBytes: number }> {
  const hash = createHash('sha256');
  let sizeBytes = 0;
  // Opened before the bytes flow, so that what fails early cannot be created after it was removed.
  const handle = await open(path, 'wx', privateFile);
  const checked = async function* (chunks: AsyncIterable<Buffer>) {
    for await (const chunk of chunks) {
      sizeBytes += chunk.length;
      if (sizeBytes > bytesMax) throw tooLarge(bytesMax);
      hash.update(chunk);
      yield chunk;
    }
  };
  try {
    await writeWithHoles(handle, checked(content), wrote);
    await handle.sync();
  } finally {
    await handle.close();
  }
  return { sha256: hash.digest('hex'), sizeBytes };
}

async function drain(content: Readable, bytesMax: number): Promise<void> {
  let sizeBytes = 0;
  try {
    for await (const chunk of piecesOf(content)) {
      sizeBytes += chunk.length;
      if (sizeBytes > bytesMax) throw tooLarge(bytesMax);
    }
  } catch (error) {
    throw toMusterError(error);
  }
}

/** A rename is durable only once its folder is flushed. */
async function syncDirectory(directory: string): Promise<void> {
  await using handle = await open(directory, 'r');
  await handle.sync();
}

function undefinedIfMissing(error: unknown): undefined {
  if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return undefined;
  throw toMusterError(error);
}

function diskBytesOf({ blocks }: { readonly blocks: number }): number {
  return blocks * 512;
}

/** What is free beyond so many times that, or a twentieth of a small disk; less than 0: too little is. */
function roomBytes(directory: string, keepFreeBytes: number, times = 1): number {
  const { blocks, bavail, frsize, files, ffree } = statfsSync(directory);
  const room = bavail * frsize - Math.min(times * keepFreeBytes, (blocks * frsize) / 20);
  // Most file systems have room for a fixed number of files, which small ones use up first.
  const isShortOfFiles = ffree < times * Math.min(keepFreeBytes / smallFileBytes, files / 40);
  return isShortOfFiles ? Math.min(room, -1) : room;
}

function diskFull(): MusterError {
  return new MusterError('STORAGE_FULL', 'the disk is full', {
    details: 'what little is left is kept for what else must be stored',
    suggestion: 'free some space on the disk of the controller',
  });
}

function tooLarge(bytesMax: number): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the file is too large', {
    details: `at most ${bytesMax} bytes are taken`,
  });
}

function wrongHash(expected: string, actual: string): MusterError {
  return new MusterError(
    'INVALID_ARGUMENT',
    'the bytes do not have the hash they were sent under',
    {
      details: `expected ${expected}, received ${actual}`,
      suggestion: 'the file may have changed while it was read: send it again',
    },
  );
}

/** A block, as most file systems have them. */
const zeros = Buffer.alloc(4096);

/**
 * Zeros are left out, block by block: a file takes what it took where it was made, so that nobody fills this
 * disk with holes that cost them nothing.
 * @param wrote is told of the bytes that are no holes; what it throws ends the writing
 */
export async function writeWithHoles(
  file: FileHandle,
  pieces: AsyncIterable<Uint8Array>,
  wrote: (bytes: number) => void = () => {},
): Promise<void> {
  let at = 0;
  for await (const piece of pieces) {
    for (const [from, to] of dataOf(piece, at)) {
      wrote(to - from);
      for (let done = from; done < to; ) {
        done += (await file.write(piece, done, to - done, at + done)).bytesWritten;
      }
    }
    at += piece.length;
  }
  await file.truncate(at);
}

/** From where to where a piece, which stands there in its file, has blocks that are not all zeros. */
function* dataOf(piece: Uint8Array, at: number): Iterable<readonly [from: number, to: number]> {
  let from = 0;
  for (let start = 0, end = 0; start < piece.length; start = end) {
    end = Math.min(piece.length, start + zeros.length - ((at + start) % zeros.length));
    if (zeros.compare(piece, start, end, 0, end - start) !== 0) continue;
    if (from < start) yield [from, start];
    from = end;
  }
  if (from < piece.length) yield [from, piece.length];
}
