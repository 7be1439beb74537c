/**
 * The states of tasks and attempts and every legal step between them, as data: `docs/reference/states.md` is
 * generated from these tables and the property tests walk them.
 */

export type TaskState =
  | 'pending'
  | 'queued'
  | 'assigned'
  | 'running'
  | 'completed'
  | 'failed'
  | 'cancelled'
  | 'timeout';

export type AttemptState =
  | 'assigned'
  | 'running'
  | 'completed'
  | 'failed'
  | 'cancelled'
  | 'timeout'
  | 'rejected'
  | 'lost'
  | 'returned';

/** From each state, the states that may follow, with what makes it happen. */
export const taskTransitions: Readonly<
  Record<TaskState, Readonly<Partial<Record<TaskState, string>>>>
> = {
  pending: {
    queued: 'its back-off ended or its dependencies are done',
    cancelled: 'it was cancelled',
  },
  queued: {
    assigned: 'a node was chosen',
    cancelled: 'it was cancelled',
  },
  assigned: {
    running: 'the node started it',
    queued: 'the node rejected it, was lost, or is not lent any more',
    pending: 'the attempt failed before it ran and backs off',
    completed: 'its result came with or before the news of its start',
    failed: 'the attempt failed and no retry is left',
    timeout: 'the attempt ran out of time and no retry is left',
    cancelled: 'it was cancelled',
  },
  running: {
    completed: 'it exited with status 0 and its outputs are stored',
    failed: 'the attempt failed and no retry is left',
    timeout: 'the attempt ran out of time and no retry is left',
    cancelled: 'it was cancelled',
    queued: 'its node was lost, or is not lent any more',
    pending: 'the attempt failed and backs off before the next',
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
    failed: 'it could not be prepared or started',
    cancelled: 'it was cancelled before it started',
    timeout: 'it was not ready in time',
    rejected: 'the node refused it, with a reason',
    lost: 'the node was gone, or did not know of it any more',
    returned: 'the owner of the node does not lend it any more',
  },
  running: {
    completed: 'the process exited with status 0',
    failed: 'the process exited with another status, or was ended by a limit',
    cancelled: 'it was cancelled',
    timeout: 'it ran longer than it may',
    lost: 'the node was gone past its lease',
    returned: 'the owner of the node does not lend it any more',
  },
  completed: {},
  failed: {},
  cancelled: {},
  timeout: {},
  rejected: {},
  lost: {},
  returned: {},
};

/** A terminal state never changes. */
export function isTerminal(state: TaskState | AttemptState): boolean {
  return state !== 'pending' && state !== 'queued' && state !== 'assigned' && state !== 'running';
}

// The keys of the table are the states.
export const taskStates = Object.keys(taskTransitions) as TaskState[];
export const activeStates = taskStates.filter((state) => !isTerminal(state));
export const endedStates = taskStates.filter(isTerminal);

/** Does the table allow this step? */
export function mayBecome(from: TaskState, to: TaskState): boolean {
  return taskTransitions[from][to] !== undefined;
}

/** `40%` where the reason of a running task is its progress and begins so; else empty. */
export function progressOf(reason: string | null): string {
  return /^\d{1,3}(\.\d+)? ?%/.exec(reason ?? '')?.[0] ?? '';
}

/** How the reason of an attempt begins whose command never ran. */
export const notStarted = 'the command could not be started: ';
