import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { AttemptRecord, AuditRecord, TaskRecord } from '../../../tasks/model/records.ts';
import type { TaskState } from '../../../tasks/model/states.ts';
import type {
  ElementsWanted,
  Page,
  Paged,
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
  type Row,
  type StoredDocument,
  spareRows,
  type TaskColumn,
  takeSpare,
  taskColumns,
} from '../rows.ts';

/** The whole state, as rows in the columns of `rows.ts`. Maps keep the order of insertion. */
interface Tables {
  readonly tasks: Map<string, Row>;
  /** By task id, then number. */
  readonly attempts: Map<string, Map<number, Row>>;
  /** Bodies as JSON, by collection, then id. */
  readonly documents: Map<string, Map<string, string>>;
  readonly audit: Row[];
}

function emptyTables(): Tables {
  return { tasks: new Map(), attempts: new Map(), documents: new Map(), audit: [] };
}

const positions = new Map(taskColumns.map((column, index) => [column, index]));

/** One cell of a task's row. */
function taskCell(row: Row, column: TaskColumn): Cell {
  return row[positions.get(column) ?? -1] ?? null;
}

interface MemoryStoreOptions {
  /** How long a commit takes; absent: no time at all. Commits keep their order in any case. */
  readonly latency?: CommitLatency;
  /** The error with which the n-th commit (from 1) fails, if it does: a full disk, a broken one. */
  readonly commitFault?: (n: number) => MusterError | undefined;
}

/** The store of simulations and tests: it outlives `close` and `crash`, but not the process. */
export interface MemoryStore extends Store {
  /**
   * The power fails: what was acknowledged stays, commits that wait are never answered. As on a real
   * disk some of those may have been written already: the first `survivors` of them are kept.
   * Afterwards the store is closed and can be opened again.
   */
  crash(survivors?: number): void;
}

export function createMemoryStore(options: MemoryStoreOptions = {}): MemoryStore {
  return new InMemoryStore(options);
}

class InMemoryStore implements MemoryStore {
  readonly #options: MemoryStoreOptions;
  readonly #tables = emptyTables();
  readonly #line: CommitLine;
  #commits = 0;
  #lastCommit: Promise<void> = Promise.resolve();
  #isOpen = false;
  /** Counts crashes: what is written after one, for a caller from before, is not acknowledged. */
  #lives = 0;

  constructor(options: MemoryStoreOptions) {
    this.#options = options;
    this.#line = new CommitLine(options.latency);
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
    this.#lives++;
    this.#lastCommit = Promise.resolve();
    this.#line.cut(survivors);
  }

