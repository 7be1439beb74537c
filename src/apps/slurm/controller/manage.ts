/** Cancels, requeues and signals jobs by their numbers. */

import { MusterError } from '../../../lib/errors.ts';
import { displayName } from '../../../lib/principals.ts';
import type { Call } from '../../../platform/controller.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import type { Input } from '../../../platform/http/api/endpoint.ts';
import type { slurm } from '../api.ts';
import { requeueReason } from '../model/job.ts';
import type { SlurmDeps } from './deps.ts';
import { callingTaskId } from './tokens.ts';

type InputOf<Name extends keyof typeof slurm> = Input<(typeof slurm)[Name]>;

const noSuchJob = () =>
  new MusterError('NOT_FOUND', 'Invalid job id specified', { suggestion: 'see: squeue' });

function managedJob({ numbers, access }: SlurmDeps, id: string, caller: AuthenticatedCaller) {
  const job = numbers.finder()(Number(id));
  if (!job) throw noSuchJob();
  access.require(caller, 'task.manage', job);
  if (callingTaskId(caller) !== undefined && !access.owns(caller, job))
    throw new MusterError('PERMISSION_DENIED', 'a job can change only the jobs of its submitter');
  return { job, array: numbers.arrayOf(job) };
}

/** Returns the task of a job or of an element. The first rank stands for a multi-node job. */
function runningTask(deps: SlurmDeps, id: string, caller: AuthenticatedCaller) {
  const { job, array } = managedJob(deps, id, caller);
  const { dispatcher } = deps.queue;
  const task = array
    ? dispatcher
        .tasksInGroup(array.id)
        .find(
          ({ record }) => record.group?.index === array.first + (Number(id) - job.id) * array.step,
        )?.record
    : dispatcher.task(job.key);
  if (task?.state === 'assigned' || task?.state === 'running') return task;
  throw new MusterError('CONFLICT', `job ${id} is not running`);
}

export async function cancelJob(deps: SlurmDeps, { id, indexes }: InputOf<'cancel'>, call: Call) {
  const { caller } = call;
  const { job, array } = managedJob(deps, id, caller);
  if (job.id !== Number(id)) throw noSuchJob();
  const result = { work_id: array?.id ?? job.key };
  if (!deps.numbers.isActive(job)) return result;
  const reason = `cancelled by ${displayName(caller.principal.actor)}`;
  if (!array) await deps.queue.cancel(job.key, reason, undefined, caller.request?.id);
  else if (indexes && !array.spec.nodes) await deps.arrays.skip(array, indexes, call.commit);
  else await deps.arrayOperations().endpoints.cancel({ id: array.id }, call);
  return result;
}

export async function holdJob(deps: SlurmDeps, { id, held }: InputOf<'hold'>, call: Call) {
  const { job, array } = managedJob(deps, id, call.caller);
  if (job.id !== Number(id))
    throw new MusterError('INVALID_ARGUMENT', 'Only a whole job array can be held or released', {
      suggestion: `run: scontrol ${held ? 'hold' : 'release'} ${job.id}`,
    });
  if (!deps.numbers.isActive(job)) throw new MusterError('CONFLICT', 'Job has already finished');
  await deps.gates.setHeld(job, held, call.commit);
  return { work_id: array?.id ?? job.key };
}

export async function requeueJob(deps: SlurmDeps, { id }: InputOf<'requeue'>, { caller }: Call) {
  const task = runningTask(deps, id, caller);
  if (task.spec.restart === 'no')
    throw new MusterError('CONFLICT', `Requested operation is presently disabled for job ${id}`, {
      suggestion: 'submit the job with: sbatch --requeue',
    });
  await deps.queue.requeue(task.id, requeueReason);
  return { work_id: task.id };
}

export async function signalJob(
  deps: SlurmDeps,
  { id, signal, target }: InputOf<'signal'>,
  { caller }: Call,
) {
  const { id: taskId, attempt, nodeId } = runningTask(deps, id, caller);
  await deps.links.request(nodeId ?? '', 'job_signal_request', {
    task_id: taskId,
    attempt,
    signal,
    target,
  });
  return { work_id: taskId };
}
