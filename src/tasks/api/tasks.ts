import { limits } from '../../lib/limits.ts';
import { Count, nullable, optional, Texts, Time, Type, type Wire } from '../../lib/schema.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  named,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { Usage } from '../model/outcome.ts';
import { OutputFile, TaskSpec } from '../model/spec.ts';
import { type AttemptState, attemptTransitions, taskStates } from '../model/states.ts';

/** A task's state. The keys of the transition table are the states. */
export const State = Type.Enum(taskStates);
/** The same of attempts. */
const AttemptStateName = Type.Enum(Object.keys(attemptTransitions) as AttemptState[]);

export const Spec = named('TaskSpec', TaskSpec);

export const Attempt = namedObject('Attempt', {
  attempt: Type.Integer({ minimum: 1 }),
  state: AttemptStateName,
  node: nullable(Type.String({ description: 'name' })),
  node_id: Type.String(),
  reason: nullable(Type.String({ description: 'why it ended so, for people' })),
  exit_code: nullable(Type.Integer()),
  signal: nullable(Type.String()),
  assigned_at: Time,
  started_at: nullable(Time),
  ended_at: nullable(Time),
});
export type AttemptView = Wire<typeof Attempt>;

export const Task = namedObject('Task', {
  id: Type.String(),
  name: nullable(Type.String()),
  state: State,
  reason: nullable(Type.String({ description: 'why it is in this state, for people' })),
  owner: Type.String({ description: 'who submitted it, e.g. local or key:ci' }),
  priority: Type.Enum(['low', 'normal', 'high', 'urgent']),
  driver: Type.String(),
  command: Texts,
  node: nullable(Type.String({ description: 'name of the node of the current or last attempt' })),
  node_id: nullable(Type.String()),
  attempt: Type.Integer({ minimum: 0, description: 'number of the current or last attempt' }),
  retries: Count,
  exit_code: nullable(Type.Integer({ minimum: 0, maximum: 255 })),
  signal: nullable(Type.String({ description: 'name of the signal that ended it' })),
  created_at: Time,
  started_at: nullable(Time),
  ended_at: nullable(Time),
  execution_ms: nullable(Type.Number()),
  isolation_level: nullable(Type.Integer({ minimum: 0, maximum: 4, description: 'as reached' })),
  outputs: Type.Array(OutputFile),
  lacks_outputs: Type.Boolean({
    description:
      'its work is done, but output files that were asked for are not here: for a day they are at /tasks/{id}/kept',
  }),
  usage: nullable(Usage),
  group: nullable(Type.String({ description: 'id of the group of tasks that it is part of' })),
  index: nullable(Type.Integer({ description: 'which one of that: its `MUSTER_INDEX`' })),
  stdout_bytes: Count,
  stderr_bytes: Count,
  /** These and the attempts, oldest first, only when one task is asked for. */
  is_own: Type.Optional(Type.Boolean({ description: 'it is of who asks' })),
  spec: Type.Optional(refTo(Spec)),
  attempts: Type.Optional(Type.Array(refTo(Attempt))),
});
export type TaskView = Wire<typeof Task>;

export const Explanation = namedObject('Explanation', {
  task_id: Type.String(),
  state: State,
  summary: Type.String({ description: 'one sentence' }),
  nodes: Type.Array(
    Type.Object({
      node: Type.String({ description: 'name' }),
      fits: Type.Boolean(),
      rules: Type.Array(
        Type.Object({ rule: Type.String(), pass: Type.Boolean(), detail: Type.String() }),
      ),
      score: Type.Optional(Type.Number({ description: 'lower is better' })),
    }),
  ),
});
export type ExplanationView = Wire<typeof Explanation>;

