/** Tests that the writes of the previous release, which a journal may contain, still apply. */
import assert from 'node:assert/strict';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { decodeAudit, decodeTask, encodeWrite } from '../rows.ts';
import { insert, newAudit, newTask } from '../testing/records.ts';
import { createWriter } from './commit.ts';
import { bundledMigrations, migrate } from './migrate.ts';
import { createQueries } from './queries.ts';

test('rows without the columns for request ids are stored', () => {
  const database = new DatabaseSync(':memory:');
  migrate(database, bundledMigrations());
  const write = createWriter(database);
  for (const record of [
    insert(newTask(1)),
    { kind: 'audit.append', audit: newAudit(1) } as const,
  ]) {
    const [kind, ...cells] = encodeWrite(record);
    write([kind, ...cells.slice(0, -1)]);
  }
  const queries = createQueries(database);
  assert.deepEqual(decodeTask(queries.task(newTask(1).id) ?? []), newTask(1));
  assert.deepEqual(queries.audit({ offset: 0, limit: 1 }).rows.map(decodeAudit), [newAudit(1)]);
  database.close();
});
