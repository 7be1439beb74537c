/** Shows the function workers of a program as one row. */
import type { ListPage } from '../../client/transport.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { leadingWorker } from '../../core/tasks/programs/model.ts';

/** The number of tasks that are read at most to fill the rows of one section of a table. */
const scannedTasksMax = 1000;

/** Any user can set the id of a program, so the owner is part of the key. */
const keyOf = ({ id, owner, program }: TaskView) => (program ? `${owner} ${program.id}` : id);

/** Replaces the workers of each program with the one that stands for it. */
export function oneForEachProgram(tasks: readonly TaskView[]): readonly TaskView[] {
  return [...Map.groupBy(tasks, keyOf).values()].map((workers) => leadingWorker(workers));
}

/**
 * Reads enough tasks for `count` rows. The total omits the workers that have joined another row.
 * @param earlier The rows of earlier sections, whose programs get no second row.
 */
export async function readRows(
  read: (count: number) => Promise<ListPage<TaskView>>,
  count: number,
  earlier: readonly TaskView[],
): Promise<ListPage<TaskView>> {
  const shown = new Set(earlier.map(keyOf));
  for (let scanned = Math.max(1, count); ; scanned = Math.min(4 * scanned, scannedTasksMax)) {
    const { items, total } = await read(scanned);
    const rows = oneForEachProgram(items).filter((task) => !shown.has(keyOf(task)));
    if (rows.length >= count || items.length < scanned || scanned >= scannedTasksMax)
      return { items: rows, total: total - items.length + rows.length };
  }
}
