/**
 * The states of tasks and attempts, and the legal transitions between them. `docs/reference/states.md`
 * is generated from these tables, and the property tests check against them.
 *
 * A task is `pending`, `queued`, `assigned` or `running` until it ends as `completed`, `failed`,
 * `cancelled` or `timeout`. An attempt starts as `assigned`, and can also end as `rejected`, `lost`,
 * `returned` or `preempted`. Invariant: a terminal state never changes, with one exception: a `lost` attempt
 * without a successor is adopted again if its node returns with it.
 */

export type TaskState =
  'pending' | 'queued' | 'assigned' | 'running' | 'completed' | 'failed' | 'cancelled' | 'timeout';

export type AttemptState =
  | 'assigned'
  | 'running'
  | 'completed'
  | 'failed'
  | 'cancelled'
  | 'timeout'
  | 'rejected'
  | 'lost'
  | 'returned'
  | 'preempted';

/** For each task state, the states that may follow it and the cause of each transition. */
export const taskTransitions: Readonly<
  Record<TaskState, Readonly<Partial<Record<TaskState, string>>>>
> = {
  pending: {
    queued: 'the start time or retry backoff has passed, or the dependencies are satisfied',
    assigned: 'the node of a lost attempt returned, and is still preparing it',
    running: 'the node of a lost attempt returned, and is still running it',
    completed: 'the last rank of a multi-node job has ended, and this rank had succeeded',
    failed:
      'the last rank of a multi-node job has ended, and this rank had failed first; or the files of an item could not be sent',
    timeout: 'the last rank of a multi-node job has ended, and this rank had timed out first',
    cancelled: 'the task was cancelled',
  },
  queued: {
    assigned: 'a node was chosen',
    running: 'the node of a lost attempt returned, and is still running it',
    completed: 'the task reuses the result of an earlier task',
    failed: 'the files of an item could not be sent',
    cancelled: 'the task was cancelled',
  },
  assigned: {
    running: 'the node started the task',
    queued: 'the node rejected the task, was lost or stopped lending, or the task was preempted',
    pending: 'the attempt failed before it ran, and a retry is scheduled',
    completed: 'the result arrived with or before the start report',
    failed: 'the attempt failed and no retry is left',
    timeout: 'the attempt timed out and no retry is left',
    cancelled: 'the task was cancelled',
  },
  running: {
    completed: 'the process exited with status 0 and the outputs are stored',
    failed: 'the attempt failed and no retry is left',
    timeout: 'the attempt timed out and no retry is left',
    cancelled: 'the task was cancelled',
    queued:
      'the node was lost or stopped lending, the task was preempted, or another node must verify the result',
    pending:
      'the attempt failed and a retry is scheduled, or a rank of a multi-node job waits for the others to end',
  },
  completed: {},
  failed: {},
  cancelled: {},
  timeout: {},
};

export const attemptTransitions: Readonly<
  Record<AttemptState, Readonly<Partial<Record<AttemptState, string>>>>
> = {
  assigned: {
    running: 'the process started',
    completed: 'the process exited with status 0',
    failed: 'the attempt could not be prepared or started',
    cancelled: 'the task was cancelled before the process started',
    timeout: 'the attempt was not ready in time',
    rejected: 'the node rejected the attempt, with a reason',
    lost: 'the node was lost or no longer had the attempt',
    returned: 'the node stopped lending',
    preempted: 'a service or an urgent task needed the resources',
  },
  running: {
    completed: 'the process exited with status 0',
    failed: 'the process exited with a non-zero status or was killed for exceeding a limit',
    cancelled: 'the task was cancelled',
    timeout: 'the attempt exceeded its timeout',
    lost: 'the node was unreachable for longer than its lease',
    returned: 'the node stopped lending',
    preempted: 'a service or an urgent task needed the resources',
  },
  completed: {},
  failed: {},
  cancelled: {},
  timeout: {},
  rejected: {},
  lost: {},
  returned: {},
  preempted: {},
};

/** Whether a state is terminal. A terminal state never changes. */
export function isTerminal(state: TaskState | AttemptState): boolean {
  return state !== 'pending' && state !== 'queued' && state !== 'assigned' && state !== 'running';
}

// The keys of the table are the states.
export const taskStates = Object.keys(taskTransitions) as TaskState[];
export const activeStates = taskStates.filter((state) => !isTerminal(state));
export const endedStates = taskStates.filter(isTerminal);

/** Whether `taskTransitions` allows this transition. */
export function canTransition(from: TaskState, to: TaskState): boolean {
  return taskTransitions[from][to] !== undefined;
}

/**
 * Extracts the progress percentage, such as `40%`, from the start of a running task's status text
 * (`reason`). Returns '' if there is none.
 */
export function progressOf(reason: string | null): string {
  return /^\d{1,3}(\.\d+)? ?%/.exec(reason ?? '')?.[0] ?? '';
}
