/**
 * A two-way RPC channel between Muster processes on one machine, over a Unix socket or pipes.
 *
 * Both ends can make calls, and calls are dispatched in the order in which they were sent. An input
 * or output is JSON, plus an optional `body` stream. The receiver of a body requests it one chunk at
 * a time, so backpressure and errors reach the other process, and a slow stream delays no other call.
 *
 * The peer may be compromised. Inputs are validated by `dispatchTo`, and a malformed frame closes
 * the channel. Outputs are not validated, so a caller must check those of a less privileged peer.
 */
import { Readable, type Writable } from 'node:stream';
import {
  type ErrorData,
  errorMeanings,
  fromErrorData,
  MusterError,
  toErrorData,
  toMusterError,
} from '../errors.ts';
import { encodeFrameHead, FrameDecoder } from './frames.ts';
import type { Dispatch, InputOf, Operations, OutputOf } from './operations.ts';

/** A message on the channel. `stream` is the id that the sender assigned to a `body` stream. */
type Message =
  | { type: 'call'; id: number; name: string; value: unknown; stream?: number }
  | { type: 'read'; id: number; stream: number }
  | { type: 'result'; id: number; value?: unknown; stream?: number }
  | { type: 'error'; id: number; error: ErrorData }
  | { type: 'abort'; id: number }
  | { type: 'discard'; stream: number };

interface Reply {
  readonly value: unknown;
  readonly bytes: Buffer;
}

interface OfferedStream {
  readonly source: Readable;
  readonly chunks: AsyncIterator<Uint8Array, undefined>;
}

export interface ChannelOptions {
  readonly input: Readable;
  /** The same object as `input` for a socket. */
  readonly output: Writable;
  /** Names the other process in errors, such as "the privileged process". */
  readonly peer: string;
  /** Handles the peer's calls. By default, they are rejected. */
  readonly dispatch?: Dispatch;
}

/** Limit on the peer's calls in progress. A node runs far fewer attempts than this. */
const incomingCallsMax = 20_000;

/** One end of a channel. `Remote` is the protocol that the other end offers. */
export class RpcChannel<Remote extends Operations> {
  readonly #options: ChannelOptions;
  readonly #pending = new Map<number, PromiseWithResolvers<Reply>>();
  readonly #incoming = new Map<number, AbortController>();
  readonly #offered = new Map<number, OfferedStream>();
  readonly #closed = Promise.withResolvers<void>();
  #isClosed = false;
  #lastId = 0;
  /** Small frames wait here until the current task ends, so that a burst costs one write. */
  readonly #unsent: Uint8Array[] = [];

