/** An in-memory store for tests and simulations, with injectable latency, faults and crashes. */

import type { AttemptRecord, AuditRecord, TaskRecord } from '../../../domain/tasks/records.ts';
import type { TaskState } from '../../../domain/tasks/states.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { platformLimits } from '../../limits.ts';
import type {
  AuditPage,
  ElementsQuery,
  Found,
  Page,
  Retention,
  Store,
  TaskFilter,
  TaskPage,
  Write,
} from '../ports.ts';
import {
  type Cell,
  decodeAttempt,
  decodeAudit,
  decodeDocument,
  decodeTask,
  type EncodedWrite,
  encodeWrite,
  evictableRows,
  firstTaskRows,
  outputMarker,
  type Row,
  type RowBounds,
  type StoredDocument,
  type TaskColumn,
  takeEvictable,
  taskColumns,
} from '../rows.ts';

/** The whole state, as rows in the format of `rows.ts`. The maps preserve insertion order. */
interface Tables {
  readonly tasks: Map<string, Row>;
  /** Keyed by task id, then by attempt number. */
  readonly attempts: Map<string, Map<number, Row>>;
  /** JSON bodies, keyed by collection, then by id. */
  readonly documents: Map<string, Map<string, string>>;
  readonly audit: Row[];
}

function emptyTables(): Tables {
  return { tasks: new Map(), attempts: new Map(), documents: new Map(), audit: [] };
}

const positions = new Map(taskColumns.map((column, index) => [column, index]));

/** Returns one cell of a task's row. */
function taskCell(row: Row, column: TaskColumn): Cell {
  return row[positions.get(column) ?? -1] ?? null;
}

interface MemoryStoreOptions {
  /** How long a commit takes. Default: no delay. Commits always complete in order. */
  readonly latency?: CommitLatency;
  /**
   * Returns the error with which the n-th commit (counting from 1) fails, or undefined if it
   * succeeds.
   */
  readonly commitFault?: (n: number) => MusterError | undefined;
}

/** A store whose data survives `close` and `crash`, but not the process. */
export interface MemoryStore extends Store {
  /**
   * Simulates a power failure. Acknowledged commits are kept, and waiting commits never settle. As
   * on a real disk, some of those may already be written: the first `survivors` are kept. The store
   * is then closed, and can be opened again.
   */
  crash(survivors?: number): void;
}

export function createMemoryStore(options: MemoryStoreOptions = {}): MemoryStore {
  return new InMemoryStore(options);
}

class InMemoryStore implements MemoryStore {
  readonly #options: MemoryStoreOptions;
  readonly #tables = emptyTables();
  readonly #queue: CommitQueue;
  #commits = 0;
  #lastCommit: Promise<void> = Promise.resolve();
  #isOpen = false;
  /** Counts crashes, so that a commit from before a crash is not acknowledged after it. */
  #crashes = 0;

  constructor(options: MemoryStoreOptions) {
    this.#options = options;
    this.#queue = new CommitQueue(options.latency);
  }

  async open(): Promise<void> {
    this.#isOpen = true;
  }

  async close(): Promise<void> {
    this.#isOpen = false;
    await this.#lastCommit.catch(() => {});
  }

  crash(survivors = 0): void {
    this.#isOpen = false;
    this.#crashes++;
    this.#lastCommit = Promise.resolve();
    this.#queue.cut(survivors);
  }

  async commit(writes: readonly Write[]): Promise<void> {
    const tables = this.#open();
    const call = writes.map(encodeWrite);
    const fault = this.#options.commitFault?.(++this.#commits);
    const crashes = this.#crashes;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#lastCommit = promise;
    this.#queue.add(() => {
      try {
        if (fault !== undefined) throw fault;
        commitCall(tables, call);
        if (crashes === this.#crashes) resolve();
      } catch (error) {
        if (crashes === this.#crashes) reject(error);
      }
    });
    await promise;
  }

  async task(id: string): Promise<TaskRecord | undefined> {
    const row = this.#open().tasks.get(id);
    return row && decodeTask(row);
  }

  async tasksOf(ids: readonly string[]): Promise<readonly TaskRecord[]> {
    const { tasks } = this.#open();
    const rows = ids.map((id) => tasks.get(id)).filter((row) => row !== undefined);
    return rows.map(decodeTask);
  }

