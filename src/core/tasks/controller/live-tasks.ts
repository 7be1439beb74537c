/** Live feeds of the task list and the job list, which send a page and then its changes. */

import type { Actor } from '../../../cluster/access/controller.ts';
import type { Events } from '../../../cluster/events/controller.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { AuthenticatedCaller } from '../../../platform/http/api/caller.ts';
import { CallerQuota } from '../../../platform/http/controller/caller-quota.ts';
import {
  type FeedTable,
  feedTable,
  type LiveCounts,
} from '../../../platform/http/controller/live-feed.ts';
import { SharedFeeds } from '../../../platform/http/controller/shared-feeds.ts';
import { LiveTable } from '../../../platform/http/model/live-table.ts';
import type { Page, Paged } from '../../../platform/store/ports.ts';
import type {
  LiveJobTotals,
  LiveJobView,
  LiveTaskTotals,
  LiveTaskView,
  TaskView,
} from '../api/tasks.ts';
import { countFailed, type JobFilter, type JobListDeps, readJobs } from './job-list.ts';
import { type JobRow, sections, truncateCommand } from './job-rows.ts';
import { compileJobSearch, type JobSearch } from './job-search.ts';

export interface LiveTaskOperationsDeps extends JobListDeps {
  readonly clock: Clock;
  readonly events: Events;
  readonly programs: { readonly version: number };
}

const taskColumns: readonly (keyof LiveTaskView)[] = [
  'position',
  'id',
  'name',
  'state',
  'reason',
  'owner',
  'priority',
  'driver',
  'command',
  'node',
  'node_id',
  'attempt',
  'retries',
  'exit_code',
  'signal',
  'created_at',
  'started_at',
  'ended_at',
  'execution_ms',
  'isolation_level',
  'array',
  'index',
  'is_replica',
];

const jobColumns: readonly (keyof LiveJobView)[] = [
  'position',
  'kind',
  'id',
  'name',
  'state',
  'reason',
  'owner',
  'priority',
  'command',
  'nodes',
  'attempt',
  'exit_code',
  'signal',
  'created_at',
  'started_at',
  'execution_ms',
  'index',
  'counts',
  'calls',
  'remaining_ms',
];

export interface Selection {
  readonly list: 'tasks' | 'jobs';
  /** The rows depend on the principal, so only its own clients share a feed. */
  readonly reader: Actor;
  readonly filter: JobFilter;
  /** Only for the job list. */
  readonly search?: JobSearch;
  readonly page: Page;
}

const searchesMax = 4;
/** A live search pauses for this multiple of its duration, so that it takes a tenth of the time at most. */
const searchPauseFactor = 9;

/** Serves live pages of both lists. */
export class LiveTaskOperations extends SharedFeeds<Selection> {
  readonly counts: LiveCounts;
  readonly #deps: LiveTaskOperationsDeps;
  readonly #searchQuota = new CallerQuota(searchesMax);

  constructor(deps: LiveTaskOperationsDeps) {
    const counts = { readers: 0, gaps: 0 };
    super({
      clock: deps.clock,
      boot: deps.events.boot,
      updateEvent: 'task_update',
      noun: 'task',
      counts,
      tablesFor: (selection) =>
        (selection.list === 'jobs' ? jobTables : taskTables)(deps, selection),
    });
    this.counts = counts;
    this.#deps = deps;
  }

  /** Reads a page of the job list once. Rejects with RESOURCE_EXHAUSTED at the limit of concurrent reads. */
  search(
    caller: AuthenticatedCaller,
    { filter, search = {}, page }: Selection,
  ): Promise<Paged<JobRow>> {
    const read = compileJobSearch(this.#deps, caller, filter, search);
    return this.#searchQuota.withSlot(caller, () => read(page));
  }
}

function taskTables(deps: LiveTaskOperationsDeps, selection: Selection): Record<string, FeedTable> {
  const read = cachedUntilChange(
    () => String(deps.events.last),
    () => readRunningFirst(deps, selection),
  );
  const rows = new LiveTable<LiveTaskView>(taskColumns, ({ id }) => id);
  const totals = new LiveTable<LiveTaskTotals>(['total_items'], () => '');
  return {
    tasks: feedTable(rows, async () => positioned((await read.refresh()).items)),
    totals: feedTable(totals, () => [{ total_items: read.latest?.total ?? 0 }]),
  };
}

function jobTables(
  deps: LiveTaskOperationsDeps,
  { reader, filter, search, page }: Selection,
): Record<string, FeedTable> {
  const { clock } = deps;
  const searched = search && compileJobSearch(deps, reader, filter, search);
  let pausedUntilMs = Number.NEGATIVE_INFINITY;
  const readPage = async () => {
    if (searched === undefined) return await readJobs(deps, reader, filter, page);
    const startMs = clock.now();
    const found = await searched(page);
    pausedUntilMs = clock.now() + searchPauseFactor * (clock.now() - startMs);
    return found;
  };
  // A job array can end without an event, if it is cancelled while it has no task.
  const versionOf = () =>
    `${deps.events.last} ${deps.arrays.unfinished().length} ${deps.arrays.all.length} ${deps.programs.version}`;
  const read = cachedUntilChange(versionOf, async () => ({
    ...(await readPage()),
    failed: await countFailed(deps),
  }));
  const rows = new LiveTable<LiveJobView>(jobColumns, ({ id, owner }) => `${owner} ${id}`);
  const totals = new LiveTable<LiveJobTotals>(['total_items', 'tasks_failed'], () => '');
  return {
    jobs: feedTable(rows, async () => {
      const paused = clock.now() < pausedUntilMs ? read.latest : undefined;
      return positioned((paused ?? (await read.refresh())).items);
    }),
    totals: feedTable(totals, () => [
      { total_items: read.latest?.total ?? 0, tasks_failed: read.latest?.failed ?? 0 },
    ]),
  };
}

/** `refresh` reads the value again only if the version has changed. */
function cachedUntilChange<Value>(versionOf: () => string, read: () => Promise<Value>) {
  let cached: { readonly version: string; readonly value: Value } | undefined;
  return {
    get latest() {
      return cached?.value;
    },
    async refresh(): Promise<Value> {
      const version = versionOf();
      if (cached?.version !== version) cached = { version, value: await read() };
      return cached.value;
    },
  };
}

function positioned<Row extends Pick<TaskView, 'command'>>(rows: readonly Row[]) {
  return rows.map((row, position) => ({ ...row, position, command: truncateCommand(row.command) }));
}

/** Reads one page of the list. Each section has its own query, so that the store need not sort. */
async function readRunningFirst(
  deps: LiveTaskOperationsDeps,
  { reader, filter, page: { offset, limit } }: Selection,
): Promise<Paged<TaskView>> {
  // A task that changes state between two queries is returned twice or not at all. The event of that
  // change causes another read.
  const tasks = new Map<string, TaskView>();
  const { states: wanted = [] } = filter;
  let total = 0;
  for (const section of sections) {
    const states = section.filter((state) => wanted.length === 0 || wanted.includes(state));
    if (states.length === 0) continue;
    const rest = { offset: Math.max(0, offset - total), limit: limit - tasks.size };
    const found = await deps.tasks.records({ ...filter, states }, rest);
    for (const task of found.items) tasks.set(task.id, deps.tasks.viewFor(reader, task));
    total += found.total;
  }
  return { items: [...tasks.values()], total };
}
