/** Lists and stops the work of an owner: tasks, job arrays, schedules and services. */
import type { OwnedWork } from '../../../cluster/accounts/controller/user-operations.ts';
import type { JobArrays } from '../../../core/tasks/arrays/controller/arrays.ts';
import type { Queue } from '../../../core/tasks/controller/queue.ts';
import type { Schedules } from '../../../core/tasks/schedules/controller.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import type { Services } from './services.ts';

export interface WorkSources {
  readonly services: Services;
  readonly arrays: JobArrays;
  readonly schedules: Schedules;
  readonly queue: Pick<Queue, 'dispatcher' | 'cancel'>;
}

export function ownedWork(sources: WorkSources): OwnedWork {
  const { services, arrays, schedules, queue } = sources;
  const servicesOf = (owner: string) =>
    services.all.filter((service) => service.owner === owner && !service.isStopped);
  return {
    activeOf(owner) {
      const isOwn = (work: Owned) => work.owner === owner;
      const tasks = [...queue.dispatcher.activeTasks()].filter(({ group }) => group === null);
      const active = schedules.all.filter(({ isPaused }) => !isPaused);
      return [
        ...servicesOf(owner).map(({ name }) => `service ${name}`),
        ...active.filter(isOwn).map(({ id }) => `schedule ${id}`),
        ...[...arrays.unfinished()].filter(isOwn).map(({ id }) => `job array ${id}`),
        ...tasks.filter(isOwn).map(({ id }) => `task ${id}`),
      ];
    },
    async stop(owner, reason) {
      await Promise.all([
        ...servicesOf(owner).map((one) => services.save({ ...one, isStopped: true }, commitWith())),
        stopBatchWork(sources, (work) => (work.owner === owner ? reason : undefined)),
      ]);
    },
  };
}

/**
 * Pauses the schedules, and cancels the job arrays and tasks, for which `reasonFor` returns a reason.
 * Resolves with their ids. It is idempotent.
 */
export async function stopBatchWork(
  { arrays, schedules, queue }: WorkSources,
  reasonFor: (work: Owned & { readonly spec: TaskSpec }) => string | undefined,
): Promise<string[]> {
  const stopped: string[] = [];
  // Each save changes memory at once. Awaiting one in a loop would make the remaining records stale.
  const saves: Promise<unknown>[] = [];
  for (const schedule of schedules.all) {
    if (schedule.isPaused || reasonFor(schedule) === undefined) continue;
    stopped.push(schedule.id);
    saves.push(schedules.save({ ...schedule, isPaused: true }, commitWith()));
  }
  for (const array of arrays.unfinished()) {
    const cancelReason = reasonFor(array);
    if (array.cancelReason !== null || cancelReason === undefined) continue;
    stopped.push(array.id);
    saves.push(arrays.save({ ...array, cancelReason }, commitWith()));
  }
  await Promise.all(saves);
  const cancellations = [...queue.dispatcher.activeTasks()].flatMap((task) => {
    const reason = task.cancelReason === null ? reasonFor(task) : undefined;
    if (reason === undefined) return [];
    if (task.group === null) stopped.push(task.id);
    return queue.cancel(task.id, reason).catch((error: unknown) => {
      // CONFLICT means that the task has ended in the meantime.
      if (toMusterError(error).code !== 'CONFLICT') throw error;
    });
  });
  await Promise.all(cancellations);
  return stopped;
}
