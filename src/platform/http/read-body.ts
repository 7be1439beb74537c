import type { IncomingMessage } from 'node:http';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import { FairShare } from '../../lib/fair-share.ts';
import { isTooDeep } from '../../lib/json-depth.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { HttpRequest } from './request.ts';
import type { ServerTiming } from './server.ts';

/** How bodies of some kind are read. */
export interface BodyReader {
  /** Media types, in lower case and without parameters. */
  readonly types: readonly string[];
  /** Throws INVALID_ARGUMENT. */
  read(bytes: Buffer, request: HttpRequest): unknown;
}

export const jsonBody: BodyReader = {
  types: ['application/json'],
  read: (bytes) => parseJson(bytes.toString()),
};

/** An HTML form. Of a field that comes twice the last counts. */
export const formBody: BodyReader = {
  types: ['application/x-www-form-urlencoded'],
  read: (bytes) => {
    // Without a prototype, so that no name of a field means anything.
    return Object.assign(
      { __proto__: null },
      Object.fromEntries(new URLSearchParams(bytes.toString())),
    );
  },
};

/** A request whose body is of a kind that is not taken. HTTP has a status for it. */
export class UnknownMediaType extends MusterError {
  constructor() {
    super('INVALID_ARGUMENT', 'this kind of body is not taken here', {
      suggestion: 'send JSON with the header content-type: application/json',
    });
  }
}

/** Throws `UnknownMediaType`. */
export function readerFor(
  { headers }: IncomingMessage,
  readers: readonly BodyReader[],
): BodyReader {
  const type = headers['content-type']?.split(';', 1)[0]?.trim().toLowerCase() ?? '';
  const reader = readers.find(({ types }) => types.includes(type));
  if (reader === undefined) throw new UnknownMediaType();
  return reader;
}

/** The whole body. Rejects with PAYLOAD_TOO_LARGE, INVALID_ARGUMENT, or what ended the connection. */
export function gatherBody(request: IncomingMessage, bytesMax: number): Promise<Buffer> {
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
  const length = Number(request.headers['content-length']);
  if (length > bytesMax) return Promise.reject(tooLarge(bytesMax));
  const pieces: Buffer[] = [];
  let received = 0;
  const take = (piece: Buffer) => {
    received += piece.length;
    pieces.push(piece);
    if (received > bytesMax) end(tooLarge(bytesMax));
  };
  const end = (error?: Error) => {
    request.off('data', take).off('end', end).off('error', end);
    if (error !== undefined) reject(error);
    else if (received !== length && !Number.isNaN(length)) reject(wrongLength());
    else resolve(pieces.length === 1 && pieces[0] ? pieces[0] : Buffer.concat(pieces));
  };
  request.on('data', take).on('end', end).on('error', end);
  return promise;
}

function tooLarge(bytesMax: number): MusterError {
  return new MusterError('PAYLOAD_TOO_LARGE', 'the body of the request is too large', {
    details: `at most ${bytesMax} bytes are taken`,
    suggestion: 'send less at once; files are uploaded with PUT /api/v1/blobs/{sha256}',
  });
}

function wrongLength(): MusterError {
  return new MusterError('INVALID_ARGUMENT', 'the body is not as long as content-length says');
}

/** Half a character beyond U+FFFF: JavaScript takes it for text, most others cannot even read the JSON. */
const halfCharacter = /\\u[dD][89a-fA-F]/;

function refuseHalfCharacters(_name: string, value: unknown): unknown {
  if (typeof value !== 'string' || value.isWellFormed()) return value;
  throw new MusterError('INVALID_ARGUMENT', 'a text in the body ends within a character', {
    details: JSON.stringify(value.toWellFormed().slice(0, 100)),
    suggestion: 'cut texts between characters',
  });
}

/** Throws INVALID_ARGUMENT. */
function parseJson(text: string): unknown {
  if (isTooDeep(text)) {
    throw new MusterError('INVALID_ARGUMENT', 'the body is nested too deeply', {
      suggestion: 'see what is taken here: /docs',
    });
  }
  try {
    return halfCharacter.test(text) ? JSON.parse(text, refuseHalfCharacters) : JSON.parse(text);
  } catch (error) {
    if (error instanceof MusterError) throw error;
    throw new MusterError('INVALID_ARGUMENT', 'the body is not valid JSON', {
      details: text === '' ? 'it is empty' : (toMusterError(error).details ?? ''),
      suggestion: 'check quotes, commas and brackets',
    });
  }
}

/**
 * Cuts requests whose body does not arrive in time, and those of whoever has too much of them under way:
 * what has come so far is in memory. The server's own `requestTimeout` cannot be used: it would also cut
 * uploads and streams, which may take hours.
 */
export class BodyDeadline {
  readonly #clock: Clock;
  readonly #timing: ServerTiming;
  /** Waiting requests with when (monotonic ms) they began, oldest first. */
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

  /** @param bytes how long the body may become */
  gather(request: IncomingMessage, sender: string, bytes: number): void {
    this.watch(request);
    for (const excess of this.#bytes.take(sender, request, bytes)) excess.destroy();
  }

  /** Returns how long it took, ms. */
  done(request: IncomingMessage): number {
    const nowMs = this.#clock.now();
    const sinceMs = this.#waiting.get(request) ?? nowMs;
    this.#forget(request);
    return nowMs - sinceMs;
  }

  /**
   * Reads the rest of a body and throws it away, because the answer does not depend on it: a connection
   * that is closed while the client still sends would lose the answer. But not for ever.
   */
  discard(request: IncomingMessage): void {
    this.#bytes.giveBack(request);
    if (request.complete) return;
    this.watch(request);
    // Whoever read it has stopped, and would hold it back otherwise.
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
