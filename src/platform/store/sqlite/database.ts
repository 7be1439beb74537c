/** Opens the SQLite database, runs transactions and translates SQLite errors. */
import { accessSync, closeSync, constants, openSync, readFileSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { MusterError, toMusterError } from '../../../lib/errors.ts';

/** The page cache size. It holds the interior pages of every index; doubling it gave no speedup. */
const cacheKiB = 2048;

/**
 * Opens the database exclusively, creating it with mode 0600 if necessary. Every commit is synced
 * to the write-ahead log before it returns. Automatic checkpoints are disabled.
 *
 * The exclusive lock makes this process the only writer, and the kernel releases it when the
 * process exits. POSIX also releases it when the process closes any other descriptor for the file,
 * so no other code may open the file.
 */
export function openDatabase(path: string): DatabaseSync {
  prepareFile(path);
  const database = new DatabaseSync(path);
  try {
    // Set this first, so that SQLite needs no shared memory file, which could not be created on a
    // full disk.
    database.exec('pragma locking_mode = exclusive');
    // This takes effect only in a new file, before anything is written.
    database.exec('pragma auto_vacuum = incremental');
    database.exec('pragma journal_mode = wal; pragma synchronous = full');
    database.exec(`pragma wal_autocheckpoint = 0; pragma cache_size = -${cacheKiB}`);
    database.exec('pragma temp_store = memory; pragma cell_size_check = on');
    database.exec('begin immediate; rollback');
    return database;
  } catch (error) {
    database.close();
    throw error;
  }
}

/** Runs `work` in a transaction, which is rolled back if `work` throws. */
export function transact(database: DatabaseSync, work: () => void): void {
  database.exec('begin immediate');
  try {
    work();
    database.exec('commit');
  } catch (error) {
    // On a full disk, SQLite may already have rolled back.
    if (database.isTransaction) database.exec('rollback');
    throw error;
  }
}

/**
 * Creates the file with mode 0600, and reports file system errors more precisely than SQLite would.
 */
function prepareFile(path: string): void {
  try {
    closeSync(openSync(path, 'wx', 0o600));
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code === 'ENOENT') {
      throw new MusterError('INVALID_CONFIG', `the directory ${dirname(path)} does not exist`, {
        suggestion: 'create the directory, or check MUSTER_HOME',
        cause: error,
      });
    }
    if (code !== 'EEXIST') throw error;
    // Do not open the file: closing it would release the lock if this process already has the store
    // open.
    accessSync(path, constants.R_OK | constants.W_OK);
    accessSync(dirname(path), constants.W_OK);
  }
}

/** SQLite's primary result codes, from https://sqlite.org/rescode.html */
const primaryCodes = {
  busy: 5,
  readOnly: 8,
  ioError: 10,
  corrupt: 11,
  full: 13,
  cannotOpen: 14,
  constraint: 19,
  notADatabase: 26,
} as const;
/** SQLITE_IOERR_CORRUPTFS: the file system returned corrupt data. */
const corruptFileSystem = 10 | (33 << 8);

/** Whether a write would fail with this error on every copy of the database. */
export function isDeterministic(error: unknown): boolean {
  if (error instanceof MusterError) return true;
  const code = error instanceof Error && 'errcode' in error ? Number(error.errcode) : 0;
  return (code & 0xff) === primaryCodes.constraint;
}

/**
 * Converts an SQLite error to a MusterError. All such errors go through here. `path` is the
 * database file.
 */
export function fromSqliteError(error: unknown, path: string): MusterError {
  if (error instanceof MusterError || !(error instanceof Error)) return toMusterError(error);
  if (!('errcode' in error) || typeof error.errcode !== 'number') return toMusterError(error);
  const details = `${path}: ${error.message} (SQLite ${error.errcode})`;
  const extras = { details, cause: error };
  if (error.errcode === corruptFileSystem) return damaged(path, extras);
  switch (error.errcode & 0xff) {
    case primaryCodes.full:
      return new MusterError('STORAGE_FULL', 'the disk is full', {
        reason: { code: 'disk_full' },
        ...extras,
        suggestion:
          'free some space on the disk that holds the database; Muster then recovers automatically',
      });
    case primaryCodes.readOnly:
      return new MusterError('STORAGE_FULL', 'the database is read-only', {
        ...extras,
        suggestion: 'make the disk and the file writable; see the kernel log for the cause',
      });
    case primaryCodes.ioError:
      return new MusterError('STORAGE_FULL', 'disk I/O error', {
        ...extras,
        suggestion: 'see the kernel log; the disk may be read-only, full or failing',
      });
    case primaryCodes.cannotOpen:
      return new MusterError('STORAGE_FULL', 'the database cannot be opened', {
        ...extras,
        suggestion: 'check that its directory exists, is writable and has space',
      });
    case primaryCodes.corrupt:
    case primaryCodes.notADatabase:
      return damaged(path, extras);
    case primaryCodes.busy:
      return new MusterError('CONFLICT', 'the database is in use', {
        ...extras,
        details: `${path} is locked by ${lockHolder(path)}`,
        suggestion: 'stop that process, or use another MUSTER_HOME',
      });
    default:
      return toMusterError(error);
  }
}

/** Reads the whole database, and throws if its structure is damaged. */
export function checkStructure(database: DatabaseSync, path: string): void {
  const found = database.prepare('pragma quick_check(1)').get()?.['quick_check'];
  if (found !== 'ok') throw damaged(path, { details: String(found) });
}

function damaged(path: string, extras: { details: string; cause?: unknown }): MusterError {
  return new MusterError('INTERNAL', `the database file ${path} is damaged`, {
    reason: { code: 'store_damaged' },
    ...extras,
    suggestion: 'stop Muster and restore the latest backup: muster admin restore BACKUP',
  });
}

/**
 * Describes the process that holds a lock on the file, such as `process 812 (node ./muster up)`.
 * Linux lists locks in /proc/locks as `1: POSIX ADVISORY WRITE 812 fe:00:2188232 1073741824
 * 1073742335`, where the fifth field is the pid and the sixth ends with the inode.
 */
function lockHolder(path: string): string {
  try {
    const inode = String(statSync(path).ino);
    const pid = readFileSync('/proc/locks', 'utf8')
      .split('\n')
      .map((line) => line.trim().split(/\s+/))
      .find((fields) => fields[1] === 'POSIX' && fields[5]?.split(':').at(-1) === inode)?.[4];
    return pid === undefined ? 'another process' : `process ${pid} (${commandOf(pid)})`;
  } catch {
    // /proc is missing or hidden, as on Android.
    return 'another process';
  }
}

function commandOf(pid: string): string {
  return readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ').trim().slice(0, 200);
}
