/** Decides whether the end of an attempt is the fault of the task or of the node. */
import { type AttemptOutcome, shortageOf } from '../../domain/tasks/outcome.ts';
import type { AttemptState } from '../../domain/tasks/states.ts';

/**
 * - `task`: the command has run and failed. It may have had effects, so only a retry runs it again.
 * - `start`: the node could not start the command, or its setup has failed. Only other nodes can show whether
 *   this node or the task is at fault, so the task tries each of them once.
 * - `node`: the node has lost or rejected the attempt. That usually passes, so the task waits and runs again.
 * - `shortage`: the node had no memory or disk space left for the command. See shortages.ts.
 */
export type Fault = 'task' | 'start' | 'node' | 'shortage';

/** Returns null if the attempt has succeeded, or was stopped on purpose. */
export function faultOf(end: AttemptState, outcome: AttemptOutcome | null): Fault | null {
  const isNotStarted = outcome?.reason_code === 'not_started';
  if (end === 'lost' || end === 'rejected') return isNotStarted ? 'start' : 'node';
  if (end === 'failed' && shortageOf(outcome) !== null) return 'shortage';
  const isUnprepared = outcome?.never_launched || outcome?.reason_code === 'setup_failed';
  if (end === 'failed') return isNotStarted || isUnprepared ? 'start' : 'task';
  return end === 'timeout' ? 'task' : null;
}
