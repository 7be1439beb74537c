/** Tests of submitting, finding, cancelling, retrying and listing tasks through the HTTP API. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { outputTail, TestWorker } from '../../../daemon/testing/worker.ts';
import { admitted } from '../../../domain/testing.ts';
import type { StatusView } from '../../../observability/status/api.ts';
import type { NodeView } from '../../nodes/api/nodes.ts';
import type { ExplanationView, PlanView, TaskView } from '../api/tasks.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const worker = new TestWorker(cluster, await cluster.join('nas'));
/** The worker on the controller's node. It has no drivers, so it runs nothing. */
const idle = new TestWorker(cluster, cluster.joined, { drivers: [] });
after(() => idle.http.close());

const get = (path: string) => client.call('GET', `/api/v1${path}`, { key });
const post = (path: string, json: unknown = {}) =>
  client.call('POST', `/api/v1${path}`, { key, json });

async function submit(spec: object = {}): Promise<TaskView> {
  const response = await post('/tasks', { command: ['echo', 'hi'], ...spec });
  assert.equal(response.status, 201, response.text);
  return response.json.data;
}

/** Spec fields that keep a task queued, because no node matches. */
const parked = { queue_if_unsatisfiable: true, requirements: { node: 'nowhere' } };

test('a task runs on a node, and its result and attempts can be read', async () => {
  const task = await submit({ name: 'greet', priority: 'high' });
  assert.deepEqual(
    [task.name, task.priority, task.driver, task.exit_code, task.command],
    ['greet', 'high', 'exec', null, ['echo', 'hi']],
  );
  const waiting = get(`/tasks/${task.id}/wait?timeout_ms=20000`);
  worker.end(await worker.run(), {
    isolation_level: 2,
    stdout: outputTail('hi\n'),
    usage: { cpu_ms: 1.5 },
  });
  const done: TaskView = (await waiting).json.data;
  assert.deepEqual(
    [done.state, done.exit_code, done.node, done.attempt, done.stdout_bytes, done.isolation_level],
    ['completed', 0, 'nas', 1, 3, 2],
  );
  assert.deepEqual(done.usage, { cpu_ms: 1.5 });
  assert.deepEqual(done.spec?.command, ['echo', 'hi']);
  assert.deepEqual(
    done.attempts?.map(({ attempt, state, node, exit_code }) => [attempt, state, node, exit_code]),
    [[1, 'completed', 'nas', 0]],
  );
});

test('a retry with `elsewhere` excludes the node of a finished task, and requires a result', async () => {
  const { id } = await submit({ queue_if_unsatisfiable: true });
  const assignment = await worker.run();
  assert.equal((await post(`/tasks/${id}/retry`, { elsewhere: true })).status, 409);
  worker.end(assignment, {});
  await get(`/tasks/${id}/wait`);
  const { text } = await post(`/tasks/${id}/retry`, { elsewhere: true });
  // The only other node has no driver.
  assert.match(text, /UNSATISFIABLE/);
});

test('a wait that times out returns the current state of the task', async () => {
  const { id } = await submit(parked);
  const response = await get(`/tasks/${id}/wait?timeout_ms=30`);
  assert.equal(response.status, 200);
  assert.equal((response.json.data as TaskView).state, 'queued');
});

test('a wait ends when its client disconnects', async () => {
  const { id } = await submit(parked);
  const disconnect = new AbortController();
  const waiting = client.open('GET', `/api/v1/tasks/${id}/wait`, {
    key,
    signal: disconnect.signal,
  });
  await get('/status');
  disconnect.abort();
  await assert.rejects(waiting);
  await get('/status');
});

test('a task can be found by a unique prefix of its ID', async () => {
  const { id } = await submit(parked);
  assert.equal(((await get(`/tasks/${id.slice(0, 16)}`)).json.data as TaskView).id, id);
  assert.equal(((await get(`/tasks/${id.toUpperCase()}`)).json.data as TaskView).id, id);
  assert.equal(((await get(`/tasks/${id.slice(0, 6)}`)).json.data as TaskView).id, id);
  const [task] = await cluster.store.tasksOf([id]);
  assert.ok(task);
  const alike = { ...task, id: id.slice(0, 6) + 'z'.repeat(14) };
  await cluster.store.commit([{ kind: 'task.insert', task: alike }]);
  const ambiguous = await get(`/tasks/${id.slice(0, 6)}`);
  assert.equal(ambiguous.status, 409);
  assert.match(ambiguous.text, /ambiguous task id prefix/);
  assert.equal((await get(`/tasks/${id.slice(0, 5)}`)).status, 404);
});

