/** Store conformance tests for opening and closing. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Store } from '../../src/platform/store/ports.ts';
import { insert, newTask, taskId } from '../../src/platform/store/testing/records.ts';
import { engines, storeTest } from './store-engines.ts';

const operations: Readonly<Record<string, (store: Store) => Promise<unknown>>> = {
  commit: (store) => store.commit([insert(newTask(1))]),
  task: (store) => store.task(taskId(1)),
  tasksOf: (store) => store.tasksOf(['0']),
  tasksByPrefix: (store) => store.tasksByPrefix('0', 1),
  tasks: (store) => store.tasks({}, { offset: 0, limit: 1 }),
  elements: (store) => store.elements('g1', { by: 'rank', after: 0, limit: 1 }),
  activeTasks: (store) => store.activeTasks(),
  taskCounts: (store) => store.taskCounts(),
  attempts: (store) => store.attempts(taskId(1)),
  document: (store) => store.document('a', 'b'),
  documents: (store) => store.documents('a'),
  audit: (store) => store.audit({ offset: 0, limit: 1 }),
  prune: (store) => store.prune({ finishedTasksMax: 0, auditMax: 0 }),
};

async function assertRejectsAll(store: Store): Promise<void> {
  for (const [name, operation] of Object.entries(operations)) {
    await assert.rejects(operation(store), { code: 'UNAVAILABLE' }, name);
  }
}

for (const engine of engines) {
  test(`${engine.name}: after an early close, calls fail until the store is opened`, async () => {
    const { store, remove } = await engine.create();
    await store.close();
    await assertRejectsAll(store);
    await store.open();
    for (const operation of Object.values(operations)) await operation(store);
    await store.close();
    await remove();
  });
}

storeTest('open and close are idempotent, even when called concurrently', async (store) => {
  await Promise.all([store.open(), store.open()]);
  await store.commit([insert(newTask(1))]);
  await Promise.all([store.close(), store.close()]);
  await store.close();
  await assertRejectsAll(store);
});

storeTest('data survives closing and reopening', async (store) => {
  await store.commit([insert(newTask(1))]);
  await store.close();
  await store.open();
  assert.deepEqual(await store.task(taskId(1)), newTask(1));
  await store.commit([insert(newTask(2))]);
  await Promise.all([store.close(), store.open()]);
  assert.deepEqual(await store.activeTasks(), [newTask(1), newTask(2)]);
});

storeTest('close waits for running commits and rejects later ones', async (store) => {
  const running = Array.from({ length: 3000 }, (_, n) => store.commit([insert(newTask(n))]));
  const closed = store.close();
  await assert.rejects(store.commit([insert(newTask(5000))]), { code: 'UNAVAILABLE' });
  await Promise.all(running);
  await closed;
  await store.open();
  assert.deepEqual(await store.taskCounts(), { queued: 3000 });
});

storeTest('reads during a close either succeed or fail with UNAVAILABLE', async (store) => {
  await store.commit(Array.from({ length: 3000 }, (_, n) => insert(newTask(n))));
  const reads = [store.task(taskId(1)), store.activeTasks(), store.taskCounts()];
  const [results] = await Promise.all([Promise.allSettled(reads), store.close()]);
  for (const result of results) {
    if (result.status === 'rejected') assert.equal(result.reason.code, 'UNAVAILABLE');
  }
});
