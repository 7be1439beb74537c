/** Selects the rows of the PostgreSQL store that exceed the retention limits. */
import type { Retention } from '../ports.ts';
import { evictableRows, type RowBounds, takeEvictable, taskBoundsOf } from '../rows.ts';
import type { Read } from './queries.ts';

/** Rows deleted per `prune` call. A batch of this size delays waiting commits by a few milliseconds. */
const rowsPerPrune = 500;
/** Tasks deleted per `prune` call to meet the size limit. One task can be as large as thousands of others. */
const largeRowsPerPrune = 50;

/** Takes the parameters from `taskBoundsOf`. */
const isDeletable =
  'not exists (select from json_array_elements_text($3::text::json) as kept (kept_id) where kept_id = id) and finished_at < $4::numeric';
type Spared = ReturnType<typeof taskBoundsOf>['spared'];

interface History {
  readonly source: string;
  readonly owner: string;
  readonly order: string;
}

const finishedTasks: History = {
  source: 'muster.tasks where finished_at is not null',
  owner: 'owner',
  order: 'finished_at, seq',
};
const auditLog: History = { source: 'muster.audit where true', owner: 'actor', order: 'seq' };

/** Returns the `seq` of a bounded number of tasks and audit entries to delete, oldest first. */
export async function selectExpired(read: Read, retention: Retention) {
  const { auditMax, perOwnerMin = 0, bytesMax = Number.POSITIVE_INFINITY } = retention;
  const { bounds, spared } = taskBoundsOf(retention);
  const large = Number.isFinite(bytesMax) ? await oldestLarge(read, bytesMax, spared) : [];
  const tasks =
    large.length > 0 ? large : await oldest(read, finishedTasks, bounds, rowsPerPrune, spared);
  const audit = await oldest(
    read,
    auditLog,
    { max: auditMax, perOwnerMin },
    rowsPerPrune - tasks.length,
  );
  return { tasks, audit };
}

async function oldest(
  read: Read,
  { source, owner, order }: History,
  bounds: RowBounds,
  countMax: number,
  spared?: Spared,
): Promise<readonly number[]> {
  if (countMax === 0) return [];
  const counts = await read<readonly (readonly [string, number])[]>(
    `array(select json_build_array(${owner}, count(*)) from ${source} group by ${owner})`,
    [],
  );
  const excess = Math.min(counts.reduce((sum, [, count]) => sum + count, 0) - bounds.max, countMax);
  if (excess <= 0) return [];
  const evictable = evictableRows(new Map(counts), bounds);
  const found = await read<readonly (readonly [number, string])[]>(
    `array(select json_build_array(seq, ${owner}) from ${source}
       and ${owner} = any (array(select json_array_elements_text($1::text::json)))
       and ${spared ? isDeletable : 'true'} order by ${order} limit $2)`,
    [JSON.stringify([...evictable.keys()]), excess, ...(spared ?? [])],
  );
  return found.filter(([, name]) => takeEvictable(evictable, name)).map(([seq]) => seq);
}

/** If the history exceeds its size limit, returns the oldest tasks of the owner who uses the most space. */
function oldestLarge(read: Read, bytesMax: number, spared: Spared): Promise<readonly number[]> {
  // Sum the sizes of the values. The size of the tables on disk would be too low, because PostgreSQL
  // compresses large values.
  return read(
    `array(
       with histories as (
         select owner, sum(octet_length(spec) + coalesce(octet_length(outcome), 0) + coalesce(bytes, 0)) as bytes
         from muster.tasks left join (
           select task_seq, sum(octet_length(outcome)) as bytes from muster.attempts group by task_seq
         ) outcomes on task_seq = seq
         where finished_at is not null group by owner
       )
       select seq from muster.tasks
       where (select sum(bytes) from histories) > $1::numeric and finished_at is not null
         and owner = (select owner from histories order by bytes desc limit 1) and ${isDeletable}
       order by finished_at, seq limit $2)`,
    [bytesMax, largeRowsPerPrune, ...spared],
  );
}
