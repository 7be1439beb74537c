/** Submits, retries, lists and cancels jobs. A request that is repeated with its key creates no task. */

import type { LiveJobView, TaskSpec, TaskView } from '../../src/client/client.ts';
import type { TaskRetry } from '../../src/core/tasks/model/retry-changes.ts';
import { isArrayId } from '../../src/lib/ids.ts';
import { allPages } from '../model/rows.ts';
import { call, request, toApiError } from './api.ts';

export function submitTask(spec: TaskSpec, idempotencyKey: string): Promise<TaskView> {
  return call('POST', '/tasks', { body: spec, idempotencyKey });
}

export function retryTask(
  id: string,
  idempotencyKey: string,
  changes: TaskRetry = {},
): Promise<TaskView> {
  return call('POST', `/tasks/${id}/retry`, { body: changes, idempotencyKey });
}

/** Returns every match of the job list's query. */
export function allJobs(query: Readonly<Record<string, string>>): Promise<readonly LiveJobView[]> {
  return allPages((page) =>
    call('GET', `/jobs?${new URLSearchParams({ ...query, page: String(page) })}`),
  );
}

/** Also succeeds if the task or job array has ended in the meantime. */
export async function cancelJob(id: string): Promise<void> {
  const route = isArrayId(id) ? 'POST /arrays/:id/cancel' : 'POST /tasks/:id/cancel';
  await request(route, { id }).catch((thrown: unknown) => {
    if (toApiError(thrown).code !== 'CONFLICT') throw thrown;
  });
}

/** An element that has not completed runs again within its job array, which then has its result. */
export function arrayToRepair({ array, state }: TaskView): string | null {
  return state === 'completed' ? null : array;
}
