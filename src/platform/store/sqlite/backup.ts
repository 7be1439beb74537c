import { execFile } from 'node:child_process';
import { closeSync, constants, existsSync, fsyncSync, openSync, renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { promisify } from 'node:util';
import { MusterError } from '../../../lib/errors.ts';
import { fromSqliteError } from './database.ts';
import { checkMigrations, ownMigrations } from './migrate.ts';

const run = promisify(execFile);

/**
 * Copies a database that stays in use, consistently, into a new file of mode 0600; commits go on, but there
 * must be no checkpoint meanwhile. The file has its name only once it is complete and on stable storage.
 */
export async function backupDatabase(source: string, path: string): Promise<void> {
  if (existsSync(path)) {
    throw new MusterError('CONFLICT', `${path} exists already`, {
      suggestion: 'name a file that does not exist yet',
    });
  }
  const partial = `${path}.${process.pid}.tmp`;
  const remove = () => {
    for (const end of ['', '-wal', '-shm']) rmSync(`${partial}${end}`, { force: true });
  };
  remove();
  try {
    closeSync(openSync(partial, 'wx', 0o600));
    await copyFiles(source, partial);
    sealFile(partial);
    renameSync(partial, path);
    syncPath(dirname(path));
  } catch (error) {
    remove();
    throw fromSqliteError(error, path);
  }
}

/**
 * First the database, which nobody changes before the next checkpoint, then the log with all that was
 * committed since; half a commit at its end does not count. Another process copies: if this one closed the
 * file, the kernel would drop the lock that makes it the only writer.
 */
async function copyFiles(source: string, target: string): Promise<void> {
  await run('cp', [source, target]);
  await run('cp', [`${source}-wal`, `${target}-wal`]);
}

/** A single file: a backup needs no write-ahead log beside it to be read, even from a read-only disk. */
function sealFile(path: string): void {
  const copy = new DatabaseSync(path);
  try {
    copy.exec('pragma journal_mode = delete');
  } finally {
    copy.close();
  }
  syncPath(path);
}

function syncPath(path: string): void {
  const file = openSync(path, constants.O_RDONLY);
  try {
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}

/** What a good backup holds. */
export interface BackupSummary {
  readonly tasks: number;
  readonly hasCluster: boolean;
  readonly sizeBytes: number;
}

const clusterCount = `select count(*) from documents where collection = 'settings' and id = 'cluster'`;

/**
 * Reads the whole backup: pages, indexes, schema. Throws what is wrong with it, INVALID_CONFIG when
 * it is from a newer Muster.
 */
export function verifyBackup(path: string): BackupSummary {
  if (!existsSync(path)) throw new MusterError('NOT_FOUND', `there is no file ${path}`);
  try {
    const database = new DatabaseSync(path, { readOnly: true });
    try {
      checkIntegrity(database, path);
      checkMigrations(database, ownMigrations());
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
  const ours = fromSqliteError(error, path);
  return ours.code === 'INTERNAL' ? damagedBackup(path, ours.details ?? ours.message) : ours;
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
