/** Online backups of the SQLite database, and their verification. */

import { closeSync, constants, existsSync, fsyncSync, openSync, renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { MusterError } from '../../../lib/errors.ts';
import { runProgram } from '../../../lib/system/programs.ts';
import { fromSqliteError } from './database.ts';
import { bundledMigrations, checkMigrations } from './migrate.ts';

/**
 * Makes a consistent copy of a live database in a new file with mode 0600. Commits may continue,
 * but no checkpoint may run during the copy. The file gets its final name only once it is complete
 * and synced.
 */
export async function backupDatabase(source: string, path: string): Promise<void> {
  if (existsSync(path)) {
    throw new MusterError('CONFLICT', `${path} already exists`, {
      suggestion: 'choose a path that does not exist yet',
    });
  }
  const partial = `${path}.${process.pid}.tmp`;
  const remove = () => {
    for (const suffix of ['', '-wal', '-shm']) rmSync(`${partial}${suffix}`, { force: true });
  };
  remove();
  try {
    closeSync(openSync(partial, 'wx', 0o600));
    await copyFiles(source, partial);
    mergeWal(partial);
    renameSync(partial, path);
    syncPathSync(dirname(path));
  } catch (error) {
    remove();
    throw fromSqliteError(error, path);
  }
}

/**
 * Copies the database file, which does not change until the next checkpoint, and then the
 * write-ahead log. SQLite ignores a partial commit at the end of the log. A child process does the
 * copying, because closing the file in this process would release its exclusive POSIX lock.
 */
async function copyFiles(source: string, target: string): Promise<void> {
  await runProgram('cp', [source, target], { timeoutMs: null });
  await runProgram('cp', [`${source}-wal`, `${target}-wal`], { timeoutMs: null });
}

/**
 * Merges the write-ahead log into the file, so that the backup is one file, readable on a read-only
 * disk.
 */
function mergeWal(path: string): void {
  const copy = new DatabaseSync(path);
  try {
    copy.exec('pragma journal_mode = delete');
  } finally {
    copy.close();
  }
  syncPathSync(path);
}

/** Flushes a file or a directory to disk. */
export function syncPathSync(path: string): void {
  const file = openSync(path, constants.O_RDONLY);
  try {
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}

/** A summary of a valid backup. */
export interface BackupSummary {
  readonly tasks: number;
  readonly hasCluster: boolean;
  readonly sizeBytes: number;
}

const clusterCount = `select count(*) from documents where collection = 'settings' and id = 'cluster'`;

/**
 * Checks the backup's pages, indexes and schema, and throws if it is damaged. Throws INVALID_CONFIG
 * if a newer Muster wrote it.
 */
export function verifyBackup(path: string): BackupSummary {
  if (!existsSync(path)) throw new MusterError('NOT_FOUND', `the file ${path} does not exist`);
  try {
    const database = new DatabaseSync(path, { readOnly: true });
    try {
      checkIntegrity(database, path);
      checkMigrations(database, bundledMigrations());
      const pages = firstNumber(database, 'pragma page_count');
      return {
        tasks: firstNumber(database, 'select count(*) from tasks'),
        hasCluster: firstNumber(database, clusterCount) > 0,
        sizeBytes: pages * firstNumber(database, 'pragma page_size'),
      };
    } finally {
      database.close();
    }
  } catch (error) {
    throw asBackupError(error, path);
  }
}

function checkIntegrity(database: DatabaseSync, path: string): void {
  const found = database.prepare('pragma integrity_check(1)').get()?.['integrity_check'];
  if (found === 'ok') return;
  throw damagedBackup(path, String(found));
}

function asBackupError(error: unknown, path: string): MusterError {
  const converted = fromSqliteError(error, path);
  return converted.code === 'INTERNAL'
    ? damagedBackup(path, converted.details ?? converted.message)
    : converted;
}

function damagedBackup(path: string, details: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', `the backup ${path} is damaged`, {
    details,
    suggestion: 'use another backup',
  });
}

function firstNumber(database: DatabaseSync, sql: string): number {
  return Number(Object.values(database.prepare(sql).get() ?? {})[0]);
}
