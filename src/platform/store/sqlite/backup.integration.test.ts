/** Tests online backups and their verification. */
import assert from 'node:assert/strict';
import {
  existsSync,
  readdirSync,
  readFileSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import { finishedTask, insert, newTask } from '../testing/records.ts';
import { storeAt, temporaryStore } from '../testing/sqlite-store.ts';
import { verifyBackup } from './backup.ts';

test('a backup under load contains only whole commits, including all acknowledged before it', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.commit(Array.from({ length: 20_000 }, (_, n) => insert(finishedTask(n))));
  const ended = new AbortController();
  let pairs = 0;
  const writers = Array.from({ length: 50 }, async (_, writer) => {
    for (let n = 0; !ended.signal.aborted; n += 2) {
      const first = 1_000_000 * (writer + 1) + n;
      await store.commit([insert(newTask(first)), insert(newTask(first + 1))]);
      pairs++;
    }
  });
  const backups = [];
  for (const name of ['a', 'b', 'c']) {
    const file = join(dirname(path), name);
    const before = pairs;
    await store.backup(file);
    backups.push({ file, before, after: pairs });
  }
  ended.abort();
  await Promise.all(writers);
  for (const { file, before, after } of backups) {
    const { tasks } = verifyBackup(file);
    assert.equal(tasks % 2, 0, 'no partial commit');
    assert.ok(tasks >= 20_000 + 2 * before, 'earlier commits are included');
    assert.ok(after > before, 'commits continued during the backup');
  }
});

test('a backup is one private file and never overwrites an existing file', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.commit([insert(newTask(1))]);
  const file = join(dirname(path), 'backup.db');
  await store.backup(file);
  assert.equal(statSync(file).mode & 0o777, 0o600);
  assert.deepEqual(
    readdirSync(dirname(path)).filter((name) => !name.startsWith('muster.db')),
    ['backup.db'],
  );
  const bytes = readFileSync(file);
  await assert.rejects(store.backup(file), { code: 'CONFLICT' });
  assert.deepEqual(readFileSync(file), bytes);
  assert.deepEqual(verifyBackup(file), { tasks: 1, hasCluster: false, sizeBytes: bytes.length });
});

test('a failed backup leaves no file', async (context) => {
  const { store, path } = await temporaryStore(context);
  const missing = join(dirname(path), 'missing', 'backup.db');
  await assert.rejects(store.backup(missing), { name: 'MusterError' });
  await store.commit([insert(newTask(1))]);
  const files = ['muster.db', 'muster.db-reserve', 'muster.db-wal'];
  assert.deepEqual(readdirSync(dirname(path)).toSorted(), files);
});

test('two concurrent backups are both valid', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.commit(Array.from({ length: 5000 }, (_, n) => insert(finishedTask(n))));
  const files = ['a', 'b'].map((name) => join(dirname(path), name));
  await Promise.all(files.map((file) => store.backup(file)));
  assert.deepEqual(
    files.map((file) => verifyBackup(file).tasks),
    [5000, 5000],
  );
});

test('a backup opens as a store with the same contents', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.commit([insert(newTask(1)), insert(finishedTask(2))]);
  const file = join(dirname(path), 'backup.db');
  await store.backup(file);
  const restored = storeAt(context, file);
  await restored.open();
  const all = { offset: 0, limit: 10 };
  assert.deepEqual(await restored.tasks({}, all), await store.tasks({}, all));
  await restored.commit([insert(newTask(3))]);
});

test('an invalid backup is rejected with the reason', async (context) => {
  const { store, path } = await temporaryStore(context);
  const tasks = Array.from({ length: 1000 }, (_, n) => newTask(n));
  await store.commit(tasks.map(insert));
  const directory = dirname(path);
  const cut = join(directory, 'cut.db');
  await store.backup(cut);
  truncateSync(cut, statSync(cut).size / 2);
  const empty = join(directory, 'empty.db');
  writeFileSync(empty, '');
  const text = join(directory, 'text.db');
  writeFileSync(text, 'dear diary, '.repeat(1000));
  const foreign = join(directory, 'foreign.db');
  const other = new DatabaseSync(foreign);
  other.exec('create table notes (text)');
  other.close();
  const newer = join(directory, 'newer.db');
  await store.backup(newer);
  const future = new DatabaseSync(newer);
  future.exec("insert into schema_migrations values (9999, '9999-future', 'x', 0)");
  future.close();
  await store.close();

  const cases = [
    { from: cut, code: 'INVALID_ARGUMENT', message: /damaged/ },
    { from: text, code: 'INVALID_ARGUMENT', message: /damaged/ },
    { from: empty, code: 'INVALID_ARGUMENT', message: /not a Muster database/ },
    { from: foreign, code: 'INVALID_ARGUMENT', message: /not a Muster database/ },
    { from: newer, code: 'INVALID_CONFIG', message: /newer Muster/ },
    { from: join(directory, 'missing.db'), code: 'NOT_FOUND', message: /does not exist/ },
  ];
  for (const { from, code, message } of cases) {
    assert.throws(() => verifyBackup(from), { name: 'MusterError', code, message }, from);
  }
  assert.equal(existsSync(join(directory, 'missing.db')), false);
});
