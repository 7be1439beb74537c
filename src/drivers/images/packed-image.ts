import { statfsSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { pipeline, Readable, type Transform } from 'node:stream';
import { createGunzip, createZstdDecompress } from 'node:zlib';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import {
  type ImageConfig,
  ImageIndex,
  ImageManifest,
  isForMachine,
  parseDocument,
} from './model/documents.ts';

/** An image whose parts can be had. */
export interface PackedImage {
  readonly config: ImageConfig;
  /** From the lowest. To be opened one after the other. */
  readonly layers: readonly (() => Promise<Readable>)[];
  /** For other machines of the cluster; absent: they get it from where this one has it. */
  readonly parts?: ImageParts;
}

/** An image in files of this machine, packed as its registry or another node has sent it. */
export interface ImageParts {
  /** What leads from its digest to the configuration: an index, a manifest. None: that is the digest. */
  readonly documents: readonly string[];
  readonly config: string;
  /** From the lowest; files stand in one folder. */
  readonly layers: readonly {
    readonly file: string;
    readonly start: number;
    readonly size: number;
  }[];
}

/** Indexes may lead to indexes. */
const depthMax = 4;

/** Follows a manifest or an index to the manifest for this machine. */
export async function findManifest(
  first: string,
  read: (digest: string) => Promise<string>,
): Promise<ImageManifest> {
  let text = first;
  for (let depth = 0; depth < depthMax; depth++) {
    if (!text.includes('"manifests"')) return parseDocument(ImageManifest, text);
    const { manifests } = parseDocument(ImageIndex, text);
    const found = manifests.find(({ platform = {} }) => isForMachine(platform, process.arch));
    if (!found) throw new Error(`it is not made for linux on ${process.arch}`);
    text = await read(found.digest);
  }
  throw new Error('its indexes lead to nothing');
}

/** Free space that images leave to tasks. */
export const keepFreeBytes = 512 << 20;
/** How often the disk is looked at while an image is written. */
const lookBytes = 64 << 20;

/** What one image takes of this machine, counted while it is written. */
export class ImageBounds {
  readonly #directory: string;
  #files = 0;
  #bytes = 0;
  #nextLook = 0;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** @throws when that is more than an image may have, or than there is room for */
  count(files: number, bytes: number): void {
    this.#files += files;
    this.#bytes += bytes;
    if (this.#files > limits.imageFilesMax || this.#bytes > limits.imageBytesMax) {
      throw new Error('it is too large');
    }
    if (this.#bytes < this.#nextLook) return;
    this.#nextLook = this.#bytes + lookBytes;
    if (freeBytes(this.#directory) >= keepFreeBytes) return;
    throw new MusterError('STORAGE_FULL', 'there is no room for the image on this node');
  }
}

export function freeBytes(directory: string): number {
  const { bavail, frsize } = statfsSync(directory);
  return bavail * frsize;
}

/** A part of a file, taken out of whatever it is packed in. */
export async function readPacked(
  path: string,
  { start, end }: { readonly start: number; readonly end: number },
): Promise<Readable> {
  if (end <= start) return Readable.from([]);
  const file = await open(path);
  try {
    const unpacker = unpackerOf(await firstBytes(file, start));
    const content = file.createReadStream({ start, end: end - 1, highWaterMark: 256 << 10 });
    if (!unpacker) return content;
    // Each hears of the other's end.
    return pipeline(content, unpacker(), () => undefined);
  } catch (error) {
    await file.close();
    throw error;
  }
}

export async function isPacked(path: string): Promise<boolean> {
  await using file = await open(path);
  return unpackerOf(await firstBytes(file, 0)) !== undefined;
}

async function firstBytes(file: FileHandle, start: number): Promise<string> {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(4), 0, 4, start);
  return buffer.toString('hex', 0, bytesRead);
}

function unpackerOf(beginning: string): (() => Transform) | undefined {
  if (beginning.startsWith('1f8b')) return createGunzip;
  return beginning === '28b52ffd' ? createZstdDecompress : undefined;
}
