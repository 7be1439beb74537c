/** Tests of the policy endpoints, and of enforcement on every route that starts work. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { after, afterEach, before, test } from 'node:test';
import { promisify } from 'node:util';
import { until } from '../../../tests/support/until.ts';
import { type TestCluster, testCluster } from '../../daemon/testing/cluster.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { NodePolicy } from '../../domain/nodes/policy.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { createMemoryStore } from '../../platform/store/testing/memory-store.ts';
import type { PolicyTestView, PolicyView } from './api.ts';
import { rule } from './testing.ts';

let cluster: TestCluster;
let client: TestClient;
let admin: string;
const workers: TestWorker[] = [];

before(async () => {
  cluster = await testCluster();
  client = new TestClient(cluster.apiServer);
  admin = await cluster.key('admin');
  // The long heartbeat interval keeps the scripted workers online without heartbeats.
  const policy: NodePolicy = {
    min_role: 'submitter',
    host_network: 'permitted',
    allow_unisolated: false,
    network_features: ['outbound', 'ports', 'projects'],
  };
  const overrides = {
    heartbeat_ms: 600_000,
    features: ['image', 'restart', 'container', 'project_network', 'image_health'],
    policy,
  };
  for (const joined of [cluster.joined, await cluster.join('second')])
    workers.push(new TestWorker(cluster, joined, overrides));
});
afterEach(async () => {
  for (const { name } of await ok<PolicyView[]>('GET', '/policies'))
    await ok('DELETE', `/policies/${name}`);
});
after(async () => {
  await client.close();
  await cluster.stop();
});

function call(method: string, path: string, json?: object, key = admin) {
  const isOwnPath = ['/spawn', '/list', '/mcp?access=write'].includes(path);
  const headers = { accept: 'application/json, text/event-stream' };
  return client.call(method, isOwnPath ? path : `/api/v1${path}`, {
    key,
    headers,
    ...(json && { json }),
  });
}

async function ok<Data = { id: string; policy_warnings?: string[] }>(
  method: string,
  path: string,
  json?: object,
  key = admin,
): Promise<Data> {
  const response = await call(method, path, json, key);
  assert.ok(response.status < 300, response.text);
  return response.json.data;
}

const apply = (source: string, name = 'p') => ok<PolicyView>('POST', '/policies', { name, source });
const spec = { command: ['true'], resources: { cpus: 0.01 } };

test('`policy test` reports the tasks that would have been rejected, moved or warned about', async () => {
  const on = (node: string, name: string) =>
    ok('POST', '/tasks', { ...spec, name, requirements: { node } });
  await on('first', 'bad');
  await on('first', 'pinned');
  await on('second', 'fine');
  await on('second', 'odd');
  await ok('POST', '/tasks', { ...spec, name: 'free' });
  const source =
    rule('admit', 'task.name != "bad"', 'a') +
    rule('admit', 'task.name != "odd"', 'b', 'warn') +
    rule('place', 'node.name == "second"', 'c');
  const { tasks, tasks_tested: tested } = await ok<PolicyTestView>('POST', '/policies/test', {
    source,
  });
  assert.equal(tested, 5);
  assert.deepEqual(
    tasks.map(({ name, effect, moved_to: to }) => [name, effect, to]),
    [
      ['free', 'moved', 'second'],
      ['odd', 'warned', null],
      ['pinned', 'rejected', null],
      ['bad', 'rejected', null],
    ],
  );
  assert.deepEqual(await ok('GET', '/policies'), []);
});

test('every route that starts work rejects what a policy forbids', async () => {
  const task = await ok('POST', '/tasks', spec);
  const array = await ok('POST', '/arrays', {
    spec: { ...spec, start_at: '2999-01-01T00:00:00Z' },
    array: { first: 1, last: 2 },
  });
  await ok('POST', `/arrays/${array.id}/cancel`, {});
  await until(
    'the array has ended',
    async () => (await ok<{ state: string }>('GET', `/arrays/${array.id}`)).state === 'cancelled',
  );
  const schedule = await ok('POST', '/schedules', { spec, cron: '@yearly' });
  await ok('POST', '/services', { name: 'old', spec });
  const tool = { name: 'run_command', arguments: { command: ['true'] } };
  const routes: readonly (readonly [string, object])[] = [
    ['/tasks', spec],
    ['/tasks/batch', { tasks: [spec] }],
    ['/tasks/plan', spec],
    [`/tasks/${task.id}/retry`, {}],
    ['/arrays', { spec, items: [{ text: 'a' }] }],
    ['/arrays', { spec, each_node: true }],
    ['/schedules', { spec, cron: '@daily' }],
    ['/services', { name: 'new', spec }],
    ['/services/old/update', { change: { command: ['false'] } }],
    ['/projects', { name: 'app', files: { 'compose.yaml': 'services: {web: {image: nginx}}' } }],
    ['/spawn', { image_ref: 'nginx', dry_run: true }],
    ['/mcp?access=write', { jsonrpc: '2.0', id: 1, method: 'tools/call', params: tool }],
    [`/arrays/${array.id}/retry`, {}],
    [`/schedules/${schedule.id}/run`, {}],
    ['/services/old/restart', {}],
    ['/services/old/scale', { replicas: 2 }],
  ];
  for (const kind of ['place', 'admit']) {
    await apply(rule(kind, 'false'));
    for (const [path, body] of routes) {
      const { text } = await call('POST', path, body);
      assert.match(text, /message of r \[rule r of policy p\]/, `${kind} ${path}: ${text}`);
    }
  }
  assert.equal(
    (await call('POST', '/tasks', { ...spec, queue_if_unsatisfiable: true })).status,
    403,
  );
  await ok('POST', '/services/old/stop', {});
});

test('work that no node may run can be queued, and starts when a price allows it', async () => {
  await apply(rule('place', 'has(node.price) && node.price < 1'));
  assert.equal((await call('POST', '/tasks', spec)).status, 422);
  const { id } = await ok('POST', '/tasks', { ...spec, queue_if_unsatisfiable: true });
  await ok('POST', '/nodes/second/price', { price: 0.5 });
  await cluster.queue.flush();
  assert.equal((await ok<{ node: string }>('GET', `/tasks/${id}`)).node, 'second');
  assert.equal((await ok<{ price: null }>('POST', '/nodes/second/price', {})).price, null);
});

test('warnings are returned to the submitter and counted', async () => {
  await apply(rule('admit', 'user.role != "submitter"', 'r', 'warn'));
  const key = await cluster.key('submitter');
  const { id, policy_warnings: warnings } = await ok('POST', '/tasks', spec, key);
  assert.deepEqual(warnings, ['message of r [rule r of policy p]']);
  assert.equal((await ok('POST', '/tasks', spec)).policy_warnings, undefined);
  const [counted] = (await ok<PolicyView>('GET', '/policies/p')).rules;
  assert.deepEqual([counted?.warnings, counted?.last_warned_task_id], [1, id]);
});

test('an invalid file leaves the applied policy in force, and all policies apply together', async () => {
  await apply(rule('admit', 'task.name != "a"'));
  await apply(rule('admit', 'task.name != "b"'), 'q');
  const invalid = await call('POST', '/policies', { name: 'p', source: rule('admit', 'task.cpu') });
  assert.deepEqual([invalid.status, /line 5/.test(invalid.text)], [400, true]);
  const many = Array.from({ length: 99 }, (_, at) => rule('admit', 'true', `r${at}`)).join('');
  assert.equal((await call('POST', '/policies', { name: 'many', source: many })).status, 429);
  for (const name of ['a', 'b'])
    assert.equal((await call('POST', '/tasks', { ...spec, name })).status, 403);
});

test('Hypercore’s List reports the policy of each node', async () => {
  const contexts = async () => {
    const { response }: { response: { states: { policy?: object }[] } } = JSON.parse(
      (await call('GET', '/list')).text,
    );
    return response.states.slice(0, 2).map(({ policy }) => policy);
  };
  assert.deepEqual(await contexts(), [undefined, undefined]);
  await apply(rule('place', 'node.name == "first"'));
  const about = { policy_id: 'p', tags: ['p/r'] };
  const levels = (...all: string[]) => all.map((level) => ({ ...about, enforcement_level: level }));
  assert.deepEqual(await contexts(), levels('ENFORCE', 'DENY'));
  await apply(rule('place', 'node.name == "first"', 'r', 'warn'));
  assert.deepEqual(await contexts(), levels('PERMISSIVE', 'PERMISSIVE'));
});

test('a stored policy that cannot be compiled rejects all work until it is removed', async (t) => {
  const store = createMemoryStore();
  await store.open();
  const body = {
    name: 'p',
    source: rule('admit', 'task.future'),
    appliedBy: 'local',
    appliedAt: 0,
  };
  await store.commit([{ kind: 'document.put', collection: 'policies', id: 'p', body }]);
  const restarted = await testCluster({ store });
  const http = new TestClient(restarted.apiServer);
  t.after(() => http.close().then(() => restarted.stop()));
  const key = await restarted.key('admin');
  const submit = () => http.call('POST', '/api/v1/tasks', { key, json: { command: ['true'] } });
  assert.match((await submit()).text, /cannot load the policy.*unknown field task.future/);
  await http.call('DELETE', '/api/v1/policies/p', { key });
  assert.equal((await submit()).status, 201);
});

test('a rule about a user does not cover a key with that name', async () => {
  await apply(rule('admit', 'user.name != "ann"'));
  const check = (owner: string) => () => cluster.queue.placement.checkPolicies(spec, owner);
  assert.throws(check('user:ann'));
  assert.doesNotThrow(check('key:ann'));
});

test('a controller loads the CEL library only when a policy is applied', async () => {
  const script = `
    const { testCluster } = await import('../../daemon/testing/cluster.ts');
    const cluster = await testCluster();
    const isLoaded = () => Object.keys(require.cache).some((path) => path.includes('@bufbuild'));
    const before = isLoaded();
    await import('./model/compile.ts');
    console.log(before, isLoaded());
    await cluster.stop();`;
  const options = { cwd: import.meta.dirname, env: { ...process.env, NO_COLOR: '1' } };
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', script], options);
  assert.equal(stdout, 'false true\n');
});

test('an extended timeout obeys the place rules, whether the task is placed or waiting', async () => {
  const short = rule('place', 'node.name != "first" || task.timeout_ms <= 60000');
  await apply(short);
  const pinned = {
    ...spec,
    timeout_ms: 60_000,
    requirements: { node: 'first' },
    queue_if_unsatisfiable: true,
  };
  const stateOf = async (id: string) => (await ok<{ state: string }>('GET', `/tasks/${id}`)).state;
  const extend = (id: string) => call('POST', `/tasks/${id}/timeout`, { timeout_ms: 600_000 });
  const placed = await ok('POST', '/tasks', pinned);
  await until('the task is placed', async () => (await stateOf(placed.id)) !== 'queued');
  assert.match((await extend(placed.id)).text, /may not run that long.*of policy p/);

  await apply(rule('place', 'task.timeout_ms == 600000'));
  const released = await ok('POST', '/tasks', pinned);
  assert.equal((await extend(released.id)).status, 200);
  await until('the new timeout decides', async () => (await stateOf(released.id)) !== 'queued');
});

test('the retry of a job array validates its new resources', async () => {
  const limited = {
    ...spec,
    limits: { cpus: 0.5 },
    requirements: { node: 'none' },
    queue_if_unsatisfiable: true,
  };
  const { id } = await ok('POST', '/arrays', { spec: limited, array: { first: 1, last: 1 } });
  await ok('POST', `/arrays/${id}/cancel`, {});
  await ok('GET', `/arrays/${id}/wait`);
  assert.match(
    (await call('POST', `/arrays/${id}/retry`, { resources: { cpus: 1 } })).text,
    /limit is below/,
  );
});
