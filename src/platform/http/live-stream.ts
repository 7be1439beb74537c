import { once } from 'node:events';
import type { IncomingHttpHeaders } from 'node:http';
import { promisify } from 'node:util';
import { constants, deflateRaw } from 'node:zlib';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { MusterError } from '../../lib/errors.ts';
import { Type } from '../../lib/schema.ts';
import { closed } from './api/endpoint.ts';
import type { Frame, FrameFollower } from './model/live-table.ts';
import { keepOpen, lifeOf, sseHeaders } from './streams.ts';

/** How often a silent stream says that it lives. */
const heartbeatMs = 15_000;
/** A reader that takes nothing for so long is cut off: it holds one frame, which nobody reads. */
const stuckMsMax = 60_000;

const heartbeat: Frame = { event: 'heartbeat', id: '', data: '{}' };

interface LiveStreamOptions {
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
  readonly stopping: AbortSignal;
  /** Ends after so many frames; Infinity: never. */
  readonly framesMax: number;
}

/**
 * Answers with the frames of a live list as server-sent events. Frames are encoded, and compressed where
 * the reader takes that, once for all readers.
 * @param follow has frames emitted until the signal aborts
 */
export async function sendLive(
  { request, reply, stopping, framesMax }: LiveStreamOptions,
  follow: (follower: FrameFollower, signal: AbortSignal) => Promise<void>,
): Promise<FastifyReply> {
  const enough = new AbortController();
  const life = AbortSignal.any([lifeOf(reply, stopping), enough.signal]);
  const isPacked = Number.isFinite(framesMax) ? false : takesGzip(request);
  const reader = new Reader(reply, isPacked, life);
  let left = request.method === 'HEAD' ? 0 : framesMax;
  let stopBeating = () => {};
  const beat = () => {
    stopBeating = request.server.clock.after(heartbeatMs, () => {
      void reader.beat().catch(() => enough.abort());
      beat();
    });
  };
  try {
    await follow(
      {
        begun: () => {
          keepOpen(request.raw);
          reader.open();
          beat();
          if (left === 0) enough.abort();
        },
        emit: async (frame) => {
          await reader.send(frame);
          left -= 1;
          if (left <= 0) enough.abort();
        },
      },
      life,
    );
  } catch (error) {
    if (!reader.isOpen) throw error;
  } finally {
    stopBeating();
  }
  reader.end();
  return reply;
}

function takesGzip({ headers }: FastifyRequest): boolean {
  return /\bgzip\b(?!;\s*q=0(?:\.0*)?(?:,|$))/i.test(headers['accept-encoding'] ?? '');
}

/** One client, and how it takes frames. */
class Reader {
  readonly #reply: FastifyReply;
  readonly #isPacked: boolean;
  readonly #life: AbortSignal;
  isOpen = false;
  #isSilent = true;

  constructor(reply: FastifyReply, isPacked: boolean, life: AbortSignal) {
    this.#reply = reply;
    this.#isPacked = isPacked;
    this.#life = life;
  }

  open(): void {
    this.isOpen = true;
    const { raw } = this.#reply;
    this.#reply.hijack();
    const packing = this.#isPacked ? { 'content-encoding': 'gzip' } : {};
    raw.writeHead(200, { ...sseHeaders, vary: 'accept-encoding', ...packing });
    raw.flushHeaders();
    if (this.#isPacked) raw.write(gzipHead);
  }

  /** Resolves when there is room for more. Rejects with UNAVAILABLE when the reader is gone or stuck. */
  async send(frame: Frame): Promise<void> {
    this.#isSilent = false;
    const { plain, packed } = encodeFrame(frame);
    const bytes = this.#isPacked ? await packed() : plain();
    if (this.#life.aborted || this.#reply.raw.write(bytes)) return;
    await this.#drained();
  }

  /** Says that the stream lives, if nothing else has for a while. */
  async beat(): Promise<void> {
    if (this.#isSilent && !this.#reply.raw.writableNeedDrain) await this.send(heartbeat);
    this.#isSilent = true;
  }

  /** A packed stream ends without its checksum: it is not meant to end, and who reads it comes again. */
  end(): void {
    if (this.isOpen) this.#reply.raw.end();
  }

  async #drained(): Promise<void> {
    const { raw, request } = this.#reply;
    const stuck = new AbortController();
    const stopTimer = request.server.clock.after(stuckMsMax, () => stuck.abort());
    try {
      await once(raw, 'drain', { signal: AbortSignal.any([this.#life, stuck.signal]) });
    } catch (cause) {
      if (stuck.signal.aborted) raw.destroy();
      throw new MusterError('UNAVAILABLE', 'the reader is gone or takes nothing', { cause });
    } finally {
      stopTimer();
    }
  }
}

/** A frame as bytes of `text/event-stream`, each made once, when somebody wants it. */
interface FrameBytes {
  plain(): Buffer;
  /**
   * A piece of a gzip stream after `gzipHead`. It ends at a byte and looks at nothing before it, so that
   * the same piece fits into the stream of every reader.
   */
  packed(): Promise<Buffer>;
}

/** How a gzip stream begins (RFC 1952, 2.3): deflate, no name, no time, unknown system. */
const gzipHead = Buffer.from('1f8b08000000000000ff', 'hex');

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
  let packedBytes: Promise<Buffer> | undefined;
  const plain = () => (plainBytes ??= Buffer.from(`event: ${event}\n${idLine}data: ${data}\n\n`));
  return {
    plain,
    packed: () => (packedBytes ??= compress(plain(), { finishFlush: constants.Z_SYNC_FLUSH })),
  };
}

export const deviceStreamPath = '/stream/devices';

/** How a stream is taken up, and when it ends. */
export const liveFields = {
  since: Type.Optional(
    Type.String({ maxLength: 64, description: 'id of an event; the same as Last-Event-ID' }),
  ),
  limit: Type.Optional(Type.Integer({ minimum: 0, description: 'ends after so many events' })),
};

export const LiveQuery = Type.Object(liveFields, closed);

/** The header wins: a browser that connects again repeats the address as it was. */
export function lastIdOf(request: {
  readonly headers: IncomingHttpHeaders;
  readonly query: { readonly since?: string };
}): string | undefined {
  const header = request.headers['last-event-id'];
  return typeof header === 'string' && header !== '' ? header : request.query.since;
}
