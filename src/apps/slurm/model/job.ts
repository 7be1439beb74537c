/** What the controller, a node and the commands inside a job agree on. */
import type { Ending } from '../../../core/scheduler/attempt-result.ts';

/** The directory in a job's sandbox that has its commands and its state. The scripts also name it. */
export const jobDirectory = '/tmp/.slurm';
/** The time limit of a command that a node runs in a job's sandbox. */
export const enterTimeoutMs = 10_000;

/** How the commands inside a job reach the API. job.sh stores it as `api.json`. */
export interface JobAccess {
  readonly servers: readonly string[];
  readonly ca: string;
  /** `mj1.TASK.ATTEMPT.SIGNATURE`, signed by the identity key of the attempt's node. */
  readonly token: string;
}

/** The bytes that the signature in a token covers. */
export const tokenMessage = (clusterId: string, taskId: string, attempt: number): Uint8Array =>
  new TextEncoder().encode(`muster job token\0${clusterId}\0${taskId}\0${attempt}`);

export const requeueReason = 'requeued with scontrol';

/** Completes Slurm's message `*** JOB 1 ON NODE CANCELLED AT TIME`, which people and tools search for. */
export function causeText({ status, reason }: Ending): string {
  if (status === 'cancelled') return '';
  if (status === 'timeout') return ' DUE TO TIME LIMIT';
  if (reason === requeueReason) return ' DUE TO JOB REQUEUE';
  return status === 'preempted' ? ' DUE TO PREEMPTION' : ` (${reason})`;
}
