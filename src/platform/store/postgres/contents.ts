/** Reads and writes the whole contents of a PostgreSQL store, inside a transaction. */
import { MusterError } from '../../../lib/errors.ts';
import { platformLimits } from '../../limits.ts';
import { type Contents, rowsPerBatch } from '../contents.ts';
import type { Call } from '../group-commit.ts';
import { auditColumns, type EncodedWrite, taskColumns } from '../rows.ts';
import { batchesOf } from './batches.ts';
import type { Statement } from './connections.ts';
import { joinedAttemptColumns } from './queries.ts';

const tables = [
  ['document.put', ['collection', 'id', 'body'], 'muster.documents order by collection, id'],
  ['task.insert', taskColumns, 'muster.tasks order by seq'],
  [
    'attempt.put',
    joinedAttemptColumns,
    'muster.attempts join muster.tasks on seq = task_seq order by task_seq, attempts.attempt',
  ],
  ['audit.append', auditColumns, 'muster.audit order by seq'],
] as const;

/** The result is consistent if the transaction has a snapshot, or if it has locked out the controllers. */
export async function* readContents(statement: Statement): AsyncGenerator<Call> {
  for (const [kind, columns, source] of tables) {
    await statement(
      `declare contents no scroll cursor for
       select json_build_array('${kind}', ${columns.join(', ')})::text from ${source}`,
    );
    for (;;) {
      const writes = await statement<EncodedWrite>(`fetch ${rowsPerBatch} from contents`);
      if (writes.length === 0) break;
      yield writes;
    }
    await statement('close contents');
  }
}

/** Call `lockOutControllers` first. */
export async function writeContents(statement: Statement, contents: Contents): Promise<void> {
  await statement(`select 'null' from muster.commit_durably()`);
  for await (const call of contents) {
    await statement(
      `select 'null' from jsonb_array_elements($1::text::jsonb) batch, muster.apply_batch(batch, $2)`,
      [JSON.stringify(batchesOf(call)), platformLimits.retainedAttemptsMax],
    );
  }
}

/**
 * Prevents any controller from acquiring the lease or committing until the transaction ends. Rejects with
 * CONFLICT if a controller holds the lease.
 */
export async function lockOutControllers(statement: Statement): Promise<void> {
  const [holder] = await statement<string | null>(
    `select coalesce(case when expires_at > clock_timestamp() then to_json(node_id)::text end, 'null')
     from muster.lease for update`,
  );
  if (holder !== null) {
    throw new MusterError('CONFLICT', 'a controller is using the PostgreSQL database', {
      details: `node ${holder} holds the leader lease`,
      suggestion: 'stop every controller with muster system down, then try again',
    });
  }
  // Wait for a commit that started before the lease expired.
  await statement(`select 'null' from muster.fence for update`);
}
