import { limits } from '../../lib/limits.ts';
import type { DataOf } from '../../platform/link/model/messages.ts';
import type { Assignment } from './executor.ts';
import type { AttemptOutcome } from './outcome.ts';

export type AttemptResult = DataOf<'task_result'>;
export type ResultStatus = AttemptResult['status'];

/** Why this node is ending an attempt; its result says so, unless it ended by itself before. */
export interface Ending {
  readonly status: ResultStatus;
  readonly reason: string;
}

/** A result must fit on one line of the link, with its envelope and room to spare. */
const outcomeBytesMax = limits.linkLineBytesMax / 2;

/**
 * What to tell the controller of an attempt that has ended.
 * @param interrupted how it ended is not known
 */
export function attemptResult(
  { taskId, attempt, spec }: Assignment,
  ending: Ending | null,
  outcome: AttemptOutcome,
  interrupted: boolean,
): AttemptResult {
  const told = bounded(outcome);
  const { status, reason } = verdictOn(spec.timeout_ms ?? 0, ending, told, interrupted);
  return {
    task_id: taskId,
    attempt,
    status,
    execution_time: outcome.execution_ms / 1000,
    result: { ...told, ...(reason === undefined ? {} : { reason }) },
  };
}

/** The controller could not read the result: what is certain in any case, and why it has failed now. */
export function plainResult(result: AttemptResult, problem: string): AttemptResult {
  const { exit_code, execution_ms } = result.result;
  const reason = `the controller could not read its result: ${problem}`.slice(0, 4096);
  return { ...result, status: 'failed', result: { exit_code, execution_ms, reason } };
}

/** Only names of output files can be this long; without them the attempt has failed. */
function bounded(outcome: AttemptOutcome): AttemptOutcome {
  const { outputs, ...rest } = outcome;
  if (outputs === undefined || outputs.length === 0) return outcome;
  const bytes = new TextEncoder().encode(JSON.stringify(outputs)).length;
  if (bytes <= outcomeBytesMax) return outcome;
  return {
    ...rest,
    reason: `the names of its ${outputs.length} output files are too long`,
    ...(rest.exit_code === 0 && rest.reason === undefined ? { lacks_outputs: true } : {}),
  };
}

/** A process that ended by itself before it was ended has completed or failed, and nothing else. */
function verdictOn(
  timeoutMs: number,
  ending: Ending | null,
  outcome: AttemptOutcome,
  interrupted: boolean,
): { readonly status: ResultStatus; readonly reason: string | undefined } {
  const { exit_code: exitCode, execution_ms: executionMs, reason } = outcome;
  // It did not do what it is for, however politely it ended then.
  if (ending?.status === 'failed') return ending;
  const isKnown = !interrupted && exitCode !== null;
  if (isKnown && exitCode === 0 && reason === undefined) return { status: 'completed', reason };
  if (ending === null) return { status: interrupted ? 'lost' : 'failed', reason };
  // While this daemon stood still: SIGKILL leaves no exit status, and its time was not up.
  const wasKilled = ending.status === 'lost';
  const isEarly = ending.status === 'timeout' && executionMs < timeoutMs;
  if (isKnown && (wasKilled || isEarly)) return { status: 'failed', reason };
  // Its supervisor ended it with its lease, and nobody was there to see that.
  if (interrupted && isEarly) return { status: 'lost', reason };
  return ending;
}
