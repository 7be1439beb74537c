/**
 * The database operations that run in the store's thread: commits, checkpoints, pruning and
 * backups.
 */
import type { DatabaseSync } from 'node:sqlite';
import { type ErrorData, toErrorData } from '../../../lib/errors.ts';
import type { Call, FailedCall } from '../group-commit.ts';
import type { Retention } from '../ports.ts';
import { evictableRows, type RowBounds, takeEvictable, taskBoundsOf } from '../rows.ts';
import { backupDatabase } from './backup.ts';
import { Ballast, diskFullAwareCommitter, retryOnDiskFull } from './ballast.ts';
import { createCommitter, createWriter } from './commit.ts';
import { checkStructure, fromSqliteError, isDeterministic, transact } from './database.ts';
import { createQueries, type Queries } from './queries.ts';
import type { ThreadOptions } from './thread-client.ts';
import { openMigrated } from './upgrade.ts';
import { checkWalIntegrity } from './wal-corruption.ts';

/** The result of a group commit. All calls that are not listed as failed were applied. */
interface JobArrayResult {
  readonly failed: readonly { readonly index: number; readonly error: ErrorData }[];
  /** Pages in the write-ahead log since the last complete checkpoint. */
  readonly logPages: number;
}

/** An open database. The store's thread calls its methods one at a time. */
export interface Engine extends Queries {
  commit(calls: readonly Call[]): JobArrayResult;
  /** Copies the write-ahead log into the database file, so that the log can restart. */
  checkpoint(): void;
  prune(retention: Retention): number;
  /** Returns the deletions that `prune` would make. */
  prunable(retention: Retention): Call;
  /** See `Replica.apply`. */
  apply(calls: readonly Call[]): JobArrayResult['failed'];
  hasFreeSpace(): boolean;
  verify(): void;
  /** Other methods can run during a backup, but backups are serialised. */
  backup(path: string): Promise<void>;
  /** Waits for pending backups, then closes the database. */
  close(): Promise<void>;
}

/** Opens and migrates the database. Throws SQLite errors, system errors and MusterError. */
export function openEngine(options: ThreadOptions): Engine {
  if (!options.acceptsLoss) checkWalIntegrity(options.path);
  const reserve = new Ballast(options.path);
  const engine = retryOnDiskFull(() => openWith(options, reserve), [() => reserve.release()]);
  reserve.ensure();
  return engine;
}

function openWith({ path, migrations }: ThreadOptions, reserve: Ballast): Engine {
  const database = openMigrated(path, migrations);
  try {
    let lastBackup: Promise<void> = Promise.resolve();
    const pruner = createPruner(database);
    const logState = database.prepare('pragma wal_checkpoint(noop)');
    const logPages = () => Number(logState.get()?.['log']);
    let backups = 0;
    // A passive checkpoint never waits. Pages that do not fit on a full disk stay in the log.
    const checkpoint = () => {
      if (backups === 0) database.exec('pragma wal_checkpoint(passive)');
    };
    const tryCheckpoint = () => {
      try {
        checkpoint();
      } catch {
        // Ignore the failure: the checkpoint itself needs more space than is free.
      }
    };
    const commit = diskFullAwareCommitter(createCommitter(database), reserve, tryCheckpoint);
    const replay = createCommitter(database, isDeterministic);
    const freeSpace = [tryCheckpoint, () => reserve.release()];
    const serialised = ({ index, error }: FailedCall) => ({
      index,
      error: toErrorData(fromSqliteError(error, path)),
    });
    return {
      ...createQueries(database),
      commit: (calls) => ({ failed: commit(calls).map(serialised), logPages: logPages() }),
      apply: (calls) => {
        const failed = retryOnDiskFull(() => replay(calls), freeSpace);
        if (logPages() >= checkpointPages.busy) tryCheckpoint();
        return failed.map(serialised);
      },
      hasFreeSpace: () => reserve.ensure(),
      verify: () => checkStructure(database, path),
      checkpoint,
      prunable: pruner.select,
      prune: (retention) => {
        const pruned = retryOnDiskFull(() => pruner.prune(retention), freeSpace);
        if (logPages() >= checkpointPages.busy) checkpoint();
        return pruned;
      },
      backup: (target) => {
        backups += 1;
        const backup = lastBackup.then(() => backupDatabase(path, target));
        lastBackup = backup
          .catch(() => {})
          .finally(() => {
            backups -= 1;
          });
        return backup;
      },
      close: async () => {
        await lastBackup;
        database.close();
        reserve.reclaim();
      },
    };
  } catch (error) {
    database.close();
    throw error;
  }
}

/**
 * Rows deleted per `prune` call. A batch of this size delays waiting commits by a few milliseconds.
 */
const rowsPerPrune = 500;
/**
 * Tasks deleted per `prune` call to meet the size limit. The batch is smaller than `rowsPerPrune`,
 * because one task can be as large as thousands of others.
 */
const largeRowsPerPrune = 50;
/** The file is vacuumed when free pages exceed both a quarter of the file and 4 MiB. */
const freeFractionMax = 1 / 4;
const freePagesMin = 1024;
/** Pages vacuumed per call: 2 MiB, which also takes a few milliseconds. */
const pagesPerPrune = 512;

/** Handles a bounded number of the rows above the retention limits, oldest first. */
interface Pruner {
  /** Returns the writes that delete the rows. */
  select(retention: Retention): Call;
  /** Deletes the rows and returns their number. */
  prune(retention: Retention): number;
}

