/** Tests the errors for damaged database files. */
import assert from 'node:assert/strict';
import { closeSync, openSync, statSync, truncateSync, writeFileSync, writeSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { finishedTask, insert, newTask } from '../testing/records.ts';
import { storeAt, temporaryDirectory, temporaryStore } from '../testing/sqlite-store.ts';

/** The expected error, which names the file and the recovery command. */
function isDamaged(path: string) {
  return {
    name: 'MusterError',
    code: 'INTERNAL',
    message: `the database file ${path} is damaged`,
    suggestion: /muster admin restore/,
  };
}

function overwrite(path: string, position: number, sizeBytes: number): void {
  const file = openSync(path, 'r+');
  writeSync(file, Buffer.alloc(sizeBytes, 0x5a), 0, sizeBytes, position);
  closeSync(file);
}

test('a file that is not a database is reported as damaged', async (context) => {
  const path = join(temporaryDirectory(context), 'muster.db');
  writeFileSync(path, 'dear diary, '.repeat(1000), { mode: 0o600 });
  await assert.rejects(storeAt(context, path).open(), isDamaged(path));
});

test('a database with a corrupt schema is reported as damaged', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.close();
  overwrite(path, 100, 3000);
  await assert.rejects(store.open(), isDamaged(path));
});

test('corrupt pages are reported when read, and other data stays readable', async (context) => {
  const { store, path } = await temporaryStore(context);
  const tasks = Array.from({ length: 2000 }, (_, n) => finishedTask(n));
  await store.commit(tasks.map(insert));
  await store.commit([{ kind: 'document.put', collection: 'nodes', id: 'nas', body: 1 }]);
  await store.close();
  const { size } = statSync(path);
  overwrite(path, size / 2, size / 4);
  await store.open();
  await assert.rejects(store.tasks({}, { offset: 0, limit: 10_000 }), isDamaged(path));
  assert.equal(await store.document('nodes', 'nas'), 1);
});

test('a truncated database is detected', async (context) => {
  const { store, path } = await temporaryStore(context);
  const tasks = Array.from({ length: 2000 }, (_, n) => newTask(n));
  await store.commit(tasks.map(insert));
  await store.close();
  truncateSync(path, statSync(path).size / 2);
  const useAll = async () => {
    await store.open();
    await store.activeTasks();
  };
  await assert.rejects(useAll(), isDamaged(path));
});

test('a missing directory is named in the error', async (context) => {
  const path = join(temporaryDirectory(context), 'missing', 'muster.db');
  await assert.rejects(storeAt(context, path).open(), {
    name: 'MusterError',
    code: 'INVALID_CONFIG',
    message: `the directory ${dirname(path)} does not exist`,
  });
});
