/** Tests that personal keys and mapped nodes act as their user, and that nothing else does. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { runCli } from '../../../cli/testing.ts';
import { rule } from '../../../core/policy/testing.ts';
import { testForwardingServer, testGroup } from '../../../daemon/testing/cluster.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';

const { cluster, client } = await startCluster();
const cleanups: (() => Promise<unknown>)[] = [];
after(() => Promise.all(cleanups.map((cleanup) => cleanup())));

/** Returns a function that sends a request, asserts its status and returns its data. */
function callerOf(target: TestClient, key?: string) {
  return async (status: number, route: string, json?: object) => {
    const [method = '', path] = route.split(' ');
    const response = await target.call(method, `/api/v1/${path}`, { json, ...(key && { key }) });
    assert.equal(response.status, status, `${route}: ${response.text}`);
    return response.json.data;
  };
}
type Caller = ReturnType<typeof callerOf>;

function socketCaller(path: string): Caller {
  const target = new TestClient(path);
  cleanups.push(() => target.close());
  return callerOf(target);
}

const admin = callerOf(client, await cluster.key('admin'));
const controller = socketCaller(join(cluster.home, 'muster.sock'));
const password = 'a long password';
const newUser = (name: string, role = 'submitter') =>
  admin(201, 'POST users', { name, role, password });
const map = (status: number, node: string, user: string | null) =>
  admin(status, `POST nodes/${node}/local-user`, { local_user: user });
const task = { command: ['true'], queue_if_unsatisfiable: true };

async function newKey(name: string, user?: string, role = 'submitter'): Promise<Caller> {
  const { key }: { key: string } = await admin(201, 'POST keys', { name, role, user });
  return callerOf(client, key);
}

async function newNode(name: string, localRole: 'submitter' | 'admin' = 'submitter') {
  const joined = await cluster.join(name, localRole);
  const { apiServer, socketPath } = await testForwardingServer(cluster, joined);
  const root = socketCaller(socketPath);
  const group = socketCaller(testGroup(cluster.home, joined.nodeId.slice(0, 4)).path);
  cleanups.push(() => apiServer.stop());
  return { root, group };
}

async function identityOf(caller: Caller): Promise<string> {
  const { actor, role }: { actor: string; role: string } = await caller(200, 'GET session');
  return `${actor} ${role}`;
}

test('personal keys and mapped nodes own the same work, which outlives them', async () => {
  await newUser('anna');
  const { root: rig } = await newNode('rig');
  await rig(200, 'POST secrets', { name: 'EARLIER', value: 'x' });
  const [laptop, desktop] = [await newKey('laptop', 'anna'), await newKey('desktop', 'anna')];
  await laptop(403, 'POST secrets', { name: 'EARLIER', value: 'y' });
  const mapped = await runCli(['nodes', 'local-user', 'rig', 'anna'], { home: cluster.home });
  assert.equal(mapped.code, 0, mapped.stderr);
  const shown: { local_user: string } = await admin(200, 'GET nodes/rig');
  assert.equal(shown.local_user, 'anna');
  const { id, owner }: { id: string; owner: string } = await laptop(201, 'POST tasks', task);
  assert.equal(owner, 'user:anna');
  await laptop(200, 'POST secrets', { name: 'TOKEN', value: 'x' });
  await admin(200, 'DELETE keys/laptop');
  const last: { id: string } = await rig(200, 'POST tasks/@last/cancel', {});
  assert.equal(last.id, id);
  for (const caller of [desktop, rig])
    await caller(201, 'POST tasks', { ...task, secrets: { TOKEN: 'TOKEN', EARLIER: 'EARLIER' } });
  assert.match(
    JSON.stringify(await admin(200, 'GET audit')),
    /"key:laptop","action":"secret\.set"/,
  );
  await map(200, 'rig', null);
  await rig(403, 'POST tasks', { ...task, secrets: { TOKEN: 'TOKEN' } });
  await desktop(403, 'POST secrets', { name: 'EARLIER', value: 'y' });
});

test('a personal key uses remote memory as its user, like the tasks that it submits', async () => {
  await newUser('mia');
  const request = { name: 'of-mia', role: 'submitter', user: 'mia' };
  const { key }: { key: string } = await admin(201, 'POST keys', request);
  const { auth_request: authenticate } = cluster.modules.memory.linkHandlers ?? {};
  assert.deepEqual(await authenticate?.({ key }, cluster.joined.nodeId), { name: 'user:mia' });
});

