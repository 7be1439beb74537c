/** Shows the function workers of a program as one row. */
import type { MusterClient } from '../../client/muster-client.ts';
import type { ListPage } from '../../client/transport.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { leadingWorker, runTimeOf, workersReadMax } from '../../core/tasks/programs/model.ts';

/** The number of tasks that are read at most to fill the rows of one section of a table. */
const scannedTasksMax = 1000;

/** Any user can set the id of a program, so the owner is part of the key. */
const keyOf = ({ id, owner, program }: TaskView) => (program ? `${owner} ${program.id}` : id);

/** Replaces the workers of each program with the one that stands for it, with the nodes and times of all. */
export function oneForEachProgram(tasks: readonly TaskView[]): readonly TaskView[] {
  return [...Map.groupBy(tasks, keyOf).values()].map(rowOf);
}

function rowOf(tasks: readonly TaskView[]): TaskView {
  const leader = leadingWorker(tasks);
  if (tasks.length === 1) return leader;
  const nodes = [...new Set(tasks.flatMap(({ node }) => node ?? []))].toSorted();
  const [createdAt = leader.created_at] = tasks.map((task) => task.created_at).toSorted();
  return { ...leader, ...runTimeOf(tasks), node: nodes.join(',') || null, created_at: createdAt };
}

/** Returns the row for the name of a task, which is that of the whole program if the task is a worker. */
export async function readRow(client: MusterClient, name: string): Promise<TaskView> {
  const task = await client.request('GET /tasks/:id', { id: name });
  if (task.program === undefined || task.name !== name) return task;
  const { items } = await client.first('GET /tasks', { name, owner: task.owner }, workersReadMax);
  return rowOf([task, ...items.filter((one) => one.id !== task.id && keyOf(one) === keyOf(task))]);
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
  for (let scanned = count + 1; ; scanned = Math.min(4 * scanned, scannedTasksMax)) {
    const { items, total } = await read(scanned);
    const rows = oneForEachProgram(items).filter((task) => !shown.has(keyOf(task)));
    // The last row may have further workers, so it does not count.
    if (rows.length > count || items.length < scanned || scanned >= scannedTasksMax)
      return { items: rows, total: total - items.length + rows.length };
  }
}
