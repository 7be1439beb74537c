import type Http from 'node:http';
import type { Agent, ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex, Readable } from 'node:stream';
import type { ConnectionOptions } from 'node:tls';
import { MusterError } from '../lib/errors.ts';

export interface HttpTarget {
  /** e.g. `https://nas:7443`; its host is only a label over a socket. */
  readonly origin: string;
  readonly socketPath?: string;
  /** Makes a connection; absent: the system's network does. */
  readonly open?: () => Duplex;
  readonly tls?: ConnectionOptions;
  /** How long a connection may take, TLS included; default: 10 s. */
  readonly connectMs?: number;
}

export interface HttpCall {
  readonly method: string;
  /** With its query. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  /** A stream is sent chunked unless its size is given in `headers`. */
  readonly body?: string | Readable;
  /** How long the server may be silent before its answer begins; 0: as long as it likes. */
  readonly answerMs: number;
  /** How long the answer's body may pause; 0: as long as it likes. */
  readonly pauseMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** An answer that was read to its end. */
export interface HttpAnswer {
  readonly status: number;
  readonly text: string;
}

export type HttpFailureCode =
  | 'CONNECT_TIMEOUT'
  | 'ANSWER_TIMEOUT'
  | 'PAUSE_TIMEOUT'
  | 'CLIENT_CLOSED';

/** What ends a request from our side; the system's own errors come as they are. */
export class HttpFailure extends Error {
  readonly code: HttpFailureCode;

  constructor(code: HttpFailureCode, message: string) {
    super(message);
    this.code = code;
  }
}

const connectMsDefault = 10_000;
/** A page of at most 100 items; this is far above the largest. */
const textBytesMax = 64 << 20;
/** Node's own `fetch` knows no sockets of files: it would ask whoever listens on port 80. */
const fetchesOverSockets = 'Bun' in globalThis;

/** HTTP/1.1 to one server, over connections that are kept for the next request. */
export class HttpConnections {
  readonly #target: HttpTarget;
  /** What ends each request that is under way. */
  readonly #running = new Set<(error: unknown) => void>();
  #agent: Agent | undefined;
  #isClosed = false;

  constructor(target: HttpTarget) {
    this.#target = target;
  }

  /** For what is asked and answered by a short text. */
  async exchange(call: HttpCall): Promise<HttpAnswer> {
    const { socketPath } = this.#target;
    if (socketPath !== undefined && fetchesOverSockets && typeof call.body !== 'object') {
      return await this.#fetch(call, socketPath);
    }
    const response = await this.request(call);
    return { status: response.statusCode ?? 0, text: await wholeText(response) };
  }

  /** Most commands ask the node here once, and to load node:http takes longer than all the rest of them. */
  async #fetch(call: HttpCall, socketPath: string): Promise<HttpAnswer> {
    const { method, path, headers, body, answerMs, pauseMs, signal } = call;
    if (this.#isClosed) throw new HttpFailure('CLIENT_CLOSED', 'nothing was sent');
    const ending = new AbortController();
    const end = (error: unknown) => ending.abort(error);
    const endWithCaller = () => end(signal?.reason);
    const patience = new Patience(() => end(timeoutOf(true, answer)));
    let answer: Response | undefined;
    this.#running.add(end);
    signal?.addEventListener('abort', endWithCaller, { once: true });
    try {
      signal?.throwIfAborted();
      patience.begin(answerMs);
      answer = await fetch(this.#target.origin + path, {
        ...{ method, headers: { ...headers, 'accept-encoding': 'identity' } },
        ...{ unix: socketPath, timeout: false, redirect: 'manual', signal: ending.signal },
        ...(typeof body === 'string' && { body }),
      });
      const pieces = answer.body ?? [];
      return { status: answer.status, text: await wholeText(patience.during(pieces, pauseMs)) };
    } finally {
      patience.end();
      signal?.removeEventListener('abort', endWithCaller);
      this.#running.delete(end);
    }
  }

