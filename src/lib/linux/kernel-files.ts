import { closeSync, openSync, readSync } from 'node:fs';
import { open, readdir, realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';

/** More of one file is not read: `/proc/cpuinfo` of 256 threads has 400 kB, everything else a few. */
const fileBytesMax = 1 << 20;
const keptFileBytesMax = 64 << 10;
/** Entries of one folder that are looked at: large servers have hundreds of devices on a bus. */
const entriesMax = 4096;

/** The kernel's files below `/proc` and `/sys`, or copies of them below another root. Never throws. */
export class KernelFiles {
  readonly #root: string;
  readonly #kept = new Map<string, number>();
  readonly #buffer = Buffer.alloc(keptFileBytesMax);

  constructor(root = '/') {
    this.#root = root;
  }

  /** The text of a file; undefined when it is not there or may not be read. */
  async read(path: string): Promise<string | undefined> {
    try {
      await using file = await open(join(this.#root, path));
      return await readBounded(file);
    } catch {
      return undefined;
    }
  }

  /**
   * The same for a file of `/proc` that is read again and again: its descriptor is kept. Those files are
   * made in memory when they are read, so that this takes microseconds and never waits for a device.
   */
  readKept(path: string): string | undefined {
    try {
      const known = this.#kept.get(path);
      const descriptor = known ?? openSync(join(this.#root, path), 'r');
      if (known === undefined) this.#kept.set(path, descriptor);
      const length = readSync(descriptor, this.#buffer, 0, keptFileBytesMax, 0);
      return this.#buffer.toString('utf8', 0, length);
    } catch {
      this.#forget(path);
      return undefined;
    }
  }

  /** When a device was read last, ms since 1970; undefined when it is not there. */
  async readAtMs(path: string): Promise<number | undefined> {
    const stats = await stat(join(this.#root, path)).catch(() => undefined);
    return stats?.atimeMs;
  }

  /** Names in a folder, sorted; none when it is not there. */
  async list(path: string): Promise<readonly string[]> {
    const names = await readdir(join(this.#root, path)).catch(() => []);
    return names.toSorted().slice(0, entriesMax);
  }

  async exists(path: string): Promise<boolean> {
    return (await this.realPath(path)) !== undefined;
  }

  /** Where a link of sysfs leads. */
  async realPath(path: string): Promise<string | undefined> {
    return realpath(join(this.#root, path)).catch(() => undefined);
  }

  /** Lets go of the kept descriptors; they are opened again when needed. */
  close(): void {
    for (const path of [...this.#kept.keys()]) this.#forget(path);
  }

  #forget(path: string): void {
    const descriptor = this.#kept.get(path);
    this.#kept.delete(path);
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/** Files of procfs have no size and come in pieces. */
async function readBounded(file: Awaited<ReturnType<typeof open>>): Promise<string> {
  const pieces: Buffer[] = [];
  for (let total = 0; total < fileBytesMax; ) {
    const { bytesRead, buffer } = await file.read(Buffer.alloc(16 << 10));
    if (bytesRead === 0) break;
    pieces.push(buffer.subarray(0, bytesRead));
    total += bytesRead;
  }
  return Buffer.concat(pieces).toString('utf8', 0, fileBytesMax);
}
