/** Uploads the items that are submitted with their job array, and checks that a detached batch fits. */
import { hashFile } from '../../../client/files.ts';
import type { MusterClient } from '../../../client/muster-client.ts';
import { aheadBytesOf } from '../../../core/tasks/arrays/model/awaited-items.ts';
import { blobBatchLimits } from '../../../domain/tasks/blob-batch.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { MusterError } from '../../../lib/errors.ts';
import { formatSize } from '../../../lib/size.ts';
import type { Cli } from '../../cli.ts';
import { blockBytes, type DueItems } from './due-items.ts';
import { pageFileBytes, pageListedBytesMax } from './item-stream.ts';
import { type UploadedPage, uploadPage } from './upload-page.ts';

/** A list of up to this size needs only one request. The spec and the indexes use the rest. */
const wholeListBytesMax = taskLimits.requestBytesMax / 2;

/** Rejects with STORAGE_FULL if the batch is detached, and the store has no room for all of its files. */
export async function uploadFirstPage(
  cli: Cli,
  list: DueItems,
  { isDetached, isRecorded }: { readonly isDetached: boolean; readonly isRecorded: boolean },
): Promise<UploadedPage> {
  const { fileBytes, listedBytes } = list.header;
  if (fileBytes <= pageFileBytes.min && listedBytes <= wholeListBytesMax)
    return await uploadPage(cli, list, [...list.from(0)], { isRecorded });
  const client = await cli.client();
  const room = await client.outlastOutage(() => client.request('POST /arrays/room'));
  if (isDetached && !(await fitsIn(client, list, room.free_bytes)))
    throw new MusterError('STORAGE_FULL', 'the files of the batch do not fit on the controller', {
      details: `they need ${formatSize(fileBytes)}, and ${formatSize(room.free_bytes)} are available; no task was submitted`,
      suggestion: 'run the command without --detach, so that finished items make room for the next',
    });
  const page = list.page(0, Math.min(pageFileBytes.min, aheadBytesOf(room)), pageListedBytesMax);
  return await uploadPage(cli, list, page, { isRecorded, finalFreeBytes: room.free_bytes });
}

/** Reads files only if the answer depends on which of them the cluster has already. */
async function fitsIn(client: MusterClient, list: DueItems, freeBytes: number): Promise<boolean> {
  /** An upper and a lower bound of the space that the upload needs. */
  let mostBytes = list.header.fileBytes;
  let leastBytes = 0;
  const paths = new Set<string>();
  const hashes = new Set<string>();
  const sources = list.from(0).flatMap((item) => item.sources);
  while (mostBytes > freeBytes && leastBytes <= freeBytes) {
    const sizes = new Map<string, number>();
    let readBytes = 0;
    while (sizes.size < blobBatchLimits.blobsMax && readBytes < pageFileBytes.max) {
      const { value: source, done: isAtEnd } = sources.next();
      if (isAtEnd && sizes.size === 0) return mostBytes <= freeBytes;
      if (isAtEnd) break;
      if (source.isDirectory || source.kind === 'present' || paths.has(source.local)) continue;
      const { sha256, size_bytes: sizeBytes } = await hashFile(source.local);
      readBytes += sizeBytes;
      if (hashes.has(sha256)) mostBytes -= sizeBytes + blockBytes;
      else sizes.set(sha256, sizeBytes + blockBytes);
      paths.add(source.local);
      hashes.add(sha256);
    }
    const missing = new Set(sizes.size > 0 ? await client.missingBlobs([...sizes.keys()]) : []);
    for (const [sha256, bytes] of sizes)
      if (missing.has(sha256)) leastBytes += bytes;
      else mostBytes -= bytes;
  }
  return mostBytes <= freeBytes;
}
