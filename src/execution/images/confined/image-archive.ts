/** Reads image archives in `docker save` and OCI layout formats. */
import { createReadStream, createWriteStream } from 'node:fs';
import { open, stat } from 'node:fs/promises';
import { join, posix } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { readTar, type TarEntry } from '../../../lib/tar-reader.ts';
import type { ImageBounds } from '../image-bounds.ts';
import { ArchiveManifests, findManifest, parseDocument } from '../model/documents.ts';
import { type ImageParts, outputDirectory, packedFile } from '../protocol.ts';
import { blobName } from '../write-archive.ts';
import { isCompressedFile, readDecompressed } from './decompress.ts';

/** An archive of a single image never has more entries than this. */
const entriesMax = 10_000;

/**
 * Returns the parts of the archive in `packedFile`, which is the output of `docker save`, `podman save`
 * or `skopeo copy … oci-archive:`. Throws if it is not an image archive or has no image for this platform.
 */
export async function readArchive(directory: string, bounds: ImageBounds): Promise<ImageParts> {
  const archive = await openArchive(directory, await decompressIfNeeded(directory, bounds));
  const { config, layers } = await archive.manifest();
  return {
    documents: [],
    config: await archive.text(config),
    layers: layers.map((name) => archive.byteRangeOf(name)),
  };
}

export async function openArchive(directory: string, file: string): Promise<ImageArchive> {
  return new ImageArchive(directory, file, await entriesOf(join(directory, file)));
}

/**
 * Returns the name of the uncompressed archive. `docker save … | gzip` is common, but a compressed file
 * does not allow random access.
 */
async function decompressIfNeeded(directory: string, bounds: ImageBounds): Promise<string> {
  const packed = join(directory, packedFile);
  if (!(await isCompressedFile(packed))) return packedFile;
  const { size } = await stat(packed);
  async function* counted(chunks: AsyncIterable<Buffer>) {
    for await (const chunk of chunks) {
      bounds.count(0, chunk.length);
      yield chunk;
    }
  }
  const file = `${outputDirectory}/archive`;
  const content = await readDecompressed(packed, { start: 0, end: size });
  await pipeline(content, counted, createWriteStream(join(directory, file), { mode: 0o600 }));
  return file;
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

class ImageArchive {
  readonly #file: string;
  readonly #path: string;
  readonly #entries: ReadonlyMap<string, TarEntry>;

  constructor(directory: string, file: string, entries: ReadonlyMap<string, TarEntry>) {
    this.#file = file;
    this.#path = join(directory, file);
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
      throw new Error(
        'not an image archive: it has neither manifest.json nor index.json; create one with docker save, after docker import if the file is a root file system',
      );
    }
    const read = (digest: string) => this.text(blobName(digest));
    const { config, layers } = await findManifest(
      await this.text('index.json'),
      read,
      process.arch,
    );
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
  byteRangeOf(name: string): ImageParts['layers'][number] {
    const { offsetBytes: start, sizeBytes: size } = this.#find(name);
    return { file: this.#file, start, size };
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