test('a name resolves to the newest applicable task, preferring those of the caller', async () => {
  const idOf = async (path: string, apiKey = key): Promise<string | number> => {
    const { json, status } = await client.call('GET', `/api/v1/tasks/${path}`, { key: apiKey });
    return status === 200 ? (json.data as TaskView).id : status;
  };
  const otherKey = await cluster.key('submitter');
  const response = await client.call('POST', '/api/v1/tasks', {
    key: otherKey,
    json: { command: ['true'], name: 'train', ...parked },
  });
  const theirs: TaskView = response.json.data;
  assert.equal(await idOf('train'), theirs.id);
  const first = await submit({ name: 'train', ...parked });
  assert.equal(await idOf('train'), first.id);
  assert.equal(await idOf('@last'), first.id);
  assert.equal(await idOf('train', otherKey), theirs.id);
  const second = await submit({ name: 'train', ...parked });
  assert.equal(await idOf('train'), second.id);
  await post('/tasks/train/cancel');
  assert.equal(await idOf('train'), first.id);
  await post('/tasks/train/cancel');
  assert.equal(await idOf('train'), second.id, 'reads prefer the caller’s own tasks');
  const cancelled = (await post('/tasks/train/cancel')).json.data as TaskView;
  assert.equal(cancelled.id, theirs.id, 'an admin can cancel tasks of other users');
  assert.equal(await idOf('train'), second.id, 'if all have ended, the newest is used');
  const third = await submit({ name: 'train', ...parked });
  assert.equal(
    await idOf('train', otherKey),
    theirs.id,
    'another user’s active task is not preferred',
  );
  const again = await client.call('POST', '/api/v1/tasks/train/cancel', {
    key: otherKey,
    json: {},
  });
  assert.match(again.text, /already cancelled/);
  const deleted = await client.call('DELETE', '/api/v1/tasks/train', { key });
  assert.equal((deleted.json.data as TaskView).id, second.id, 'delete skips active tasks');
  assert.equal(await idOf('train'), third.id);
  assert.equal(await idOf('nobody'), 404);
});

test('why lists the failed scheduling rules for each node', async () => {
  const { id } = await submit({ ...parked, queue_if_unsatisfiable: true });
  const explanation: ExplanationView = (await get(`/tasks/${id}/why`)).json.data;
  assert.deepEqual([explanation.task_id, explanation.state], [id, 'queued']);
  const nas = explanation.nodes.find(({ node }) => node === 'nas');
  assert.equal(nas?.fits, false);
  assert.ok(nas?.rules.some(({ rule, pass }) => rule === 'node' && !pass));
});

test('a misspelt dependency condition gets an error that lists the valid ones', async () => {
  await submit({ ...parked, name: 'before', queue_if_unsatisfiable: true });
  const submitAfter = (text: string) =>
    post('/tasks', { command: ['true'], after: { [text]: 'ok' }, queue_if_unsatisfiable: true });
  const { status, text } = await submitAfter('before:maybe');
  assert.equal(status, 404);
  assert.match(text, /if you meant before: the condition must be ok, any or failed, not maybe/);
  assert.equal((await submitAfter('before')).status, 201);
});

test('a plan reports where a task would run, without submitting it', async () => {
  const plan = async (node: string, extra: object = {}) =>
    await post('/tasks/plan', {
      command: ['true'],
      name: 'planned',
      requirements: { node },
      ...extra,
    });
  const here: PlanView = (await plan('platform:linux')).json.data;
  assert.equal(here.nodes.find(({ node }) => node === here.node)?.fits, true);
  assert.equal((await plan('os:plan9')).status, 422);
  assert.equal((await plan('vram>much')).status, 400);
  const waits: PlanView = (await plan('os:plan9', { queue_if_unsatisfiable: true })).json.data;
  assert.equal(waits.node, null);
  assert.deepEqual((await get('/tasks?name=planned')).json.data, []);
  const found = async (where: string) => {
    const nodes: readonly NodeView[] = (await get(`/nodes?where=${where}`)).json.data;
    return nodes.map(({ name }) => name);
  };
  assert.deepEqual(await found('os:plan9'), []);
  assert.ok((await found('platform:linux')).includes(here.node ?? ''));
});

