/** The format in which small blobs are uploaded together: a tar archive whose file names are their hashes. */
import { MusterError } from '../../../lib/errors.ts';
import { paddedBytes, tarBlockBytes, tarEnd, tarHeader } from '../../../lib/tar.ts';
import { readTar } from '../../../lib/tar-reader.ts';

/** The controller holds a whole batch in memory. */
export const blobBatchLimits = { blobsMax: 1000, archiveBytesMax: 4 << 20 } as const;

export interface BatchedBlob {
  readonly sha256: string;
  readonly content: Uint8Array;
}

/** Splits blobs into groups that are within `blobBatchLimits`. Each blob must fit in a batch by itself. */
export function inBatches<Blob>(blobs: readonly Blob[], sizeOf: (blob: Blob) => number): Blob[][] {
  const batches: Blob[][] = [];
  let freeBytes = 0;
  for (const blob of blobs) {
    const bytes = tarBlockBytes + paddedBytes(sizeOf(blob));
    if (bytes > freeBytes || batches.at(-1)?.length === blobBatchLimits.blobsMax) {
      batches.push([]);
      freeBytes = blobBatchLimits.archiveBytesMax - tarEnd.length;
    }
    batches.at(-1)?.push(blob);
    freeBytes -= bytes;
  }
  return batches;
}

export function writeBlobBatch(blobs: readonly BatchedBlob[]): Buffer {
  const parts = blobs.flatMap(({ sha256, content }) => [
    tarHeader({ name: Buffer.from(sha256), sizeBytes: content.length, mode: 0o600 }),
    content,
    new Uint8Array(paddedBytes(content.length) - content.length),
  ]);
  return Buffer.concat([...parts, tarEnd]);
}

/** Does not verify the hashes. Rejects with INVALID_ARGUMENT or PAYLOAD_TOO_LARGE. */
export async function readBlobBatch(archive: AsyncIterable<Uint8Array>): Promise<BatchedBlob[]> {
  const chunks: Uint8Array[] = [];
  let sizeBytes = 0;
  for await (const chunk of archive) {
    sizeBytes += chunk.length;
    if (sizeBytes > blobBatchLimits.archiveBytesMax) throw tooLarge();
    chunks.push(chunk);
  }
  const bytes = Buffer.concat(chunks);
  const parts = await Array.fromAsync(readTar([bytes], { requiresEnd: true })).catch(
    (cause: unknown) => {
      throw invalid(cause);
    },
  );
  const entries = parts.flatMap((part) => (part instanceof Uint8Array ? [] : [part]));
  if (entries.length > blobBatchLimits.blobsMax) throw tooLarge();
  return entries.map(({ name, type, offsetBytes, sizeBytes: length }) => {
    if (type !== '0' || !/^[0-9a-f]{64}$/.test(name)) throw invalid();
    return { sha256: name, content: bytes.subarray(offsetBytes, offsetBytes + length) };
  });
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
