import { randomBytes } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { parse as parseQuery } from 'node:querystring';
import { hasRole } from '../../accounts/model/roles.ts';
import { MusterError } from '../../lib/errors.ts';
import { addressGroup } from '../../lib/fair-share.ts';
import { requestFor } from '../../lib/legacy-names.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import { requireScope, requireSignedIn, requireStill } from './api/caller.ts';
import { requireNeeds } from './api/handlers.ts';
import type { App, Handler, Route, RouteOptions, RouteSchema, ShowError } from './app-types.ts';
import type { Authenticator } from './authenticate.ts';
import { createErrorHandler, type ErrorHandler, showEnvelope } from './envelope.ts';
import { requireSeal } from './forwarder.ts';
import { errorPage } from './page.ts';
import { type BodyDeadline, gatherBody, jsonBody, readerFor } from './read-body.ts';
import { HttpRequest, pageHeaders, Reply } from './request.ts';
import { anyMethod, Router } from './router.ts';
import { cutWithoutRights, keepOpen } from './streams.ts';
import { type Check, createCheck } from './validation.ts';

/** Room for a path inside the work folder with every character percent-encoded. */
const pathPartLengthMax = 3 * limits.pathLengthMax;

/** Counts and times what is answered. */
interface RequestCounter {
  /** An answer was sent as a whole, or began as a stream. */
  sent(request: HttpRequest): void;
  answered(request: HttpRequest, status: number): void;
}

export interface AppDeps {
  readonly authenticator: Authenticator;
  readonly bodies: BodyDeadline;
  readonly clock: Clock;
  readonly log: Log;
  /** Absent: nobody counts. */
  readonly counter?: RequestCounter;
}

/** What all routes have in common: who calls, how bodies are read and checked, how errors are answered. */
export function createApp(deps: AppDeps): App {
  const table: RouteTable = {
    routes: [],
    router: new Router(pathPartLengthMax),
    methods: new Map(),
    nextId: requestIds(),
  };
  return new HttpApp(deps, table, createErrorHandler(deps.log, deps.bodies), {
    prefix: '',
    showError: showEnvelope,
  });
}

interface Served extends Route {
  readonly handler: Handler<RouteSchema>;
  readonly showError: ShowError;
  readonly checks: readonly Check[];
}

/** The routes of an app, whatever they have in common. */
interface RouteTable {
  readonly routes: Route[];
  readonly router: Router<Served>;
  /** By pattern: which there are. */
  readonly methods: Map<string, Set<string>>;
  nextId(): string;
}

class HttpApp implements App {
  readonly #deps: AppDeps;
  readonly #table: RouteTable;
  readonly #handleError: ErrorHandler;
  readonly #common: { readonly prefix: string; readonly showError: ShowError };

  constructor(
    deps: AppDeps,
    table: RouteTable,
    handleError: ErrorHandler,
    common: { readonly prefix: string; readonly showError: ShowError },
  ) {
    this.#deps = deps;
    this.#table = table;
    this.#handleError = handleError;
    this.#common = common;
  }

  get clock(): Clock {
    return this.#deps.clock;
  }

  get routes(): readonly Route[] {
    return this.#table.routes;
  }

  readonly get = this.#adder('GET');
  readonly post = this.#adder('POST');
  readonly put = this.#adder('PUT');
  readonly delete = this.#adder('DELETE');
  readonly head = this.#adder('HEAD');
  readonly all = this.#adder(anyMethod);

