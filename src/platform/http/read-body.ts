/** Body parsers for Fastify, and the limits on the time and memory that request bodies may take. */
import type { IncomingMessage } from 'node:http';
import type { FastifyRequest } from 'fastify';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { addressGroup, FairShare } from '../../lib/fair-share.ts';
import { isTooDeep } from '../../lib/json-depth.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { requireStill } from './api/caller.ts';
import type { App } from './app-types.ts';
import type { ServerTiming } from './server.ts';

/** Makes the routes of a scope accept JSON bodies. */
export function acceptJson(scope: App): void {
  scope.addContentTypeParser(
    'application/json',
    { parseAs: 'string' },
    async (_request: FastifyRequest, text: string) => parseJson(text),
  );
}

/** Makes the routes of a scope accept HTML forms. If a field is repeated, the last value is used. */
export function acceptForms(scope: App): void {
  scope.addContentTypeParser(
    'application/x-www-form-urlencoded',
    { parseAs: 'string' },
    // The result has no prototype, so no field name is special.
    async (_request: FastifyRequest, text: string) =>
      Object.assign({ __proto__: null }, Object.fromEntries(new URLSearchParams(text))),
  );
}

/** If a body takes longer than this to arrive, the caller's permissions are checked again. */
const slowBodyMs = 100;

/** Applies the app's `BodyDeadline` to every body that Fastify buffers. */
export function limitBodies(app: App): void {
  app.addHook('preParsing', ({ raw, caller, routeOptions }, _reply, _payload, done) => {
    const { bodyLimit, config } = routeOptions;
    if (!config.streams && hasBody(raw)) {
      const bytes = Math.min(Number(raw.headers['content-length'] ?? bodyLimit), bodyLimit);
      app.bodies.gather(raw, caller.principal?.actor ?? addressGroup(caller.source), bytes);
    }
    done();
  });
  app.addHook('preValidation', (request, _reply, done) => {
    if (app.bodies.done(request.raw) > slowBodyMs) requireStill(request.caller);
    if (request.routeOptions.config.takesNoBody) request.body ??= {};
    done();
  });
}

function hasBody({ method, headers }: IncomingMessage): boolean {
  if (method === 'GET' || method === 'HEAD') return false;
  const { 'content-length': length = '0', 'transfer-encoding': encoding } = headers;
  return length !== '0' || encoding !== undefined || headers['content-type'] !== undefined;
}

/** An escaped UTF-16 surrogate. JavaScript accepts an unpaired one, but many JSON parsers do not. */
const escapedSurrogate = /\\u[dD][89a-fA-F]/;

function rejectLoneSurrogates(_name: string, value: unknown): unknown {
  if (typeof value !== 'string' || value.isWellFormed()) return value;
  throw new MusterError(
    'INVALID_ARGUMENT',
    'a string in the request body contains an unpaired UTF-16 surrogate',
    {
      details: JSON.stringify(value.toWellFormed().slice(0, 100)),
      suggestion: 'do not truncate strings in the middle of a character',
    },
  );
}

/** Throws INVALID_ARGUMENT. */
function parseJson(text: string): unknown {
  if (isTooDeep(text)) {
    throw new MusterError('INVALID_ARGUMENT', 'the body is nested too deeply', {
      suggestion: 'see the request schemas at /docs',
    });
  }
  try {
    return escapedSurrogate.test(text) ? JSON.parse(text, rejectLoneSurrogates) : JSON.parse(text);
  } catch (error) {
    if (error instanceof MusterError) throw error;
    throw new MusterError('INVALID_ARGUMENT', 'the body is not valid JSON', {
      details: text === '' ? 'it is empty' : (toMusterError(error).details ?? ''),
      suggestion: 'check quotes, commas and brackets',
    });
  }
}

/**
 * Aborts requests whose body does not arrive in time. When too many bytes are being buffered, it also aborts
 * the oldest request of the client that holds the most. The HTTP server's `requestTimeout` is unsuitable,
 * because it would also abort uploads and streams, which may take hours.
 */
export class BodyDeadline {
  readonly #clock: Clock;
  readonly #timing: ServerTiming;
  /** The start time (monotonic ms) of each pending body, oldest first. */
  readonly #waiting = new Map<IncomingMessage, number>();
  readonly #bytes = new FairShare<IncomingMessage>(limits.requestBytesUnderWayMax);
  #stopTimer: (() => void) | null = null;

  constructor(clock: Clock, timing: ServerTiming) {
    this.#clock = clock;
    this.#timing = timing;
  }

  watch(request: IncomingMessage): void {
    this.#waiting.set(request, this.#clock.now());
    this.#stopTimer ??= this.#checkLater();
  }

  /** Starts the deadline and reserves `bytes`, the largest size that the body can have. */
  gather(request: IncomingMessage, sender: string, bytes: number): void {
    this.watch(request);
    for (const excess of this.#bytes.take(sender, request, bytes)) excess.destroy();
  }

  /** Releases the reservation. Returns how long the body took to arrive, in ms. */
  done(request: IncomingMessage): number {
    const nowMs = this.#clock.now();
    const sinceMs = this.#waiting.get(request) ?? nowMs;
    this.#forget(request);
    return nowMs - sinceMs;
  }

  /**
   * Reads and discards the rest of a body, until the deadline. Closing the connection instead could make a
   * client that is still sending miss the response.
   */
  discard(request: IncomingMessage): void {
    this.#bytes.giveBack(request);
    if (request.complete) return;
    this.watch(request);
    // A leftover `readable` listener would keep the stream paused.
    request.removeAllListeners('readable');
    setImmediate(() => request.resume());
  }

  stop(): void {
    this.#stopTimer?.();
    this.#stopTimer = null;
    this.#waiting.clear();
  }

  #forget(request: IncomingMessage): void {
    this.#waiting.delete(request);
    this.#bytes.giveBack(request);
  }

  #checkLater(): () => void {
    return this.#clock.after(this.#timing.checkMs, () => {
      this.#check();
      this.#stopTimer = this.#waiting.size === 0 ? null : this.#checkLater();
    });
  }

  #check(): void {
    const oldest = this.#clock.now() - this.#timing.bodyMs;
    for (const [request, since] of this.#waiting) {
      if (request.complete || request.destroyed) this.#forget(request);
      else if (since < oldest) request.destroy();
    }
  }
}
