/** Drives the executor: passes inputs to it, has its commands performed, and sets its timer. */

import type { Clock } from '../../../lib/ports/clock.ts';
import type { Executor } from '../model/executor.ts';
import type { ExecutorCommand, ExecutorInput } from '../model/executor-protocol.ts';

/** Ignores inputs until an executor is attached, and after `stop`. */
export class ExecutorLoop {
  readonly #clock: Clock;
  readonly #perform: (command: ExecutorCommand) => void;
  #executor: Executor | null = null;
  #cancelTimer: () => void = () => {};
  #isStopped = true;
  /** Aborted by `stop`. */
  #stopping = new AbortController();

  constructor(clock: Clock, perform: (command: ExecutorCommand) => void) {
    this.#clock = clock;
    this.#perform = perform;
  }

  /** The executor without the methods that only this loop may call. Null before `attach`. */
  get executor(): Omit<Executor, 'handle' | 'drain' | 'wakeAt'> | null {
    return this.#executor;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  get stopping(): AbortSignal {
    return this.#stopping.signal;
  }

  start(): void {
    this.#isStopped = false;
    this.#stopping = new AbortController();
  }

  attach(executor: Executor): void {
    this.#executor = executor;
  }

  stop(): void {
    this.#isStopped = true;
    this.#stopping.abort();
    this.#cancelTimer();
  }

  handle(input: ExecutorInput): void {
    const executor = this.#executor;
    if (!executor || this.#isStopped) return;
    executor.handle(this.#clock.now(), input);
    for (const command of executor.drain()) this.#perform(command);
    this.#arm(executor);
  }

  #arm(executor: Executor): void {
    this.#cancelTimer();
    const wakeAt = executor.wakeAt();
    if (wakeAt === null) return;
    const delayMs = Math.max(0, wakeAt - this.#clock.now());
    this.#cancelTimer = this.#clock.after(delayMs, () => this.handle({ type: 'tick' }));
  }
}
