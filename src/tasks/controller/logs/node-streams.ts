import type { Readable } from 'node:stream';
import { type Calls, type Links, nobodyWaits } from '../../../platform/link/controller/links.ts';
import type { OutgoingMessage } from '../../../platform/link/model/messages.ts';

export interface StreamCall {
  readonly body: Readable;
  /** Where in the stream that was asked for it begins. */
  readonly offsetBytes: number;
}

/** Output that nodes send on request. */
export class NodeStreams {
  readonly #calls: Calls<StreamCall>;

  constructor(links: Links) {
    this.#calls = links.calls();
  }

  /**
   * Asks the node for a stream of that id, and hands every piece of its answer to `take`, one after the
   * other. Resolves with the offset where the answer ended; rejects with UNAVAILABLE when it cannot be
   * reached, does not call, or breaks off, and when the signal says so.
   */
  async receive(
    nodeId: string,
    ask: (streamId: string) => OutgoingMessage,
    signal: AbortSignal,
    take: (piece: Buffer, offsetBytes: number) => Promise<void>,
  ): Promise<number> {
    return await readAll(await this.#calls.from(nodeId, ask, signal), signal, take);
  }

  /**
   * A node's call. Resolves when it was read to its end; rejects with NOT_FOUND when nobody waits for it
   * or nobody reads any more.
   */
  async deliver(streamId: string, nodeId: string, call: StreamCall): Promise<void> {
    const { body } = call;
    const { promise, resolve } = Promise.withResolvers<void>();
    body.once('close', resolve);
    body.once('end', resolve);
    if (!this.#calls.deliver(streamId, nodeId, call)) throw nobodyWaits();
    await promise;
    if (!body.readableEnded) throw nobodyWaits();
  }
}

async function readAll(
  { body, offsetBytes }: StreamCall,
  signal: AbortSignal,
  take: (piece: Buffer, offsetBytes: number) => Promise<void>,
): Promise<number> {
  let offset = offsetBytes;
  const stop = () => body.destroy();
  signal.addEventListener('abort', stop, { once: true });
  try {
    // A body without an encoding yields buffers.
    for await (const piece of body as AsyncIterable<Buffer>) {
      await take(piece, offset);
      offset += piece.length;
    }
    return offset;
  } finally {
    signal.removeEventListener('abort', stop);
  }
}
