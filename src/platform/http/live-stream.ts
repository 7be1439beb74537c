/**
 * Streams the frames of a live list as server-sent events, with heartbeats and shared gzip
 * encoding.
 */
import { once } from 'node:events';
import type { IncomingHttpHeaders } from 'node:http';
import { promisify } from 'node:util';
import { constants, deflateRaw } from 'node:zlib';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { MusterError } from '../../lib/errors.ts';
import { Type } from '../../lib/schema.ts';
import { closed } from './api/endpoint.ts';
import type { Frame, FrameFollower } from './model/live-table.ts';
import { disableIdleTimeout, requestAbortSignal, sseHeaders } from './streams.ts';

/** Heartbeat interval of an idle stream. */
const heartbeatMs = 15_000;
/**
 * A client that reads nothing for this long is disconnected. Until then, one frame is buffered for
 * it.
 */
const stallTimeoutMs = 60_000;

const heartbeat: Frame = { event: 'heartbeat', id: '', data: '{}' };

interface LiveStreamOptions {
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
  readonly stopping: AbortSignal;
  /** The stream ends after this many frames. Infinity means no limit. */
  readonly framesMax: number;
}

/**
 * Responds with the frames of a live list as server-sent events. Each frame is encoded once for all
 * clients, and compressed once for those that accept gzip.
 * @param follow Emits frames to the follower until the signal aborts.
 */
export async function sendLive(
  { request, reply, stopping, framesMax }: LiveStreamOptions,
  follow: (follower: FrameFollower, signal: AbortSignal) => Promise<void>,
): Promise<FastifyReply> {
  const finished = new AbortController();
  const abortSignal = AbortSignal.any([requestAbortSignal(reply, stopping), finished.signal]);
  const isGzip = Number.isFinite(framesMax) ? false : acceptsGzip(request);
  const reader = new Reader(reply, isGzip, abortSignal);
  let remaining = request.method === 'HEAD' ? 0 : framesMax;
  let stopHeartbeat = () => {};
  const beat = () => {
    stopHeartbeat = request.server.clock.after(heartbeatMs, () => {
      void reader.sendHeartbeat().catch(() => finished.abort());
      beat();
    });
  };
  try {
    await follow(
      {
        onSubscribed: () => {
          disableIdleTimeout(request.raw);
          reader.open();
          beat();
          if (remaining === 0) finished.abort();
        },
        emit: async (frame) => {
          await reader.send(frame);
          remaining -= 1;
          if (remaining <= 0) finished.abort();
        },
      },
      abortSignal,
    );
  } catch (error) {
    if (!reader.isOpen) throw error;
  } finally {
    stopHeartbeat();
  }
  reader.end();
  return reply;
}

function acceptsGzip({ headers }: FastifyRequest): boolean {
  return /\bgzip\b(?!;\s*q=0(?:\.0*)?(?:,|$))/i.test(headers['accept-encoding'] ?? '');
}

/** Writes frames to one client. */
class Reader {
  readonly #reply: FastifyReply;
  readonly #isGzip: boolean;
  readonly #closed: AbortSignal;
  isOpen = false;
  #isIdle = true;

  constructor(reply: FastifyReply, isGzip: boolean, abortSignal: AbortSignal) {
    this.#reply = reply;
    this.#isGzip = isGzip;
    this.#closed = abortSignal;
  }

  open(): void {
    this.isOpen = true;
    const { raw } = this.#reply;
    this.#reply.hijack();
    const encoding = this.#isGzip ? { 'content-encoding': 'gzip' } : {};
    raw.writeHead(200, { ...sseHeaders, vary: 'accept-encoding', ...encoding });
    raw.flushHeaders();
    if (this.#isGzip) raw.write(gzipHeader);
  }

  /** Waits on backpressure. Rejects with UNAVAILABLE if the client disconnects or stalls. */
  async send(frame: Frame): Promise<void> {
    this.#isIdle = false;
    const { plain, compressed } = encodeFrame(frame);
    const bytes = this.#isGzip ? await compressed() : plain();
    if (this.#closed.aborted || this.#reply.raw.write(bytes)) return;
    await this.#drained();
  }

  /** Sends a heartbeat if no frame was sent since the previous call. */
  async sendHeartbeat(): Promise<void> {
    if (this.#isIdle && !this.#reply.raw.writableNeedDrain) await this.send(heartbeat);
    this.#isIdle = true;
  }

  /**
   * Ends the response. The gzip trailer is omitted, because the stream is meant to be endless and
   * clients simply reconnect.
   */
  end(): void {
    if (this.isOpen) this.#reply.raw.end();
  }

  async #drained(): Promise<void> {
    const { raw, request } = this.#reply;
    const stalled = new AbortController();
    const stopTimer = request.server.clock.after(stallTimeoutMs, () => stalled.abort());
    try {
      await once(raw, 'drain', { signal: AbortSignal.any([this.#closed, stalled.signal]) });
    } catch (cause) {
      if (stalled.signal.aborted) raw.destroy();
      throw new MusterError('UNAVAILABLE', 'the client disconnected or stopped reading', { cause });
    } finally {
      stopTimer();
    }
  }
}

/** The `text/event-stream` encodings of a frame. Each is computed once, on first use. */
interface FrameBytes {
  plain(): Buffer;
  /**
   * Deflate blocks that can follow `gzipHeader`. They end on a byte boundary and have no
   * back-references to earlier frames, so the same bytes are valid in every client's stream.
   */
  compressed(): Promise<Buffer>;
}

/** A gzip header (RFC 1952, 2.3): deflate, no file name, no timestamp, unknown OS. */
const gzipHeader = Buffer.from('1f8b08000000000000ff', 'hex');

const compress = promisify(deflateRaw);
const encoded = new WeakMap<Frame, FrameBytes>();

function encodeFrame(frame: Frame): FrameBytes {
  let bytes = encoded.get(frame);
  if (bytes === undefined) {
    bytes = newBytes(frame);
    encoded.set(frame, bytes);
  }
  return bytes;
}

function newBytes({ event, id, data }: Frame): FrameBytes {
  const idLine = id === '' ? '' : `id: ${id}\n`;
  let plainBytes: Buffer | undefined;
  let gzipBytes: Promise<Buffer> | undefined;
  const plain = () => (plainBytes ??= Buffer.from(`event: ${event}\n${idLine}data: ${data}\n\n`));
  return {
    plain,
    compressed: () => (gzipBytes ??= compress(plain(), { finishFlush: constants.Z_SYNC_FLUSH })),
  };
}

export const nodeStreamPath = '/stream/nodes';

/** Query parameters that resume a stream and limit its length. */
export const liveFields = {
  since: Type.Optional(
    Type.String({ maxLength: 64, description: 'resume after this event ID, like Last-Event-ID' }),
  ),
  limit: Type.Optional(
    Type.Integer({ minimum: 0, description: 'end the stream after this many events' }),
  ),
};

export const LiveQuery = Type.Object(liveFields, closed);

/**
 * Returns the event ID after which to resume. The Last-Event-ID header takes precedence over
 * `since`, because a reconnecting browser reuses the original URL.
 */
export function lastIdOf(request: {
  readonly headers: IncomingHttpHeaders;
  readonly query: { readonly since?: string };
}): string | undefined {
  const header = request.headers['last-event-id'];
  return typeof header === 'string' && header !== '' ? header : request.query.since;
}
