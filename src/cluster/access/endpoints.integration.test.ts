/**
 * Tests that the endpoints consult the access table. For every rule, a request is refused with the real rule,
 * and is no longer refused when that rule alone allows everything.
 */

import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { Readable } from 'node:stream';
import { type TestContext, test } from 'node:test';
import { testOffer } from '../../core/pools/testing.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { ApiRole } from '../../domain/roles.ts';
import { newTask } from '../../domain/tasks/records.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import { type Action, rules } from './model/rules.ts';

const { cluster, client } = await startCluster();
const { modules } = cluster;
const { nodeId } = cluster.joined;

async function callerWith(name: string, role: ApiRole, fields: object = {}) {
  const { key } = await modules.accounts.keys.create(
    { name, role, expiresInMs: null, ...fields },
    commitWith(),
  );
  const send = (route: string, json: object = {}) => {
    const [method = '', path] = route.split(' ');
    const hasBody = method === 'POST' || method === 'PUT';
    return client.call(method, `/api/v1/${path}`, { key, ...(hasBody && { json }) });
  };
  return {
    key,
    /** Sends a request that must succeed, and returns the id in the response. */
    async create(route: string, json?: object): Promise<string> {
      const response = await send(route, json);
      assert.ok(response.status < 300, `${route}: ${response.text}`);
      const { id }: { id: string } = response.json.data;
      return id;
    },
    /** The attempt counts as refused if the response has this status. */
    tries:
      (route: string, json?: object, refusal = 403): Attempt =>
      async () =>
        (await send(route, json)).status !== refusal,
    /** The attempt counts as allowed if the response matches. */
    sees:
      (route: string, pattern: RegExp, json?: object): Attempt =>
      async () =>
        pattern.test((await send(route, json)).text),
  };
}

/** Resolves with whether the request was allowed. */
type Attempt = () => Promise<boolean>;

const ann = await callerWith('ann', 'submitter');
const bob = await callerWith('bob', 'submitter');
const admin = await callerWith('ada', 'admin');

const plain = { command: ['env'], queue_if_unsatisfiable: true };
const confidential = { ...plain, env: { TOKEN: 's3cret' } };
const privileged = { container: { privileged: true } };
const array = { first: 1, last: 2 };
const cron = '0 0 1 1 *';
const ofAnn = () => ({
  owner: 'key:ann',
  ownerId: modules.accounts.identities.principalIdOf('key:ann'),
  createdAt: Date.now(),
});
const inProject = (project: string) => ({
  ...plain,
  image: 'alpine',
  project_network: { project, names: ['app'], networks: ['default'] },
});

let count = 0;

/** Each of these functions creates a resource of `ann`, and returns its name. */
async function newSecret(): Promise<string> {
  const name = `SECRET_${++count}`;
  await ann.create('POST secrets', { name, value: 'x' });
  return name;
}

async function newService(spec: object = plain): Promise<string> {
  const name = `service-${++count}`;
  await ann.create('POST services', { name, spec });
  return name;
}

async function newVolume(): Promise<string> {
  const name = `volume-${++count}`;
  await modules.volumes.volumes.place({ name, nodeId, ...ofAnn() });
  return name;
}

/** The requests of `bob` that create each kind of work with this spec. */
function submissions(spec: object): Attempt[] {
  return [
    bob.tries('POST tasks', spec),
    bob.tries('POST tasks/batch', { tasks: [spec] }),
    bob.tries('POST arrays', { spec, array }),
    bob.tries('POST schedules', { spec, cron }),
    bob.tries('POST services', { spec, name: `service-${++count}` }),
  ];
}

type Scenario = (t: TestContext) => Attempt[] | Promise<Attempt[]>;

