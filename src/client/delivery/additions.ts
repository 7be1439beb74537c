/** Joins what the items of a job array have appended to one file, in the order of the list. */
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Original } from '../../domain/tasks/file-tree.ts';
import { fingerprintOf } from '../../domain/tasks/originals.ts';

/** Such files are held in memory. An item whose addition does not fit gets a directory, as for a clash. */
const bytesMax = 256 << 20;

interface AppendedFile {
  readonly original: Original | undefined;
  readonly start: Buffer;
  /** By the index of the item. A retry replaces the item's earlier addition. */
  readonly additions: Map<number, Buffer>;
  isSaved: boolean;
}

export class Additions {
  readonly #files = new Map<string, AppendedFile>();
  #freeBytes = bytesMax;

  /** Returns false, and keeps nothing, unless the downloaded file begins with its original. */
  add(
    index: number,
    downloaded: string | Buffer,
    { path, size_bytes: sizeBytes }: { readonly path: string; readonly size_bytes: number },
    original: Original | undefined,
  ): boolean {
    if (sizeBytes > this.#freeBytes) return false;
    const content = readFileSync(downloaded);
    const start = content.subarray(0, original?.sizeBytes ?? 0);
    const file = this.#files.get(path) ?? { original, start, additions: new Map(), isSaved: false };
    const isAppended = this.#files.has(path)
      ? start.equals(file.start)
      : original === undefined ||
        original.fingerprint === fingerprintOf({ sha256: hash('sha256', start) });
    if (!isAppended) return false;
    this.#freeBytes -= this.#files.has(path) ? content.length - start.length : content.length;
    file.additions.set(index, Buffer.from(content.subarray(start.length)));
    this.#files.set(path, { ...file, isSaved: false });
    return true;
  }

  /** Yields the files that have grown since the last call. */
  *grown(): Generator<{ path: string; content: Buffer; original: Original | undefined }> {
    for (const [path, file] of this.#files) {
      if (file.isSaved) continue;
      file.isSaved = true;
      const additions = [...file.additions].sort(([a], [b]) => a - b).map(([, bytes]) => bytes);
      yield { path, content: Buffer.concat([file.start, ...additions]), original: file.original };
    }
  }
}
