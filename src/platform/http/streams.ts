import { once } from 'node:events';
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { MusterError } from '../../lib/errors.ts';
import { type HttpRequest, type Reply, securityHeaders } from './request.ts';

/** How often it is looked whether callers may still do what they began. */
const lookMs = 5000;

/** Aborts when the client is gone, or the answer is complete. Ends with the caller's rights. */
export function clientLife(reply: Reply): AbortSignal {
  const gone = new AbortController();
  reply.whenOver(() => gone.abort(clientIsGone()));
  cutWithoutRights(reply);
  return gone.signal;
}

function clientIsGone(): MusterError {
  return new MusterError('UNAVAILABLE', 'the client is gone');
}

/** The same, and when the door stops. */
export function lifeOf(reply: Reply, stopping: AbortSignal): AbortSignal {
  return AbortSignal.any([clientLife(reply), stopping]);
}

/** For what takes long: meanwhile a key may be revoked, a session end, a role be taken away. */
export function cutWithoutRights(reply: Reply): void {
  reply.whenOver(watchRights(reply.request, () => reply.raw.destroy()));
}

/** Calls back once the caller has less rights than when the request began. Returns how to stop that. */
export function watchRights(request: HttpRequest, lost: () => void): () => void {
  const { app, caller } = request;
  // A stranger has none to lose.
  if (caller.principal === null) return () => {};
  const look = () => {
    if (!app.mayStill(request)) return lost();
    cancel = app.clock.after(lookMs, look);
  };
  let cancel = app.clock.after(lookMs, look);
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
  reply: Reply,
  headers: OutgoingHttpHeaders,
  read: (take: Take, life: AbortSignal) => Promise<void>,
  stopping: AbortSignal,
  isSlow = false,
): Promise<Reply> {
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
  readonly #reply: Reply;
  readonly #signal: AbortSignal;
  #stopHeartbeat: (() => void) | null = null;

  /** @param signal the client is gone, or the door stops */
  constructor(reply: Reply, signal: AbortSignal) {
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
    this.#stopHeartbeat = request.app.clock.after(heartbeatMs, () => {
      if (raw.writableEnded || raw.destroyed) return;
      if (!raw.writableNeedDrain) raw.write(': heartbeat\n\n');
      this.#beatLater();
    });
  }
}
