/** Builds the `task_result` message that a worker sends when an attempt ends. */

import type { Assignment } from '../domain/tasks/assignment.ts';
import { taskLimits } from '../domain/tasks/limits.ts';
import type { AttemptOutcome } from '../domain/tasks/outcome.ts';
import type { TaskSpec } from '../domain/tasks/spec.ts';
import type { DataOf } from '../platform/link/model/messages.ts';

export type AttemptResult = DataOf<'task_result'>;
export type ResultStatus = AttemptResult['status'];

/**
 * Why this node is stopping an attempt. The result reports this, unless the process exited by
 * itself first.
 */
export interface Ending {
  readonly status: ResultStatus;
  readonly reason: string;
}

/**
 * Size limit for the list of output files. The whole result message must fit on one line of the
 * control link protocol, so the list may use half of the maximum line length.
 */
const outcomeBytesMax = taskLimits.linkLineBytesMax / 2;

/**
 * Returns the result to report to the controller for an attempt that has ended.
 * @param interrupted True if it is not known how the process ended.
 */
export function attemptResult(
  { taskId, attempt, spec }: Assignment,
  ending: Ending | null,
  outcome: AttemptOutcome,
  interrupted: boolean,
): AttemptResult {
  const reported = bounded(outcome);
  const { status, reason } = verdictOn(spec, ending, reported, interrupted);
  return {
    task_id: taskId,
    attempt,
    status,
    execution_time: outcome.execution_ms / 1000,
    result: { ...reported, ...(reason === undefined ? {} : { reason }) },
  };
}

/** Returns a minimal failed result to send in place of one that the controller could not parse. */
export function minimalResult(result: AttemptResult, problem: string): AttemptResult {
  const { exit_code, execution_ms } = result.result;
  const reason = `the controller could not read the task result: ${problem}`.slice(0, 4096);
  return { ...result, status: 'failed', result: { exit_code, execution_ms, reason } };
}

/**
 * Drops the list of output files if it is too large to send, which fails the attempt. No other
 * field can exceed the limit.
 */
function bounded(outcome: AttemptOutcome): AttemptOutcome {
  const { outputs, ...rest } = outcome;
  if (outputs === undefined || outputs.length === 0) return outcome;
  const bytes = new TextEncoder().encode(JSON.stringify(outputs)).length;
  if (bytes <= outcomeBytesMax) return outcome;
  return {
    ...rest,
    reason: `the list of ${outputs.length} output files is too large; write fewer files or archive them`,
    ...(rest.exit_code === 0 && rest.reason === undefined ? { lacks_outputs: true } : {}),
  };
}

/**
 * Whether a stopped attempt counts as unfinished even if its process exits with 0. A program that
 * expects to be resumed often saves its state on SIGTERM and then exits normally.
 */
export function isUnfinished(spec: TaskSpec, ending: Ending | null, ranMs: number): boolean {
  if (ending?.status === 'preempted') return true;
  if (ending === null || !(spec.preemptible || spec.checkpoint)) return false;
  // The process may have finished in time while the daemon was stalled.
  if (ending.status === 'timeout') return ranMs >= (spec.timeout_ms ?? 0);
  return ending.status === 'returned' || ending.status === 'cancelled';
}

/**
 * Chooses the status of the result. A process that exited by itself, before the node stopped it, is
 * reported as completed or failed.
 */
function verdictOn(
  spec: TaskSpec,
  ending: Ending | null,
  outcome: AttemptOutcome,
  interrupted: boolean,
): { readonly status: ResultStatus; readonly reason: string | undefined } {
  const { exit_code: exitCode, execution_ms: executionMs, reason } = outcome;
  // A failure that the node detected, such as a failed health check, counts even if the process
  // then exits with 0.
  if (ending?.status === 'failed') return ending;
  const isKnown = !interrupted && exitCode !== null;
  if (ending && isUnfinished(spec, ending, executionMs)) {
    // The outcome's reason reports a checkpoint that could not be saved.
    const reasons = reason === undefined ? ending.reason : `${ending.reason}; ${reason}`;
    return { status: ending.status, reason: reasons.slice(0, 4096) };
  }
  if (isKnown && exitCode === 0 && reason === undefined) return { status: 'completed', reason };
  if (ending === null) return { status: interrupted ? 'lost' : 'failed', reason };
  // The node decided to stop the process, but the process may already have exited by itself while
  // the daemon was stalled. Report an ordinary failure in two cases: the node sent SIGKILL but the
  // process has an exit status, or the node reported a timeout but the process ran for less than
  // the timeout.
  const wasKilled = ending.status === 'lost';
  const isEarly = ending.status === 'timeout' && executionMs < (spec.timeout_ms ?? 0);
  if (isKnown && (wasKilled || isEarly)) return { status: 'failed', reason };
  // The process ended before its timeout and has no known exit status. This means that its
  // supervisor process killed it when the lease expired, and the daemon did not notice. Report the
  // attempt as lost.
  if (interrupted && isEarly) return { status: 'lost', reason };
  return ending;
}
