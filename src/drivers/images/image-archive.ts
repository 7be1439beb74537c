import { createReadStream, createWriteStream } from 'node:fs';
import { open, stat } from 'node:fs/promises';
import { posix } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { ArchiveManifests, ImageConfig, parseDocument } from './model/documents.ts';
import { redactHostPaths } from './model/redact-host-paths.ts';
import { type TarEntry, TarReader } from './model/tar-reader.ts';
import {
  findManifest,
  type ImageBounds,
  isPacked,
  type PackedImage,
  readPacked,
} from './packed-image.ts';

/** More than this is no archive of one image. */
const entriesMax = 10_000;
/**
 * Opens what `docker save`, `podman save` or `skopeo copy … oci-archive:` wrote. Throws when it is none, or
 * has no image for this machine.
 *
 * @param place file for what it is when it is unpacked, if it was packed as a whole
 */
export async function openImageArchive(
  packed: string,
  place: string,
  bounds: ImageBounds,
): Promise<PackedImage> {
  const archive = await openArchive(await unpacked(packed, place, bounds));
  const { config, layers } = await archive.manifest();
  const parsed = parseDocument(ImageConfig, await archive.text(config));
  return { config: parsed, layers: layers.map((name) => () => archive.open(name)) };
}

export async function openArchive(path: string): Promise<ImageArchive> {
  return new ImageArchive(path, await entriesOf(path));
}

/**
 * `docker save … | gzip` is common; in what is packed as a whole nothing can be found.
 *
 * @param place file for what it is when it is unpacked
 * @returns the file to read: that one, or the first, if it was not packed
 */
export async function unpacked(
  packed: string,
  place: string,
  bounds: ImageBounds,
): Promise<string> {
  if (!(await isPacked(packed))) return packed;
  const { size } = await stat(packed);
  async function* counted(pieces: AsyncIterable<Buffer>) {
    for await (const piece of pieces) {
      bounds.count(0, piece.length);
      yield piece;
    }
  }
  const content = await readPacked(packed, { start: 0, end: size });
  await pipeline(content, counted, createWriteStream(place, { mode: 0o600 }));
  return place;
}

async function entriesOf(path: string): Promise<ReadonlyMap<string, TarEntry>> {
  const entries = new Map<string, TarEntry>();
  const reader = new TarReader();
  // As it is: what is packed once more would be unpacked without end.
  for await (const piece of createReadStream(path, { highWaterMark: 256 << 10 })) {
    // A stream without an encoding yields buffers.
    for (const part of reader.push(piece as Buffer)) {
      if (part instanceof Uint8Array) continue;
      entries.set(posix.normalize(part.name), part);
      if (entries.size > entriesMax) throw new Error('it is no archive of an image');
    }
  }
  reader.end();
  return entries;
}

export class ImageArchive {
  readonly #path: string;
  readonly #entries: ReadonlyMap<string, TarEntry>;

  constructor(path: string, entries: ReadonlyMap<string, TarEntry>) {
    this.#path = path;
    this.#entries = entries;
  }

  /** Names of its parts in the archive. */
  async manifest(): Promise<{ config: string; layers: readonly string[] }> {
    if (this.#entries.has('manifest.json')) {
      const manifests = parseDocument(ArchiveManifests, await this.text('manifest.json'));
      const [manifest] = manifests;
      if (!manifest) throw new Error('there is no image in the archive');
      if (manifests.length > 1) throw new Error('there are several images in the archive');
      return { config: manifest.Config, layers: manifest.Layers };
    }
    if (!this.#entries.has('index.json')) {
      throw new Error('it is no archive of an image: it has no manifest.json and no index.json');
    }
    const read = (digest: string) => this.text(blobName(digest));
    const { config, layers } = await findManifest(await this.text('index.json'), read);
    return { config: blobName(config.digest), layers: layers.map((it) => blobName(it.digest)) };
  }

  async text(name: string): Promise<string> {
    const { offsetBytes, sizeBytes } = this.#find(name);
    if (sizeBytes > limits.imageDocumentBytesMax) throw new Error(`${name} is too long`);
    await using file = await open(this.#path);
    const { buffer, bytesRead } = await file.read(
      Buffer.alloc(sizeBytes),
      0,
      sizeBytes,
      offsetBytes,
    );
    return buffer.toString('utf8', 0, bytesRead);
  }

  open(name: string): Promise<Readable> {
    const { offsetBytes: start, sizeBytes } = this.#find(name);
    return readPacked(this.#path, { start, end: start + sizeBytes });
  }

  /** Where it stands in the file, packed as it is. */
  placeOf(name: string): { readonly start: number; readonly size: number } {
    const { offsetBytes: start, sizeBytes: size } = this.#find(name);
    return { start, size };
  }

  /** Layers that are the same as another are links to it. */
  #find(name: string): TarEntry {
    const entry = this.#entries.get(posix.normalize(name));
    if (!entry) throw new Error(`the archive lacks ${JSON.stringify(name.slice(0, 200))}`);
    if (entry.type !== '1' && entry.type !== '2') return entry;
    const target =
      entry.type === '1' ? entry.link : posix.join(posix.dirname(entry.name), entry.link);
    const found = this.#entries.get(posix.normalize(target));
    if (found && found.type !== '1' && found.type !== '2') return found;
    throw new Error(`the archive lacks ${JSON.stringify(target.slice(0, 200))}`);
  }
}

export function blobName(digest: string): string {
  return `blobs/${digest.replace(':', '/')}`;
}

/** What is wrong with an image is for who asked for it; what is wrong here is not. */
export function unusable(name: string, thrown: unknown): MusterError {
  const error = redactHostPaths(thrown);
  const known = toMusterError(error);
  if (known.code !== 'INTERNAL') return known;
  return new MusterError('INVALID_ARGUMENT', `the image ${name} cannot be used`, {
    details: error instanceof Error ? error.message : String(error),
    cause: error,
  });
}
