import { Heap } from '../../../../lib/heap.ts';

/** A wake-up later than this means that the process stood still, not that it was a little busy. */
const stallMsMin = 150;
/** After a stall, what is due waits so long, so that what arrived meanwhile is read first. */
const stallGraceMs = 100;

/** One callback to come. */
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
 * The timers of one machine, in lived time: while the process is paused or starved the time stands
 * still. So a stalled observer does not take its own silence for that of others, and accuses no one.
 */
export class Timers {
  readonly #heap = new Heap<Timer>(
    (a, b) => a.at < b.at,
    (timer) => !timer.isCancelled,
  );
  readonly #stalled: (stallMs: number) => void;
  #now = 0;
  /** Time handed in minus lived time. */
  #lostMs: number | undefined;

  /** @param stalled told of every stall that was noticed */
  constructor(stalled: (stallMs: number) => void) {
    this.#stalled = stalled;
  }

  /** Lived milliseconds; never goes back. */
  get now(): number {
    return this.#now;
  }

  after(delayMs: number, callback: () => void): Timer {
    const timer = new Timer(this.#now + delayMs, callback);
    this.#heap.push(timer);
    return timer;
  }

  /** Moves to the time handed in and runs what is due. */
  advance(time: number): void {
    this.#lostMs ??= time;
    const lateMs = time - this.wakeAt();
    if (lateMs > stallMsMin) {
      const resumeAt = Math.max(this.#now, this.wakeAt() - this.#lostMs - stallGraceMs);
      this.#lostMs = time - resumeAt;
      this.#stalled(lateMs);
    }
    this.#now = Math.max(this.#now, time - this.#lostMs);
    // Compared as `wakeAt` tells it, so that who comes at that very time is never sent away.
    while (this.wakeAt() <= time) this.#heap.pop()?.callback();
  }

  /** When `advance` is due, in the time handed in; Infinity when nothing waits. */
  wakeAt(): number {
    const next = this.#next();
    return next === undefined ? Infinity : next.at + (this.#lostMs ?? 0);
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
