/** Tests schema migration when the store is opened. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { insert, newTask } from '../testing/records.ts';
import { storeAt, temporaryDirectory, temporaryStore } from '../testing/sqlite-store.ts';
import { bundledMigrations, migrate } from './migrate.ts';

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

test('pending migrations are applied once, and all or none', () => {
  const database = new DatabaseSync(':memory:');
  const bundled = bundledMigrations();
  const upgrade = (...scripts: readonly string[]) =>
    migrate(database, [
      ...bundled,
      ...scripts.map((sql, at) => ({
        number: bundled.length + 1 + at,
        name: sql,
        sha256: sql,
        sql,
      })),
    ]);
  const body = () => database.prepare('select body from documents').get()?.['body'];
  upgrade();
  database.exec("insert into documents values ('c', 'id', 'old')");
  const append = "update documents set body = body || '+'";
  assert.throws(() => upgrade(append, 'invalid'));
  assert.equal(body(), 'old');
  upgrade(append);
  upgrade(append);
  assert.equal(body(), 'old+');
  database.close();
});

test('a database with another baseline is rejected as incompatible', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.close();
  change(path, "update schema_migrations set sha256 = 'other' where number = 1");
  change(path, "insert into schema_migrations values (9999, '9999-merged', 'x', 0)");
  await assert.rejects(store.open(), { message: /incompatible version/, details: /0001-baseline/ });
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
