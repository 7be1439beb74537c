/** The controller's in-memory event history, event streaming and the event endpoints. */

import { MusterError } from '../../lib/errors.ts';
import { Notifier } from '../../lib/notifier.ts';
import { isoTime } from '../../lib/wall-time.ts';
import type { Call } from '../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../platform/http/api/caller.ts';
import type { Operations } from '../../platform/http/api/endpoint.ts';
import { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import type { Authoriser } from '../access/controller.ts';
import { countDefault, type EventView, type events as endpoints } from './api.ts';
import { eventLimits } from './limits.ts';
import {
  type ClusterEvent,
  type EventKind,
  EventLog,
  eventKinds,
  type NumberedEvent,
} from './model/event-log.ts';

/** A subscriber to the event stream. */
export interface EventFollower {
  /** Called once, when the subscription has been accepted. */
  onAccepted(): void;
  /** Resolves when the subscriber is ready for the next item (backpressure). */
  emit(followed: Followed): Promise<void>;
}

/** The number of events of one type. */
export interface EventCount extends Pick<ClusterEvent, 'kind' | 'what'> {
  count: number;
}

/** Maximum number of events read from the log at once for one subscriber. */
const batchMax = 100;

/** The events in the rules of deploy/alerts.yml. Prometheus sees an increase only after an earlier sample. */
const alertedEvents = [
  { kind: 'task', what: 'failed' },
  { kind: 'task', what: 'timeout' },
  { kind: 'cluster', what: 'copy_found' },
] as const;

/** A stream item: an event, or a gap marker that indicates dropped events. */
export type Followed =
  { readonly type: 'event'; readonly event: NumberedEvent } | { readonly type: 'gap' };

/**
 * Records cluster events in bounded memory and streams them to subscribers. Events are not
 * persisted.
 */
export class Events {
  readonly #log = new EventLog({
    node: eventLimits.nodeEventsMax,
    task: eventLimits.taskEventsMax,
    alert: eventLimits.alertEventsMax,
    cluster: eventLimits.clusterEventsMax,
  });
  readonly #changes = new Notifier();
  readonly #counts = new Map<string, EventCount>(
    alertedEvents.map((event) => [`${event.kind}.${event.what}`, { ...event, count: 0 }]),
  );
  /**
   * Identifies this run of the controller, to distinguish its event ids from those of earlier runs.
   */
  readonly boot: string;
  #followers = 0;

  constructor(boot: string) {
    this.boot = boot;
  }

  /** The sequence number of the newest event. */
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

  /** The number of events of each type since the controller started. */
  get counts(): readonly Readonly<EventCount>[] {
    return [...this.#counts.values()];
  }

  #count({ kind, what }: ClusterEvent): void {
    const key = `${kind}.${what}`;
    const known = this.#counts.get(key);
    if (known === undefined) this.#counts.set(key, { kind, what, count: 1 });
    else known.count += 1;
  }

  /** Returns the events that a request caused, oldest first. */
  ofRequest(requestId: string): readonly NumberedEvent[] {
    return this.#log.ofRequest(requestId);
  }

  /** Returns the most recent events, oldest first. */
  newest(kinds: readonly EventKind[], countMax: number): readonly NumberedEvent[] {
    return this.#log.newest(kinds, countMax);
  }

  /**
   * Emits the events after sequence number `after` until the signal aborts. A slow subscriber
   * receives a gap marker for events that were evicted before it read them. Rejects with
   * RESOURCE_EXHAUSTED or with the error from `emit`.
   */
  async follow(
    after: number,
    kinds: readonly EventKind[],
    { onAccepted, emit }: EventFollower,
    signal: AbortSignal,
  ): Promise<void> {
    if (this.#followers >= eventLimits.eventSubscribersMax) throw tooManyFollowers();
    this.#followers += 1;
    onAccepted();
    // On abort, wake all subscribers so that this one exits its loop. The alternative, a
    // `Promise.race` with the signal for each event, would leak memory for as long as the stream
    // lasts.
    signal.addEventListener('abort', () => this.#changes.notify(), { once: true });
    try {
      for (let position = after; !signal.aborted;) {
        // This promise never rejects, so it is safe to leave it unawaited.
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
  return new MusterError('RESOURCE_EXHAUSTED', 'too many open event streams', {
    details: `the limit is ${eventLimits.eventSubscribersMax} streams`,
    suggestion: 'try again later, or poll /api/v1/events',
  });
}

/** A stream item as sent to clients: an event, or a gap marker that indicates dropped events. */
export type FollowedView =
  { readonly type: 'event'; readonly event: EventView } | { readonly type: 'gap' };

/** The event endpoints. */
export class EventOperations {
  readonly #events: Events;
  readonly #mayRead: Authoriser['mayRead'];
  readonly #quota = new CallerQuota(eventLimits.eventSubscribersMax);

  constructor(events: Events, mayRead: Authoriser['mayRead']) {
    this.#events = events;
    this.#mayRead = mayRead;
  }

  readonly endpoints: Operations<typeof endpoints, Call> = {
    /** Returns the most recent events, oldest first. */
    list: ({ limit = countDefault, kind }, { caller }) =>
      this.#events.newest(kindsOf(kind), limit).map((event) => this.#view(caller, event)),
  };

  /**
   * Streams events until the signal aborts.
   * @param lastId The id of the last event that the client received. If undefined, only new events
   *   are sent. `onAccepted` receives the id after which the stream starts.
   */
  async follow(
    caller: AuthenticatedCaller,
    {
      lastId,
      kind,
    }: { readonly lastId?: string | undefined; readonly kind?: EventKind | undefined },
    {
      onAccepted,
      emit,
    }: { onAccepted(position: string): void; emit(followed: FollowedView): Promise<void> },
    signal: AbortSignal,
  ): Promise<void> {
    const [boot, sequence] = /^([0-9a-f]+)-(\d{1,15})$/.exec(lastId ?? '')?.slice(1) ?? [];
    const isCurrentBoot = boot === this.#events.boot;
    const from = lastId === undefined ? this.#events.last : isCurrentBoot ? Number(sequence) : 0;
    let needsGapMarker = lastId !== undefined && !isCurrentBoot;
    const send = async (followed: Followed) => {
      // Events from before the controller restarted are lost, so report a gap.
      if (needsGapMarker && followed.type !== 'gap') await emit({ type: 'gap' });
      needsGapMarker = false;
      if (followed.type === 'gap') await emit(followed);
      else await emit({ type: 'event', event: this.#view(caller, followed.event) });
    };
    const follower = { onAccepted: () => onAccepted(`${this.#events.boot}-${from}`), emit: send };
    await this.#quota.withSlot(caller, () =>
      this.#events.follow(from, kindsOf(kind), follower, signal),
    );
  }

  #view(caller: AuthenticatedCaller, event: NumberedEvent): EventView {
    const { sequence, kind, what, node, nodeId, taskId, taskName = null, cause, at, work } = event;
    const isPrivate = work !== undefined && !this.#mayRead(caller, work);
    return {
      id: `${this.#events.boot}-${sequence}`,
      at: isoTime(at),
      type: `${kind}.${what}`,
      node,
      node_id: nodeId,
      task_id: taskId,
      task_name: isPrivate ? work.publicName : taskName,
      ...(event.isReplica && { is_replica: true }),
      cause: isPrivate ? null : cause,
      request_id: event.requestId ?? null,
    };
  }
}

function kindsOf(kind?: EventKind): readonly EventKind[] {
  return kind === undefined ? eventKinds : [kind];
}
