/** Store conformance tests for pruning finished tasks and the audit log. */
import assert from 'node:assert/strict';
import type { Store } from '../../src/platform/store/ports.ts';
import {
  finishedTask,
  insert,
  newAttempt,
  newAudit,
  newTask,
  taskId,
} from '../../src/platform/store/testing/records.ts';
import { storeTest } from './store-engines.ts';

async function pruneAll(store: Store, finishedTasksMax: number, auditMax: number) {
  let sum = 0;
  for (;;) {
    const pruned = await store.prune({ finishedTasksMax, auditMax });
    if (pruned === 0) return sum;
    sum += pruned;
  }
}

async function idsOf(store: Store): Promise<readonly string[]> {
  const { items } = await store.tasks({}, { offset: 0, limit: 10_000, order: 'oldest' });
  return items.map(({ id }) => id);
}

storeTest('tasks are pruned in order of end time, together with their attempts', async (store) => {
  const endedAt = [50, 10, 40, 20, 30];
  for (const [n, ended] of endedAt.entries()) {
    await store.commit([
      insert(finishedTask(n, { endedAt: ended })),
      { kind: 'attempt.put', attempt: newAttempt(n, 1) },
    ]);
  }
  assert.equal(await store.prune({ finishedTasksMax: 3, auditMax: 0 }), 2);
  assert.deepEqual(await idsOf(store), [taskId(0), taskId(2), taskId(4)]);
  assert.deepEqual(await store.attempts(taskId(1)), []);
  assert.equal((await store.attempts(taskId(2))).length, 1);
  const late = store.commit([{ kind: 'attempt.put', attempt: newAttempt(1, 2) }]);
  await assert.rejects(late, { code: 'NOT_FOUND' });
});

storeTest("a pruned task's id can be reused without inheriting its attempts", async (store) => {
  await store.commit([insert(finishedTask(1)), { kind: 'attempt.put', attempt: newAttempt(1, 1) }]);
  await pruneAll(store, 0, 0);
  await store.commit([insert(newTask(1))]);
  assert.deepEqual(await store.attempts(taskId(1)), []);
});

storeTest('unfinished tasks are never pruned', async (store) => {
  await store.commit([
    insert(newTask(1)),
    insert(newTask(2, { state: 'running', startedAt: 1 })),
    // A task waiting for a retry still has the timestamps of its first attempt.
    insert(newTask(3, { state: 'pending', startedAt: 1, endedAt: 2 })),
    insert(finishedTask(4)),
    insert(finishedTask(5, { endedAt: null, startedAt: null, state: 'cancelled' })),
  ]);
  assert.equal(await pruneAll(store, 0, 0), 2);
  assert.deepEqual(await idsOf(store), [taskId(1), taskId(2), taskId(3)]);
});

storeTest(
  'each prune call deletes a bounded number of rows, and repeated calls finish the job',
  async (store) => {
    const tasks = Array.from({ length: 2000 }, (_, n) => finishedTask(n));
    await store.commit(tasks.map(insert));
    await store.commit(tasks.map((_, n) => ({ kind: 'audit.append', audit: newAudit(n) })));
    const first = await store.prune({ finishedTasksMax: 100, auditMax: 50 });
    assert.ok(first > 0 && first <= 1000, String(first));
    assert.equal(first + (await pruneAll(store, 100, 50)), 1900 + 1950);
    assert.deepEqual(
      await idsOf(store),
      tasks.slice(1900).map(({ id }) => id),
    );
    const audit = await store.audit({ offset: 0, limit: 100, order: 'oldest', isCounted: true });
    assert.equal(audit.total, 50);
    assert.deepEqual(audit.items[0], newAudit(1950));
  },
);

storeTest('kept and recent tasks are not pruned, and kept ones do not count', async (store) => {
  const tasks = Array.from({ length: 100 }, (_, n) => finishedTask(n));
  await store.commit(tasks.map(insert));
  const ids = tasks.map(({ id }) => id);
  const keptIds = ids.slice(10, 40);
  const pruneTo = async (finishedTasksMax: number, finishedBefore?: number) => {
    const retention = {
      finishedTasksMax,
      auditMax: 0,
      keptIds,
      ...(finishedBefore && { finishedBefore }),
    };
    while ((await store.prune(retention)) > 0);
    return await idsOf(store);
  };
  assert.deepEqual(await pruneTo(20), [...keptIds, ...ids.slice(80)]);
  assert.deepEqual(await pruneTo(0, tasks[90]?.endedAt ?? 0), [...keptIds, ...ids.slice(90)]);
});

storeTest(
  "a heavy user's history does not evict another user's guaranteed share",
  async (store) => {
    const few = Array.from({ length: 100 }, (_, n) => finishedTask(n, { owner: 'alice' }));
    const many = Array.from({ length: 900 }, (_, n) => finishedTask(100 + n, { owner: 'mallory' }));
    await store.commit([...few, ...many].map(insert));
    const lines = Array.from({ length: 1000 }, (_, n) =>
      newAudit(n, { actor: n < 100 ? 'alice' : 'mallory' }),
    );
    await store.commit(lines.map((audit) => ({ kind: 'audit.append', audit })));
    const pruneTo = async (max: number) => {
      while ((await store.prune({ finishedTasksMax: max, auditMax: max, perOwnerMin: 80 })) > 0);
    };
    await pruneTo(200);
    // Each user keeps at least their newest 80 records.
    assert.deepEqual(
      await idsOf(store),
      [...few.slice(20), ...many.slice(780)].map(({ id }) => id),
    );
    const audit = await store.audit({ offset: 0, limit: 1000, order: 'oldest' });
    assert.deepEqual(audit.items, [...lines.slice(20, 100), ...lines.slice(880)]);
    // If the limit is too small for the guaranteed shares, all users get an equal share.
    await pruneTo(50);
    assert.deepEqual(
      await idsOf(store),
      [...few.slice(75), ...many.slice(875)].map(({ id }) => id),
    );
  },
);

storeTest('nothing is pruned within the limits', async (store) => {
  await store.commit([insert(finishedTask(1)), { kind: 'audit.append', audit: newAudit(1) }]);
  assert.equal(await store.prune({ finishedTasksMax: 1, auditMax: 1 }), 0);
  assert.equal((await idsOf(store)).length, 1);
});
