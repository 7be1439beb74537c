/** The PostgreSQL store's reads. Each is one statement, so it sees one consistent state. */
import type { TaskState } from '../../../domain/tasks/states.ts';
import type { AuditPage, ElementsQuery, Page, TaskFilter, TaskPage } from '../ports.ts';
import {
  attemptColumns,
  auditColumns,
  type Cell,
  isStorable,
  outputMarker,
  type Row,
  replicaCondition,
  taskColumns,
} from '../rows.ts';

/** Evaluates an SQL expression, and resolves with its value as JSON. */
export type Read = <Value>(expression: string, values: readonly Cell[]) => Promise<Value>;

/** Batch size for loading all active tasks. It keeps each response small. */
const activeTasksPerRead = 500;
/** Sorts after every id that starts with the same prefix. */
const lastCharacter = '\u{10FFFF}';

/** The columns of `attemptColumns`, in a join of attempts and tasks. */
export const joinedAttemptColumns = [
  'tasks.id',
  ...attemptColumns.slice(1).map((column) => `attempts.${column}`),
];

function rows(columns: readonly string[], source: string): string {
  return `array(select json_build_array(${columns.join(', ')}) from ${source})`;
}

function taskRows(clauses: string): string {
  return rows(taskColumns, `muster.tasks ${clauses}`);
}

function direction(page: Page): 'asc' | 'desc' {
  return page.order === 'oldest' ? 'asc' : 'desc';
}

type PagedRows = readonly [rows: readonly Row[], total: number];

export function createQueries(read: Read) {
  const all = (expression: string, ...values: Cell[]) => read<readonly Row[]>(expression, values);
  return {
    tasksOf: (ids: readonly string[]) =>
      all(
        taskRows('where id = any (array(select json_array_elements_text($1::text::json)))'),
        JSON.stringify(ids.filter(isStorable)),
      ),
    tasksByPrefix: (prefix: string, limit: number) =>
      all(
        taskRows('where id >= $1 and id < $2 order by seq desc limit $3'),
        prefix,
        prefix + lastCharacter,
        limit,
      ),
    tasks: (filter: TaskFilter, page: TaskPage) => read<PagedRows>(...listQuery(filter, page)),
    elements: (groupId: string, { by, after, limit }: ElementsQuery) =>
      all(taskRows(elementsClauses[by]), groupId, after, limit),
    async *activeTasks(): AsyncGenerator<Row> {
      const source = 'muster.tasks where seq > $1 and finished_at is null order by seq limit $2';
      for (let after: Cell = 0; after !== null;) {
        const batch = await all(rows(['seq', ...taskColumns], source), after, activeTasksPerRead);
        for (const row of batch) yield row.slice(1);
        after = batch[activeTasksPerRead - 1]?.[0] ?? null;
      }
    },
    taskCounts: () =>
      read<Partial<Record<TaskState, number>>>(
        `(select coalesce(json_object_agg(state, count), '{}')
          from (select state, count(*) from muster.tasks group by state) counts)`,
        [],
      ),
    attempts: (taskId: string) =>
      all(
        rows(
          joinedAttemptColumns,
          'muster.attempts join muster.tasks on seq = task_seq where tasks.id = $1 order by attempts.attempt',
        ),
        taskId,
      ),
    /** Returns the body as JSON. */
    document: (collection: string, id: string) =>
      read<string | null>(
        `(select body from muster.documents
          where collection_digest = muster.digest($1) and id_digest = muster.digest($2))`,
        [collection, id],
      ),
    documents: (collection: string) =>
      all(
        rows(
          ['id', 'body'],
          'muster.documents where collection_digest = muster.digest($1) order by id',
        ),
        collection,
      ),
    audit: (page: AuditPage) => {
      const values = page.requestId === undefined ? [] : [page.requestId];
      const source = values.length === 0 ? 'muster.audit' : 'muster.audit where request_id = $3';
      return read<PagedRows>(
        `json_build_array(${rows(auditColumns, `${source} order by seq ${direction(page)} limit $1 offset $2`)},
           ${page.isCounted ? `(select count(*) from ${source})` : 0})`,
        [page.limit, page.offset, ...values],
      );
    },
  };
}

const elementsClauses = {
  rank: 'where group_id = $1 and rank > $2 order by rank limit $3',
  index: `where seq in (select max(seq) from muster.tasks where group_id = $1 and element > $2
            group by element order by element limit $3) order by element`,
} as const;

function listQuery(filter: TaskFilter, page: TaskPage): [string, readonly Cell[]] {
  const {
    name,
    group,
    isReplica,
    scheduleId,
    owner,
    nodeId,
    createdSince,
    outputSha256,
    states = [],
  } = filter;
  const values: Cell[] = [];
  const bind = (value: Cell) => `$${values.push(value)}`;
  const matching = [
    'true',
    name !== undefined && `left(name, 100) = left(${bind(name)}, 100) and name = ${bind(name)}`,
    group != null && `group_id = ${bind(group)} and element is not null`,
    group === null && 'element is null',
    states.length > 0 && `state in (${[...new Set(states)].map(bind).join(', ')})`,
    isReplica !== undefined && replicaCondition('tasks', isReplica),
    scheduleId !== undefined && `group_id = ${bind(scheduleId)}`,
    owner !== undefined && `owner = ${bind(owner)}`,
    nodeId !== undefined && `node_id = ${bind(nodeId)}`,
    createdSince !== undefined && `created_at >= ${bind(Math.ceil(createdSince))}`,
    outputSha256 !== undefined && `strpos(outcome, ${bind(outputMarker(outputSha256))}) > 0`,
  ]
    .filter((condition) => condition !== false)
    .join(' and ');
  const afterCursor =
    page.after === undefined
      ? ''
      : `and seq ${page.order === 'oldest' ? '>' : '<'} (select seq from muster.tasks where id = ${bind(page.after)})`;
  const order = `order by seq ${direction(page)}`;
  // Select the page first, so that the rows that the offset skips are not converted to JSON.
  const counted = `select seq from muster.tasks where ${matching} ${afterCursor} ${order}
    limit ${bind(page.limit)} offset ${bind(page.offset)}`;
  const seqs =
    page.bytesMax === undefined
      ? counted
      : `select seq from (
           select seq, sum(octet_length(spec) + coalesce(octet_length(outcome), 0))
             over (${order} rows between unbounded preceding and 1 preceding) as earlier
           from muster.tasks where seq = any (array(${counted}))
         ) as sized where coalesce(earlier, 0) < ${bind(page.bytesMax)}`;
  const total = page.isCounted ? `(select count(*) from muster.tasks where ${matching})` : '0';
  return [
    `json_build_array(${taskRows(`where seq = any (array(${seqs})) ${order}`)}, ${total})`,
    values,
  ];
}
