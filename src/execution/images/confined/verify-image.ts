/** Verifies images from other nodes and from registries against their digests. */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import {
  findManifest,
  ImageLayers,
  type ImageManifest,
  parseDocument,
} from '../model/documents.ts';
import { type ImageParts, packedFile } from '../protocol.ts';
import { blobName, digestOf } from '../write-archive.ts';
import { openArchive } from './image-archive.ts';

/** Verifies the archive in `packedFile` against a digest, and returns its parts. */
export async function verifyArchive(directory: string, digest: string): Promise<ImageParts> {
  const archive = await openArchive(directory, packedFile);
  const named = await archive.manifest();
  const config = await archive.text(named.config);
  const documents: string[] = [];
  const read = async (expected: string) => {
    const text = await archive.text(blobName(expected));
    documents.push(text);
    return text;
  };
  const manifest =
    digestOf(config) === digest ? undefined : await verifiedManifest(digest, config, read);
  const layers = named.layers.map((name) => archive.byteRangeOf(name));
  let remaining = driverLimits.imageBytesMax;
  const count = (bytes: number) => {
    remaining -= bytes;
    if (remaining < 0) throw new Error('the image is too large');
  };
  if (manifest && (await matchManifest(directory, layers, manifest, count)))
    return { documents, config, layers };
  // An engine exports layers in another compression, so only the digests of their content still apply.
  const { diff_ids: expected } = parseDocument(ImageLayers, config).rootfs;
  if (expected.length !== layers.length)
    throw new Error('the layer count does not match the config');
  for (const [index, name] of named.layers.entries()) {
    const found = await digestOfStream(await archive.open(name), count);
    if (found !== expected[index])
      throw new Error(`layer ${index + 1} does not match ${expected[index]}`);
  }
  return { documents, config, layers };
}

/** Whether the layers are exactly those that a registry serves. This check needs no decompression. */
async function matchManifest(
  directory: string,
  layers: ImageParts['layers'],
  manifest: ImageManifest,
  count: (bytes: number) => void,
): Promise<boolean> {
  if (layers.length !== manifest.layers.length) return false;
  for (const [index, { file, start, size }] of layers.entries()) {
    const expected = manifest.layers[index];
    if (size === 0 || size !== expected?.size) return false;
    const range = { start, end: start + size - 1, highWaterMark: 1 << 20 };
    const content = createReadStream(join(directory, file), range);
    if ((await digestOfStream(content, count)) !== expected.digest) return false;
  }
  return true;
}

async function verifiedManifest(
  digest: string,
  config: string,
  read: (digest: string) => Promise<string>,
): Promise<ImageManifest> {
  const readVerified = async (expected: string) => {
    const text = await read(expected);
    if (digestOf(text) !== expected) throw new Error(`digest mismatch for blob ${expected}`);
    return text;
  };
  const manifest = await findManifest(await readVerified(digest), readVerified, process.arch);
  if (manifest.config.digest === digestOf(config)) return manifest;
  throw new Error('the image config does not match the manifest');
}

async function digestOfStream(content: Readable, count: (bytes: number) => void): Promise<string> {
  const hash = createHash('sha256');
  // A stream without an encoding yields buffers.
  for await (const chunk of content as AsyncIterable<Buffer>) {
    count(chunk.length);
    hash.update(chunk);
  }
  return `sha256:${hash.digest('hex')}`;
}
