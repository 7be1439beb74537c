/** Transfers images between nodes: builds the archive to send, and verifies a received one. */
import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { basename, join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { formatSize } from '../../lib/size.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import { driverLimits } from '../limits.ts';
import type { SentImage } from '../ports.ts';
import { blobName, type ImageArchive, openArchive } from './image-archive.ts';
import { ImageLayers, parseDocument } from './model/documents.ts';
import { findManifest, type ImageBounds, type ImageParts } from './packed-image.ts';

/** Progress is reported in steps of this many percentage points. */
const stepPercent = 5;

/**
 * Writes an image from another node to a file, and resolves with its parts after verifying them
 * against the digest. The sender is not trusted.
 *
 * @param deps.onProgress Receives human-readable progress messages.
 * @param deps.stop Aborted when no attempt is waiting for the image any more.
 */
export async function receiveImage(
  { digest, node, sizeBytes, body }: SentImage,
  tempPath: string,
  deps: {
    readonly bounds: ImageBounds;
    readonly onProgress: (progress: string) => void;
    readonly stop?: AbortSignal | undefined;
  },
): Promise<ImageParts> {
  const { bounds, onProgress, stop } = deps;
  let length = 0;
  let reportedPercent = -stepPercent;
  const local: { problem?: Error } = {};
  const count = (bytes: number) => {
    try {
      bounds.count(0, bytes);
    } catch (error) {
      local.problem = error instanceof Error ? error : new Error(String(error));
      throw error;
    }
  };
  async function* counted(chunks: AsyncIterable<Buffer>) {
    for await (const chunk of chunks) {
      count(chunk.length);
      length += chunk.length;
      const percent = Math.min(99, Math.floor((100 * length) / Math.max(1, sizeBytes)));
      if (percent >= reportedPercent + stepPercent) {
        reportedPercent = percent;
        onProgress(`${percent} % of ${formatSize(sizeBytes)} from ${node}`);
      }
      yield chunk;
    }
  }
  try {
    const target = createWriteStream(tempPath, { mode: 0o600 });
    await pipeline(body, counted, target, stop ? { signal: stop } : {});
  } catch (error) {
    if (local.problem) throw local.problem;
    // Retryable: the next attempt may receive the image from a different node.
    throw new MusterError('UNAVAILABLE', `image transfer from ${node} was incomplete`, {
      cause: error,
    });
  }
  try {
    return await verifyImageParts(tempPath, digest, stop);
  } catch (error) {
    // Retryable: the task is not at fault, and another node may send the correct image.
    throw new MusterError('UNAVAILABLE', `the image from ${node} does not match ${digest}`, {
      details: error instanceof Error ? error.message : String(error),
      cause: error,
    });
  }
}

/** Adds to a registry error the reason why no other node could supply the image. */
export function withPeerFailure(problem: unknown, why: string): MusterError {
  const { details } = toMusterError(problem);
  return reworded(problem, { details: [details, why].filter(Boolean).join('; ') });
}

/**
 * Verifies an archive against a digest and returns its parts.
 * @param stop Cancels verification. A small compressed layer can take hours to decompress.
 */
export async function verifyImageParts(
  path: string,
  digest: string,
  stop?: AbortSignal,
): Promise<ImageParts> {
  const archive = await openArchive(path);
  const named = await archive.manifest();
  const config = await archive.text(named.config);
  const documents: string[] = [];
  if (digestOf(config) !== digest) {
    const read = async (expected: string) => {
      const text = await archive.text(blobName(expected));
      if (digestOf(text) !== expected) throw new Error(`digest mismatch for blob ${expected}`);
      documents.push(text);
      return text;
    };
    const manifest = await findManifest(await read(digest), read);
    if (manifest.config.digest !== digestOf(config))
      throw new Error('the image config does not match the manifest');
  }
  const { diff_ids: expected } = parseDocument(ImageLayers, config).rootfs;
  if (expected.length !== named.layers.length)
    throw new Error('the layer count does not match the config');
  let remaining = driverLimits.imageBytesMax;
  const count = (bytes: number) => {
    stop?.throwIfAborted();
    remaining -= bytes;
    if (remaining < 0) throw new Error('the image is too large');
  };
  for (const [index, name] of named.layers.entries()) {
    const found = await digestOfStream(await archive.open(name), count);
    if (found !== expected[index])
      throw new Error(`layer ${index + 1} does not match ${expected[index]}`);
  }
  return { documents, config, layers: layerRanges(archive, named.layers, path) };
}

/**
 * Returns the parts of an archive without verification, for an archive that the task's submitter
 * supplied.
 */
export async function readImageParts(path: string): Promise<ImageParts> {
  const archive = await openArchive(path);
  const named = await archive.manifest();
  const config = await archive.text(named.config);
  return { documents: [], config, layers: layerRanges(archive, named.layers, path) };
}

function layerRanges(archive: ImageArchive, layers: readonly string[], path: string) {
  return layers.map((name) => ({ file: basename(path), ...archive.byteRangeOf(name) }));
}

/** Builds an archive in `docker save` format that contains only the given parts. */
export async function* archiveOf(
  { documents, config, layers }: ImageParts,
  directory: string,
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
    yield* createReadStream(join(directory, file), { start, end, highWaterMark: 64 << 10 });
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

async function digestOfStream(content: Readable, count: (bytes: number) => void): Promise<string> {
  const hash = createHash('sha256');
  // A stream without an encoding yields buffers.
  for await (const chunk of content as AsyncIterable<Buffer>) {
    count(chunk.length);
    hash.update(chunk);
  }
  return `sha256:${hash.digest('hex')}`;
}
