import { Notifier } from '../../../lib/notifier.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { AttemptOutcome } from '../../model/outcome.ts';
import type { TaskRecord } from '../../model/records.ts';
import { isTerminal } from '../../model/states.ts';
import type { Queue } from '../queue.ts';

/** How an attempt ended; the outcome is null when nobody knows (lost, rejected). */
export interface KnownOutcome {
  readonly outcome: AttemptOutcome | null;
}

/** One task as it changes. */
export class TaskWatch {
  readonly #queue: Queue;
  readonly #clock: Clock;
  readonly #changes = new Notifier();
  readonly #stop: () => void;
  readonly #signal: AbortSignal;
  #task: TaskRecord;
  #version = 0;

  /** @param signal aborts every wait */
  constructor(task: TaskRecord, queue: Queue, clock: Clock, signal: AbortSignal) {
    this.#task = task;
    this.#queue = queue;
    this.#clock = clock;
    this.#signal = signal;
    const stopWatching = queue.watch(task.id, (changed) => {
      this.#task = { ...changed };
      wake();
    });
    const wake = () => {
      this.#version += 1;
      this.#changes.notify();
    };
    signal.addEventListener('abort', wake, { once: true });
    this.#stop = () => {
      stopWatching();
      signal.removeEventListener('abort', wake);
      // Nobody is left waiting, and no timer left running.
      wake();
    };
  }

  /** As it is now. */
  get task(): TaskRecord {
    return this.#task;
  }

  /** Asks the queue, for what changed before the watch began. */
  async refresh(): Promise<void> {
    this.#task = (await this.#queue.task(this.#task.id)) ?? this.#task;
  }

  close(): void {
    this.#stop();
  }

  /** Counts changes: take it before looking at the task, and wait with `changedSince`. */
  get version(): number {
    return this.#version;
  }

  /** Resolves when the task has changed since then, the signal aborts, or the time is over. */
  async changedSince(version: number, delayMs: number | null = null): Promise<void> {
    if (this.#version !== version || this.#signal.aborted) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const stopTimer = delayMs === null ? undefined : this.#clock.after(delayMs, resolve);
    await Promise.race([promise, this.#changes.next()]);
    stopTimer?.();
  }

  /** Is there, or was there, output of this attempt? */
  hasStarted(attempt: number): boolean {
    const { attempt: current, state } = this.#task;
    return attempt < current || (attempt === current && attempt > 0 && state !== 'assigned');
  }

  /** Undefined while the attempt runs or has not begun. */
  async endOf(attempt: number): Promise<KnownOutcome | undefined> {
    const { state, attempt: current, outcome } = this.#task;
    const isNow = attempt === current;
    if (isNow && (state === 'assigned' || state === 'running')) return undefined;
    if (isNow && isTerminal(state)) return { outcome };
    if (attempt > current) return isTerminal(state) ? { outcome: null } : undefined;
    const ended = (await this.#queue.attempts(this.#task)).find(
      (record) => record.attempt === attempt,
    );
    return { outcome: ended?.outcome ?? null };
  }

  /** The node that holds the attempt's output; null when nobody knows. */
  async nodeOf(attempt: number): Promise<string | null> {
    if (attempt === this.#task.attempt) return this.#task.nodeId;
    const records = await this.#queue.attempts(this.#task);
    return records.find((record) => record.attempt === attempt)?.nodeId ?? null;
  }
}
