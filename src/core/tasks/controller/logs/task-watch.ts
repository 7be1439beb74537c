/** Tracks the state of one task for a log reader. */

import type { AttemptOutcome } from '../../../../domain/tasks/outcome.ts';
import { isAdoptable, type TaskRecord } from '../../../../domain/tasks/records.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import { Notifier } from '../../../../lib/notifier.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import type { Queue } from '../queue.ts';

/** The end of an attempt. `outcome` is null if the attempt was lost or rejected. */
export interface KnownOutcome {
  readonly outcome: AttemptOutcome | null;
}

/** Holds the latest record of a task, and lets callers wait for changes. */
export class TaskWatch {
  readonly #queue: Queue;
  readonly #clock: Clock;
  readonly #changes = new Notifier();
  readonly #stop: () => void;
  readonly #signal: AbortSignal;
  #task: TaskRecord;
  #version = 0;

  /** @param signal Ends all waits when it aborts. */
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
      // Release any waiters, which also cancels their timers.
      wake();
    };
  }

  /** The latest record of the task. */
  get task(): TaskRecord {
    return this.#task;
  }

  /** Reloads the task, to pick up changes made before the watch began. */
  async refresh(): Promise<void> {
    this.#task = (await this.#queue.task(this.#task.id)) ?? this.#task;
  }

  close(): void {
    this.#stop();
  }

  /**
   * A counter that increases whenever the task changes. To avoid missing a change, read the counter
   * before inspecting the task, and then pass the value to `changedSince`.
   */
  get version(): number {
    return this.#version;
  }

  /**
   * Resolves when the task has changed since `version`, the signal aborts, or the delay expires.
   */
  async changedSince(version: number, delayMs: number | null = null): Promise<void> {
    if (this.#version !== version || this.#signal.aborted) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const stopTimer = delayMs === null ? undefined : this.#clock.after(delayMs, resolve);
    await Promise.race([promise, this.#changes.next()]);
    stopTimer?.();
  }

  /** Whether the attempt has started, and so may have produced output. */
  hasStarted(attempt: number): boolean {
    const { attempt: current, state, startedAt } = this.#task;
    const mayYetStart = state === 'assigned' || (isAdoptable(this.#task) && startedAt === null);
    return attempt < current || (attempt === current && attempt > 0 && !mayYetStart);
  }

  /** How the attempt ended, or undefined if it is running, has not started or may be adopted again. */
  async endOf(attempt: number): Promise<KnownOutcome | undefined> {
    const { state, attempt: current, outcome } = this.#task;
    const isCurrent = attempt === current;
    if (isCurrent && (state === 'assigned' || state === 'running')) return undefined;
    if (isCurrent && isAdoptable(this.#task)) return undefined;
    if (isCurrent && isTerminal(state)) return { outcome };
    if (attempt > current) return isTerminal(state) ? { outcome: null } : undefined;
    const ended = (await this.#queue.attempts(this.#task)).find(
      (record) => record.attempt === attempt,
    );
    return { outcome: ended?.outcome ?? null };
  }

  /** When the attempt ended or, if it may still be writing, the current time. In ms since 1970. */
  async latestWriteAt(attempt: number): Promise<number> {
    const records = (await this.endOf(attempt)) ? await this.#queue.attempts(this.#task) : [];
    return records.find((record) => record.attempt === attempt)?.endedAt ?? this.#clock.wallNow();
  }

  /** The id of the node that holds the attempt's output, or null if it is unknown. */
  async nodeOf(attempt: number): Promise<string | null> {
    if (attempt === this.#task.attempt) return this.#task.nodeId;
    const records = await this.#queue.attempts(this.#task);
    return records.find((record) => record.attempt === attempt)?.nodeId ?? null;
  }

  /** Whether the node that held the attempt's output has left the cluster. */
  async isNodeRemoved(attempt: number): Promise<boolean> {
    const nodeId = await this.nodeOf(attempt);
    return nodeId !== null && !this.#queue.hasNode(nodeId);
  }
}