  async commit(writes: readonly Write[]): Promise<void> {
    const tables = this.#open();
    const call = writes.map(encodeWrite);
    const fault = this.#options.commitFault?.(++this.#commits);
    const life = this.#lives;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#lastCommit = promise;
    this.#line.add(() => {
      try {
        if (fault !== undefined) throw fault;
        commitCall(tables, call);
        if (life === this.#lives) resolve();
      } catch (error) {
        if (life === this.#lives) reject(error);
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

  async tasks(filter: TaskFilter, page: TaskPage): Promise<Paged<TaskRecord>> {
    const tables = this.#open();
    const rows = matchingTasks(tables, filter);
    const left = page.after === undefined ? rows : rows.filter(isBehind(tables, page));
    return { items: pageOf(left, page).map(decodeTask), total: rows.length };
  }

  async elements(groupId: string, wanted: ElementsWanted): Promise<readonly TaskRecord[]> {
    const { by, after, limit } = wanted;
    const column = by === 'rank' ? by : 'element';
    const placeOf = (row: Row) => Number(taskCell(row, column) ?? Number.NaN);
    const rows = matchingTasks(this.#open(), { group: groupId });
    const behind = rows.filter((row) => placeOf(row) > after);
    // Later ones take the place of earlier ones.
    const byPlace = new Map(behind.map((row) => [placeOf(row), row]));
    const ordered = [...byPlace].toSorted(([a], [b]) => a - b);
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

  async audit(page: Page): Promise<Paged<AuditRecord>> {
    const { audit } = this.#open();
    return { items: pageOf(audit, page).map(decodeAudit), total: audit.length };
  }

  async prune(retention: Retention): Promise<number> {
    return prune(this.#open(), retention);
  }

  async backup(): Promise<void> {
    throw new MusterError('METHOD_NOT_ALLOWED', 'a store in memory has no backup');
  }

  #open(): Tables {
    if (this.#isOpen) return this.#tables;
    throw new MusterError('UNAVAILABLE', 'the store is not open');
  }
}

/** Rows deleted per call. */
const rowsPerPrune = 500;

/** Deletes what is past the bounds, oldest first, a bounded number of rows. Returns how many. */
export function prune(tables: Tables, retention: Retention): number {
  const { finishedTasksMax, auditMax, ownMin = 0 } = retention;
  const finished = [...tables.tasks]
    .map(([id, row]) => ({
      id,
      owner: String(taskCell(row, 'owner')),
      finishedAt: taskCell(row, 'finished_at'),
    }))
    .filter(({ finishedAt }) => finishedAt !== null)
    .toSorted((a, b) => Number(a.finishedAt) - Number(b.finishedAt));
  const tasks = oldestOf(finished, ({ owner }) => owner, { max: finishedTasksMax, ownMin });
  for (const { id } of tasks) {
    tables.tasks.delete(id);
    tables.attempts.delete(id);
  }
  const lines = oldestOf(tables.audit, (row) => decodeAudit(row).actor, { max: auditMax, ownMin });
  const gone = new Set(lines.slice(0, rowsPerPrune - tasks.length));
  tables.audit.splice(0, Infinity, ...tables.audit.filter((row) => !gone.has(row)));
  return tasks.length + gone.size;
}

/** @param items the oldest first */
function oldestOf<Item>(
  items: readonly Item[],
  ownerOf: (item: Item) => string,
  bounds: { readonly max: number; readonly ownMin: number },
): readonly Item[] {
  const held = Map.groupBy(items, ownerOf);
  const spare = spareRows(new Map([...held].map(([owner, { length }]) => [owner, length])), bounds);
  return items
    .filter((item) => takeSpare(spare, ownerOf(item)))
    .slice(0, Math.min(Math.max(0, items.length - bounds.max), rowsPerPrune));
}

/** One page of a list whose items are in order of creation. */
function pageOf<Item>(items: readonly Item[], page: Page): readonly Item[] {
  const ordered = page.order === 'oldest' ? items : items.toReversed();
  return ordered.slice(page.offset, page.offset + page.limit);
}

/** Does a task come behind the one where the page begins, in the order of the page? */
function isBehind({ tasks }: Tables, { after = '', order }: TaskPage): (row: Row) => boolean {
  const ids = [...tasks.keys()];
  const at = ids.indexOf(after);
  const behind = new Set(
    order === 'oldest' ? ids.slice(at < 0 ? ids.length : at + 1) : ids.slice(0, Math.max(at, 0)),
  );
  return (row) => behind.has(String(taskCell(row, 'id')));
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
      (filter.createdSince === undefined ||
        Number(taskCell(row, 'created_at')) >= filter.createdSince),
  );
}

/** The id of the array whose element it is. */
function arrayOf(row: Row): unknown {
  return taskCell(row, 'element') === null ? null : taskCell(row, 'group_id');
}

export function activeTasks(tables: Tables): readonly Row[] {
  return [...tables.tasks.values()].filter((row) => taskCell(row, 'finished_at') === null);
}

/** Id and body, in the order of the ids' UTF-8 bytes, as databases sort. */
export function documentsOf(tables: Tables, collection: string): readonly Row[] {
  const entries = [...(tables.documents.get(collection) ?? [])];
  return entries.toSorted(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
}

/** How long a commit takes, on which clock. */
interface CommitLatency {
  readonly clock: Clock;
  commitMs(): number;
}

interface WaitingCommit {
  readonly dueMs: number;
  apply(): void;
}

/** Commits that wait for the imagined disk, in the order of the calls. */
class CommitLine {
  readonly #latency: CommitLatency | undefined;
  #waiting: WaitingCommit[] = [];
  #cancelTimer: (() => void) | undefined;

  constructor(latency: CommitLatency | undefined) {
    this.#latency = latency;
  }

  /** Calls `apply` when it is due, not before the ones added before; at once without a latency. */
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

  /** Applies the first ones and forgets the rest. */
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

/** Applies the writes of one call in order; throws, with the tables as before, when one fails. */
function commitCall(tables: Tables, call: readonly EncodedWrite[]): void {
  const undos: (() => void)[] = [];
  try {
    for (const write of call) undos.push(applyWrite(tables, write));
  } catch (error) {
    for (const undo of undos.toReversed()) undo();
    throw error;
  }
}

/** Returns what takes the write back. */
function applyWrite(tables: Tables, [kind, ...cells]: EncodedWrite): () => void {
  // Keys come first, as text; `encodeWrite` says which cells a kind has.
  const [id, second] = cells as [string, string];
  switch (kind) {
    case 'task.insert':
      if (tables.tasks.has(id)) throw new MusterError('CONFLICT', `task ${id} exists already`);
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
  }
}

/** The oldest go, past `limits.attemptsKeptMax`. */
function putAttempt(attempts: Map<number, Row>, attempt: number, row: Row): () => void {
  const before = [...attempts];
  attempts.set(attempt, row);
  for (const number of attempts.keys()) {
    if (number <= attempt - limits.attemptsKeptMax) attempts.delete(number);
  }
  return () => {
    attempts.clear();
    for (const [number, old] of before) attempts.set(number, old);
  };
}

/** Taken back, it stands where it was: tasks are listed in the order of the map. */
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
    suggestion: 'it may have been pruned from the history: see muster tasks list',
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

/** Taken back, the entry may stand elsewhere in the map: only documents are removed, and they are
 * sorted when read. */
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
