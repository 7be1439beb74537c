import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { Notifier } from '../../lib/notifier.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { KnownCaller } from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import { countDefault, type EventView, type events as endpoints } from './api.ts';
import {
  type ClusterEvent,
  type EventKind,
  EventLog,
  eventKinds,
  type NumberedEvent,
} from './model/event-log.ts';

/** Whoever follows the events. */
export interface EventFollower {
  /** Called once, when nothing stands in the way any more. */
  begun(): void;
  /** Resolves when there is room for the next. */
  emit(followed: Followed): Promise<void>;
}

/** How often something happened. */
export interface EventCount extends Pick<ClusterEvent, 'kind' | 'what'> {
  count: number;
}

/** Events handed out at once; whoever follows asks again when these are taken. */
const batchMax = 100;

/** What a follower is told: an event, or that some before the next ones are gone. */
export type Followed =
  | { readonly type: 'event'; readonly event: NumberedEvent }
  | { readonly type: 'gap' };

/** What happens in the cluster, for those who watch: soft state, kept in bounds. */
export class Events {
  readonly #log = new EventLog({
    node: limits.nodeEventsMax,
    task: limits.taskEventsMax,
    alert: limits.alertEventsMax,
    cluster: limits.clusterEventsMax,
  });
  readonly #changes = new Notifier();
  readonly #counts = new Map<string, EventCount>();
  /** Tells the events of this start of the controller from those of others. */
  readonly boot: string;
  #followers = 0;

  constructor(boot: string) {
    this.boot = boot;
  }

  /** Number of the newest event. */
  get last(): number {
    return this.#log.last;
  }

  record(events: readonly ClusterEvent[]): void {
    if (events.length === 0) return;
    for (const event of events) {
      this.#log.add(event);
      this.#count(event);
    }
    if (this.#followers > 0) this.#changes.notify();
  }

  /** How often each thing happened since the start of the controller. */
  get counts(): readonly Readonly<EventCount>[] {
    return [...this.#counts.values()];
  }

  #count({ kind, what }: ClusterEvent): void {
    const key = `${kind}.${what}`;
    const known = this.#counts.get(key);
    if (known === undefined) this.#counts.set(key, { kind, what, count: 1 });
    else known.count += 1;
  }

  /** The newest events, oldest first. */
  newest(kinds: readonly EventKind[], countMax: number): readonly NumberedEvent[] {
    return this.#log.newest(kinds, countMax);
  }

  /**
   * Emits what happens after the event of that number, until the signal aborts. A slow follower loses
   * what leaves the bounds meanwhile, and is told. Rejects with RESOURCE_EXHAUSTED, and as `emit` does.
   */
  async follow(
    after: number,
    kinds: readonly EventKind[],
    { begun, emit }: EventFollower,
    signal: AbortSignal,
  ): Promise<void> {
    if (this.#followers >= limits.eventFollowersMax) throw tooManyFollowers();
    this.#followers += 1;
    begun();
    // All are woken, and this one finds that it is over: a race with the signal for each event would
    // leave something behind for as long as the stream lasts.
    signal.addEventListener('abort', () => this.#changes.notify(), { once: true });
    try {
      for (let position = after; !signal.aborted; ) {
        // Never rejects.
        const next = this.#changes.next();
        const { events, isGap } = this.#log.after(position, kinds, batchMax);
        if (isGap) await emit({ type: 'gap' });
        for (const event of events) await emit({ type: 'event', event });
        position = events.at(-1)?.sequence ?? this.#log.last;
        if (events.length < batchMax && position >= this.#log.last) {
          await next;
        }
      }
    } finally {
      this.#followers -= 1;
    }
  }
}

function tooManyFollowers(): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many clients follow the events', {
    details: `at most ${limits.eventFollowersMax} at once`,
    suggestion: 'try again later, or ask for /api/v1/events',
  });
}

/** What a follower is sent: an event, or that some before the next ones are gone. */
export type FollowedView =
  | { readonly type: 'event'; readonly event: EventView }
  | { readonly type: 'gap' };

/** What happens in the cluster. */
export class EventOperations {
  readonly #events: Events;
  readonly #places = new CallerQuota(limits.eventFollowersMax);

  constructor(events: Events) {
    this.#events = events;
  }

  readonly endpoints: Operations<typeof endpoints, unknown> = {
    /** The newest, oldest first. */
    list: ({ limit = countDefault, kind }) =>
      this.#events.newest(kindsOf(kind), limit).map((event) => this.#view(event)),
  };

  /**
   * Emits what happens until the signal aborts.
   * @param lastId of the last event that the caller has; undefined: only what happens from now on
   */
  async follow(
    caller: KnownCaller,
    {
      lastId,
      kind,
    }: { readonly lastId?: string | undefined; readonly kind?: EventKind | undefined },
    { begun, emit }: { begun(): void; emit(followed: FollowedView): Promise<void> },
    signal: AbortSignal,
  ): Promise<void> {
    const [boot, sequence] = /^([0-9a-f]+)-(\d{1,15})$/.exec(lastId ?? '')?.slice(1) ?? [];
    const isOurs = boot === this.#events.boot;
    const from = lastId === undefined ? this.#events.last : isOurs ? Number(sequence) : 0;
    let isCut = lastId !== undefined && !isOurs;
    const send = async (followed: Followed) => {
      // What happened before this controller started, nobody knows any more.
      if (isCut && followed.type !== 'gap') await emit({ type: 'gap' });
      isCut = false;
      if (followed.type === 'gap') await emit(followed);
      else await emit({ type: 'event', event: this.#view(followed.event) });
    };
    await this.#places.during(caller, () =>
      this.#events.follow(from, kindsOf(kind), { begun, emit: send }, signal),
    );
  }

  #view(event: NumberedEvent): EventView {
    const { sequence, kind, what, node, nodeId, taskId, taskName = null, cause, at } = event;
    return {
      id: `${this.#events.boot}-${sequence}`,
      at: isoTime(at),
      type: `${kind}.${what}`,
      node,
      node_id: nodeId,
      task_id: taskId,
      task_name: taskName,
      cause,
    };
  }
}

function kindsOf(kind?: EventKind): readonly EventKind[] {
  return kind === undefined ? eventKinds : [kind];
}
