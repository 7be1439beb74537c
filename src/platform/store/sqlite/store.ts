/** The SQLite implementation of the store: a client of the database thread, with group commit. */

import type { AttemptRecord, AuditRecord, TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';
import { fromErrorData, MusterError } from '../../../lib/errors.ts';
import { type Call, type CommitGroup, type FailedCall, GroupCommit } from '../group-commit.ts';
import type {
  AuditPage,
  CommitListener,
  ElementsQuery,
  Found,
  ObservableCommits,
  Retention,
  Store,
  TaskFilter,
  TaskPage,
  Write,
} from '../ports.ts';
import {
  decodeAttempt,
  decodeAudit,
  decodeDocument,
  decodeTask,
  encodeWrite,
  type StoredDocument,
} from '../rows.ts';
import { checkpointPages, type Engine } from './engine.ts';
import { bundledMigrations } from './migrate.ts';
import type { RowBatch } from './queries.ts';
import { ThreadClient, type ThreadOptions } from './thread-client.ts';

export interface SqliteStoreOptions {
  /**
   * The database file, in an existing directory. SQLite keeps its write-ahead log at `<path>-wal`.
   */
  readonly path: string;
  /** Opens the store even if committed changes have become unreadable. Default: false. */
  readonly acceptsLoss?: boolean;
}

/** A SQLite store that can also serve as a replica of a journal. See `../journal/`. */
export interface Replica extends Store, ObservableCommits {
  readonly path: string;
  /** From now on, passes all commits and pruning to `replicate` instead of writing them. */
  writeThrough(replicate: CommitGroup): void;
  /**
   * Applies calls in one transaction, with the same result on every replica. Rejects, and applies
   * nothing, on an error that is specific to this machine, such as a full disk.
   */
  apply(calls: readonly Call[]): Promise<readonly FailedCall[]>;
  /** Whether the disk has enough free space for new tasks. */
  hasFreeSpace(): Promise<boolean>;
  /** Reads the whole file. Rejects with the reason `store_damaged`. */
  verify(): Promise<void>;
  /** The first error since the store was opened that showed the file to be damaged. */
  readonly damage: MusterError | null;
}

/**
 * Creates a store in one SQLite file. SQLite runs in its own thread, and concurrent commits share
 * one fsync.
 */
export function createSqliteStore(options: SqliteStoreOptions): Replica {
  return new SqliteStore({ ...options, migrations: bundledMigrations() });
}

interface Running {
  readonly thread: ThreadClient<Engine>;
  readonly commits: GroupCommit;
}

class SqliteStore implements Replica {
  readonly #options: ThreadOptions;
  readonly #listeners = new Set<CommitListener>();
  #replicate: CommitGroup | null = null;
  #running: Running | undefined;
  #opening: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: ThreadOptions) {
    this.#options = options;
  }

  get path(): string {
    return this.#options.path;
  }

  async open(): Promise<void> {
    await this.#closing;
    this.#opening ??= this.#start();
    await this.#opening;
  }

  async close(): Promise<void> {
    this.#closing ??= this.#stop();
    await this.#closing;
  }

  async commit(writes: readonly Write[]): Promise<void> {
    const { commits } = this.#open();
    await commits.add(writes.map(encodeWrite));
    for (const listener of this.#listeners) listener(writes);
  }

  onCommit(listener: CommitListener): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  async task(id: string): Promise<TaskRecord | undefined> {
    const row = await this.#open().thread.call('task', id);
    return row && decodeTask(row);
  }

  async tasksOf(ids: readonly string[]): Promise<readonly TaskRecord[]> {
    const rows = await this.#open().thread.call('tasksOf', ids);
    return rows.map(decodeTask);
  }

  async tasksByPrefix(prefix: string, limit: number): Promise<readonly TaskRecord[]> {
    const rows = await this.#open().thread.call('tasksByPrefix', prefix, limit);
    return rows.map(decodeTask);
  }

  async tasks(filter: TaskFilter, page: TaskPage): Promise<Found<TaskRecord>> {
    const { rows, ...counted } = await this.#open().thread.call('tasks', filter, page);
    return { items: rows.map(decodeTask), ...counted };
  }

  async elements(groupId: string, query: ElementsQuery): Promise<readonly TaskRecord[]> {
    const rows = await this.#open().thread.call('elements', groupId, query);
    return rows.map(decodeTask);
  }

  async activeTasks(): Promise<readonly TaskRecord[]> {
    const { thread } = this.#open();
    const tasks: TaskRecord[] = [];
    for (let from: number | undefined = 0; from !== undefined;) {
      const { rows, next }: RowBatch = await thread.call('activeTasks', from);
      for (const row of rows) tasks.push(decodeTask(row));
      from = next;
    }
    return tasks;
  }

  async taskCounts(): Promise<Readonly<Partial<Record<TaskState, number>>>> {
    const counts: Record<string, number> = {};
    for (const [state, count] of await this.#open().thread.call('taskCounts')) {
      counts[String(state)] = Number(count);
    }
    return counts;
  }

  async attempts(taskId: string): Promise<readonly AttemptRecord[]> {
    const rows = await this.#open().thread.call('attempts', taskId);
    return rows.map(decodeAttempt);
  }

  async document(collection: string, id: string): Promise<unknown> {
    const body = await this.#open().thread.call('document', collection, id);
    return body && JSON.parse(body);
  }

  async documents(collection: string): Promise<readonly StoredDocument[]> {
    const rows = await this.#open().thread.call('documents', collection);
    return rows.map(decodeDocument);
  }

  async audit(page: AuditPage): Promise<Found<AuditRecord>> {
    const { rows, ...counted } = await this.#open().thread.call('audit', page);
    return { items: rows.map(decodeAudit), ...counted };
  }

  async prune(retention: Retention): Promise<number> {
    const { thread, commits } = this.#open();
    if (this.#replicate === null) return await thread.call('prune', retention);
    // Replicas stay identical only if they all delete the rows that the leader selected.
    const deletions = await thread.call('prunable', retention);
    if (deletions.length > 0) await commits.add(deletions);
    return deletions.length;
  }

  writeThrough(replicate: CommitGroup): void {
    this.#replicate = replicate;
  }

  async apply(calls: readonly Call[]): Promise<readonly FailedCall[]> {
    const failed = await this.#open().thread.call('apply', calls);
    return failed.map(({ index, error }) => ({ index, error: fromErrorData(error) }));
  }

  async hasFreeSpace(): Promise<boolean> {
    return await this.#open().thread.call('hasFreeSpace');
  }

  async verify(): Promise<void> {
    await this.#open().thread.call('verify');
  }

  get damage(): MusterError | null {
    return this.#running?.thread.damage ?? null;
  }

  async backup(path: string): Promise<void> {
    await this.#open().thread.call('backup', path);
  }

  #open(): Running {
    if (this.#running !== undefined) return this.#running;
    throw new MusterError('UNAVAILABLE', 'the store is not open');
  }

  async #start(): Promise<void> {
    const thread = new ThreadClient<Engine>('platform/store/sqlite/thread', this.#options, () =>
      this.#forget(),
    );
    try {
      await thread.open();
    } catch (error) {
      this.#forget();
      await thread.end();
      throw error;
    }
    this.#running = { thread, commits: groupCommitIn(thread, () => this.#replicate) };
  }

  /** Rejects new calls immediately, waits for earlier ones, then closes. */
  async #stop(): Promise<void> {
    if (this.#running === undefined) await this.#opening?.catch(() => {});
    const running = this.#running;
    this.#forget();
    await running?.commits.drained();
    await running?.thread.end();
    this.#closing = undefined;
  }

  #forget(): void {
    this.#running = undefined;
    this.#opening = undefined;
  }
}

/** Commits groups in the thread, and checkpoints the write-ahead log between them. */
function groupCommitIn(
  thread: ThreadClient<Engine>,
  replication: () => CommitGroup | null,
): GroupCommit {
  let logPages = 0;
  const commitGroup: CommitGroup = async (calls) => {
    const replicate = replication();
    if (replicate) return await replicate(calls);
    const result = await thread.call('commit', calls);
    logPages = result.logPages;
    return result.failed.map(({ index, error }) => ({ index, error: fromErrorData(error) }));
  };
  return new GroupCommit(commitGroup, {
    isPipelined: true,
    betweenGroups: (isIdle) => {
      if (logPages < (isIdle ? checkpointPages.idle : checkpointPages.busy)) return;
      logPages = 0;
      // A failed checkpoint loses nothing: the log remains, and the next commit triggers another
      // attempt.
      thread.call('checkpoint').catch(() => {});
    },
  });
}