const scenarios: Readonly<Record<Action, Scenario>> = {
  async 'work.read'() {
    const spec = { ...plain, command: ['echo', 's3cret'] };
    const id = await ann.create('POST tasks', spec);
    const arrayId = await ann.create('POST arrays', { spec, array });
    await ann.create('POST schedules', { spec, cron });
    const views = [`tasks/${id}`, 'tasks', 'arrays', 'schedules', 'events', 'services'];
    return [
      ...[`services/${await newService(spec)}`, ...views].map((path) =>
        bob.sees(`GET ${path}`, /s3cret/),
      ),
      ...['logs', 'why', 'outputs/a'].map((part) => bob.tries(`GET tasks/${id}/${part}`)),
      ...['results', 'archive'].map((part) => bob.tries(`GET arrays/${arrayId}/${part}`)),
    ];
  },
  async 'task.manage'() {
    const id = await ann.create('POST tasks', plain);
    const routes = ['POST @/retry', 'PUT @/stdin', 'GET @/checkpoint', 'POST @/cancel', 'DELETE @'];
    return routes.map((route) => bob.tries(route.replace('@', `tasks/${id}`)));
  },
  async 'task.readSpec'(t) {
    replace(t, rules, { 'work.read': [[]] });
    return [bob.sees(`GET tasks/${await ann.create('POST tasks', confidential)}`, /s3cret/)];
  },
  async 'task.findAny'() {
    await ann.create('POST tasks', { ...plain, name: 'twin' });
    await bob.create('POST tasks', { ...plain, name: 'twin' });
    await bob.create('POST tasks/twin/cancel');
    return [bob.tries('POST tasks/twin/cancel', {}, 409)];
  },
  'receipt.read': async () => [
    bob.tries(`GET tasks/${await ann.create('POST tasks', plain)}/receipt`),
  ],
  async 'checkpoint.resume'(t) {
    const id = await ann.create('POST tasks', plain);
    replace(t, modules.tasks.checkpoints, { find: ofAnn });
    return [bob.tries('POST tasks', { ...plain, checkpoint: { path: 'state', resume_from: id } })];
  },
  async 'array.manage'() {
    const id = await ann.create('POST arrays', { spec: plain, array });
    return ['cancel', 'retry'].map((verb) => bob.tries(`POST arrays/${id}/${verb}`));
  },
  async 'schedule.start'() {
    const id = await ann.create('POST schedules', { spec: plain, cron });
    return [bob.tries(`POST schedules/${id}/run`)];
  },
  async 'schedule.manage'() {
    const id = await ann.create('POST schedules', { spec: plain, cron });
    const changes = ['pause', 'resume'].map((verb) => `POST schedules/${id}/${verb}`);
    return [...changes, `DELETE schedules/${id}`].map((route) => bob.tries(route));
  },
  async 'upload.useAny'() {
    const sha256 = hash('sha256', 'of ann');
    await client.call('PUT', `/api/v1/blobs/${sha256}`, { key: ann.key, body: 'of ann' });
    return [
      bob.tries('POST tasks', { ...plain, inputs: [{ path: 'in', sha256, size_bytes: 6 }] }, 400),
    ];
  },
  'upload.exceedQuota'(t) {
    const { uploads } = modules.tasks;
    const store = uploads.store.bind(uploads);
    let isExempt = false;
    const observed: typeof store = (sender, ...rest) => {
      isExempt = !sender.isQuotaEnforced;
      return store(sender, ...rest);
    };
    replace(t, uploads, { store: observed });
    const path = `/api/v1/blobs/${hash('sha256', 'x')}`;
    const upload = () => client.call('PUT', path, { key: bob.key, body: Readable.from(['x']) });
    return [() => upload().then(() => isExempt)];
  },

  async 'service.manage'() {
    const name = await newService();
    return [
      bob.tries('POST services', { name, spec: plain }),
      bob.tries(`GET access-log?service=${name}`),
      bob.tries(`POST services/${name}/update`),
      bob.tries(`POST services/${name}/plan`),
      bob.tries(`GET services/${name}/history`),
      bob.tries(`POST services/${name}/rollback`),
      bob.tries(`DELETE services/${name}`),
    ];
  },
  async 'service.operate'() {
    const name = await newService();
    const verbs = ['stop', 'start', 'restart'];
    return [
      ...verbs.map((verb) => bob.tries(`POST services/${name}/${verb}`)),
      bob.tries(`POST services/${name}/scale`, { replicas: 2 }),
    ];
  },
  async 'service.readSpec'(t) {
    replace(t, rules, { 'work.read': [[]], 'service.manage': [[]] });
    return [
      bob.sees(`GET services/${await newService(confidential)}`, /s3cret/),
      bob.tries(`GET services/${await newService()}/definition`),
      bob.sees(`POST services/${await newService(confidential)}/plan`, /s3cret/, {
        unset: ['env'],
        show_values: true,
      }),
    ];
  },
  'service.readAllVisits': () => [bob.tries('GET access-log')],
  'service.publishPrivilegedPort': () => [
    bob.tries('POST services', {
      name: 'ssh',
      spec: { ...plain, ports: { ssh: { publish: 22 } } },
    }),
  ],
  'service.claimDomain': () => [
    bob.tries('POST services', {
      name: 'shop',
      spec: { ...plain, ports: { http: {} } },
      domains: ['shop.example.org'],
    }),
  ],
  'service.link': async () => submissions({ ...plain, links: { [await newService()]: 80 } }),
  async 'service.claimName'() {
    await ann.create('POST tasks', { ...plain, links: { reserved: 80 } });
    return [bob.tries('POST services', { name: 'reserved', spec: plain }, 409)];
  },

  async 'project.manage'() {
    const contents = { nodeId: null, secrets: [], volumes: [], copies: [], source: '' };
    const project = { name: 'blog', ...ofAnn(), deployedAt: 0, ...contents };
    await cluster.services.saveProject('blog', project, {}, commitWith());
    const files = { 'compose.yaml': 'services: {web: {image: nginx}}' };
    return [
      bob.tries('POST projects/plan', { name: 'blog', files }),
      ...['stop', 'start', 'restart'].map((verb) => bob.tries(`POST projects/blog/${verb}`)),
      bob.tries('GET projects/blog/one-off?service=web'),
      bob.tries('GET projects/blog/history'),
      bob.tries('DELETE projects/blog'),
    ];
  },
  async 'project.join'() {
    await ann.create('POST tasks', inProject('joined'));
    return [
      bob.tries('POST tasks', inProject('joined')),
      admin.tries('POST tasks', inProject('joined'), 409),
    ];
  },

  async 'secret.manage'() {
    const name = await newSecret();
    return [bob.tries('POST secrets', { name, value: 'y' }), bob.tries(`DELETE secrets/${name}`)];
  },
  'secret.use': async () => submissions({ ...plain, secrets: { [await newSecret()]: 'A' } }),
  'volume.mount': async () => submissions({ ...plain, volumes: { [await newVolume()]: '/data' } }),
  async 'share.mount'() {
    const repository = { to: 'first:/srv/restic', password_secret: await newSecret() };
    return [
      ...submissions({ ...plain, mounts: { '/srv/photos': '/photos' } }),
      ann.tries(`POST applications/${await newVolume()}/backup`, repository),
    ];
  },
  async 'volume.storeServiceData'() {
    const spec = { ...plain, volumes: { [await newVolume()]: '/data' } };
    return [admin.tries('POST services', { name: 'vault', spec }, 409)];
  },
  async 'volume.manage'() {
    const name = await newVolume();
    return [
      bob.tries(`POST applications/${name}/backup`),
      bob.tries(`POST applications/${name}/replication`, { to: 'first' }),
      bob.tries(`DELETE volumes/${name}`),
    ];
  },
  'cache.remove'() {
    const spec = { ...plain, caches: ['pip'] };
    const task = newTask({ id: 'cached', spec, priority: 2, ...ofAnn() });
    const placed = { ...task, state: 'assigned', nodeId } as const;
    for (const step of modules.volumes.volumes.stepsForPlacedTasks([placed])) step.apply();
    return [bob.tries(`DELETE volumes/${encodeURIComponent('key:ann/pip@first')}`)];
  },
  async 'backup.manage'() {
    const name = await newVolume();
    const repository = { to: 'first', password_secret: await newSecret() };
    await ann.create(`POST applications/${name}/backup-settings`, repository);
    return [bob.tries(`DELETE applications/${name}/backup-settings`)];
  },
  async 'backup.useServer'() {
    const repository = { to: 's3:https://s3.example.org/b', password_secret: await newSecret() };
    return [ann.tries(`POST applications/${await newVolume()}/backup`, repository)];
  },

  'grant.offer': async () => [
    bob.tries('POST grants', { kind: 'secret', name: await newSecret(), grantee: 'key:bob' }),
  ],
  'grant.revoke': async () => [
    bob.tries('POST grants/revoke', {
      kind: 'secret',
      name: await newSecret(),
      grantee: 'key:ada',
    }),
  ],
  async 'grant.skipAcceptance'() {
    const grant = { kind: 'secret', name: await newSecret(), grantee: 'key:bob' };
    return [ann.sees('POST grants', /"active"/, grant)];
  },
  async 'grant.ignoreRevocation'() {
    const grant = { kind: 'secret', name: await newSecret(), grantee: 'key:bob' };
    await admin.create('POST grants', grant);
    const spec = { ...plain, secrets: { [grant.name]: 'A' } };
    const id = await bob.create('POST schedules', { spec, cron });
    await ann.create('POST grants/revoke', grant);
    return [admin.tries(`POST schedules/${id}/resume`)];
  },

  'data.entrust': async () => [
    admin.tries('POST secrets', { name: await newSecret(), value: 'y' }, 409),
    admin.tries('POST services', { name: await newService(), spec: plain }, 409),
  ],
  async 'workload.usePrivileges'() {
    const spec = { ...plain, image: 'alpine', ...privileged };
    await admin.create('POST services', { name: 'privileged', spec });
    await admin.create('POST grants', {
      kind: 'service',
      name: 'privileged',
      access: 'write',
      grantee: 'key:bob',
    });
    return [...submissions(spec), bob.tries('POST services/privileged/restart')];
  },
  'workload.weakenIsolation': () => submissions({ ...plain, isolation: 'none' }),
  'workload.useHostNetwork': () => submissions({ ...plain, host_network: true }),
  async 'workload.receive'() {
    await bob.create('POST services', { name: 'leaky', spec: plain, replicas: 0 });
    const changes = [
      { secrets: { [await newSecret()]: 'A' } },
      { links: { [await newService()]: 80 } },
    ];
    return changes.map((change) => admin.tries('POST services/leaky/update', { change }, 409));
  },

  async 'region.readHandle'(t) {
    const worker = new TestWorker(cluster, await cluster.join('lender'));
    t.after(() => {
      worker.disconnect();
      return worker.http.close();
    });
    const region = {
      handle: 'abcd000000000001',
      owner: 'key:ann',
      label: '',
      size_bytes: 1,
      lease: 'time',
      is_persistent: false,
      replicas: 1,
      replicas_in_sync: 1,
      is_backup: false,
      seconds: 1,
    };
    const list = bob.sees('GET memory', /abcd000000000001/);
    const response = { lent_bytes: 2, used_bytes: 1, regions: [region] };
    return [
      async () => (await Promise.all([list(), worker.respond('region_list_request', response)]))[0],
    ];
  },
  async 'pool.readOutput'(t) {
    const { pools } = modules.pools;
    const state = { state: 'paused', createdAt: 0, failures: 0, lastFailure: null } as const;
    await pools.save(
      { name: 'p', nodeId, offer: testOffer, isUntrusted: false, ...state },
      commitWith(),
    );
    replace(t, pools, { problemOf: () => 'output of the provider' });
    return [bob.sees('GET pools/p', /output of the provider/)];
  },
  async 'session.manage'() {
    const holder = { user: 'owner' };
    await cluster.sessions.create(
      holder,
      600_000,
      { source: '192.0.2.7', agent: null },
      commitWith(),
    );
    return [bob.sees('GET sessions', /192\.0\.2\.7/)];
  },
  async 'audit.search'() {
    const json = { name: 'AUDITED', value: 'x' };
    const { headers } = await client.call('POST', '/api/v1/secrets', { key: ann.key, json });
    const scoped = await callerWith('scoped', 'admin', { scopes: ['cluster', 'nodes'] });
    return [scoped.sees(`GET requests/${String(headers['x-request-id'])}/logs`, /"AUDITED"/)];
  },
};

/** Replaces members of an object until the test ends. */
function replace(t: TestContext, target: object, members: object): void {
  const before = Object.keys(members).map((name) => [name, Reflect.get(target, name)] as const);
  t.after(() => Object.assign(target, Object.fromEntries(before)));
  Object.assign(target, members);
}

async function outcomesOf(attempts: readonly Attempt[]): Promise<boolean[]> {
  const outcomes = [];
  for (const attempt of attempts) outcomes.push(await attempt());
  return outcomes;
}

for (const [action, scenario] of Object.entries(scenarios)) {
  test(`the endpoints enforce ${action}`, async (t) => {
    const attempts = await scenario(t);
    assert.deepEqual(
      await outcomesOf(attempts),
      attempts.map(() => false),
    );
    replace(t, rules, { [action]: [[]] });
    assert.deepEqual(
      await outcomesOf(attempts),
      attempts.map(() => true),
    );
  });
}
