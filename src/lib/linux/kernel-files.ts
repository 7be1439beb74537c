/** Bounded reads of procfs and sysfs. */
import { closeSync, openSync, readSync } from 'node:fs';
import { open, readdir, realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';

/**
 * Read limit per file. `/proc/cpuinfo` is 400 kB on a machine with 256 CPU threads; other files are
 * a few kB.
 */
const fileBytesMax = 1 << 20;
const polledFileBytesMax = 64 << 10;
/** Limit on entries per directory. Large servers have hundreds of devices on a bus. */
const entriesMax = 4096;

/** Reads files under `/proc` and `/sys`, or copies of them under another root. Never throws. */
export class KernelFiles {
  readonly #root: string;
  readonly #descriptors = new Map<string, number>();
  readonly #buffer = Buffer.alloc(polledFileBytesMax);

  constructor(root = '/') {
    this.#root = root;
  }

  /** Returns a file's text, or undefined if it is missing or unreadable. */
  async read(path: string): Promise<string | undefined> {
    try {
      await using file = await open(join(this.#root, path));
      return await readBounded(file);
    } catch {
      return undefined;
    }
  }

  /**
   * Like `read`, but synchronous and with a cached descriptor, for `/proc` files that are polled.
   * The kernel generates them in memory, so a read takes microseconds and never waits for a device.
   */
  readPolled(path: string): string | undefined {
    try {
      const cached = this.#descriptors.get(path);
      const descriptor = cached ?? openSync(join(this.#root, path), 'r');
      if (cached === undefined) this.#descriptors.set(path, descriptor);
      const length = readSync(descriptor, this.#buffer, 0, polledFileBytesMax, 0);
      return this.#buffer.toString('utf8', 0, length);
    } catch {
      this.#closeDescriptor(path);
      return undefined;
    }
  }

  /** Returns a device's last access time in ms since 1970, or undefined if it does not exist. */
  async readAtMs(path: string): Promise<number | undefined> {
    const stats = await stat(join(this.#root, path)).catch(() => undefined);
    return stats?.atimeMs;
  }

  /** Returns the sorted names in a directory, or an empty list if it does not exist. */
  async list(path: string): Promise<readonly string[]> {
    const names = await readdir(join(this.#root, path)).catch(() => []);
    return names.toSorted().slice(0, entriesMax);
  }

  async exists(path: string): Promise<boolean> {
    return (await this.realPath(path)) !== undefined;
  }

  /** Resolves a sysfs symbolic link. */
  async realPath(path: string): Promise<string | undefined> {
    return realpath(join(this.#root, path)).catch(() => undefined);
  }

  /** Closes the cached descriptors. They are reopened on demand. */
  close(): void {
    for (const path of [...this.#descriptors.keys()]) this.#closeDescriptor(path);
  }

  #closeDescriptor(path: string): void {
    const descriptor = this.#descriptors.get(path);
    this.#descriptors.delete(path);
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/** Reads up to `fileBytesMax` in chunks, because procfs files do not report a size. */
async function readBounded(file: Awaited<ReturnType<typeof open>>): Promise<string> {
  const chunks: Buffer[] = [];
  for (let total = 0; total < fileBytesMax;) {
    const { bytesRead, buffer } = await file.read(Buffer.alloc(16 << 10));
    if (bytesRead === 0) break;
    chunks.push(buffer.subarray(0, bytesRead));
    total += bytesRead;
  }
  return Buffer.concat(chunks).toString('utf8', 0, fileBytesMax);
}
