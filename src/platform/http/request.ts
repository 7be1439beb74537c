import type {
  IncomingHttpHeaders,
  IncomingMessage,
  OutgoingHttpHeaders,
  ServerResponse,
} from 'node:http';
import { finished, Readable } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import type { Caller } from './api/caller.ts';
import type { App, Part, Route, RouteSchema } from './app-types.ts';

/** Until it is known who calls. */
const nobody: Caller = { principal: null, source: 'unknown' };

/** A request on its way through an app. Its parts have the types of the schemas that checked them. */
export class HttpRequest<Schema extends RouteSchema = RouteSchema> {
  readonly app: App;
  readonly raw: IncomingMessage;
  readonly id: string;
  /** Monotonic ms. */
  readonly startedMs: number;
  /** Set before anything else of a route runs. */
  caller: Caller = nobody;
  /** Null: no route serves it. */
  route: Route | null = null;
  // No handler sees what stands in them before the schemas have checked it.
  params = {} as Part<Schema, 'params'>;
  // The same.
  query = {} as Part<Schema, 'querystring'>;
  // The same.
  body = undefined as Part<Schema, 'body'>;

  constructor(app: App, raw: IncomingMessage, id: string) {
    this.app = app;
    this.raw = raw;
    this.id = id;
    this.startedMs = app.clock.now();
  }

  get method(): string {
    return this.raw.method ?? 'GET';
  }

  get headers(): IncomingHttpHeaders & Part<Schema, 'headers'> {
    // Checked as well.
    return this.raw.headers as IncomingHttpHeaders & Part<Schema, 'headers'>;
  }
}

const jsonType = 'application/json; charset=utf-8';

interface ReplyDeps {
  readonly request: HttpRequest;
  readonly raw: ServerResponse;
  /** Told when an answer begins that is sent as a whole. */
  sent(reply: Reply): void;
  /** Answers with an error instead. */
  fail(reply: Reply, error: unknown): void;
}

/** The answer to a request: sent as a whole, as a stream, or by whoever takes it. */
export class Reply {
  readonly #deps: ReplyDeps;
  readonly #headers: OutgoingHttpHeaders = { ...securityHeaders };
  #isSent = false;

  constructor(deps: ReplyDeps) {
    this.#deps = deps;
  }

  get request(): HttpRequest {
    return this.#deps.request;
  }

  get raw(): ServerResponse {
    return this.#deps.raw;
  }

  /** Somebody answers, or has. */
  get sent(): boolean {
    return this.#isSent;
  }

  get statusCode(): number {
    return this.raw.statusCode;
  }

  set statusCode(status: number) {
    this.raw.statusCode = status;
  }

  code(status: number): this {
    this.raw.statusCode = status;
    return this;
  }

  /** @param name in lower case */
  header(name: string, value: string | number): this {
    this.#headers[name] = value;
    return this;
  }

