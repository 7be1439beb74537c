/**
 * The discrete-event core of the simulation: virtual time, the event queue and the failure trace.
 */
import { drainMicrotasks } from 'bun:jsc';
import { Heap } from '../../src/lib/heap.ts';
import { Random } from '../../src/lib/testing/random.ts';

/** Number of trace entries that a failure reports. */
const traceLength = 400;

/** An invariant violation. `message` names it, and `trace` lists the preceding events. */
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

/**
 * Holds the true time, which simulated machines see only through their own clocks, and the queue of
 * future events.
 */
export class World {
  readonly random: Random;
  nowMs = 0;
  eventCount = 0;
  readonly #events = new Heap<Event>(
    (a, b) => a.atMs < b.atMs || (a.atMs === b.atMs && a.order < b.order),
    (event) => !event.cancelled,
  );
  readonly #trace: { readonly atMs: number; readonly actor: string; readonly action: string }[] =
    [];
  #noteCount = 0;
  /** Errors from asynchronous code, which cannot throw into `runUntil`. */
  readonly #errors: unknown[] = [];

  constructor(seed: number) {
    this.random = new Random(seed);
  }

  after(delayMs: number, run: () => void): Timer {
    const order = ++this.eventCount;
    const event = { atMs: this.nowMs + Math.max(0, delayMs), order, run, cancelled: false };
    this.#events.push(event);
    return event;
  }

  /** Adds an entry to the failure trace. */
  note(actor: string, action: string): void {
    this.#trace[this.#noteCount % traceLength] = { atMs: this.nowMs, actor, action };
    this.#noteCount += 1;
  }

  fail(message: string): never {
    const start = this.#noteCount % traceLength;
    const notes = [...this.#trace.slice(start), ...this.#trace.slice(0, start)];
    throw new SimFailure(
      `at ${seconds(this.nowMs)} s: ${message}`,
      notes.map(
        ({ atMs, actor, action }) => `${seconds(atMs).padStart(11)}  ${actor.padEnd(10)} ${action}`,
      ),
    );
  }

  /** Fails the run at the end of the current event. */
  abort(error: unknown): void {
    this.#errors.push(error);
  }

  /** Lets asynchronous work continue between events, and fails the run if the work rejects. */
  spawn(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.abort(error));
  }

  /** Runs asynchronous code until all of it waits for an event. No virtual time passes. */
  settle(): void {
    drainMicrotasks();
    if (this.#errors.length > 0) throw this.#errors[0];
  }

  /**
   * Runs events until `untilMs`, or until `isDone`, which is checked after each event. Returns
   * whether it is done.
   */
  runUntil(untilMs: number, isDone: () => boolean = () => false): boolean {
    this.settle();
    for (let event = this.#events.peek(); event && event.atMs <= untilMs;) {
      this.#events.pop();
      if (!event.cancelled) {
        this.nowMs = event.atMs;
        event.run();
        this.settle();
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
