/** The thread that copies and hashes one file for local-file.ts. Each message has the next part. */
import { createHash } from 'node:crypto';
import { readSync, writeSync } from 'node:fs';
import { parentPort } from 'node:worker_threads';
import { MusterError, toErrorData, toMusterError } from '../../lib/errors.ts';
import { dataRanges } from '../../lib/system/sparse-files.ts';
import type { Slice, SliceResult } from './local-file.ts';

/** Small enough to stay in the processor's cache between reading, hashing and writing. */
const buffer = Buffer.allocUnsafe(256 << 10);
const hash = createHash('sha256');

function copy({ source, target, start, end }: Slice): SliceResult {
  let writtenBytes = 0;
  for (let at = start; at < end; ) {
    const count = readSync(source, buffer, 0, Math.min(buffer.length, end - at), at);
    if (count === 0) throw new MusterError('CONFLICT', 'a file changed while it was being copied');
    const chunk = buffer.subarray(0, count);
    hash.update(chunk);
    for (const [from, to] of dataRanges(chunk, at)) {
      for (let done = from; done < to; )
        done += writeSync(target, chunk, done, to - done, at + done);
      writtenBytes += to - from;
    }
    at += count;
  }
  return { writtenBytes, sha256: hash.copy().digest('hex') };
}

function hashOnly(bytes: Uint8Array): SliceResult {
  return { writtenBytes: 0, sha256: hash.update(bytes).copy().digest('hex') };
}

parentPort?.on('message', (part: Slice | Uint8Array) => {
  try {
    parentPort?.postMessage('source' in part ? copy(part) : hashOnly(part));
  } catch (error) {
    parentPort?.postMessage({ error: toErrorData(toMusterError(error)) });
  }
});
