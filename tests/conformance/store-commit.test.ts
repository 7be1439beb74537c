/** Store conformance tests for commits: atomicity, ordering, validation and visibility. */
import assert from 'node:assert/strict';
import { taskLimits } from '../../src/domain/tasks/limits.ts';
import {
  finishedTask,
  insert,
  newAttempt,
  newAudit,
  newTask,
  put,
  taskId,
  update,
} from '../../src/platform/store/testing/records.ts';
import { storeTest } from './store-engines.ts';

storeTest('committed records are read back unchanged', async (store) => {
  const task = finishedTask(1, { spec: { name: 'render', command: ['true'], env: { A: '1' } } });
  const attempt = newAttempt(1, 1, { reason: 'it broke', startedAt: 5 });
  const audit = newAudit(1, { details: 'by hand' });
  await store.commit([
    insert(task),
    { kind: 'attempt.put', attempt },
    put('nodes', 'nas', { labels: { room: 'attic' }, seen: null, numbers: [1, 2.5, -3e100] }),
    { kind: 'audit.append', audit },
  ]);
  assert.deepEqual(await store.task(task.id), task);
  assert.deepEqual(await store.attempts(task.id), [attempt]);
  assert.deepEqual(await store.document('nodes', 'nas'), {
    labels: { room: 'attic' },
    seen: null,
    numbers: [1, 2.5, -3e100],
  });
  assert.deepEqual(await store.audit({ offset: 0, limit: 10, isCounted: true }), {
    items: [audit],
    total: 1,
  });
});

storeTest(
  'an update replaces every field except id, owner, spec, priority and createdAt',
  async (store) => {
    const task = newTask(1, { spec: { name: 'first', command: ['true'] } });
    const changed = finishedTask(1, { owner: 'mallory', priority: 4, createdAt: 1 });
    await store.commit([insert(task)]);
    await store.commit([update({ ...changed, spec: { command: ['false'] } })]);
    const { owner, spec, priority, createdAt } = task;
    assert.deepEqual(await store.task(task.id), { ...changed, owner, spec, priority, createdAt });
    await store.commit([update(task)]);
    assert.deepEqual(await store.task(task.id), task, 'fields can be reset to null');
  },
);

storeTest('writes of a commit are applied in order', async (store) => {
  await store.commit([
    insert(newTask(1)),
    update(newTask(1, { reason: 'first' })),
    update(newTask(1, { reason: 'second' })),
    put('settings', 'a', 1),
    { kind: 'document.delete', collection: 'settings', id: 'a' },
    put('settings', 'a', 2),
    { kind: 'attempt.put', attempt: newAttempt(1, 1, { reason: 'first' }) },
    { kind: 'attempt.put', attempt: newAttempt(1, 1, { reason: 'second' }) },
  ]);
  assert.equal((await store.task(taskId(1)))?.reason, 'second');
  assert.equal(await store.document('settings', 'a'), 2);
  assert.equal((await store.attempts(taskId(1)))[0]?.reason, 'second');
});

storeTest('a failed commit changes nothing', async (store) => {
  await store.commit([insert(newTask(1)), put('settings', 'kept', 'old')]);
  await store.commit([{ kind: 'attempt.put', attempt: newAttempt(1, 1) }]);
  const failing = store.commit([
    insert(newTask(2)),
    update(newTask(1, { reason: 'changed' })),
    put('settings', 'kept', 'new'),
    put('settings', 'added', 1),
    { kind: 'document.delete', collection: 'settings', id: 'kept' },
    { kind: 'attempt.put', attempt: newAttempt(1, 1, { reason: 'changed' }) },
    { kind: 'attempt.put', attempt: newAttempt(1, 2) },
    { kind: 'audit.append', audit: newAudit(1) },
    insert(newTask(1)),
  ]);
  await assert.rejects(failing, { code: 'CONFLICT' });
  assert.equal(await store.task(taskId(2)), undefined);
  assert.deepEqual(await store.task(taskId(1)), newTask(1));
  assert.deepEqual(await store.documents('settings'), [{ id: 'kept', body: 'old' }]);
  assert.deepEqual(await store.attempts(taskId(1)), [newAttempt(1, 1)]);
  assert.equal((await store.audit({ offset: 0, limit: 1, isCounted: true })).total, 0);
});

