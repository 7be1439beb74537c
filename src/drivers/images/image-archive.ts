/** Reads image archives in `docker save` and OCI layout formats. */
import { createReadStream, createWriteStream } from 'node:fs';
import { open, stat } from 'node:fs/promises';
import { posix } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { readTar, type TarEntry } from '../../lib/tar-reader.ts';
import { driverLimits } from '../limits.ts';
import { ArchiveManifests, ImageConfig, parseDocument } from './model/documents.ts';
import { redactHostPaths } from './model/redact-host-paths.ts';
import {
  findManifest,
  type ImageBounds,
  isCompressedFile,
  type PackedImage,
  readDecompressed,
} from './packed-image.ts';

/** An archive of a single image never has more entries than this. */
const entriesMax = 10_000;
/**
 * Opens the output of `docker save`, `podman save` or `skopeo copy … oci-archive:`. Throws if the
 * file is not an image archive or has no image for this platform.
 *
 * @param tempPath Where to write the decompressed archive, if it is compressed.
 */
export async function openImageArchive(
  packed: string,
  tempPath: string,
  bounds: ImageBounds,
): Promise<PackedImage> {
  const archive = await openArchive(await decompressIfNeeded(packed, tempPath, bounds));
  const { config, layers } = await archive.manifest();
  const parsed = parseDocument(ImageConfig, await archive.text(config));
  return { config: parsed, layers: layers.map((name) => () => archive.open(name)) };
}

export async function openArchive(path: string): Promise<ImageArchive> {
  return new ImageArchive(path, await entriesOf(path));
}

/**
 * Decompresses an archive if necessary. `docker save … | gzip` is common, but a compressed file
 * does not allow random access.
 *
 * @param tempPath Where to write the decompressed archive.
 * @returns `tempPath`, or the original path if the archive was not compressed.
 */
export async function decompressIfNeeded(
  packed: string,
  tempPath: string,
  bounds: ImageBounds,
): Promise<string> {
  if (!(await isCompressedFile(packed))) return packed;
  const { size } = await stat(packed);
  async function* counted(chunks: AsyncIterable<Buffer>) {
    for await (const chunk of chunks) {
      bounds.count(0, chunk.length);
      yield chunk;
    }
  }
  const content = await readDecompressed(packed, { start: 0, end: size });
  await pipeline(content, counted, createWriteStream(tempPath, { mode: 0o600 }));
  return tempPath;
}

async function entriesOf(path: string): Promise<ReadonlyMap<string, TarEntry>> {
  const entries = new Map<string, TarEntry>();
  // Read the raw bytes. Decompressing again would let nested compression expand without limit.
  for await (const part of readTar(createReadStream(path, { highWaterMark: 256 << 10 }))) {
    if (part instanceof Uint8Array) continue;
    entries.set(posix.normalize(part.name), part);
    if (entries.size > entriesMax) throw new Error('not an image archive: too many entries');
  }
  return entries;
}

export class ImageArchive {
  readonly #path: string;
  readonly #entries: ReadonlyMap<string, TarEntry>;

  constructor(path: string, entries: ReadonlyMap<string, TarEntry>) {
    this.#path = path;
    this.#entries = entries;
  }

  /** Returns the entry names of the config and the layers. */
  async manifest(): Promise<{ config: string; layers: readonly string[] }> {
    if (this.#entries.has('manifest.json')) {
      const manifests = parseDocument(ArchiveManifests, await this.text('manifest.json'));
      const [manifest] = manifests;
      if (!manifest) throw new Error('the archive contains no image');
      if (manifests.length > 1) throw new Error('the archive contains more than one image');
      return { config: manifest.Config, layers: manifest.Layers };
    }
    if (!this.#entries.has('index.json')) {
      throw new Error('not an image archive: it has neither manifest.json nor index.json');
    }
    const read = (digest: string) => this.text(blobName(digest));
    const { config, layers } = await findManifest(await this.text('index.json'), read);
    return { config: blobName(config.digest), layers: layers.map((it) => blobName(it.digest)) };
  }

  async text(name: string): Promise<string> {
    const { offsetBytes, sizeBytes } = this.#find(name);
    if (sizeBytes > driverLimits.imageDocumentBytesMax) throw new Error(`${name} is too long`);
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
    return readDecompressed(this.#path, { start, end: start + sizeBytes });
  }

  /** Returns the byte range of an entry in the archive file. The entry itself may be compressed. */
  byteRangeOf(name: string): { readonly start: number; readonly size: number } {
    const { offsetBytes: start, sizeBytes: size } = this.#find(name);
    return { start, size };
  }

  /** Finds an entry, following one link. Duplicate layers are stored as links. */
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

/** Converts an error for the user who requested the image, redacting host paths. */
export function unusableImageError(name: string, thrown: unknown): MusterError {
  const error = redactHostPaths(thrown);
  const known = toMusterError(error);
  if (known.code !== 'INTERNAL') return known;
  return new MusterError('INVALID_ARGUMENT', `the image ${name} cannot be used`, {
    details: error instanceof Error ? error.message : String(error),
    cause: error,
  });
}
