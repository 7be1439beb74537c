/** The page of a job array: its progress, timeline, failures and elements. */

import { Download } from 'lucide-preact';
import { useEffect } from 'preact/hooks';
import type {
  JobArrayActivityView,
  JobArrayElementView,
  JobArrayView,
} from '../../../src/client/client.ts';
import { describeShortages } from '../../../src/core/tasks/arrays/model/node-totals.ts';
import { commandText } from '../../../src/lib/command-text.ts';
import { request } from '../../api/api.ts';
import { mayManage } from '../../api/identity.ts';
import { useEndpoint } from '../../api/live.ts';
import { navigate } from '../../api/location.ts';
import { withProof } from '../../api/session-proof.ts';
import { useAction } from '../../api/use-action.ts';
import { ConfirmButton } from '../../components/dialog.tsx';
import { ErrorMessage, LoadingOrError } from '../../components/feedback.tsx';
import { Message } from '../../components/message.tsx';
import { currentPage, Pages, pageSize } from '../../components/pages.tsx';
import { type PlainColumn, PlainTable } from '../../components/plain-table.tsx';
import { RemovalButton } from '../../components/removal.tsx';
import { State, Verdict } from '../../components/state.tsx';
import {
  ago,
  count,
  duration,
  escapeInvisible,
  ownerName,
  percent,
  plural,
  sanitise,
} from '../../model/format.ts';
import { GrantsButton } from '../services/grants.tsx';
import { ArrayTimeline } from './array-timeline.tsx';
import { editHref } from './submit-panel.tsx';
import { SweepResults } from './sweep-results.tsx';
import { FileList } from './task-files.tsx';

/** The details of an array that has ended change only when its tasks are pruned. */
const endedPollMs = 60_000;
const runningPollMs = 3000;
/** The controller reads all rows for each request of the table. */
const tablePollMsPerItem = 0.5;
/** A row lists this many files, and links to its task for the others. */
const filesPerRowMax = 4;
const sharesMax = 8;

interface ArrayProps {
  readonly array: JobArrayView;
}

export function ArrayPage({ id }: { readonly id: string }) {
  const { data, error, refresh } = useEndpoint('GET /arrays/:id', { id });
  const array = data.value;
  const batch = array?.batch;
  useEffect(() => {
    if (batch === undefined) return undefined;
    // The batch's task can have left the history before its items.
    const left = new AbortController();
    request('GET /tasks/:id', { id: batch }, { signal: left.signal }).then(
      () => navigate(`/tasks/${batch}`, { replace: true }),
      () => {},
    );
    return () => left.abort();
  }, [batch]);
  return (
    <main class="stacked detail-page">
      <div class="title">
        <h1>
          <a href="/tasks">Tasks</a> <span class="muted">/</span> {sanitise(array?.name ?? id)}
        </h1>
        {array && <State state={array.state} />}
        {array && <Actions array={array} onChanged={refresh} />}
      </div>
      {array === null ? <LoadingOrError error={error.value} /> : <ArrayProgress array={array} />}
      {array?.is_summary && <p class="muted">Only its owner and admins can see the details.</p>}
      {array && !array.is_summary && <ArrayItems array={array} onChanged={refresh} />}
    </main>
  );
}

function Actions({ array, onChanged }: ArrayProps & { readonly onChanged: () => void }) {
  const { id, state, ended_at: endedAt } = array;
  return (
    <div class="buttons">
      {!array.is_summary && array.done + array.failed > 0 && (
        <a class="button" download="" href={withProof(`/api/v1/arrays/${id}/archive`)}>
          <Download aria-hidden="true" /> Download all
        </a>
      )}
      {mayManage(array) && endedAt !== null && state !== 'completed' && array.failed === 0 && (
        <RetryButton array={array} onChanged={onChanged} />
      )}
      {mayManage(array) && array.batch === undefined && (
        <a class="button" href={editHref(id)}>
          Edit and run…
        </a>
      )}
      {mayManage(array) && (
        <GrantsButton kind="task" name={id} title={sanitise(array.name ?? id)} mayGrant />
      )}
      {mayManage(array) && array.running > 0 && (
        <ConfirmButton
          label="Restart…"
          title={`Restart the running tasks of ${sanitise(array.name ?? id)}?`}
          action="Restart tasks"
          cancel="Keep running"
          onClosed={onChanged}
          onConfirm={() => request('POST /arrays/:id/restart', { id })}
        >
          <p>They are stopped and queued again, and lose the work that they have not saved.</p>
        </ConfirmButton>
      )}
      {mayManage(array) && endedAt !== null && (
        <RemovalButton
          label="Delete…"
          title={`Delete ${sanitise(array.name ?? id)}?`}
          action="Delete"
          preview={(signal) => request('GET /arrays/:id/removal', { id }, { signal })}
          remove={(acceptance) =>
            request('DELETE /arrays/:id', { id, ...acceptance }).then(() => navigate('/tasks'))
          }
        >
          <p>This also deletes its tasks, with their logs and output files.</p>
        </RemovalButton>
      )}
      {mayManage(array) && endedAt === null && (
        <ConfirmButton
          label="Cancel…"
          class="dangerous"
          title={`Cancel ${sanitise(array.name ?? id)}?`}
          action="Cancel job array"
          cancel="Keep running"
          onClosed={onChanged}
          onConfirm={() => request('POST /arrays/:id/cancel', { id })}
        >
          <p>Running tasks are stopped, and no others start. The results so far are kept.</p>
        </ConfirmButton>
      )}
    </div>
  );
}