  async tasksByPrefix(prefix: string, limit: number): Promise<readonly TaskRecord[]> {
    const rows = [...this.#open().tasks].filter(([id]) => id.startsWith(prefix));
    return pageOf(rows, { offset: 0, limit }).map(([, row]) => decodeTask(row));
  }

  async tasks(filter: TaskFilter, page: TaskPage): Promise<Found<TaskRecord>> {
    const tables = this.#open();
    const rows = matchingTasks(tables, filter);
    const left = page.after === undefined ? rows : rows.filter(isAfterCursor(tables, page));
    return {
      items: firstTaskRows(pageOf(left, page), page.bytesMax).map(decodeTask),
      ...(page.isCounted && { total: rows.length }),
    };
  }

  async elements(groupId: string, query: ElementsQuery): Promise<readonly TaskRecord[]> {
    const { by, after, limit } = query;
    const column = by === 'rank' ? by : 'element';
    const positionOf = (row: Row) => Number(taskCell(row, column) ?? Number.NaN);
    const rows = matchingTasks(this.#open(), { group: groupId });
    const later = rows.filter((row) => positionOf(row) > after);
    // A later task replaces an earlier one at the same position.
    const byPosition = new Map(later.map((row) => [positionOf(row), row]));
    const ordered = [...byPosition].toSorted(([a], [b]) => a - b);
    return ordered.slice(0, limit).map(([, row]) => decodeTask(row));
  }

  async activeTasks(): Promise<readonly TaskRecord[]> {
    return activeTasks(this.#open()).map(decodeTask);
  }

  async taskCounts(): Promise<Readonly<Partial<Record<TaskState, number>>>> {
    const counts: Record<string, number> = {};
    for (const row of this.#open().tasks.values()) {
      const state = String(taskCell(row, 'state'));
      counts[state] = (counts[state] ?? 0) + 1;
    }
    return counts;
  }

  async attempts(taskId: string): Promise<readonly AttemptRecord[]> {
    const rows = [...(this.#open().attempts.get(taskId)?.values() ?? [])];
    return rows.map(decodeAttempt).toSorted((a, b) => a.attempt - b.attempt);
  }

  async document(collection: string, id: string): Promise<unknown> {
    const body = this.#open().documents.get(collection)?.get(id);
    return body && JSON.parse(body);
  }

  async documents(collection: string): Promise<readonly StoredDocument[]> {
    return documentsOf(this.#open(), collection).map(decodeDocument);
  }

  async audit(page: AuditPage): Promise<Found<AuditRecord>> {
    const audit = this.#open().audit.filter(
      (row) => page.requestId === undefined || decodeAudit(row).requestId === page.requestId,
    );
    return {
      items: pageOf(audit, page).map(decodeAudit),
      ...(page.isCounted && { total: audit.length }),
    };
  }

  async prune(retention: Retention): Promise<number> {
    return prune(this.#open(), retention);
  }

  async backup(): Promise<void> {
    throw new MusterError('METHOD_NOT_ALLOWED', 'the in-memory store does not support backups');
  }

  #open(): Tables {
    if (this.#isOpen) return this.#tables;
    throw new MusterError('UNAVAILABLE', 'the store is not open');
  }
}

/** Rows deleted per call. */
const rowsPerPrune = 500;

/**
 * Deletes a bounded number of rows above the retention limits, oldest first. Returns the number
 * deleted.
 */
export function prune(tables: Tables, retention: Retention): number {
  const { auditMax, perOwnerMin = 0, keptIds, finishedBefore = Infinity } = retention;
  const kept = new Set(keptIds);
  const finished = [...tables.tasks]
    .map(([id, row]) => ({
      id,
      owner: String(taskCell(row, 'owner')),
      finishedAt: taskCell(row, 'finished_at'),
    }))
    .filter(({ finishedAt }) => finishedAt !== null)
    .toSorted((a, b) => Number(a.finishedAt) - Number(b.finishedAt));
  const tasks = oldestOf(
    finished.filter(({ id }) => !kept.has(id)),
    ({ owner }) => owner,
    { max: retention.finishedTasksMax, perOwnerMin },
  ).filter(({ finishedAt }) => Number(finishedAt) < finishedBefore);
  for (const { id } of tasks) {
    tables.tasks.delete(id);
    tables.attempts.delete(id);
  }
  const lines = oldestOf(tables.audit, (row) => decodeAudit(row).actor, {
    max: auditMax,
    perOwnerMin,
  });
  const deleted = new Set(lines.slice(0, rowsPerPrune - tasks.length));
  tables.audit.splice(0, Infinity, ...tables.audit.filter((row) => !deleted.has(row)));
  return tasks.length + deleted.size;
}

/**
 * Selects the items to prune.
 * @param items Oldest first.
 */
function oldestOf<Item>(
  items: readonly Item[],
  ownerOf: (item: Item) => string,
  bounds: RowBounds,
): readonly Item[] {
  const held = Map.groupBy(items, ownerOf);
  const evictable = evictableRows(
    new Map([...held].map(([owner, { length }]) => [owner, length])),
    bounds,
  );
  return items
    .filter((item) => takeEvictable(evictable, ownerOf(item)))
    .slice(0, Math.min(Math.max(0, items.length - bounds.max), rowsPerPrune));
}

/** Returns one page of a list that is in creation order. */
function pageOf<Item>(items: readonly Item[], page: Page): readonly Item[] {
  const ordered = page.order === 'oldest' ? items : items.toReversed();
  return ordered.slice(page.offset, page.offset + page.limit);
}

/** Returns a predicate for the tasks that come after the page's cursor, in the page's order. */
function isAfterCursor({ tasks }: Tables, { after = '', order }: TaskPage): (row: Row) => boolean {
  const ids = [...tasks.keys()];
  const at = ids.indexOf(after);
  const later = new Set(
    order === 'oldest' ? ids.slice(at < 0 ? ids.length : at + 1) : ids.slice(0, Math.max(at, 0)),
  );
  return (row) => later.has(String(taskCell(row, 'id')));
}

function matchingTasks(tables: Tables, filter: TaskFilter): readonly Row[] {
  const states: readonly unknown[] = filter.states ?? [];
  return [...tables.tasks.values()].filter(
    (row) =>
      (states.length === 0 || states.includes(taskCell(row, 'state'))) &&
      (filter.nodeId === undefined || taskCell(row, 'node_id') === filter.nodeId) &&
      (filter.owner === undefined || taskCell(row, 'owner') === filter.owner) &&
      (filter.name === undefined || taskCell(row, 'name') === filter.name) &&
      (filter.group === undefined || arrayOf(row) === filter.group) &&
      (filter.isReplica === undefined || isReplicaRow(row) === filter.isReplica) &&
      (filter.scheduleId === undefined || taskCell(row, 'group_id') === filter.scheduleId) &&
      (filter.outputSha256 === undefined ||
        String(taskCell(row, 'outcome')).includes(outputMarker(filter.outputSha256))) &&
      (filter.createdSince === undefined ||
        Number(taskCell(row, 'created_at')) >= filter.createdSince),
  );
}

function isReplicaRow(row: Row): boolean {
  return arrayOf(row) === null && !String(taskCell(row, 'group_id') ?? 's').startsWith('s');
}

/** Returns the id of the task's job array, or null. */
function arrayOf(row: Row): unknown {
  return taskCell(row, 'element') === null ? null : taskCell(row, 'group_id');
}

export function activeTasks(tables: Tables): readonly Row[] {
  return [...tables.tasks.values()].filter((row) => taskCell(row, 'finished_at') === null);
}

/** Returns rows of id and body, sorted by the ids' UTF-8 bytes, as SQLite sorts them. */
export function documentsOf(tables: Tables, collection: string): readonly Row[] {
  const entries = [...(tables.documents.get(collection) ?? [])];
  return entries.toSorted(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
}

/** The simulated duration of a commit, and the clock that measures it. */
interface CommitLatency {
  readonly clock: Clock;
  commitMs(): number;
}

interface WaitingCommit {
  readonly dueMs: number;
  apply(): void;
}

/** Commits that are waiting for the simulated disk, in call order. */
class CommitQueue {
  readonly #latency: CommitLatency | undefined;
  #waiting: WaitingCommit[] = [];
  #cancelTimer: (() => void) | undefined;

  constructor(latency: CommitLatency | undefined) {
    this.#latency = latency;
  }

  /**
   * Calls `apply` after the latency and after all earlier commits, or immediately if there is no
   * latency.
   */
  add(apply: () => void): void {
    if (this.#latency === undefined) {
      apply();
      return;
    }
    const { clock, commitMs } = this.#latency;
    const dueMs = Math.max(clock.now() + commitMs(), this.#waiting.at(-1)?.dueMs ?? 0);
    this.#waiting.push({ dueMs, apply });
    this.#arm(this.#latency);
  }

  /** Applies the first `survivors` commits and discards the rest. */
  cut(survivors: number): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    const kept = this.#waiting.slice(0, survivors);
    this.#waiting = [];
    for (const { apply } of kept) apply();
  }

  #arm(latency: CommitLatency): void {
    const [first] = this.#waiting;
    if (first === undefined || this.#cancelTimer !== undefined) return;
    this.#cancelTimer = latency.clock.after(first.dueMs - latency.clock.now(), () => {
      this.#cancelTimer = undefined;
      this.#waiting.shift();
      first.apply();
      this.#arm(latency);
    });
  }
}

/** Applies one call's writes in order. If a write fails, rolls back the call and throws. */
function commitCall(tables: Tables, call: readonly EncodedWrite[]): void {
  const undos: (() => void)[] = [];
  try {
    for (const write of call) undos.push(applyWrite(tables, write));
  } catch (error) {
    for (const undo of undos.toReversed()) undo();
    throw error;
  }
}

/** Returns a function that undoes the write. */
function applyWrite(tables: Tables, [kind, ...cells]: EncodedWrite): () => void {
  // The keys come first and are strings. `encodeWrite` documents the cells of each kind.
  const [id, second] = cells as [string, string];
  switch (kind) {
    case 'task.insert':
      if (tables.tasks.has(id)) throw new MusterError('CONFLICT', `task ${id} already exists`);
      return put(tables.tasks, id, cells);
    case 'task.update':
      return put(tables.tasks, id, updated(existingTask(tables, id), cells.slice(1)));
    case 'task.delete':
      return deleteTask(tables, id);
    case 'attempt.put':
      existingTask(tables, id);
      return putAttempt(within(tables.attempts, id), Number(second), cells);
    case 'document.put':
      return put(within(tables.documents, id), second, String(cells[2]));
    case 'document.delete':
      return remove(within(tables.documents, id), second);
    case 'audit.append':
      tables.audit.push(cells);
      return () => tables.audit.pop();
    case 'audit.delete':
      throw new Error('only the SQLite store creates this write');
  }
}

/** Drops the oldest attempts above `platformLimits.retainedAttemptsMax`. */
function putAttempt(attempts: Map<number, Row>, attempt: number, row: Row): () => void {
  const before = [...attempts];
  attempts.set(attempt, row);
  for (const number of attempts.keys()) {
    if (number <= attempt - platformLimits.retainedAttemptsMax) attempts.delete(number);
  }
  return () => {
    attempts.clear();
    for (const [number, old] of before) attempts.set(number, old);
  };
}

/**
 * Deletes a finished task. The returned undo function also restores the task's position, because
 * tasks are listed in map order.
 */
function deleteTask({ tasks, attempts }: Tables, id: string): () => void {
  if (taskCell(existingTask({ tasks }, id), 'finished_at') === null) throw noSuchTask(id);
  const before = [...tasks];
  const attemptsBefore = attempts.get(id);
  tasks.delete(id);
  attempts.delete(id);
  return () => {
    tasks.clear();
    for (const [key, row] of before) tasks.set(key, row);
    if (attemptsBefore !== undefined) attempts.set(id, attemptsBefore);
  };
}

function existingTask({ tasks }: Pick<Tables, 'tasks'>, id: string): Row {
  const row = tasks.get(id);
  if (row !== undefined) return row;
  throw noSuchTask(id);
}

function noSuchTask(id: string): MusterError {
  return new MusterError('NOT_FOUND', `there is no task ${id}`, {
    suggestion: 'the task may have been pruned from the history: see muster tasks list',
  });
}

function updated(row: Row, progress: Row): Row {
  const from = taskColumns.indexOf('state');
  return [...row.slice(0, from), ...progress, ...row.slice(from + progress.length)];
}

function put<Key, Value>(map: Map<Key, Value>, key: Key, value: Value): () => void {
  const before = map.get(key);
  map.set(key, value);
  return () => (before === undefined ? map.delete(key) : map.set(key, before));
}

/**
 * Deletes an entry and returns an undo function. Undoing may change the entry's position, which is
 * harmless because documents are sorted when they are read.
 */
function remove<Key, Value>(map: Map<Key, Value>, key: Key): () => void {
  const before = map.get(key);
  map.delete(key);
  return () => before !== undefined && map.set(key, before);
}

function within<Outer, Key, Value>(maps: Map<Outer, Map<Key, Value>>, outer: Outer) {
  const existing = maps.get(outer) ?? new Map<Key, Value>();
  maps.set(outer, existing);
  return existing;
}
