/**
 * Byte streams from nodes. The controller sends a request over the control link, and the node calls
 * back with the data, because the controller never connects to a worker.
 */
import type { Readable } from 'node:stream';
import {
  type Links,
  type NodeCallbacks,
  unexpectedCallbackError,
} from '../../../../platform/link/controller/links.ts';
import type { OutgoingMessage } from '../../../../platform/link/model/messages.ts';

export interface StreamCall {
  readonly body: Readable;
  /** The offset of the body's first byte in the requested stream. */
  readonly offsetBytes: number;
}

/** Matches stream requests with the callbacks from nodes. */
export class NodeStreams {
  readonly #calls: NodeCallbacks<StreamCall>;

  constructor(links: Links) {
    this.#calls = links.calls();
  }

  /**
   * Requests a stream from a node, and passes each chunk to `onChunk` in order. Resolves with the
   * end offset. Rejects with UNAVAILABLE if the node is unreachable or does not call back, if the
   * stream is interrupted, or if the signal aborts.
   */
  async receive(
    nodeId: string,
    buildRequest: (streamId: string) => OutgoingMessage,
    signal: AbortSignal,
    onChunk: (chunk: Buffer, offsetBytes: number) => Promise<void>,
    callbackTimeoutMs?: number,
  ): Promise<number> {
    const call = await this.#calls.from(nodeId, buildRequest, signal, callbackTimeoutMs);
    return await readAll(call, signal, onChunk);
  }

  /**
   * Accepts a node's callback, and resolves once its body is fully read. Rejects with NOT_FOUND if
   * no request is waiting for it or the reader stops early.
   */
  async deliver(streamId: string, nodeId: string, call: StreamCall): Promise<void> {
    const { body } = call;
    const { promise, resolve } = Promise.withResolvers<void>();
    body.once('close', resolve);
    body.once('end', resolve);
    if (!this.#calls.deliver(streamId, nodeId, call)) throw unexpectedCallbackError();
    await promise;
    if (!body.readableEnded) throw unexpectedCallbackError();
  }
}

async function readAll(
  { body, offsetBytes }: StreamCall,
  signal: AbortSignal,
  onChunk: (chunk: Buffer, offsetBytes: number) => Promise<void>,
): Promise<number> {
  let offset = offsetBytes;
  const stop = () => body.destroy();
  signal.addEventListener('abort', stop, { once: true });
  try {
    // A body without an encoding yields buffers.
    for await (const chunk of body as AsyncIterable<Buffer>) {
      await onChunk(chunk, offset);
      offset += chunk.length;
    }
    return offset;
  } finally {
    signal.removeEventListener('abort', stop);
  }
}
