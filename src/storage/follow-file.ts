/** Streams a growing log file, like `tail -f`. */
import type { FileHandle } from 'node:fs/promises';
import { PassThrough, pipeline, type Readable } from 'node:stream';
import type { Clock } from '../lib/ports/clock.ts';
import { pause } from '../lib/system/clock.ts';
import type { DirectoryHandle } from './attempt-storage.ts';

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

/**
 * Streams a file from an offset. If `ended` is null, reads only the current content. Otherwise
 * follows the file, which may not exist yet, until `ended` resolves, and then reads to EOF.
 * The directory may be renamed meanwhile. The stream closes the handle and the file when it ends.
 *
 * @param startOffsetBytes Returns the offset of the first retained byte. Earlier bytes read as zeros.
 */
export function followFile(
  { directory, name }: { readonly directory: DirectoryHandle; readonly name: string },
  offsetBytes: number,
  ended: Promise<void> | null,
  clock: Clock,
  startOffsetBytes: () => number = () => 0,
): Readable {
  const stop = new AbortController();
  const stream = new PassThrough();
  stream.once('close', () => stop.abort());
  // Errors are reported on the returned stream.
  const deps = { stop: stop.signal, clock, startOffsetBytes, directory };
  pipeline(chunks(name, offsetBytes, ended, deps), stream, () => directory[Symbol.dispose]());
  return stream;
}

async function* chunks(
  name: string,
  offsetBytes: number,
  ended: Promise<void> | null,
  deps: {
    readonly stop: AbortSignal;
    readonly clock: Clock;
    readonly startOffsetBytes: () => number;
    readonly directory: DirectoryHandle;
  },
): AsyncGenerator<Buffer> {
  const { stop, clock, startOffsetBytes, directory } = deps;
  let hasEnded = ended === null;
  // A change during a read resolves this promise, so no change is missed.
  let change = Promise.withResolvers<void>();
  const wake = () => change.resolve();
  stop.addEventListener('abort', wake);
  void ended?.then(() => {
    hasEnded = true;
    wake();
  });
  const watcher = hasEnded
    ? null
    : directory.watch((changed) => {
        if (changed === null || changed === name) wake();
      });
  watcher?.on('error', wake);
  let file: FileHandle | undefined;
  let position = offsetBytes;
  let isSettled = false;
  try {
    for (;;) {
      const wasEnded = hasEnded || stop.aborted;
      change = Promise.withResolvers<void>();
      file ??= await directory.openFile(name).catch(() => undefined);
      for (;;) {
        const buffer = Buffer.allocUnsafe(chunkBytes);
        const bytesRead = file ? (await file.read(buffer, 0, chunkBytes, position)).bytesRead : 0;
        if (bytesRead === 0) break;
        if (buffer[0] === 0 && position < startOffsetBytes()) {
          position = startOffsetBytes();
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
    watcher?.close();
    await file?.close();
  }
}