function RetryButton({ array, onChanged }: ArrayProps & { readonly onChanged: () => void }) {
  const { error, isBusy, run } = useAction();
  const { id, failed, cancelled } = array;
  const repeated = array.ended_at === null ? failed + cancelled : array.count - array.done;
  const label = `Run ${count(repeated)} ${repeated === failed ? 'failed' : 'unfinished'} again`;
  const retry = () => run(() => request('POST /arrays/:id/retry', { id })).then(onChanged);
  return (
    <>
      <button type="button" class="primary" disabled={isBusy} onClick={() => void retry()}>
        {array.is_multi_node ? 'Run again' : label}
      </button>
      <ErrorMessage error={error} />
    </>
  );
}

export function ArrayProgress({ array }: ArrayProps) {
  const { done, failed, cancelled, running, ended_at: endedAt, remaining_ms: remainingMs } = array;
  const notStarted = array.count - done - failed - cancelled - running;
  const parts = [
    ['completed', done, 'completed'],
    ['failed', failed, 'failed'],
    ['stopped', cancelled, 'cancelled'],
    ['running', running, 'running'],
    ['waiting', notStarted, endedAt === null ? 'waiting' : 'not started'],
  ] as const;
  const shown = parts.filter(([, amount]) => amount > 0);
  return (
    <section class="card array-progress" aria-label="Progress">
      <div class="line-of">
        <h2>
          {count(done)} of {count(array.count)} done
        </h2>
        {remainingMs !== null && <span>About {duration(remainingMs)} left</span>}
        {endedAt !== null && <span class="muted">Took {duration(array.elapsed_ms)}</span>}
      </div>
      <div class="segments" aria-hidden="true">
        {shown.map(([name, amount]) => (
          <span key={name} class={name} style={{ width: `${(100 * amount) / array.count}%` }} />
        ))}
      </div>
      <ul class="plain legend">
        {shown.map(([name, amount, label]) => (
          <li key={name} class={name}>
            {count(amount)} {label}
          </li>
        ))}
      </ul>
      <NodeBreakdown array={array} />
      {array.state !== 'failed' && array.reason !== null && (
        <p>
          <Message text={array.reason} />
        </p>
      )}
      <p class="muted">
        {array.is_multi_node
          ? `Multi-node job ${array.id} with ${plural(array.count, 'rank')}`
          : `Job array ${array.id}`}
        , submitted {ago(array.created_at, Date.now())} by {ownerName(array.owner)}
        {array.command.length > 0 && (
          <>
            : <code>{escapeInvisible(commandText(array.command))}</code>
          </>
        )}
      </p>
    </section>
  );
}

/** Each node's part of the completed elements, and the nodes that were avoided. */
function NodeBreakdown({ array: { nodes = [], done: total } }: ArrayProps) {
  const shortages = describeShortages(nodes);
  if ((nodes.length < 2 || total === 0) && shortages.length === 0) return null;
  const working = nodes.filter(({ done }) => done > 0);
  return (
    <div class="node-totals">
      <ul class="plain" aria-label="Completed tasks by node">
        {working.slice(0, sharesMax).map(({ node, done }) => (
          <li key={node}>
            <b>{sanitise(node)}</b> {count(done)} completed{' '}
            <span class="muted">({percent((100 * done) / total)})</span>
          </li>
        ))}
        {working.length > sharesMax && (
          <li class="muted">and {plural(working.length - sharesMax, 'more node')}</li>
        )}
      </ul>
      {nodes
        .filter((entry) => entry.avoided_because !== undefined)
        .slice(0, sharesMax)
        .map(({ node, avoided_because: error = '' }) => (
          <p key={node}>
            <Verdict level="warning">
              <b>{sanitise(node)}</b> was avoided:
            </Verdict>{' '}
            {sanitise(error)}
          </p>
        ))}
      {shortages.length > 0 && <p class="muted">{sanitise(shortages.join('; '))}</p>}
    </div>
  );
}

