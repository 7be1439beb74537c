/** Enforces the deadline for receiving a request body. */
import type { IncomingMessage } from 'node:http';
import { FairShare } from '../../lib/fair-share.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { platformLimits } from '../limits.ts';
import type { ServerTiming } from './server-timing.ts';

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
  readonly #bytes = new FairShare<IncomingMessage>(platformLimits.inFlightRequestBytesMax);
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
  watchBuffered(request: IncomingMessage, sender: string, bytes: number): void {
    this.watch(request);
    for (const excess of this.#bytes.take(sender, request, bytes)) excess.destroy();
  }

  /**
   * Ends the deadline and frees the request's reserved bytes. Returns how long the body took, in
   * ms.
   */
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
    this.#bytes.release(request);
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
    this.#bytes.release(request);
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
