import type { ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { addressGroup, FairShare } from '../../lib/fair-share.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';

/** What one stream may send before it is read. */
export const streamWindowBytes = 256 << 10;
/** Room for some uploads that wait, so that they do not hold up the other requests of their browser. */
const sessionWindowBytes = 16 * streamWindowBytes;
/** How often it is looked who holds how much: nothing tells when bytes come that nobody reads. */
const lookMs = 250;

/**
 * Bounds how many requests are under way on all connections of HTTP/2 together, and what is kept of their
 * bodies because whoever is to have it does not take it. The oldest request of who has most is given up.
 */
export class Http2Requests {
  readonly #clock: Clock;
  readonly #streams = new Map<ServerHttp2Stream, string>();
  readonly #open = new FairShare<ServerHttp2Stream>(limits.http2RequestsMax);
  #isLooking = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param address of the client */
  watch(session: ServerHttp2Session, address: string): void {
    const from = addressGroup(address);
    session.setLocalWindowSize(sessionWindowBytes);
    session.on('stream', (stream) => {
      this.#streams.set(stream, from);
      stream.once('close', () => {
        this.#streams.delete(stream);
        this.#open.giveBack(stream);
      });
      this.#open.take(from, stream).forEach(giveUp);
      this.#lookLater();
    });
  }

  /** Nothing to look at costs nothing. */
  #lookLater(): void {
    if (this.#isLooking) return;
    this.#isLooking = true;
    this.#clock.after(lookMs, () => {
      this.#isLooking = false;
      this.#look();
      if (this.#streams.size > 0) this.#lookLater();
    });
  }

  #look(): void {
    const { http2BodyBytesMax: max, http2BodyBytesPerAddressMax: addressMax } = limits;
    const held = new FairShare<ServerHttp2Stream>(max, addressMax);
    for (const [stream, from] of this.#streams) {
      const bytes = stream.readableLength + stream.writableLength;
      if (bytes === 0) continue;
      held.take(from, stream, bytes).forEach(giveUp);
    }
  }
}

/** Without an error, its client would be told that all is well, and take half an answer for a whole one. */
function giveUp(stream: ServerHttp2Stream): void {
  stream.on('error', () => {}).destroy(new Error('too much is under way'));
}
