/** Store conformance tests for queries: filters, pagination, ordering and unusual text. */
import assert from 'node:assert/strict';
import type { TaskRecord } from '../../src/domain/tasks/records.ts';
import type { TaskState } from '../../src/domain/tasks/states.ts';
import type { Page, TaskFilter } from '../../src/platform/store/ports.ts';
import {
  finishedTask,
  insert,
  newAttempt,
  newAudit,
  newTask,
  put,
  taskId,
} from '../../src/platform/store/testing/records.ts';
import { storeTest } from './store-engines.ts';

const states: readonly TaskState[] = [
  'pending',
  'queued',
  'assigned',
  'running',
  'completed',
  'failed',
  'cancelled',
  'timeout',
];

/** Tasks that vary in every field that a filter can match. */
const tasks: readonly TaskRecord[] = Array.from({ length: 240 }, (_, n) =>
  newTask(n, {
    state: states[n % states.length] ?? 'queued',
    owner: n % 3 === 0 ? 'ada' : 'bob',
    nodeId: [null, 'nas', 'laptop', 'phone', 'nas'][n % 5] ?? null,
    spec: { command: ['true'], ...(n % 4 === 0 ? {} : { name: `job-${n % 7}` }) },
  }),
);

function expected(filter: TaskFilter, page: Page) {
  const { nodeId, owner, name, createdSince } = filter;
  const matching = tasks.filter(
    (task) =>
      (!filter.states?.length || filter.states.includes(task.state)) &&
      (nodeId === undefined || task.nodeId === nodeId) &&
      (owner === undefined || task.owner === owner) &&
      (name === undefined || task.spec.name === name) &&
      (createdSince === undefined || task.createdAt >= createdSince),
  );
  const ordered = page.order === 'oldest' ? matching : matching.toReversed();
  return {
    items: ordered.slice(page.offset, page.offset + page.limit),
    total: matching.length,
  };
}

storeTest('a page ends with the task that reaches its size limit', async (store) => {
  const text = 'a'.repeat(10_000);
  const stdout = { size_bytes: 7500, tail_base64: text };
  const outcome = { exit_code: 0, execution_ms: 1, stdout };
  const all = [1, 2, 3, 4, 5].map((n) =>
    newTask(n, n % 2 === 0 ? { state: 'completed', outcome } : { spec: { command: [text] } }),
  );
  await store.commit(all.map(insert));
  const page = { offset: 1, limit: 5, bytesMax: 15_000, isCounted: true };
  assert.deepEqual(await store.tasks({}, page), { items: [all[3], all[2]], total: 5 });
  const oldest = await store.tasks({}, { ...page, order: 'oldest', bytesMax: 1 });
  assert.deepEqual(oldest.items, [all[1]]);
});

storeTest('tasks are found by the hash of an output file', async (store) => {
  const wanted = 'a'.repeat(64);
  const other = 'b'.repeat(64);
  const withOutput = (n: number, sha256: string, path = 'out') =>
    newTask(n, {
      state: 'completed',
      outcome: { exit_code: 0, execution_ms: 1, outputs: [{ path, sha256, size_bytes: 1 }] },
    });
  const all = [withOutput(1, wanted), withOutput(2, other, `"sha256":"${wanted}"`), newTask(3)];
  await store.commit(all.map(insert));
  const found = await store.tasks({ outputSha256: wanted }, { offset: 0, limit: 5 });
  assert.deepEqual(found, { items: all.slice(0, 1) });
});

storeTest(
  'every combination of filter, order and page returns exactly the matching tasks',
  async (store) => {
    await store.commit(tasks.map(insert));
    const choices: readonly (readonly TaskFilter[])[] = [
      [{}, { states: [] }, { states: ['failed'] }, { states: ['queued', 'running', 'queued'] }],
      [{}, { nodeId: 'nas' }, { nodeId: 'gone' }],
      [{}, { owner: 'ada' }],
      [{}, { name: 'job-3' }],
      [{}, { createdSince: tasks[100]?.createdAt ?? 0 }],
    ];
    const filters = choices.reduce(
      (combined, choice) =>
        combined.flatMap((one) => choice.map((other) => ({ ...one, ...other }))),
      [{}],
    );
    const pages: readonly Page[] = [
      { offset: 0, limit: 5 },
      { offset: 3, limit: 7, order: 'oldest' },
      { offset: 0, limit: 1000, order: 'newest' },
      { offset: 1000, limit: 5 },
      { offset: 0, limit: 0 },
    ];
    for (const filter of filters) {
      for (const page of pages) {
        const name = JSON.stringify([filter, page]);
        assert.deepEqual(
          await store.tasks(filter, { ...page, isCounted: true }),
          expected(filter, page),
          name,
        );
      }
    }
  },
);