test('a task that can never run is rejected at submission', async () => {
  const response = await post('/tasks', { command: ['x'], resources: { cpus: 1000 } });
  assert.equal(response.status, 422);
  assert.equal(response.json['error_code'], 'UNSATISFIABLE');
  assert.match(response.text, /nas: size/);
});

test('cancelling a queued task records the actor and is audited', async () => {
  const { id } = await submit(parked);
  const response = await client.call('POST', `/api/v1/tasks/${id}/cancel`, { key });
  assert.equal(response.status, 200, response.text);
  const task: TaskView = response.json.data;
  assert.equal(task.state, 'cancelled');
  assert.match(task.reason ?? '', /cancelled by key:admin-/);
  assert.equal((await post(`/tasks/${id}/cancel`)).status, 409);
  const { json } = await get('/audit?page_size=2');
  const lines = json.data as { action: string; subject: string; result: string }[];
  assert.deepEqual(
    lines.map(({ action, subject, result }) => [action, subject, result]),
    [
      ['task.cancel', id, 'failed'],
      ['task.cancel', id, 'ok'],
    ],
  );
});

test('a cancelled task on an unreachable node reports that it is waiting to be stopped', async () => {
  const { id } = await submit();
  const running = await worker.run();
  worker.disconnect();
  const response = await post(`/tasks/${id}/cancel`);
  const pattern = /being stopped \(cancelled by key:admin-.*\), but nas is unreachable: ./;
  assert.match((response.json.data as TaskView).reason ?? '', pattern);
  assert.match(((await get(`/tasks/${id}/why`)).json.data as ExplanationView).summary, pattern);
  worker.connect([{ ...running, state: 'running' }]);
  await worker.next('task_cancel');
  worker.end(running, { exit_code: null, signal: 'SIGTERM' }, 'cancelled');
  const { reason } = (await get(`/tasks/${id}/wait`)).json.data as TaskView;
  assert.match(reason ?? '', /^cancelled by/);
});

test('one request restarts a task, even if its program exits with 0 on the signal', async () => {
  const { id } = await submit();
  let running = await worker.run();
  for (const attempt of [2, 3]) {
    await until(
      'the task runs',
      async () => ((await get(`/tasks/${id}`)).json.data as TaskView).state === 'running',
    );
    assert.equal((await post(`/tasks/${id}/restart`)).status, 200);
    await worker.next('task_preempt');
    worker.end(running, { exit_code: 0 }, 'completed');
    running = await worker.run();
    assert.deepEqual(running, { task_id: id, attempt });
  }
  worker.end(running, { exit_code: 0 }, 'completed');
  await get(`/tasks/${id}/wait`);
  assert.match((await post(`/tasks/${id}/restart`)).text, /muster retry/);
});

test('cancel passes the requested signal to the node', async () => {
  const { id } = await submit();
  const running = await worker.run();
  const cancelling = post(`/tasks/${id}/cancel`, { signal: 'SIGINT' });
  const { data } = await worker.next('task_cancel');
  assert.deepEqual([data.task_id, data.signal], [id, 'SIGINT']);
  worker.end(running, { exit_code: null, signal: 'SIGINT' }, 'cancelled');
  assert.equal((await cancelling).status, 200);
  assert.equal(((await get(`/tasks/${id}/wait`)).json.data as TaskView).state, 'cancelled');
});

test('retry creates a task with the same spec and owner, regardless of the caller', async () => {
  const first = await submit({ ...parked, name: 'again' });
  const admin = await cluster.key('admin');
  const response = await client.call('POST', `/api/v1/tasks/${first.id}/retry`, { key: admin });
  assert.equal(response.status, 201);
  const second: TaskView = response.json.data;
  assert.notEqual(second.id, first.id);
  assert.equal(second.name, 'again');
  assert.equal(second.owner, first.owner);
  const streamed = await submit({ ...parked, stdin: 'stream' });
  assert.equal((await post(`/tasks/${streamed.id}/retry`)).status, 409);
});