export function ArrayItems({ array, onChanged }: ArrayProps & { readonly onChanged: () => void }) {
  const { id, ended_at: endedAt } = array;
  const pollMs = endedAt === null ? runningPollMs : endedPollMs;
  const activity = useEndpoint('GET /arrays/:id/activity', { id }, pollMs);
  // The items of a batch are beside the list of tasks, which has its own pages.
  const pageName = array.batch === undefined ? 'page' : 'items';
  const page = { id, page: currentPage(pageName), page_size: pageSize };
  const elements = useEndpoint('GET /arrays/:id/elements', page, pollMs);
  // A short retry can begin and end between two polls of the array.
  useEffect(() => {
    if (activity.data.value !== null) for (const live of [activity, elements]) live.refresh();
  }, [endedAt]);
  return (
    <>
      {array.failed > 0 && (
        <Failures
          array={array}
          groups={activity.data.value?.failures ?? []}
          onChanged={onChanged}
        />
      )}
      <SweepResults
        key={id}
        id={id}
        pollMs={Math.max(pollMs, array.count * tablePollMsPerItem)}
        isEnded={endedAt !== null}
      />
      {activity.data.value && <ArrayTimeline activity={activity.data.value} />}
      {elements.data.value === null ? (
        <LoadingOrError error={elements.error.value} />
      ) : (
        <PlainTable
          label="Items"
          rows={elements.data.value.items}
          keyOf={({ index }) => String(index)}
          columns={columnsOf(array, elements.data.value.items)}
        />
      )}
      <Pages total={array.count} name={pageName} />
    </>
  );
}

function Failures({
  array,
  groups,
  onChanged,
}: ArrayProps & {
  readonly groups: JobArrayActivityView['failures'];
  readonly onChanged: () => void;
}) {
  const others = array.failed - groups.reduce((sum, group) => sum + group.count, 0);
  return (
    <section class="card danger-edge failures" aria-label="Failures">
      <div class="line-of">
        <h2>Failures</h2>
        {mayManage(array) && array.batch === undefined && (
          <RetryButton array={array} onChanged={onChanged} />
        )}
      </div>
      <ul class="plain">
        {groups.map(
          ({
            reason,
            last_error: lastError,
            count: total,
            is_identical: isIdentical,
            examples,
          }) => (
            <li key={examples[0]?.index}>
              <b>{count(total)} ×</b>
              <div>
                {isIdentical ? '' : 'similar failures, for example: '}
                {escapeInvisible(reason)}
                {lastError !== null && (
                  <>
                    : <code>{escapeInvisible(lastError)}</code>
                  </>
                )}
                <div class="quick">
                  {examples.map(({ index, task_id: id }) => (
                    <a key={id} href={`/tasks/${id}`}>
                      #{index}
                    </a>
                  ))}
                  {total > examples.length && (
                    <span class="muted">and {count(total - examples.length)} more</span>
                  )}
                </div>
              </div>
            </li>
          ),
        )}
      </ul>
      {groups.length > 0 && others > 0 && (
        <p class="muted">{plural(others, 'further failure')} not shown.</p>
      )}
    </section>
  );
}

/** Omits the columns for values, output and files if no element on the page has any. */
function columnsOf(
  array: JobArrayView,
  elements: readonly JobArrayElementView[],
): readonly PlainColumn<JobArrayElementView>[] {
  const withoutTask = array.ended_at === null ? 'queued' : 'cancelled';
  const value: PlainColumn<JobArrayElementView> = {
    title: 'Value',
    isLong: true,
    cell: ({ values }) => <code>{sanitise(values.join(' '))}</code>,
  };
  const files: PlainColumn<JobArrayElementView> = {
    title: 'Files',
    isLong: true,
    cell: ({ task }) => task && task.outputs.length > 0 && <Files task={task} />,
  };
  return [
    {
      title: array.is_multi_node ? 'Rank' : 'Index',
      cell: ({ index, task }) => (task ? <a href={`/tasks/${task.id}`}>#{index}</a> : `#${index}`),
    },
    ...(elements.some(({ values }) => values.length > 0) ? [value] : []),
    {
      title: 'State',
      cell: ({ task, is_pruned: isPruned }) =>
        isPruned ? 'no longer in the history' : <State state={task?.state ?? withoutTask} />,
    },
    { title: 'Node', cell: ({ task }) => task?.node && sanitise(task.node) },
    { title: 'Time', cell: ({ task }) => task?.ended_at && duration(task.execution_ms) },
    ...(elements.some(outputOf) ? [{ title: 'Output', isLong: true, cell: outputOf }] : []),
    ...(elements.some(({ task }) => task?.outputs.length) ? [files] : []),
  ];
}

/** The last lines of the output, followed by those of the errors if the task did not complete. */
const outputLinesMax = 3;

function outputOf({ task, stdout, stderr }: JobArrayElementView) {
  const parts = task?.state === 'completed' ? [stdout] : [stdout, stderr];
  const lines = parts
    .flatMap((text) =>
      text
        .trimEnd()
        .split(/\r?\n|\r/)
        .slice(-outputLinesMax),
    )
    .filter(Boolean);
  return lines.length > 0 && <code class="excerpt">{lines.map(escapeInvisible).join('\n')}</code>;
}

function Files({
  task: { id, outputs },
}: {
  readonly task: NonNullable<JobArrayElementView['task']>;
}) {
  return (
    <div>
      <FileList base={`/api/v1/tasks/${id}/outputs/`} files={outputs.slice(0, filesPerRowMax)} />
      {outputs.length > filesPerRowMax && (
        <a href={`/tasks/${id}?tab=files`}>
          {plural(outputs.length - filesPerRowMax, 'more file')}
        </a>
      )}
    </div>
  );
}
