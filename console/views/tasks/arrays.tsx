/** Job arrays with their progress, on their own page and above the task list. */

import { useSignal } from '@preact/signals';
import { CircleX } from 'lucide-preact';
import type { JobArrayView } from '../../../src/client/client.ts';
import { commandText } from '../../../src/lib/command-text.ts';
import { request } from '../../api/api.ts';
import { mayManage, maySubmit } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { useAction } from '../../api/use-action.ts';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { State } from '../../components/state.tsx';
import { count, duration, ownerName, plural, sanitise } from '../../model/format.ts';
import { SectionTabs } from '../navigation.tsx';

/** Number of recent job arrays to load. */
const newestMax = 50;
/** Number of job arrays shown until the list is expanded, which leaves space for the task table. */
const shownMax = 3;

/** The page that lists the most recent job arrays. */
export function JobArrays() {
  return (
    <main>
      <div class="title">
        <h1>Job arrays</h1>
        {maySubmit() && (
          <a class="button primary" href="/tasks/new">
            Submit job array
          </a>
        )}
      </div>
      <SectionTabs />
      <ArrayList only={undefined} includesArray={() => true} isPage />
    </main>
  );
}

/** One row per job array: the most recent arrays, or only the one that the task filter names. */
export function ArrayList({
  only,
  includesArray,
  isPage = false,
}: {
  /** The list has a page to itself, so it is expanded and has an empty state. */
  readonly isPage?: boolean;
  readonly only: string | undefined;
  readonly includesArray: (array: JobArrayView) => boolean;
}) {
  const {
    data,
    error: loadError,
    refresh,
  } = useLive(`arrays ${only}`, async (abort) =>
    only === undefined
      ? (await request('GET /arrays', { page_size: newestMax }, { signal: abort })).items
      : [await request('GET /arrays/:id', { id: only }, { signal: abort })],
  );
  const { error, run } = useAction();
  const isExpanded = useSignal(isPage);
  // Sort unfinished arrays first.
  const arrays = (data.value ?? [])
    .filter(includesArray)
    .toSorted((a, b) => Number(a.ended_at !== null) - Number(b.ended_at !== null));
  if (isPage && data.value === null) return <LoadingOrError error={loadError.value} />;
  if (arrays.length === 0) {
    return isPage ? (
      <Empty title="No job arrays yet">
        <p>A job array runs one command for each index or item of a list.</p>
        <p>To start one, fill in “Values for {'{}'}” or “Number of tasks” in the task form.</p>
      </Empty>
    ) : null;
  }
  const hidden = isExpanded.value ? 0 : Math.max(0, arrays.length - shownMax);
  const act = (endpoint: 'cancel' | 'retry', id: string) =>
    run(() => request(`POST /arrays/:id/${endpoint}`, { id })).then(refresh);
  return (
    <section class="rows arrays" aria-label="Job arrays">
      <ErrorMessage error={error} />
      <ul>
        {arrays.slice(0, arrays.length - hidden).map((array) => (
          <ArrayLine key={array.id} array={array} act={act} />
        ))}
      </ul>
      {hidden === 0 ? null : (
        <button
          type="button"
          class="small"
          onClick={() => {
            isExpanded.value = true;
          }}
        >
          {plural(hidden, 'more job array')}
        </button>
      )}
    </section>
  );
}

function ArrayLine({
  array,
  act,
}: {
  readonly array: JobArrayView;
  readonly act: (endpoint: 'cancel' | 'retry', id: string) => Promise<void>;
}) {
  const { id, name, command, state, failed, remaining_ms: remainingMs } = array;
  const [endpoint, label] =
    array.ended_at === null
      ? (['cancel', 'Cancel'] as const)
      : (['retry', array.is_multi_node ? 'Retry' : 'Retry unfinished'] as const);
  return (
    <li>
      <a href={arrayHref(id)} title={commandText(command)}>
        {sanitise(name ?? (commandText(command) || id))}{' '}
        <span class="muted">{array.is_multi_node ? id : `array ${id}`}</span>
      </a>
      <span>
        {array.is_multi_node ? (
          `multi-node job, ${plural(array.count, 'rank')}`
        ) : (
          <ArrayProgress array={array} />
        )}
        {failed === 0 ? null : (
          <span class="danger">
            {' '}
            <CircleX aria-hidden="true" /> {count(failed)} failed
          </span>
        )}{' '}
        <span class="muted">({sanitise(ownerName(array.owner))})</span>
      </span>
      <span>
        {remainingMs === null ? (
          <State state={state} />
        ) : (
          <span class="muted">{duration(remainingMs)} left</span>
        )}
      </span>
      {state === 'completed' || !mayManage(array) ? null : (
        <button type="button" class="small" onClick={() => void act(endpoint, id)}>
          {label}
        </button>
      )}
    </li>
  );
}

/** Returns the URL of a job array's page. */
export function arrayHref(id: string): string {
  return `/arrays/${id}`;
}

/** A job array's progress bar. */
export function ArrayProgress({ array: { done, count: all } }: { readonly array: JobArrayView }) {
  return (
    <>
      <progress value={done} max={all} aria-label="Progress" /> {count(done)} of {count(all)} done
    </>
  );
}
