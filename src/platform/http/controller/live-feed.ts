/**
 * Publishes lists that change, such as the node list, to many streaming clients (followers). Each
 * follower receives a snapshot and then incremental updates.
 */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type {
  Frame,
  FrameFollower,
  LiveListEvent,
  LiveTable,
  TableSnapshot,
  TableUpdate,
} from '../model/live-table.ts';

/** One table of a feed. */
export interface FeedTable {
  snapshot(): TableSnapshot;
  /** Reads the rows again and returns the changes, or null if there are none. */
  refresh(): Promise<TableUpdate | null> | TableUpdate | null;
}

/** Counters for metrics. Several feeds can share them. */
export interface LiveCounts {
  /** The current number of followers. */
  readers: number;
  /** The number of `gap` events sent. */
  gaps: number;
}

export interface LiveFeedDeps {
  readonly clock: Clock;
  /** Identifies this run of the controller, so that event IDs from other runs are detected. */
  readonly boot: string;
  /** The SSE event type of updates. */
  readonly updateEvent: string;
  /** The tables, keyed by their names in events. */
  readonly tables: Readonly<Record<string, FeedTable>>;
  readonly counts: LiveCounts;
}

/** Refresh interval while the feed has followers. */
const intervalMs = 1000;
/** The minimum capacity of the update history, in characters, even if a snapshot is smaller. */
const historyLengthMin = 64 << 10;

/** Creates a feed table that reads its rows from a function. */
export function feedTable<Row extends object>(
  table: LiveTable<Row>,
  read: () => Promise<readonly Row[]> | readonly Row[],
): FeedTable {
  return {
    snapshot: () => table.snapshot(),
    refresh: async () => table.update(await read()),
  };
}

/**
 * Refreshes its tables once a second while it has followers, and serialises each frame once for all
 * of them.
 *
 * No frames are queued per follower. Instead, the feed retains past updates up to the size of a
 * snapshot. A follower that needs older updates, because it disconnected or reads slowly, gets a
 * `gap` event and a new snapshot.
 */
export class LiveFeed {
  readonly #deps: LiveFeedDeps;
  readonly #wakers = new Set<() => void>();
  /** Retained updates, oldest first. The last one has the number `#sequence`. */
  #history: Frame[] = [];
  #historyLength = 0;
  #sequence = 0;
  /** The cached snapshot at `#sequence`, or null until a follower needs one. */
  #snapshot: Frame | null = null;
  #snapshotLength = historyLengthMin;
  #refreshing: Promise<void> | null = null;
  #stopTimer: (() => void) | null = null;

  constructor(deps: LiveFeedDeps) {
    this.#deps = deps;
  }

  /** The current number of followers. */
  get followerCount(): number {
    return this.#wakers.size;
  }

