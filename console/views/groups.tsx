import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { GroupResultView, GroupView } from '../../src/client/client.ts';
import { commandText } from '../../src/lib/command-text.ts';
import { useAct } from '../api/act.ts';
import { request } from '../api/api.ts';
import { decoded } from '../api/follow-stream.ts';
import { useLive } from '../api/live.ts';
import { search } from '../api/location.ts';
import { Problem } from '../parts/notice.tsx';
import { State } from '../parts/state.tsx';
import { count, duration, plural, visible, writtenOut } from '../pure/format.ts';
import { FileList } from './task-files.tsx';

/** Groups above the list of tasks. */
const newestMax = 50;
/** More only when somebody wants to see them: what is below are the tasks. */
const shownMax = 3;

/** Many tasks under one id, each group a row: the newest, or the one whose tasks are listed. */
export function Groups({
  only,
  fits,
}: {
  readonly only: string | undefined;
  readonly fits: (group: GroupView) => boolean;
}) {
  const { data, refresh } = useLive(`groups ${only}`, async (abort) =>
    only === undefined
      ? (await request('GET /groups', { page_size: newestMax }, { signal: abort })).items
      : [await request('GET /groups/:id', { id: only }, { signal: abort })],
  );
  const { error, run } = useAct();
  const areAll = useSignal(false);
  // What runs comes first.
  const groups = (data.value ?? [])
    .filter(fits)
    .toSorted((a, b) => Number(a.ended_at !== null) - Number(b.ended_at !== null));
  if (groups.length === 0) return null;
  const hidden = areAll.value ? 0 : Math.max(0, groups.length - shownMax);
  const act = (endpoint: 'cancel' | 'retry', id: string) =>
    run(() => request(`POST /groups/:id/${endpoint}`, { id })).then(refresh);
  return (
    <section class="rows groups" aria-label="Groups of tasks">
      <Problem error={error} />
      <ul>
        {groups.slice(0, groups.length - hidden).map((group) => (
          <GroupLine key={group.id} group={group} act={act} />
        ))}
      </ul>
      {only === undefined
        ? null
        : groups.map(({ id, done, failed, cancelled }) => (
            <GroupResults key={id} id={id} ended={done + failed + cancelled} />
          ))}
      {hidden === 0 ? null : (
        <button
          type="button"
          class="small"
          onClick={() => {
            areAll.value = true;
          }}
        >
          {plural(hidden, 'more group')}
        </button>
      )}
    </section>
  );
}

function GroupLine({
  group,
  act,
}: {
  readonly group: GroupView;
  readonly act: (endpoint: 'cancel' | 'retry', id: string) => Promise<void>;
}) {
  const { id, name, command, state, failed, remaining_ms: leftMs } = group;
  const [endpoint, label] =
    group.ended_at === null
      ? (['cancel', 'Cancel'] as const)
      : (['retry', 'Run the rest again'] as const);
  return (
    <li>
      <a href={groupHref(id)} title={commandText(command)}>
        {visible(name ?? commandText(command))} <span class="muted">{id}</span>
      </a>
      <span>
        <Done group={group} />
        {failed === 0 ? null : <span class="danger"> ✗ {count(failed)} failed</span>}
      </span>
      <span>
        {leftMs === null ? (
          <State state={state} />
        ) : (
          <span class="muted">{duration(leftMs)} left</span>
        )}
      </span>
      {state === 'completed' ? null : (
        <button type="button" class="small" onClick={() => void act(endpoint, id)}>
          {label}
        </button>
      )}
    </li>
  );
}

/** The tasks of a group. */
export function groupHref(id: string): string {
  return `/tasks${search({ q: `group:${id}`, page: null })}`;
}

/** How far a group is. */
export function Done({ group: { done, count: all } }: { readonly group: GroupView }) {
  return (
    <>
      <progress value={done} max={all} aria-label="Done" /> {count(done)} of {count(all)}
    </>
  );
}

/** What the tasks of a group have written, and the files that they made, as they ended. */
function GroupResults({ id, ended }: { readonly id: string; readonly ended: number }) {
  const isOpen = useSignal(false);
  const results = useSignal<readonly GroupResultView[]>([]);
  const { error, isBusy, run } = useAct();
  const more = () =>
    run(async () => {
      const last = results.value.at(-1);
      const after = last === undefined ? {} : { after: last.rank };
      const { results: next } = await request('GET /groups/:id/results', { id, ...after });
      results.value = [...results.value, ...next];
    });
  useEffect(() => {
    if (isOpen.value && results.value.length === 0) void more();
  }, [isOpen.value]);
  if (ended === 0) return null;
  return (
    <details
      class="box"
      onToggle={({ currentTarget }) => {
        isOpen.value = currentTarget.open;
      }}
    >
      <summary>Results</summary>
      <p>
        <a download="" href={`/api/v1/groups/${id}/archive`}>
          ↓ all as an archive
        </a>
      </p>
      <Problem error={error} />
      <ol class="plain">
        {results.value.map(({ rank, task, stdout, stderr }) => (
          <li key={rank}>
            <a href={`/tasks/${task.id}`}>#{task.index}</a> <State state={task.state} />
            <Written text={decoded(stdout.tail_base64)} />
            {task.state === 'completed' ? null : <Written text={decoded(stderr.tail_base64)} />}
            <FileList base={`/api/v1/tasks/${task.id}/outputs/`} files={task.outputs} />
          </li>
        ))}
      </ol>
      {results.value.length < ended ? (
        <button type="button" class="small" disabled={isBusy} onClick={() => void more()}>
          More
        </button>
      ) : null}
    </details>
  );
}

function Written({ text }: { readonly text: string }) {
  return text === '' ? null : <pre>{writtenOut(text)}</pre>;
}
