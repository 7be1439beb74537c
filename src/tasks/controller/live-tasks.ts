/** Live feeds of the task list, which send a page and then its changes. */
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Events } from '../../observability/events/controller.ts';
import type { AuthenticatedCaller } from '../../platform/http/api/caller.ts';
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
import { taskLimits } from '../limits.ts';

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

/** Maximum number of characters of a command to send. */
const commandLengthMax = 1000;

/** The feed for one filter and page. */
interface SharedFeed {
  readonly feed: LiveFeed;
  /** The caller that opened the feed. */
  readonly owner: string;
  /** Aborted when the feed is evicted. */
  readonly eviction: AbortController;
}

/** Serves live pages of the task list. Clients that request the same page share one feed. */
export class LiveTaskOperations {
  readonly #deps: LiveTaskOperationsDeps;
  readonly #feeds = new Map<string, SharedFeed>();
  readonly #quota = new CallerQuota(taskLimits.liveFollowersMax);
  readonly counts: LiveCounts = { readers: 0, gaps: 0 };
  #feedCount = 0;

  constructor(deps: LiveTaskOperationsDeps) {
    this.#deps = deps;
  }

  /**
   * Emits a page of the list, then its changes; see `LiveFeed.follow`. Also rejects with
   * RESOURCE_EXHAUSTED if the number of feeds is at its limit and none can be evicted.
   */
  async follow(
    caller: AuthenticatedCaller,
    { filter, page }: { readonly filter: TaskFilter; readonly page: Page },
    lastId: string | undefined,
    follower: FrameFollower,
    signal: AbortSignal,
  ): Promise<void> {
    const { feed, eviction: evicted } = this.#feedFor(caller.principal.actor, filter, page);
    const combined = AbortSignal.any([signal, evicted.signal]);
    await this.#quota.withSlot(caller, () => feed.follow(lastId, follower, combined));
  }

  #feedFor(owner: string, filter: TaskFilter, page: Page): SharedFeed {
    const key = JSON.stringify([filter, page]);
    let shared = this.#feeds.get(key);
    if (shared === undefined) {
      this.#evictIfFull(owner);
      shared = { feed: this.#newFeed(filter, page), owner, eviction: new AbortController() };
    }
    // Keep the map ordered from least to most recently used.
    this.#feeds.delete(key);
    this.#feeds.set(key, shared);
    return shared;
  }

  #newFeed(filter: TaskFilter, page: Page): LiveFeed {
    const { clock, events } = this.#deps;
    this.#feedCount += 1;
    const list = new TaskList(this.#deps, filter, page);
    return new LiveFeed({
      clock,
      boot: events.boot + this.#feedCount.toString(16).padStart(8, '0'),
      updateEvent: 'task_update',
      counts: this.counts,
      tables: { tasks: list.tasks, totals: list.totals },
    });
  }

  /**
   * Makes room for a new feed when the number of feeds is at its limit. Closes a feed that has no
   * clients or, if there is none, the least recently used feed of the caller that has opened the
   * most.
   */
  #evictIfFull(requester: string): void {
    if (this.#feeds.size < taskLimits.liveTaskListsMax) return;
    for (const [key, { feed }] of this.#feeds) {
      if (feed.followerCount === 0) return void this.#feeds.delete(key);
    }
    const shares = Map.groupBy(this.#feeds, ([, { owner }]) => owner);
    const ownCount = shares.get(requester)?.length ?? 0;
    const [largest = []] = [...shares.values()].toSorted((a, b) => b.length - a.length);
    const [oldest] = largest;
    if (oldest !== undefined && largest.length > ownCount + 1) {
      const [key, { eviction: evicted }] = oldest;
      this.#feeds.delete(key);
      return evicted.abort();
    }
    throw new MusterError('RESOURCE_EXHAUSTED', 'too many distinct live task lists', {
      details: `the limit is ${taskLimits.liveTaskListsMax}`,
      suggestion: 'use the same filter as an existing live list, or poll /api/v1/tasks',
    });
  }
}

/** One page of the task list. It is read again only after a new cluster event. */
class TaskList {
  readonly tasks: FeedTable;
  readonly totals: FeedTable;
  readonly #deps: LiveTaskOperationsDeps;
  readonly #filter: TaskFilter;
  readonly #page: Page;
  #lastEvent = -1;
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
    if (last === this.#lastEvent) return this.#rows;
    const { items, total } = await this.#deps.read(this.#filter, this.#page);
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