test("a key or node that only has a user's name owns nothing of that user", async () => {
  await newUser('bea');
  await (await newKey('of-bea', 'bea'))(200, 'POST secrets', { name: 'BEA', value: 'x' });
  const { root, group } = await newNode('bea');
  const use = { ...task, secrets: { BEA: 'BEA' } };
  for (const caller of [root, await newKey('bea')]) {
    await caller(403, 'POST tasks', use);
    await caller(403, 'POST nodes/bea/local-user', { local_user: 'bea' });
    await caller(403, 'POST keys', { name: 'mine', role: 'submitter', user: 'bea' });
  }
  await map(404, 'bea', 'nobody');
  await admin(404, 'POST keys', { name: 'early', role: 'submitter', user: 'nobody' });
  await map(200, 'bea', 'bea');
  await root(201, 'POST tasks', use);
  await group(403, 'POST tasks', use);
});

test("a mapped node has the lower of its local role and the user's role", async () => {
  await newUser('cleo', 'operator');
  const [low, high] = [await newNode('low'), await newNode('high', 'admin')];
  for (const node of ['low', 'high']) await map(200, node, 'cleo');
  assert.equal(await identityOf(low.root), 'user:cleo submitter');
  assert.equal(await identityOf(high.root), 'user:cleo operator');
  await low.root(403, 'POST tasks', { ...task, isolation: 'none' });
});

test('a mapping ends with the account or with the trust in the node', async () => {
  await newUser('dora');
  const { root } = await newNode('desk');
  const key = await newKey('of-dora', 'dora');
  await map(200, 'desk', 'dora');
  await admin(200, 'POST users/dora/disabled', { disabled: true });
  await root(403, 'GET session');
  await admin(200, 'DELETE users/dora');
  await newUser('dora');
  await root(403, 'GET session');
  await key(401, 'GET session');
  await map(200, 'desk', 'dora');
  assert.equal(await identityOf(root), 'user:dora submitter');
  await admin(200, 'POST nodes/desk/trust', { trusted: false });
  await map(409, 'desk', 'dora');
  await admin(200, 'POST nodes/desk/trust', { trusted: true });
  await admin(200, 'POST nodes/desk/local-role', { local_role: 'submitter' });
  assert.equal(await identityOf(root), 'node:desk submitter');
});

test('a controller maps only to an admin, and is never locked out', async () => {
  await newUser('erin');
  await map(409, 'first', 'erin');
  await admin(200, 'POST users/erin/role', { role: 'admin' });
  const { root: worker } = await newNode('gpu');
  const volume = {
    name: 'nb',
    owner: 'node:gpu',
    ownerId: cluster.modules.accounts.identities.principalIdOf('node:gpu'),
    nodeId: cluster.joined.nodeId,
    createdAt: Date.now(),
  };
  await cluster.modules.volumes.volumes.place(volume);
  const service = { name: 'notebook', spec: { ...task, volumes: { nb: '/data' } } };
  await controller(409, 'POST services', service);
  for (const node of ['first', 'gpu']) await map(200, node, 'erin');
  assert.equal(await identityOf(controller), 'user:erin admin');
  await controller(200, 'POST services', service);
  await worker(200, 'POST services/notebook/stop', {});
  await controller(200, 'POST users/erin/password', { password: 'another password' });
  await controller(200, 'POST users/erin/role', { role: 'viewer' });
  assert.equal(await identityOf(controller), 'local admin');
});

test('a mapped node cannot claim a higher role for its socket group', async () => {
  await newUser('finn');
  const { credentials } = await cluster.join('hostile', 'admin');
  await map(200, 'hostile', 'finn');
  const node = new TestClient(cluster.apiServer, credentials);
  cleanups.push(() => node.close());
  const headers = { 'x-muster-forwarded-for': 'group', 'x-muster-local': 'admin' };
  assert.equal((await node.call('GET', '/api/v1/keys', { headers })).status, 403);
});