test('a retry that is repeated with its idempotency key creates one task', async () => {
  const { id } = await submit(parked);
  const retry = (idempotencyKey: string) =>
    client.call('POST', `/api/v1/tasks/${id}/retry`, {
      key,
      headers: { 'idempotency-key': idempotencyKey },
    });
  const first: TaskView = (await retry('retry-1')).json.data;
  assert.notEqual(first.id, id);
  assert.equal(((await retry('retry-1')).json.data as TaskView).id, first.id);
  assert.notEqual(((await retry('retry-2')).json.data as TaskView).id, first.id);
});

test('a batch returns the task IDs in order', async () => {
  const tasks = Array.from({ length: 30 }, (_, i) => ({
    command: ['n', `${i}`],
    name: `batch-${i}`,
    ...parked,
  }));
  const response = await post('/tasks/batch', { tasks });
  assert.equal(response.status, 201);
  const { ids } = response.json.data as { ids: string[] };
  assert.equal(ids.length, 30);
  const one: TaskView = (await get(`/tasks/${ids[17]}`)).json.data;
  assert.equal(one.name, 'batch-17');
});

test('task lists can be filtered, sorted and paginated', async () => {
  const since = new Date().toISOString();
  const names = ['list-a', 'list-b', 'list-c', 'list-d', 'list-e'];
  const ids: string[] = [];
  for (const name of names) ids.push((await submit({ ...parked, name })).id);
  const listed = async (query: string) => {
    const { json } = await get(`/tasks?since=${since}&state=queued,running&${query}`);
    return {
      names: (json.data as TaskView[]).map(({ name }) => name),
      pagination: json['pagination'],
    };
  };
  assert.deepEqual((await listed('sort=oldest')).names, names);
  const page = await listed('page=2&page_size=2');
  assert.deepEqual(page.names, ['list-c', 'list-b']);
  assert.deepEqual(page.pagination, {
    page: 2,
    page_size: 2,
    total_items: 5,
    total_pages: 3,
    has_next: true,
    has_previous: true,
  });
  assert.deepEqual((await listed(`after=${ids[2]}`)).names, ['list-b', 'list-a']);
  for (const [size, hasNext] of [
    [1, true],
    [2, false],
  ] as const) {
    const { names: next, pagination } = await listed(`after=${ids[2]}&page_size=${size}`);
    assert.equal(next.length, size);
    assert.deepEqual(pagination, {
      page: 1,
      page_size: size,
      has_next: hasNext,
      has_previous: false,
    });
  }
  assert.deepEqual((await listed('name=list-d')).names, ['list-d']);
  assert.deepEqual((await listed('owner=key:nobody')).names, []);
  assert.deepEqual((await listed('page=99')).names, []);
  const onNas = await get('/tasks?node=nas&state=completed');
  assert.ok((onNas.json.data as TaskView[]).every(({ node }) => node === 'nas'));
  assert.ok((onNas.json.data as TaskView[]).length > 0);
});

test('the status counts nodes, tasks and resources', async () => {
  const status: StatusView = (await get('/status')).json.data;
  assert.equal(status.cluster.name, 'home');
  assert.equal(status.node.name, 'first');
  assert.deepEqual([status.nodes.total, status.nodes.online], [2, 2]);
  assert.equal(status.resources.cpus_total, 8);
  assert.ok(status.tasks.completed >= 1 && status.tasks.queued >= 1);
  assert.deepEqual(status.store, { healthy: true, message: null });
});

test('a drained node reports that it is draining and gets no new tasks', async () => {
  const drained = await post('/nodes/nas/drain', { enabled: true });
  assert.deepEqual(
    [(drained.json.data as { draining: boolean }).draining, drained.status],
    [true, 200],
  );
  const { id } = await submit();
  const why: ExplanationView = (await get(`/tasks/${id}/why`)).json.data;
  const nas = why.nodes.find(({ node }) => node === 'nas');
  assert.ok(nas?.rules.some(({ rule, pass }) => rule === 'drain' && !pass));
  await post('/nodes/nas/drain', { enabled: false });
  worker.end(await worker.run());
  assert.equal(((await get(`/tasks/${id}/wait`)).json.data as TaskView).state, 'completed');
});

