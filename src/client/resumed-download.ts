/** A download that continues at the same byte after its connection is lost. */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { MusterError, toMusterError } from '../lib/errors.ts';
import type { Transport } from './transport.ts';

const partialContent = 206;

/**
 * Returns the body of `first`. After a lost connection, it requests the rest. If the server ignores `Range`,
 * the bytes that have already arrived are discarded.
 * @param open Repeats the request with additional headers.
 */
export function resumedDownload(
  transport: Transport,
  first: IncomingMessage,
  open: (headers: Readonly<Record<string, string>>) => Promise<IncomingMessage>,
): Readable & { readonly headers: IncomingHttpHeaders } {
  const sizeBytes = Number(first.headers['content-length']);
  const destroyed = new AbortController();
  let response = first;
  let chunks: AsyncIterator<Buffer> | undefined = first[Symbol.asyncIterator]();
  let deliveredBytes = 0;
  /** The position in the file of the next chunk of `response`. */
  let offset = 0;

  async function reopen(): Promise<AsyncIterator<Buffer>> {
    response = await open({ range: `bytes=${deliveredBytes}-` });
    offset = response.statusCode === partialContent ? deliveredBytes : 0;
    const hasSameSize = Object.is(offset + Number(response.headers['content-length']), sizeBytes);
    if (hasSameSize && !destroyed.signal.aborted) return response[Symbol.asyncIterator]();
    response.destroy();
    throw new MusterError('CONFLICT', 'the file changed while the download was interrupted', {
      suggestion: 'download it again',
    });
  }

  async function nextChunk(): Promise<Buffer | null> {
    for (;;) {
      chunks ??= await reopen();
      const next = await chunks.next().catch((error: unknown) => {
        chunks = undefined;
        throw transport.failure(error);
      });
      if (next.done) return null;
      offset += next.value.length;
      if (offset <= deliveredBytes) continue;
      const unseen = next.value.subarray(deliveredBytes - offset);
      deliveredBytes = offset;
      return unseen;
    }
  }

  const body = new Readable({
    read() {
      transport.transfer(nextChunk, destroyed.signal).then(
        (chunk) => body.push(chunk),
        (error: unknown) => body.destroy(toMusterError(error)),
      );
    },
    destroy(error, done) {
      destroyed.abort();
      response.destroy();
      done(error);
    },
  });
  // The iterator listens only from the first read on, and then reports an earlier error too.
  first.on('error', () => {});
  return Object.assign(body, { headers: first.headers });
}
