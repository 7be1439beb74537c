/**
 * Crosses everything that can depend on a node, user, key, share or task with every route that removes one.
 * Each route names the dependant, and needs `accept_loss` exactly if the dependant would be lost.
 */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { runCli } from '../../cli/testing.ts';
import { redeemInvitation } from '../../client/connect.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { decodeJoinCode } from '../../domain/cluster/join-code-text.ts';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import type { Shares } from '../../domain/nodes/shares.ts';
import type { ControllerModule } from '../controller.ts';
import { TestClient } from '../http/testing/client.ts';
import type { Target } from './controller.ts';
import type { RemovalView } from './model.ts';

const { cluster, client } = await startCluster();
const { modules } = cluster;
const admin = await cluster.login('owner');
let names = 0;
const newName = () => `name${++names}`;
const parked = { command: ['true'], resources: { cpus: 64 }, queue_if_unsatisfiable: true };

function send(route: string, json?: object, key = admin) {
  const [method = '', path] = route.split(' ');
  return client.call(method, `/api/v1/${path}`, { key, json });
}

async function api(route: string, json?: object, key = admin) {
  const response = await send(route, json, key);
  assert.ok(response.status < 300, `${route}: ${response.text}`);
  return Object(response.json.data);
}

const ownedBy = (owner: string) => ({
  owner,
  ownerId: modules.accounts.identities.principalIdOf(owner),
  createdAt: Date.now(),
});

async function newNode(isLent = false) {
  const name = newName();
  const node = await cluster.join(name, isLent);
  const peer = new TestClient(cluster.apiServer, node.credentials);
  after(() => peer.close());
  const codes = await cluster.enrolment.listJoinCodes();
  const invitation = codes.find(({ usedBy }) => usedBy === node.nodeId)?.id;
  async function connect(shares: Shares = {}) {
    const rules = { ...unrestrictedLending, ...shares };
    const state = { is_open: true, reasons: [], next_change_at: null, cpus: 4 };
    const lending = { ...state, memory_bytes: 2 ** 32, rules };
    const worker = new TestWorker(cluster, node, {
      ...forServices,
      lending,
      heartbeat_ms: 600_000,
    });
    after(() => worker.http.close());
    await until('the node has registered', () => cluster.nodeDirectory.find(name).lending);
    return worker;
  }
  const exists = () => cluster.enrolment.node(node.nodeId)?.state === 'active';
  return { name, id: node.nodeId, peer, invitation, connect, exists };
}

async function newUser() {
  const name = newName();
  const { id: invitation, code } = await api('POST user-invitations', { name, role: 'admin' });
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  const { key } = (await redeemInvitation(decoded.value, 'laptop')).login;
  return { name, key, invitation, exists: () => modules.accounts.identities.hasUser(name) };
}

async function newKey(creator = admin) {
  const { id, name, key } = await api('POST keys', { name: newName(), role: 'admin' }, creator);
  return { id, name, key, exists: () => modules.accounts.keys.byId(id) !== undefined };
}

async function newShare() {
  const node = await newNode();
  const path = `/srv/${newName()}`;
  const named = { named_directories: { [node.name]: path }, served_directories: { [path]: {} } };
  await node.connect({ directories: [path], ...named });
  return { node, path };
}

async function newTask() {
  const node = await newNode();
  const worker = await node.connect();
  const { id } = await api('POST tasks', {
    command: ['true'],
    requirements: { node: node.name },
    outputs: ['*'],
  });
  const attempt = await worker.run();
  async function finish(paths: readonly string[] = []) {
    const body = Buffer.from(id);
    const stored = await worker.http.call('POST', `/api/v1/blobs?task=${id}`, { body });
    const { sha256, size_bytes } = stored.json.data;
    worker.end(attempt, { outputs: paths.map((path) => ({ path, sha256, size_bytes })) });
    await api(`GET tasks/${id}/wait`);
  }
  const exists = async () => (await cluster.store.task(id)) !== undefined;
  return { id, name: id, finish, exists };
}

const create = { node: newNode, user: newUser, key: newKey, share: newShare, task: newTask };
type Subject<Kind extends Target['kind']> = Awaited<ReturnType<(typeof create)[Kind]>>;

interface Dependency<Kind extends Target['kind']> {
  /** The module that registers it. */
  readonly module: keyof typeof modules;
  readonly effect: 'loses' | 'stops' | 'remains';
  /** Creates the dependant, and returns a text by which a removal names it. */
  add(subject: Subject<Kind>): Promise<string>;
}

async function addVolume(nodeId: string, owner = 'user:owner') {
  const name = newName();
  await modules.volumes.volumes.place({ name, nodeId, ...ownedBy(owner) });
  return `the volume ${name}`;
}

async function addService(share: string) {
  const name = newName();
  const mounts = [{ source: share, target: '/data' }];
  await api('POST services', { name, spec: { ...parked, mounts } });
  return `service ${name}`;
}

const addTask = async (key: string) => `task ${(await api('POST tasks', parked, key)).id}`;