  /**
   * Emits a snapshot and then updates, until the signal aborts. Errors from `emit` and from the
   * initial read are propagated.
   * @param lastId The ID of the last frame that the caller received, if any.
   * @throws RESOURCE_EXHAUSTED if there are too many followers.
   */
  async follow(
    lastId: string | undefined,
    { onSubscribed, emit }: FrameFollower,
    signal: AbortSignal,
  ): Promise<void> {
    if (this.#wakers.size >= taskLimits.liveFollowersMax) throw tooManyFollowers();
    let change = Promise.withResolvers<void>();
    const wake = () => change.resolve();
    this.#wakers.add(wake);
    this.#deps.counts.readers += 1;
    signal.addEventListener('abort', wake, { once: true });
    try {
      await this.#begin();
      onSubscribed();
      let position = this.#positionOf(lastId);
      if (lastId !== undefined && position === null) await emit(this.#gap());
      while (!signal.aborted) {
        change = Promise.withResolvers();
        const { frames, next } = this.#after(position);
        for (const frame of frames) await emit(frame);
        position = next;
        if (position === this.#sequence) await change.promise;
      }
    } finally {
      signal.removeEventListener('abort', wake);
      this.#wakers.delete(wake);
      this.#deps.counts.readers -= 1;
      if (this.#wakers.size === 0) this.#pause();
    }
  }

  /** Refreshes the tables and starts the timer, if the feed is idle. */
  async #begin(): Promise<void> {
    if (this.#stopTimer === null) await this.#refresh();
    if (this.#stopTimer === null && this.#wakers.size > 0) this.#refreshLater();
  }

  #pause(): void {
    this.#stopTimer?.();
    this.#stopTimer = null;
  }

  #refreshLater(): void {
    this.#stopTimer = this.#deps.clock.after(intervalMs, () => {
      this.#refreshLater();
      // A failed read is retried at the next interval.
      void this.#refresh().catch(() => {});
    });
  }

  /** Concurrent calls share one refresh. */
  #refresh(): Promise<void> {
    this.#refreshing ??= this.#read().finally(() => {
      this.#refreshing = null;
    });
    return this.#refreshing;
  }

  async #read(): Promise<void> {
    const updates: Record<string, TableUpdate> = {};
    for (const [name, table] of Object.entries(this.#deps.tables)) {
      const update = await table.refresh();
      if (update !== null) updates[name] = update;
    }
    if (Object.keys(updates).length === 0) return;
    this.#sequence += 1;
    this.#snapshot = null;
    this.#retain(this.#frame(this.#deps.updateEvent, updates));
    for (const wake of this.#wakers) wake();
  }

  #retain(frame: Frame): void {
    this.#history.push(frame);
    this.#historyLength += frame.data.length;
    while (this.#historyLength > this.#snapshotLength) {
      const oldest = this.#history.shift();
      if (oldest === undefined) break;
      this.#historyLength -= oldest.data.length;
    }
  }

  /** Returns the frames after the sequence number `position`, or a snapshot if it is null. */
  #after(position: number | null): { readonly frames: readonly Frame[]; readonly next: number } {
    const next = this.#sequence;
    if (position === null) return { frames: [this.#snapshotFrame()], next };
    const missing = next - position;
    if (missing > this.#history.length)
      return { frames: [this.#gap(), this.#snapshotFrame()], next };
    return { frames: missing === 0 ? [] : this.#history.slice(-missing), next };
  }

  #snapshotFrame(): Frame {
    if (this.#snapshot === null) {
      const entries = Object.entries(this.#deps.tables);
      const tables = Object.fromEntries(entries.map(([name, table]) => [name, table.snapshot()]));
      this.#snapshot = this.#frame('snapshot', tables);
      this.#snapshotLength = Math.max(historyLengthMin, this.#snapshot.data.length);
    }
    return this.#snapshot;
  }

  /** Returns the frame that signals missed updates. A snapshot always follows it. */
  #gap(): Frame {
    this.#deps.counts.gaps += 1;
    return { event: 'gap', id: '', data: '{}' };
  }

  #frame(event: string, tables: LiveListEvent['tables']): Frame {
    const at = isoTime(this.#deps.clock.wallNow());
    const id = `${this.#deps.boot}-${this.#sequence}`;
    return { event, id, data: JSON.stringify({ at, tables } satisfies LiveListEvent) };
  }

  /** Returns the sequence number of a frame ID, or null if the stream cannot resume from it. */
  #positionOf(lastId: string | undefined): number | null {
    const [boot, digits] = /^([0-9a-f]+)-(\d{1,15})$/.exec(lastId ?? '')?.slice(1) ?? [];
    const sequence = Number(digits);
    const isKnown = boot === this.#deps.boot && sequence <= this.#sequence;
    return isKnown && this.#sequence - sequence <= this.#history.length ? sequence : null;
  }
}

function tooManyFollowers(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many clients are streaming this list', {
    details: `the limit is ${taskLimits.liveFollowersMax} clients`,
    suggestion: 'try again later, or poll the list under /api/v1',
  });
}
