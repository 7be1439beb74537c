/**
 * The client's HTTP layer: authentication, response envelopes, pagination, event streams and
 * WebSockets.
 */
import type { IncomingMessage } from 'node:http';
import type { Readable } from 'node:stream';
import type { ConnectionOptions } from 'node:tls';
import type { WebSocket } from 'ws';
import { MusterError } from '../lib/errors.ts';
import { limits } from '../lib/limits.ts';
import type { PaginationView, SuccessEnvelope } from '../platform/http/api/envelope.ts';
import { errorFromResponse, isConnectionReset, localFailure, networkFailure } from './errors.ts';
import {
  type HttpCall,
  HttpConnections,
  type HttpTarget,
  readBodyText,
} from './http-connections.ts';
import { readSse, type SseEvent } from './sse.ts';

type Query = Readonly<Record<string, string | number | boolean | undefined>>;

interface Call {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE' | 'HEAD';
  readonly path: string;
  readonly query?: Query;
  /** Request body, serialised as JSON. */
  readonly json?: unknown;
  /** Raw request body. Uses chunked encoding unless `headers` sets its length. */
  readonly stream?: Readable;
  readonly headers?: Readonly<Record<string, string>>;
  /** Timeout for the start of the response. 0 disables it. */
  readonly responseTimeoutMs?: number;
  /** Idle timeout while reading the response body. 0 disables it. */
  readonly bodyIdleTimeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
}

interface JsonResponse<Data> {
  readonly data: Data;
  readonly pagination: PaginationView | undefined;
}

/** Items of a list, with the list's total size. */
export interface ListPage<Item> {
  readonly items: readonly Item[];
  readonly total: number;
}

/** Builds an API path from unescaped segments. */
export const apiPath = (...segments: readonly string[]): string =>
  ['/api/v1', ...segments.map(encodeURIComponent)].join('/');

/** Largest page size that the client requests. */
const pageSize = 100;
const answerMsDefault = 60_000;
/**
 * Default idle timeout. In event streams, the server sends a keep-alive comment at least every 15
 * s.
 */
const pauseMsDefault = 60_000;

/** Appends the query string to a path, omitting undefined and empty values. */
function requestPath(path: string, query: Query = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined && value !== '') search.set(name, String(value));
  }
  return search.size === 0 ? path : `${path}?${search}`;
}

/** Sends authenticated HTTP requests to one node and converts failures to `MusterError`. */
export class Transport {
  readonly #endpoint: Endpoint;
  readonly #connections: HttpConnections;

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
    this.#connections = new HttpConnections({ ...endpoint, tls: tlsOptions(endpoint) });
  }

  /** The default response timeout. */
  get responseTimeoutMs(): number {
    return this.#endpoint.responseTimeoutMs ?? answerMsDefault;
  }

  /** Aborts the requests in progress and closes all connections. */
  close(): void {
    this.#connections.close();
  }

  /** Returns the body of a successful response as text. */
  async text(call: Call): Promise<string> {
    const { status, text } = await this.#send(call, (it) => this.#connections.exchange(it));
    if (isSuccess(status)) return text;
    throw errorFromResponse(status, text, this.#address);
  }

  /**
   * Returns the `data` and `pagination` of a JSON response. A GET is retried once after a
   * connection reset.
   */
  async json<Data>(call: Call): Promise<JsonResponse<Data>> {
    const text = await this.text(call).catch(async (error: unknown) => {
      const isRead = call.method === undefined || call.method === 'GET';
      if (!isRead || !isConnectionReset(error)) throw error;
      return await this.text(call);
    });
    return this.#parse(text, `${call.method ?? 'GET'} ${call.path}`);
  }

  /**
   * Sends a GET request and returns the response's `data`. `post` and `delete` work in the same
   * way.
   */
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
   * Returns the first `limit` items of a list, fetching pages as needed.
   * @param idOf Enables cursor pagination, so that no item is missed or repeated while the list
   *   changes.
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
      const result: JsonResponse<readonly Item[]> = await this.json({
        path,
        query: { ...query, ...next, page_size: size },
      });
      items.push(...result.data);
      total ??= result.pagination?.total_items;
      const isLast = idOf ? result.data.length < size : !result.pagination?.has_next;
      if (isLast) break;
    }
    return { items: items.slice(0, limit), total: total ?? items.length };
  }

  /**
   * Returns a successful response as a stream. The caller must read it to the end or destroy it.
   */
  async open(call: Call): Promise<IncomingMessage> {
    const response = await this.#request(call);
    const { statusCode = 0 } = response;
    if (isSuccess(statusCode)) return response;
    const text = await readBodyText(response).catch((error: unknown) => {
      throw this.failure(error);
    });
    throw errorFromResponse(statusCode, text, this.#address);
  }

  /** Returns the HTTP status, including error statuses. Used for HEAD requests. */
  async status(call: Call): Promise<number> {
    const response = await this.#request(call);
    return response.resume().statusCode ?? 0;
  }

  /**
   * Yields the server-sent events of one connection.
   * @param lastEventId ID of the last event received, or empty if there is none.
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

  /** Starts opening a WebSocket and returns it before the handshake completes. */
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

  /** Builds the error for an unsuccessful response. */
  responseError(status: number, body: string): MusterError {
    return errorFromResponse(status, body, this.#address);
  }

  /** Converts a connection or stream error to a `MusterError`. */
  failure(error: unknown): unknown {
    const { socketPath } = this.#endpoint;
    return socketPath === undefined
      ? networkFailure(error, this.#address)
      : localFailure(error, socketPath);
  }

  #parse<Data>(text: string, request: string): JsonResponse<Data> {
    try {
      // The server's responses follow the API schemas.
      const envelope = JSON.parse(text) as SuccessEnvelope<Data>;
      return { data: envelope.data, pagination: envelope.pagination };
    } catch (cause) {
      throw new MusterError('INTERNAL', 'the response is not valid JSON', {
        details: `${request} at ${this.#address}`,
        suggestion: 'is this a Muster node?',
        cause,
      });
    }
  }

  get #address(): string {
    return this.#endpoint.socketPath ?? this.#endpoint.origin;
  }

  #request(call: Call): Promise<IncomingMessage> {
    return this.#send(call, (it) => this.#connections.request(it));
  }

  async #send<Result>(call: Call, send: (call: HttpCall) => Promise<Result>): Promise<Result> {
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
        responseTimeoutMs: call.responseTimeoutMs ?? this.responseTimeoutMs,
        bodyIdleTimeoutMs: call.bodyIdleTimeoutMs ?? pauseMsDefault,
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
    ...(tls.skipHostnameCheck ? { checkServerIdentity: () => undefined } : {}),
  };
}

/** The server's address and the credentials to use. */
export interface Endpoint extends Omit<HttpTarget, 'tls'> {
  readonly apiKey?: string;
  /** Response timeout. Defaults to one minute. */
  readonly responseTimeoutMs?: number;
  readonly tls?: {
    readonly ca: string;
    /** Skips the host name check. Safe only if `ca` is the cluster's own CA. */
    readonly skipHostnameCheck: boolean;
  };
}
