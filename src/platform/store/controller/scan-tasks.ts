/** Reads many tasks without holding all of them in memory. The spec and the result of one can take 1 MiB. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import type { ElementsQuery, Store, TaskFilter, TaskPage } from '../ports.ts';

/**
 * Yields the tasks that `store.tasks` would return for this page, from reads of bounded size. The scan ends
 * early if the task at which it stands is deleted.
 */
export async function* scanTasks(
  store: Pick<Store, 'tasks'>,
  filter: TaskFilter,
  { limit, ...start }: Pick<TaskPage, 'limit' | 'order' | 'after'>,
): AsyncGenerator<TaskRecord> {
  let page = { ...start, offset: 0, limit, bytesMax: taskLimits.taskReadBytesMax };
  while (page.limit > 0) {
    const { items } = await store.tasks(filter, page);
    const last = items.at(-1);
    if (last === undefined) return;
    yield* items;
    page = { ...page, after: last.id, limit: page.limit - items.length };
  }
}

/** Yields the tasks that `store.elements` would return, from reads of one page each. */
export async function* scanElements(
  store: Pick<Store, 'elements'>,
  arrayId: string,
  { by, after: start, limit }: ElementsQuery,
): AsyncGenerator<TaskRecord> {
  let after = start;
  for (let left = limit; left > 0; left -= taskLimits.pageSizeMax) {
    const size = Math.min(left, taskLimits.pageSizeMax);
    const items = await store.elements(arrayId, { by, after, limit: size });
    yield* items;
    const last = items[size - 1];
    if (last === undefined) return;
    after = (by === 'rank' ? last.rank : last.group?.index) ?? Number.MAX_SAFE_INTEGER;
  }
}