export const taskFilter = {
  ...optional({
    state: Type.String({ maxLength: 128, description: 'one or several, comma between' }),
    node: Type.String({ maxLength: 128, description: 'name or id' }),
    owner: Type.String({ maxLength: 256 }),
    name: Type.String({ maxLength: limits.taskNameLengthMax }),
    group: Type.String({
      maxLength: 64,
      description: 'id of a group of tasks; none: only those that are part of no group',
    }),
  }),
};

export const Plan = namedObject('Plan', {
  node: nullable(Type.String({ description: 'where it would go now; null: it would wait' })),
  summary: Explanation.properties.summary,
  nodes: Explanation.properties.nodes,
});

export type PlanView = Wire<typeof Plan>;

/** Longest wait of one call; a client that wants more calls again. */
export const waitMsMax = 60_000;

/** What waits, uploads or streams is written by hand. */
export const tasks = defineEndpoints('tasks', {
  list: listEndpoint({
    route: 'GET /tasks',
    summary: 'List tasks',
    role: 'viewer',
    input: {
      ...taskFilter,
      ...optional({
        since: Type.String({ maxLength: 40, description: 'ISO 8601: created then or later' }),
        sort: Type.Enum(['newest', 'oldest'], { default: 'newest' }),
        after: Type.String({
          minLength: 1,
          maxLength: 64,
          description:
            'id of the last task that you have seen: page 1 goes on behind it, without gaps or repetitions while ' +
            'tasks come and go',
        }),
      }),
    },
    output: refTo(Task),
  }),
  show: endpoint({
    route: 'GET /tasks/:id',
    summary: 'Show a task',
    description: 'By its id, or a prefix of it that is unique.',
    role: 'viewer',
    input: { id: Id },
    output: refTo(Task),
  }),
  plan: endpoint({
    route: 'POST /tasks/plan',
    summary: 'Say where a task would go, and why not elsewhere',
    description:
      'It takes what `POST /tasks` takes, refuses what that would refuse for its place, and runs nothing.',
    role: 'submitter',
    input: TaskSpec.properties,
    output: refTo(Plan),
  }),
  explain: endpoint({
    route: 'GET /tasks/:id/why',
    summary: 'Explain why a task waits, node by node',
    role: 'viewer',
    input: { id: Id },
    output: refTo(Explanation),
  }),
  wait: endpoint({
    route: 'GET /tasks/:id/wait',
    summary: 'Wait until a task has ended',
    description: 'Or until the time is over.',
    role: 'viewer',
    input: {
      id: Id,
      timeout_ms: Type.Optional(
        Type.Integer({ minimum: 0, maximum: waitMsMax, default: waitMsMax }),
      ),
    },
    output: refTo(Task),
  }),
  cancel: endpoint({
    route: 'POST /tasks/:id/cancel',
    summary: 'Cancel a task',
    role: 'submitter of it',
    input: {
      id: Id,
      signal: Type.Optional(
        Type.Enum(['SIGTERM', 'SIGKILL', 'SIGINT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2'], {
          description: 'the first signal sent; SIGKILL follows',
        }),
      ),
    },
    output: refTo(Task),
    audit: ({ id }) => ({ action: 'task.cancel', subject: id }),
  }),
  remove: endpoint({
    route: 'DELETE /tasks/:id',
    summary: 'Delete an ended task',
    description:
      'With its attempts, and its inputs and outputs unless another task names them. Answers with what it was.',
    role: 'submitter of it',
    input: { id: Id },
    output: refTo(Task),
    audit: ({ id }) => ({ action: 'task.delete', subject: id }),
  }),
});

/** A task on a followed page of the list: what a line of it shows. */
export interface LiveTaskView
  extends Omit<
    TaskView,
    | 'outputs'
    | 'lacks_outputs'
    | 'usage'
    | 'stdout_bytes'
    | 'stderr_bytes'
    | 'is_own'
    | 'spec'
    | 'attempts'
  > {
  /** Where it stands on the page, from 0. */
  readonly position: number;
}

/** Of the whole list, not only of the page. */
export interface LiveTaskTotals {
  readonly total_items: number;
}
