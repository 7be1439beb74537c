/** Builds the summary that `muster why` shows for a task that is not queued. */

import { describeExit } from '../../../domain/tasks/outcome.ts';
import type { AttemptRecord, TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';
import { formatDuration } from '../../../lib/duration.ts';

/** The number of earlier attempts that an explanation describes. */
const explainedAttemptsMax = 3;

/**
 * Describes the task's state, its cause, a retry backoff and the ends of earlier attempts.
 * @param nameOf Returns the name of the node with this id.
 */
export function stateSummary(
  task: TaskRecord,
  earlier: readonly AttemptRecord[],
  wallNow: number,
  nameOf: (nodeId: string) => string,
): string {
  const why = causeOf(task)
    .map((part, at) => `${at === 0 ? ':' : ';'} ${part}`)
    .join('');
  return `the task ${stateText(task.state)}${why}${backOffOf(task, wallNow)}${historyOf(task, earlier, nameOf)}`;
}

/** The task's reason, followed by the exit status, the last error and the remedy of a failure. */
function causeOf({ state, reason, outcome }: TaskRecord): readonly string[] {
  const failure = state === 'failed' || state === 'pending' ? outcome : null;
  const hasExited = failure && (failure.exit_code ?? failure.signal ?? 0) !== 0;
  return [reason, hasExited ? describeExit(failure) : null, failure?.suggestion].flatMap(
    (part) => part ?? [],
  );
}

/** A summary suffix with the causes for which the task has run again, or an empty string. */
function historyOf(
  task: TaskRecord,
  attempts: readonly AttemptRecord[],
  nameOf: (nodeId: string) => string,
): string {
  return attempts
    .filter(
      ({ attempt, outcome }) => attempt < task.attempt && outcome?.reason_code !== 'given_back',
    )
    .slice(-explainedAttemptsMax)
    .map(({ attempt, nodeId, state, reason, outcome }) => {
      const cause = reason ?? (outcome ? describeExit(outcome) : state);
      return `; attempt ${attempt} ended on ${nameOf(nodeId)}: ${cause}`;
    })
    .join('');
}

/** The predicate of a sentence about a task in this state. */
function stateText(state: TaskState): string {
  if (state === 'failed') return 'has failed';
  return state === 'timeout' ? 'has timed out' : `is ${state}`;
}

/**
 * A summary suffix that describes the retry backoff, or an empty string if the task is not in
 * backoff.
 */
function backOffOf({ state, attempt, notBefore }: TaskRecord, wallNow: number): string {
  if (state !== 'pending' || attempt === 0 || notBefore === null) return '';
  return `; attempt ${attempt} has ended, and the next is due in ${formatDuration(notBefore - wallNow)}`;
}
