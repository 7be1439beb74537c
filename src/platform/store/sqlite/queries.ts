/** The SQLite store's read queries. */
import type { DatabaseSync, SQLInputValue, StatementSync } from 'node:sqlite';
import { isTerminal, type TaskState } from '../../../domain/tasks/states.ts';
import type { AuditPage, ElementsQuery, Page, TaskFilter, TaskPage } from '../ports.ts';
import {
  attemptColumns,
  auditColumns,
  firstTaskRows,
  outputMarker,
  type Row,
  replicaCondition,
  taskColumns,
} from '../rows.ts';

export interface PagedRows {
  readonly rows: readonly Row[];
  readonly total?: number;
}

/** One batch of a long result. */
export interface RowBatch {
  readonly rows: readonly Row[];
  /** Where the next batch starts, or undefined after the last batch. */
  readonly next: number | undefined;
}

/** The store's read operations, which return undecoded rows. */
export interface Queries {
  task(id: string): Row | undefined;
  tasksOf(ids: readonly string[]): readonly Row[];
  tasksByPrefix(prefix: string, limit: number): readonly Row[];
  tasks(filter: TaskFilter, page: TaskPage): PagedRows;
  elements(groupId: string, query: ElementsQuery): readonly Row[];
  activeTasks(from: number): RowBatch;
  /** Returns rows of state and count. */
  taskCounts(): readonly Row[];
  attempts(taskId: string): readonly Row[];
  /** Returns the body as JSON. */
  document(collection: string, id: string): string | undefined;
  /** Returns rows of id and body. */
  documents(collection: string): readonly Row[];
  audit(page: AuditPage): PagedRows;
}

/**
 * Batch size for loading all active tasks. Keeps messages small and pauses short, even for large
 * tasks.
 */
const activeTasksPerRead = 100;
/** Sorts after every id that starts with the same prefix. */
const lastCharacter = '\u{10FFFF}';

/** The most common active state and the most common final state. The state index excludes both. */
const commonStates = { active: 'queued', ended: 'completed' } as const;
/**
 * Must match the `tasks_by_rare_state` index exactly, or SQLite will not use that partial index.
 */
const rareState = `state not in ('${commonStates.active}', '${commonStates.ended}')`;

const selectTasks = `select ${taskColumns.join(', ')} from tasks join task_specs using (seq)`;

export function createQueries(database: DatabaseSync): Queries {
  const prepare = preparedOnce(database);
  const all = (sql: string, ...values: SQLInputValue[]) => rowsOf(prepare(sql), values);
  const count = (sql: string, ...values: SQLInputValue[]) => Number(all(sql, ...values)[0]?.[0]);

  return {
    task: (id) => all(`${selectTasks} where id = ?`, id)[0],
    tasksOf: (ids) =>
      all(`${selectTasks} where id in (select value from json_each(?))`, JSON.stringify(ids)),
    tasksByPrefix: (prefix, limit) =>
      all(
        `${selectTasks} where id >= ? and id < ? order by seq desc limit ?`,
        prefix,
        prefix + lastCharacter,
        limit,
      ),
    tasks: (filter, page) => {
      const { seqs, total } = listQueries(filter, page);
      // Select the page using only indexes, then read the full rows of that page.
      const rowsSql = `${selectTasks} where seq in (${seqs.sql}) order by seq ${direction(page)}`;
      const read = page.bytesMax === undefined ? rowsOf : lazyRowsOf;
      const rows = firstTaskRows(read(prepare(rowsSql), [...seqs.values]), page.bytesMax);
      return page.isCounted ? { rows, total: count(total.sql, ...total.values) } : { rows };
    },
    elements: (groupId, { by, after, limit }) => all(elementsSql(by), groupId, after, limit),
    activeTasks: (from) => {
      const rows = all(
        `select seq, ${taskColumns.join(', ')} from tasks join task_specs using (seq)
         where seq >= ? and finished_at is null order by seq limit ?`,
        from,
        activeTasksPerRead,
      );
      const last = rows.length < activeTasksPerRead ? undefined : rows.at(-1)?.[0];
      return {
        rows: rows.map((row) => row.slice(1)),
        next: last === undefined ? undefined : Number(last) + 1,
      };
    },
    taskCounts: () =>
      withCommonStates(
        all(`select state, count(*) from tasks where ${rareState} group by state`),
        count('select count(*) from tasks'),
        count('select count(*) from tasks where finished_at is not null'),
      ),
    attempts: (taskId) =>
      all(
        `select tasks.id, ${attemptColumns.slice(1).map((column) => `attempts.${column}`)}
         from attempts join tasks on seq = task_seq where tasks.id = ? order by attempts.attempt`,
        taskId,
      ),
    document: (collection, id) => {
      const sql = 'select body from documents where collection = ? and id = ?';
      return all(sql, collection, id)[0]?.[0]?.toString();
    },
    documents: (collection) =>
      all('select id, body from documents where collection = ? order by id', collection),
    audit: (page) => {
      const values = page.requestId === undefined ? [] : [page.requestId];
      const source = values.length === 0 ? 'audit' : 'audit where request_id = ?';
      return {
        rows: all(
          `select ${auditColumns} from ${source} order by seq ${direction(page)} limit ? offset ?`,
          ...values,
          page.limit,
          page.offset,
        ),
        ...(page.isCounted && { total: count(`select count(*) from ${source}`, ...values) }),
      };
    },
  };
}

