/** Timers for the gossip state machines, on a clock that pauses while the process is stalled. */
import { Heap } from '../../../../../lib/heap.ts';

/**
 * A wake-up that is late by more than this counts as a process stall, not as normal scheduling
 * delay.
 */
const stallMsMin = 150;
/** After a stall, due timers are delayed by this long, so that queued packets are handled first. */
const stallGraceMs = 100;

/** A scheduled callback. */
export class Timer {
  readonly at: number;
  readonly callback: () => void;
  isCancelled = false;

  constructor(at: number, callback: () => void) {
    this.at = at;
    this.callback = callback;
  }

  cancel(): void {
    this.isCancelled = true;
  }
}

/**
 * A timer queue whose clock (`now`) does not advance while the process is paused or starved of CPU.
 * A stalled node therefore does not time out its probes and suspect healthy peers.
 */
export class Timers {
  readonly #heap = new Heap<Timer>(
    (a, b) => a.at < b.at,
    (timer) => !timer.isCancelled,
  );
  readonly #stalled: (stallMs: number) => void;
  #now = 0;
  /** How far the caller's clock is ahead of `now`. The difference grows with each stall. */
  #offsetMs: number | undefined;

  /** @param stalled Called with the duration of each detected stall. */
  constructor(stalled: (stallMs: number) => void) {
    this.#stalled = stalled;
  }

  /** Monotonic milliseconds, excluding stalls. */
  get now(): number {
    return this.#now;
  }

  after(delayMs: number, callback: () => void): Timer {
    const timer = new Timer(this.#now + delayMs, callback);
    this.#heap.push(timer);
    return timer;
  }

  /** Advances to `time` on the caller's clock, and runs the due timers. */
  advance(time: number): void {
    this.#offsetMs ??= time;
    const lateMs = time - this.wakeAt();
    if (lateMs > stallMsMin) {
      const resumeAt = Math.max(this.#now, this.wakeAt() - this.#offsetMs - stallGraceMs);
      this.#offsetMs = time - resumeAt;
      this.#stalled(lateMs);
    }
    this.#now = Math.max(this.#now, time - this.#offsetMs);
    // Compare `time` with the result of `wakeAt()`, which the caller used to schedule this call. A
    // comparison on the internal clock could skip a due timer because of floating-point rounding.
    while (this.wakeAt() <= time) this.#heap.pop()?.callback();
  }

  /** When `advance` is next due, on the caller's clock. Infinity if no timer is pending. */
  wakeAt(): number {
    const next = this.#next();
    return next === undefined ? Infinity : next.at + (this.#offsetMs ?? 0);
  }

  #next(): Timer | undefined {
    let next = this.#heap.peek();
    while (next?.isCancelled === true) {
      this.#heap.pop();
      next = this.#heap.peek();
    }
    return next;
  }
}
