/** Limits the disk usage of a running attempt's logs by punching a hole over the oldest lines. */
import { closeSync, constants, readSync } from 'node:fs';
import { Directory } from '../../lib/linux/directory.ts';
import { openCLibrary } from '../../lib/system/libc.ts';

export type OutputStream = 'stdout' | 'stderr';

/** The file that holds the offset of the first retained byte of a truncated log. */
const startOffsetFile = (stream: OutputStream) => `${stream}.begins`;
/** Maximum distance to search for the end of a line. */
const lineBytesMax = 64 << 10;
/** FALLOC_FL_PUNCH_HOLE, FALLOC_FL_KEEP_SIZE. */
const punchHole = 2 | 1;

/** The offset of the first retained byte. */
export function firstRetainedOffset(attempt: Directory, stream: OutputStream): number {
  if (!attempt.stat(startOffsetFile(stream))?.isFile()) return 0;
  let fd: number | undefined;
  try {
    fd = attempt.openDescriptor(startOffsetFile(stream), 'file', constants.O_RDONLY);
    const digits = Buffer.alloc(20);
    return Number(digits.toString('latin1', 0, readSync(fd, digits))) || 0;
  } catch {
    return 0;
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}

/** The current size of a log, including discarded lines. 0 if it does not exist yet. */
export function logBytes(attempt: Directory, stream: OutputStream): number {
  const found = attempt.stat(stream);
  return found?.isFile() ? found.size : 0;
}

/** The size of an attempt's stdout or stderr, whichever is larger. */
export function largestLogBytes(directory: string): number {
  using attempt = Directory.find(directory);
  return attempt ? Math.max(logBytes(attempt, 'stdout'), logBytes(attempt, 'stderr')) : 0;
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
  using attempt = Directory.open(directory);
  for (const stream of ['stdout', 'stderr'] as const) {
    const size = logBytes(attempt, stream);
    if (size - firstRetainedOffset(attempt, stream) <= outputBytes) continue;
    await using file = await attempt.openFile(stream, constants.O_RDWR);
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
    await attempt.replaceFile(startOffsetFile(stream), String(begin), 0o600);
    if (fallocate(file.fd, punchHole, 0, begin) !== 0) return false;
  }
  return true;
}
