import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream } from 'node:fs';
import { basename, join } from 'node:path';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { formatSize } from '../../lib/size.ts';
import { paddedBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import type { SentImage } from '../ports.ts';
import { blobName, type ImageArchive, openArchive } from './image-archive.ts';
import { ImageLayers, parseDocument } from './model/documents.ts';
import { findManifest, type ImageBounds, type ImageParts } from './packed-image.ts';

/** How far it is, is told in steps of so many hundredths. */
const stepPercent = 5;

/**
 * Writes what another machine sends to a file, and resolves with its parts once all of them are what its
 * digest says: whoever sends it may be anybody's.
 *
 * @param deps.tell hears in words how much of it is here
 * @param deps.stop aborted when nobody waits for it any more
 */
export async function receiveImage(
  { digest, node, sizeBytes, body }: SentImage,
  place: string,
  deps: {
    readonly bounds: ImageBounds;
    readonly tell: (progress: string) => void;
    readonly stop?: AbortSignal | undefined;
  },
): Promise<ImageParts> {
  const { bounds, tell, stop } = deps;
  let length = 0;
  let told = -stepPercent;
  const here: { problem?: Error } = {};
  const count = (bytes: number) => {
    try {
      bounds.count(0, bytes);
    } catch (error) {
      here.problem = error instanceof Error ? error : new Error(String(error));
      throw error;
    }
  };
  async function* counted(pieces: AsyncIterable<Buffer>) {
    for await (const piece of pieces) {
      count(piece.length);
      length += piece.length;
      const percent = Math.min(99, Math.floor((100 * length) / Math.max(1, sizeBytes)));
      if (percent >= told + stepPercent) {
        told = percent;
        tell(`${percent} % of ${formatSize(sizeBytes)} from ${node}`);
      }
      yield piece;
    }
  }
  try {
    const target = createWriteStream(place, { mode: 0o600 });
    await pipeline(body, counted, target, stop ? { signal: stop } : {});
  } catch (error) {
    if (here.problem) throw here.problem;
    // Another attempt asks again, and may be sent it by somebody else.
    throw new MusterError('UNAVAILABLE', `${node} did not send all of the image`, { cause: error });
  }
  try {
    return await provenParts(place, digest, stop);
  } catch (error) {
    // That is no fault of the task: another machine may be more honest.
    throw new MusterError('UNAVAILABLE', `what ${node} sent is not the image ${digest}`, {
      details: error instanceof Error ? error.message : String(error),
      cause: error,
    });
  }
}

/** Why an image comes neither from its registry nor from another machine. */
export function alsoBecause(problem: unknown, why: string): MusterError {
  const { details } = toMusterError(problem);
  return reworded(problem, { details: [details, why].filter(Boolean).join('; ') });
}

/**
 * The parts of an archive, if its digest says that they belong to it.
 * @param stop aborted when nobody waits for it any more: few bytes may take hours to unpack
 */
export async function provenParts(
  path: string,
  digest: string,
  stop?: AbortSignal,
): Promise<ImageParts> {
  const archive = await openArchive(path);
  const named = await archive.manifest();
  const config = await archive.text(named.config);
  const documents: string[] = [];
  if (digestOf(config) !== digest) {
    const read = async (wanted: string) => {
      const text = await archive.text(blobName(wanted));
      if (digestOf(text) !== wanted) throw new Error(`a part is not ${wanted}`);
      documents.push(text);
      return text;
    };
    const manifest = await findManifest(await read(digest), read);
    if (manifest.config.digest !== digestOf(config))
      throw new Error('it has another configuration');
  }
  const { diff_ids: wanted } = parseDocument(ImageLayers, config).rootfs;
  if (wanted.length !== named.layers.length) throw new Error('it has other layers');
  let left = limits.imageBytesMax;
  const count = (bytes: number) => {
    stop?.throwIfAborted();
    left -= bytes;
    if (left < 0) throw new Error('it is too large');
  };
  for (const [index, name] of named.layers.entries()) {
    const found = await digestOfStream(await archive.open(name), count);
    if (found !== wanted[index]) throw new Error(`layer ${index + 1} is not ${wanted[index]}`);
  }
  return { documents, config, layers: placesOf(archive, named.layers, path) };
}

/** The parts of an archive of which nothing has to be proven: who sends it along runs it. */
export async function partsOf(path: string): Promise<ImageParts> {
  const archive = await openArchive(path);
  const named = await archive.manifest();
  const config = await archive.text(named.config);
  return { documents: [], config, layers: placesOf(archive, named.layers, path) };
}

function placesOf(archive: ImageArchive, layers: readonly string[], path: string) {
  return layers.map((name) => ({ file: basename(path), ...archive.placeOf(name) }));
}

/** All of it as one archive, as `docker save` writes it, and nothing that was not proven. */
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
    yield fillUp(size);
  }
  yield tarEnd;
}

/** What proves an archive that follows them: any archive may have more entries at its beginning. */
export function* entriesOf(documents: readonly string[]): Generator<Uint8Array> {
  for (const text of documents) yield* entryOf(blobName(digestOf(text)), text);
}

function* entryOf(name: string, text: string): Generator<Uint8Array> {
  const content = Buffer.from(text);
  yield headerOf(name, content.length);
  yield content;
  yield fillUp(content.length);
}

function headerOf(name: string, sizeBytes: number): Uint8Array {
  return tarHeader({ name: Buffer.from(name), sizeBytes, mode: 0o644 });
}

function fillUp(sizeBytes: number): Uint8Array {
  return new Uint8Array(paddedBytes(sizeBytes) - sizeBytes);
}

export function digestOf(content: string | Uint8Array): string {
  return `sha256:${createHash('sha256').update(content).digest('hex')}`;
}

async function digestOfStream(content: Readable, count: (bytes: number) => void): Promise<string> {
  const hash = createHash('sha256');
  // A stream without an encoding yields buffers.
  for await (const piece of content as AsyncIterable<Buffer>) {
    count(piece.length);
    hash.update(piece);
  }
  return `sha256:${hash.digest('hex')}`;
}
