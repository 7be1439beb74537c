/** Adds small output files to a page of results, so that a client needs no request for each of them. */
import { buffer } from 'node:stream/consumers';
import { outputPatternsOf } from '../../../../domain/tasks/changed-files.ts';
import type { TaskRecord } from '../../../../domain/tasks/records.ts';
import type { Blobs } from '../../../task-files/ports/blobs.ts';
import type { JobArrayResultView } from '../api.ts';

const fileBytesMax = 32 << 10;
const pageBytesMax = 1 << 20;
/** Charged for each file, which bounds the number of files that one page opens. */
const overheadBytes = 4096;

type ResultFiles = Pick<JobArrayResultView, 'declared_outputs' | 'files'>;

/** Returns a reader for the tasks of one page. It omits a file that does not fit or cannot be read. */
export function smallFileReader(
  blobs: Pick<Blobs, 'get'>,
): (task: TaskRecord) => Promise<ResultFiles> {
  let freeBytes = pageBytesMax;
  async function read(sha256: string, sizeBytes: number): Promise<string | undefined> {
    if (sizeBytes > fileBytesMax || sizeBytes + overheadBytes > freeBytes) return undefined;
    freeBytes -= sizeBytes + overheadBytes;
    const blob = await blobs.get(sha256);
    // A node reported the size, and may have named a much larger blob.
    if (blob?.sizeBytes !== sizeBytes) return void blob?.stream.destroy();
    return (await buffer(blob.stream)).toString('base64');
  }
  return async ({ spec, outcome }) => {
    const files = (outcome?.outputs ?? []).map(async ({ path, sha256, size_bytes: sizeBytes }) => {
      const content = await read(sha256, sizeBytes).catch(() => undefined);
      return content === undefined ? [] : [{ path, content_base64: content }];
    });
    return { declared_outputs: outputPatternsOf(spec), files: (await Promise.all(files)).flat() };
  };
}
