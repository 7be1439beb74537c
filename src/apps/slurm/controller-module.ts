/** Controller module for the endpoints behind Slurm's commands. */
import { MusterError } from '../../lib/errors.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { slurm } from './api.ts';
import type { SlurmDeps } from './controller/deps.ts';
import { listJobs } from './controller/list.ts';
import { JobNumbers } from './controller/numbers.ts';
import { submitJob } from './controller/submit.ts';

export function slurmModule(
  context: ControllerContext,
  others: Omit<SlurmDeps, 'context' | 'numbers'>,
): ControllerModule {
  const { queue, arrays, access, arrayOperations } = others;
  const numbers = new JobNumbers(context.store, queue.dispatcher, arrays);
  const deps = { ...others, context, numbers };
  return {
    start: () => numbers.start(),
    addEndpoints: (endpoints) =>
      endpoints.add(slurm, {
        submit: (input, call) => submitJob(deps, input, call),
        list: (query, { caller }) => listJobs(deps, query, caller),
        async cancel({ id, indexes }, call) {
          const { caller } = call;
          const job = numbers.finder()(Number(id));
          if (job?.id !== Number(id))
            throw new MusterError('NOT_FOUND', 'Invalid job id specified', {
              suggestion: 'see: squeue',
            });
          access.require(caller, 'task.manage', job);
          const array = numbers.arrayOf(job);
          const result = { work_id: array?.id ?? job.key };
          if (!numbers.isActive(job)) return result;
          if (array && indexes) await arrays.skip(array, indexes, call.commit);
          else if (array) await arrayOperations().endpoints.cancel({ id: array.id }, call);
          else
            await queue.cancel(
              job.key,
              `cancelled by ${caller.principal.actor}`,
              undefined,
              caller.request?.id,
            );
          return result;
        },
      }),
  };
}
