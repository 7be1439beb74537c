/** The interface of the controller's durable store. */

import type { CollectionName } from '../../domain/cluster/collection-names.ts';
import type { AttemptRecord, AuditRecord, TaskRecord } from '../../domain/tasks/records.ts';
import type { TaskState } from '../../domain/tasks/states.ts';

/** One change. A commit applies a list of writes in order and atomically. */
export type Write =
  /** Inserts a task. CONFLICT if the id exists. Tasks must be inserted in creation order. */
  | { readonly kind: 'task.insert'; readonly task: TaskRecord }
  /**
   * Replaces all fields except id, owner, spec, priority and createdAt. NOT_FOUND if the task is
   * missing.
   */
  | { readonly kind: 'task.update'; readonly task: TaskRecord }
  /** Deletes a finished task and its attempts. NOT_FOUND if there is no such finished task. */
  | { readonly kind: 'task.delete'; readonly id: string }
  /**
   * Inserts or replaces an attempt, keyed by taskId and attempt. NOT_FOUND if the task is missing.
   */
  | { readonly kind: 'attempt.put'; readonly attempt: AttemptRecord }
  /** Inserts or replaces a small document, such as a node, key, join code, session or setting. */
  | {
      readonly kind: 'document.put';
      readonly collection: CollectionName;
      readonly id: string;
      readonly body: unknown;
      /** The change does not justify a new backup of the store. This flag is not stored. */
      readonly isBookkeeping?: true;
    }
  | { readonly kind: 'document.delete'; readonly collection: string; readonly id: string }
  | { readonly kind: 'audit.append'; readonly audit: AuditRecord };

export interface TaskFilter {
  /** Matches any of these states. Empty or absent matches all. */
  readonly states?: readonly TaskState[];
  readonly nodeId?: string;
  readonly owner?: string;
  /** Exact name. */
  readonly name?: string;
  /**
   * Matches the elements of this job array. Null matches only tasks that are not in a job array.
   */
  readonly group?: string | null;
  /** Matches only the replicas of services, or only the other tasks. */
  readonly isReplica?: boolean;
  /** Matches the runs of this schedule. */
  readonly scheduleId?: string;
  /** Matches tasks created at or after this time, in wall-clock milliseconds. */
  readonly createdSince?: number;
  /** Matches tasks that have an output file with this SHA-256. No index serves this filter. */
  readonly outputSha256?: string;
}

export interface Page {
  /** 0-based. */
  readonly offset: number;
  /** The API limits this to `taskLimits.pageSizeMax`. The store accepts any value. */
  readonly limit: number;
  /** Order by creation time. Default: newest first. */
  readonly order?: 'newest' | 'oldest';
}

export interface CountablePage extends Page {
  /** Whether to count all matches, which takes time in proportion to the history. Default: false. */
  readonly isCounted?: boolean;
}

/**
 * A page with an optional cursor, so that concurrent inserts and deletes cause no gaps or
 * duplicates.
 */
export interface TaskPage extends CountablePage {
  /**
   * The id of the last task seen; `offset` counts from there. An unknown id gives an empty page.
   */
  readonly after?: string;
  /** Ends the page early, after the task with which the specs and outcomes reach about this size. */
  readonly bytesMax?: number;
}

export interface Found<Item> {
  readonly items: readonly Item[];
  /** With `isCounted`: the total number of matches, regardless of where the page starts. */
  readonly total?: number | undefined;
}

/** Selects a range of a job array's elements. */
export interface ElementsQuery {
  /**
   * The sort order. `rank` is the order in which the elements finished. `index` is the array index,
   * and returns only the latest task for each index.
   */
  readonly by: 'rank' | 'index';
  /** Returns only elements after this rank or index. */
  readonly after: number;
  readonly limit: number;
}

export interface Paged<Item> {
  readonly items: readonly Item[];
  /** The total number of matches, regardless of where the page starts. */
  readonly total: number;
}

export interface Retention {
  /**
   * The number of finished tasks to retain. The earliest to finish are deleted first, with their
   * attempts.
   */
  readonly finishedTasksMax: number;
  /** The number of audit entries to retain. */
  readonly auditMax: number;
  /**
   * The number of each owner's newest tasks and audit entries that are protected from pruning,
   * however many other owners create. Default: 0.
   */
  readonly perOwnerMin?: number;
  /** Finished tasks that are never deleted, and do not count towards `finishedTasksMax`. */
  readonly keptIds?: readonly string[];
  /** Only the tasks that finished before this wall-clock time are deleted. Default: all. */
  readonly finishedBefore?: number;
  /**
   * Size limit for finished tasks. Above it, the oldest tasks of the owner who uses the most space
   * are deleted. Absent means no limit.
   */
  readonly bytesMax?: number;
}

