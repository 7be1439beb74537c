/** Flushes one large file or many small files to disk, with short waits. */
import type { FileHandle } from 'node:fs/promises';
import { succeeds } from '../../lib/errors.ts';
import { forEachConcurrently } from '../../lib/slots.ts';
import { flushFileSystem, separateFlushesMax } from '../../lib/system/flush-file-system.ts';
import { syncPath } from '../../lib/system/private-files.ts';

/** Bytes between background flushes, which keep the final flush and the store's commits short. */
const unflushedBytesMax = 32 << 20;
const concurrentFlushesMax = 32;

/** Flushes a file while it is being written. Dispose of it before closing the file. */
export class BackgroundFlushes implements AsyncDisposable {
  readonly #file: FileHandle;
  #flushing = Promise.resolve();
  #unflushedBytes = 0;

  constructor(file: FileHandle) {
    this.#file = file;
  }

  /** Counts written bytes, and waits if the disk has fallen behind. */
  async add(bytes: number): Promise<void> {
    this.#unflushedBytes += bytes;
    if (this.#unflushedBytes < unflushedBytesMax) return;
    await this.#flushing;
    [this.#flushing, this.#unflushedBytes] = [this.#file.datasync(), 0];
    // The next `await` reports a failure. Linux reports a write error to only one flush.
    this.#flushing.catch(() => {});
  }

  async finish(): Promise<void> {
    await this.#flushing;
    await this.#file.sync();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await succeeds(this.#flushing);
  }
}

/** Flushes files and directories of one file system, with a single syncfs(2) if there are many. */
export async function flushTogether(
  paths: readonly string[],
  system = { flushAll: flushFileSystem, flushOne: syncPath },
): Promise<void> {
  const [first = ''] = paths;
  if (paths.length > separateFlushesMax && (await system.flushAll(first))) return;
  await forEachConcurrently(paths, concurrentFlushesMax, (path) => system.flushOne(path));
}
