/** Writes streams to files without allocating disk blocks for runs of zeros. */
import type { FileHandle } from 'node:fs/promises';

/** One zeroed block, at the block size of most file systems. */
const zeros = Buffer.alloc(4096);

/**
 * Writes a sparse file by skipping all-zero blocks. Otherwise, a sparse file that costs its sender
 * nothing could fill this disk.
 * @param onWrite Receives the number of bytes before each write, excluding holes. It may throw to
 *   abort.
 */
export async function writeWithHoles(
  file: FileHandle,
  chunks: AsyncIterable<Uint8Array>,
  onWrite: (bytes: number) => void = () => {},
): Promise<void> {
  let at = 0;
  for await (const chunk of chunks) {
    for (const [from, to] of dataRanges(chunk, at)) {
      onWrite(to - from);
      for (let done = from; done < to; ) {
        done += (await file.write(chunk, done, to - done, at + done)).bytesWritten;
      }
    }
    at += chunk.length;
  }
  await file.truncate(at);
}

/**
 * Yields the ranges of a chunk that are not all-zero blocks. `at` is the chunk's offset in the
 * file.
 */
export function* dataRanges(
  chunk: Uint8Array,
  at: number,
): Iterable<readonly [from: number, to: number]> {
  let from = 0;
  for (let start = 0, end = 0; start < chunk.length; start = end) {
    end = Math.min(chunk.length, start + zeros.length - ((at + start) % zeros.length));
    if (zeros.compare(chunk, start, end, 0, end - start) !== 0) continue;
    if (from < start) yield [from, start];
    from = end;
  }
  if (from < chunk.length) yield [from, chunk.length];
}
