/** Tests what users share without a grant. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { withShareChange } from '../../core/nodes/lending/model/share-changes.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, outputTail, TestWorker } from '../../daemon/testing/worker.ts';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import { Authoriser } from './controller.ts';

const { cluster, client } = await startCluster();
const anna = await cluster.login('anna', 'admin');
const ben = await cluster.login('ben', 'submitter');
const program = await cluster.key('submitter');
const get = (key: string, path: string) => client.call('GET', `/api/v1/${path}`, { key });
const post = (key: string, path: string, json: object) =>
  client.call('POST', `/api/v1/${path}`, { key, json });

const directories = {
  shareable: async (path: string) => path,
  inspect: async (real: string) => ({
    real,
    exists: true,
    is_node_data: false,
    is_home: real === '/tank',
    needs_bindfs: false,
  }),
};

async function newWorker(name: string, isLent: boolean, paths: readonly string[]) {
  let rules = unrestrictedLending;
  for (const path of paths)
    rules = await withShareChange(rules, { share: { path, write: true } }, directories);
  const lending = {
    is_open: true,
    reasons: [],
    next_change_at: null,
    cpus: 4,
    memory_bytes: 2 ** 32,
    rules,
  };
  const created = new TestWorker(cluster, await cluster.join(name, isLent), {
    ...forServices,
    lending,
    heartbeat_ms: 600_000,
  });
  after(() => created.http.close());
  await until('the node has registered', () => cluster.nodeDirectory.find(name).lending);
  return created;
}
const worker = await newWorker('nas', false, [
  '/srv/models',
  '/srv/apps',
  '/tank',
  '/nfs/home/anna',
]);
await newWorker('pc', true, ['/srv']);
const plain = { command: ['true'], env: { TOKEN: 'hunter2' }, queue_if_unsatisfiable: true };

test("a colleague reads a task's output, but not its variables, and cannot manage it", async () => {
  const { id }: { id: string } = (await post(anna, 'tasks', plain)).json.data;
  worker.end(await worker.run(), { stdout: outputTail('result') });
  await get(anna, `tasks/${id}/wait`);
  assert.match((await get(ben, `tasks/${id}/logs`)).text, /result/);
  for (const path of ['tasks', `tasks/${id}`, `tasks/${id}/result`])
    assert.doesNotMatch((await get(ben, path)).text, /hunter2/);
  assert.equal((await post(ben, `tasks/${id}/retry`, {})).status, 403);
  for (const other of [program, await cluster.login('vera', 'viewer')])
    assert.equal((await get(other, `tasks/${id}/logs`)).status, 403);
});

test('services, and tasks with --private, a secret or storage, stay private', async () => {
  await post(anna, 'secrets', { name: 'S', value: 'x' });
  const ofKey = await post(program, 'tasks', { ...plain, outputs: ['out'] });
  const { id: ofKeyId }: { id: string } = ofKey.json.data;
  for (const more of [
    { private: true, name: 'first', outputs: ['out'] },
    { task_inputs: [{ task: 'first', source: 'out', path: 'in' }] },
    { task_inputs: [{ task: ofKeyId, source: 'out', path: 'in' }] },
    { secrets: { S: 'S' } },
    { volumes: { data: '/data' } },
    { mounts: [{ source: '/tank', target: '/x' }] },
    { isolation: 'none' },
  ]) {
    const created = await post(anna, 'tasks', { ...plain, ...more });
    assert.equal(created.status, 201, created.text);
    const { id }: { id: string } = created.json.data;
    assert.equal((await get(ben, `tasks/${id}/logs`)).status, 403, JSON.stringify(more));
  }
  await post(anna, 'services', { name: 'web', replicas: 0, spec: plain });
  assert.match((await get(ben, 'services/web')).text, /"is_summary":true/);
});

const mount = async (key: string, source: string, writable = false) =>
  (await post(key, 'tasks', { ...plain, mounts: [{ source, target: '/x', writable }] })).status;

test("a colleague mounts an admin's share read-only, unless it contains a home", async () => {
  assert.equal(await mount(ben, '/srv/models/llama'), 201);
  assert.equal(await mount(ben, '/srv/models', true), 403);
  assert.equal(await mount(program, '/srv/models'), 403);
  for (const source of ['/tank/a', '/nfs/home/anna/data', '/srv/games', '/srv/later'])
    assert.equal(await mount(ben, source), 403, source);
});

test("a share that contains an admin's project is not open, and only admins write to it", async () => {
  const hosts = {
    [cluster.nodeDirectory.find('nas').id]: {
      directory: '/srv/apps/shop',
      paths: {},
      unlocked: [],
      links: {},
    },
  };
  const owned = { owner: 'user:anna', ownerId: 'anna', createdAt: 0, deployedAt: 0, nodeId: null };
  const project = {
    ...owned,
    name: 'shop',
    secrets: [],
    volumes: [],
    copies: [],
    source: '',
    hosts,
  };
  const writer = await cluster.login('writer');
  await client.call('POST', '/api/v1/grants', {
    key: anna,
    json: { kind: 'share', name: '/srv/apps', grantee: 'user:writer', access: 'write' },
  });
  const statuses = () =>
    Promise.all([
      mount(ben, '/srv/apps/x'),
      mount(writer, '/srv/apps/x', true),
      mount(anna, '/srv/apps', true),
    ]);
  assert.deepEqual(await statuses(), [201, 201, 201]);
  await cluster.services.saveProject('shop', project, {}, commitWith());
  assert.deepEqual(await statuses(), [403, 403, 201]);
  // A project that is deployed from another machine has paths, but no directory.
  const host = { paths: { '/srv/apps/shop/db': 'write' }, unlocked: [], links: {} } as const;
  const remote = { ...project, hosts: { [cluster.nodeDirectory.find('nas').id]: host } };
  await cluster.services.saveProject('shop', remote, {}, commitWith());
  assert.equal(await mount(ben, '/srv/apps/x'), 403);
});

test('a colleague reads a task only with users.sharing on', () => {
  const caller = { principal: { id: 'ben', actor: 'user:ben', role: 'submitter' } } as const;
  const task = { owner: 'user:anna', ownerId: 'anna', createdAt: 0, spec: plain };
  const { identities, grants } = cluster.modules.accounts;
  for (const sharing of ['on', 'shares', 'off'] as const)
    assert.equal(
      new Authoriser(identities, grants, sharing).mayRead(caller, task),
      sharing === 'on',
    );
});

test('a grant opens one task or job array for reading, until it is revoked', async () => {
  const spec = { ...plain, private: true, resources: { cpus: 500 } };
  const submit = async (path: string, json: object) => {
    const { id }: { id: string } = (await post(ben, path, json)).json.data;
    return id;
  };
  const task = await submit('tasks', { ...spec, name: 'fit' });
  const other = await submit('tasks', spec);
  const array = await submit('arrays', { spec, items: [{ text: 'a' }] });
  const item = await until('the item exists', async () => {
    const { text } = await get(ben, `arrays/${array}/elements`);
    return /"task":\{"id":"(\w+)"/.exec(text)?.[1];
  });
  const cleo = await cluster.login('cleo', 'submitter');
  const readable = () =>
    Promise.all(
      [`tasks/${task}`, `tasks/${other}`, `arrays/${array}`, `tasks/${item}`].map(async (path) => {
        const { text } = await get(cleo, path);
        assert.doesNotMatch(text, /hunter2/);
        return !text.includes('"is_summary":true');
      }),
    );
  const grant = (name: string) => ({ kind: 'task', name, grantee: 'user:cleo' });
  assert.deepEqual(await readable(), [false, false, false, false]);
  assert.equal((await post(cleo, 'grants', grant(task))).status, 403);
  assert.equal((await post(ben, 'grants', { ...grant(task), access: 'write' })).status, 400);
  for (const name of ['fit', array]) await post(ben, 'grants', grant(name));
  assert.deepEqual(await readable(), [true, false, true, true]);
  assert.equal((await post(cleo, `tasks/${task}/cancel`, {})).status, 403);
  const listed: readonly unknown[] = (await get(cleo, 'grants?kind=task')).json.data;
  assert.equal(listed.length, 2);

  await post(ben, 'grants/revoke', grant(array));
  assert.deepEqual(await readable(), [true, false, false, false]);
  await post(ben, `tasks/${task}/cancel`, {});
  await client.call('DELETE', `/api/v1/tasks/${task}`, { key: ben });
  assert.deepEqual((await get(cleo, 'grants?kind=task')).json.data, []);
});
