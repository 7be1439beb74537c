/** Builds the `task_result` message that a worker sends when an attempt ends. */

import type { Assignment } from '../../domain/tasks/assignment.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';

export type AttemptResult = DataOf<'task_result'>;
export type ResultStatus = AttemptResult['status'];

/**
 * Why this node is stopping an attempt. The result reports this, unless the process exited by
 * itself first.
 */
export interface Ending {
  readonly status: ResultStatus;
  readonly reason: string;
  /** For a timeout: the part of it that a setup command used before the task's own command began. */
  readonly setupMs?: number;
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

/** The run time of a process comes from a coarser clock than the one that measures its timeout. */
const runTimeErrorMs = 100;

/**
 * Whether a stopped attempt counts as unfinished even if its process exits with 0. Many programs save
 * partial results on SIGTERM and then exit normally.
 */
export function isUnfinished(spec: TaskSpec, ending: Ending | null, ranMs: number): boolean {
  // A lost attempt gets SIGKILL, so an exit status proves that its process had already ended.
  if (ending === null || ending.status === 'lost') return false;
  if (ending.status !== 'timeout') return true;
  // The process may have finished in time while the daemon was stalled.
  return (ending.setupMs ?? 0) + ranMs + runTimeErrorMs >= (spec.timeout_ms ?? 0);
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
  if (ending && !interrupted && isUnfinished(spec, ending, executionMs)) {
    // The outcome's reason reports a checkpoint or outputs that could not be saved.
    const hasOwnReason = reason !== undefined && (spec.checkpoint !== undefined || exitCode === 0);
    const reasons = hasOwnReason ? `${ending.reason}; ${reason}` : ending.reason;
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
  // runner process killed it when the lease expired, and the daemon did not notice. Report the
  // attempt as lost.
  if (interrupted && isEarly) return { status: 'lost', reason };
  return ending;
}
