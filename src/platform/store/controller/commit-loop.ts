import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { defaultTiming } from '../../../tasks/model/timing.ts';
import type { Store, Write } from '../ports.ts';

/** How long after a failed commit it is tried again when nothing else asks for one. */
const commitRetryMs = 1000;

/** What was decided in one turn. */
export interface Turn {
  readonly writes: readonly Write[];
  /** Some of what came in waits for the next turn. */
  readonly isMoreToCome: boolean;
  /** It is durable: what follows from it may be seen outside. */
  release(): void;
  /** It could not be stored, and comes again with the next turn. */
  takeBack(): void;
}

export interface CommitLoopDeps {
  readonly store: Store;
  readonly clock: Clock;
  /** Takes up what came in, and decides. */
  turn(): Turn;
  /** When something is due by itself, on the monotonic clock; null: never. */
  wakeAt(): number | null;
  /** That time has come. */
  wake(): void;
  /** Told of a defect that cost one turn. */
  failed(error: unknown): void;
}

interface Waiter {
  resolve(): void;
  reject(error: MusterError): void;
}

/**
 * The heart of a controller: what came in is decided upon, stored in one commit, and only then let out. What
 * arrives while a commit is under way waits for the next, so that under load one fsync serves everybody.
 */
export class CommitLoop {
  readonly #deps: CommitLoopDeps;
  #waiters: Waiter[] = [];
  #isDue = false;
  #isRunning = false;
  #isStopped = true;
  #idle: Promise<void> = Promise.resolve();
  #cancelTimer: () => void = () => {};
  /** When it wants to be woken, while nothing else is under way. */
  #dueAt: number | null = null;
  /** When it did something last. */
  #activeMs = 0;
  #problem: MusterError | null = null;

  constructor(deps: CommitLoopDeps) {
    this.#deps = deps;
  }

  /** Why the last turn could not be stored; null when it was. */
  get problem(): MusterError | null {
    return this.#problem;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  start(): void {
    this.#isStopped = false;
    this.schedule();
  }

  /** Waits for the commit under way, then lets nothing more out. Idempotent; legal before start. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelTimer();
    await this.#idle;
    for (const waiter of this.#waiters.splice(0)) waiter.reject(stopping());
  }

  /** Resolves once what this hands in, and all before it, is durable. Rejects as the store does. */
  async durable(handIn: () => void): Promise<void> {
    if (this.#isStopped) throw stopping();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiters.push({ resolve, reject });
    handIn();
    await promise;
  }

  /** There is something to decide: at the end of this turn of events, so that all of it shares a commit. */
  schedule(): void {
    this.#isDue = true;
    this.#dueAt = null;
    if (this.#isRunning || this.#isStopped) return;
    this.#isRunning = true;
    this.#cancelTimer();
    this.#idle = new Promise((resolve) => {
      setImmediate(() => {
        void this.#run().finally(resolve);
      });
    });
  }

  /** How long this process may have stood still until now, ms; 0: it did not. Says so once. */
  stalledMs(nowMs: number): number {
    const lateMs = this.#dueAt === null ? 0 : nowMs - this.#dueAt;
    const sinceMs = nowMs - this.#activeMs;
    this.#activeMs = nowMs;
    if (lateMs <= defaultTiming.stallMs) return 0;
    this.#dueAt = null;
    // When it began nobody knows, but that it was after it did something.
    return sinceMs;
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    let waiters: readonly Waiter[] = [];
    const released: (() => void)[] = [];
    const letOut = () => {
      for (const release of released.splice(0)) release();
    };
    try {
      while (this.#isDue && !this.#isStopped) {
        this.#isDue = false;
        const turn = this.#deps.turn();
        // What this turn has sent may have been answered already.
        this.#isDue ||= turn.isMoreToCome;
        const own = this.#waiters;
        waiters = own;
        this.#waiters = [];
        const committed = this.#commit(turn.writes);
        // While the store writes this turn, others get to work on the one before.
        letOut();
        this.#problem = await committed;
        if (this.#problem !== null) {
          turn.takeBack();
          for (const waiter of own) waiter.reject(this.#problem);
          this.#isDue = false;
          break;
        }
        released.push(() => {
          for (const waiter of own) waiter.resolve();
          turn.release();
        });
      }
      letOut();
    } catch (error) {
      // A defect costs this turn, and not the loop.
      this.#problem = toMusterError(error);
      this.#isDue = false;
      for (const waiter of waiters) waiter.reject(this.#problem);
      this.#deps.failed(error);
    } finally {
      this.#isRunning = false;
      this.#armTimer();
    }
  }

  /** Null once it is durable. */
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
    const wantedMs = this.#problem === null ? wakeAt() : nowMs + commitRetryMs;
    if (wantedMs === null) return;
    this.#dueAt = Math.max(wantedMs, nowMs);
    this.#cancelTimer = clock.after(this.#dueAt - nowMs, wake);
  }
}

function stopping(): MusterError {
  return new MusterError('UNAVAILABLE', 'this controller is stopping', {
    suggestion: 'try again in a few seconds',
  });
}
