/** The log records that a daemon forwards, and the splitting of a service's output into lines. */
import type { LogLineView } from '../../../lib/log-line.ts';
import type { OutputSource } from '../../../lib/telemetry.ts';

/** A line of the daemon's log or, if `source` is set, of a service's output. */
export interface LogRecord extends LogLineView {
  readonly source?: OutputSource;
}

/** Identifies the sender of records. */
export interface Sender {
  readonly node: string;
  readonly cluster: string;
}

/** Returns the largest position up to `end` that is not inside a UTF-8 sequence. */
export function characterBoundary(bytes: Uint8Array, end: number): number {
  const isContinuation = (at: number) => ((bytes[at] ?? 0) & 0xc0) === 0x80;
  // A sequence has at most three continuation bytes. More occur only in binary data.
  return [end, end - 1, end - 2, end - 3].find((at) => !isContinuation(at)) ?? end;
}

/** Yields the non-empty lines of a stream. A line that exceeds `bytesMax` is split. */
export async function* linesOf(
  chunks: AsyncIterable<Buffer>,
  bytesMax: number,
): AsyncGenerator<string> {
  let rest: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    rest = Buffer.concat([rest, chunk]);
    for (;;) {
      const newline = rest.subarray(0, bytesMax + 1).indexOf('\n');
      if (newline === -1 && rest.length <= bytesMax) break;
      const end = newline === -1 ? characterBoundary(rest, bytesMax) : newline;
      const line = rest.toString('utf8', 0, end).replace(/\r$/, '');
      rest = rest.subarray(newline === -1 ? end : end + 1);
      if (line !== '') yield line;
    }
  }
  if (rest.length > 0) yield rest.toString();
}
