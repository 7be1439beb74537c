/** The Events page. */
import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { EventView } from '../../../src/client/client.ts';
import {
  type FoldedEvent,
  foldedEvents,
} from '../../../src/cluster/events/model/notable-events.ts';
import { type ApiError, request } from '../../api/api.ts';
import { followStream } from '../../api/follow-stream.ts';
import { Empty, ErrorMessage, Loading } from '../../components/feedback.tsx';
import { State, shownState } from '../../components/state.tsx';
import { count, dateAndTime, sanitise, timestamp } from '../../model/format.ts';

/** Number of events retained per kind. */
const perKindMax = 200;
/** A job array can cause thousands of events per second, so the list is updated only at this interval. */
const renderMs = 500;
const kinds = ['', 'node', 'task', 'alert', 'cluster'] as const;
type Kind = (typeof kinds)[number];
const labels: Readonly<Record<Kind, string>> = {
  '': 'All',
  node: 'Nodes',
  task: 'Tasks',
  alert: 'Alerts',
  cluster: 'Cluster',
};

/** A live list of cluster events, newest first. */
export function Events() {
  const kind = useSignal<Kind>('');
  const { events, error } = useEvents(kind.value);
  return (
    <main>
      <div class="title">
        <h1>Events</h1>
        <a class="button" href="/requests">
          Find a request
        </a>
      </div>
      <div class="list-bar">
        <nav class="segmented" aria-label="Event type">
          {kinds.map((each) => (
            <button
              key={each}
              type="button"
              aria-pressed={kind.value === each}
              onClick={() => {
                kind.value = each;
              }}
            >
              {labels[each]}
            </button>
          ))}
        </nav>
      </div>
      <ErrorMessage error={error.value} />
      {events.value === null && error.value === null ? <Loading /> : null}
      {events.value?.length === 0 ? <Empty title="No events since the controller started" /> : null}
      <ol class="plain events">
        {foldedEvents(events.value ?? []).map(({ event, times }) => (
          <EventLine key={event.id} event={event} times={times} />
        ))}
      </ol>
    </main>
  );
}

function EventLine({ event, times }: FoldedEvent<EventView>) {
  const { at, task_id: taskId, task_name: taskName, node, is_replica: isReplica } = event;
  const [kind = '', ...what] = event.type.split('.');
  return (
    <li>
      <time dateTime={at} title={dateAndTime(at)}>
        {timestamp(at, Date.now())}
      </time>{' '}
      <State state={shownState(what.join('.'), isReplica)} />{' '}
      <span>
        {taskId === null && `${sanitise(kind)} `}
        {taskId !== null && (
          <>
            <a href={`/tasks/${taskId}`}>
              <span class="kind">{isReplica ? 'replica' : 'task'}</span>{' '}
              {sanitise(taskName ?? taskId.slice(0, 8))}
            </a>{' '}
          </>
        )}
        {times > 1 && `${count(times)} times`}
        {times === 1 && node !== null && (
          <>
            {kind === 'node' ? '' : 'on '}
            <a href={`/nodes/${event.node_id ?? ''}`}>{sanitise(node)}</a>
          </>
        )}
        {event.cause !== null && <span class="muted"> · {sanitise(event.cause)}</span>}
      </span>
    </li>
  );
}

/** Fetches each kind separately, so that frequent task events do not crowd out node events. */
async function fetchRecent(kind: Kind, signal: AbortSignal): Promise<readonly EventView[]> {
  const selected = kind === '' ? kinds.filter((each) => each !== '') : [kind];
  const requests = selected.map((each) =>
    request('GET /events', { kind: each, limit: perKindMax }, { signal }),
  );
  const loaded = (await Promise.all(requests)).flat();
  return loaded.toSorted((a, b) => sequenceOf(b) - sequenceOf(a));
}

/** Returns the increasing sequence number at the end of an event ID. */
function sequenceOf({ id }: EventView): number {
  return Number(id.slice(id.lastIndexOf('-') + 1));
}

/** Keeps the newest `perKindMax` events of each kind. */
function limitPerKind(events: readonly EventView[]): readonly EventView[] {
  const counts = new Map<string, number>();
  return events.filter(({ type }) => {
    const [kind = ''] = type.split('.');
    const seen = counts.get(kind) ?? 0;
    counts.set(kind, seen + 1);
    return seen < perKindMax;
  });
}

/** Loads recent events, newest first, and prepends new ones as they arrive. */
function useEvents(kind: Kind) {
  const events = useSignal<readonly EventView[] | null>(null);
  const error = useSignal<ApiError | null>(null);
  useEffect(() => {
    events.value = null;
    error.value = null;
    const ofKind = kind === '' ? {} : { kind };
    let since: string | undefined;
    const showError = (cause: ApiError | null) => {
      error.value = cause;
    };
    let arrived: EventView[] = [];
    const timer = window.setInterval(() => {
      if (arrived.length === 0) return;
      // Events that occurred during the initial load may already be in the list.
      const known = new Set(events.value?.map(({ id }) => id));
      const added = arrived.filter(({ id }) => !known.has(id)).reverse();
      arrived = [];
      events.value = limitPerKind([...added, ...(events.value ?? [])]);
    }, renderMs);
    const unsubscribe = followStream({
      url: async (abort) => {
        if (events.value === null) {
          const [last] = await request('GET /events', { ...ofKind, limit: 1 }, { signal: abort });
          since = last?.id;
          events.value = await fetchRecent(kind, abort);
        }
        const resumeFrom = since === undefined ? {} : { since };
        return `/stream/events?${new URLSearchParams({ ...ofKind, ...resumeFrom })}`;
      },
      probe: '/stream/events?limit=0',
      listen: (source) => {
        source.addEventListener('open', () => showError(null));
        source.addEventListener('event', ({ data }) => {
          // Event payloads follow the API schema.
          const event = JSON.parse(String(data)) as EventView;
          since = event.id;
          arrived.push(event);
        });
      },
      onInterrupted: showError,
      onFailed: showError,
    });
    return () => {
      window.clearInterval(timer);
      unsubscribe();
    };
  }, [kind]);
  return { events, error };
}
