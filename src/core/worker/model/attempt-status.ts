/** Derives the states and outcomes that the executor reports from its records of attempts. */

import {
  type AttemptOutcome,
  type AttemptReasonCode,
  describeExit,
  refusalForVolumes,
} from '../../../domain/tasks/outcome.ts';
import type { DataOf } from '../../../platform/link/model/messages.ts';
import type { ExecutorInput } from './executor-protocol.ts';
import type { LocalReplicaStatus } from './local-restart.ts';
import type { Phase, TrackedAttempt } from './tracked-attempt.ts';

/** The phase for reports, in which a concealed attempt is still `starting`. */
export function reportedPhase({ phase, isConcealed }: TrackedAttempt): Phase {
  return phase === 'running' && isConcealed ? 'starting' : phase;
}

/** The attempt's entry in the `register` message. */
export function registeredAttempt(tracked: TrackedAttempt): DataOf<'register'>['attempts'][number] {
  const { assignment, restarts } = tracked;
  const { taskId, attempt, gpus } = assignment;
  const phase = reportedPhase(tracked);
  const state = tracked.isDetached ? 'ended' : phase === 'exited' ? 'running' : phase;
  const gpuFields = gpus === undefined ? {} : { gpus: [...gpus] };
  return { task_id: taskId, attempt, state, ...gpuFields, ...(restarts > 0 && { restarts }) };
}

/** The state of a replica, without its readiness, which only the worker knows. */
export function replicaStatus(tracked: TrackedAttempt): LocalReplicaStatus {
  const { assignment, restarts, ending, result, isRestartable, restartBlocker } = tracked;
  const phase = reportedPhase(tracked);
  if (result === null) {
    const isUp = ending === null && (phase === 'starting' || phase === 'running');
    return {
      assignment,
      restarts,
      state: isUp ? phase : 'stopping',
      reason: ending?.reason ?? null,
    };
  }
  const reason = restartBlocker ?? result.result.reason ?? describeExit(result.result);
  return { assignment, restarts, state: isRestartable ? 'waiting' : 'stopped', reason };
}

/** The outcome of an attempt whose command could not be started. */
export function unpreparedOutcome(
  input: Extract<ExecutorInput, { type: 'unprepared' }>,
): AttemptOutcome {
  const { reason, isGivenBack } = input;
  return {
    exit_code: null,
    execution_ms: 0,
    reason,
    ...(input.reasonCode && { reason_code: input.reasonCode }),
    ...(input.stderr && { stderr: input.stderr }),
    ...(input.suggestion && { suggestion: input.suggestion }),
    ...(isGivenBack && { reason_code: 'given_back' satisfies AttemptReasonCode }),
    ...(input.volumePaths && refusalForVolumes(input.volumePaths)),
    ...(input.wasNeverLaunched && { never_launched: true }),
  };
}

/** Adds the reason for which the node has stopped the attempt. */
export function reportedOutcome(
  {
    ending,
    isUnhealthy,
    isRecalled,
  }: Pick<TrackedAttempt, 'ending' | 'isUnhealthy' | 'isRecalled'>,
  outcome: AttemptOutcome,
): AttemptOutcome {
  if (ending === null) return outcome;
  if (isUnhealthy) return { ...outcome, reason_code: 'unhealthy' satisfies AttemptReasonCode };
  if (!isRecalled) return outcome;
  const code = 'given_back' satisfies AttemptReasonCode;
  return { exit_code: null, execution_ms: 0, reason_code: code, never_launched: true };
}
