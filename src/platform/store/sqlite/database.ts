import { accessSync, closeSync, constants, openSync, readFileSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { MusterError, toMusterError } from '../../../lib/errors.ts';

/** Page cache of the connection: holds the inner pages of every index. Twice as much is not faster. */
const cacheKiB = 2048;

/**
 * Opens (creating, mode 0600) the database for this process alone. Durable: every commit is synced
 * to the write-ahead log before it returns. Checkpoints happen when asked for, never by themselves.
 *
 * The exclusive lock is what makes one process the only writer; the kernel drops it when the
 * process dies. It also drops when this process opens and closes the file by any other way, which
 * nothing here does.
 */
export function openDatabase(path: string): DatabaseSync {
  prepareFile(path);
  const database = new DatabaseSync(path);
  try {
    // First of all, so that SQLite needs no shared memory file, which a full disk would refuse.
    database.exec('pragma locking_mode = exclusive');
    // Counts in a new file only, and before anything is written.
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

/** Runs the work as one transaction. Nothing of it stays when it throws. */
export function transact(database: DatabaseSync, work: () => void): void {
  database.exec('begin immediate');
  try {
    work();
    database.exec('commit');
  } catch (error) {
    // On a full disk SQLite may have rolled back by itself.
    if (database.isTransaction) database.exec('rollback');
    throw error;
  }
}

/** Creates the file as private to its owner, and gives the system's own error where SQLite has none. */
function prepareFile(path: string): void {
  try {
    closeSync(openSync(path, 'wx', 0o600));
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code === 'ENOENT') {
      throw new MusterError('INVALID_CONFIG', `the folder ${dirname(path)} does not exist`, {
        suggestion: 'create it, or check MUSTER_HOME',
        cause: error,
      });
    }
    if (code !== 'EEXIST') throw error;
    // Not by opening it: closing it again would drop the lock of a store that has it open.
    accessSync(path, constants.R_OK | constants.W_OK);
    accessSync(dirname(path), constants.W_OK);
  }
}

/** Primary result codes of SQLite, from https://sqlite.org/rescode.html */
const primaryCodes = {
  busy: 5,
  readOnly: 8,
  ioError: 10,
  corrupt: 11,
  full: 13,
  cannotOpen: 14,
  notADatabase: 26,
} as const;
/** IOERR_CORRUPTFS: the disk gave back something else than what was written. */
const corruptFileSystem = 10 | (33 << 8);

/** The only place where an error of SQLite becomes ours. `path` is the database file. */
export function fromSqliteError(error: unknown, path: string): MusterError {
  if (error instanceof MusterError || !(error instanceof Error)) return toMusterError(error);
  if (!('errcode' in error) || typeof error.errcode !== 'number') return toMusterError(error);
  const details = `${path}: ${error.message} (SQLite ${error.errcode})`;
  const extras = { details, cause: error };
  if (error.errcode === corruptFileSystem) return damaged(path, extras);
  switch (error.errcode & 0xff) {
    case primaryCodes.full:
      return new MusterError('STORAGE_FULL', 'the disk is full', {
        ...extras,
        suggestion: 'free some space on the disk that holds the database; nothing else is needed',
      });
    case primaryCodes.readOnly:
      return new MusterError('STORAGE_FULL', 'the database is read-only', {
        ...extras,
        suggestion: 'make the disk and the file writable; see the kernel log for the cause',
      });
    case primaryCodes.ioError:
      return new MusterError('STORAGE_FULL', 'the disk refuses to read or write', {
        ...extras,
        suggestion: 'see the kernel log; the disk may be read-only, full or failing',
      });
    case primaryCodes.cannotOpen:
      return new MusterError('STORAGE_FULL', 'the database cannot be opened', {
        ...extras,
        suggestion: 'check that its folder exists, is writable and has space',
      });
    case primaryCodes.corrupt:
    case primaryCodes.notADatabase:
      return damaged(path, extras);
    case primaryCodes.busy:
      return new MusterError('CONFLICT', 'the database is in use', {
        ...extras,
        details: `${path} is locked by ${lockHolder(path)}`,
        suggestion: 'end that process, or use another MUSTER_HOME',
      });
    default:
      return toMusterError(error);
  }
}

function damaged(path: string, extras: { details: string; cause: unknown }): MusterError {
  return new MusterError('INTERNAL', `the database file ${path} is damaged`, {
    ...extras,
    suggestion: 'stop Muster and bring back the last backup: muster restore BACKUP',
  });
}

/**
 * Which process holds a lock on the file, in words, e.g. `process 812 (node ./muster up)`. Linux
 * tells in /proc/locks: `1: POSIX  ADVISORY  WRITE 812 fe:00:2188232 1073741824 1073742335`, where
 * the fifth field is the pid and the last part of the sixth the inode.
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
    // No /proc, as on other systems, or hidden as on phones.
    return 'another process';
  }
}

function commandOf(pid: string): string {
  return readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ').trim().slice(0, 200);
}
