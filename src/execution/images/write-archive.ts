/**
 * Writes image archives for other nodes and for container engines. It copies byte ranges without parsing
 * them, and chooses every entry name itself.
 */
import { createHash } from 'node:crypto';
import type { Directory } from '../../lib/linux/directory.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import type { ImageParts } from './protocol.ts';

/** Builds an archive in `docker save` format that contains only the given parts. */
export async function* archiveOf(
  { documents, config, layers }: ImageParts,
  directory: Directory,
): AsyncGenerator<Uint8Array> {
  const configName = `${digestOf(config).replace('sha256:', '')}.json`;
  const names = layers.map((_, index) => `${index}.tar`);
  const manifest = [{ Config: configName, RepoTags: null, Layers: names }];
  yield* entriesOf(documents);
  yield* entryOf('manifest.json', JSON.stringify(manifest));
  yield* entryOf(configName, config);
  for (const [index, { file, start, size }] of layers.entries()) {
    yield headerOf(`${index}.tar`, size);
    if (size === 0) continue;
    const end = start + size - 1;
    await using content = await directory.openFile(file);
    // Check the size first. If the entry were shorter than its header states, the tar reader would
    // misread the next layer's data as headers.
    if ((await content.stat()).size <= end) throw new Error('a layer of the image is truncated');
    yield* content.createReadStream({ start, end, highWaterMark: 256 << 10, autoClose: false });
    yield padding(size);
  }
  yield tarEnd;
}

/**
 * Builds tar entries for the manifests that verify an image. They can be prepended to any archive.
 */
export function* entriesOf(documents: readonly string[]): Generator<Uint8Array> {
  for (const text of documents) yield* entryOf(blobName(digestOf(text)), text);
}

function* entryOf(name: string, text: string): Generator<Uint8Array> {
  const content = Buffer.from(text);
  yield headerOf(name, content.length);
  yield content;
  yield padding(content.length);
}

function headerOf(name: string, sizeBytes: number): Uint8Array {
  return tarHeader({ name: Buffer.from(name), sizeBytes, mode: 0o644 });
}

function padding(sizeBytes: number): Uint8Array {
  return new Uint8Array(paddedBytes(sizeBytes) - sizeBytes);
}

export function digestOf(content: string | Uint8Array): string {
  return `sha256:${createHash('sha256').update(content).digest('hex')}`;
}

export function blobName(digest: string): string {
  return `blobs/${digest.replace(':', '/')}`;
}
