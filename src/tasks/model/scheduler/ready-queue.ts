/** The queue of tasks that are waiting for a node, ordered by priority, fair share and age. */
import { Heap } from '../../../lib/heap.ts';
import type { Demand } from '../placement/demand.ts';
import type { UnplacedDemand } from './fleet.ts';

/** The properties of a task that the queue uses. */
export interface ReadyTask {
  /** Submission sequence number. A lower number means an older task. */
  readonly order: number;
  readonly priority: number;
  /** The owner's account, which is the unit of fair sharing. */
  readonly account: string;
  demand: Demand;
  /** Equal for tasks with the same demand and priority. See `demandKey`. */
  demandKey: string;
  /** False once the task is cancelled or removed. The queue then drops it lazily. */
  readonly isReady: boolean;
}

/** The tasks of one account that have the same demand key, oldest first. */
interface Bucket<Task> {
  /** One object, shared by all tasks in the bucket. */
  readonly demand: Demand;
  readonly demandKey: string;
  readonly tasks: Heap<Task>;
  /** Null if the bucket is empty. */
  entry: Entry<Task> | null;
}

/** A bucket's position among its account's buckets, which is determined by its first task. */
interface Entry<Task> extends Waiting {
  readonly bucket: Bucket<Task>;
  readonly task: Task;
  /** Whether a newer entry has replaced this one. */
  isStale: boolean;
  retryAtMs: number;
}

/** A task for which the last placement attempt found no node. */
export interface Waiting extends UnplacedDemand {
  /** The retry time that `choose` returned. 0 means retry in every pass. */
  readonly retryAtMs: number;
}

/** The callbacks that decide placement during a pass over the queue. */
export interface Decisions<Task, Node extends object> {
  /**
   * Returns a node for the task or, if none fits, the time at which to retry. The task is retried
   * earlier only if capacity is freed (see `shouldRetry`).
   * @param demand The task's demand. The same object is passed for all tasks in a bucket.
   */
  choose(task: Task, demand: Demand): Node | number;
  assign(task: Task, node: Node): void;
  /** Returns an account's current weighted share. It must not decrease during a pass. */
  shareOf(account: string): number;
  /** Whether to retry placement. Must be cheap, because it is called for every waiting bucket. */
  shouldRetry(waiting: Waiting): boolean;
}

/** An account, with the next task to try for it. */
interface AccountHead<Task extends ReadyTask> {
  readonly buckets: AccountBuckets<Task>;
  readonly entry: Entry<Task>;
  readonly task: Task;
  /** The account's current share. */
  readonly share: number;
}

/**
 * Orders waiting tasks by priority, then by the lowest account share, then by age. Tasks of one
 * account with the same demand share a bucket. A pass over a full cluster therefore costs one check
 * per bucket instead of one per task, and a task that does not fit never blocks other buckets.
 */
export class ReadyQueue<Task extends ReadyTask> {
  readonly #accounts = new Map<string, AccountBuckets<Task>>();

  push(task: Task): void {
    const buckets = this.#accounts.get(task.account) ?? new AccountBuckets<Task>();
    this.#accounts.set(task.account, buckets);
    buckets.push(task);
  }

  /** Reports that a task has left the queue without being assigned. */
  markRemoved(task: Task): void {
    this.#accounts.get(task.account)?.markRemoved(task);
  }

  /** Assigns, in order, every task for which there is a node. */
  assignAll<Node extends object>(by: Decisions<Task, Node>): void {
    const heads = new Heap<AccountHead<Task>>(isBefore);
    for (const [account, buckets] of this.#accounts) {
      const entry = buckets.first(by);
      if (entry) heads.push({ buckets, entry, task: entry.task, share: by.shareOf(account) });
      else if (buckets.isEmpty) this.#accounts.delete(account);
    }
    for (let current = heads.pop(); current !== undefined; current = heads.pop()) {
      const { buckets, entry, task } = current;
      const found = by.choose(task, entry.bucket.demand);
      let { share } = current;
      if (typeof found === 'number') buckets.skip(entry, found);
      else {
        buckets.take(entry);
        by.assign(task, found);
        // The assignment raises the account's share, so another account may now come first.
        share = by.shareOf(task.account);
      }
      const next = buckets.next(by);
      if (next) heads.push({ buckets, entry: next, task: next.task, share });
    }
  }
}

/**
 * One account's buckets. They stay sorted between passes, so only new entries need to be merged in.
 */