test('policies see the role of the key or node, not the higher role of its user', async (t) => {
  await newUser('gail', 'admin');
  const [low, full] = [await newKey('gail-low', 'gail'), await newKey('gail', 'gail', 'admin')];
  const { root } = await newNode('shed');
  await map(200, 'shed', 'gail');
  await full(200, 'POST services', { name: 'site', spec: task });
  await admin(200, 'POST policies', { name: 'p', source: rule('admit', 'user.role == "admin"') });
  t.after(() => admin(200, 'DELETE policies/p'));
  const { id }: { id: string } = await full(201, 'POST tasks', task);
  const spec = { ...task, role_max: 'admin' };
  for (const caller of [low, root]) {
    await caller(403, 'POST tasks', spec);
    await caller(403, `POST tasks/${id}/retry`, {});
    await caller(403, 'POST arrays', { spec, array: { first: 1, last: 2 } });
    await caller(403, 'POST schedules', { cron: '0 3 1 1 *', spec });
    await caller(403, 'POST services', { name: 'other', spec });
    await caller(403, 'POST services/site/update', { change: { command: ['env'] } });
    await caller(200, 'POST services', { name: 'site', spec: task });
  }
  assert.equal(cluster.services.find('site')?.generation, 1);
});

test("a submitter's key reaches no node that is reserved for the role of its user", async () => {
  await newUser('hana', 'admin');
  const [low, full] = [await newKey('hana-low', 'hana'), await newKey('hana', 'hana', 'admin')];
  void new TestWorker(cluster, await cluster.join('vault'), {
    heartbeat_ms: 600_000,
    policy: {
      min_role: 'admin',
      host_network: 'operators',
      allow_unisolated: false,
      network_features: [],
    },
  });
  const isOnline = () => cluster.nodeDirectory.list().find(({ name }) => name === 'vault')?.state;
  await until('the node is online', () => isOnline() === 'online');
  const spec = {
    command: ['sh'],
    stdin: 'stream',
    requirements: { node: 'vault' },
    resources: { cpus: 0.01 },
    priority: 'urgent',
  };
  await low(422, 'POST tasks', spec);
  const queued: { id: string } = await low(201, 'POST tasks', { ...spec, ...task });
  const { id }: { id: string } = await full(201, 'POST tasks', spec);
  await until('the task is placed', () => cluster.queue.dispatcher.task(id)?.nodeId);
  assert.equal(cluster.queue.dispatcher.task(queued.id)?.state, 'queued');
  await low(403, `PUT tasks/${id}/stdin`, {});
  await low(200, `POST tasks/${id}/cancel`, {});
});

async function keyFrom(creator: Caller, fields: object): Promise<Caller> {
  const { key }: { key: string } = await creator(201, 'POST keys', fields);
  return callerOf(client, key);
}

test('a key has nothing of the user who created it, unless it is personal', async () => {
  await newUser('ines', 'admin');
  const ines = await newKey('of-ines', 'ines', 'admin');
  await ines(200, 'POST secrets', { name: 'INES', value: 'x' });
  const spec = { ...task, ports: { http: {} } };
  await ines(200, 'POST services', { name: 'lab', spec, auth: { users: ['ines'] } });
  const ci = await keyFrom(ines, { name: 'ines-ci', role: 'submitter' });
  const own = await keyFrom(ines, { name: 'ines-own', role: 'submitter', personal: true });
  const use = { ...task, secrets: { INES: 'INES' } };
  await ci(403, 'POST tasks', use);
  await ci(403, 'POST services/lab/stop', {});
  await ci(403, 'POST users/ines/password', {
    password: 'a new password',
    current_password: password,
  });
  await own(201, 'POST tasks', use);
  const { accountOf } = cluster.modules.accounts;
  assert.notEqual(accountOf('key:ines-ci'), accountOf('user:ines'));
  const admitted = cluster.modules.gateway.access.currentTable().credentials;
  assert.deepEqual(admitted.map(({ key }) => key ?? '').toSorted(), [
    'key:ines-own',
    'key:of-ines',
  ]);
  await admin(400, 'POST keys', { name: 'of-a-key', role: 'viewer', personal: true });
  await admin(200, 'POST users/ines/disabled', { disabled: true });
  await ci(401, 'GET session');
});

test("the cluster's creator is one principal locally, in the console and with a personal key", async () => {
  await map(200, 'first', null);
  const laptop = await keyFrom(controller, { name: 'mine', role: 'submitter', personal: true });
  const { id }: { id: string } = await laptop(201, 'POST tasks', task);
  const ownsTask = async (role: string) => {
    const { url }: { url: string } = await controller(201, 'POST signin-links', { role });
    const { pathname, search } = new URL(url);
    const { headers } = await client.call('GET', pathname + search);
    const [cookie = ''] = String(headers['set-cookie']).split(';');
    const shown = await client.call('GET', `/api/v1/tasks/${id}`, { headers: { cookie } });
    const { is_owner: isOwner }: { is_owner: boolean } = shown.json.data;
    return isOwner;
  };
  assert.equal(await identityOf(laptop), 'local submitter');
  assert.deepEqual([await ownsTask('admin'), await ownsTask('operator')], [true, false]);
});

