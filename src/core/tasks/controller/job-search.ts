/** Filters and sorts the job list by its columns. No index serves that, so it reads the whole history. */

import type { Actor } from '../../../cluster/access/controller.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { TaskRecord } from '../../../domain/tasks/records.ts';
import { compileListQuery } from '../../../lib/list-query.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Page, Paged } from '../../../platform/store/ports.ts';
import { jobColumns, jobFields } from '../model/job-columns.ts';
import { programOf } from '../programs/model.ts';
import {
  arrayRows,
  groupedRows,
  groupedTasksMax,
  type JobFilter,
  type JobListDeps,
  otherWorkers,
  rowOf,
} from './job-list.ts';
import { type JobRow, sections, truncateCommand } from './job-rows.ts';

/** The filter language of lists, and the key of a column with a leading `-` for descending order. */
export interface JobSearch {
  readonly filter?: string;
  readonly sort?: string;
}

/** The number of tasks that are read at once. Other requests are served between two reads. */
const tasksPerRead = 1000;

/**
 * Returns a function that reads one page of the matches. It holds only the rows up to the end of that page.
 * @throws INVALID_ARGUMENT if the filter or the sort order is invalid.
 */
export function compileJobSearch(
  deps: JobListDeps & { readonly clock: Clock },
  reader: Actor,
  filter: JobFilter,
  { filter: text = '', sort }: JobSearch,
): (page: Page) => Promise<Paged<JobRow>> {
  const now = () => deps.clock.wallNow();
  const columns = jobColumns(now);
  const matching = compileListQuery<JobRow>({ filter: text }, columns, jobFields(now));
  const sorted = compileListQuery<JobRow>(sort === undefined ? {} : { sort }, columns);
  return async ({ offset, limit }) => {
    const first = (rows: readonly JobRow[]) =>
      sorted(rows.toSorted(byDefaultOrder)).slice(0, offset + limit);
    let kept: JobRow[] = [];
    let total = 0;
    for await (const rows of scanRows(deps, reader, filter)) {
      const matches = matching(
        rows.map((row) => ({ ...row, command: truncateCommand(row.command) })),
      );
      total += matches.length;
      kept.push(...matches);
      if (kept.length > 2 * (offset + limit)) kept = first(kept);
    }
    return { items: first(kept).slice(offset), total };
  };
}

const sectionOf = ({ state }: JobRow) => sections.findIndex((states) => states.includes(state));

function byDefaultOrder(a: JobRow, b: JobRow): number {
  const newestFirst = Number(a.created_at < b.created_at) - Number(a.created_at > b.created_at);
  return sectionOf(a) - sectionOf(b) || newestFirst;
}

async function* scanRows(deps: JobListDeps, reader: Actor, jobFilter: JobFilter) {
  yield arrayRows(deps, reader, jobFilter);
  const { kind, program, ...filter } = jobFilter;
  if (kind === 'array') return;
  const query = { group: null, ...filter, isReplica: kind === 'replica' };
  const page = { offset: 0, limit: tasksPerRead, bytesMax: taskLimits.taskReadBytesMax };
  const workers: TaskRecord[] = [];
  let { items } = await deps.tasks.records(query, page);
  for (let last = items.at(-1); last !== undefined; last = items.at(-1)) {
    const rows: JobRow[] = [];
    for (const task of items) {
      const own = programOf(task);
      if (program !== undefined && own !== program) continue;
      if (own !== undefined && workers.length < groupedTasksMax) workers.push(task);
      else rows.push(rowOf(deps, reader, task));
    }
    yield rows;
    await new Promise(setImmediate);
    ({ items } = await deps.tasks.records(query, { ...page, after: last.id }));
  }
  const others = await otherWorkers(deps, jobFilter, workers);
  const unique = new Map([...workers, ...others].map((task) => [task.id, task]));
  yield groupedRows(deps, reader, [...unique.values()], jobFilter);
}
