import type { DatabaseSync } from 'node:sqlite';
import { type ErrorData, toErrorData } from '../../../lib/errors.ts';
import type { Retention } from '../ports.ts';
import { spareRows, takeSpare } from '../rows.ts';
import { backupDatabase } from './backup.ts';
import { Reserve, sparingCommitter, withRoom } from './ballast.ts';
import { type Call, createCommitter } from './commit.ts';
import { fromSqliteError, openDatabase, transact } from './database.ts';
import { migrate } from './migrate.ts';
import { createQueries, type Queries } from './queries.ts';
import type { ThreadOptions } from './thread-client.ts';
import { refuseDamagedLog } from './wal-corruption.ts';

/** What became of a commit group: all calls were applied but the failed ones. */
interface GroupResult {
  readonly failed: readonly { readonly index: number; readonly error: ErrorData }[];
  /** Length of the write-ahead log since the last complete checkpoint. */
  readonly logPages: number;
}

/** The open database: what the store's thread does, one method at a time. */
export interface Engine extends Queries {
  commit(calls: readonly Call[]): GroupResult;
  /** Moves the write-ahead log into the database file, so that the log starts again. */
  checkpoint(): void;
  prune(retention: Retention): number;
  /** Others run meanwhile, but no second backup. */
  backup(path: string): Promise<void>;
  /** Waits for the last backup. */
  close(): Promise<void>;
}

/** Opens and migrates. Throws errors of SQLite, of the system, and MusterError. */
export function openEngine(options: ThreadOptions): Engine {
  if (!options.acceptsLoss) refuseDamagedLog(options.path);
  const reserve = new Reserve(options.path);
  const engine = withRoom(() => openWith(options, reserve), [() => reserve.spend()]);
  reserve.make();
  return engine;
}

function openWith({ path, migrations }: ThreadOptions, reserve: Reserve): Engine {
  const database = openDatabase(path);
  try {
    migrate(database, migrations);
    let lastBackup: Promise<void> = Promise.resolve();
    const prune = createPruner(database);
    const logState = database.prepare('pragma wal_checkpoint(noop)');
    const logPages = () => Number(logState.get()?.['log']);
    let backups = 0;
    // Passive: never waits; what it cannot move yet, because the disk is full, stays in the log.
    const checkpoint = () => {
      if (backups === 0) database.exec('pragma wal_checkpoint(passive)');
    };
    const tryCheckpoint = () => {
      try {
        checkpoint();
      } catch {
        // It takes more room than there is.
      }
    };
    const commit = sparingCommitter(createCommitter(database), reserve, tryCheckpoint);
    return {
      ...createQueries(database),
      commit: (calls) => {
        const failed = commit(calls).map(({ index, error }) => ({
          index,
          error: toErrorData(fromSqliteError(error, path)),
        }));
        return { failed, logPages: logPages() };
      },
      checkpoint,
      prune: (retention) => {
        const pruned = withRoom(() => prune(retention), [tryCheckpoint, () => reserve.spend()]);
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
        reserve.keep();
      },
    };
  } catch (error) {
    database.close();
    throw error;
  }
}

/** Rows deleted per call: a pause of a few milliseconds for the commits that wait behind it. */
const rowsPerPrune = 500;
/** The same of tasks that go for their bytes: one may have as many as thousands of others. */
const largeRowsPerPrune = 50;
/** Free pages are given back once they are more than a quarter of the file, and over 4 MiB. */
const freeShareMax = 1 / 4;
const freePagesMin = 1024;
/** Pages given back per call: 2 MiB, a few milliseconds as well. */
const pagesPerPrune = 512;

