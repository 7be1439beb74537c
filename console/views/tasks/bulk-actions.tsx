/** The actions for several selected jobs. */

import { useSignal } from '@preact/signals';
import { useState } from 'preact/hooks';
import type { LiveJobView } from '../../../src/client/client.ts';
import { MusterError } from '../../../src/lib/errors.ts';
import { type ApiError, request, toApiError } from '../../api/api.ts';
import { mayManage } from '../../api/identity.ts';
import { arrayToRepair, cancelJob, retryTask } from '../../api/tasks.ts';
import { Confirm } from '../../components/dialog.tsx';
import { Checkbox } from '../../components/form.tsx';
import { Message } from '../../components/message.tsx';
import { plural } from '../../model/format.ts';
import { endStates } from '../../model/task-query.ts';
import { titleOf } from './task-columns.tsx';

interface Action {
  readonly label: string;
  readonly description: string;
  appliesTo(job: LiveJobView): boolean;
  /** @param key Idempotency key, which stays the same across retries. */
  run(job: LiveJobView, key: string, acceptsLoss: boolean): Promise<unknown>;
}

const hasEnded = ({ state }: LiveJobView) => endStates.includes(state);
const isSingle = ({ counts }: LiveJobView) => counts === null;

const actions: readonly Action[] = [
  {
    label: 'Cancel',
    description:
      'Waiting tasks are removed from the queue. Running tasks receive SIGTERM. Logs are kept.',
    appliesTo: (job) => !hasEnded(job),
    run: ({ id }) => cancelJob(id),
  },
  {
    label: 'Run again',
    description:
      'A task is submitted again with the same spec. A job array repeats the tasks that did not complete.',
    appliesTo: (job) =>
      hasEnded(job) && (isSingle(job) || (job.kind === 'array' && job.state !== 'completed')),
    run: async ({ kind, id, index }, key) => {
      if (kind === 'array') return await request('POST /arrays/:id/retry', { id });
      const array = index === null ? null : arrayToRepair(await request('GET /tasks/:id', { id }));
      if (array === null) return await retryTask(id, key + id);
      return await request('POST /arrays/:id/retry', { id: array }).catch((thrown: unknown) => {
        // The retry for another selected element has covered this one.
        if (toApiError(thrown).code !== 'CONFLICT') throw thrown;
      });
    },
  },
  {
    label: 'Delete',
    description: 'This also deletes their logs and output files.',
    appliesTo: (job) => job.kind !== 'program' && hasEnded(job),
    run: ({ kind, id }, _key, acceptsLoss) =>
      request(kind === 'array' ? 'DELETE /arrays/:id' : 'DELETE /tasks/:id', {
        id,
        accept_loss: acceptsLoss,
      }),
  },
];

/** Returns a text such as `2 tasks and 1 job array`. */
function selectionText(jobs: readonly LiveJobView[]): string {
  const nouns = { task: 'task', array: 'job array', program: 'program', replica: 'replica' };
  return [...Map.groupBy(jobs, ({ kind }) => nouns[kind])]
    .map(([noun, { length }]) => plural(length, noun))
    .join(' and ');
}

/** The bulk actions for the selected jobs. */
export function BulkActions({
  jobs,
  onDone,
}: {
  readonly jobs: readonly LiveJobView[];
  readonly onDone: () => void;
}) {
  const pendingAction = useSignal<Action | null>(null);
  if (jobs.length === 0 && pendingAction.value === null) return null;
  const applicableJobs = (action: Action) =>
    jobs.filter((job) => mayManage(job) && action.appliesTo(job));
  return (
    <div class="buttons bulk" role="group" aria-label="Bulk actions">
      <b role="status">{selectionText(jobs)} selected</b>
      {actions.map((action) => {
        const count = applicableJobs(action).length;
        if (count === 0) return null;
        return (
          <button
            key={action.label}
            type="button"
            onClick={() => {
              pendingAction.value = action;
            }}
          >
            {action.label}
            {count === jobs.length ? '' : ` ${count}`}…
          </button>
        );
      })}
      <button type="button" onClick={onDone}>
        Clear selection
      </button>
      {pendingAction.value === null ? null : (
        <BulkDialog
          action={pendingAction.value}
          jobs={applicableJobs(pendingAction.value)}
          onDone={onDone}
          onClose={() => {
            pendingAction.value = null;
          }}
        />
      )}
    </div>
  );
}

function BulkDialog({
  action: { label, description, run },
  jobs: now,
  onDone,
  onClose,
}: {
  readonly action: Action;
  readonly jobs: readonly LiveJobView[];
  readonly onDone: () => void;
  readonly onClose: () => void;
}) {
  // Capture the jobs when the dialog opens, so that later state changes do not alter the
  // selection.
  const [jobs] = useState(now);
  const [key] = useState(() => crypto.randomUUID());
  const [done] = useState(() => new Set<string>());
  const refusals = useSignal<readonly (readonly [LiveJobView, ApiError])[]>([]);
  /** The jobs whose losses the user has seen and accepted. */
  const accepted = useSignal<ReadonlySet<string>>(new Set());
  const losing = refusals.value.flatMap(([{ id }, error]) =>
    error.reasonCode === 'unconfirmed_loss' ? id : [],
  );
  const [first, ...others] = jobs;
  if (first === undefined) return null;
  const subject = others.length === 0 ? titleOf(first) : selectionText(jobs);
  return (
    <Confirm
      title={`${label}: ${subject}?`}
      action={label}
      cancel="Back"
      onClose={onClose}
      onConfirm={async () => {
        refusals.value = [];
        // A second confirmation repeats only the requests that have failed.
        for (const job of jobs.filter(({ id }) => !done.has(id))) {
          await run(job, key, accepted.value.has(job.id)).then(
            () => done.add(job.id),
            (thrown: unknown) => (refusals.value = [...refusals.value, [job, toApiError(thrown)]]),
          );
        }
        if (done.size < jobs.length)
          throw new MusterError(
            'CONFLICT',
            `${label} succeeded for ${done.size} of ${jobs.length}`,
          );
        onDone();
      }}
    >
      <p>{description}</p>
      {refusals.value.length > 0 && (
        <ul aria-label="Refused">
          {refusals.value.map(([job, { message, details }]) => (
            <li key={job.id}>
              <b>{titleOf(job)}:</b>{' '}
              <Message text={[message, details].filter(Boolean).join('; ')} />
            </li>
          ))}
        </ul>
      )}
      {losing.length > 0 && (
        <Checkbox
          label="Accept the loss"
          isOn={losing.every((id) => accepted.value.has(id))}
          onChange={(isOn) => (accepted.value = new Set(isOn ? losing : []))}
        />
      )}
    </Confirm>
  );
}
