import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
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

/** One list of a feed: the table that its followers know, and how it is read anew. */
export interface FeedTable {
  snapshot(): TableSnapshot;
  /** Null: nothing has changed. */
  refresh(): Promise<TableUpdate | null> | TableUpdate | null;
}

/** What happens on feeds; several may count together. */
export interface LiveCounts {
  /** Who follows now. */
  readers: number;
  /** Times that one was told of a gap. */
  gaps: number;
}

export interface LiveFeedDeps {
  readonly clock: Clock;
  /** Tells the frames of this start of the controller from those of others. */
  readonly boot: string;
  /** Name of the event with what has changed. */
  readonly updateEvent: string;
  /** By the name under which they travel. */
  readonly tables: Readonly<Record<string, FeedTable>>;
  readonly counts: LiveCounts;
}

/** How often what is followed is read anew. */
const intervalMs = 1000;
/** So much of the past stays at least, also where a snapshot is smaller. */
const pastLengthMin = 64 << 10;

/** A table whose rows come from a function. */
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
 * Lists that are followed by many: read once a second while somebody follows, and encoded once for all.
 * The past is kept while it is shorter than a snapshot. Who is further behind, because it was away or
 * reads slowly, is sent a `gap` and a new snapshot: nobody's frames pile up here.
 */
export class LiveFeed {
  readonly #deps: LiveFeedDeps;
  readonly #wakers = new Set<() => void>();
  /** Updates, the newest last, whose numbers end with `#sequence`. */
  #past: Frame[] = [];
  #pastLength = 0;
  #sequence = 0;
  /** Of the state that `#sequence` stands for; null: nobody has asked. */
  #snapshot: Frame | null = null;
  #snapshotLength = pastLengthMin;
  #refreshing: Promise<void> | null = null;
  #stopTimer: (() => void) | null = null;

  constructor(deps: LiveFeedDeps) {
    this.#deps = deps;
  }

  /** How many follow. */
  get followers(): number {
    return this.#wakers.size;
  }

  /**
   * Emits the lists, then what changes in them, until the signal aborts.
   * @param lastId id of the last frame that the caller has; undefined: none
   * Rejects with RESOURCE_EXHAUSTED, and as `emit` and the reading of the lists do.
   */
  async follow(
    lastId: string | undefined,
    { begun, emit }: FrameFollower,
    signal: AbortSignal,
  ): Promise<void> {
    if (this.#wakers.size >= limits.liveFollowersMax) throw tooManyFollowers();
    let change = Promise.withResolvers<void>();
    const wake = () => change.resolve();
    this.#wakers.add(wake);
    this.#deps.counts.readers += 1;
    signal.addEventListener('abort', wake, { once: true });
    try {
      await this.#begin();
      begun();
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
      if (this.#wakers.size === 0) this.#rest();
    }
  }

  /** The first follower after a pause wakes the feed. */
  async #begin(): Promise<void> {
    if (this.#stopTimer === null) await this.#refresh();
    if (this.#stopTimer === null && this.#wakers.size > 0) this.#refreshLater();
  }

  #rest(): void {
    this.#stopTimer?.();
    this.#stopTimer = null;
  }

  #refreshLater(): void {
    this.#stopTimer = this.#deps.clock.after(intervalMs, () => {
      this.#refreshLater();
      // What cannot be read now may be readable in a second.
      void this.#refresh().catch(() => {});
    });
  }

  /** One at a time. */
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
    this.#keep(this.#frame(this.#deps.updateEvent, updates));
    for (const wake of this.#wakers) wake();
  }

  #keep(frame: Frame): void {
    this.#past.push(frame);
    this.#pastLength += frame.data.length;
    while (this.#pastLength > this.#snapshotLength) {
      const oldest = this.#past.shift();
      if (oldest === undefined) break;
      this.#pastLength -= oldest.data.length;
    }
  }

  /** What follows on that frame; null: all there is. */
  #after(position: number | null): { readonly frames: readonly Frame[]; readonly next: number } {
    const next = this.#sequence;
    if (position === null) return { frames: [this.#whole()], next };
    const missing = next - position;
    if (missing > this.#past.length) return { frames: [this.#gap(), this.#whole()], next };
    return { frames: missing === 0 ? [] : this.#past.slice(-missing), next };
  }

  #whole(): Frame {
    if (this.#snapshot === null) {
      const entries = Object.entries(this.#deps.tables);
      const tables = Object.fromEntries(entries.map(([name, table]) => [name, table.snapshot()]));
      this.#snapshot = this.#frame('snapshot', tables);
      this.#snapshotLength = Math.max(pastLengthMin, this.#snapshot.data.length);
    }
    return this.#snapshot;
  }

  /** What changed since the caller was here is not known one by one: a snapshot follows. */
  #gap(): Frame {
    this.#deps.counts.gaps += 1;
    return { event: 'gap', id: '', data: '{}' };
  }

  #frame(event: string, tables: LiveListEvent['tables']): Frame {
    const at = isoTime(this.#deps.clock.wallNow());
    const id = `${this.#deps.boot}-${this.#sequence}`;
    return { event, id, data: JSON.stringify({ at, tables } satisfies LiveListEvent) };
  }

  /** Number of that frame, if what follows on it is still here; null: it is not. */
  #positionOf(lastId: string | undefined): number | null {
    const [boot, digits] = /^([0-9a-f]+)-(\d{1,15})$/.exec(lastId ?? '')?.slice(1) ?? [];
    const sequence = Number(digits);
    const isKnown = boot === this.#deps.boot && sequence <= this.#sequence;
    return isKnown && this.#sequence - sequence <= this.#past.length ? sequence : null;
  }
}

function tooManyFollowers(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many clients follow this list', {
    details: `at most ${limits.liveFollowersMax} at once`,
    suggestion: 'try again later, or read the list itself under /api/v1',
  });
}
