/** API schemas and endpoints for job arrays. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { shortages } from '../../../domain/tasks/outcome.ts';
import { InputDirectory, TreeEntry } from '../../../domain/tasks/spec.ts';
import { Count, nullable, optional, Texts, Time, Type, type Wire } from '../../../lib/schema.ts';
import {
  closed,
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { lossFields, Removal } from '../../../platform/removals/api.ts';
import { IsSummary, PolicyWarnings, Spec, Task, waitMsMax } from '../api/tasks.ts';
import { retryFields } from '../model/retry-changes.ts';
import { itemErrorLengthMax, resultsMax, talliedNodesMax } from './limits.ts';

export const arrayStates = ['queued', 'running', 'completed', 'failed', 'cancelled'] as const;

const NodeTotals = Type.Object({
  node: Type.String(),
  done: Type.Integer({ minimum: 0, description: 'number of items that have completed on it' }),
  failed_attempts: Count,
  avoided_because: Type.Optional(
    Type.String({
      description:
        'the first error since the last success on the node, if the failures on other nodes do not explain its failures',
    }),
  ),
  exit_code: Type.Optional(
    Type.Integer({ description: 'the exit status that came with `avoided_because`' }),
  ),
  reruns: Type.Optional(
    Type.Integer({
      minimum: 0,
      description:
        'number of attempts that were repeated, because the node lacked memory or disk space',
    }),
  ),
  rerun_causes: Type.Optional(
    Type.Array(Type.Enum([...shortages]), {
      description: 'the resources that those attempts lacked',
    }),
  ),
  limit: Type.Optional(
    Type.Object(
      {
        resource: Type.Enum([...shortages]),
        max_running: Count,
        need_bytes: Type.Optional(Count),
      },
      { description: 'what last kept the job array from using a free slot on the node' },
    ),
  ),
});

export const JobArray = namedObject('JobArray', {
  id: Type.String({ description: 'id of the job array, e.g. g12' }),
  name: nullable(Type.String()),
  state: Type.Enum([...arrayStates]),
  reason: nullable(Type.String({ description: 'human-readable reason for the state' })),
  owner: Type.String(),
  command: Texts,
  count: Type.Integer({ minimum: 1, description: 'number of items' }),
  preparing_nodes: Type.Optional(
    Type.Array(Type.String(), {
      description:
        'in a multi-node job, the nodes whose preparation the other ranks are waiting for',
    }),
  ),
  batch: Type.Optional(
    Type.String({
      description: 'for a batch in a share: its task, which alone can run the items again',
    }),
  ),
  is_multi_node: Type.Boolean({
    description: 'whether the items are the ranks of a multi-node job, with indexes from 0',
  }),
  done: Type.Integer({ minimum: 0, description: 'number of completed items' }),
  failed: Count,
  cancelled: Count,
  running: Count,
  nodes: Type.Optional(
    Type.Array(NodeTotals, {
      description: `the results on the first ${talliedNodesMax} nodes that had any, those with the most completed items first`,
    }),
  ),
  is_paused: Type.Optional(
    Type.Boolean({
      description: 'whether it starts no tasks until there is space for their outputs',
    }),
  ),
  awaited_items: Type.Optional(
    Type.Object(
      { count: Count, first_index: Count, last_index: Count },
      { description: 'the last items of a job array with `item_count`, which have not been sent' },
    ),
  ),
  max_running: nullable(Count),
  remaining_ms: nullable(
    Type.Integer({ description: 'estimated time to completion at the current rate' }),
  ),
  elapsed_ms: Type.Optional(
    Type.Integer({
      description:
        'time from the submission to the end or to now, without the waits before retries',
    }),
  ),
  outputs_keyed_by: Type.Enum(['name', 'index', 'node', 'rank'], {
    description: 'how the output files of different items are distinguished',
  }),
  common_outputs: Type.Optional(
    Type.Array(Type.String(), { description: 'the `outputs` that have no placeholder' }),
  ),
  created_at: Time,
  policy_warnings: PolicyWarnings,
  is_summary: IsSummary,
  ended_at: nullable(Time),
  is_owner: Type.Optional(
    Type.Boolean({ description: 'whether the caller owns the job array; omitted in lists' }),
  ),
});
export type JobArrayView = Wire<typeof JobArray>;

const Output = Type.Object({
  size_bytes: Count,
  tail_base64: Type.String({ description: 'end of the output; the task log has all of it' }),
  sha256: Type.Optional(Type.String({ description: 'set for a stdout that is stored as a file' })),
  figures_json: Type.Optional(
    Type.String({ description: 'the figures of a stdout, if they precede its end' }),
  ),
});

/** The result of one element of a job array. */
export const JobArrayResult = namedObject('JobArrayResult', {
  rank: Type.Integer({ minimum: 1, description: 'position in order of completion' }),
  task: refTo(Task),
  stdout: Output,
  stderr: Output,
  ...optional({
    is_replaced: Type.Boolean({
      description: 'whether a retry runs, or has run, the item again',
    }),
    values: Type.Array(Type.String(), {
      description: 'with `files`, or if the task has not completed: the values of its item',
    }),
    declared_outputs: Type.Array(Type.String(), {
      description: 'with `files`: the `outputs` of the task’s spec, and `.` for `output_changes`',
    }),
  }),
});
export type JobArrayResultView = Wire<typeof JobArrayResult>;

