/** Limits on concurrent HTTP/2 requests and their buffered bytes, across all connections. */
import type { ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { addressGroup, FairShare } from '../../lib/fair-share.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { platformLimits } from '../limits.ts';

/** The flow-control window of one stream: how much a client can send before the server reads it. */
export const streamWindowBytes = 256 << 10;
/**
 * The flow-control window of a connection. It is large enough that a few stalled uploads do not
 * block other requests on the same connection.
 */
const sessionWindowBytes = 16 * streamWindowBytes;
/**
 * Interval for polling the buffered bytes, because no event fires when data arrives on an unread
 * stream.
 */
const checkIntervalMs = 250;

/**
 * Limits the number of concurrent HTTP/2 requests and the unread body bytes that they buffer. At a
 * limit, it resets the oldest stream of the client that holds the most.
 */
export class Http2Requests {
  readonly #clock: Clock;
  readonly #streams = new Map<ServerHttp2Stream, string>();
  readonly #open = new FairShare<ServerHttp2Stream>(platformLimits.http2RequestsMax);
  #isCheckScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @param address The client's IP address. */
  watch(session: ServerHttp2Session, address: string): void {
    const from = addressGroup(address);
    session.setLocalWindowSize(sessionWindowBytes);
    session.on('stream', (stream) => {
      this.#streams.set(stream, from);
      stream.once('close', () => {
        this.#streams.delete(stream);
        this.#open.release(stream);
      });
      this.#open.take(from, stream).forEach(resetStream);
      this.#scheduleCheck();
    });
  }

  /** Schedules the next check. The timer runs only while streams are open. */
  #scheduleCheck(): void {
    if (this.#isCheckScheduled) return;
    this.#isCheckScheduled = true;
    this.#clock.after(checkIntervalMs, () => {
      this.#isCheckScheduled = false;
      this.#checkBuffers();
      if (this.#streams.size > 0) this.#scheduleCheck();
    });
  }

  #checkBuffers(): void {
    const max = platformLimits.http2BodyBytesMax;
    const addressMax = platformLimits.http2BodyBytesPerAddressMax;
    const held = new FairShare<ServerHttp2Stream>(max, addressMax);
    for (const [stream, from] of this.#streams) {
      const bytes = stream.readableLength + stream.writableLength;
      if (bytes === 0) continue;
      held.take(from, stream, bytes).forEach(resetStream);
    }
  }
}

/** Resets a stream with an error. A clean close would make a truncated response look complete. */
function resetStream(stream: ServerHttp2Stream): void {
  stream.on('error', () => {}).destroy(new Error('HTTP/2 request or buffer limit exceeded'));
}