  headers(all: Readonly<Record<string, string | number>>): this {
    Object.assign(this.#headers, all);
    return this;
  }

  removeHeader(name: string): this {
    delete this.#headers[name];
    return this;
  }

  type(type: string): this {
    return this.header('content-type', type);
  }

  redirect(to: string, status: number): this {
    return this.code(status).header('location', to).send();
  }

  /** Calls back when the answer is complete or its client gone: at once, if that is so already. */
  whenOver(listener: () => void): void {
    if (this.raw.destroyed) listener();
    else this.raw.once('close', listener);
  }

  /** Whoever calls it answers by `raw`. */
  hijack(): this {
    this.#isSent = true;
    return this;
  }

  /** @param payload text, bytes, a stream, or what becomes JSON; undefined or null: nothing */
  send(payload?: unknown): this {
    if (this.#isSent) return this;
    const body = this.#bodyOf(payload);
    this.#isSent = true;
    this.#deps.sent(this);
    if (body instanceof Readable) {
      this.#stream(body);
      return this;
    }
    const { raw } = this;
    const isHead = this.request.method === 'HEAD';
    if (body !== null) this.#headers['content-length'] = Buffer.byteLength(body);
    else if (!isHead && raw.statusCode !== 304) this.#headers['content-length'] = 0;
    raw.writeHead(raw.statusCode, this.#headers);
    if (body === null || isHead) raw.end();
    else raw.end(body);
    return this;
  }

  #bodyOf(payload: unknown): string | Uint8Array | Readable | null {
    if (payload === undefined || payload === null) return null;
    if (payload instanceof Readable) return payload;
    if (typeof payload === 'string') {
      this.#headers['content-type'] ??= 'text/plain; charset=utf-8';
      return payload;
    }
    if (payload instanceof Uint8Array) {
      this.#headers['content-type'] ??= 'application/octet-stream';
      return payload;
    }
    this.#headers['content-type'] ??= jsonType;
    return JSON.stringify(payload);
  }

  #stream(source: Readable): void {
    const { raw } = this;
    if (this.request.method === 'HEAD') {
      source.on('error', () => undefined).destroy();
      raw.writeHead(raw.statusCode, this.#headers).end();
      return;
    }
    // Not written before there is something to send: until then an error can be answered.
    for (const [name, value] of Object.entries(this.#headers)) {
      if (value !== undefined) raw.setHeader(name, value);
    }
    finished(source, { writable: false }, (error) => {
      if (!error || raw.destroyed) return;
      if (raw.headersSent) return void raw.destroy();
      for (const name of raw.getHeaderNames()) raw.removeHeader(name);
      this.#isSent = false;
      this.#deps.fail(this, error);
    });
    this.whenOver(() => source.destroy());
    source.pipe(raw);
  }
}

/**
 * Sent with every answer: no answer is a document unless its route says so. There is no HSTS: no plain
 * HTTP is spoken here that it could keep a browser from, it would count for everything else on the same
 * machine, and after a change of the CA it would keep people from the page that tells how to trust it.
 */
export const securityHeaders = {
  'cache-control': 'no-store',
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
  'x-content-type-options': 'nosniff',
} as const;

/** For pages: styles, scripts and data of this origin, nothing inline, no frames, no other sites. */
export const pageHeaders = {
  'content-security-policy':
    "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self' data:; " +
    "manifest-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
  'content-type': 'text/html; charset=utf-8',
  'referrer-policy': 'no-referrer',
} as const;

/**
 * A browser sends its cookie also when another site makes it call. So what changes something by cookie
 * must come from a page of this very origin, which browsers say in headers that pages cannot set.
 * Throws PERMISSION_DENIED.
 */
export function requireSameOrigin(request: IncomingMessage): void {
  if (request.method !== 'GET' && request.method !== 'HEAD') requireOwnPage(request);
}

/** The same whatever the method: a WebSocket is opened with GET, and browsers let every page open one. */
export function requireOwnPage({ headers }: IncomingMessage): void {
  const site = headers['sec-fetch-site'];
  const isSame =
    headers.origin === undefined
      ? site === 'same-origin'
      : headers.origin === `https://${headers.host}` && (site ?? 'same-origin') === 'same-origin';
  if (isSame) return;
  throw new MusterError('PERMISSION_DENIED', 'this call does not come from the console', {
    details: `its origin is ${headers.origin?.slice(0, 100) ?? 'not known'}`,
    suggestion: 'use the console of this address, or an API key',
  });
}

/**
 * For signing in, where there is no cookie yet that another site could use: browsers that say where a call
 * comes from must say the right thing; text browsers and programs say nothing. Throws PERMISSION_DENIED.
 */
export function refuseOtherOrigin(request: IncomingMessage): void {
  const { origin, 'sec-fetch-site': site } = request.headers;
  if (origin !== undefined || site !== undefined) requireSameOrigin(request);
}
