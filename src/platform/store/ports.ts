import type { AttemptRecord, AuditRecord, TaskRecord } from '../../tasks/model/records.ts';
import type { TaskState } from '../../tasks/model/states.ts';

/** One change. A commit is a list of them, applied in order, all or nothing. */
export type Write =
  /** Inserts the task; CONFLICT if the id exists. Tasks are inserted in the order of creation. */
  | { readonly kind: 'task.insert'; readonly task: TaskRecord }
  /** Replaces all of the task but id, owner, spec, priority, createdAt; NOT_FOUND without the task. */
  | { readonly kind: 'task.update'; readonly task: TaskRecord }
  /** Deletes an ended task with its attempts; NOT_FOUND without one. */
  | { readonly kind: 'task.delete'; readonly id: string }
  /** Inserts or replaces the attempt (key: taskId, attempt); NOT_FOUND without the task. */
  | { readonly kind: 'attempt.put'; readonly attempt: AttemptRecord }
  /** Inserts or replaces a small document: nodes, keys, join codes, revocations, sessions, settings. */
  | {
      readonly kind: 'document.put';
      readonly collection: string;
      readonly id: string;
      readonly body: unknown;
    }
  | { readonly kind: 'document.delete'; readonly collection: string; readonly id: string }
  | { readonly kind: 'audit.append'; readonly audit: AuditRecord };

export interface TaskFilter {
  /** Any of these; empty or absent means all. */
  readonly states?: readonly TaskState[];
  readonly nodeId?: string;
  readonly owner?: string;
  /** Exact name. */
  readonly name?: string;
  /** Elements of this array; null: only tasks that are no element of any. */
  readonly group?: string | null;
  /** Created at or after, wall-clock ms. */
  readonly createdSince?: number;
}

export interface Page {
  /** 0-based. */
  readonly offset: number;
  /** At most `limits.pageSizeMax` at the doors; the store itself takes any. */
  readonly limit: number;
  /** By creation time; default newest first. */
  readonly order?: 'newest' | 'oldest';
}

/** A page that may begin behind a task, so that nothing is missed or seen twice while tasks come and go. */
export interface TaskPage extends Page {
  /** Id of the last task that was seen; `offset` counts from there. Unknown: nothing follows. */
  readonly after?: string;
}

/** Elements of an array, in one of two orders. */
export interface ElementsWanted {
  /** As they have ended, or by their index, of which each is there once, as it was tried last. */
  readonly by: 'rank' | 'index';
  /** Only those behind this rank or index. */
  readonly after: number;
  readonly limit: number;
}

export interface Paged<Item> {
  readonly items: readonly Item[];
  /** Matches in all, wherever the page begins. */
  readonly total: number;
}

export interface Retention {
  /** Finished tasks that stay; the ones that ended first go first, with their attempts. */
  readonly finishedTasksMax: number;
  /** Audit lines that stay. */
  readonly auditMax: number;
  /** The newest tasks and lines of each owner that those of others do not push out; absent: none. */
  readonly ownMin?: number;
  /** Of finished tasks. Past it, who has most of these loses their oldest; absent: none. */
  readonly bytesMax?: number;
}

/**
 * Durable shared state. Every method may reject with MusterError: STORAGE_FULL (disk full, quota,
 * read-only disk: nothing of that commit is applied, earlier ones stay), INTERNAL (corrupt file),
 * UNAVAILABLE (not open). A commit also with INVALID_ARGUMENT (an id with NUL or half a surrogate
 * pair; other text keeps U+FFFD in their place) and RESOURCE_EXHAUSTED (`limits.waitingWritesMax`).
 */
export interface Store {
  /**
   * Opens, checks and migrates. Rejects with INVALID_CONFIG when the file is from a newer Muster,
   * CONFLICT when another process has it open.
   */
  open(): Promise<void>;
  /** Waits for running commits, then closes. Idempotent; legal before open. */
  close(): Promise<void>;
  /**
   * Resolves once all writes are on stable storage. Calls that wait at the same time share one
   * fsync (group commit). Commits are applied in the order of the calls. If a commit fails, only
   * that call rejects; others of its group are applied.
   */
  commit(writes: readonly Write[]): Promise<void>;
  task(id: string): Promise<TaskRecord | undefined>;
  /** Those that are there, in any order. */
  tasksOf(ids: readonly string[]): Promise<readonly TaskRecord[]>;
  /** Tasks whose id starts with the prefix, at most `limit`, newest first. */
  tasksByPrefix(prefix: string, limit: number): Promise<readonly TaskRecord[]>;
  tasks(filter: TaskFilter, page: TaskPage): Promise<Paged<TaskRecord>>;
  elements(groupId: string, wanted: ElementsWanted): Promise<readonly TaskRecord[]>;
  /** Every task that is not terminal, oldest first: what a controller loads when it starts. */
  activeTasks(): Promise<readonly TaskRecord[]>;
  /** How many tasks are in each state (absent: 0). */
  taskCounts(): Promise<Readonly<Partial<Record<TaskState, number>>>>;
  /** Ended attempts of a task, oldest first. */
  attempts(taskId: string): Promise<readonly AttemptRecord[]>;
  document(collection: string, id: string): Promise<unknown>;
  documents(
    collection: string,
  ): Promise<readonly { readonly id: string; readonly body: unknown }[]>;
  /** Newest first. */
  audit(page: Page): Promise<Paged<AuditRecord>>;
  /** Deletes history past the bounds, a bounded number of rows per call; resolves with how many. */
  prune(retention: Retention): Promise<number>;
  /** Writes a consistent copy while running; the file must not exist. */
  backup(path: string): Promise<void>;
}
