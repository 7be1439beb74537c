import { fromErrorData, MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { AttemptRecord, AuditRecord, TaskRecord } from '../../../tasks/model/records.ts';
import type { TaskState } from '../../../tasks/model/states.ts';
import type { ElementsWanted, Page, Paged, Retention, Store, TaskFilter, Write } from '../ports.ts';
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
import { ownMigrations } from './migrate.ts';
import type { RowsFrom } from './queries.ts';
import { ThreadClient, type ThreadOptions } from './thread-client.ts';

export interface SqliteStoreOptions {
  /** The database file; its folder exists. SQLite keeps its log beside it, as `<path>-wal`. */
  readonly path: string;
  /** Opens it also when stored changes cannot be read any more; default: that is refused. */
  readonly acceptsLoss?: boolean;
}

/**
 * The store in one SQLite file, for one controller. All of SQLite runs in a thread of its own;
 * commits that wait at the same time share one sync.
 */
export function createSqliteStore(options: SqliteStoreOptions): Store {
  return new SqliteStore({ ...options, migrations: ownMigrations() });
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

  async elements(groupId: string, wanted: ElementsWanted): Promise<readonly TaskRecord[]> {
    const rows = await this.#open().thread.call('elements', groupId, wanted);
    return rows.map(decodeTask);
  }

  async activeTasks(): Promise<readonly TaskRecord[]> {
    const { thread } = this.#open();
    const tasks: TaskRecord[] = [];
    for (let from: number | undefined = 0; from !== undefined; ) {
      const { rows, next }: RowsFrom = await thread.call('activeTasks', from);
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

  /** Refuses new calls at once, waits for the ones before, then closes. */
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

/** Writes of one transaction. More would raise the throughput little and the latency much. */
const groupWritesMax = 512;
interface WaitingCall {
  readonly call: Call;
  resolve(): void;
  reject(error: unknown): void;
}

/**
 * Gathers the calls that come while the thread is busy; together they are one transaction with one
 * sync. Calls keep their order, and none is ever split.
 */
class GroupCommit {
  readonly #thread: ThreadClient<Engine>;
  readonly #waiting: WaitingCall[] = [];
  #waitingWrites = 0;
  #groupsUnderWay = 0;
  #pumpIsDue = false;
  #logPages = 0;

  constructor(thread: ThreadClient<Engine>) {
    this.#thread = thread;
  }

  /** Resolves once the call is on stable storage. */
  add(call: Call): Promise<void> {
    if (this.#waitingWrites + call.length > limits.waitingWritesMax) {
      return Promise.reject(
        new MusterError('RESOURCE_EXHAUSTED', 'too many changes wait for the disk', {
          details: `${this.#waitingWrites} of at most ${limits.waitingWritesMax}`,
          suggestion: 'try again in a moment; is the disk of the controller too slow?',
        }),
      );
    }
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiting.push({ call, resolve, reject });
    this.#waitingWrites += call.length;
    // Not after this turn of the event loop: the thread would stand still for all that is left of it.
    if (this.#groupsUnderWay === 0) this.#pump();
    else this.#schedule();
    return promise;
  }

  /** Resolves once every call added before is settled. */
  async drained(): Promise<void> {
    // Calls keep their order, so an empty one comes after all the others.
    await this.add([]).catch(() => {});
  }

  /** One pump per turn of the event loop, so that all calls of a turn that have to wait share a group. */
  #schedule(): void {
    if (this.#pumpIsDue) return;
    this.#pumpIsDue = true;
    setImmediate(() => {
      this.#pumpIsDue = false;
      this.#pump();
    });
  }

  #pump(): void {
    const isIdle = this.#waiting.length === 0 && this.#groupsUnderWay === 0;
    if (this.#logPages >= (isIdle ? checkpointPages.idle : checkpointPages.busy)) {
      this.#checkpoint();
    }
    while (this.#mayCommit()) void this.#commit(this.#takeGroup());
  }

  /**
   * A second group goes ahead only when it is full: that keeps the thread busy under load, while on
   * a slow disk all that waits still shares one sync.
   */
  #mayCommit(): boolean {
    if (this.#groupsUnderWay === 0) return this.#waiting.length > 0;
    return this.#groupsUnderWay === 1 && this.#waitingWrites >= groupWritesMax;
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

  /** Never rejects: each call hears of what went wrong. */
  async #commit(group: readonly WaitingCall[]): Promise<void> {
    this.#groupsUnderWay++;
    try {
      const result = await this.#thread.call(
        'commit',
        group.map(({ call }) => call),
      );
      this.#logPages = result.logPages;
      for (const { index, error } of result.failed) group[index]?.reject(fromErrorData(error));
      // A call that was just rejected stays so.
      for (const { resolve } of group) resolve();
    } catch (error) {
      for (const { reject } of group) reject(error);
    }
    this.#groupsUnderWay--;
    this.#schedule();
  }

  #checkpoint(): void {
    this.#logPages = 0;
    // A checkpoint that fails loses nothing: the log stays, and the next commit asks again.
    this.#thread.call('checkpoint').catch(() => {});
  }
}
