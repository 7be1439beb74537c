/** Reads and writes the whole contents of a SQLite store. */
import { existsSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { DatabaseSync } from 'node:sqlite';
import { fromErrorData, MusterError } from '../../../lib/errors.ts';
import { type Contents, rowsPerBatch } from '../contents.ts';
import type { Call } from '../group-commit.ts';
import { attemptColumns, auditColumns, type EncodedWrite, taskColumns } from '../rows.ts';
import { fromSqliteError, openDatabase } from './database.ts';
import { checkpointPages, type Engine } from './engine.ts';
import { bundledMigrations, migrate } from './migrate.ts';
import { ThreadClient } from './thread-client.ts';
import { checkWalIntegrity } from './wal-corruption.ts';

const selects = [
  `select 'document.put', collection, id, body from documents order by collection, id`,
  `select 'task.insert', ${taskColumns.join(', ')} from tasks join task_specs using (seq) order by seq`,
  `select 'attempt.put', tasks.id, ${attemptColumns
    .slice(1)
    .map((column) => `attempts.${column}`)
    .join(', ')}
   from attempts join tasks on seq = task_seq order by task_seq, attempts.attempt`,
  `select 'audit.append', ${auditColumns.join(', ')} from audit order by seq`,
];

/**
 * Locks a store that no process has open, and runs `work` with a function that reads it. Reading blocks
 * the event loop. Rejects with NOT_FOUND if the file is missing, and with CONFLICT if it is in use.
 */
export async function withSqliteContents<Result>(
  path: string,
  work: (read: () => Contents) => Promise<Result>,
): Promise<Result> {
  if (!existsSync(path)) throw new MusterError('NOT_FOUND', `the store ${path} does not exist`);
  let database: DatabaseSync | undefined;
  try {
    checkWalIntegrity(path);
    const opened = openDatabase(path);
    database = opened;
    migrate(opened, bundledMigrations());
    return await work(() => readContents(opened));
  } catch (error) {
    throw fromSqliteError(error, path);
  } finally {
    database?.close();
  }
}

function* readContents(database: DatabaseSync): Generator<Call> {
  for (const sql of selects) {
    const statement = database.prepare(sql);
    statement.setReturnArrays(true);
    // Each row is an array of the kind and the cells, in the order of `encodeWrite`.
    const writes = statement.iterate() as unknown as Iterable<EncodedWrite>;
    let batch: EncodedWrite[] = [];
    for (const write of writes) {
      if (batch.push(write) < rowsPerBatch) continue;
      yield batch;
      batch = [];
    }
    if (batch.length > 0) yield batch;
  }
}

/**
 * Creates a store file with mode 0600. The file appears only once it is complete and synced. Rejects with
 * CONFLICT if it exists. SQLite runs in a thread, so the event loop is not blocked.
 */
export async function writeSqliteFile(path: string, contents: Contents): Promise<void> {
  const staging = `${path}.staging`;
  await rm(staging, { recursive: true, force: true });
  await mkdir(staging, { mode: 0o700 });
  const options = { path: join(staging, 'store.sqlite'), migrations: bundledMigrations() };
  const thread = new ThreadClient<Engine>('platform/store/sqlite/thread', options, () => {});
  try {
    await thread.open();
    for await (const call of contents) {
      const { failed, logPages } = await thread.call('commit', [call]);
      if (failed[0] !== undefined) throw fromErrorData(failed[0].error);
      if (logPages >= checkpointPages.busy) await thread.call('checkpoint');
    }
    await thread.call('backup', path);
  } finally {
    await thread.end();
    await rm(staging, { recursive: true, force: true });
  }
}
