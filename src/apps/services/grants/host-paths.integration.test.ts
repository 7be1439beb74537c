/** Tests that admission, launches and copies apply the current rights of an owner to host paths. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { runCli } from '../../../cli/testing.ts';
import { Authoriser } from '../../../cluster/access/controller.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../../daemon/testing/worker.ts';
import { unrestrictedLending } from '../../../domain/nodes/lending-rules.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { admitted } from '../../../domain/testing.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import { Repositories } from '../../backups/controller/repositories.ts';
import { GrantedAccess } from './controller.ts';

const { cluster, client } = await startCluster();

/** Returns a function that sends a request with the key, and asserts the start of its status. */
const callerOf =
  (key: string) =>
  async (status: 20 | 400 | 403, path: string, json: object = {}) => {
    const response = await client.call('POST', `/api/v1/${path}`, { key, json });
    assert.ok(String(response.status).startsWith(String(status)), `${path}: ${response.text}`);
    return response;
  };
const admin = callerOf(await cluster.key('admin'));

const newUser = async (name: string, role: 'submitter' | 'admin') =>
  callerOf(await cluster.login(name, role));
const bob = await newUser('bob', 'submitter');

async function newWorker(name: string) {
  const rules = {
    ...unrestrictedLending,
    directories: ['/srv/a'],
    writable_directories: ['/srv/a'],
    named_directories: { [`of-${name}`]: '/srv/a' },
  };
  const state = {
    is_open: true,
    reasons: [],
    next_change_at: null,
    cpus: 4,
    memory_bytes: 2 ** 32,
  };
  const joined = await cluster.join(name);
  const worker = new TestWorker(cluster, joined, { ...forServices, lending: { ...state, rules } });
  const stop = worker.stayOnline();
  after(() => {
    stop();
    return worker.http.close();
  });
  await until('the node has registered', () => cluster.nodeDirectory.find(name).lending);
  return { worker, nodeId: joined.nodeId };
}
const main = await newWorker('main');
const nas = await newWorker('nas');
const share = { source: '/srv/a', target: '/x', writable: true };

/** Creates a volume of bob, and returns the request for a service that has it and no replicas. */
async function idleService(name: string, mounts: readonly object[]) {
  const ownerId = cluster.modules.accounts.identities.principalIdOf('user:bob');
  const volume = { name, owner: 'user:bob', ownerId, nodeId: main.nodeId, createdAt: Date.now() };
  await cluster.modules.volumes.volumes.place(volume);
  const spec = {
    command: ['true'],
    queue_if_unsatisfiable: true,
    volumes: [{ name, target: '/v' }],
    mounts,
  };
  return { name, replicas: 0, spec };
}

/** Stores a replication, as if it had been set up earlier, and returns the error of its next round. */
async function errorOfRound(name: string): Promise<string> {
  const { volumes } = cluster.modules.volumes;
  const { ownerId = '' } = cluster.modules.services.services.find(name) ?? {};
  const step = volumes.replications.put(name, {
    id: name,
    owner: 'user:bob',
    ownerId,
    owners: ['user:bob', ownerId],
    createdAt: Date.now(),
    fromId: main.nodeId,
    toId: nas.nodeId,
    everyMs: 60_000,
    pauseMsMax: 1000,
    startedAt: 0,
    copy: null,
    error: null,
    isFenced: false,
    promotion: null,
    ref: { kind: 'volume', name },
    failover: 'manual',
  });
  await volumes.commit([step]);
  cluster.modules.volumeTransfers.replications.wake();
  return await until('the round fails', () => volumes.replications.get(name)?.error ?? undefined);
}

async function cli(...args: readonly string[]): Promise<void> {
  const { code, stderr } = await runCli([...args], { home: cluster.home });
  assert.equal(code, 0, stderr);
}

test("a mount that names another owner's project is neither admitted nor copied", async () => {
  const mounts = [{ source: '/shop/data', target: '/x', project: 'shop' }];
  const request = await idleService('mine', mounts);
  const refusal = /only the work of an admin may use \S+ of the project shop/;
  assert.match((await bob(403, 'services', request)).text, refusal);
  await bob(20, 'services', { ...request, spec: { ...request.spec, mounts: [] } });
  const { services } = cluster.modules.services;
  const service = services.find('mine');
  assert.ok(service);
  const access = { project: 'shop', node_id: main.nodeId };
  const spec = admitted({ ...service.spec, mounts, host_access: access });
  await services.save({ ...service, spec }, commitWith());
  assert.match(await errorOfRound('mine'), refusal);
});

test('a share is neither copied nor promoted after its grant is revoked', async () => {
  const grant = { kind: 'share', name: '/srv/a', grantee: 'user:bob' };
  await admin(20, 'grants', { ...grant, access: 'write' });
  await bob(20, 'services', await idleService('old', [share]));
  await admin(20, 'grants/revoke', grant);
  const refusal = /\/srv\/a requires a grant/;
  assert.match((await bob(403, 'applications/old/replication', { to: 'nas' })).text, refusal);
  assert.match(await errorOfRound('old'), refusal);
  const { id }: { id: string } = (await bob(20, 'applications/old/promote', { last_copy: true }))
    .json.data;
  const { operations } = cluster.modules.volumeTransfers;
  assert.match(
    await until('the promotion fails', () => operations.show(id).error ?? undefined),
    refusal,
  );
});

