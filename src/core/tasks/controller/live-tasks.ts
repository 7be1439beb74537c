/** Live feeds of the task list, which send a page and then its changes. */

import type { Actor } from '../../../cluster/access/controller.ts';
import type { Events } from '../../../cluster/events/controller.ts';
import { endedStates, type TaskState } from '../../../domain/tasks/states.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import {
  type FeedTable,
  feedTable,
  type LiveCounts,
} from '../../../platform/http/controller/live-feed.ts';
import { SharedFeeds } from '../../../platform/http/controller/shared-feeds.ts';
import { LiveTable } from '../../../platform/http/model/live-table.ts';
import type { Page, Paged, TaskFilter } from '../../../platform/store/ports.ts';
import type { LiveTaskTotals, LiveTaskView, TaskView } from '../api/tasks.ts';

export interface LiveTaskOperationsDeps {
  readonly clock: Clock;
  readonly events: Events;
  read(reader: Actor, filter: TaskFilter, page: Page): Promise<Paged<TaskView>>;
}

const columns: readonly (keyof LiveTaskView)[] = [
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

/** Maximum number of characters of a command to send. */
const commandLengthMax = 1000;

interface Selection {
  /** The rows depend on the principal, so only its own clients share a feed. */
  readonly reader: Actor;
  readonly filter: TaskFilter;
  readonly page: Page;
}

/** Serves live pages of the task list. */
export class LiveTaskOperations extends SharedFeeds<Selection> {
  readonly counts: LiveCounts;

  constructor(deps: LiveTaskOperationsDeps) {
    const counts = { readers: 0, gaps: 0 };
    super({
      clock: deps.clock,
      boot: deps.events.boot,
      updateEvent: 'task_update',
      noun: 'task',
      counts,
      tablesFor: (selection) => {
        const { tasks, totals } = new TaskList(deps, selection);
        return { tasks, totals };
      },
    });
    this.counts = counts;
  }
}

/** One page of the task list. It is read again only after a new cluster event. */
class TaskList {
  readonly tasks: FeedTable;
  readonly totals: FeedTable;
  readonly #deps: LiveTaskOperationsDeps;
  readonly #selection: Selection;
  #lastEvent = -1;
  #rows: readonly LiveTaskView[] = [];
  #total = 0;

  constructor(deps: LiveTaskOperationsDeps, selection: Selection) {
    this.#deps = deps;
    this.#selection = selection;
    const rows = new LiveTable<LiveTaskView>(columns, ({ id }) => id);
    const totals = new LiveTable<LiveTaskTotals>(['total_items'], () => '');
    this.tasks = feedTable(rows, () => this.#read());
    this.totals = feedTable(totals, () => [{ total_items: this.#total }]);
  }

  async #read(): Promise<readonly LiveTaskView[]> {
    const { last } = this.#deps.events;
    if (last === this.#lastEvent) return this.#rows;
    const { items, total } = await readRunningFirst(this.#deps, this.#selection);
    this.#lastEvent = last;
    this.#total = total;
    this.#rows = items.map((task, position) => ({
      ...task,
      position,
      command: truncateCommand(task.command),
    }));
    return this.#rows;
  }
}

/** The sections of the list, in order. Within a section, the newest task comes first. */
const sections: readonly (readonly TaskState[])[] = [
  ['assigned', 'running'],
  ['pending', 'queued'],
  endedStates,
];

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
    const found = await deps.read(reader, { ...filter, states }, rest);
    for (const task of found.items) tasks.set(task.id, task);
    total += found.total;
  }
  return { items: [...tasks.values()], total };
}

/** Truncates a command for display in a list. A full command can be 512 KiB long. */
function truncateCommand(command: readonly string[]): readonly string[] {
  let left = commandLengthMax;
  const shown: string[] = [];
  for (const word of command) {
    if (left <= 0) return [...shown, '…'];
    shown.push(word.length > left ? `${word.slice(0, left)}…` : word);
    left -= word.length + 1;
  }
  return shown;
}
