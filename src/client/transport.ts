import type { IncomingMessage } from 'node:http';
import type { Readable } from 'node:stream';
import type { ConnectionOptions } from 'node:tls';
import type { WebSocket } from 'ws';
import { MusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import type { PaginationView, SuccessEnvelope } from '../platform/http/api/envelope.ts';
import { answerFailure, localFailure, networkFailure, wasCut } from './errors.ts';
import { type HttpCall, HttpConnections, type HttpTarget, wholeText } from './http-connections.ts';
import { readSse, type SseEvent } from './sse.ts';

type Query = Readonly<Record<string, string | number | boolean | undefined>>;

interface Call {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE' | 'HEAD';
  readonly path: string;
  readonly query?: Query;
  /** Sent as JSON. */
  readonly json?: unknown;
  /** Sent as it is, chunked unless its size is given in `headers`. */
  readonly stream?: Readable;
  readonly headers?: Readonly<Record<string, string>>;
  /** How long the server may be silent before its answer begins; 0: as long as it likes. */
  readonly answerMs?: number;
  /** How long the answer's body may pause; 0: as long as it likes. */
  readonly pauseMs?: number;
  readonly signal?: AbortSignal | undefined;
}

interface Answer<Data> {
  readonly data: Data;
  readonly pagination: PaginationView | undefined;
}

/** Items of a list with how many there are in all. */
export interface ListPage<Item> {
  readonly items: readonly Item[];
  readonly total: number;
}

/** A path of the API, of segments as they are. */
export const apiPath = (...segments: readonly string[]): string =>
  ['/api/v1', ...segments.map(encodeURIComponent)].join('/');

/** Items that one call asks for at most. */
const pageSize = 100;
const answerMsDefault = 60_000;
/** In streams of events the door sends a comment at least every 15 s. */
const pauseMsDefault = 60_000;

/** The path and query of a call. */
function requestPath(path: string, query: Query = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== '') search.set(name, String(value));
  }
  return search.size === 0 ? path : `${path}?${search}`;
}