test('a grant on the name of a share covers its path only on the node with that share', async () => {
  const grant = (name: string) => ({ kind: 'share', name, grantee: 'user:bob' });
  for (const name of ['of-main', 'of-nas']) {
    const request = await idleService(name, [{ ...share, share: name }]);
    await bob(403, 'services', request);
    await admin(20, 'grants', { ...grant(name), access: 'write' });
    await bob(20, 'services', request);
  }
  assert.match(await errorOfRound('of-nas'), /is not in the share of-nas on main/);
  await admin(20, 'grants/revoke', grant('of-main'));
  assert.ok(cluster.modules.services.services.find('of-main')?.isStopped);
  assert.match(await errorOfRound('of-main'), /requires a grant/);
});

test('a repository loses the grant on a name that is no longer that of its share', async () => {
  await newUser('dora', 'submitter');
  await admin(20, 'grants', {
    kind: 'share',
    name: 'of-nas',
    grantee: 'user:dora',
    access: 'write',
  });
  const { accounts, services, volumes, secrets } = cluster.modules;
  const deps = {
    ...accounts,
    ...services,
    ...volumes,
    ...secrets,
    nodeDirectory: cluster.nodeDirectory,
    access: new Authoriser(accounts.identities, accounts.grants, 'shares'),
  };
  // Without its password, the repository is never opened, so no other dependency is used.
  const repositories = new Repositories({ ...deps, granted: new GrantedAccess(deps) } as never);
  const ownerId = accounts.identities.principalIdOf('user:dora');
  const repository = {
    kind: 'directory',
    location: '/srv/a/backups',
    share: 'of-nas',
    chosenBy: { owner: 'user:dora', ownerId, createdAt: Date.now() },
    password: { name: 'missing', createdAt: 0 },
  } as const;
  const listOn = (nodeId: string) =>
    repositories.list(
      { name: 'shop', nodeId, repository: { ...repository, nodeId } },
      new AbortController().signal,
    );
  await assert.rejects(listOn(nas.nodeId), /the secret missing has been removed/);
  await assert.rejects(listOn(main.nodeId), /requires a grant/);
});

test('a grant on one share does not admit a source with the name of another', async () => {
  const mal = await newUser('mal', 'submitter');
  await admin(20, 'grants', {
    kind: 'share',
    name: 'of-nas',
    grantee: 'user:mal',
    access: 'write',
  });
  const mounts = [{ ...share, source: 'of-main', share: 'of-nas' }];
  assert.match((await mal(403, 'tasks', { command: ['true'], mounts })).text, /requires a grant/);
});

/** Deploys a service on the share, and returns the path that restarts it. */
async function deployOnShare(caller: typeof admin, name: string): Promise<string> {
  await caller(20, 'services', { name, spec: { command: ['true'], mounts: [share] } });
  return `services/${name}/restart`;
}

async function newKey(creator: typeof admin, name: string) {
  const { key }: { key: string } = (await creator(20, 'keys', { name, role: 'admin' })).json.data;
  return callerOf(key);
}

test('disabling or removing a demoted user returns no share to the work of the user or their keys', async () => {
  const eve = await newUser('eve', 'admin');
  const restarts = [
    await deployOnShare(eve, 'of-user'),
    await deployOnShare(await newKey(eve, 'script'), 'of-key'),
  ];
  for (const command of [
    'users role eve submitter',
    'keys remove script --yes',
    'users disable eve',
    'users remove eve --work keep --yes',
  ]) {
    await cli(...command.split(' '));
    for (const path of restarts) assert.match((await admin(403, path)).text, /requires a grant/);
  }
  for (const name of ['of-user', 'of-key']) await admin(20, `services/${name}/stop`);
});

test('the work of a removed key keeps the shares that its role allowed', async () => {
  const restart = await deployOnShare(await newKey(admin, 'ci'), 'rotated');
  await cli('keys', 'remove', 'ci', '--yes');
  await admin(20, restart);
});

test('a host path is not replaced while a task can write to it', async () => {
  const { worker, nodeId } = await newWorker('pi');
  await admin(20, 'tasks', { command: ['true'], mounts: [{ ...share, source: 'of-pi/shop' }] });
  const { task_id: id } = await worker.run();
  const { applications } = cluster.modules.volumeTransfers;
  const lock = (source: string) =>
    applications.lockPaths({ services: [], volumes: [], paths: [] }, [{ nodeId, source }]);
  assert.throws(() => lock('/srv/a/shop/data'), {
    details: `wait for it, or run: muster stop ${id}`,
  });
  lock('/srv/a/blog')[Symbol.dispose]();
});

test("an admin's approved path needs no share, and pins her service until it is removed", async () => {
  const mounts = (approval: object, source = '/srv/media') => [{ source, target: '/m', approval }];
  const request = (approval: object, name = 'media') => {
    return { name, replicas: 0, spec: { command: ['true'], mounts: mounts(approval) } };
  };
  const stored = (): TaskSpec | undefined => cluster.modules.services.services.find('media')?.spec;
  assert.match((await admin(400, 'services', request({}))).text, /--node/);
  for (const { nodeId: origin } of [nas, main]) {
    await admin(20, 'services', request({ origin }));
    assert.equal(stored()?.host_access?.node_id, nas.nodeId);
  }

  const ofBob = request({ origin: nas.nodeId }, 'films');
  await bob(403, 'services', ofBob);
  await bob(403, 'services', { ...ofBob, spec: { ...stored(), name: 'films' } });
  await bob(20, 'services', { ...ofBob, spec: { command: ['true'] } });
  await admin(403, 'services/films/update', { change: ofBob.spec });

  await admin(400, 'services/media/update', { change: { mounts: mounts({}, '/run') } });
  await admin(20, 'services/media/update', { change: { mounts: mounts({}, '/srv/a') } });
  assert.deepEqual(
    [stored()?.mounts, stored()?.host_access],
    [[{ source: '/srv/a', target: '/m' }], undefined],
  );
});