test('removing a user requires a decision about their work, which their successor does not get', async () => {
  const { identities } = cluster.modules.accounts;
  await newUser('jon');
  const jon = await newKey('of-jon', 'jon');
  const { id }: { id: string } = await jon(201, 'POST tasks', task);
  await jon(200, 'POST services', { name: 'jons', spec: task });
  const array: { id: string } = await jon(201, 'POST arrays', {
    spec: task,
    array: { first: 1, last: 1 },
  });
  const schedule: { id: string } = await jon(201, 'POST schedules', {
    cron: '0 3 1 1 *',
    spec: task,
  });
  const refused = await runCli(['users', 'remove', 'jon'], { home: cluster.home });
  assert.match(refused.stderr, /service jons, schedule \w+, job array \w+, task \w+.*--work stop/s);
  await admin(200, 'DELETE users/jon?work=stop');
  const { state }: { state: string } = await admin(200, `GET tasks/${id}`);
  assert.equal(state, 'cancelled');
  assert.equal(cluster.services.find('jons')?.isStopped, true);
  await newUser('jon');
  const memoryName = identities.memoryNameOf('user:jon');
  assert.equal(identities.roleOfMemoryName(memoryName), 'submitter');
  assert.equal(identities.roleOfMemoryName('user:jon'), null);
  const successor = await newKey('of-jon', 'jon');
  await successor(403, 'POST services/jons/start', {});
  for (const path of [
    'services/jons/start',
    `tasks/${id}/retry`,
    `arrays/${array.id}/retry`,
    `schedules/${schedule.id}/resume`,
    `schedules/${schedule.id}/run`,
  ])
    await admin(409, `POST ${path}`, {});
  await successor(201, 'POST tasks', task);
  await admin(200, 'DELETE users/jon?work=keep');
  await admin(409, 'POST users', { name: 'jon', role: 'submitter', password });
});

test('an invitation for a gateway requires the worker role', async () => {
  await admin(400, 'POST join/codes', { roles: ['gateway'] });
  await admin(400, 'POST join/codes', { roles: ['memory'], gateway: true });
  await admin(201, 'POST join/codes', { roles: ['worker', 'gateway'] });
});

test('the work of a removed key gains nothing from a new key of its name', async () => {
  const { identities } = cluster.modules.accounts;
  await (await newKey('job'))(200, 'POST services', { name: 'of-job', spec: task });
  await admin(200, 'DELETE keys/job');
  await admin(409, 'POST keys', { name: 'job', role: 'admin' });
  await admin(200, 'POST services/of-job/stop', {});
  await newKey('job', undefined, 'admin');
  await admin(409, 'POST services/of-job/start', {});
  assert.equal(identities.roleOfMemoryName('key:job'), null);
  assert.equal(identities.roleOfMemoryName(identities.memoryNameOf('key:job')), 'admin');
});

test('the work of a removed node gains nothing from a new node of its name', async () => {
  const rename = (status: number, node: string, name: string) =>
    admin(status, `POST nodes/${node}/name`, { name });
  const { group } = await newNode('box');
  await group(200, 'POST services', { name: 'of-box', spec: task });
  await rename(200, 'box', 'crate');
  await admin(200, 'POST services/of-box/restart', {});
  await rename(200, 'crate', 'box');
  await admin(200, 'POST services/of-box/restart', {});
  await admin(200, 'DELETE nodes/box');
  assert.equal(await identityOf((await newNode('box', 'admin')).root), 'node:box-2 admin');
  await rename(409, 'box-2', 'box');
  await admin(200, 'POST services/of-box/stop', {});
  await rename(200, 'box-2', 'box');
  const { identities } = cluster.modules.accounts;
  for (const actor of ['node:box', 'node:box/group']) {
    assert.equal(identities.roleOfMemoryName(actor), null, 'the regions of the removed node');
    assert.ok(identities.roleOfMemoryName(identities.memoryNameOf(actor)));
  }
  await admin(409, 'POST services/of-box/start', {});
  await rename(200, 'box', 'crate');
  await admin(409, 'POST services/of-box/start', {});
});