/** Deletes what is past the bounds, oldest first, a bounded number of rows. Returns how many. */
type Pruner = (retention: Retention) => number;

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
    // The plus keeps it in the order of the index by end, without sorting.
    `select seq, owner from tasks where finished_at is not null and +owner in (select value from json_each(?))
       order by finished_at, seq limit ?`,
  );
  const oldestLines = createChooser(
    database,
    'select actor as owner, count(*) as rows from audit group by actor',
    `select seq, actor as owner from audit where actor in (select value from json_each(?))
       order by seq limit ?`,
  );
  const deletes = [
    'delete from attempts where task_seq = ?',
    'delete from task_specs where seq = ?',
    'delete from tasks where seq = ?',
  ].map((sql) => database.prepare(sql));
  const deleteLine = database.prepare('delete from audit where seq = ?');

  return ({ finishedTasksMax, auditMax, ownMin = 0, bytesMax = Number.POSITIVE_INFINITY }) => {
    const bounds = { max: finishedTasksMax, ownMin };
    const large = oldestLarge(bytesMax);
    const tasks = large.length > 0 ? large : oldestFinished(finishedTasks(), bounds, rowsPerPrune);
    const linesMax = rowsPerPrune - tasks.length;
    const lines = oldestLines(auditLines(), { max: auditMax, ownMin }, linesMax);
    if (tasks.length + lines.length > 0) {
      transact(database, () => {
        for (const seq of tasks) for (const statement of deletes) statement.run(seq);
        for (const seq of lines) deleteLine.run(seq);
      });
    }
    if (freePages() > Math.max(pages() * freeShareMax, freePagesMin)) {
      database.exec(`pragma incremental_vacuum(${pagesPerPrune})`);
    }
    return tasks.length + lines.length;
  };
}

/** Chooses what goes of a history with too many bytes: the oldest of who has most of them. */
function createLargeChooser(database: DatabaseSync, usedBytes: () => number) {
  // How long a text is, is known without reading it.
  const histories = database.prepare(
    `select owner, sum(octet_length(spec) + coalesce(octet_length(outcome), 0) + coalesce((
         select sum(octet_length(outcome)) from attempts where task_seq = seq
       ), 0)) as bytes
       from tasks join task_specs using (seq)
       where finished_at is not null group by owner order by bytes desc`,
  );
  const oldest = database.prepare(
    `select seq from tasks where finished_at is not null and owner = ?
       order by finished_at, seq limit ?`,
  );
  return (bytesMax: number) => {
    // To add them up is dear.
    if (usedBytes() <= bytesMax) return [];
    const owners = histories.all();
    const bytes = owners.reduce((sum, owner) => sum + Number(owner['bytes']), 0);
    if (bytes <= bytesMax) return [];
    const rows = oldest.all(owners[0]?.['owner'] ?? null, largeRowsPerPrune);
    return rows.map(({ seq = null }) => seq);
  };
}

/** Chooses what goes of a table with too many rows, a part at a time. */
function createChooser(database: DatabaseSync, holdings: string, oldest: string) {
  const counted = database.prepare(holdings);
  const rows = database.prepare(oldest);
  // To count is dear: it is done once, and what goes is subtracted.
  let spare = new Map<string, number>();
  return (count: number, bounds: { max: number; ownMin: number }, countMax: number) => {
    if (count <= bounds.max) spare = new Map();
    const wanted = Math.min(count - bounds.max, countMax);
    if (wanted <= 0) return [];
    if (spare.size === 0) {
      const owners = counted
        .all()
        .map((row) => [String(row['owner']), Number(row['rows'])] as const);
      spare = spareRows(new Map(owners), bounds);
    }
    const found = rows.all(JSON.stringify([...spare.keys()]), wanted);
    return found
      .filter(({ owner }) => takeSpare(spare, String(owner)))
      .map(({ seq = null }) => seq);
  };
}

/**
 * Lengths of the write-ahead log, in pages of 4 KiB, at which it is moved into the database. Short
 * logs mean short pauses, and little to read again after a crash.
 */
export const checkpointPages = {
  /** When nothing waits: 2 MiB. */
  idle: 500,
  /** Even when calls wait: 4 MiB. */
  busy: 1000,
} as const;
