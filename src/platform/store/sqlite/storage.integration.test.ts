/** Tests the store's file sizes, pruning, backpressure and thread. */
import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { test } from 'node:test';
import { platformLimits } from '../../limits.ts';
import type { Store } from '../ports.ts';
import { finishedTask, insert, newAttempt, newAudit, newTask, taskId } from '../testing/records.ts';
import { temporaryStore } from '../testing/sqlite-store.ts';
import type { Engine } from './engine.ts';
import { ThreadClient } from './thread-client.ts';

async function pruneAll(store: Store, finishedTasksMax: number): Promise<void> {
  while ((await store.prune({ finishedTasksMax, auditMax: 1000 })) > 0);
}

async function commitHistory(store: Store, from: number, count: number): Promise<void> {
  for (let n = from; n < from + count; n += 500) {
    const batch = Array.from({ length: 500 }, (_, i) => n + i);
    await store.commit([
      ...batch.map((i) => insert(finishedTask(i))),
      ...batch.map((i) => ({ kind: 'attempt.put', attempt: newAttempt(i, 1) }) as const),
      ...batch.map((i) => ({ kind: 'audit.append', audit: newAudit(i) }) as const),
    ]);
  }
}

test('with pruning, the file size stays bounded as history is replaced', async (context) => {
  const { store, path } = await temporaryStore(context);
  const history = 1000;
  await commitHistory(store, 0, history);
  await store.close();
  const once = statSync(path).size;
  await store.open();
  for (let turn = 1; turn <= 20; turn++) {
    await commitHistory(store, turn * history, history);
    await pruneAll(store, history);
  }
  assert.deepEqual(await store.taskCounts(), { completed: history });
  await store.close();
  assert.ok(statSync(path).size < 2.5 * once, `${statSync(path).size} after ${once}`);
});

test('the file shrinks after a large history is pruned', async (context) => {
  const { store, path } = await temporaryStore(context);
  await commitHistory(store, 0, 10_000);
  await store.close();
  const large = statSync(path).size;
  await store.open();
  await pruneAll(store, 100);
  // Each call vacuums a few pages, even when no rows are left to delete.
  for (let call = 0; call < 100; call++) await store.prune({ finishedTasksMax: 100, auditMax: 0 });
  await store.close();
  assert.ok(statSync(path).size < large / 2, `${statSync(path).size} of ${large}`);
});

test('the size limit prunes only the owner with the large tasks', async (context) => {
  const { store } = await temporaryStore(context);
  const large = 'x'.repeat(100_000);
  const spec = { command: ['true'], env: { LARGE: large } };
  const numbers = Array.from({ length: 200 }, (_, n) => n);
  await store.commit(numbers.map((n) => insert(finishedTask(n))));
  for (const n of numbers) {
    // Even tasks have the large value in their spec, and odd tasks in an attempt's outcome.
    const isInSpec = n % 2 === 0;
    const task = finishedTask(1000 + n, { owner: 'key:large', ...(isInSpec && { spec }) });
    const outcome = { exit_code: 1, execution_ms: 1, ...(!isInSpec && { reason: large }) };
    const attempt = newAttempt(1000 + n, 1, { outcome });
    await store.commit([insert(task), { kind: 'attempt.put', attempt }]);
  }
  const bounds = { finishedTasksMax: 1000, auditMax: 1000, bytesMax: 10 << 20 };
  while ((await store.prune(bounds)) > 0);
  const page = { offset: 0, limit: 1, isCounted: true };
  assert.equal((await store.tasks({ owner: 'local' }, page)).total, numbers.length);
  const { total = 0, items } = await store.tasks({ owner: 'key:large' }, page);
  assert.ok(total > 0 && total <= 100, `${total} are left`);
  assert.equal(items[0]?.id, taskId(1000 + numbers.length - 1), 'the newest tasks are retained');
});

test('the write-ahead log stays short under load and pruning, and is removed on close', async (context) => {
  const { store, path } = await temporaryStore(context);
  const longest = { bytes: 0 };
  const measure = () => {
    longest.bytes = Math.max(longest.bytes, statSync(`${path}-wal`).size);
  };
  const clients = Array.from({ length: 200 }, async (_, client) => {
    for (let round = 0; round < 100; round++) {
      await store.commit([insert(finishedTask(client * 1000 + round))]);
      measure();
    }
  });
  await Promise.all(clients);
  while ((await store.prune({ finishedTasksMax: 0, auditMax: 0 })) > 0) measure();
  assert.ok(longest.bytes > 0 && longest.bytes < 8 << 20, `${longest.bytes} bytes`);
  await store.close();
  assert.throws(() => statSync(`${path}-wal`), { code: 'ENOENT' });
});

test('the database and its log are private to their owner', async (context) => {
  const { store, path } = await temporaryStore(context);
  await store.commit([insert(newTask(1))]);
  for (const file of [path, `${path}-wal`]) assert.equal(statSync(file).mode & 0o777, 0o600);
});

test('a commit is rejected while the write queue is full, and accepted once it drains', async (context) => {
  const { store } = await temporaryStore(context);
  const write = { kind: 'document.put', collection: 'nodes', id: 'b', body: 1 } as const;
  const call = Array.from({ length: platformLimits.queuedWritesMax / 10 }, () => write);
  const inFlight = store.commit([write]);
  const calls = [inFlight, ...Array.from({ length: 10 }, () => store.commit(call))];
  await assert.rejects(store.commit([write]), { code: 'RESOURCE_EXHAUSTED' });
  await Promise.all(calls);
  await store.commit([write]);
});

test('a dead thread rejects pending and later calls', async () => {
  let deaths = 0;
  // Without options, the thread fails as soon as it starts.
  const thread = new ThreadClient<Engine>(
    'platform/store/sqlite/thread',
    undefined,
    () => deaths++,
  );
  await assert.rejects(thread.open(), {
    code: 'INTERNAL',
    message: /store thread exited unexpectedly/,
  });
  await assert.rejects(thread.call('taskCounts'), { code: 'UNAVAILABLE' });
  await thread.end();
  assert.equal(deaths, 1);
});

test('a commit starts without waiting for the caller to yield to the event loop', async (context) => {
  const { store, path } = await temporaryStore(context);
  const logBytes = () => statSync(`${path}-wal`).size;
  const before = logBytes();
  const committed = store.commit([insert(newTask(1))]);
  // Busy-wait deliberately, so that the event loop does not run.
  const giveUpMs = performance.now() + 30_000;
  while (logBytes() === before) assert.ok(performance.now() < giveUpMs, 'nothing is written');
  await committed;
});
