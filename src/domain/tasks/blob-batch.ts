/**
 * The format in which small blobs travel together, to and from the controller: a tar archive whose file names
 * are their hashes. A node uploads a result under the name `TASK/HASH`. The receiver verifies the hashes.
 */
import { MusterError } from '../../lib/errors.ts';
import { paddedBytes, tarBlockBytes, tarEnd, tarHeader } from '../../lib/tar.ts';
import { readTar } from '../../lib/tar-reader.ts';

export const blobBatchLimits = {
  blobsMax: 1000,
  archiveBytesMax: 4 << 20,
  /** A larger blob keeps a connection busy by itself, so it travels alone. */
  blobBytesMax: 1 << 20,
} as const;

export interface BatchedBlob {
  readonly sha256: string;
  readonly content: Buffer;
  /** The task that has produced the blob, if a node uploads it. */
  readonly taskId?: string | undefined;
}

export const fitsInBatch = (sizeBytes: number): boolean =>
  sizeBytes <= blobBatchLimits.blobBytesMax;

/** Splits blobs into groups that are within `blobBatchLimits`. Each blob must fit in a batch by itself. */
export function inBatches<Blob>(blobs: readonly Blob[], sizeOf: (blob: Blob) => number): Blob[][] {
  const batches: Blob[][] = [];
  let freeBytes = 0;
  for (const blob of blobs) {
    // The name of a result may need two more blocks.
    const bytes = 3 * tarBlockBytes + paddedBytes(sizeOf(blob));
    if (bytes > freeBytes || batches.at(-1)?.length === blobBatchLimits.blobsMax) {
      batches.push([]);
      freeBytes = blobBatchLimits.archiveBytesMax - tarEnd.length;
    }
    batches.at(-1)?.push(blob);
    freeBytes -= bytes;
  }
  return batches;
}

function partsOf({ sha256, content, taskId }: BatchedBlob): readonly Uint8Array[] {
  const name = Buffer.from(taskId === undefined ? sha256 : `${taskId}/${sha256}`);
  const padding = new Uint8Array(paddedBytes(content.length) - content.length);
  return [tarHeader({ name, sizeBytes: content.length, mode: 0o600 }), content, padding];
}

export function writeBlobBatch(blobs: readonly BatchedBlob[]): Buffer {
  return Buffer.concat([...blobs.flatMap(partsOf), tarEnd]);
}

/** Like `writeBlobBatch`, for a sender that reads the blobs in several groups. */
export async function* streamBlobBatch(
  groups: AsyncIterable<readonly BatchedBlob[]>,
): AsyncGenerator<Uint8Array> {
  for await (const blobs of groups) yield Buffer.concat(blobs.flatMap(partsOf));
  yield tarEnd;
}

/** Yields each blob as soon as it has arrived. Throws INVALID_ARGUMENT or PAYLOAD_TOO_LARGE. */
export async function* readBlobBatch(
  archive: AsyncIterable<Uint8Array>,
): AsyncGenerator<BatchedBlob> {
  let count = 0;
  let blob: BatchedBlob | undefined;
  let filledBytes = 0;
  try {
    for await (const part of readTar(bounded(archive), { requiresEnd: true })) {
      if (part instanceof Uint8Array) {
        blob?.content.set(part, filledBytes);
        filledBytes += part.length;
      } else {
        const [, taskId, sha256] = /^(?:([0-9a-z]{1,64})\/)?([0-9a-f]{64})$/.exec(part.name) ?? [];
        if (part.type !== '0' || sha256 === undefined) throw invalid();
        const endBytes = part.offsetBytes + part.sizeBytes;
        if (++count > blobBatchLimits.blobsMax || endBytes > blobBatchLimits.archiveBytesMax)
          throw tooLarge();
        blob = { sha256, taskId, content: Buffer.allocUnsafe(part.sizeBytes) };
        filledBytes = 0;
      }
      if (filledBytes === blob?.content.length) yield blob;
    }
  } catch (error) {
    throw error instanceof MusterError ? error : invalid(error);
  }
}

async function* bounded(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let sizeBytes = 0;
  for await (const chunk of archive) {
    sizeBytes += chunk.length;
    if (sizeBytes > blobBatchLimits.archiveBytesMax) throw tooLarge();
    yield chunk;
  }
}

function invalid(cause?: unknown): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'invalid batch of files', {
    details: 'expected a tar archive of regular files, each named by its SHA-256 in lower-case hex',
    cause,
  });
}

function tooLarge(): MusterError {
  const { blobsMax, archiveBytesMax } = blobBatchLimits;
  return new MusterError('PAYLOAD_TOO_LARGE', 'the batch of files is too large', {
    details: `the limits are ${blobsMax} files and ${archiveBytesMax} bytes`,
    suggestion: 'send several batches, and upload large files with POST /api/v1/blobs',
  });
}