/** One element of a job array, with its latest task if it has one. */
export const JobArrayElement = namedObject('JobArrayElement', {
  index: Count,
  values: Type.Array(Type.String(), { description: 'the values of its item, if it has one' }),
  task: Type.Optional(refTo(Task)),
  is_pruned: Type.Boolean({ description: 'whether its task has been removed from the history' }),
  stdout: Type.String({ description: 'the end of the output of a finished task' }),
  stderr: Type.String(),
});
export type JobArrayElementView = Wire<typeof JobArrayElement>;

const TimelineAttempt = Type.Object({
  index: Count,
  ...optional({
    task_id: Type.String(),
    item: Type.String({ description: 'the start of the values of its item, if it has one' }),
  }),
  node: Type.String(),
  state: Type.String({ description: 'state of the attempt' }),
  is_retry: Type.Boolean({ description: 'whether the item has an earlier attempt' }),
  started_ms: Count,
  ended_ms: Type.Integer({ description: 'the present time, if the attempt is running' }),
});

const FailureGroup = Type.Object({
  reason: Type.String(),
  last_error: nullable(Type.String({ description: 'last error in the first example’s stderr' })),
  count: Count,
  is_identical: Type.Boolean({ description: 'false if the messages differ in numbers or items' }),
  examples: Type.Array(Type.Object({ index: Count, task_id: Type.String() })),
});

/** Where and when the elements of a job array ran, and why they failed. */
export const JobArrayActivity = namedObject('JobArrayActivity', {
  attempts: Type.Array(TimelineAttempt, { description: 'in the order in which they started' }),
  is_partial: Type.Boolean({ description: 'whether `attempts` has only the latest ones' }),
  failures: Type.Array(FailureGroup, {
    description: 'the latest failures that have not been retried, by cause, most frequent first',
  }),
});
export type JobArrayActivityView = Wire<typeof JobArrayActivity>;

const timeout = Type.Optional(
  Type.Integer({
    minimum: 0,
    maximum: waitMsMax,
    description: 'how long to wait for a result',
  }),
);
const index = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const indexRange = Type.Object(
  {
    first: index,
    last: index,
    step: Type.Optional(Type.Integer({ minimum: 1, maximum: 1_000_000_000 })),
  },
  closed,
);
const itemText = Type.String({ maxLength: taskLimits.argumentBytesMax, pattern: '^[^\\u0000]*$' });
const Items = Type.Array(
  Type.Object(
    {
      text: Type.Optional(itemText),
      values: Type.Optional(Type.Array(itemText, { maxItems: taskLimits.itemValuesMax })),
      inputs: Type.Optional(Type.Array(TreeEntry, { maxItems: taskLimits.filesPerTaskMax })),
      input_directories: Type.Optional(
        Type.Array(InputDirectory, { maxItems: taskLimits.filesPerTaskMax }),
      ),
      error: Type.Optional(
        Type.String({
          minLength: 1,
          maxLength: itemErrorLengthMax,
          pattern: '^[^\\u0000-\\u001f]*$',
          description: 'why the client cannot supply the item; its task fails with this reason',
        }),
      ),
    },
    closed,
  ),
  { minItems: 1, maxItems: taskLimits.arrayElementsMax },
);

