/** Tests that logins and a controller's socket act as a user, and that nothing else does. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { runCli } from '../../../cli/testing.ts';
import { rule } from '../../../core/policy/testing.ts';
import { testForwardingServer } from '../../../daemon/testing/cluster.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';

const { cluster, client } = await startCluster();
const cleanups: (() => Promise<unknown>)[] = [];
after(() => Promise.all(cleanups.map((cleanup) => cleanup())));

/** Returns a function that sends a request, asserts its status and returns its data. */
function callerOf(target: TestClient, key?: string, headers = {}) {
  return async (status: number, route: string, json?: object) => {
    const [method = '', path] = route.split(' ');
    const response = await target.call(method, `/api/v1/${path}`, {
      json,
      headers,
      ...(key && { key }),
    });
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
const task = { command: ['true'], queue_if_unsatisfiable: true };

async function newKey(name: string, role = 'submitter'): Promise<Caller> {
  return await keyFrom(admin, { name, role });
}

const loginOf = async (user: string) => callerOf(client, await cluster.login(user));

/** Returns an admin's key, and its memory ticket, which is the same owner with the submitter role. */
async function keyAndTicket(): Promise<readonly [Caller, Caller]> {
  const key = await cluster.key('admin');
  return [callerOf(client, key), callerOf(client, key.slice(0, 72))];
}

async function identityOf(caller: Caller): Promise<string> {
  const { actor, role }: { actor: string; role: string } = await caller(200, 'GET session');
  return `${actor} ${role}`;
}

test("all of a user's logins own the same work, which outlives them", async () => {
  const laptop = await loginOf('anna');
  const desktop = await loginOf('anna');
  const { id, owner }: { id: string; owner: string } = await laptop(201, 'POST tasks', task);
  assert.equal(owner, 'user:anna');
  await laptop(200, 'POST secrets', { name: 'TOKEN', value: 'x' });
  await laptop(200, 'DELETE login');
  await laptop(401, 'GET session');
  const last: { id: string } = await desktop(200, 'POST tasks/@last/cancel', {});
  assert.equal(last.id, id);
  const use = { ...task, secrets: { TOKEN: 'TOKEN' } };
  await desktop(201, 'POST tasks', use);
  await (await newKey('anna'))(403, 'POST tasks', use);
});

test("a memory ticket uses its owner's regions, and gives a node no role above submitter", async () => {
  const key = (await cluster.login('owner')).slice(0, 72);
  const { auth_request: authenticate } = cluster.modules.memory.linkHandlers ?? {};
  assert.deepEqual(await authenticate?.({ key }, cluster.joined.nodeId), { name: 'user:owner' });
  const ofLogin = callerOf(client, key);
  await ofLogin(403, 'POST tasks', task);
  const [, ofKey] = await keyAndTicket();
  await ofKey(201, 'POST tasks', task);
  for (const ticket of [ofLogin, ofKey]) {
    await ticket(403, 'POST nodes/first/drain', { enabled: false });
    await ticket(403, 'POST signin-links', {});
    await ticket(403, 'POST users/owner/password', { password });
  }
});

test('the last admin cannot be removed, demoted or disabled', async () => {
  await admin(409, 'DELETE users/owner');
  await admin(409, 'POST users/owner/role', { role: 'submitter' });
  await admin(409, 'POST users/owner/disabled', { disabled: true });
});

test("a controller's socket acts as the oldest admin, and is audited as root", async () => {
  await newUser('erin', 'admin');
  const standby = await testForwardingServer(cluster, await cluster.joinStandby('standby'));
  const sockets = [controller, socketCaller(standby.socketPath)];
  cleanups.push(() => standby.apiServer.stop());
  for (const root of sockets) {
    assert.equal(await identityOf(root), 'user:owner admin');
    await root(200, 'POST users/owner/role', { role: 'viewer' });
    assert.equal(await identityOf(root), 'user:erin admin');
    await root(200, 'POST users/erin/password', { password: 'another password' });
    await root(200, 'POST users/owner/role', { role: 'admin' });
    assert.match(JSON.stringify(await admin(200, 'GET audit?page_size=1')), /"actor":"root"/);
  }
});

test('a user sets a first password without a current one, and exchanges it for a login', async () => {
  const finn = await loginOf('finn');
  const anonymous = callerOf(client);
  await anonymous(401, 'POST login', { user: 'finn', password: '' });
  await finn(200, 'POST users/finn/password', { password });
  await finn(401, 'POST users/finn/password', { password: 'another password' });
  const { key }: { key: string } = await anonymous(201, 'POST login', { user: 'finn', password });
  assert.equal(await identityOf(callerOf(client, key)), 'user:finn submitter');
});

test('policies see the role of the credential, not the higher role of its key', async (t) => {
  const [full, low] = await keyAndTicket();
  await admin(200, 'POST policies', { name: 'p', source: rule('admit', 'user.role == "admin"') });
  t.after(() => admin(200, 'DELETE policies/p'));
  const { id }: { id: string } = await full(201, 'POST tasks', task);
  await low(403, 'POST tasks', task);
  await low(403, `POST tasks/${id}/retry`, {});
  await low(403, 'POST arrays', { spec: task, array: { first: 1, last: 2 } });
  await low(403, 'POST schedules', { cron: '0 3 1 1 *', spec: task });
});

test('the API neither accepts nor shows the fields that the controller sets', async () => {
  const [full, low] = await keyAndTicket();
  for (const field of ['role_max', 'untrusted_node', 'container_id'])
    await full(400, 'POST tasks', { ...task, [field]: 'admin' });
  const { id }: { id: string } = await low(201, 'POST tasks', task);
  assert.equal(cluster.queue.dispatcher.task(id)?.spec.role_max, 'submitter');
  const { spec }: { spec: object } = await low(200, `GET tasks/${id}`);
  const copy: { id: string } = await low(201, 'POST tasks', spec);
  for (const one of [id, copy.id]) await low(200, `POST tasks/${one}/cancel`, {});
});

test('a ticket reaches no node that is reserved for the role of its key', async () => {
  const [full, low] = await keyAndTicket();
  void new TestWorker(cluster, await cluster.join('vault'), {
    heartbeat_ms: 600_000,
    policy: {
      min_role: 'admin',
      host_network: 'permitted',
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
  await low(403, `POST tasks/${id}/cancel`, {});
  await low(200, `POST tasks/${queued.id}/cancel`, {});
});

test("a ticket gets none of the data of an admin's key", async () => {
  const [full, low] = await keyAndTicket();
  await full(200, 'POST secrets', { name: 'OF_KEY', value: 'x' });
  for (const use of [
    { secrets: { OF_KEY: 'A' } },
    { caches: ['pip'] },
    { volumes: { plugins: '/a' } },
  ])
    await low(403, 'POST tasks', { ...task, ...use });
});

test('a session follows the promotion of its user', async () => {
  const { url }: { url: string } = await (await loginOf('gail'))(201, 'POST signin-links', {});
  const { headers } = await client.call('GET', url.slice(url.indexOf('/signin')));
  const [cookie = ''] = String(headers['set-cookie']).split(';');
  await admin(200, 'POST users/gail/role', { role: 'admin' });
  assert.equal(await identityOf(callerOf(client, undefined, { cookie })), 'user:gail admin');
});

async function keyFrom(creator: Caller, fields: object): Promise<Caller> {
  const { key }: { key: string } = await creator(201, 'POST keys', fields);
  return callerOf(client, key);
}

test('a key has nothing of the user who created it', async () => {
  await newUser('ines', 'admin');
  const ines = await loginOf('ines');
  await ines(200, 'POST secrets', { name: 'INES', value: 'x' });
  const spec = { ...task, ports: { http: {} } };
  await ines(200, 'POST services', { name: 'lab', spec, auth: { users: ['ines'] } });
  const ci = await keyFrom(ines, { name: 'ines-ci', role: 'submitter' });
  const use = { ...task, secrets: { INES: 'INES' } };
  await ci(403, 'POST tasks', use);
  await ci(403, 'POST services/lab/stop', {});
  await ci(403, 'POST users/ines/password', {
    password: 'a new password',
    current_password: password,
  });
  await ines(201, 'POST tasks', use);
  const { accountOf } = cluster.modules.accounts;
  assert.notEqual(accountOf('key:ines-ci'), accountOf('user:ines'));
  const admitted = cluster.modules.gateway.access.currentTable().credentials;
  assert.deepEqual(admitted.map(({ key }) => key ?? '').toSorted(), ['key:ines@device']);
  await admin(200, 'POST users/ines/disabled', { disabled: true });
  await ci(401, 'GET session');
});

test("the cluster's creator is one principal on the socket, in the console and with a login", async () => {
  const { id }: { id: string } = await (await loginOf('owner'))(201, 'POST tasks', task);
  const { url }: { url: string } = await controller(201, 'POST signin-links', {});
  const { headers } = await client.call('GET', url.slice(url.indexOf('/signin')));
  const [cookie = ''] = String(headers['set-cookie']).split(';');
  for (const caller of [controller, callerOf(client, undefined, { cookie })]) {
    const shown: { is_owner: boolean } = await caller(200, `GET tasks/${id}`);
    assert.ok(shown.is_owner);
  }
});

test('removing a user requires a decision about their work, which their successor does not get', async () => {
  const { identities } = cluster.modules.accounts;
  await newUser('jon');
  const jon = await loginOf('jon');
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
  const successor = await loginOf('jon');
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
  await newKey('job', 'admin');
  await admin(409, 'POST services/of-job/start', {});
  assert.equal(identities.roleOfMemoryName('key:job'), null);
  assert.equal(identities.roleOfMemoryName(identities.memoryNameOf('key:job')), 'admin');
});
