import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { EventView } from '../../src/client/client.ts';
import { foldedEvents } from '../../src/observability/events/model/notable-events.ts';
import { type ApiError, request } from '../api/api.ts';
import { followStream } from '../api/follow-stream.ts';
import { Empty, Loading, Problem } from '../parts/notice.tsx';
import { State } from '../parts/state.tsx';
import { count, moment, visible } from '../pure/format.ts';

/** Of each kind. */
const keptMax = 200;
const kinds = ['', 'node', 'task', 'alert', 'cluster'] as const;
type Kind = (typeof kinds)[number];
const labels: Readonly<Record<Kind, string>> = {
  '': 'All',
  node: 'Nodes',
  task: 'Tasks',
  alert: 'Alerts',
  cluster: 'Cluster',
};

/** What happens in the cluster, the newest first. */
export function Events() {
  const kind = useSignal<Kind>('');
  const { events, error } = useEvents(kind.value);
  return (
    <main>
      <div class="title">
        <h1>Events</h1>
        <nav class="quick" aria-label="Events about">
          {kinds.map((one) => (
            <button
              key={one}
              type="button"
              aria-pressed={kind.value === one}
              onClick={() => {
                kind.value = one;
              }}
            >
              {labels[one]}
            </button>
          ))}
        </nav>
      </div>
      <Problem error={error.value} />
      {events.value === null && error.value === null ? <Loading /> : null}
      {events.value?.length === 0 ? (
        <Empty title="Nothing has happened since the controller started" />
      ) : null}
      <ol class="events">
        {foldedEvents(events.value ?? []).map(({ event, times }) => (
          <li key={event.id}>
            <time dateTime={event.at} title={new Date(event.at).toLocaleString()}>
              {moment(event.at, Date.now())}
            </time>{' '}
            <b>
              {event.task_id === null ? visible(event.type.split('.')[0] ?? '') : null}{' '}
              <State state={event.type.split('.').slice(1).join('.')} />
            </b>{' '}
            {event.task_id === null ? null : (
              <a href={`/tasks/${event.task_id}`}>
                task {visible(event.task_name ?? event.task_id.slice(0, 8))}
              </a>
            )}{' '}
            {times === 1 ? null : <span class="muted">{count(times)} times</span>}
            {times === 1 && event.task_id !== null && event.node !== null ? 'on ' : null}
            {event.node === null || times > 1 ? null : (
              <a href={`/nodes/${event.node_id ?? ''}`}>{visible(event.node)}</a>
            )}{' '}
            <span class="muted">{event.cause === null ? '' : visible(event.cause)}</span>
          </li>
        ))}
      </ol>
    </main>
  );
}

/** Of each kind on its own: many tasks do not push out what happened to machines. */
async function newest(kind: Kind, signal: AbortSignal): Promise<readonly EventView[]> {
  const wanted = kind === '' ? kinds.filter((one) => one !== '') : [kind];
  const asked = wanted.map((one) =>
    request('GET /events', { kind: one, limit: keptMax }, { signal }),
  );
  const found = (await Promise.all(asked)).flat();
  return found.toSorted((a, b) => numberOf(b) - numberOf(a));
}

/** Ids end with a number that grows. */
function numberOf({ id }: EventView): number {
  return Number(id.slice(id.lastIndexOf('-') + 1));
}

/** The newest of each kind. */
function bounded(events: readonly EventView[]): readonly EventView[] {
  const counts = new Map<string, number>();
  return events.filter(({ type }) => {
    const [kind = ''] = type.split('.');
    const before = counts.get(kind) ?? 0;
    counts.set(kind, before + 1);
    return before < keptMax;
  });
}

/** The newest events first; what happens next is added at the front. */
function useEvents(kind: Kind) {
  const events = useSignal<readonly EventView[] | null>(null);
  const error = useSignal<ApiError | null>(null);
  useEffect(() => {
    events.value = null;
    error.value = null;
    const ofKind = kind === '' ? {} : { kind };
    let since: string | undefined;
    const showError = (problem: ApiError | null) => {
      error.value = problem;
    };
    return followStream({
      address: async (abort) => {
        if (events.value === null) {
          const [last] = await request('GET /events', { ...ofKind, limit: 1 }, { signal: abort });
          since = last?.id;
          events.value = await newest(kind, abort);
        }
        const behind = since === undefined ? {} : { since };
        return `/stream/events?${new URLSearchParams({ ...ofKind, ...behind })}`;
      },
      probe: '/stream/events?limit=0',
      listen: (source) => {
        source.addEventListener('open', () => showError(null));
        source.addEventListener('event', ({ data }) => {
          // The server's events follow its schema.
          const event = JSON.parse(String(data)) as EventView;
          since = event.id;
          // What happened while they were read is there already.
          if (events.value?.some(({ id }) => id === event.id)) return;
          events.value = bounded([event, ...(events.value ?? [])]);
        });
      },
      lost: showError,
      failed: showError,
    });
  }, [kind]);
  return { events, error };
}