storeTest('an invalid commit does not fail concurrent commits', async (store) => {
  await store.commit([insert(newTask(0))]);
  const calls = Array.from({ length: 1000 }, (_, n) =>
    store.commit([insert(newTask(n % 10 === 0 ? 0 : n)), put('usage', String(n), n)]),
  );
  const results = await Promise.allSettled(calls);
  for (const [n, { status }] of results.entries()) {
    assert.equal(status, n % 10 === 0 ? 'rejected' : 'fulfilled', `commit ${n}`);
  }
  assert.equal((await store.tasks({}, { offset: 0, limit: 0, isCounted: true })).total, 901);
  assert.equal((await store.documents('usage')).length, 900);
});

storeTest('an invalid write is rejected with a specific error', async (store) => {
  await store.commit([insert(newTask(1))]);
  const rejections = [
    { write: insert(newTask(1)), code: 'CONFLICT', message: /already exists/ },
    { write: update(newTask(2)), code: 'NOT_FOUND', message: /no task/ },
    {
      write: { kind: 'attempt.put', attempt: newAttempt(2, 1) },
      code: 'NOT_FOUND',
      message: /no task/,
    },
    { write: put('nodes', 'b', undefined), code: 'INVALID_ARGUMENT', message: /JSON/ },
    { write: put('nodes', 'b', 1n), code: 'INVALID_ARGUMENT', message: /JSON/ },
    { write: put('nodes', 'nul\0', 1), code: 'INVALID_ARGUMENT', message: /stored/ },
    { write: put('nodes', 'half\ud800', 1), code: 'INVALID_ARGUMENT', message: /stored/ },
    {
      write: insert(newTask(3, { createdAt: 0.5 })),
      code: 'INVALID_ARGUMENT',
      message: /integers/,
    },
    { write: insert(newTask(3, { attempt: NaN })), code: 'INVALID_ARGUMENT', message: /integers/ },
  ] as const;
  for (const { write, code, message } of rejections) {
    await assert.rejects(store.commit([write]), { name: 'MusterError', code, message });
  }
  await store.commit([{ kind: 'document.delete', collection: 'a', id: 'never there' }]);
  await store.commit([]);
});

storeTest('mutating a written or returned record does not change the store', async (store) => {
  const body = { list: [1] };
  const task = newTask(1);
  const done = store.commit([insert(task), put('settings', 'a', body)]);
  task.state = 'running';
  task.spec.command.push('changed');
  body.list.push(2);
  await done;
  assert.deepEqual(await store.task(task.id), newTask(1));
  assert.deepEqual(await store.document('settings', 'a'), { list: [1] });
  const read = await store.task(task.id);
  assert.ok(read);
  read.state = 'failed';
  read.spec.command.push('changed');
  assert.deepEqual(await store.task(task.id), newTask(1));
});

storeTest('an acknowledged commit is visible to every later read', async (store) => {
  const clients = Array.from({ length: 50 }, async (_, client) => {
    for (let round = 0; round < 20; round++) {
      const task = newTask(client * 1000 + round);
      await store.commit([insert(task)]);
      assert.deepEqual(await store.task(task.id), task);
      await store.commit([update({ ...task, state: 'running' })]);
      assert.equal((await store.task(task.id))?.state, 'running');
    }
  });
  await Promise.all(clients);
  assert.deepEqual(await store.taskCounts(), { running: 1000 });
});

storeTest('commits are applied in call order', async (store) => {
  await store.commit([insert(newTask(1))]);
  const acknowledged: number[] = [];
  const calls = Array.from({ length: 2000 }, async (_, n) => {
    await store.commit([update(newTask(1, { reason: String(n) }))]);
    acknowledged.push(n);
  });
  await Promise.all(calls);
  assert.equal((await store.task(taskId(1)))?.reason, '1999');
  assert.deepEqual(
    acknowledged,
    Array.from({ length: 2000 }, (_, n) => n),
  );
});

storeTest('a commit larger than a group commit batch is still atomic', async (store) => {
  const tasks = Array.from({ length: 5 * taskLimits.batchTasksMax }, (_, n) => newTask(n));
  const [large, small] = await Promise.allSettled([
    store.commit([...tasks.map(insert), insert(newTask(1))]),
    store.commit([insert(newTask(100_000))]),
  ]);
  assert.equal(large.status, 'rejected');
  assert.equal(small.status, 'fulfilled');
  assert.deepEqual(await store.taskCounts(), { queued: 1 });
  await store.commit(tasks.map(insert));
  assert.deepEqual(await store.taskCounts(), { queued: tasks.length + 1 });
});