storeTest('the runs of a schedule are found by its id', async (store) => {
  const runs = ['s1', 's10', 's1'].map((id, n) =>
    newTask(n, { group: { kind: 'schedule', id, generation: n } }),
  );
  await store.commit([...runs, newTask(3)].map(insert));
  const found = await store.tasks({ scheduleId: 's1' }, { offset: 0, limit: 5 });
  assert.deepEqual(found, { items: [runs[2], runs[0]] });
});

storeTest('replicas are found separately from all other tasks', async (store) => {
  const replica = newTask(0, { group: { kind: 'service', id: 'a1', generation: 1 } });
  const others = [
    newTask(1, { group: { kind: 'schedule', id: 's1', generation: 1 } }),
    newTask(2, { group: { kind: 'array', id: 'g1', generation: 0, index: 1 } }),
    newTask(3),
  ];
  await store.commit([replica, ...others].map(insert));
  const page = { offset: 0, limit: 5, order: 'oldest' } as const;
  assert.deepEqual(await store.tasks({ isReplica: true }, page), { items: [replica] });
  assert.deepEqual(await store.tasks({ isReplica: false }, page), { items: others });
});

storeTest('consecutive pages cover the list without gaps or duplicates', async (store) => {
  await store.commit(tasks.map(insert));
  const ids: string[] = [];
  for (let offset = 0; offset < tasks.length; offset += 37) {
    const { items } = await store.tasks({}, { offset, limit: 37, order: 'oldest' });
    ids.push(...items.map(({ id }) => id));
  }
  assert.deepEqual(
    ids,
    tasks.map(({ id }) => id),
  );
});

storeTest(
  'cursor pagination continues after a task even if the list has changed',
  async (store) => {
    await store.commit(tasks.map(insert));
    for (const order of ['newest', 'oldest'] as const) {
      const failedOnly = { states: ['failed'] } as const;
      const all = (await store.tasks(failedOnly, { offset: 0, limit: 1000, order })).items;
      const first = all[3];
      const last = all[4];
      assert.ok(first && last);
      // The cursor task no longer matches the filter.
      await store.commit([{ kind: 'task.update', task: { ...first, state: 'completed' } }]);
      const page = { offset: 0, limit: 5, order, after: first.id };
      const next = await store.tasks(failedOnly, page);
      assert.deepEqual(next, { items: all.slice(4, 9) });
      const further = await store.tasks(failedOnly, { ...page, offset: 2 });
      assert.deepEqual(further.items, all.slice(6, 11));
      await store.commit([{ kind: 'task.update', task: first }]);
    }
    const beyond = await store.tasks(
      {},
      { offset: 0, limit: 5, after: 'unknown', isCounted: true },
    );
    assert.deepEqual(beyond, { items: [], total: tasks.length });
  },
);

storeTest('a lookup of many ids returns the tasks that exist', async (store) => {
  await store.commit(tasks.map(insert));
  const ids = Array.from({ length: 1001 }, (_, n) => taskId(n));
  const found = await store.tasksOf(["' or 1=1 --", '', ...ids]);
  const inOrder = found.toSorted((a, b) => a.createdAt - b.createdAt);
  assert.deepEqual(inOrder, tasks);
  assert.deepEqual(await store.tasksOf([taskId(7)]), [tasks[7]]);
  assert.deepEqual(await store.tasksOf([]), []);
});

storeTest('tasks are found by id prefix, newest first', async (store) => {
  await store.commit(tasks.map(insert));
  const whole = taskId(7);
  assert.deepEqual(await store.tasksByPrefix(whole, 10), [tasks[7]]);
  assert.deepEqual(await store.tasksByPrefix('0', 2), [tasks[239], tasks[238]]);
  assert.equal((await store.tasksByPrefix('', 1000)).length, tasks.length);
  assert.deepEqual(await store.tasksByPrefix('zz', 10), []);
  assert.deepEqual(await store.tasksByPrefix('%', 10), []);
  assert.deepEqual(await store.tasksByPrefix("' or 1=1 --", 10), []);
});

