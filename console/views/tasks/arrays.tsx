/** Job arrays with their progress and results, on their own page and above the task list. */

import { useSignal } from '@preact/signals';
import { CircleX, Download } from 'lucide-preact';
import { useEffect } from 'preact/hooks';
import type { JobArrayResultView, JobArrayView } from '../../../src/client/client.ts';
import { commandText } from '../../../src/lib/command-text.ts';
import { request } from '../../api/api.ts';
import { decodeBase64 } from '../../api/follow-stream.ts';
import { mayManage } from '../../api/identity.ts';
import { useLive } from '../../api/live.ts';
import { search } from '../../api/location.ts';
import { withProof } from '../../api/session-proof.ts';
import { useAction } from '../../api/use-action.ts';
import { Empty, ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { State } from '../../components/state.tsx';
import { Summary } from '../../components/summary.tsx';
import {
  count,
  duration,
  escapeInvisible,
  ownerName,
  plural,
  sanitise,
} from '../../model/format.ts';
import { SectionTabs } from '../navigation.tsx';
import { FileList } from './task-files.tsx';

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
        <p>
          To start one, <a href="/tasks/new">submit a task</a> and set “Number of tasks”.
        </p>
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
      {only === undefined
        ? null
        : arrays.map(({ id, done, failed, cancelled, is_multi_node: isMultiNode }) => (
            <ArrayResults
              key={id}
              id={id}
              ended={done + failed + cancelled}
              prefix={isMultiNode ? 'Rank ' : '#'}
            />
          ))}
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

/** Returns the URL of a job array's task list. */
export function arrayHref(id: string): string {
  return `/tasks${search({ q: `array:${id}`, page: null })}`;
}

/** A job array's progress bar. */
export function ArrayProgress({ array: { done, count: all } }: { readonly array: JobArrayView }) {
  return (
    <>
      <progress value={done} max={all} aria-label="Progress" /> {count(done)} of {count(all)} done
    </>
  );
}

/** The output and files of a job array's tasks, in completion order. */
function ArrayResults({
  id,
  ended,
  prefix,
}: {
  readonly id: string;
  readonly ended: number;
  readonly prefix: string;
}) {
  const isOpen = useSignal(false);
  const results = useSignal<readonly JobArrayResultView[]>([]);
  const { error, isBusy, run } = useAction();
  const loadMore = () =>
    run(async () => {
      const last = results.value.at(-1);
      const after = last === undefined ? {} : { after: last.rank };
      const { results: next } = await request('GET /arrays/:id/results', { id, ...after });
      results.value = [...results.value, ...next];
    });
  useEffect(() => {
    if (isOpen.value && results.value.length === 0) void loadMore();
  }, [isOpen.value]);
  if (ended === 0) return null;
  return (
    <details
      class="box"
      onToggle={({ currentTarget }) => {
        isOpen.value = currentTarget.open;
      }}
    >
      <Summary>Results</Summary>
      <p>
        <a download="" href={withProof(`/api/v1/arrays/${id}/archive`)}>
          <Download aria-hidden="true" /> Download all
        </a>
      </p>
      <ErrorMessage error={error} />
      <ol class="plain">
        {results.value.map(({ rank, task, stdout, stderr }) => (
          <li key={rank}>
            <a href={`/tasks/${task.id}`}>
              {prefix}
              {task.index}
            </a>{' '}
            <State state={task.state} />
            <Output text={decodeBase64(stdout.tail_base64)} />
            {task.state === 'completed' ? null : <Output text={decodeBase64(stderr.tail_base64)} />}
            <FileList base={`/api/v1/tasks/${task.id}/outputs/`} files={task.outputs} />
          </li>
        ))}
      </ol>
      {results.value.length < ended ? (
        <button type="button" class="small" disabled={isBusy} onClick={() => void loadMore()}>
          Load more
        </button>
      ) : null}
    </details>
  );
}

function Output({ text }: { readonly text: string }) {
  return text === '' ? null : <pre tabIndex={0}>{escapeInvisible(text)}</pre>;
}
