/** Tests schema migration when the store is opened. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { insert, newTask } from '../testing/records.ts';
import { storeAt, temporaryDirectory, temporaryStore } from '../testing/sqlite-store.ts';

function change(path: string, sql: string): void {
  const database = new DatabaseSync(path);
  database.exec(sql);
  database.close();
}

test('a database from a newer Muster is rejected and left unchanged', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.commit([insert(newTask(1))]);
  await store.close();
  change(path, "insert into schema_migrations values (9999, '9999-future', 'x', 0)");
  await assert.rejects(store.open(), {
    code: 'INVALID_CONFIG',
    message: /newer Muster/,
    details: /9999-future/,
  });
  change(path, 'delete from schema_migrations where number = 9999');
  await store.open();
  assert.deepEqual(await store.activeTasks(), [newTask(1)]);
});

test('a migration that was modified after it was applied is rejected', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.close();
  change(path, "update schema_migrations set sha256 = 'other' where number = 1");
  await assert.rejects(store.open(), { code: 'INVALID_CONFIG', details: /0001-baseline/ });
});

test('an interrupted first start leaves a file that the next start completes', async (context) => {
  const partialStarts = ['', 'pragma journal_mode = wal', 'pragma user_version = 1'];
  for (const sql of partialStarts) {
    const path = join(temporaryDirectory(context), 'muster.db');
    writeFileSync(path, '', { mode: 0o600 });
    change(path, sql);
    const store = storeAt(context, path);
    await store.open();
    await store.commit([insert(newTask(1))]);
    assert.deepEqual(await store.activeTasks(), [newTask(1)], sql);
  }
});
