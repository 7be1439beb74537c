/** The executor's record of one attempt. The phases and all transitions are in executor.ts. */

import type { Assignment } from '../../../domain/tasks/assignment.ts';
import type { AttemptResult, Ending } from '../../scheduler/attempt-result.ts';
import type { Demand } from '../../scheduler/placement/demand.ts';
import { canRestartLocally } from './local-restart.ts';

export type Phase = 'starting' | 'running' | 'exited' | 'ended';

/** Fields that end in `AtMs` are monotonic times, and Infinity if nothing is due. */
export interface TrackedAttempt {
  assignment: Assignment;
  readonly demand: Demand;
  phase: Phase;
  /** Whether the attempt runs, but is still reported as `starting`. See the `started` input. */
  isConcealed: boolean;
  /** Why the attempt is being stopped, or null if it is not. See `attemptResult`. */
  ending: Ending | null;
  hasReceivedSigterm?: boolean;
  /** When its first process started. */
  firstStartMs?: number;
  /** See `Ending.setupMs`. */
  setupMs?: number;
  /**
   * When to send `task_accepted`. Infinity once it, or a message that implies it, has been sent.
   */
  acceptAtMs: number;
  /** When to send SIGKILL. Infinity if the attempt is not being stopped. */
  killAtMs: number;
  timeoutAtMs: number;
  /** Remaining timeout while the attempt is paused, or null if it is not paused. */
  timeoutLeftMs: number | null;
  /** Whether the controller has superseded this attempt or never assigned it, so that nothing is reported. */
  stale: boolean;
  result: AttemptResult | null;
  /** Whether the result has been replaced with a minimal one that any controller can parse. */
  isMinimalResult: boolean;
  /** Whether the attempt is being stopped because its health check has failed. */
  isUnhealthy?: boolean;
  /** Whether the attempt is being given back before its command has been launched. */
  isRecalled?: boolean;
  /** See the input `detached`. The attempt has a result, and reserves nothing. */
  isDetached?: boolean;
  /** When to send the result again. */
  resendAtMs: number;
  /** Whether the node restarts the attempt if it ends while there is no controller. */
  isRestartable: boolean;
  restarts: number;
  /** Number of restarts since the last long run. It determines the backoff. */
  recentRestarts: number;
  /** When the backoff of an ended attempt is over. */
  restartAtMs: number;
  /** Why the last restart that was due could not be admitted, or null. */
  restartBlocker: string | null;
}

/** An attempt in the phase `starting`, with no deadlines. */
export function newTrackedAttempt(assignment: Assignment, demand: Demand): TrackedAttempt {
  return {
    assignment,
    demand,
    phase: 'starting',
    isConcealed: false,
    ending: null,
    acceptAtMs: Number.POSITIVE_INFINITY,
    killAtMs: Number.POSITIVE_INFINITY,
    timeoutAtMs: Number.POSITIVE_INFINITY,
    timeoutLeftMs: null,
    stale: assignment.isNodeJob === true,
    result: null,
    isMinimalResult: false,
    resendAtMs: Number.POSITIVE_INFINITY,
    isRestartable: canRestartLocally(assignment.spec),
    restarts: 0,
    recentRestarts: 0,
    restartAtMs: Number.POSITIVE_INFINITY,
    restartBlocker: null,
  };
}

/** Whether the attempt has a process or is about to start one. */
export function mayRun({ phase }: TrackedAttempt): boolean {
  return phase === 'starting' || phase === 'running';
}

/** Whether the attempt is killed when the node's lease expires. */
export function isExclusive(tracked: TrackedAttempt): boolean {
  return tracked.assignment.spec.on_disconnect === 'exclusive';
}