storeTest(
  'job array elements are read in completion order, or by index with the latest retry',
  async (store) => {
    const element = (n: number, index: number, rank: number | null, id = 'g1') =>
      finishedTask(n, { group: { kind: 'array', id, generation: 1, index }, rank });
    const service = newTask(1, { group: { kind: 'service', id: 'g1', generation: 1 } });
    const elements = [element(2, 0, 3), element(3, 1, 1), element(4, 2, 2), element(5, 1, 4)];
    const [first, failed, second, again] = elements;
    const others = [service, element(6, 1, 1, 'g2'), newTask(7)];
    await store.commit([...elements, ...others].map(insert));
    const read = (by: 'rank' | 'index', after: number, limit = 10) =>
      store.elements('g1', { by, after, limit });
    assert.deepEqual(await read('rank', 0), [failed, second, first, again]);
    assert.deepEqual(await read('rank', 1, 2), [second, first]);
    assert.deepEqual(await read('index', -1), [first, again, second]);
    assert.deepEqual(await read('index', 0, 1), [again]);
    const page = { offset: 0, limit: 10, order: 'oldest' } as const;
    assert.deepEqual((await store.tasks({ group: 'g1' }, page)).items, elements);
    const alone = await store.tasks({ group: null }, page);
    assert.deepEqual(alone.items, [service, others[2]]);
  },
);

storeTest('active tasks are those that are not terminal, oldest first', async (store) => {
  await store.commit(tasks.map(insert));
  const active = ['pending', 'queued', 'assigned', 'running'];
  assert.deepEqual(
    await store.activeTasks(),
    tasks.filter(({ state }) => active.includes(state)),
  );
  assert.deepEqual(
    await store.taskCounts(),
    Object.fromEntries(states.map((state) => [state, tasks.length / states.length])),
  );
});

storeTest('every read succeeds on an empty store', async (store) => {
  assert.equal(await store.task(taskId(1)), undefined);
  assert.deepEqual(await store.tasksByPrefix('0', 10), []);
  assert.deepEqual(await store.tasks({}, { offset: 0, limit: 10 }), { items: [] });
  assert.deepEqual(await store.activeTasks(), []);
  assert.deepEqual(await store.taskCounts(), {});
  assert.deepEqual(await store.attempts(taskId(1)), []);
  assert.equal(await store.document('nodes', 'nas'), undefined);
  assert.deepEqual(await store.documents('nodes'), []);
  assert.deepEqual(await store.audit({ offset: 0, limit: 10, isCounted: true }), {
    items: [],
    total: 0,
  });
  assert.equal(await store.prune({ finishedTasksMax: 0, auditMax: 0 }), 0);
});

storeTest('attempts are listed per task, oldest first', async (store) => {
  await store.commit([insert(newTask(1)), insert(newTask(2))]);
  const attempts = [3, 1, 10, 2].map((number) => newAttempt(1, number));
  const other = newAttempt(2, 1, { outcome: null, state: 'lost', startedAt: 4 });
  for (const attempt of [...attempts, other]) {
    await store.commit([{ kind: 'attempt.put', attempt }]);
  }
  assert.deepEqual(
    (await store.attempts(taskId(1))).map(({ attempt }) => attempt),
    [1, 2, 3, 10],
  );
  assert.deepEqual(await store.attempts(taskId(2)), [other]);
});

