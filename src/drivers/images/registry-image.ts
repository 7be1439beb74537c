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
import { findManifest, type ImageBounds, type PackedImage, readPacked } from './packed-image.ts';
import type { Repository } from './registry.ts';

/** How far it is, is told in steps of so many hundredths. */
const stepPercent = 5;

/** The documents that lead from a digest to the configuration of an image, and what they end at. */
export async function manifestsOf(
  repository: Repository,
  digest: string,
): Promise<{ readonly documents: readonly string[]; readonly manifest: ImageManifest }> {
  const documents: string[] = [];
  const read = async (wanted: string) => {
    const text = await repository.manifest(wanted);
    documents.push(text);
    return text;
  };
  return { documents, manifest: await findManifest(await read(digest), read) };
}

/**
 * Opens an image of a registry.
 *
 * @param place files for its layers begin so
 * @param tell hears in words how much of it is here
 */
export async function openRegistryImage(
  repository: Repository,
  digest: string,
  deps: {
    readonly place: string;
    readonly bounds: ImageBounds;
    readonly tell: (progress: string) => void;
  },
): Promise<PackedImage> {
  const { documents, manifest } = await manifestsOf(repository, digest);
  const config = await repository.document(manifest.config.digest);
  const totalBytes = manifest.layers.reduce((sum, { size }) => sum + size, 0);
  let fetchedBytes = 0;
  let toldPercent = -stepPercent;
  const fetched = (bytes: number) => {
    deps.bounds.count(0, bytes);
    fetchedBytes += bytes;
    const percent = Math.floor((100 * fetchedBytes) / Math.max(1, totalBytes));
    if (percent < toldPercent + stepPercent && fetchedBytes < totalBytes) return;
    toldPercent = percent;
    deps.tell(`${percent} % of ${Math.ceil(totalBytes / 2 ** 20)} MiB`);
  };
  const openLayer = async (layer: Descriptor, index: number) => {
    const place = `${deps.place}.${index}`;
    await download(repository, layer, place, fetched);
    return await readPacked(place, { start: 0, end: layer.size });
  };
  const files = manifest.layers.map(({ size }, index) => {
    return { file: basename(`${deps.place}.${index}`), start: 0, size };
  });
  return {
    config: parseDocument(ImageConfig, config),
    layers: manifest.layers.map((layer, index) => () => openLayer(layer, index)),
    parts: { documents, config, layers: files },
  };
}

/** Nothing is unpacked before all of it is what it should be. */
async function download(
  repository: Repository,
  { digest, size }: Descriptor,
  place: string,
  fetched: (bytes: number) => void,
): Promise<void> {
  const hash = createHash('sha256');
  let length = 0;
  async function* counted(pieces: AsyncIterable<Uint8Array>) {
    for await (const piece of pieces) {
      length += piece.length;
      if (length > size) return;
      fetched(piece.length);
      hash.update(piece);
      yield piece;
    }
  }
  const target = createWriteStream(place, { mode: 0o600 });
  await pipeline(await repository.blob(digest), counted, target);
  if (length === size && `sha256:${hash.digest('hex')}` === digest) return;
  throw new Error(`what the registry sent is not ${digest}`);
}
