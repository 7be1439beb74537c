/**
 * The controller's main loop: process pending input, commit the result, and only then send the
 * resulting responses and messages.
 */

import { defaultTiming } from '../../../domain/tasks/timing.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Store, Write } from '../ports.ts';

/** The delay before a failed commit is retried, unless new input triggers a turn sooner. */
const commitRetryMs = 1000;

/** The result of one iteration (turn) of the loop. */
export interface Turn {
  readonly writes: readonly Write[];
  /** Whether some input was left for the next turn. */
  readonly hasMoreInput: boolean;
  /** Called once the writes are durable, to make their effects externally visible. */
  release(): void;
  /** Called if the commit failed. The writes must be included again in the next turn. */
  rollBack(): void;
}

export interface StoreHealth {
  readonly healthy: boolean;
  /** A human-readable description of the failure, or null when healthy. */
  readonly message: string | null;
}

export interface CommitLoopDeps {
  readonly store: Store;
  readonly clock: Clock;
  /** Calls `run` at the end of this event loop iteration. Default: `setImmediate`. */
  readonly defer?: ((run: () => void) => void) | undefined;
  /** Processes pending input and returns the resulting writes. */
  turn(): Turn;
  /** Returns the next deadline on the monotonic clock, or null if there is none. */
  wakeAt(): number | null;
  /** Called when that deadline is reached. */
  wake(): void;
  /** Called with an unexpected exception that aborted a turn. */
  failed(error: unknown): void;
}

interface Waiter {
  resolve(): void;
  reject(error: MusterError): void;
}

/**
 * Processes all pending input, stores the result in one commit, and only then releases its effects.
 * Input that arrives during a commit waits for the next turn, so under load many requests share one
 * fsync.
 */
export class CommitLoop {
  readonly #deps: CommitLoopDeps;
  #waiters: Waiter[] = [];
  #isDue = false;
  #isRunning = false;
  #isStopped = true;
  #idle: Promise<void> = Promise.resolve();
  #cancelTimer: () => void = () => {};
  /** When the timer is due while the loop is idle, or null if no timer is set. */
  #dueAt: number | null = null;
  /** When the loop was last active. */
  #activeMs = 0;
  #problem: MusterError | null = null;

  constructor(deps: CommitLoopDeps) {
    this.#deps = deps;
  }

  /** Healthy if the last turn was committed. */
  get health(): StoreHealth {
    const problem = this.#problem;
    if (problem === null) return { healthy: true, message: null };
    return { healthy: false, message: `${problem.message}: ${problem.details ?? ''}` };
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  start(): void {
    this.#isStopped = false;
    this.schedule();
  }

  /**
   * Waits for the commit in progress, then rejects all waiters. Idempotent, and safe to call before
   * `start`.
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelTimer();
    await this.#idle;
    for (const waiter of this.#waiters.splice(0)) waiter.reject(stoppingError());
  }

  /**
   * Resolves once the input that `submit` queues, and all earlier input, is durable. Rejects with
   * store errors.
   */
  async durable(submit: () => void): Promise<void> {
    if (this.#isStopped) throw stoppingError();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiters.push({ resolve, reject });
    submit();
    await promise;
  }

  /**
   * Schedules a turn at the end of this event loop iteration, so that all its input shares one
   * commit.
   */
  schedule(): void {
    this.#isDue = true;
    this.#dueAt = null;
    if (this.#isRunning || this.#isStopped) return;
    this.#isRunning = true;
    this.#cancelTimer();
    const { defer = setImmediate } = this.#deps;
    this.#idle = new Promise((resolve) => {
      defer(() => {
        void this.#run().finally(resolve);
      });
    });
  }

  /**
   * Detects that the process was stalled, from a timer that is overdue. Returns the longest time
   * that the stall may have lasted (ms), or 0. Each stall is reported once.
   */
  stalledMs(nowMs: number): number {
    const lateMs = this.#dueAt === null ? 0 : nowMs - this.#dueAt;
    const sinceMs = nowMs - this.#activeMs;
    this.#activeMs = nowMs;
    if (lateMs <= defaultTiming.stallMs) return 0;
    this.#dueAt = null;
    // The start of the stall is unknown, so assume that it began right after the last activity.
    return sinceMs;
  }

  /** Runs turns until no input is pending. Never rejects. */
  async #run(): Promise<void> {
    let waiters: readonly Waiter[] = [];
    const released: (() => void)[] = [];
    const flushReleases = () => {
      for (const release of released.splice(0)) release();
    };
    try {
      while (this.#isDue && !this.#isStopped) {
        this.#isDue = false;
        const turn = this.#deps.turn();
        // Keep `#isDue` if it is already set: the response to a message from this turn may have
        // arrived.
        this.#isDue ||= turn.hasMoreInput;
        const turnWaiters = this.#waiters;
        waiters = turnWaiters;
        this.#waiters = [];
        const committed = this.#commit(turn.writes);
        // Release the previous turn's effects while this turn is being written.
        flushReleases();
        this.#problem = await committed;
        if (this.#problem !== null) {
          turn.rollBack();
          for (const waiter of turnWaiters) waiter.reject(this.#problem);
          this.#isDue = false;
          break;
        }
        released.push(() => {
          for (const waiter of turnWaiters) waiter.resolve();
          turn.release();
        });
      }
      flushReleases();
    } catch (error) {
      // An unexpected exception fails this turn but does not stop the loop.
      this.#problem = toMusterError(error);
      this.#isDue = false;
      for (const waiter of waiters) waiter.reject(this.#problem);
      this.#deps.failed(error);
    } finally {
      this.#isRunning = false;
      this.#armTimer();
    }
  }

  /** Resolves with null once the writes are durable, or with the error. */
  async #commit(writes: readonly Write[]): Promise<MusterError | null> {
    if (writes.length === 0) return null;
    try {
      await this.#deps.store.commit(writes);
      return null;
    } catch (error) {
      return toMusterError(error);
    }
  }

  #armTimer(): void {
    if (this.#isStopped) return;
    if (this.#isDue) return this.schedule();
    const { clock, wakeAt, wake } = this.#deps;
    const nowMs = clock.now();
    const wakeAtMs = this.#problem === null ? wakeAt() : nowMs + commitRetryMs;
    if (wakeAtMs === null) return;
    this.#dueAt = Math.max(wakeAtMs, nowMs);
    this.#cancelTimer = clock.after(this.#dueAt - nowMs, wake);
  }
}

function stoppingError(): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller is stopping', {
    suggestion: 'try again in a few seconds',
  });
}