  /** Resolves when the answer begins; the caller reads its body to the end or destroys it. */
  async request(call: HttpCall): Promise<IncomingMessage> {
    const { origin, socketPath, open } = this.#target;
    const { method, path, headers, body, signal } = call;
    const http = await import('node:http');
    // Over a connection made here there is no network that could fall silent.
    const via = open
      ? { createConnection: open }
      : { agent: await this.#connections(http), ...(socketPath && { socketPath }) };
    if (this.#isClosed) throw new HttpFailure('CLIENT_CLOSED', 'nothing was sent');
    signal?.throwIfAborted();
    const exchange = http.request(origin, { method, path, headers, ...via });
    const answer = this.#follow(exchange, call);
    if (body === undefined || typeof body === 'string') exchange.end(body);
    else sendStream(exchange, body);
    return await answer;
  }

  /** Cuts running requests. */
  close(): void {
    this.#isClosed = true;
    const closed = new HttpFailure('CLIENT_CLOSED', 'the request was under way');
    for (const end of this.#running) end(closed);
    this.#agent?.destroy();
  }

  #follow(exchange: ClientRequest, call: HttpCall): Promise<IncomingMessage> {
    const { signal, answerMs, pauseMs } = call;
    const { open, origin } = this.#target;
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    let isConnected = false;
    let answer: IncomingMessage | undefined;
    // An answer that has begun tells its reader; the request could only say that it was cut.
    const end = (error: unknown) => void (answer ?? exchange).destroy(error as Error);
    this.#running.add(end);
    const endWithCaller = () => end(signal?.reason);
    signal?.addEventListener('abort', endWithCaller, { once: true });
    exchange.once('close', () => {
      this.#running.delete(end);
      signal?.removeEventListener('abort', endWithCaller);
    });
    // Also errors after the answer, when the rest of a body finds nobody.
    exchange.on('error', reject);
    const connected = () => {
      isConnected = true;
      exchange.setTimeout(answerMs);
    };
    if (open === undefined) {
      exchange.setTimeout(this.#connectMs);
      exchange.once('socket', (socket) => {
        if (exchange.reusedSocket) connected();
        else socket.once(origin.startsWith('https:') ? 'secureConnect' : 'connect', connected);
      });
    }
    exchange.once('response', (response) => {
      answer = response;
      if (open === undefined) exchange.setTimeout(pauseMs);
      resolve(response);
    });
    exchange.on('timeout', () => {
      // What has come and is not read yet: it is the reader who pauses.
      if (answer && answer.readableLength > 0) exchange.setTimeout(pauseMs);
      else end(timeoutOf(isConnected, answer));
    });
    return promise;
  }

  get #connectMs(): number {
    return this.#target.connectMs ?? connectMsDefault;
  }

  async #connections(http: typeof Http): Promise<Agent> {
    const { origin, tls } = this.#target;
    if (this.#agent) return this.#agent;
    const options = { keepAlive: true, timeout: this.#connectMs };
    // Without a name Node finds one, for which it compiles large patterns: 8 ms of every command.
    const nameless = { ...options, servername: '' };
    if (!origin.startsWith('https:')) return (this.#agent = new http.Agent(nameless));
    // Most commands talk to the node here and never need it.
    const https = await import('node:https');
    return (this.#agent ??= new https.Agent({ ...options, ...tls }));
  }
}

/**
 * The head goes out at once, because the body may be silent for hours; and the answer may come before its
 * end, after which nobody wants the rest.
 */
function sendStream(exchange: ClientRequest, body: Readable): void {
  exchange.once('response', (response) => response.once('end', () => exchange.destroy()));
  body.once('error', (error) => exchange.destroy(error));
  exchange.flushHeaders();
  body.pipe(exchange);
}

/** Ends what is silent for too long. */
class Patience {
  readonly #giveUp: () => void;
  #timer: NodeJS.Timeout | undefined;

  constructor(giveUp: () => void) {
    this.#giveUp = giveUp;
  }

  /** @param ms 0: for ever */
  begin(ms: number): void {
    this.end();
    if (ms > 0) this.#timer = setTimeout(this.#giveUp, ms);
  }

  end(): void {
    clearTimeout(this.#timer);
  }

  async *during<Piece>(
    pieces: AsyncIterable<Piece> | Iterable<Piece>,
    pauseMs: number,
  ): AsyncGenerator<Piece> {
    this.begin(pauseMs);
    for await (const piece of pieces) {
      yield piece;
      this.begin(pauseMs);
    }
  }
}

/** Of a body that is short. Rejects with what ends it, and when it is too large. */
export async function wholeText(body: AsyncIterable<Uint8Array>): Promise<string> {
  const decoder = new TextDecoder();
  let size = 0;
  let text = '';
  for await (const bytes of body) {
    size += bytes.length;
    if (size > textBytesMax) throw new MusterError('INTERNAL', 'the answer is too large');
    text += decoder.decode(bytes, { stream: true });
  }
  return text + decoder.decode();
}

function timeoutOf(isConnected: boolean, answer: object | undefined): HttpFailure {
  if (answer) return new HttpFailure('PAUSE_TIMEOUT', 'the rest of the answer did not come');
  return isConnected
    ? new HttpFailure('ANSWER_TIMEOUT', 'nothing came')
    : new HttpFailure('CONNECT_TIMEOUT', 'there was no connection in time');
}
