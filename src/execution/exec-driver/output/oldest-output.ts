/**
 * Manages the disk space of an attempt's logs: reserves space for their start, and limits their size by
 * punching a hole over the oldest lines.
 */
import { closeSync, constants, readSync } from 'node:fs';
import { driverLimits } from '../../../domain/runtimes/limits.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { type LogName, logNames } from '../../../domain/tasks/log-times.ts';
import { Directory } from '../../../lib/linux/directory.ts';
import { openCLibrary } from '../../../lib/system/libc.ts';

export type OutputStream = 'stdout' | 'stderr';

/** The file that holds the offset of the first retained byte of a truncated log. */
const startOffsetFile = (stream: LogName) => `${stream}.begins`;
/** Maximum distance to search for the end of a line. */
const lineBytesMax = 64 << 10;
const FALLOC_FL_KEEP_SIZE = 1;
const FALLOC_FL_PUNCH_HOLE = 2;

const openLibrary = () =>
  openCLibrary({ fallocate: { args: ['int', 'int', 'u64', 'u64'], returns: 'int' } });
let library: ReturnType<typeof openLibrary> | undefined;

/** Calls fallocate(2) on the first `bytes` of a file, and returns whether it succeeded. */
function fallocate(fd: number, mode: number, bytes: number): boolean {
  try {
    library ??= openLibrary();
    return library.fallocate(fd, mode, 0, bytes) === 0;
  } catch {
    // The C library cannot be loaded on every system.
    return false;
  }
}

/** Reserves disk blocks for the first `bytes` of a file, if the file system allows that. */
export function reserveSpace(fd: number, bytes: number): void {
  fallocate(fd, FALLOC_FL_KEEP_SIZE, bytes);
}

/** Opens a log for appending. Short output can still be written after the disk has filled up. */
export function openLog(attempt: Directory, stream: OutputStream): number {
  const flags = constants.O_CREAT | constants.O_WRONLY | constants.O_APPEND;
  const fd = attempt.openDescriptor(stream, 'file', flags);
  reserveSpace(fd, driverLimits.logReserveBytes);
  return fd;
}

/** Whether an entry of an attempt directory is a log or describes one. */
export function isLogFile(name: string): boolean {
  return logNames.some((log) => name === log || name === startOffsetFile(log));
}

/** The offset of the first retained byte. */
export function firstRetainedOffset(
  attempt: Pick<Directory, 'stat' | 'openDescriptor'>,
  stream: LogName,
): number {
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
export function logBytes(attempt: Pick<Directory, 'stat'>, stream: OutputStream): number {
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
 * @returns False if the file system does not support hole punching, and a log has also outgrown the default
 *   limit of tasks.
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
    const record = () =>
      attempt.replaceFile(startOffsetFile(stream), String(begin), 0o600).then(
        () => true,
        () => false,
      );
    // Record the offset first, so that a concurrent reader skips the hole.
    const isRecorded = await record();
    const isFreed = fallocate(file.fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, begin);
    // On a full disk, only the hole makes room for the offset.
    if (!isRecorded) await record();
    else if (!isFreed && size > taskLimits.outputBytesDefault) return false;
  }
  return true;
}