/** Takes the parameters from `taskBoundsOf`. */
const isDeletable = '+id not in (select value from json_each(?)) and finished_at < ?';
type Spared = readonly (string | number)[];

function createPruner(database: DatabaseSync): Pruner {
  const number = (sql: string) => {
    const statement = database.prepare(sql);
    return (...values: number[]) => Number(Object.values(statement.get(...values) ?? {})[0] ?? 0);
  };
  const finishedTasks = number('select count(*) from tasks where finished_at is not null');
  const auditLines = number('select count(*) from audit');
  const freePages = number('pragma freelist_count');
  const pages = number('pragma page_count');
  const pageBytes = number('pragma page_size')();
  const oldestLarge = createLargeChooser(database, () => (pages() - freePages()) * pageBytes);
  const oldestFinished = createChooser(
    database,
    'select owner, count(*) as rows from tasks where finished_at is not null group by owner',
    // The unary plus makes SQLite scan the finish time index in order instead of sorting.
    `select seq, owner from tasks where finished_at is not null and +owner in (select value from json_each(?))
       and ${isDeletable} order by finished_at, seq limit ?`,
  );
  const oldestLines = createChooser(
    database,
    'select actor as owner, count(*) as rows from audit group by actor',
    `select seq, actor as owner from audit where actor in (select value from json_each(?))
       order by seq limit ?`,
  );
  const taskId = database.prepare('select id from tasks where seq = ?');
  const write = createWriter(database);

  function select(retention: Retention): Call {
    const { auditMax, perOwnerMin = 0 } = retention;
    const { bounds, spared } = taskBoundsOf(retention);
    const large = oldestLarge(retention.bytesMax ?? Number.POSITIVE_INFINITY, spared);
    const tasks =
      large.length > 0 ? large : oldestFinished(finishedTasks(), bounds, rowsPerPrune, spared);
    const linesMax = rowsPerPrune - tasks.length;
    const lines = oldestLines(auditLines(), { max: auditMax, perOwnerMin }, linesMax);
    return [
      ...tasks.map((seq) => ['task.delete', String(taskId.get(seq)?.['id'])] as const),
      ...lines.map((seq) => ['audit.delete', Number(seq)] as const),
    ];
  }

  function prune(retention: Retention): number {
    const deletions = select(retention);
    if (deletions.length > 0) transact(database, () => deletions.forEach(write));
    if (freePages() > Math.max(pages() * freeFractionMax, freePagesMin)) {
      database.exec(`pragma incremental_vacuum(${pagesPerPrune})`);
    }
    return deletions.length;
  }

  return { select, prune };
}

/**
 * Selects tasks to delete when the history exceeds its size limit: the oldest tasks of the owner
 * who uses the most space.
 */
function createLargeChooser(database: DatabaseSync, usedBytes: () => number) {
  // octet_length does not need to read the text.
  const histories = database.prepare(
    `select owner, sum(octet_length(spec) + coalesce(octet_length(outcome), 0) + coalesce((
         select sum(octet_length(outcome)) from attempts where task_seq = seq
       ), 0)) as bytes
       from tasks join task_specs using (seq)
       where finished_at is not null group by owner order by bytes desc`,
  );
  const oldest = database.prepare(
    `select seq from tasks where finished_at is not null and owner = ? and ${isDeletable}
       order by finished_at, seq limit ?`,
  );
  return (bytesMax: number, spared: Spared) => {
    // Summing the sizes is expensive, so check the size of the whole database first.
    if (usedBytes() <= bytesMax) return [];
    const owners = histories.all();
    const bytes = owners.reduce((sum, owner) => sum + Number(owner['bytes']), 0);
    if (bytes <= bytesMax) return [];
    const rows = oldest.all(owners[0]?.['owner'] ?? null, ...spared, largeRowsPerPrune);
    return rows.map(({ seq = null }) => seq);
  };
}

/** Selects rows to delete from a table that exceeds its row limit, one batch at a time. */
function createChooser(database: DatabaseSync, countsSql: string, oldest: string) {
  const counted = database.prepare(countsSql);
  const rows = database.prepare(oldest);
  // Counting is expensive, so count once and subtract the deleted rows.
  let evictable = new Map<string, number>();
  return (count: number, bounds: RowBounds, countMax: number, spared: Spared = []) => {
    if (count <= bounds.max) evictable = new Map();
    const excess = Math.min(count - bounds.max, countMax);
    if (excess <= 0) return [];
    if (evictable.size === 0) {
      const owners = counted
        .all()
        .map((row) => [String(row['owner']), Number(row['rows'])] as const);
      evictable = evictableRows(new Map(owners), bounds);
    }
    const found = rows.all(JSON.stringify([...evictable.keys()]), ...spared, excess);
    // The remaining rows of these owners are spared, so count again next time.
    if (found.length === 0) evictable = new Map();
    return found
      .filter(({ owner }) => takeEvictable(evictable, String(owner)))
      .map(({ seq = null }) => seq);
  };
}

/**
 * Write-ahead log sizes, in 4 KiB pages, that trigger a checkpoint. A short log keeps pauses short
 * and crash recovery fast.
 */
export const checkpointPages = {
  /** When no commits are waiting: 2 MiB. */
  idle: 500,
  /** Even when commits are waiting: 4 MiB. */
  busy: 1000,
} as const;