storeTest('documents are scoped to their collection and sorted by id', async (store) => {
  const ids = ['b', 'a', 'é', 'z', '\u{1F600}', '\uFF5E', 'A', '', '10', '9'];
  await store.commit(ids.map((id) => put('nodes', id, { id })));
  await store.commit([put('api_keys', 'a', null), put('users', 'a', false)]);
  const sorted = ids.toSorted((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
  assert.deepEqual(
    await store.documents('nodes'),
    sorted.map((id) => ({ id, body: { id } })),
  );
  assert.equal(await store.document('api_keys', 'a'), null);
  assert.equal(await store.document('users', 'a'), false);
  assert.equal(await store.document('api_keys', 'b'), undefined);
});

storeTest('the audit log is read in pages from either end', async (store) => {
  const lines = Array.from({ length: 50 }, (_, n) => newAudit(n, { details: `line ${n}` }));
  await store.commit(lines.map((audit) => ({ kind: 'audit.append', audit })));
  assert.deepEqual(await store.audit({ offset: 10, limit: 3, isCounted: true }), {
    items: [lines[39], lines[38], lines[37]],
    total: 50,
  });
  assert.deepEqual((await store.audit({ offset: 48, limit: 9, order: 'oldest' })).items, [
    lines[48],
    lines[49],
  ]);
});

const hostileTexts = [
  '',
  ' ',
  "'; drop table tasks; --",
  '"quoted" \\ back\\slash %s %00 ${x} {{y}}',
  'naïve Ünïcödé 漢字 \u{1F468}\u{200D}\u{1F469}',
  '\u202Eright to left',
  '\uFEFFmark',
  'line\r\nbreak\ttab \u001b[31mred\u0007',
  '\uFFFF\uFFFE',
  '__proto__',
  'null',
  'x'.repeat(100_000),
];

storeTest('hostile text is stored unchanged in every field', async (store) => {
  for (const [n, text] of hostileTexts.entries()) {
    const task = finishedTask(n, {
      owner: text,
      reason: text,
      nodeId: text,
      spec: { name: text, command: [text, 'a\0b', '\ud800'], env: { [text]: text } },
    });
    const attempt = newAttempt(n, 1, { reason: text, nodeId: text });
    const audit = newAudit(n, { actor: text, subject: text, details: text });
    await store.commit([
      insert(task),
      { kind: 'attempt.put', attempt },
      { kind: 'audit.append', audit },
      put('nodes', text, { [text]: [text, 'a\0b', '\udfff'] }),
    ]);
    assert.deepEqual(await store.task(task.id), task);
    assert.deepEqual(await store.attempts(task.id), [attempt]);
    assert.deepEqual((await store.audit({ offset: 0, limit: 1 })).items, [audit]);
    assert.deepEqual(await store.document('nodes', text), { [text]: [text, 'a\0b', '\udfff'] });
    const filter = { owner: text, nodeId: text, name: text };
    assert.deepEqual((await store.tasks(filter, { offset: 0, limit: 9 })).items, [task]);
  }
});

storeTest('NUL and lone surrogates become U+FFFD in human-readable text', async (store) => {
  const hostile = 'a\0b\ud800c\udc00';
  const clean = 'a\uFFFDb\uFFFDc\uFFFD';
  await store.commit([insert(newTask(1, { reason: hostile, owner: hostile }))]);
  const task = await store.task(taskId(1));
  assert.deepEqual([task?.reason, task?.owner], [clean, clean]);
});

storeTest('the id of an owner is stored, with or without an origin', async (store) => {
  const ownerId = 'user:anna/100';
  const owned = [newTask(1, { ownerId }), newTask(2, { ownerId, origin: { requestId: 'a' } })];
  await store.commit(owned.map((task) => insert(task)));
  for (const task of owned) assert.deepEqual(await store.task(task.id), task);
});

storeTest('request ids are stored, and select audit entries', async (store) => {
  const task = newTask(1, { origin: { requestId: 'a' } });
  const entries = [newAudit(1, { requestId: 'a' }), newAudit(2), newAudit(3, { requestId: 'b' })];
  await store.commit([
    insert(task),
    ...entries.map((audit) => ({ kind: 'audit.append', audit }) as const),
  ]);
  await store.commit([{ kind: 'task.update', task }]);
  assert.deepEqual(await store.task(task.id), task);
  assert.deepEqual(await store.audit({ offset: 0, limit: 10, requestId: 'a', isCounted: true }), {
    items: [entries[0]],
    total: 1,
  });
});

storeTest('a history of 100,000 tasks is listed, counted and pruned', async (store) => {
  const count = 100_000;
  for (let n = 0; n < count; n += 1000) {
    const batch = Array.from({ length: 1000 }, (_, i) =>
      finishedTask(n + i, { owner: (n + i) % 100 === 0 ? 'ada' : 'bob' }),
    );
    await store.commit(batch.map(insert));
  }
  assert.deepEqual(await store.taskCounts(), { completed: count });
  const page = await store.tasks(
    { owner: 'ada' },
    { offset: 500, limit: 2, order: 'oldest', isCounted: true },
  );
  assert.equal(page.total, 1000);
  assert.deepEqual(
    page.items.map(({ id }) => id),
    [taskId(50_000), taskId(50_100)],
  );
  const last = await store.tasks({}, { offset: count - 1, limit: 5, isCounted: true });
  assert.deepEqual([last.total, last.items[0]?.id], [count, taskId(0)]);
  assert.deepEqual(await store.activeTasks(), []);
  assert.ok((await store.prune({ finishedTasksMax: count - 10, auditMax: 0 })) === 10);
  assert.equal(await store.task(taskId(9)), undefined);
  assert.ok(await store.task(taskId(10)));
});
