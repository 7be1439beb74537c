import { watch } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { PassThrough, pipeline, type Readable } from 'node:stream';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import { openUntrusted } from './open-untrusted.ts';

const chunkBytes = 64 << 10;
/**
 * Bun's `watch` keeps a change to itself that comes within two milliseconds of the one that it has told:
 * after each, there is one more look.
 */
const settleMs = 20;

/**
 * What a shell or a sandbox says of a command that it cannot start, as far as it has come. When the
 * attempt has ended it is gone: see `settleAttempt`. What a command says of this kind comes a little later.
 */
const startComplaint = /^(bwrap|\S*runner\.sh|\S*\/start): [^\n]*\n?$/;

/**
 * The bytes of a growing file from an offset. Without `ended` what is there now; with it, follows the
 * file (which may not exist yet) until that resolves and then reads on to its end. Destroying the
 * stream lets go of the file.
 *
 * @param path or two: where the file is, and where it may have been moved before it is opened
 * @param beginBytes the first byte that is still there: in front of it there are only zeros
 */
export function followFile(
  path: string | readonly [now: string, later: string],
  offsetBytes: number,
  ended: Promise<void> | null,
  clock: Clock,
  beginBytes: () => number = () => 0,
): Readable {
  const [now, later] = typeof path === 'string' ? [path, path] : path;
  const stop = new AbortController();
  const stream = new PassThrough();
  stream.once('close', () => stop.abort());
  // What goes wrong is seen on the stream.
  pipeline(
    chunks(now, offsetBytes, ended, { stop: stop.signal, clock, beginBytes, laterPath: later }),
    stream,
    () => {},
  );
  return stream;
}

async function* chunks(
  path: string,
  offsetBytes: number,
  ended: Promise<void> | null,
  deps: {
    readonly stop: AbortSignal;
    readonly clock: Clock;
    readonly beginBytes: () => number;
    readonly laterPath: string;
  },
): AsyncGenerator<Buffer> {
  const { stop, clock, beginBytes, laterPath } = deps;
  let hasEnded = ended === null;
  // A change that comes while we read is remembered, so that none is missed.
  let change = Promise.withResolvers<void>();
  const wake = () => change.resolve();
  stop.addEventListener('abort', wake);
  void ended?.then(() => {
    hasEnded = true;
    wake();
  });
  const watcher = hasEnded
    ? null
    : watch(dirname(path), (_event, name) => {
        if (name === null || name === basename(path)) wake();
      });
  watcher?.on('error', wake);
  let file: FileHandle | undefined;
  let position = offsetBytes;
  let isSettled = false;
  try {
    for (;;) {
      const wasEnded = hasEnded || stop.aborted;
      change = Promise.withResolvers<void>();
      file ??= (await openUntrusted(path)) ?? (await openUntrusted(laterPath));
      for (;;) {
        const buffer = Buffer.allocUnsafe(chunkBytes);
        const bytesRead = file ? (await file.read(buffer, 0, chunkBytes, position)).bytesRead : 0;
        if (bytesRead === 0) break;
        if (buffer[0] === 0 && position < beginBytes()) {
          position = beginBytes();
          continue;
        }
        const isFirst = position === 0 && !wasEnded;
        if (isFirst && startComplaint.test(buffer.toString('latin1', 0, bytesRead))) break;
        position += bytesRead;
        yield buffer.subarray(0, bytesRead);
      }
      if (wasEnded) return;
      const told = change.promise.then(() => false);
      isSettled = await (isSettled
        ? told
        : Promise.race([told, pause(clock, settleMs).then(() => true)]));
    }
  } finally {
    watcher?.close();
    await file?.close();
  }
}