/**
 * The controller's durable state. Every method may reject with a MusterError:
 * - STORAGE_FULL: the disk is full, over quota or read-only. The failed commit is not applied.
 * - INTERNAL: the file is corrupt.
 * - UNAVAILABLE: the store is not open.
 *
 * `commit` may also reject with RESOURCE_EXHAUSTED (`platformLimits.queuedWritesMax`), or with
 * INVALID_ARGUMENT if an id contains NUL or a lone surrogate. In other text, these characters are
 * replaced by U+FFFD.
 */
export interface Store {
  /**
   * Opens, checks and migrates the store. Rejects with INVALID_CONFIG if a newer Muster wrote the
   * file, and with CONFLICT if another process has it open.
   */
  open(): Promise<void>;
  /** Waits for commits in progress, then closes. Idempotent, and safe to call before `open`. */
  close(): Promise<void>;
  /**
   * Resolves once all writes are on stable storage. Calls that wait at the same time share one
   * fsync (group commit). Commits are applied in the order of the calls. If a commit fails, only
   * that call rejects; others of its group are applied.
   */
  commit(writes: readonly Write[]): Promise<void>;
  task(id: string): Promise<TaskRecord | undefined>;
  /** Returns the tasks that exist, in any order. */
  tasksOf(ids: readonly string[]): Promise<readonly TaskRecord[]>;
  /** Tasks whose id starts with the prefix, at most `limit`, newest first. */
  tasksByPrefix(prefix: string, limit: number): Promise<readonly TaskRecord[]>;
  tasks(filter: TaskFilter, page: TaskPage): Promise<Found<TaskRecord>>;
  elements(groupId: string, query: ElementsQuery): Promise<readonly TaskRecord[]>;
  /** Returns all unfinished tasks, oldest first. A controller loads them at startup. */
  activeTasks(): Promise<readonly TaskRecord[]>;
  /** Returns the number of tasks in each state. States without tasks may be absent. */
  taskCounts(): Promise<Readonly<Partial<Record<TaskState, number>>>>;
  /** Returns a task's finished attempts, oldest first. */
  attempts(taskId: string): Promise<readonly AttemptRecord[]>;
  document(collection: string, id: string): Promise<unknown>;
  documents(
    collection: string,
  ): Promise<readonly { readonly id: string; readonly body: unknown }[]>;
  /** Newest first. */
  audit(page: AuditPage): Promise<Found<AuditRecord>>;
  /**
   * Deletes a bounded number of rows that exceed the retention limits. Resolves with the number
   * deleted.
   */
  prune(retention: Retention): Promise<number>;
  /** Writes a consistent online backup. The target file must not exist. */
  backup(path: string): Promise<void>;
}

/** The current holder of the leader lease. */
export interface LeaseHolder {
  readonly nodeId: string;
  /** The fencing token. It is higher for each new acquisition of the lease. */
  readonly epoch: number;
}

/**
 * The lease that makes one controller the leader. The storage engine expires it by its own clock.
 * Each method has a deadline, and rejects with UNAVAILABLE if the engine does not respond in time.
 */
export interface LeaderLease {
  /**
   * Acquires the lease for `durationMs` if it is free or expired. Resolves with the new epoch, or
   * with null if the lease is held. Once this has resolved with an epoch, reads from the store
   * include every commit of earlier leaders.
   */
  acquire(nodeId: string, durationMs: number): Promise<number | null>;
  /**
   * Extends the lease by its duration. Resolves with false if the lease has been lost. Calls may
   * overlap; an engine that cannot run them concurrently rejects the later one.
   */
  renew(): Promise<boolean>;
  /** Frees the lease at once. Does nothing if this instance does not hold it. */
  release(): Promise<void>;
  /** Returns null if the lease is free or expired. */
  holder(): Promise<LeaseHolder | null>;
}

/**
 * A store that several controllers share. Reads work on every controller. `commit` and `prune` work
 * only on the instance that holds the lease, and otherwise reject with UNAVAILABLE.
 *
 * A rejected commit is not stored, with one exception. If the outcome of a commit cannot be
 * determined, the instance gives up the lease: that commit and all later ones reject with
 * UNAVAILABLE, and `renew` resolves with false. The next leader then loads whatever was stored.
 */
export interface SharedStore extends Store, ObservableCommits {
  readonly lease: LeaderLease;
}

/** A place in the journal that replicates a SQLite store. */
export interface JournalPosition {
  /** Random. Sequence numbers of different journals are not comparable. */
  readonly journalId: string;
  /** The sequence number of an entry. The first entry has the number 1. */
  readonly seq: number;
}

export type CommitListener = (writes: readonly Write[]) => void;

export interface ObservableCommits {
  /** Reports each call of `commit` that has succeeded. Returns the function that unsubscribes. */
  onCommit(listener: CommitListener): () => void;
}

export interface AuditPage extends CountablePage {
  /** Selects only the entries of this request. */
  readonly requestId?: string;
}
