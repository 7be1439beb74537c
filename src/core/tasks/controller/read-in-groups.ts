/** Reads the blobs of a batch from the store, several at a time, because a bucket has a long latency. */
import {
  type BatchedBlob,
  blobBatchLimits,
  fitsInBatch,
} from '../../../domain/tasks/blob-batch.ts';
import { readWhole } from '../../../lib/read-whole.ts';
import type { Blobs } from '../../task-files/ports/blobs.ts';

const groupSize = 32;

/** Omits a blob that is missing, unreadable or beyond the limits. A request for it alone reports why. */
export async function* readInGroups(
  blobs: Pick<Blobs, 'get'>,
  hashes: readonly string[],
): AsyncGenerator<readonly BatchedBlob[]> {
  let freeBytes: number = blobBatchLimits.archiveBytesMax;
  async function read(sha256: string): Promise<BatchedBlob | undefined> {
    const blob = await blobs.get(sha256);
    if (!blob || !fitsInBatch(blob.sizeBytes) || blob.sizeBytes > freeBytes)
      return void blob?.stream.destroy();
    freeBytes -= blob.sizeBytes;
    return { sha256, content: await readWhole(blob.stream) };
  }
  for (let at = 0; at < hashes.length; at += groupSize) {
    const reads = hashes.slice(at, at + groupSize).map((it) => read(it).catch(() => undefined));
    yield (await Promise.all(reads)).filter((blob) => blob !== undefined);
  }
}
