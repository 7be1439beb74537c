import { limits } from '../../lib/limits.ts';
import { Count, nullable, optional, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  closed,
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { Spec, Task, waitMsMax } from '../api/tasks.ts';
import { FileRef } from '../model/spec.ts';

export const groupStates = ['queued', 'running', 'completed', 'failed', 'cancelled'] as const;

export const Group = namedObject('Group', {
  id: Type.String({ description: 'stands for all of its tasks, e.g. g12' }),
  name: nullable(Type.String()),
  state: Type.Enum([...groupStates]),
  reason: nullable(Type.String({ description: 'why it is in this state, for people' })),
  owner: Type.String(),
  command: Texts,
  count: Type.Integer({ minimum: 1, description: 'how many elements it has' }),
  done: Type.Integer({ minimum: 0, description: 'those that have completed' }),
  failed: Count,
  cancelled: Count,
  running: Count,
  max_running: nullable(Count),
  left_ms: nullable(Type.Integer({ description: 'time until its end at the rate of now' })),
  files_by: Type.Enum(['name', 'index', 'node'], {
    description: 'what tells output files of its elements apart',
  }),
  created_at: Time,
  ended_at: nullable(Time),
  is_own: Type.Optional(
    Type.Boolean({ description: 'it is of who asks: only when one group is asked for' }),
  ),
});
export type GroupView = Wire<typeof Group>;

const Output = Type.Object({
  size_bytes: Count,
  tail_base64: Type.String({ description: 'its last bytes; the log of the task has all' }),
});

/** How an element has ended. */
export const GroupResult = namedObject('GroupResult', {
  rank: Type.Integer({ minimum: 1, description: 'its place among the tasks that have ended' }),
  task: refTo(Task),
  stdout: Output,
  stderr: Output,
});
export type GroupResultView = Wire<typeof GroupResult>;

/** Items of one answer of `results`. */
export const resultsMax = 100;

const timeout = Type.Optional(
  Type.Integer({
    minimum: 0,
    maximum: waitMsMax,
    description: 'wait so long for there to be some',
  }),
);
const index = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });

export const groups = defineEndpoints('tasks', {
  list: listEndpoint({
    route: 'GET /groups',
    summary: 'List groups of tasks, the newest first',
    role: 'viewer',
    output: refTo(Group),
  }),
  show: endpoint({
    route: 'GET /groups/:id',
    summary: 'Show a group of tasks',
    role: 'viewer',
    input: { id: Id },
    output: refTo(Group),
  }),
  submit: endpoint({
    route: 'POST /groups',
    summary: 'Submit many tasks under one id',
    description:
      'An array, whose elements know their number by `MUSTER_INDEX`; or a list, whose items take the place of `{}`, ' +
      '`{.}`, `{/}`, `{//}`, `{/.}` and `{#}` in command and outputs; or one task for each node that matches now. ' +
      'All have the id of the group in `MUSTER_GROUP`, and their own in `MUSTER_TASK`.',
    role: 'submitter',
    input: {
      spec: refTo(Spec),
      ...optional({
        array: Type.Object(
          {
            first: index,
            last: index,
            step: Type.Optional(Type.Integer({ minimum: 1, maximum: 1_000_000_000 })),
          },
          closed,
        ),
        items: Type.Array(
          Type.Object(
            {
              text: Type.String({ maxLength: limits.argumentBytesMax, pattern: '^[^\\u0000]*$' }),
              inputs: Type.Optional(Type.Array(FileRef, { maxItems: limits.filesPerTaskMax })),
            },
            closed,
          ),
          { minItems: 1, maxItems: limits.groupElementsMax },
        ),
        each_node: Type.Boolean(),
        max_running: Type.Integer({ minimum: 1, maximum: limits.groupElementsMax }),
        fail_fast: Type.Boolean({ description: 'the first failure ends all' }),
        idempotency_key: Type.String({ minLength: 1, maxLength: limits.idempotencyKeyLengthMax }),
      }),
    },
    output: refTo(Group),
    creates: true,
    audit: ({ spec }) => ({ action: 'group.submit', subject: spec.name ?? '' }),
  }),
  wait: endpoint({
    route: 'GET /groups/:id/wait',
    summary: 'Wait until all tasks of a group have ended',
    description: 'Or until the time is over.',
    role: 'viewer',
    input: { id: Id, timeout_ms: timeout },
    output: refTo(Group),
  }),
  results: endpoint({
    route: 'GET /groups/:id/results',
    summary: 'Read how elements of a group have ended, and what they wrote',
    description: `At most ${resultsMax} at once; ask again with the last \`rank\`, or index, until there are none and the group has ended.`,
    role: 'viewer',
    input: {
      id: Id,
      ...optional({
        order: Type.Enum(['ended', 'index'], {
          description: 'index: each when all before it have ended; default ended',
        }),
        after: Type.Integer({
          minimum: -1,
          description: 'the last one seen: its rank, or its index',
        }),
      }),
      timeout_ms: timeout,
    },
    output: Type.Object({ group: refTo(Group), results: Type.Array(refTo(GroupResult)) }),
  }),
  cancel: endpoint({
    route: 'POST /groups/:id/cancel',
    summary: 'Cancel all tasks of a group, and those that it would still start',
    role: 'submitter of it',
    input: { id: Id },
    output: refTo(Group),
    audit: ({ id }) => ({ action: 'group.cancel', subject: id }),
  }),
  retry: endpoint({
    route: 'POST /groups/:id/retry',
    summary: 'Run again what of a group has failed or was cancelled',
    role: 'submitter of it',
    input: { id: Id },
    output: refTo(Group),
    audit: ({ id }) => ({ action: 'group.retry', subject: id }),
  }),
});