/** HTTP to one node: connections, sign-in, envelopes, and every failure as a MusterError. */
export class Transport {
  readonly #endpoint: Endpoint;
  readonly #connections: HttpConnections;

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
    this.#connections = new HttpConnections({ ...endpoint, tls: tlsOptions(endpoint) });
  }

  /** How long an answer may take, where the call says nothing else. */
  get answerMs(): number {
    return this.#endpoint.answerMs ?? answerMsDefault;
  }

  /** Cuts running requests. */
  close(): void {
    this.#connections.close();
  }

  /** A successful answer, as it is. */
  async text(call: Call): Promise<string> {
    const { status, text } = await this.#sent(call, (it) => this.#connections.exchange(it));
    if (isSuccess(status)) return text;
    throw answerFailure(status, text, this.#where);
  }

  /** The `data` of a JSON answer. */
  async json<Data>(call: Call): Promise<Answer<Data>> {
    const text = await this.text(call).catch(async (error: unknown) => {
      const isRead = call.method === undefined || call.method === 'GET';
      if (!isRead || !wasCut(error)) throw error;
      return await this.text(call);
    });
    return this.#parse(text, `${call.method ?? 'GET'} ${call.path}`);
  }

  /** The `data` of an answer, as of the other two. */
  async get<Data>(path: string, query: Query = {}): Promise<Data> {
    return (await this.json<Data>({ path, query })).data;
  }

  async post<Data>(path: string, json: unknown): Promise<Data> {
    return (await this.json<Data>({ method: 'POST', path, json })).data;
  }

  async delete<Data>(path: string): Promise<Data> {
    return (await this.json<Data>({ method: 'DELETE', path })).data;
  }

  /**
   * The first `limit` items of a list, however many pages that takes.
   * @param idOf for lists that go on behind an item: then none is missed or repeated while they change
   */
  async list<Item>(
    path: string,
    query: Query,
    limit: number,
    idOf?: (item: Item) => string,
  ): Promise<ListPage<Item>> {
    const items: Item[] = [];
    const size = Math.min(limit, pageSize);
    let total: number | undefined;
    for (let page = 1; items.length < limit; page++) {
      const last = items.at(-1);
      const next = idOf && last !== undefined ? { after: idOf(last) } : { page };
      const answer: Answer<readonly Item[]> = await this.json({
        path,
        query: { ...query, ...next, page_size: size },
      });
      items.push(...answer.data);
      total ??= answer.pagination?.total_items;
      const isLast = idOf ? answer.data.length < size : !answer.pagination?.has_next;
      if (isLast) break;
    }
    return { items: items.slice(0, limit), total: total ?? items.length };
  }

  /** A successful answer whose body the caller reads to its end or destroys. */
  async open(call: Call): Promise<IncomingMessage> {
    const response = await this.#request(call);
    const { statusCode = 0 } = response;
    if (isSuccess(statusCode)) return response;
    const text = await wholeText(response).catch((error: unknown) => {
      throw this.failure(error);
    });
    throw answerFailure(statusCode, text, this.#where);
  }

  /** The status alone, whatever it is; for HEAD. */
  async status(call: Call): Promise<number> {
    const response = await this.#request(call);
    return response.resume().statusCode ?? 0;
  }

  /**
   * Server-sent events, over one connection.
   * @param lastEventId the last one that is known; empty: none is
   */
  async *events(
    call: Pick<Call, 'path' | 'query' | 'signal'>,
    lastEventId = '',
  ): AsyncGenerator<SseEvent> {
    const headers = {
      accept: 'text/event-stream',
      ...(lastEventId !== '' && { 'last-event-id': lastEventId }),
    };
    const response = await this.open({ ...call, headers });
    try {
      yield* readSse(response);
    } catch (error) {
      throw this.failure(error);
    }
  }

  /** A WebSocket that is being opened. */
  async webSocket(path: string, query: Query): Promise<WebSocket> {
    const ws = await import('ws');
    const { origin, socketPath, apiKey } = this.#endpoint;
    const target = requestPath(path, query);
    const url =
      socketPath === undefined
        ? origin.replace(/^http/, 'ws') + target
        : `ws+unix:${socketPath}:${target}`;
    return new ws.WebSocket(url, {
      ...(apiKey === undefined ? {} : { headers: { authorization: `Bearer ${apiKey}` } }),
      ...tlsOptions(this.#endpoint),
      handshakeTimeout: answerMsDefault,
      maxPayload: limits.terminalMessageBytesMax,
      perMessageDeflate: false,
    });
  }

  /** The error in an answer that was not what it was asked for. */
  refusal(status: number, body: string): MusterError {
    return answerFailure(status, body, this.#where);
  }

  /** Turns what happened to a body being read into a MusterError. */
  failure(error: unknown): unknown {
    const { socketPath } = this.#endpoint;
    return socketPath === undefined
      ? networkFailure(error, this.#where)
      : localFailure(error, socketPath);
  }

  #parse<Data>(text: string, request: string): Answer<Data> {
    try {
      // The door's answers are of the shape its schemas and core/views.ts say.
      const envelope = JSON.parse(text) as SuccessEnvelope<Data>;
      return { data: envelope.data, pagination: envelope.pagination };
    } catch (cause) {
      throw new MusterError('INTERNAL', 'the answer is not JSON', {
        details: `${request} at ${this.#where}`,
        suggestion: 'is this a Muster node?',
        cause,
      });
    }
  }

  get #where(): string {
    return this.#endpoint.socketPath ?? this.#endpoint.origin;
  }

  #request(call: Call): Promise<IncomingMessage> {
    return this.#sent(call, (it) => this.#connections.request(it));
  }

  async #sent<Given>(call: Call, send: (call: HttpCall) => Promise<Given>): Promise<Given> {
    const { apiKey } = this.#endpoint;
    const headers: Record<string, string> = { ...call.headers };
    if (apiKey !== undefined) headers['authorization'] = `Bearer ${apiKey}`;
    if (call.json !== undefined) headers['content-type'] = 'application/json';
    if (call.stream !== undefined) headers['content-type'] = 'application/octet-stream';
    try {
      return await send({
        method: call.method ?? 'GET',
        path: requestPath(call.path, call.query),
        headers,
        answerMs: call.answerMs ?? this.answerMs,
        pauseMs: call.pauseMs ?? pauseMsDefault,
        ...(call.json === undefined ? {} : { body: JSON.stringify(call.json) }),
        ...(call.stream === undefined ? {} : { body: call.stream }),
        signal: call.signal,
      });
    } catch (error) {
      throw this.failure(error);
    }
  }
}

function isSuccess(status: number): boolean {
  return status >= 200 && status < 300;
}

function tlsOptions({ tls }: Endpoint): ConnectionOptions {
  if (tls === undefined) return {};
  return {
    ca: tls.ca,
    rejectUnauthorized: true,
    ...(tls.anyHost ? { checkServerIdentity: () => undefined } : {}),
  };
}

/** Where requests go, and who sends them. */
export interface Endpoint extends Omit<HttpTarget, 'tls'> {
  readonly apiKey?: string;
  /** Default: a minute. */
  readonly answerMs?: number;
  readonly tls?: {
    readonly ca: string;
    /** Skips the host name check: right only when `ca` is the cluster's own CA. */
    readonly anyHost: boolean;
  };
}
