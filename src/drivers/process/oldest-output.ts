/** Limits the disk usage of a running attempt's logs by punching a hole over the oldest lines. */
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { openCLibrary } from '../../lib/system/libc.ts';

export type OutputStream = 'stdout' | 'stderr';

/** The file that holds the offset of the first retained byte of a truncated log. */
const startOffsetFile = (directory: string, stream: OutputStream) =>
  join(directory, `${stream}.begins`);
/** Maximum distance to search for the end of a line. */
const lineBytesMax = 64 << 10;
/** FALLOC_FL_PUNCH_HOLE, FALLOC_FL_KEEP_SIZE. */
const punchHole = 2 | 1;

/** The offset of the first retained byte. */
export function firstRetainedOffset(directory: string, stream: OutputStream): number {
  try {
    return Number(readFileSync(startOffsetFile(directory, stream), 'latin1')) || 0;
  } catch {
    return 0;
  }
}

/**
 * Discards the oldest lines of each log that exceeds `outputBytes`, and keeps about half of that
 * limit. Only disk blocks are freed and offsets do not change, so readers can continue.
 *
 * @returns False if the file system does not support hole punching.
 */
export async function discardOldestOutput(
  directory: string,
  outputBytes: number,
): Promise<boolean> {
  for (const stream of ['stdout', 'stderr'] as const) {
    const path = join(directory, stream);
    const { size } = statSync(path);
    if (size - firstRetainedOffset(directory, stream) <= outputBytes) continue;
    // A plain open is safe, because the attempt cannot replace this file.
    await using file = await open(path, 'r+');
    const middle = size - Math.floor(outputBytes / 2);
    const { buffer, bytesRead } = await file.read(
      Buffer.alloc(lineBytesMax),
      0,
      lineBytesMax,
      middle,
    );
    const begin = middle + buffer.subarray(0, bytesRead).indexOf(10) + 1;
    const { fallocate } = openCLibrary({
      fallocate: { args: ['int', 'int', 'u64', 'u64'], returns: 'int' },
    });
    // Record the offset first, so that a concurrent reader skips the hole.
    writeFileSync(startOffsetFile(directory, stream), String(begin));
    if (fallocate(file.fd, punchHole, 0, begin) !== 0) return false;
  }
  return true;
}
