/** A clock that runs in real time, and with which a test can skip a wait. */
import type { Clock } from '../ports/clock.ts';
import { createSystemClock } from '../system/clock.ts';

interface Timer {
  readonly dueMs: number;
  readonly callback: () => void;
  cancel: () => void;
}

export class SkippingClock implements Clock {
  readonly #system = createSystemClock();
  readonly #timers = new Set<Timer>();
  #skippedMs = 0;

  now(): number {
    return this.#system.now() + this.#skippedMs;
  }

  wallNow(): number {
    return this.#system.wallNow() + this.#skippedMs;
  }

  after(delayMs: number, callback: () => void): () => void {
    const timer = { dueMs: this.now() + delayMs, callback, cancel: () => {} };
    this.#arm(timer);
    return () => {
      this.#timers.delete(timer);
      timer.cancel();
    };
  }

  /** Moves the time forwards, and brings every timer forwards with it. */
  skip(ms: number): void {
    this.#skippedMs += ms;
    for (const timer of this.#timers) this.#arm(timer);
  }

  #arm(timer: Timer): void {
    timer.cancel();
    this.#timers.add(timer);
    timer.cancel = this.#system.after(Math.max(0, timer.dueMs - this.now()), () => {
      this.#timers.delete(timer);
      timer.callback();
    });
  }
}
