/** Tries the migrations of an upgrade on a copy of the SQLite store, and keeps its earlier state. */
import {
  closeSync,
  copyFileSync,
  existsSync,
  openSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { dirname } from 'node:path';
import { MusterError } from '../../../lib/errors.ts';
import { syncPathSync } from './backup.ts';
import { fromSqliteError, openDatabase } from './database.ts';
import { type Migration, migrate, needsMigration } from './migrate.ts';

/** A running controller spoils a copy only with a checkpoint, so a few tries suffice. */
const copyTriesMax = 10;
/** The write-ahead log's header changes when the log restarts (https://sqlite.org/fileformat2.html). */
const walHeaderBytes = 32;

/**
 * Opens and migrates the database. If a migration changes an existing store, its earlier state is first saved
 * as `PATH.previous`, from which the previous version can start. Throws like `openDatabase` and `migrate`.
 */
export function openMigrated(path: string, migrations: readonly Migration[]) {
  let database = openDatabase(path);
  try {
    if (needsMigration(database, migrations)) {
      database.exec('pragma wal_checkpoint(truncate)');
      // Copying the open file would release its lock.
      database.close();
      copyDurably(path, `${path}.previous`);
      database = openDatabase(path);
    }
    migrate(database, migrations);
    return database;
  } catch (error) {
    if (database.isOpen) database.close();
    throw error;
  }
}

function copyDurably(source: string, target: string): void {
  const partial = `${target}.partial`;
  try {
    copyFileSync(source, partial);
    syncPathSync(partial);
    renameSync(partial, target);
    syncPathSync(dirname(target));
  } finally {
    rmSync(partial, { force: true });
  }
}

/**
 * Migrates a temporary copy of a store, which another process may be using. Does nothing if the store does
 * not exist. Throws what a start would throw, or STORAGE_FULL if the copy does not fit.
 */
export function tryMigrations(path: string, migrations: readonly Migration[]): void {
  if (!existsSync(path)) return;
  const copy = `${path}.trial`;
  try {
    copyLiveStore(path, copy);
    using database = openDatabase(copy);
    migrate(database, migrations);
  } catch (error) {
    const problem = fromSqliteError(error, path);
    if (problem.code !== 'INTERNAL' || problem.reason !== undefined) throw problem;
    throw new MusterError('INVALID_CONFIG', 'a migration fails on a copy of the store', {
      details: problem.details,
      suggestion: 'keep the installed version, and report this as a bug in the new one',
      cause: error,
    });
  } finally {
    removeDatabase(copy);
  }
}

/** The database and its log are consistent if no checkpoint and no restart of the log overlaps their copy. */
function copyLiveStore(path: string, copy: string): void {
  for (let tries = 0; tries < copyTriesMax; tries++) {
    const before = generationOf(path);
    removeDatabase(copy);
    copyFileSync(path, copy);
    if (existsSync(`${path}-wal`)) copyFileSync(`${path}-wal`, `${copy}-wal`);
    if (generationOf(path) === before) return;
  }
  throw new MusterError('UNAVAILABLE', 'the store changes too quickly to be copied', {
    suggestion:
      'try again when fewer tasks are starting, or stop the node first: muster system down',
  });
}

function generationOf(path: string): string {
  const header = Buffer.alloc(walHeaderBytes);
  if (existsSync(`${path}-wal`)) {
    const log = openSync(`${path}-wal`, 'r');
    readSync(log, header);
    closeSync(log);
  }
  return `${statSync(path).mtimeMs} ${header.toString('hex')}`;
}

function removeDatabase(path: string): void {
  for (const suffix of ['', '-wal']) rmSync(`${path}${suffix}`, { force: true });
}
