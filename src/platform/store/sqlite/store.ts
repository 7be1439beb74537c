/** The SQLite implementation of the store: a client of the database thread, with group commit. */
import { fromErrorData, MusterError } from '../../../lib/errors.ts';
import type { AttemptRecord, AuditRecord, TaskRecord } from '../../../tasks/model/records.ts';
import type { TaskState } from '../../../tasks/model/states.ts';
import { platformLimits } from '../../limits.ts';
import type { ElementsQuery, Page, Paged, Retention, Store, TaskFilter, Write } from '../ports.ts';
import {
  decodeAttempt,
  decodeAudit,
  decodeDocument,
  decodeTask,
  encodeWrite,
  type StoredDocument,
} from '../rows.ts';
import type { Call } from './commit.ts';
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

/**
 * Creates a store in one SQLite file, for a single controller. SQLite runs in its own thread, and
 * concurrent commits share one fsync.
 */
export function createSqliteStore(options: SqliteStoreOptions): Store {
  return new SqliteStore({ ...options, migrations: bundledMigrations() });
}

interface Running {
  readonly thread: ThreadClient<Engine>;
  readonly commits: GroupCommit;
}

class SqliteStore implements Store {
  readonly #options: ThreadOptions;
  #running: Running | undefined;
  #opening: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: ThreadOptions) {
    this.#options = options;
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

  async tasks(filter: TaskFilter, page: Page): Promise<Paged<TaskRecord>> {
    const { rows, total } = await this.#open().thread.call('tasks', filter, page);
    return { items: rows.map(decodeTask), total };
  }

  async elements(groupId: string, query: ElementsQuery): Promise<readonly TaskRecord[]> {
    const rows = await this.#open().thread.call('elements', groupId, query);
    return rows.map(decodeTask);
  }

  async activeTasks(): Promise<readonly TaskRecord[]> {
    const { thread } = this.#open();
    const tasks: TaskRecord[] = [];
    for (let from: number | undefined = 0; from !== undefined; ) {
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

  async audit(page: Page): Promise<Paged<AuditRecord>> {
    const { rows, total } = await this.#open().thread.call('audit', page);
    return { items: rows.map(decodeAudit), total };
  }

  async prune(retention: Retention): Promise<number> {
    return this.#open().thread.call('prune', retention);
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
    this.#running = { thread, commits: new GroupCommit(thread) };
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

/** Maximum writes per transaction. More would add little throughput and much latency. */
const groupWritesMax = 512;
interface WaitingCall {
  readonly call: Call;
  resolve(): void;
  reject(error: unknown): void;
}

/**
 * Batches the calls that arrive while the thread is busy into one transaction with one fsync. Calls
 * keep their order and are never split.
 */
class GroupCommit {
  readonly #thread: ThreadClient<Engine>;
  readonly #waiting: WaitingCall[] = [];
  #waitingWrites = 0;
  #groupsInFlight = 0;
  #pumpIsDue = false;
  #logPages = 0;

  constructor(thread: ThreadClient<Engine>) {
    this.#thread = thread;
  }

  /** Resolves once the call is on stable storage. */
  add(call: Call): Promise<void> {
    if (this.#waitingWrites + call.length > platformLimits.queuedWritesMax) {
      return Promise.reject(
        new MusterError('RESOURCE_EXHAUSTED', 'too many writes are waiting for the disk', {
          details: `${this.#waitingWrites} writes are queued; the limit is ${platformLimits.queuedWritesMax}`,
          suggestion: 'try again shortly, and check whether the disk of the controller is too slow',
        }),
      );
    }
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiting.push({ call, resolve, reject });
    this.#waitingWrites += call.length;
    // Start immediately. Deferring would leave the thread idle for the rest of this event loop
    // iteration.
    if (this.#groupsInFlight === 0) this.#pump();
    else this.#schedule();
    return promise;
  }

  /** Resolves once all previously added calls have settled. */
  async drained(): Promise<void> {
    // Calls keep their order, so an empty call settles after all earlier ones.
    await this.add([]).catch(() => {});
  }

  /**
   * Schedules `#pump` for the end of this event loop iteration, so that all calls added in the
   * iteration share one transaction.
   */
  #schedule(): void {
    if (this.#pumpIsDue) return;
    this.#pumpIsDue = true;
    setImmediate(() => {
      this.#pumpIsDue = false;
      this.#pump();
    });
  }

  #pump(): void {
    const isIdle = this.#waiting.length === 0 && this.#groupsInFlight === 0;
    if (this.#logPages >= (isIdle ? checkpointPages.idle : checkpointPages.busy)) {
      this.#checkpoint();
    }
    while (this.#mayCommit()) void this.#commit(this.#takeGroup());
  }

  /**
   * Whether another group of calls may be sent to the thread. While one is in flight, a second is
   * sent only if it is full. That keeps the thread busy under load, while on a slow disk all
   * waiting calls still share one fsync.
   */
  #mayCommit(): boolean {
    if (this.#groupsInFlight === 0) return this.#waiting.length > 0;
    return this.#groupsInFlight === 1 && this.#waitingWrites >= groupWritesMax;
  }

  #takeGroup(): readonly WaitingCall[] {
    let writes = 0;
    let size = 0;
    for (const { call } of this.#waiting) {
      if (size > 0 && writes + call.length > groupWritesMax) break;
      writes += call.length;
      size++;
    }
    this.#waitingWrites -= writes;
    return this.#waiting.splice(0, size);
  }

  /** Never rejects. Errors go to the promises of the individual calls. */
  async #commit(group: readonly WaitingCall[]): Promise<void> {
    this.#groupsInFlight++;
    try {
      const result = await this.#thread.call(
        'commit',
        group.map(({ call }) => call),
      );
      this.#logPages = result.logPages;
      for (const { index, error } of result.failed) group[index]?.reject(fromErrorData(error));
      // Resolving has no effect on the calls that were just rejected.
      for (const { resolve } of group) resolve();
    } catch (error) {
      for (const { reject } of group) reject(error);
    }
    this.#groupsInFlight--;
    this.#schedule();
  }

  #checkpoint(): void {
    this.#logPages = 0;
    // A failed checkpoint loses nothing: the log remains, and the next commit triggers another
    // attempt.
    this.#thread.call('checkpoint').catch(() => {});
  }
}
