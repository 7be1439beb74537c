/**
 * Types and helpers shared by all image sources: manifest selection, size limits and decompression.
 */
import { statfsSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { pipeline, Readable, type Transform } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import { MusterError } from '../../lib/errors.ts';
import { driverLimits } from '../limits.ts';
import {
  type ImageConfig,
  ImageIndex,
  ImageManifest,
  isForMachine,
  parseDocument,
} from './model/documents.ts';

/** An image that is ready to be unpacked. */
export interface PackedImage {
  readonly config: ImageConfig;
  /** Lowest layer first. Layers must be opened sequentially. */
  readonly layers: readonly (() => Promise<Readable>)[];
  /** The blobs to keep for other nodes. Absent: they use the same source as this node. */
  readonly parts?: ImageParts;
}

/** The local files of an image, in the form in which a registry or another node sent them. */
export interface ImageParts {
  /**
   * The index and manifest that link the image's digest to its config. Empty if the digest is that
   * of the config.
   */
  readonly documents: readonly string[];
  readonly config: string;
  /** Lowest layer first. All files are in the same directory. */
  readonly layers: readonly {
    readonly file: string;
    readonly start: number;
    readonly size: number;
  }[];
}

/** Maximum nesting depth of image indexes. */
const depthMax = 4;

/** Resolves a manifest or an index to the manifest for this platform. */
export async function findManifest(
  first: string,
  read: (digest: string) => Promise<string>,
): Promise<ImageManifest> {
  let text = first;
  for (let depth = 0; depth < depthMax; depth++) {
    if (!text.includes('"manifests"')) return parseDocument(ImageManifest, text);
    const { manifests } = parseDocument(ImageIndex, text);
    const found = manifests.find(({ platform = {} }) => isForMachine(platform, process.arch));
    if (!found) throw new Error(`the image has no manifest for linux/${process.arch}`);
    text = await read(found.digest);
  }
  throw new Error('the image indexes are nested too deeply');
}

/** Disk space that images must leave free for tasks. */
export const keepFreeBytes = 512 << 20;
/** Free disk space is checked each time this many bytes have been written. */
const diskCheckBytes = 64 << 20;

/** Counts an image's files and bytes as it is written, and enforces the limits. */
export class ImageBounds {
  readonly #directory: string;
  #files = 0;
  #bytes = 0;
  #nextDiskCheck = 0;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** @throws if the image exceeds the size limits, or STORAGE_FULL if the disk is nearly full */
  count(files: number, bytes: number): void {
    this.#files += files;
    this.#bytes += bytes;
    if (this.#files > driverLimits.imageFilesMax || this.#bytes > driverLimits.imageBytesMax) {
      throw new Error('the image is too large');
    }
    if (this.#bytes < this.#nextDiskCheck) return;
    this.#nextDiskCheck = this.#bytes + diskCheckBytes;
    if (freeBytes(this.#directory) >= keepFreeBytes) return;
    throw new MusterError('STORAGE_FULL', 'not enough disk space for the image on this node');
  }
}

export function freeBytes(directory: string): number {
  const { bavail, frsize } = statfsSync(directory);
  return bavail * frsize;
}

/** Streams a byte range of a file, decompressing it if it is gzip or zstd data. */
export async function readDecompressed(
  path: string,
  { start, end }: { readonly start: number; readonly end: number },
): Promise<Readable> {
  if (end <= start) return Readable.from([]);
  const file = await open(path);
  try {
    const decompressor = decompressorOf(await firstBytes(file, start));
    const content = file.createReadStream({ start, end: end - 1, highWaterMark: 256 << 10 });
    if (!decompressor) return content;
    // `pipeline` destroys both streams when either one closes.
    return pipeline(content, decompressor(), () => undefined);
  } catch (error) {
    await file.close();
    throw error;
  }
}

export async function isCompressedFile(path: string): Promise<boolean> {
  await using file = await open(path);
  return decompressorOf(await firstBytes(file, 0)) !== undefined;
}

async function firstBytes(file: FileHandle, start: number): Promise<string> {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(4), 0, 4, start);
  return buffer.toString('hex', 0, bytesRead);
}

function decompressorOf(magic: string): (() => Transform) | undefined {
  if (magic.startsWith('1f8b')) return createGunzip;
  return magic === '28b52ffd' ? createZstdDecompress : undefined;
}
