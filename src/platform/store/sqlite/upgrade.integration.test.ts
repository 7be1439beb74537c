/** Tests the trial of migrations on a copy, and the store that is kept from before a migration. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { test } from 'node:test';
import { insert, newTask } from '../testing/records.ts';
import { storeAt, temporaryStore } from '../testing/sqlite-store.ts';
import { bundledMigrations } from './migrate.ts';
import { openMigrated, tryMigrations } from './upgrade.ts';

function withMigration(sql: string) {
  const bundled = bundledMigrations();
  return [...bundled, { number: bundled.length + 1, name: 'next', sha256: 'next', sql }];
}

test('a trial finds a migration that fails on the stored data, and changes nothing', async (t) => {
  const { store, path } = await temporaryStore(t);
  const failsWithTasks = withMigration(
    'create table counts (count check (count = 0)); insert into counts select count(*) from tasks',
  );
  tryMigrations(path, failsWithTasks);
  // The open store has this task only in its write-ahead log.
  await store.commit([insert(newTask(1))]);
  const names = readdirSync(dirname(path));
  assert.throws(() => tryMigrations(path, failsWithTasks), {
    message: 'a migration fails on a copy of the store',
    details: /CHECK constraint/,
  });
  assert.deepEqual(readdirSync(dirname(path)), names);
  await store.close();
  await store.open();
  assert.deepEqual(await store.activeTasks(), [newTask(1)]);
});

test('the previous version starts from the store that a migration has kept', async (t) => {
  const { store, path } = await temporaryStore(t);
  await store.commit([insert(newTask(1))]);
  await store.close();
  openMigrated(path, bundledMigrations()).close();
  assert.ok(!existsSync(`${path}.previous`), 'a start without a migration made a copy');

  const next = withMigration('create table added (id)');
  openMigrated(path, next).close();
  // The second start must not replace the copy with the migrated store.
  openMigrated(path, next).close();
  assert.throws(() => tryMigrations(path, bundledMigrations()), { message: /newer Muster/ });
  assert.equal(statSync(`${path}.previous`).mode & 0o777, 0o600);
  const previous = storeAt(t, `${path}.previous`);
  await previous.open();
  assert.deepEqual(await previous.activeTasks(), [newTask(1)]);
});
