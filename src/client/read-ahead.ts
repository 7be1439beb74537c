/** Downloads small files concurrently, for a caller that saves or prints them one after another. */
import { Readable } from 'node:stream';
import type { Download } from './muster-client.ts';

/** A larger file keeps a connection busy by itself. */
const fileBytesMax = 4 << 20;
const aheadBytesMax = 16 << 20;
const aheadFilesMax = 8;

export interface Expected {
  readonly key: string;
  readonly sizeBytes: number;
  open(this: void): Promise<Download>;
}

export class ReadAhead implements Disposable {
  readonly #files: readonly Expected[];
  readonly #positions: ReadonlyMap<string, number>;
  /** The downloads from position `#taken` on. */
  readonly #started: Promise<Download | undefined>[] = [];
  #taken = 0;

  /** @param files In the order in which they will be taken. Nothing is requested before the first `take`. */
  constructor(files: readonly Expected[]) {
    const small = files.filter(({ sizeBytes }) => sizeBytes <= fileBytesMax);
    this.#files = small.length > 1 ? small : [];
    this.#positions = new Map(this.#files.map(({ key }, at) => [key, at]));
  }

  /**
   * Discards the files before this one. Resolves with undefined if the file was not expected or its download
   * has failed. The caller then requests the file itself, which also reports the error.
   */
  async take(key: string): Promise<Download | undefined> {
    const position = this.#positions.get(key);
    if (position === undefined || position < this.#taken) return undefined;
    this.#discard(position - this.#taken);
    let bytes = 0;
    for (const [at, file] of this.#files.slice(position, position + aheadFilesMax).entries()) {
      bytes += file.sizeBytes;
      if (bytes > aheadBytesMax) break;
      this.#started[at] ??= download(file).catch(() => undefined);
    }
    this.#taken = position + 1;
    return await this.#started.shift();
  }

  /** Discards the files that have not been taken. */
  [Symbol.dispose](): void {
    this.#discard(this.#started.length);
  }

  #discard(count: number): void {
    for (const started of this.#started.splice(0, count)) void started.then((it) => it?.destroy());
  }
}

async function download({ open, sizeBytes }: Expected): Promise<Download | undefined> {
  const body = await open();
  if (body.localFd !== undefined) return body;
  const chunks: Buffer[] = [];
  let leftBytes = sizeBytes;
  // Without an encoding, the body yields buffers.
  for await (const chunk of body as AsyncIterable<Buffer>) {
    leftBytes -= chunk.length;
    // A node reported the size, and may have named a much larger file.
    if (leftBytes < 0) return undefined;
    chunks.push(chunk);
  }
  if (leftBytes > 0) return undefined;
  return Object.assign(Readable.from(chunks), { checksums: body.checksums });
}