  constructor(options: ChannelOptions) {
    this.#options = options;
    const decoder = new FrameDecoder();
    options.input.on('data', (chunk: Buffer) => {
      try {
        for (const { message, bytes } of decoder.push(chunk)) {
          // The cast is unchecked. A malformed message makes `#receive` throw, which closes the
          // channel.
          if (!this.#isClosed) this.#receive(message as Message, bytes);
        }
      } catch {
        this.close();
      }
    });
    for (const event of ['end', 'close', 'error']) options.input.on(event, () => this.close());
    options.output.on('error', () => this.close());
  }

  /** Resolves when either end has closed the channel. */
  get closed(): Promise<void> {
    return this.#closed.promise;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /**
   * Calls an operation of the peer. Rejects with the handler's error, or with UNAVAILABLE if the
   * channel closes first. The caller must read or destroy a body in the output.
   *
   * @param signal Aborts the signal of the remote handler. The call settles when that handler does.
   */
  async call<Name extends keyof Remote & string>(
    name: Name,
    input: InputOf<Remote[Name]>,
    signal?: AbortSignal,
  ): Promise<OutputOf<Remote[Name]>> {
    const id = ++this.#lastId;
    const reply = this.#request(id, { type: 'call', id, name, ...this.#offerBody(input) });
    const abort = () => this.#send({ type: 'abort', id });
    if (signal?.aborted) abort();
    signal?.addEventListener('abort', abort);
    try {
      return (await reply).value;
    } finally {
      signal?.removeEventListener('abort', abort);
    }
  }

  /** Rejects the pending calls, aborts the running handlers and ends all streams. Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#flush();
    // Resolve `closed` before rejecting the calls, so that the channel's owner can replace it
    // before a rejected caller retries.
    this.#closed.resolve();
    for (const { reject } of this.#pending.values()) reject(this.#closedError());
    for (const running of this.#incoming.values()) running.abort();
    for (const { source } of this.#offered.values()) source.destroy();
    this.#pending.clear();
    this.#offered.clear();
    this.#options.input.destroy();
    this.#options.output.destroy();
  }

  #closedError(): MusterError {
    return new MusterError('UNAVAILABLE', `the connection to ${this.#options.peer} was lost`, {
      suggestion: 'try again; if the error persists, see the log of the node',
    });
  }

  #request(id: number, message: Message): Promise<Reply> {
    if (this.#isClosed) return Promise.reject(this.#closedError());
    const reply = Promise.withResolvers<Reply>();
    this.#pending.set(id, reply);
    this.#send(message);
    return reply.promise;
  }

  #send(message: Message, bytes?: Uint8Array): void {
    if (this.#isClosed) return;
    const isFirst = this.#unsent.push(encodeFrameHead(message, bytes?.length ?? 0)) === 1;
    if (bytes !== undefined) {
      this.#flush();
      this.#options.output.write(bytes);
    } else if (isFirst) process.nextTick(() => this.#flush());
  }

  #flush(): void {
    if (this.#unsent.length > 0) this.#options.output.write(Buffer.concat(this.#unsent.splice(0)));
  }

  #receive(message: Message, bytes: Buffer): void {
    switch (message.type) {
      case 'call':
        if (this.#incoming.size >= incomingCallsMax || typeof message.name !== 'string')
          throw new RangeError('invalid call, or too many calls');
        return void this.#serve(message);
      case 'read':
        return void this.#sendChunk(message);
      case 'result': {
        const { id, value, stream } = message;
        const output =
          stream === undefined ? value : Object.assign({}, value, { body: this.#bodyOf(stream) });
        this.#pending.get(id)?.resolve({ value: output, bytes });
        return void this.#pending.delete(id);
      }
      case 'error':
        if (!Object.hasOwn(errorMeanings, message.error.code)) throw new TypeError('unknown code');
        this.#pending.get(message.id)?.reject(fromErrorData(message.error));
        return void this.#pending.delete(message.id);
      case 'abort':
        return this.#incoming.get(message.id)?.abort();
      case 'discard':
        this.#offered.get(message.stream)?.source.destroy();
        return void this.#offered.delete(message.stream);
      default:
        throw new TypeError('unknown message type');
    }
  }

  /** Runs a handler and sends its result. Never rejects. */
  async #serve({ id, name, value, stream }: Message & { type: 'call' }): Promise<void> {
    const running = new AbortController();
    const body = stream === undefined ? undefined : this.#bodyOf(stream);
    this.#incoming.set(id, running);
    try {
      const { dispatch = rejectCall } = this.#options;
      const output = await dispatch({ name, input: value, body, signal: running.signal });
      this.#send({ type: 'result', id, ...this.#offerBody(output) });
    } catch (error) {
      body?.destroy();
      this.#send({ type: 'error', id, error: toErrorData(toMusterError(error)) });
    } finally {
      this.#incoming.delete(id);
    }
  }

  /** Separates a value's body from its JSON fields, and makes the body available to the peer. */
  #offerBody(value: unknown): { value: unknown; stream?: number } {
    if (typeof value !== 'object' || value === null || !('body' in value)) return { value };
    const { body: source, ...fields } = value;
    if (!(source instanceof Readable)) return { value };
    // Ignore the `error` event, because the iterator reports the same error when the peer next
    // reads.
    source.on('error', () => {});
    const stream = ++this.#lastId;
    if (this.#isClosed) source.destroy();
    else this.#offered.set(stream, { source, chunks: source[Symbol.asyncIterator]() });
    return { value: fields, stream };
  }

  /** Responds to a read with the next chunk, or with the value `end`. Never rejects. */
  async #sendChunk({ id, stream }: Message & { type: 'read' }): Promise<void> {
    try {
      const offered = this.#offered.get(stream);
      if (offered === undefined) throw new MusterError('NOT_FOUND', 'the stream has ended');
      const { done, value } = await offered.chunks.next();
      if (!done) return this.#send({ type: 'result', id }, value);
      this.#send({ type: 'result', id, value: 'end' });
    } catch (error) {
      this.#send({ type: 'error', id, error: toErrorData(toMusterError(error)) });
    }
    this.#offered.delete(stream);
  }

  /** Returns a stream that reads a body from the peer. */
  #bodyOf(stream: number): Readable {
    const nextChunk = async (): Promise<Buffer | null> => {
      const id = ++this.#lastId;
      const { value, bytes } = await this.#request(id, { type: 'read', id, stream });
      if (value === 'end') return null;
      return bytes.length > 0 ? bytes : await nextChunk();
    };
    const body = new Readable({
      read() {
        nextChunk().then(
          (chunk) => body.push(chunk),
          (error: unknown) => body.destroy(toMusterError(error)),
        );
      },
      destroy: (error, done) => {
        this.#send({ type: 'discard', stream });
        done(error);
      },
    });
    return body;
  }
}

function rejectCall(): never {
  throw new MusterError('PERMISSION_DENIED', 'this process accepts no calls');
}