/**
 * Derives the counts of the two unindexed states by subtraction.
 * @param rare Rows of state and count.
 */
function withCommonStates(rare: readonly Row[], total: number, ended: number): readonly Row[] {
  const common = { [commonStates.active]: total - ended, [commonStates.ended]: ended };
  for (const [state, count] of rare) {
    // The column contains only task states.
    common[isTerminal(state as TaskState) ? commonStates.ended : commonStates.active] -=
      Number(count);
  }
  return [...rare, ...Object.entries(common).filter(([, count]) => count > 0)];
}

function elementsSql(by: ElementsQuery['by']): string {
  const query = `where group_id = ? and ${by === 'rank' ? by : 'element'} > ?`;
  if (by === 'rank') return `${selectTasks} ${query} order by rank limit ?`;
  const last = `select max(seq) from tasks ${query} group by element order by element limit ?`;
  return `${selectTasks} where seq in (${last}) order by element`;
}

function rowsOf(statement: StatementSync, values: SQLInputValue[]): readonly Row[] {
  // `preparedOnce` enables array rows, and no column holds blobs or big integers.
  return statement.all(...values) as unknown as Row[];
}

function lazyRowsOf(statement: StatementSync, values: SQLInputValue[]): Iterable<Row> {
  // As in `rowsOf`.
  return statement.iterate(...values) as unknown as Iterable<Row>;
}

/** Caches statements by their SQL. The number of filter combinations bounds the cache's size. */
function preparedOnce(database: DatabaseSync): (sql: string) => StatementSync {
  const statements = new Map<string, StatementSync>();
  return (sql) => {
    const known = statements.get(sql);
    if (known !== undefined) return known;
    const statement = database.prepare(sql);
    statement.setReturnArrays(true);
    statements.set(sql, statement);
    return statement;
  };
}

function direction(page: Page): 'asc' | 'desc' {
  return page.order === 'oldest' ? 'asc' : 'desc';
}

/** An SQL statement or fragment, with the values of its placeholders. */
interface Sql {
  readonly sql: string;
  readonly values: readonly SQLInputValue[];
}

/** Builds the queries for a page's tasks and for the total count. Both read only indexes. */
export function listQueries(filter: TaskFilter, page: TaskPage): { seqs: Sql; total: Sql } {
  const { from, conditions } = matching(filter);
  const { after, order, limit, offset } = page;
  const afterCursor = `found.seq ${order === 'oldest' ? '>' : '<'} (select seq from tasks where id = ?)`;
  const onPage = allOf(
    after === undefined ? conditions : [...conditions, condition(afterCursor, after)],
  );
  const onAll = allOf(conditions);
  return {
    seqs: {
      sql: `select found.seq from ${from} ${onPage.sql} order by found.seq ${direction(page)} limit ? offset ?`,
      values: [...onPage.values, limit, offset],
    },
    total: { sql: `select count(*) from ${from} ${onAll.sql}`, values: onAll.values },
  };
}

/**
 * Builds the FROM clause and conditions with a fixed query plan, because SQLite cannot know which
 * condition is the most selective. The most selective condition uses its own index, if it has one,
 * and the others are checked in the `tasks_listed` index. `tasks_listed` has no name column, so a
 * name filter always comes first.
 */
function matching(filter: TaskFilter): { from: string; conditions: readonly Sql[] } {
  const { name, group, isReplica, scheduleId, owner, nodeId, createdSince, outputSha256 } = filter;
  const states = [...new Set(filter.states)];
  const placeholders = states.map(() => '?').join(', ');
  const isCommon = Object.values(commonStates).some((state) => states.includes(state));
  const isRare = states.length > 0 && !isCommon;
  const [first, ...others] = [
    name !== undefined && ((of: string) => condition(`${of}.name = ?`, name)),
    group != null &&
      ((of: string) => condition(`${of}.group_id = ? and ${of}.element is not null`, group)),
    isRare &&
      ((of: string) =>
        condition(`${of}.state in (${placeholders}) and ${of}.${rareState}`, ...states)),
  ].filter((one) => one !== false);
  const listed = first ? 'listed' : 'found';
  const rest = [
    ...others.map((on) => on(listed)),
    isCommon && condition(`${listed}.state in (${placeholders})`, ...states),
    group === null && condition(`${listed}.element is null`),
    isReplica !== undefined && condition(replicaCondition(listed, isReplica)),
    scheduleId !== undefined && condition(`${listed}.group_id = ?`, scheduleId),
    owner !== undefined && condition(`${listed}.owner = ?`, owner),
    nodeId !== undefined && condition(`${listed}.node_id = ?`, nodeId),
    createdSince !== undefined && condition(`${listed}.created_at >= ?`, createdSince),
    outputSha256 !== undefined &&
      condition('instr(found.outcome, ?) > 0', outputMarker(outputSha256)),
  ].filter((one) => one !== false);
  const index = `tasks ${listed} indexed by tasks_listed`;
  if (!first) return { from: index, conditions: rest };
  // CROSS JOIN fixes the join order.
  const from = rest.length > 0 ? `tasks found cross join ${index} using (seq)` : 'tasks found';
  return { from, conditions: [first('found'), ...rest] };
}

function condition(sql: string, ...values: SQLInputValue[]): Sql {
  return { sql, values };
}

function allOf(conditions: readonly Sql[]): Sql {
  const sql = conditions.map((one) => one.sql).join(' and ');
  return { sql: sql && `where ${sql}`, values: conditions.flatMap(({ values }) => values) };
}
