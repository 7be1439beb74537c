import { Heap } from '../../src/lib/heap.ts';
import { Random } from '../../src/lib/testing/random.ts';

/** Events that a failure shows. */
const traceLength = 400;

/** An invariant was broken: `message` says which, `trace` what led to it. */
export class SimFailure extends Error {
  readonly trace: readonly string[];

  constructor(message: string, trace: readonly string[]) {
    super(message);
    this.name = 'SimFailure';
    this.trace = trace;
  }
}

export interface Timer {
  cancelled: boolean;
}

interface Event extends Timer {
  readonly atMs: number;
  readonly order: number;
  readonly run: () => void;
}

/** True time, which nobody in the simulation can see, and everything that is going to happen. */
export class World {
  readonly random: Random;
  nowMs = 0;
  eventCount = 0;
  readonly #events = new Heap<Event>(
    (a, b) => a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order),
    (event) => !event.cancelled,
  );
  readonly #trace: { readonly atMs: number; readonly who: string; readonly what: string }[] = [];
  #noteCount = 0;

  constructor(seed: number) {
    this.random = new Random(seed);
  }

  after(delayMs: number, run: () => void): Timer {
    const order = ++this.eventCount;
    const event = { atMs: this.nowMs + Math.max(0, delayMs), order, run, cancelled: false };
    this.#events.push(event);
    return event;
  }

  /** Remembers it for the trace of a failure. */
  note(who: string, what: string): void {
    this.#trace[this.#noteCount % traceLength] = { atMs: this.nowMs, who, what };
    this.#noteCount += 1;
  }

  fail(message: string): never {
    const start = this.#noteCount % traceLength;
    const notes = [...this.#trace.slice(start), ...this.#trace.slice(0, start)];
    throw new SimFailure(
      `at ${seconds(this.nowMs)} s: ${message}`,
      notes.map(
        ({ atMs, who, what }) => `${seconds(atMs).padStart(11)}  ${who.padEnd(10)} ${what}`,
      ),
    );
  }

  /** Until `isDone` or the time is over; true when done. `isDone` is asked after every event. */
  runUntil(untilMs: number, isDone: () => boolean = () => false): boolean {
    for (let event = this.#events.peek(); event && event.atMs <= untilMs; ) {
      this.#events.pop();
      if (!event.cancelled) {
        this.nowMs = event.atMs;
        event.run();
        if (isDone()) return true;
      }
      event = this.#events.peek();
    }
    this.nowMs = Math.max(this.nowMs, untilMs);
    return isDone();
  }
}

function seconds(ms: number): string {
  return (ms / 1000).toFixed(3);
}
