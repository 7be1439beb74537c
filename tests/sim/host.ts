/** Simulated clocks and event loops. */
import type { Timer, World } from './world.ts';

/** Wall-clock time at the start of every simulation. */
const startWallMs = Date.UTC(2026, 0, 1);

/**
 * The monotonic and wall clocks of one machine. They keep counting during suspend, and the
 * monotonic clock drifts.
 */
export class Clock {
  readonly #world: World;
  /** Local milliseconds per true millisecond. */
  readonly rate: number;
  /** Offset of the wall clock from true time. */
  wallErrorMs = 0;

  constructor(world: World, rate: number) {
    this.#world = world;
    this.rate = rate;
  }

  now(): number {
    return this.#world.nowMs * this.rate;
  }

  wallNow(): number {
    return Math.floor(startWallMs + this.#world.nowMs + this.wallErrorMs);
  }
}

/**
 * The event loop of one process, or of one machine's kernel. No timer or input runs while it is
 * paused. As in Node.js, timers are delayed by time spent in suspend, but not by time for which the
 * process was only stopped.
 */
export class Host {
  readonly clock: Clock;
  readonly #world: World;
  #pauses = 0;
  #sleptMs = 0;
  #isDead = false;
  #waitingTimers: (() => void)[] = [];
  #waitingInputs: (() => void)[] = [];

  constructor(world: World, clock: Clock) {
    this.#world = world;
    this.clock = clock;
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  get isPaused(): boolean {
    return this.#pauses > 0;
  }

  /** Discards all pending timers and inputs permanently. */
  kill(): void {
    this.#isDead = true;
    this.#waitingTimers = [];
    this.#waitingInputs = [];
  }

  pause(): void {
    this.#pauses += 1;
  }

  resume(sleptMs: number): void {
    this.#sleptMs += sleptMs;
    this.#pauses -= 1;
    if (this.#pauses > 0) return;
    // Like a real event loop, run due timers before pending I/O.
    const timers = this.#waitingTimers;
    const inputs = this.#waitingInputs;
    this.#waitingTimers = [];
    this.#waitingInputs = [];
    for (const run of timers) this.#whenAwake(this.#waitingTimers, run);
    for (const run of inputs) this.#whenAwake(this.#waitingInputs, run);
  }

  /** Handles external input now, or after the current pause. */
  whenAwake(run: () => void): void {
    this.#whenAwake(this.#waitingInputs, run);
  }

  #whenAwake(waiting: (() => void)[], run: () => void): void {
    if (this.#isDead) return;
    if (this.#pauses > 0) waiting.push(run);
    else run();
  }

  /**
   * @param delayMs Delay on this machine's clock. Rounded up to whole milliseconds, as in Node.js.
   */
  after(delayMs: number, run: () => void): Timer {
    const timer: Timer = { cancelled: false };
    const armedMs = this.#world.nowMs - this.#sleptMs;
    const waitMs = Math.ceil(delayMs) / this.clock.rate;
    const arm = (restMs: number) => {
      this.#world.after(restMs, () => {
        this.#whenAwake(this.#waitingTimers, () => {
          if (timer.cancelled) return;
          const leftMs = armedMs + waitMs - (this.#world.nowMs - this.#sleptMs);
          // Anything smaller is floating-point error.
          if (leftMs > 0.001) arm(leftMs);
          else run();
        });
      });
    };
    arm(waitMs);
    return timer;
  }
}
