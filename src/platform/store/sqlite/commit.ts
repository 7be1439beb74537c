/** Applies groups of commits to the SQLite database. */
import type { DatabaseSync } from 'node:sqlite';
import { platformLimits } from '../../limits.ts';
import type { Call, FailedCall } from '../group-commit.ts';
import {
  attemptColumns,
  auditColumns,
  type EncodedWrite,
  taskColumns,
  taskExists,
  taskMissing,
} from '../rows.ts';
import { transact } from './database.ts';

/**
 * Applies the calls in order, in one transaction with one fsync. A failed call is rolled back and
 * listed in the result. Throws on a disk error, in which case no call was applied.
 */
export type Committer = (calls: readonly Call[]) => readonly FailedCall[];

/** @param failsOneCall Whether an error fails only its own call. Otherwise it aborts the group. */
export function createCommitter(
  database: DatabaseSync,
  failsOneCall: (error: unknown) => boolean = () => true,
): Committer {
  const apply = createWriter(database);
  const applyCall = (call: Call) => call.forEach(apply);

  return (calls) => {
    try {
      transact(database, () => calls.forEach(applyCall));
      return [];
    } catch {
      // Savepoints cost a third of the throughput, so use them only to retry a failed group.
      return commitWithSavepoints(database, calls, applyCall, failsOneCall);
    }
  };
}

function commitWithSavepoints(
  database: DatabaseSync,
  calls: readonly Call[],
  applyCall: (call: Call) => void,
  failsOneCall: (error: unknown) => boolean,
): readonly FailedCall[] {
  const failed: FailedCall[] = [];
  transact(database, () => {
    for (const [index, call] of calls.entries()) {
      database.exec('savepoint one_call');
      try {
        applyCall(call);
      } catch (error) {
        // On a full or failing disk, SQLite may have rolled back the whole transaction.
        if (!database.isTransaction || !failsOneCall(error)) throw error;
        database.exec('rollback to one_call');
        failed.push({ index, error });
      }
      database.exec('release one_call');
    }
  });
  return failed;
}

/** The columns from this position on are in the table `task_specs`. */
const specPosition = taskColumns.indexOf('spec');

/** Uses one prepared statement per kind of write. The cells are in the order of `encodeWrite`. */
export function createWriter(database: DatabaseSync): (write: EncodedWrite) => void {
  const statements = prepareStatements(database);
  return (write) => {
    const [kind, ...cells] = write;
    const [id = null] = cells;
    switch (kind) {
      case 'task.insert': {
        const fixed = cells.splice(specPosition);
        const inserted = statements.insertTask.run(...cells);
        if (inserted.changes === 0) throw taskExists(id);
        statements.insertSpec.run(inserted.lastInsertRowid, ...fixed);
        return;
      }
      case 'task.update':
        if (statements.updateTask.run(...cells).changes === 0) throw taskMissing(id);
        return;
      case 'task.delete':
        for (const part of statements.deleteTaskParts) part.run(id);
        if (statements.deleteTask.run(id).changes === 0) throw taskMissing(id);
        return;
      case 'attempt.put':
        // The task id is the last parameter, because it is only used to look up the task's row.
        if (statements.putAttempt.run(...cells.slice(1), id).changes === 0) throw taskMissing(id);
        if (Number(cells[1]) > platformLimits.retainedAttemptsMax)
          statements.pruneAttempts.run(id, cells[1] ?? 0);
        return;
      case 'document.put':
        statements.putDocument.run(...cells);
        return;
      case 'document.delete':
        statements.deleteDocument.run(...cells);
        return;
      case 'audit.delete':
        statements.deleteAudit.run(id);
        return;
      case 'audit.append':
        statements.appendAudit.run(...auditColumns.map((_, at) => cells[at] ?? null));
    }
  };
}

function prepareStatements(database: DatabaseSync) {
  const columns = taskColumns.slice(0, specPosition);
  const changing = columns.slice(columns.indexOf('state'));
  const assignments = changing.map((column, index) => `${column} = ?${index + 2}`);
  return {
    insertTask: database.prepare(
      `insert into tasks (${columns}) values (${placeholders(columns)}) on conflict (id) do nothing`,
    ),
    insertSpec: database.prepare(
      'insert into task_specs (seq, spec, origin, owner_id) values (?, ?, ?, ?)',
    ),
    updateTask: database.prepare(`update tasks set ${assignments} where id = ?1`),
    deleteTaskParts: ['attempts where task_seq', 'task_specs where seq'].map((rows) =>
      database.prepare(`delete from ${rows} = (select seq from tasks where ${endedTask})`),
    ),
    deleteTask: database.prepare(`delete from tasks where ${endedTask}`),
    putAttempt: database.prepare(
      `insert or replace into attempts (task_seq, ${attemptColumns.slice(1)})
       select seq, ${placeholders(attemptColumns.slice(1))} from tasks where id = ?`,
    ),
    pruneAttempts: database.prepare(
      `delete from attempts where task_seq = (select seq from tasks where id = ?1)
       and attempt <= ?2 - ${platformLimits.retainedAttemptsMax}`,
    ),
    putDocument: database.prepare('insert or replace into documents values (?, ?, ?)'),
    deleteDocument: database.prepare('delete from documents where collection = ? and id = ?'),
    deleteAudit: database.prepare('delete from audit where seq = ?'),
    appendAudit: database.prepare(
      `insert into audit (${auditColumns}) values (${placeholders(auditColumns)})`,
    ),
  };
}

const endedTask = 'id = ? and finished_at is not null';

function placeholders(columns: readonly string[]): string {
  return columns.map(() => '?').join(', ');
}
