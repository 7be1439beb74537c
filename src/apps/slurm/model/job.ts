/** What the controller, a node and the commands inside a job agree on. */
import type { Ending } from '../../../core/scheduler/attempt-result.ts';

/** The directory in a job's sandbox that has its commands and its state. The scripts also name it. */
export const jobDirectory = '/tmp/.slurm';
/** The time limit of a command that a node runs in a job's sandbox. */
export const enterTimeoutMs = 10_000;

export const requeueReason = 'requeued with scontrol';

/** Completes Slurm's message `*** JOB 1 ON NODE CANCELLED AT TIME`, which people and tools search for. */
export function causeText({ status, reason }: Ending): string {
  if (status === 'cancelled') return '';
  if (status === 'timeout') return ' DUE TO TIME LIMIT';
  if (reason === requeueReason) return ' DUE TO JOB REQUEUE';
  return status === 'preempted' ? ' DUE TO PREEMPTION' : ` (${reason})`;
}
