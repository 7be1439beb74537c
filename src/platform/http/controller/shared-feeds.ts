/** A bounded set of live feeds, in which clients that send the same query share one feed. */

import { taskLimits } from '../../../domain/tasks/limits.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { AuthenticatedCaller } from '../api/caller.ts';
import type { FrameFollower } from '../model/live-table.ts';
import { CallerQuota } from './caller-quota.ts';
import { LiveFeed, type LiveFeedDeps } from './live-feed.ts';

interface SharedFeedsDeps<Query> extends Omit<LiveFeedDeps, 'tables'> {
  /** The kind of item in the lists, for error messages. */
  readonly noun: 'task' | 'node';
  /** Creates the tables of a new feed. Throws if the query is invalid. */
  tablesFor(query: Query): LiveFeedDeps['tables'];
}

/** The feed for one query. */
interface SharedFeed {
  readonly feed: LiveFeed;
  /** The caller that opened the feed. */
  readonly owner: string;
  /** Aborted when the feed is evicted. */
  readonly eviction: AbortController;
}

export class SharedFeeds<Query> {
  readonly #deps: SharedFeedsDeps<Query>;
  readonly #feeds = new Map<string, SharedFeed>();
  readonly #quota = new CallerQuota(taskLimits.liveFollowersMax);
  #feedCount = 0;

  constructor(deps: SharedFeedsDeps<Query>) {
    this.#deps = deps;
  }

  /**
   * Emits the result of a query, then its changes; see `LiveFeed.follow`. Also rejects with
   * RESOURCE_EXHAUSTED if the number of feeds is at its limit and none can be evicted.
   */
  async follow(
    caller: AuthenticatedCaller,
    query: Query,
    lastId: string | undefined,
    follower: FrameFollower,
    signal: AbortSignal,
  ): Promise<void> {
    const { feed, eviction } = this.#feedFor(caller.principal.actor, query);
    const combined = AbortSignal.any([signal, eviction.signal]);
    await this.#quota.withSlot(caller, () => feed.follow(lastId, follower, combined));
  }

  #feedFor(owner: string, query: Query): SharedFeed {
    const key = JSON.stringify(query);
    let shared = this.#feeds.get(key);
    if (shared === undefined) {
      const tables = this.#deps.tablesFor(query);
      this.#evictIfFull(owner);
      this.#feedCount += 1;
      const boot = this.#deps.boot + this.#feedCount.toString(16).padStart(8, '0');
      const feed = new LiveFeed({ ...this.#deps, boot, tables });
      shared = { feed, owner, eviction: new AbortController() };
    }
    // Keep the map ordered from least to most recently used.
    this.#feeds.delete(key);
    this.#feeds.set(key, shared);
    return shared;
  }

  /**
   * Makes room for a new feed when the number of feeds is at its limit. Closes a feed that has no
   * clients or, if there is none, the least recently used feed of the caller that has opened the
   * most.
   */
  #evictIfFull(requester: string): void {
    if (this.#feeds.size < taskLimits.liveListsMax) return;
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
    throw new MusterError('RESOURCE_EXHAUSTED', `too many distinct live ${this.#deps.noun} lists`, {
      details: `the limit is ${taskLimits.liveListsMax}`,
      suggestion: `use the same filter as an existing live list, or poll /api/v1/${this.#deps.noun}s`,
    });
  }
}
