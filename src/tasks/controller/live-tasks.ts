import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Events } from '../../observability/events/controller.ts';
import type { KnownCaller } from '../../platform/http/api/caller.ts';
import { CallerQuota } from '../../platform/http/controller/caller-quota.ts';
import {
  type FeedTable,
  feedTable,
  type LiveCounts,
  LiveFeed,
} from '../../platform/http/controller/live-feed.ts';
import type { FrameFollower } from '../../platform/http/model/live-table.ts';
import { LiveTable } from '../../platform/http/model/live-table.ts';
import type { Page, Paged, TaskFilter } from '../../platform/store/ports.ts';
import type { LiveTaskTotals, LiveTaskView, TaskView } from '../api/tasks.ts';

export interface LiveTaskOperationsDeps {
  readonly clock: Clock;
  readonly events: Events;
  read(filter: TaskFilter, page: Page): Promise<Paged<TaskView>>;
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
  'group',
  'index',
];

/** Characters of a command that are sent. */
const commandLengthMax = 1000;

/** One page that somebody follows. */
interface Followed {
  readonly feed: LiveFeed;
  /** Who wanted it first. */
  readonly owner: string;
  /** Ends it, when others need the room. */
  readonly over: AbortController;
}

/** Pages of the list of tasks, for those who watch: who wants the same page shares its feed. */
export class LiveTaskOperations {
  readonly #deps: LiveTaskOperationsDeps;
  readonly #feeds = new Map<string, Followed>();
  readonly #places = new CallerQuota(limits.liveFollowersMax);
  readonly counts: LiveCounts = { readers: 0, gaps: 0 };
  #made = 0;

  constructor(deps: LiveTaskOperationsDeps) {
    this.#deps = deps;
  }

  /**
   * Emits a page of the list, then what changes on it: see `LiveFeed.follow`. Rejects with
   * RESOURCE_EXHAUSTED also when too many different pages are followed, and nobody follows more than who
   * asks.
   */
  async follow(
    caller: KnownCaller,
    { filter, page }: { readonly filter: TaskFilter; readonly page: Page },
    lastId: string | undefined,
    follower: FrameFollower,
    signal: AbortSignal,
  ): Promise<void> {
    const { feed, over } = this.#followed(caller.principal.actor, filter, page);
    const either = AbortSignal.any([signal, over.signal]);
    await this.#places.during(caller, () => feed.follow(lastId, follower, either));
  }

  #followed(owner: string, filter: TaskFilter, page: Page): Followed {
    const key = JSON.stringify([filter, page]);
    let followed = this.#feeds.get(key);
    if (followed === undefined) {
      this.#makeRoom(owner);
      followed = { feed: this.#newFeed(filter, page), owner, over: new AbortController() };
    }
    // In the order of use: the first is the one that was wanted least recently.
    this.#feeds.delete(key);
    this.#feeds.set(key, followed);
    return followed;
  }

  #newFeed(filter: TaskFilter, page: Page): LiveFeed {
    const { clock, events } = this.#deps;
    this.#made += 1;
    const list = new TaskList(this.#deps, filter, page);
    return new LiveFeed({
      clock,
      boot: events.boot + this.#made.toString(16).padStart(8, '0'),
      updateEvent: 'task_update',
      counts: this.counts,
      tables: { tasks: list.tasks, totals: list.totals },
    });
  }

  /** Whoever follows most of them has to give one up for others. */
  #makeRoom(newcomer: string): void {
    if (this.#feeds.size < limits.liveTaskListsMax) return;
    for (const [key, { feed }] of this.#feeds) {
      if (feed.followers === 0) return void this.#feeds.delete(key);
    }
    const shares = Map.groupBy(this.#feeds, ([, { owner }]) => owner);
    const own = shares.get(newcomer)?.length ?? 0;
    const [largest = []] = [...shares.values()].toSorted((a, b) => b.length - a.length);
    const [oldest] = largest;
    if (oldest !== undefined && largest.length > own + 1) {
      const [key, { over }] = oldest;
      this.#feeds.delete(key);
      return over.abort();
    }
    throw new MusterError('RESOURCE_EXHAUSTED', 'too many different lists of tasks are followed', {
      details: `at most ${limits.liveTaskListsMax} at once`,
      suggestion: 'follow one that others follow, or read /api/v1/tasks',
    });
  }
}

/** One page of the list: read again when something has happened to a task. */
class TaskList {
  readonly tasks: FeedTable;
  readonly totals: FeedTable;
  readonly #deps: LiveTaskOperationsDeps;
  readonly #filter: TaskFilter;
  readonly #page: Page;
  #seen = -1;
  #rows: readonly LiveTaskView[] = [];
  #total = 0;

  constructor(deps: LiveTaskOperationsDeps, filter: TaskFilter, page: Page) {
    this.#deps = deps;
    this.#filter = filter;
    this.#page = page;
    const rows = new LiveTable<LiveTaskView>(columns, ({ id }) => id);
    const totals = new LiveTable<LiveTaskTotals>(['total_items'], () => '');
    this.tasks = feedTable(rows, () => this.#read());
    this.totals = feedTable(totals, () => [{ total_items: this.#total }]);
  }

  async #read(): Promise<readonly LiveTaskView[]> {
    const { last } = this.#deps.events;
    if (last === this.#seen) return this.#rows;
    const { items, total } = await this.#deps.read(this.#filter, this.#page);
    this.#seen = last;
    this.#total = total;
    this.#rows = items.map((task, position) => ({
      ...task,
      position,
      command: beginningOf(task.command),
    }));
    return this.#rows;
  }
}

/** A command may have half a megabyte, a line of a list has not. */
function beginningOf(command: readonly string[]): readonly string[] {
  let left = commandLengthMax;
  const shown: string[] = [];
  for (const word of command) {
    if (left <= 0) return [...shown, '…'];
    shown.push(word.length > left ? `${word.slice(0, left)}…` : word);
    left -= word.length + 1;
  }
  return shown;
}
