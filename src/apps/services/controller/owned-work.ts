/** Lists and stops the work of an owner: tasks, job arrays, schedules and services. */

import type { OwnedWork } from '../../../cluster/accounts/controller/user-operations.ts';
import type { JobArrays } from '../../../core/tasks/arrays/controller/arrays.ts';
import { cancelBuilds } from '../../../core/tasks/controller/cancel-builds.ts';
import type { Queue } from '../../../core/tasks/controller/queue.ts';
import type { Schedules } from '../../../core/tasks/schedules/controller.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { toMusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import { replicaSpecs, type ServiceRecord } from '../model/service.ts';
import type { Services } from './services.ts';

export interface WorkSources {
  readonly services: Services;
  readonly arrays: JobArrays;
  readonly schedules: Schedules;
  readonly queue: Pick<Queue, 'dispatcher' | 'cancel'>;
}

export function ownedWork(sources: WorkSources, links: Pick<Links, 'sendTo'>): OwnedWork {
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
    cancelBuilds: (account) => cancelBuilds(links, queue.dispatcher, account),
    async stop(owner, reason) {
      await Promise.all([
        ...servicesOf(owner).map((one) => services.save({ ...one, isStopped: true }, commitWith())),
        stopBatchWork(sources, (work) => (work.owner === owner ? reason : undefined)),
      ]);
    },
  };
}

/** Returns why a task, job array, schedule or service must stop, or undefined. */
export type ReasonToStop = (
  work: Owned & { readonly id: string; readonly spec: TaskSpec },
) => string | undefined;

function isForbidden(service: ServiceRecord, version: TaskSpec, reasonFor: ReasonToStop): boolean {
  return replicaSpecs({ spec: version, replicas: service.replicas }).some(
    (spec) => reasonFor({ ...service, spec }) !== undefined,
  );
}

/**
 * Drops the version history if the previous version must not run, because an automatic rollback checks no
 * access. An older version must not take its place: the names that it uses are not reserved.
 */
export function withoutForbiddenVersions(
  service: ServiceRecord,
  reasonFor: ReasonToStop,
): ServiceRecord {
  const [previous] = service.earlier;
  return previous && isForbidden(service, previous.spec, reasonFor)
    ? { ...service, earlier: [] }
    : service;
}

/** Stops the work of these owners for which there is a reason. Resolves with the names or ids. Idempotent. */
export async function stopWork(
  sources: WorkSources,
  owners: ReadonlySet<string>,
  reasonFor: ReasonToStop,
): Promise<string[]> {
  const { services } = sources;
  const stopped: string[] = [];
  // Each save changes memory at once. Awaiting one in a loop would make the remaining records stale.
  const saves: Promise<unknown>[] = [];
  for (const service of services.all.filter(({ owner }) => owners.has(owner))) {
    const next = withoutForbiddenVersions(service, reasonFor);
    const stops = !service.isStopped && isForbidden(service, service.spec, reasonFor);
    if (stops) stopped.push(service.name);
    if (stops || next !== service)
      saves.push(services.save({ ...next, isStopped: service.isStopped || stops }, commitWith()));
  }
  const batchWork = stopBatchWork(sources, (work) =>
    owners.has(work.owner) ? reasonFor(work) : undefined,
  );
  const [others] = await Promise.all([batchWork, ...saves]);
  return [...stopped, ...others];
}

/**
 * Pauses the schedules, and cancels the job arrays and tasks, for which `reasonFor` returns a reason.
 * Resolves with their ids. It is idempotent.
 */
async function stopBatchWork(
  { arrays, schedules, queue }: WorkSources,
  reasonFor: ReasonToStop,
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