const dependencies: { [Kind in Target['kind']]: Record<string, Dependency<Kind>> } = {
  node: {
    'a volume': { module: 'volumeTransfers', effect: 'loses', add: ({ id }) => addVolume(id) },
    'a persistent region': {
      module: 'memory',
      effect: 'loses',
      async add({ id }) {
        modules.memory.linkHandlers?.persistent_regions?.({ count: 2 }, id);
        return '2 persistent memory regions';
      },
    },
    'an unserved share': {
      module: 'shares',
      effect: 'loses',
      async add({ connect }) {
        await connect({ directories: ['/srv/photos'] });
        return 'the share /srv/photos';
      },
    },
    'a running task': {
      module: 'nodes',
      effect: 'stops',
      async add({ name, connect }) {
        const worker = await connect();
        await api('POST tasks', { command: ['true'], requirements: { node: name } });
        await worker.run();
        return `1 task on ${name}`;
      },
    },
    'the only copy of a result': {
      module: 'tasks',
      effect: 'loses',
      async add({ name, connect }) {
        const worker = await connect();
        const { id } = await api('POST tasks', { command: ['true'], requirements: { node: name } });
        worker.end(await worker.run(), { only_on_node: { files: true } });
        await api(`GET tasks/${id}/wait`);
        return `the unstored files of task ${id}`;
      },
    },
    'a key that its login created': {
      module: 'accounts',
      effect: 'stops',
      add: async ({ id }) =>
        `the API key ${(await newKey(await cluster.login(newName(), 'admin', id))).name}`,
    },
  },
  user: {
    'a key': {
      module: 'accounts',
      effect: 'stops',
      add: async ({ key }) => `the API key ${(await newKey(key)).name}`,
    },
    'a task': { module: 'accounts', effect: 'stops', add: ({ key }) => addTask(key) },
    'the task of a key': {
      module: 'accounts',
      effect: 'stops',
      add: async ({ key }) => await addTask((await newKey(key)).key),
    },
    'a volume': {
      module: 'volumeTransfers',
      effect: 'remains',
      add: ({ name }) => addVolume(cluster.joined.nodeId, `user:${name}`),
    },
    'a shared home': {
      module: 'slurm',
      effect: 'stops',
      async add({ name }) {
        const { id, connect } = await newNode();
        const path = `/home/${name}`;
        const share = `home-${name}-${hash('sha256', id + path).slice(0, 12)}`;
        await connect({ directories: [path], named_directories: { [share]: path } });
        return `the home directory ${path}`;
      },
    },
    'a secret': {
      module: 'secrets',
      effect: 'remains',
      async add({ key }) {
        const name = newName().toUpperCase();
        await api('POST secrets', { name, value: 'x' }, key);
        return `the secret ${name}`;
      },
    },
  },
  key: {
    'a derived key': {
      module: 'accounts',
      effect: 'stops',
      add: async ({ key }) => `the API key ${(await newKey((await newKey(key)).key)).name}`,
    },
    'a task': { module: 'accounts', effect: 'remains', add: ({ key }) => addTask(key) },
  },
  share: {
    'a service': { module: 'shares', effect: 'stops', add: ({ node }) => addService(node.name) },
  },
  task: {
    'an unfetched output': {
      module: 'tasks',
      effect: 'loses',
      add: ({ finish }) => finish(['model.pt']).then(() => 'the output model.pt'),
    },
  },
};

/** Requests a removal, and returns everything that the client was shown. */
type Route<Kind extends Target['kind']> = (
  subject: Subject<Kind>,
  accepts: boolean,
) => Promise<string>;

async function viaApi(path: string, query: string, accepts: boolean) {
  const preview = await send(`GET ${path}/removal`);
  const { loss_id: lossId }: RemovalView = preview.json.data;
  const acceptance = accepts ? `&accept_loss=true&loss_id=${lossId}` : '';
  return preview.text + (await send(`DELETE ${path}?${query}${acceptance}`)).text;
}

async function viaCli(line: string, accepts: boolean) {
  const args = [...line.split(' '), '--yes', ...(accepts ? ['--accept-loss'] : [])];
  return (await runCli(args, { home: cluster.home })).stderr;
}

const routes: { [Kind in Target['kind']]: Record<string, Route<Kind>> } = {
  node: {
    'the API': ({ id }, accepts) => viaApi(`nodes/${id}`, '', accepts),
    'nodes remove': ({ name }, accepts) => viaCli(`nodes remove ${name}`, accepts),
    'its invitation': (it, accepts) => viaApi(`join/codes/${it.invitation}`, 'undo=true', accepts),
    'nodes uninvite': (it, accepts) => viaCli(`nodes uninvite ${it.invitation}`, accepts),
    async leave({ peer }, accepts) {
      const preview = await peer.call('GET', '/internal/removal');
      return (
        preview.text + (await peer.call('POST', `/internal/leave?accept_loss=${accepts}`)).text
      );
    },
  },
  user: {
    'the API': ({ name }) => viaApi(`users/${name}`, 'work=stop', false),
    'users remove': ({ name }) => viaCli(`users remove ${name} --work stop`, false),
    'its invitation': (it) => viaApi(`user-invitations/${it.invitation}`, 'undo=true', false),
    'users uninvite': (it) => viaCli(`users uninvite ${it.invitation}`, false),
  },
  key: {
    'the API': ({ id }) => viaApi(`keys/${id}`, '', false),
    'keys remove': ({ name }) => viaCli(`keys remove ${name}`, false),
  },
  // The node itself removes a share, which nothing can prevent.
  share: {
    'the API': async ({ node, path }) =>
      (await send(`GET nodes/${node.id}/removal?share=${path}`)).text,
    'its node': async ({ node, path }) =>
      (await node.peer.call('GET', `/internal/removal?share=${path}`)).text,
  },
  task: {
    'the API': ({ id }, accepts) => viaApi(`tasks/${id}`, '', accepts),
    'tasks remove': ({ id }, accepts) => viaCli(`tasks remove ${id}`, accepts),
  },
};

