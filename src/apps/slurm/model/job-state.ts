/** Translates the state of a task into Slurm's job states and reasons. */
import { isHeld } from '../../../core/scheduler/gang.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';

export const jobStates = [
  'PENDING',
  'RUNNING',
  'COMPLETING',
  'COMPLETED',
  'FAILED',
  'CANCELLED',
  'TIMEOUT',
  'OUT_OF_MEMORY',
  'NODE_FAIL',
  'REQUEUED',
] as const;
export type JobState = (typeof jobStates)[number];

export const activeJobStates: readonly JobState[] = ['PENDING', 'RUNNING', 'COMPLETING'];

/** The partition that contains every node. */
export const defaultPartition = 'all';

/** The variables of a spec that hold what only Slurm's commands display. */
export const detailVariables = {
  partition: 'SLURM_JOB_PARTITION',
  account: 'SLURM_JOB_ACCOUNT',
  dependency: 'SLURM_JOB_DEPENDENCY',
  qos: 'SLURM_JOB_QOS',
  tasks: 'SLURM_NTASKS',
  cpus_per_task: 'SLURM_CPUS_PER_TASK',
  uid: 'SLURM_JOB_UID',
  comment: 'MUSTER_SLURM_COMMENT',
  command: 'MUSTER_SLURM_COMMAND',
  directory: 'MUSTER_SLURM_DIRECTORY',
  input: 'MUSTER_SLURM_INPUT',
  output: 'MUSTER_SLURM_OUTPUT',
  error: 'MUSTER_SLURM_ERROR',
  requeue: 'MUSTER_SLURM_REQUEUE',
} as const;

export function jobStateOf(task: TaskRecord, wallMs: number): readonly [JobState, reason: string] {
  const { state, spec, attempt, losses, outcome, cancelReason, notBefore } = task;
  // A rank that has ended waits for the others.
  if (isHeld(task)) return [cancelReason === null ? 'RUNNING' : 'COMPLETING', 'None'];
  switch (state) {
    case 'pending':
      return ['PENDING', spec.after && (notBefore ?? 0) <= wallMs ? 'Dependency' : 'BeginTime'];
    case 'queued':
      return ['PENDING', 'Resources'];
    case 'assigned':
    case 'running':
      return [cancelReason === null ? 'RUNNING' : 'COMPLETING', 'None'];
    case 'completed':
      return ['COMPLETED', 'None'];
    case 'cancelled':
      return ['CANCELLED', 'None'];
    case 'timeout':
      return ['TIMEOUT', 'TimeLimit'];
    case 'failed':
      if (outcome?.usage?.oom_kills) return ['OUT_OF_MEMORY', 'OutOfMemory'];
      // The last attempt of a job that may not be requeued has a result even if its node has rebooted.
      if (outcome === null || losses >= attempt) return ['NODE_FAIL', 'NodeDown'];
      return ['FAILED', 'NonZeroExitCode'];
  }
}
