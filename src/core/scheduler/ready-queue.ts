/** The queue of tasks that are waiting for a node, ordered by priority, fair share and age. */
import { Heap } from '../../lib/heap.ts';
import type { UnplacedDemand } from './node-set.ts';
import type { Demand } from './placement/demand.ts';

/** The properties of a task that the queue uses. */
export interface ReadyTask {
  /** Submission sequence number. A lower number means an older task. */
  readonly order: number;
  readonly priority: number;
  /** The owner's account, which is the unit of fair sharing. */
  readonly account: string;
  demand: Demand;
  /** Equal for tasks with the same requirements and priority. See `queueKey`. */
  demandKey: string;
  /**
   * False once the task is cancelled or removed. The task stays in the queue and is skipped later.
   */
  readonly isReady: boolean;
}

/**
 * The waiting tasks of one account that have the same requirements and priority, oldest first. If
 * the first task fits on no node, neither do the others.
 */
interface Bucket<Task> {
  /** The requirements of the tasks. All tasks in the bucket share this one object. */
  readonly demand: Demand;
  readonly demandKey: string;
  readonly tasks: Heap<Task>;
  /** The bucket's position in the queue, or null if the bucket is empty. */
  entry: Entry<Task> | null;
}

/**
 * A bucket's position in its account's queue. The priority and age of the bucket's first task
 * determine the position, so the bucket gets a new entry when its first task changes.
 */
interface Entry<Task> extends Omit<Waiting, 'task'> {
  readonly bucket: Bucket<Task>;
  readonly task: Task;
  /** Whether a newer entry has replaced this one. */
  isStale: boolean;
  retryAtMs: number;
}

/** A task for which the last placement attempt found no node. */
export interface Waiting extends UnplacedDemand {
  readonly task: Pick<ReadyTask, 'priority' | 'demand'>;
  /**
   * When to try the task again, as returned by `Decisions.choose`. 0 means in every pass over the
   * queue.
   */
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
  /**
   * Returns the fraction of the cluster that an account uses, divided by the account's weight. The
   * value must not decrease during a pass over the queue.
   */
  shareOf(account: string): number;
  /**
   * Whether to try again to place a task that found no node earlier. This must be cheap, because
   * every pass calls it for each group of identical waiting tasks.
   */
  shouldRetry(waiting: Waiting): boolean;
}

/** An account, with the next task to try for it. */
interface AccountHead<Task extends ReadyTask> {
  readonly buckets: AccountBuckets<Task>;
  readonly entry: Entry<Task>;
  readonly task: Task;
  /** The fraction of the cluster that the account uses now; see `Decisions.shareOf`. */
  readonly share: number;
}

/**
 * Orders waiting tasks by priority, then by how little of the cluster their account uses, then by
 * age.
 *
 * Tasks of one account that have the same requirements are grouped in a bucket, and only the first
 * task of a bucket is tried. When the cluster is full, a pass over the queue therefore costs one
 * check per bucket instead of one per task. A task that does not fit never blocks other buckets.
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

  /** The oldest task of each bucket. Call this after `assignAll`, which discards those that have left. */
  heads(): readonly Task[] {
    return [...this.#accounts.values().flatMap((buckets) => buckets.heads())];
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
        // The account now uses more of the cluster, so another account may be next in line.
        share = by.shareOf(task.account);
      }
      const next = buckets.next(by);
      if (next) heads.push({ buckets, entry: next, task: next.task, share });
    }
  }
}

/**
 * The waiting tasks of one account, grouped into buckets of identical tasks. The buckets stay
 * sorted between passes over the queue, so a pass only has to merge in the entries that are new.
 */
class AccountBuckets<Task extends ReadyTask> {
  readonly #buckets = new Map<string, Bucket<Task>>();
  /** Entries from the previous pass, in order. Some may be stale. */
  #sorted: Entry<Task>[] = [];
  /** Number of entries in `#sorted` that this pass has visited. */
  #visitedCount = 0;
  readonly #new = new Heap<Entry<Task>>(
    (a, b) => isAhead(a.task, b.task),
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
      const { demandKey } = task;
      const tasks = new Heap<Task>(
        (a, b) => a.order < b.order,
        (waiting) => waitsIn(demandKey, waiting),
      );
      bucket = { demand: task.demand, demandKey, tasks, entry: null };
      this.#buckets.set(task.demandKey, bucket);
    }
    bucket.tasks.push(task);
    if (bucket.tasks.peek() === task) this.#put(bucket, task);
  }

  *heads(): Generator<Task> {
    for (const { entry } of this.#buckets.values()) if (entry?.task.isReady) yield entry.task;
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
    // If the removed task was the first in its bucket, clear the bucket's retry time. The next pass
    // then visits the bucket and tries its next task.
    if (entry?.task === task) entry.retryAtMs = 0;
  }

  /** Starts a pass over the queue, and returns the first entry to try. */
  first(by: Pick<Decisions<Task, object>, 'shouldRetry'>): Entry<Task> | undefined {
    // Normally the previous pass has visited every entry. If an exception aborted that pass, keep
    // the entries that it did not reach.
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
          other === undefined || (sorted !== undefined && isAhead(sorted.task, other.task));
        const entry = isSortedFirst ? sorted : other;
        if (entry === undefined) return undefined;
        if (entry.retryAtMs > 0 && !by.shouldRetry(entry)) this.skip(entry, entry.retryAtMs);
        else if (waitsIn(entry.bucket.demandKey, entry.task)) return entry;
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
  #renew({ bucket }: Entry<Task>): void {
    if (bucket.entry) bucket.entry.isStale = true;
    bucket.entry = null;
    for (let head = bucket.tasks.peek(); head !== undefined; head = bucket.tasks.peek()) {
      if (waitsIn(bucket.demandKey, head)) return this.#put(bucket, head);
      bucket.tasks.pop();
    }
    this.#buckets.delete(bucket.demandKey);
  }
}

/**
 * Whether the task still belongs in the bucket with this key. A task that has left the queue stays in its
 * bucket, and may return with other requirements, such as a node that it must not use again.
 */
function waitsIn(demandKey: string, task: ReadyTask): boolean {
  return task.isReady && task.demandKey === demandKey;
}

function isBefore<Task extends ReadyTask>(a: AccountHead<Task>, b: AccountHead<Task>): boolean {
  const isEqual = a.task.priority === b.task.priority && a.share !== b.share;
  return isEqual ? a.share < b.share : isAhead(a.task, b.task);
}

/** Orders the tasks of one account by priority, then replicas before jobs, then by age. */
function isAhead(a: ReadyTask, b: ReadyTask): boolean {
  if (a.priority !== b.priority) return a.priority > b.priority;
  return a.demand.isService === b.demand.isService ? a.order < b.order : a.demand.isService;
}
