/** Stops the work whose owner has lost a grant. */

import { toMusterError } from '../../lib/errors.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import type { Groups } from '../../tasks/arrays/controller/arrays.ts';
import type { Queue } from '../../tasks/controller/queue.ts';
import type { TaskOperations } from '../../tasks/controller/tasks.ts';
import type { TaskSpec } from '../../tasks/model/spec.ts';
import type { Schedules } from '../../tasks/schedules/controller.ts';
import type { Services } from '../controller/services.ts';
import { replicaSpecs, type ServiceRecord } from '../model/service.ts';

export interface Workloads {
  readonly services: Services;
  readonly groups: Groups;
  readonly schedules: Schedules;
  readonly queue: Pick<Queue, 'dispatcher' | 'cancel'>;
  readonly tasks: TaskOperations;
}

function isRevoked(
  tasks: TaskOperations,
  { owner, replicas }: ServiceRecord,
  spec: TaskSpec,
): boolean {
  return replicaSpecs({ spec, replicas }).some(
    (one) => tasks.revokedReference(owner, one) !== undefined,
  );
}

/**
 * Drops the version history if the previous version relies on a revoked grant, because an automatic rollback
 * checks no access. An older version must not take its place: the names that it uses are not reserved.
 */
export function withoutRevokedVersions(
  tasks: TaskOperations,
  service: ServiceRecord,
): ServiceRecord {
  const [previous] = service.earlier;
  return previous && isRevoked(tasks, service, previous.spec)
    ? { ...service, earlier: [] }
    : service;
}

/**
 * Stops the services, pauses the schedules, and cancels the job arrays and tasks of these owners that rely
 * on a revoked grant. Resolves with their names or ids. It is idempotent.
 */
export async function stopRevokedWork(
  { services, groups, schedules, queue, tasks }: Workloads,
  owners: ReadonlySet<string>,
): Promise<string[]> {
  const reasonFor = ({ owner, spec }: { readonly owner: string; readonly spec: TaskSpec }) => {
    const revoked = owners.has(owner) ? tasks.revokedReference(owner, spec) : undefined;
    return revoked && `the grant on the ${revoked.kind} ${revoked.name} was revoked`;
  };
  const stopped: string[] = [];
  // Each save changes memory at once. Awaiting one in a loop would make the remaining records stale.
  const saves: Promise<unknown>[] = [];
  for (const service of services.all.filter(({ owner }) => owners.has(owner))) {
    const next = withoutRevokedVersions(tasks, service);
    const stops = !service.isStopped && isRevoked(tasks, service, service.spec);
    if (stops) stopped.push(service.name);
    if (stops || next !== service)
      saves.push(services.save({ ...next, isStopped: service.isStopped || stops }, commitWith()));
  }
  for (const schedule of schedules.all) {
    if (schedule.isPaused || reasonFor(schedule) === undefined) continue;
    stopped.push(schedule.id);
    saves.push(schedules.save({ ...schedule, isPaused: true }, commitWith()));
  }
  for (const group of groups.unfinished()) {
    const cancelReason = reasonFor(group);
    if (group.cancelReason !== null || cancelReason === undefined) continue;
    stopped.push(group.id);
    saves.push(groups.save({ ...group, cancelReason }, commitWith()));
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
