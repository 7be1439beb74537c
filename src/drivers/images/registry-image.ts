/** Downloads an image's manifests, config and layers from a registry. */
import { createHash } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { basename } from 'node:path';
import { pipeline } from 'node:stream/promises';
import {
  type Descriptor,
  ImageConfig,
  type ImageManifest,
  parseDocument,
} from './model/documents.ts';
import {
  findManifest,
  type ImageBounds,
  type PackedImage,
  readDecompressed,
} from './packed-image.ts';
import type { Repository } from './registry.ts';

/** Progress is reported in steps of this many percentage points. */
const stepPercent = 5;

/** Fetches the manifest for this platform, and every document on the path from `digest` to it. */
export async function manifestsOf(
  repository: Repository,
  digest: string,
): Promise<{ readonly documents: readonly string[]; readonly manifest: ImageManifest }> {
  const documents: string[] = [];
  const read = async (documentDigest: string) => {
    const text = await repository.manifest(documentDigest);
    documents.push(text);
    return text;
  };
  return { documents, manifest: await findManifest(await read(digest), read) };
}

/**
 * Opens an image in a registry. Each layer is downloaded when it is opened.
 *
 * @param deps.tempPath Path prefix for the layer files.
 * @param deps.onProgress Receives human-readable progress messages.
 */
export async function openRegistryImage(
  repository: Repository,
  digest: string,
  deps: {
    readonly tempPath: string;
    readonly bounds: ImageBounds;
    readonly onProgress: (progress: string) => void;
  },
): Promise<PackedImage> {
  const { documents, manifest } = await manifestsOf(repository, digest);
  const config = await repository.document(manifest.config.digest);
  const totalBytes = manifest.layers.reduce((sum, { size }) => sum + size, 0);
  let fetchedBytes = 0;
  let reportedPercent = -stepPercent;
  const fetched = (bytes: number) => {
    deps.bounds.count(0, bytes);
    fetchedBytes += bytes;
    const percent = Math.floor((100 * fetchedBytes) / Math.max(1, totalBytes));
    if (percent < reportedPercent + stepPercent && fetchedBytes < totalBytes) return;
    reportedPercent = percent;
    deps.onProgress(`${percent} % of ${Math.ceil(totalBytes / 2 ** 20)} MiB`);
  };
  const openLayer = async (layer: Descriptor, index: number) => {
    const layerPath = `${deps.tempPath}.${index}`;
    await download(repository, layer, layerPath, fetched);
    return await readDecompressed(layerPath, { start: 0, end: layer.size });
  };
  const files = manifest.layers.map(({ size }, index) => {
    return { file: basename(`${deps.tempPath}.${index}`), start: 0, size };
  });
  return {
    config: parseDocument(ImageConfig, config),
    layers: manifest.layers.map((layer, index) => () => openLayer(layer, index)),
    parts: { documents, config, layers: files },
  };
}

/** Downloads a whole layer and verifies its size and digest, before any of it is unpacked. */
async function download(
  repository: Repository,
  { digest, size }: Descriptor,
  layerPath: string,
  fetched: (bytes: number) => void,
): Promise<void> {
  const hash = createHash('sha256');
  let length = 0;
  async function* counted(chunks: AsyncIterable<Uint8Array>) {
    for await (const chunk of chunks) {
      length += chunk.length;
      if (length > size) return;
      fetched(chunk.length);
      hash.update(chunk);
      yield chunk;
    }
  }
  const target = createWriteStream(layerPath, { mode: 0o600 });
  await pipeline(await repository.blob(digest), counted, target);
  if (length === size && `sha256:${hash.digest('hex')}` === digest) return;
  throw new Error(`the registry response does not match ${digest}`);
}