async function auditOf(subject: string) {
  const { items } = await cluster.store.audit({ offset: 0, limit: 20 });
  const isRemoval = /\.(remove|leave|delete)$/;
  return items.filter(
    (it) => it.subject === subject && it.result === 'ok' && isRemoval.test(it.action),
  );
}

function cross<Kind extends Target['kind']>(kind: Kind) {
  for (const [what, { effect, add }] of Object.entries(dependencies[kind]))
    for (const [via, remove] of Object.entries(routes[kind]))
      test(`the removal of a ${kind} through ${via} names ${what}`, async () => {
        const subject = (await create[kind]()) as Subject<Kind>;
        const text = await add(subject);
        const shown = await remove(subject, false);
        assert.ok(shown.includes(text), shown);
        if (!('exists' in subject)) return;
        assert.equal(await subject.exists(), effect === 'loses', shown);
        if (effect === 'loses') await remove(subject, true);
        assert.equal(await subject.exists(), false);
        const entries = await auditOf(subject.name);
        assert.deepEqual(
          entries.map(({ details }) => details?.includes(text) === true),
          [effect !== 'remains'],
        );
      });
}
for (const kind of ['node', 'user', 'key', 'share', 'task'] as const) cross(kind);

test('every registration has a dependant in this test', () => {
  const registered = Object.entries<ControllerModule>(modules).flatMap(([name, { dependants }]) =>
    Object.keys(dependants ?? {}).map((kind) => `${name} ${kind}`),
  );
  const tested = Object.entries(dependencies).flatMap(([kind, all]) =>
    Object.values(all).map(({ module }) => `${module} ${kind}`),
  );
  assert.deepEqual(new Set(registered), new Set(tested));
});

test('a removal that loses and stops nothing needs no consent, and shows nothing', async () => {
  const task = await newTask();
  await task.finish(['fetched']);
  await api('POST files/fetched', { tasks: [{ id: task.id, outputs: [0] }] });
  const all = { tasks: task, nodes: await newNode(), users: await newUser(), keys: await newKey() };
  for (const [noun, { name, exists }] of Object.entries(all)) {
    const { stderr } = await runCli([noun, 'remove', name], { home: cluster.home });
    assert.doesNotMatch(stderr, /this removal/);
    assert.equal(await exists(), false, stderr);
  }
});

test('the list of shares names the services that need them, also stopped ones', async () => {
  const used = await newShare();
  const unused = await newShare();
  const service = await addService(used.node.name);
  await api(`POST services/${service.replace('service ', '')}/stop`, {});
  const shares: readonly { path: string; used_by: string[] }[] = await api('GET shares');
  const usersOf = ({ path }: typeof used) => shares.find((it) => it.path === path)?.used_by;
  assert.deepEqual([usersOf(used), usersOf(unused)], [[service.replace('service ', '')], []]);
});

test('an acceptance does not cover data that was added after the preview', async () => {
  const { id, exists } = await newNode();
  await addVolume(id);
  const { loss_id: lossId } = await api(`GET nodes/${id}/removal`);
  const later = await addVolume(id);
  const { text } = await send(`DELETE nodes/${id}?accept_loss=true&loss_id=${lossId}`);
  assert.ok(text.includes(later), text);
  assert.ok(exists());
});

test('a lender takes a machine back without accepting its losses', async () => {
  const { id, name, peer, exists } = await newNode(true);
  const volume = await addVolume(id);
  await peer.call('POST', '/internal/leave');
  assert.equal(exists(), false);
  assert.ok((await auditOf(name))[0]?.details?.includes(volume));
});

test('removing a user with work=stop stops the work of their present and former keys', async () => {
  const user = await newUser();
  const keys = [await newKey(user.key), await newKey(user.key)];
  const tasks = await Promise.all(keys.map(({ key }) => api('POST tasks', parked, key)));
  await api(`DELETE keys/${keys[0]?.id}`);
  assert.equal((await send(`DELETE users/${user.name}`)).status, 409);
  await api(`DELETE users/${user.name}?work=stop`);
  for (const { id } of tasks) assert.equal((await api(`GET tasks/${id}`)).state, 'cancelled');
});