test('nodes are listed by name and filtered', async () => {
  const names = async (query: string) =>
    ((await get(`/nodes?${query}`)).json.data as { name: string }[]).map(({ name }) => name);
  assert.deepEqual(await names(''), ['first', 'nas']);
  assert.deepEqual(await names('state=online'), ['first', 'nas']);
  assert.deepEqual(await names('role=controller'), ['first']);
  assert.deepEqual(await names('page=2&page_size=1'), ['nas']);
  assert.equal((await get('/nodes/none')).status, 404);
});

test('a submission that is repeated with its idempotency key returns the original task', async () => {
  const once = (name: string, json: object, path = '/tasks') =>
    client.call('POST', `/api/v1${path}`, { key, json, headers: { 'idempotency-key': name } });
  const spec = { command: ['true'], env: { B: '2', A: '1' }, ...parked };
  // Two concurrent requests, then a third with its fields in a different order.
  const responses = await Promise.all([once('one', spec), once('one', spec)]);
  responses.push(await once('one', { ...parked, env: { A: '1', B: '2' }, command: ['true'] }));
  assert.deepEqual(
    responses.map(({ status }) => status),
    [201, 201, 201],
  );
  assert.equal(new Set(responses.map(({ json }) => (json.data as TaskView).id)).size, 1);

  const other = await once('one', { ...spec, command: ['false'] });
  assert.deepEqual([other.status, other.json['error_code']], [409, 'CONFLICT']);
  const tasks = [spec, { ...spec, command: ['false'] }];
  assert.equal((await once('one', { tasks }, '/tasks/batch')).status, 409);

  const first = await once('many', { tasks }, '/tasks/batch');
  const again = await once('many', { tasks }, '/tasks/batch');
  assert.equal((first.json.data as { ids: string[] }).ids.length, 2);
  assert.deepEqual(again.json.data, first.json.data);
  assert.equal((await once('many', { tasks: [spec] }, '/tasks/batch')).status, 409);
});

test('idempotency keys are scoped to the caller', async () => {
  const spec = { command: ['true'], ...parked };
  const headers = { 'idempotency-key': 'mine' };
  const theirKey = await cluster.key('admin');
  const ours = await client.call('POST', '/api/v1/tasks', { key, json: spec, headers });
  const theirs = await client.call('POST', '/api/v1/tasks', { key: theirKey, json: spec, headers });
  assert.notEqual((ours.json.data as TaskView).id, (theirs.json.data as TaskView).id);
});

test('the length and characters of an idempotency key are validated', async () => {
  const json = { command: ['true'], ...parked };
  const status = async (name: string) => {
    const headers = { 'idempotency-key': name };
    return (await client.call('POST', '/api/v1/tasks', { key, json, headers })).status;
  };
  assert.equal(await status('x'.repeat(255)), 201);
  assert.equal(await status('x'.repeat(256)), 400);
  assert.equal(await status('a b'), 400);
});

test('only the owner and admins see environment variable values', async () => {
  const { id } = await submit({ ...parked, env: { TOKEN: 's3cret' } });
  const see = async (apiKey: string) => {
    const response = await client.call('GET', `/api/v1/tasks/${id}`, { key: apiKey });
    return (response.json.data as TaskView).spec?.env;
  };
  assert.equal(await see(await cluster.key('viewer')), undefined);
  for (const one of [key, await cluster.key('admin')]) {
    assert.deepEqual(await see(one), { TOKEN: 's3cret' });
  }
});

test('a key without an account does not own the tasks of a user named null', async () => {
  const [task] = await cluster.queue.submit('user:null', [
    admitted({ command: ['true'], ...parked }),
  ]);
  const guest = await cluster.key('submitter');
  const path = `/api/v1/tasks/${task?.id}/cancel`;
  assert.equal((await client.call('POST', path, { key: guest })).status, 403);
});