  #adder(method: string): App['get'] {
    return (url, options, handler) => this.route([method], url, options, handler);
  }

  within({ prefix = '', showError = this.#common.showError }: Parameters<App['within']>[0]): App {
    const common = { prefix: this.#common.prefix + prefix, showError };
    return new HttpApp(this.#deps, this.#table, this.#handleError, common);
  }

  route<Schema extends RouteSchema>(
    methods: readonly string[],
    path: string,
    options: RouteOptions<Schema>,
    handler: Handler<Schema>,
  ): void {
    const url = this.#common.prefix + path;
    if (options.open !== true && options.needs === undefined) {
      throw new Error(`${url} does not say who may call it`);
    }
    const checks = createCheck(options, options.streams !== true);
    const { showError } = this.#common;
    // What it gets, the checks of its own schema have let through.
    const served = { showError, ...options, methods, url, checks, handler } as Served;
    this.#table.routes.push(served);
    const known = this.#table.methods.get(url) ?? new Set();
    this.#table.methods.set(url, known);
    for (const method of methods) {
      this.#table.router.add(method, url, served);
      const answersHead = method === 'GET' && options.refusesHead !== true && !known.has('HEAD');
      if (answersHead) this.#table.router.add('HEAD', url, served);
      for (const one of answersHead ? [method, 'HEAD'] : [method]) known.add(one);
    }
  }

  answer(raw: IncomingMessage, response: ServerResponse): void {
    const request = new HttpRequest(this, raw, this.#table.nextId());
    const reply = new Reply({
      request,
      raw: response,
      sent: () => this.#deps.counter?.sent(request),
      fail: (failed, error) => this.#handleError(error, request, failed),
    });
    const { counter } = this.#deps;
    if (counter) response.once('finish', () => counter.answered(request, response.statusCode));
    this.#serve(request, reply).catch((error: unknown) => {
      // Whoever answers has to say it there.
      if (!reply.sent) this.#handleError(error, request, reply);
    });
  }

  async #serve(request: HttpRequest, reply: Reply): Promise<void> {
    const { raw } = request;
    const [path, query] = addressOf(raw.url ?? '/');
    const found = this.#table.router.find(request.method, path);
    requireSeal(raw);
    requireHost(raw);
    if (found === null) {
      request.caller = this.#deps.authenticator.anonymous(raw);
      return this.#answerUnknown(request, reply, path);
    }
    const { route, params } = found;
    request.route = route;
    request.params = params;
    request.query = query === '' ? {} : parseQuery(query);
    this.#authenticate(request, route);
    if (route.streams) {
      keepOpen(raw);
      cutWithoutRights(reply);
      request.body = raw;
    } else if (takesBody(raw)) request.body = await this.#readBody(request, route);
    if (route.takesNoBody) request.body ??= {};
    for (const check of route.checks) check(request);
    const answer = await route.handler(request, reply);
    if (!reply.sent && answer !== reply) reply.send(answer);
  }

  /** Strangers are refused before their body is read. */
  #authenticate(request: HttpRequest, route: Served): void {
    const { authenticator } = this.#deps;
    const { raw } = request;
    if (route.open) {
      request.caller = authenticator.anonymous(raw);
      return;
    }
    const known = authenticator.caller(raw);
    request.caller = { ...known, mayStill: () => this.mayStill({ raw, caller: known }) };
    requireSignedIn(request.caller);
    if (!route.checksScopes) requireScope(request.caller, route.tags?.[0]);
    if (!route.checksRole) requireNeeds(request.caller, route.needs ?? 'admin');
  }

  mayStill({ raw, caller }: Parameters<App['mayStill']>[0]): boolean {
    if (caller.principal === null) return true;
    const { role } = caller.principal;
    try {
      const { principal, mayStill } = this.#deps.authenticator.caller(raw);
      // Of a call within this process, who made it knows.
      if (mayStill?.() === false) return false;
      return principal !== null && (role === null || hasRole(principal.role, role));
    } catch {
      return false;
    }
  }

  /** In time, and not more at once than whoever sends it may. */
  async #readBody(request: HttpRequest, route: Served): Promise<unknown> {
    const { bodies } = this.#deps;
    const { raw, caller } = request;
    const most = route.open ? limits.strangersRequestBytesMax : limits.requestBytesMax;
    const bytesMax = route.bodyBytesMax ?? most;
    const bytes = Math.min(Number(raw.headers['content-length'] ?? bytesMax), bytesMax);
    bodies.gather(raw, caller.principal?.actor ?? addressGroup(caller.source), bytes);
    const reader = readerFor(raw, route.bodies ?? [jsonBody]);
    const body = await gatherBody(raw, bytesMax);
    const waitedMs = bodies.done(raw);
    if (waitedMs > slowMs) requireStill(caller);
    return reader.read(body, request);
  }

  /** 404, for a browser as a page, or 405 where the path exists with another method. */
  #answerUnknown(request: HttpRequest, reply: Reply, path: string): void {
    const allowed = [...this.#table.methods].find(([pattern]) => matches(pattern, path))?.[1];
    if (allowed !== undefined) {
      reply.header('allow', [...allowed].join(', '));
      throw notPossible(request.method, allowed);
    }
    const error = unknownPath(path);
    if (request.headers.accept?.includes('text/html') !== true) throw error;
    reply.code(404).headers(pageHeaders).send(errorPage(error));
  }
}

/** Who sends a body for longer may have lost their rights since its first byte. */
const slowMs = 100;

/** Short ids, unique over restarts. */
function requestIds(): () => string {
  const start = randomBytes(6).toString('base64url');
  let count = 0;
  return () => `${start}-${(++count).toString(36)}`;
}

/** Path and query of what a request asks for. Throws INVALID_ARGUMENT. */
function addressOf(url: string): readonly [path: string, query: string] {
  // Also as clients write it to proxies.
  const local = url.startsWith('/') ? url : url.replace(/^https?:\/\/[^/?#]*(?=\/)/i, '');
  if (!local.startsWith('/')) {
    throw new MusterError('INVALID_ARGUMENT', 'the path of the URL is not valid', {
      suggestion: 'it begins with /',
    });
  }
  const end = local.search(/[?#]/);
  return end < 0 ? [local, ''] : [local.slice(0, end), local.slice(end + 1)];
}

/** Required by HTTP/1.1; the server's own answer to its absence would be no envelope. */
function requireHost(raw: IncomingMessage): void {
  if (raw.headers.host !== undefined || raw.httpVersion === '1.0') return;
  throw new MusterError('INVALID_ARGUMENT', 'the request has no Host header');
}

/** Has it a body that is to be read? Who names a type means to send one. */
function takesBody({ method, headers }: IncomingMessage): boolean {
  if (method === 'GET' || method === 'HEAD') return false;
  const { 'content-length': length = '0', 'transfer-encoding': encoding } = headers;
  return length !== '0' || encoding !== undefined || headers['content-type'] !== undefined;
}

function notPossible(method: string, allowed: ReadonlySet<string>): MusterError {
  return new MusterError('METHOD_NOT_ALLOWED', `${method} is not possible here`, {
    details: `possible are: ${[...allowed].join(', ')}`,
  });
}

/** Does a route's pattern (`/a/:b/*`) fit the path? */
function matches(pattern: string, path: string): boolean {
  const wanted = pattern.split('/');
  const given = path.split('/');
  if (wanted.at(-1) !== '*' && wanted.length !== given.length) return false;
  return wanted.every((part, at) => {
    if (part === '*') return given.length > at;
    return part.startsWith(':') ? given[at] !== '' : part === given[at];
  });
}

function unknownPath(path: string): MusterError {
  return new MusterError('NOT_FOUND', 'there is nothing at this path', {
    details: path.slice(0, 200),
    suggestion: requestFor(path) ?? 'see the API: /docs',
  });
}