class AccountBuckets<Task extends ReadyTask> {
  readonly #buckets = new Map<string, Bucket<Task>>();
  /** Entries from the previous pass, in order. Some may be stale. */
  #sorted: Entry<Task>[] = [];
  /** Number of entries in `#sorted` that this pass has visited. */
  #visitedCount = 0;
  readonly #new = new Heap<Entry<Task>>(
    (a, b) => isOlder(a.task, b.task),
    ({ isStale }) => !isStale,
  );
  /** Entries that this pass has visited without finding a node. */
  #skipped: Entry<Task>[] = [];

  push(task: Task): void {
    let bucket = this.#buckets.get(task.demandKey);
    if (bucket) {
      // Share one demand object and key string per bucket, to save memory.
      task.demand = bucket.demand;
      task.demandKey = bucket.demandKey;
    } else {
      const tasks = new Heap<Task>(
        (a, b) => a.order < b.order,
        (waiting) => waiting.isReady,
      );
      bucket = { demand: task.demand, demandKey: task.demandKey, tasks, entry: null };
      this.#buckets.set(task.demandKey, bucket);
    }
    bucket.tasks.push(task);
    if (bucket.tasks.peek() === task) this.#put(bucket, task);
  }

  get isEmpty(): boolean {
    return this.#buckets.size === 0;
  }

  #put(bucket: Bucket<Task>, task: Task): void {
    if (bucket.entry) bucket.entry.isStale = true;
    const { milliCpus, memoryBytes } = bucket.demand.resources;
    const { demand } = bucket;
    bucket.entry = { bucket, task, isStale: false, retryAtMs: 0, milliCpus, memoryBytes, demand };
    this.#new.push(bucket.entry);
  }

  markRemoved(task: Task): void {
    const entry = this.#buckets.get(task.demandKey)?.entry;
    // Force a retry, so that the next task in the bucket is tried.
    if (entry?.task === task) entry.retryAtMs = 0;
  }

  /** Starts a pass and returns its first entry. */
  first(by: Pick<Decisions<Task, object>, 'shouldRetry'>): Entry<Task> | undefined {
    // Entries remain unvisited only if an exception aborted the previous pass.
    const left = this.#sorted.slice(this.#visitedCount);
    this.#sorted = left.length === 0 ? this.#skipped : [...this.#skipped, ...left];
    this.#skipped = [];
    this.#visitedCount = 0;
    return this.next(by);
  }

  /** Returns the next entry to try in this pass. */
  next(by: Pick<Decisions<Task, object>, 'shouldRetry'>): Entry<Task> | undefined {
    for (;;) {
      const sorted = this.#sorted[this.#visitedCount];
      const other = this.#new.peek();
      if (sorted?.isStale) this.#visitedCount += 1;
      else if (other?.isStale) this.#new.pop();
      else {
        const isSortedFirst =
          other === undefined || (sorted !== undefined && isOlder(sorted.task, other.task));
        const entry = isSortedFirst ? sorted : other;
        if (entry === undefined) return undefined;
        if (entry.retryAtMs > 0 && !by.shouldRetry(entry)) this.skip(entry, entry.retryAtMs);
        else if (entry.task.isReady) return entry;
        else this.#renew(entry);
      }
    }
  }

  /** Skips an entry until the next pass, keeping its position. */
  skip(entry: Entry<Task>, retryAtMs: number): void {
    entry.retryAtMs = retryAtMs;
    if (this.#sorted[this.#visitedCount] === entry) this.#visitedCount += 1;
    else this.#new.pop();
    this.#skipped.push(entry);
  }

  take(entry: Entry<Task>): void {
    entry.bucket.tasks.pop();
    this.#renew(entry);
  }

  /** Replaces a bucket's entry after its first task has left. Deletes the bucket if it is empty. */
  #renew({ bucket, task }: Entry<Task>): void {
    if (bucket.entry) bucket.entry.isStale = true;
    bucket.entry = null;
    for (let head = bucket.tasks.peek(); head !== undefined; head = bucket.tasks.peek()) {
      if (head.isReady) return this.#put(bucket, head);
      bucket.tasks.pop();
    }
    this.#buckets.delete(task.demandKey);
  }
}

function isBefore<Task extends ReadyTask>(a: AccountHead<Task>, b: AccountHead<Task>): boolean {
  const isEqual = a.task.priority === b.task.priority && a.share !== b.share;
  return isEqual ? a.share < b.share : isOlder(a.task, b.task);
}

/** Orders the tasks of one account by priority, then by age. */
function isOlder(a: ReadyTask, b: ReadyTask): boolean {
  return a.priority === b.priority ? a.order < b.order : a.priority > b.priority;
}
