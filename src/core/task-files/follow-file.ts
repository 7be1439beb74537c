/** Streams a growing log file, like `tail -f`. */

import { closeSync, fstatSync, read } from 'node:fs';
import { PassThrough, pipeline, Readable } from 'node:stream';
import { promisify } from 'node:util';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import type { AttemptDirectories, LogFile, ReadLog } from './ports/attempt-directories.ts';

const chunkBytes = 64 << 10;
/**
 * Bun's `watch` drops a change that occurs within 2 ms of the previous event, so the file is read
 * once more this long after each event.
 */
const settleMs = 20;

/**
 * Matches the possibly incomplete error that a shell or sandbox prints when it cannot start a
 * command. Such text is not streamed while the attempt runs, because `settleAttempt` removes it
 * from the log afterwards. Similar output from the command itself is only delayed.
 */
const startErrorPattern = /^(bwrap|\S*runner\.sh|\S*\/start): [^\n]*\n?$/;

const readAt = promisify(read);

/** The content is read in this process, so it never passes through the privileged process. */
export function logReader(directories: Pick<AttemptDirectories, 'openLog'>, clock: Clock): ReadLog {
  return async (directory, stream, { ended, ...range }) => {
    const file = await directories.openLog(directory, stream, ended !== null);
    if (!file) return { offsetBytes: range.offsetBytes, body: Readable.from([]) };
    const tailOffset = fstatSync(file.fd).size - (range.tailBytes ?? Infinity);
    const offsetBytes = Math.max(range.offsetBytes, tailOffset, file.startBytes);
    const currentStart = async () => {
      const current = await directories.openLog(directory, stream, false);
      if (current) close(current);
      return current?.startBytes ?? 0;
    };
    const stop = new AbortController();
    const body = new PassThrough().once('close', () => stop.abort());
    file.changes.on('error', (error) => body.destroy(error));
    const deps = { stop: stop.signal, clock, currentStart };
    // Errors are reported on the body.
    pipeline(chunks(file, offsetBytes, ended, deps), body, () => {});
    return { offsetBytes, body };
  };
}

function close({ fd, changes }: LogFile): void {
  changes.destroy();
  closeSync(fd);
}

async function* chunks(
  file: LogFile,
  offsetBytes: number,
  ended: Promise<void> | null,
  deps: {
    readonly stop: AbortSignal;
    readonly clock: Clock;
    readonly currentStart: () => Promise<number>;
  },
): AsyncGenerator<Buffer> {
  const { stop, clock, currentStart } = deps;
  let hasEnded = ended === null;
  // A change during a read resolves this promise, so no change is missed.
  let change = Promise.withResolvers<void>();
  const wake = () => change.resolve();
  stop.addEventListener('abort', wake);
  void ended?.then(() => {
    hasEnded = true;
    wake();
  });
  file.changes.on('data', wake);
  let position = offsetBytes;
  let isSettled = false;
  try {
    for (;;) {
      const wasEnded = hasEnded || stop.aborted;
      change = Promise.withResolvers<void>();
      for (;;) {
        // A turn of the thread pool costs several times as much as this call.
        const leftBytes = fstatSync(file.fd).size - position;
        if (leftBytes <= 0) break;
        const buffer = Buffer.allocUnsafe(Math.min(leftBytes, chunkBytes));
        const { bytesRead } = await readAt(file.fd, buffer, 0, buffer.length, position);
        if (bytesRead === 0) break;
        const start = buffer[0] === 0 ? await currentStart() : 0;
        if (position < start) {
          position = start;
          continue;
        }
        const isFirst = position === 0 && !wasEnded;
        if (isFirst && startErrorPattern.test(buffer.toString('latin1', 0, bytesRead))) break;
        position += bytesRead;
        yield buffer.subarray(0, bytesRead);
      }
      if (wasEnded) return;
      const notified = change.promise.then(() => false);
      isSettled = await (isSettled
        ? notified
        : Promise.race([notified, pause(clock, settleMs).then(() => true)]));
    }
  } finally {
    close(file);
  }
}