/** The audit actions are named `group.*`, because existing audit logs contain those names. */
export const arrays = defineEndpoints('tasks', {
  list: listEndpoint({
    route: 'GET /arrays',
    summary: 'List job arrays, newest first',
    role: 'viewer',
    input: {
      batch: Type.Optional({ ...Id, description: 'list only those of this batch in a share' }),
    },
    output: refTo(JobArray),
  }),
  show: endpoint({
    route: 'GET /arrays/:id',
    summary: 'Show a job array',
    role: 'viewer',
    input: { id: Id },
    output: refTo(JobArray),
  }),
  submit: endpoint({
    route: 'POST /arrays',
    summary: 'Submit a job array',
    description:
      'Creates one task per index (`array`, exposed as `MUSTER_INDEX`), per matching node (`each_node`) or per item ' +
      '(`items`). An item replaces `{}`, `{.}`, `{/}`, `{//}`, `{/.}` and `{#}` in the command and outputs. ' +
      'An item has either one `text` or a list of `values`, which `{1}`, `{2.}` and `{-1}` select from. ' +
      'Each task gets the job array id in `MUSTER_GROUP` and its own id in `MUSTER_TASK`. ' +
      'With `spec.nodes` instead, it creates a multi-node job, whose tasks start, fail and are retried together.',
    role: 'submitter',
    input: {
      spec: refTo(Spec),
      ...optional({
        array: Type.Union(
          [
            indexRange,
            Type.Array(indexRange, { minItems: 1, maxItems: taskLimits.arrayElementsMax }),
          ],
          { description: 'a range of indexes, or a list of ranges' },
        ),
        items: Items,
        item_count: Type.Integer({
          minimum: 1,
          maximum: taskLimits.arrayElementsMax,
          description:
            'the number of all items, if `items` has only the first ones; send the others to `POST /arrays/{id}/items`',
        }),
        item_indexes: Type.Array(index, {
          maxItems: taskLimits.arrayElementsMax,
          description: 'the index of each item, in ascending order; default: 1, 2, 3 …',
        }),
        shell: Type.Boolean({
          description:
            'the command is `[SHELL, "-c", SCRIPT]`; quote the `values` of the items in the script, unless it starts with a placeholder',
        }),
        each_node: Type.Boolean(),
        max_running: Type.Integer({ minimum: 1, maximum: taskLimits.arrayElementsMax }),
        fail_fast: Type.Boolean({
          description: 'cancel the remaining tasks after the first failure',
        }),
        idempotency_key: Type.String({
          minLength: 1,
          maxLength: taskLimits.idempotencyKeyLengthMax,
        }),
      }),
    },
    output: refTo(JobArray),
    creates: true,
    audit: ({ spec }) => ({ action: 'array.submit', subject: spec.name ?? '' }),
  }),
  addItems: endpoint({
    route: 'POST /arrays/:id/items',
    summary: 'Send the next items of a job array that was submitted with `item_count`',
    description:
      'Upload their files first. The items can start at once. A repeated request has no further effect.',
    role: 'owner',
    input: {
      id: Id,
      offset: Type.Integer({ minimum: 0, description: 'the number of items before these' }),
      items: Items,
    },
    output: Type.Object({
      array: refTo(JobArray),
      is_stored: Type.Boolean({
        description: 'false if the job array has ended, or has other items at this offset',
      }),
    }),
  }),
  room: endpoint({
    route: 'POST /arrays/room',
    summary: 'Show the space for the files of a job array’s items, and free more if necessary',
    description:
      'To leave space for outputs, upload no more than half of the difference of `free_bytes` and `held_bytes`.',
    role: 'submitter',
    input: optional({
      id: Id,
      wanted_bytes: Type.Integer({
        minimum: 0,
        description:
          'with `id`: if less may be uploaded, the controller soon deletes fetched outputs and the inputs of ended items',
      }),
    }),
    output: Type.Object({
      free_bytes: Type.Integer({ description: 'the space on the disk and in the owner’s quota' }),
      held_bytes: Type.Integer({ description: 'the inputs that the job array’s items still need' }),
      array: Type.Optional(refTo(JobArray)),
    }),
  }),
  wait: endpoint({
    route: 'GET /arrays/:id/wait',
    summary: 'Wait for a job array to finish',
    description: 'Returns the current state if the timeout expires first.',
    role: 'viewer',
    input: { id: Id, timeout_ms: timeout },
    output: refTo(JobArray),
  }),
  results: endpoint({
    route: 'GET /arrays/:id/results',
    summary: 'List the results and output of the finished items of a job array',
    description: `Returns at most ${resultsMax} results. Repeat with \`after\` until the job array has finished and no results remain.`,
    role: 'viewer',
    input: {
      id: Id,
      ...optional({
        order: Type.Enum(['ended', 'index'], {
          description:
            '`ended` (default): order of completion; `index`: each item once all earlier ones have finished',
        }),
        after: Type.Integer({
          minimum: -1,
          description: 'rank or index of the last result received',
        }),
        files: Type.Boolean({
          description: 'include the fields that a download of the files needs',
        }),
      }),
      timeout_ms: timeout,
    },
    output: Type.Object({
      array: refTo(JobArray),
      results: Type.Array(refTo(JobArrayResult)),
    }),
  }),
  elements: listEndpoint({
    route: 'GET /arrays/:id/elements',
    summary: 'List all items of a job array in index order',
    role: 'viewer',
    input: { id: Id },
    output: refTo(JobArrayElement),
  }),
  activity: endpoint({
    route: 'GET /arrays/:id/activity',
    summary: 'Show the latest attempts of a job array, and its failures by cause',
    role: 'viewer',
    input: { id: Id },
    output: refTo(JobArrayActivity),
  }),
  inputs: endpoint({
    route: 'GET /arrays/:id/inputs',
    summary: 'List the input files that a retry of a job array can replace',
    description:
      'These are the common files, and those of the failed and cancelled items. Files in `sync` or `input_directories` are not listed.',
    role: 'owner',
    input: {
      id: Id,
      with_completed: Type.Optional(
        Type.Boolean({
          description: 'add the files of the completed items that a retry would run again',
        }),
      ),
    },
    output: Type.Object({ inputs: Type.Array(TreeEntry) }),
  }),
  definition: endpoint({
    route: 'GET /arrays/:id/definition',
    summary: 'Get the request that submits a job array again',
    role: 'owner',
    input: {
      id: Id,
      index: Type.Optional({ ...index, description: 'include only this item' }),
    },
    output: Type.Object({
      spec: refTo(Spec),
      ...optional({
        array: Type.Array(indexRange),
        items: Items,
        shell: Type.Boolean(),
        each_node: Type.Boolean(),
        max_running: Count,
        fail_fast: Type.Boolean(),
      }),
    }),
  }),
  previewRemoval: endpoint({
    route: 'GET /arrays/:id/removal',
    summary: 'Show what removing a finished job array would lose',
    role: 'owner',
    input: { id: Id },
    output: refTo(Removal),
  }),
  remove: endpoint({
    route: 'DELETE /arrays/:id',
    summary: 'Remove a finished job array and its tasks',
    description: 'Unfetched outputs need `accept_loss`.',
    role: 'owner',
    input: { id: Id, ...lossFields },
    output: refTo(JobArray),
    audit: ({ id }) => ({ action: 'array.delete', subject: id }),
  }),
  cancel: endpoint({
    route: 'POST /arrays/:id/cancel',
    summary: 'Cancel a job array, including items that have not started',
    role: 'owner',
    input: { id: Id },
    output: refTo(JobArray),
    audit: ({ id }) => ({ action: 'array.cancel', subject: id }),
  }),
  restart: endpoint({
    route: 'POST /arrays/:id/restart',
    summary: 'Stop the running items of a job array and queue them again',
    role: 'owner',
    input: { id: Id },
    output: refTo(JobArray),
    audit: ({ id }) => ({ action: 'array.restart', subject: id }),
  }),
  retry: endpoint({
    route: 'POST /arrays/:id/retry',
    summary: 'Retry the failed and cancelled items of a job array',
    description:
      'Completed items also run again if their outputs are no longer stored. Those that the owner has fetched do so only if there is nothing else to retry.',
    role: 'owner',
    input: { id: Id, ...retryFields },
    output: refTo(JobArray),
    audit: ({ id }) => ({ action: 'array.retry', subject: id }),
  }),
});
