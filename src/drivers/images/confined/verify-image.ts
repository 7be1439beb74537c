/** Verifies images from other nodes and from registries against their digests. */
import { createHash } from 'node:crypto';
import type { Readable } from 'node:stream';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import {
  findManifest,
  ImageLayers,
  type ImageManifest,
  parseDocument,
} from '../model/documents.ts';
import { type ImageParts, packedFile, type RegistryImage } from '../protocol.ts';
import { blobName, digestOf } from '../write-archive.ts';
import { openArchive } from './image-archive.ts';

/** Verifies the archive in `packedFile` against a digest, and returns its parts. */
export async function verifyArchive(directory: string, digest: string): Promise<ImageParts> {
  const archive = await openArchive(directory, packedFile);
  const named = await archive.manifest();
  const config = await archive.text(named.config);
  const documents: string[] = [];
  if (digestOf(config) !== digest) {
    await verifiedManifest(digest, config, async (expected) => {
      const text = await archive.text(blobName(expected));
      documents.push(text);
      return text;
    });
  }
  const { diff_ids: expected } = parseDocument(ImageLayers, config).rootfs;
  if (expected.length !== named.layers.length)
    throw new Error('the layer count does not match the config');
  let remaining = driverLimits.imageBytesMax;
  const count = (bytes: number) => {
    remaining -= bytes;
    if (remaining < 0) throw new Error('the image is too large');
  };
  for (const [index, name] of named.layers.entries()) {
    const found = await digestOfStream(await archive.open(name), count);
    if (found !== expected[index])
      throw new Error(`layer ${index + 1} does not match ${expected[index]}`);
  }
  return { documents, config, layers: named.layers.map((name) => archive.byteRangeOf(name)) };
}

/**
 * Throws unless the image's manifests, config and list of layers match the digest. The registry
 * client process has checked this too, but a hostile registry may have compromised that process.
 */
export async function verifyManifests(
  digest: string,
  { documents, config, layers }: RegistryImage,
): Promise<void> {
  const read = async (expected: string) =>
    documents.find((text) => digestOf(text) === expected) ?? '';
  const manifest = await verifiedManifest(digest, config, read);
  const digests = (all: RegistryImage['layers']) => all.map((layer) => layer.digest).join();
  if (digests(manifest.layers) !== digests(layers))
    throw new Error('the layers do not match the manifest');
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
