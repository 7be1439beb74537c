import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import { test } from 'node:test';
import { limits } from '../../../lib/limits.ts';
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

test('twenty times the history through the store leaves the file as large as once', async (context) => {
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

test('after a flood the file gives its space back', async (context) => {
  const { store, path } = await temporaryStore(context);
  await commitHistory(store, 0, 10_000);
  await store.close();
  const large = statSync(path).size;
  await store.open();
  await pruneAll(store, 100);
  // Pages are given back a few per call, also when no row is left to delete.
  for (let call = 0; call < 100; call++) await store.prune({ finishedTasksMax: 100, auditMax: 0 });
  await store.close();
  assert.ok(statSync(path).size < large / 2, `${statSync(path).size} of ${large}`);
});

test('who fills the history with large tasks loses their own, and nobody else theirs', async (context) => {
  const { store } = await temporaryStore(context);
  const large = 'x'.repeat(100_000);
  const spec = { command: ['true'], env: { LARGE: large } };
  const numbers = Array.from({ length: 200 }, (_, n) => n);
  await store.commit(numbers.map((n) => insert(finishedTask(n))));
  for (const n of numbers) {
    // One has them in what it was to do, the next in what one of its attempts has left.
    const isOwn = n % 2 === 0;
    const task = finishedTask(1000 + n, { owner: 'key:large', ...(isOwn && { spec }) });
    const outcome = { exit_code: 1, execution_ms: 1, ...(!isOwn && { reason: large }) };
    const attempt = newAttempt(1000 + n, 1, { outcome });
    await store.commit([insert(task), { kind: 'attempt.put', attempt }]);
  }
  const bounds = { finishedTasksMax: 1000, auditMax: 1000, bytesMax: 10 << 20 };
  while ((await store.prune(bounds)) > 0);
  const page = { offset: 0, limit: 1 };
  assert.equal((await store.tasks({ owner: 'local' }, page)).total, numbers.length);
  const { total, items } = await store.tasks({ owner: 'key:large' }, page);
  assert.ok(total > 0 && total <= 100, `${total} are left`);
  assert.equal(items[0]?.id, taskId(1000 + numbers.length - 1), 'the newest stay');
});

test('the log stays short under load and under pruning, and is gone after closing', async (context) => {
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

test('past the bound of waiting writes a commit is refused, and room comes back', async (context) => {
  const { store } = await temporaryStore(context);
  const write = { kind: 'document.put', collection: 'a', id: 'b', body: 1 } as const;
  const call = Array.from({ length: limits.waitingWritesMax / 10 }, () => write);
  const underWay = store.commit([write]);
  const calls = [underWay, ...Array.from({ length: 10 }, () => store.commit(call))];
  await assert.rejects(store.commit([write]), { code: 'RESOURCE_EXHAUSTED' });
  await Promise.all(calls);
  await store.commit([write]);
});

test('a thread that dies rejects what it was asked, and all that comes later', async () => {
  let deaths = 0;
  // Without options the thread fails as soon as it starts.
  const thread = new ThreadClient<Engine>(
    'platform/store/sqlite/thread',
    undefined,
    () => deaths++,
  );
  await assert.rejects(thread.open(), {
    code: 'INTERNAL',
    message: /thread of the store has died/,
  });
  await assert.rejects(thread.call('taskCounts'), { code: 'UNAVAILABLE' });
  await thread.end();
  assert.equal(deaths, 1);
});

test('a commit is written while its caller goes on, not only when that has returned to the event loop', async (context) => {
  const { store, path } = await temporaryStore(context);
  const logBytes = () => statSync(`${path}-wal`).size;
  const before = logBytes();
  const committed = store.commit([insert(newTask(1))]);
  // Without `await`, which is the point.
  const giveUpMs = performance.now() + 30_000;
  while (logBytes() === before) assert.ok(performance.now() < giveUpMs, 'nothing is written');
  await committed;
});
