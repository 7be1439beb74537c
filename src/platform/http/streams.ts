import { once } from 'node:events';
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { MusterError } from '../../lib/errors.ts';
import type { App } from './app-types.ts';
import { securityHeaders } from './browser-security.ts';

/** How often it is looked whether callers may still do what they began. */
const lookMs = 5000;

/**
 * Registers routes that read their body from `request.raw`, whatever its content type. Such a body has no
 * size limit or deadline, but the request is aborted if the caller loses its permissions.
 */
export function streamingRoutes(app: App, addRoutes: (scope: App) => void): void {
  app.register(async (scope: App) => {
    scope.removeAllContentTypeParsers();
    scope.addContentTypeParser('*', (_request, _payload, done) => done(null));
    scope.addHook('onRoute', (route) => {
      route.config = { ...route.config, streams: true };
    });
    scope.addHook('onRequest', (request, reply, done) => {
      keepOpen(request.raw);
      cutWithoutRights(reply);
      done();
    });
    addRoutes(scope);
  });
}

/** Calls the listener once the response has closed, or immediately if it is already closed. */
function whenClosed({ raw }: FastifyReply, listener: () => void): void {
  if (raw.destroyed) listener();
  else raw.once('close', listener);
}

/** Aborts when the client is gone, or the answer is complete. Ends with the caller's rights. */
export function clientLife(reply: FastifyReply): AbortSignal {
  const gone = new AbortController();
  whenClosed(reply, () => gone.abort(clientIsGone()));
  cutWithoutRights(reply);
  return gone.signal;
}

function clientIsGone(): MusterError {
  return new MusterError('UNAVAILABLE', 'the client is gone');
}

/** The same, and when the door stops. */
export function lifeOf(reply: FastifyReply, stopping: AbortSignal): AbortSignal {
  return AbortSignal.any([clientLife(reply), stopping]);
}

/** For what takes long: meanwhile a key may be revoked, a session end, a role be taken away. */
export function cutWithoutRights(reply: FastifyReply): void {
  whenClosed(
    reply,
    watchRights(reply.request, () => reply.raw.destroy()),
  );
}

/** Calls back once the caller has less rights than when the request began. Returns how to stop that. */
export function watchRights(request: FastifyRequest, lost: () => void): () => void {
  const { server, caller } = request;
  // A stranger has none to lose.
  if (caller.principal === null) return () => {};
  const look = () => {
    if (!server.mayStill(request)) return lost();
    cancel = server.clock.after(lookMs, look);
  };
  let cancel = server.clock.after(lookMs, look);
  return () => cancel();
}

/** Writes and waits until there is room for more. Rejects with UNAVAILABLE when the signal aborts. */
export async function writeOut(
  raw: ServerResponse,
  bytes: Uint8Array | string,
  signal: AbortSignal,
): Promise<void> {
  if (!signal.aborted && raw.write(bytes)) return;
  await once(raw, 'drain', { signal }).catch((cause: unknown) => {
    throw new MusterError('UNAVAILABLE', 'the connection ended', { cause });
  });
}

/** A stream may be silent for hours; a peer that is gone is noticed by TCP keep-alive. */
export function keepOpen(request: IncomingMessage): void {
  request.setTimeout(0);
}

export type Take = (piece: Uint8Array) => Promise<void>;

/**
 * Sends what somebody hands on piece by piece. An error before the first one is an answer like any other.
 * @param isSlow its beginning is sent at once, and the pieces may take long to come
 */
export async function sendPieces(
  reply: FastifyReply,
  headers: OutgoingHttpHeaders,
  read: (take: Take, life: AbortSignal) => Promise<void>,
  stopping: AbortSignal,
  isSlow = false,
): Promise<FastifyReply> {
  const life = lifeOf(reply, stopping);
  const { raw, request } = reply;
  const begin = () => {
    if (reply.sent) return;
    reply.hijack();
    raw.writeHead(200, { ...securityHeaders, ...headers });
  };
  const take = async (piece: Uint8Array) => {
    begin();
    await writeOut(raw, piece, life);
  };
  if (isSlow) {
    keepOpen(request.raw);
    begin();
    raw.flushHeaders();
  }
  try {
    if (request.method !== 'HEAD') await read(take, life);
    begin();
    raw.end();
  } catch (error) {
    if (!reply.sent) throw error;
    // A cut connection tells that this was not all.
    raw.destroy();
  }
  return reply;
}

/** A comment is sent this often, so that both sides and everything between know that the stream lives. */
const heartbeatMs = 15_000;

export const sseHeaders = {
  ...securityHeaders,
  'content-type': 'text/event-stream; charset=utf-8',
  // Proxies would wait for more otherwise.
  'x-accel-buffering': 'no',
} as const;

/** An answer as server-sent events. Until the first one an error can still be answered in the usual way. */
export class SseStream {
  readonly #reply: FastifyReply;
  readonly #signal: AbortSignal;
  #stopHeartbeat: (() => void) | null = null;

  /** @param signal the client is gone, or the door stops */
  constructor(reply: FastifyReply, signal: AbortSignal) {
    this.#reply = reply;
    this.#signal = signal;
  }

  get isStarted(): boolean {
    return this.#stopHeartbeat !== null;
  }

  /** Begins the answer before there is an event, so that the client knows that it is heard. */
  open(): void {
    this.#start();
  }

  /** Resolves when there is room for more. Rejects when the signal aborts. */
  async send(event: string, data: unknown, id?: string): Promise<void> {
    this.#start();
    const idLine = id === undefined ? '' : `id: ${id}\n`;
    // JSON has no line breaks, so one data line holds it.
    const text = `event: ${event}\n${idLine}data: ${JSON.stringify(data)}\n\n`;
    await writeOut(this.#reply.raw, text, this.#signal);
  }

  end(): void {
    this.#start();
    this.#stopHeartbeat?.();
    this.#reply.raw.end();
  }

  #start(): void {
    if (this.isStarted) return;
    this.#reply.hijack();
    this.#reply.raw.writeHead(200, sseHeaders).flushHeaders();
    this.#beatLater();
  }

  #beatLater(): void {
    const { raw, request } = this.#reply;
    this.#stopHeartbeat = request.server.clock.after(heartbeatMs, () => {
      if (raw.writableEnded || raw.destroyed) return;
      if (!raw.writableNeedDrain) raw.write(': heartbeat\n\n');
      this.#beatLater();
    });
  }
}
