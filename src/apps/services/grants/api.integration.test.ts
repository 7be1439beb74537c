/** Tests what grants on services, volumes and secrets allow, and how they end. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../../tests/support/until.ts';
import { runCli } from '../../../cli/testing.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import { unrestrictedLending } from '../../../domain/nodes/lending-rules.ts';
import { admitted } from '../../../domain/testing.ts';
import { commitWith } from '../../../platform/store/controller/collection.ts';
import type { GrantChangeView, GrantView } from './api.ts';

const { cluster, client } = await startCluster();
const admin = await cluster.key('admin');

/** Returns a function that sends a request with the key, asserts its status and returns its data. */
function callerOf(key: string) {
  return async (status: number, route: string, json?: object) => {
    const [method = '', path] = route.split(' ');
    const response = await client.call(method, `/api/v1/${path}`, { key, json });
    assert.equal(response.status, status, `${route}: ${response.text}`);
    return status < 400 ? response.json.data : Object(response.json);
  };
}

const asAdmin = callerOf(admin);

async function newKey(name: string): Promise<string> {
  const { key }: { key: string } = await asAdmin(201, 'POST keys', {
    name,
    role: 'submitter',
  });
  return key;
}

const newUser = (name: string) =>
  asAdmin(201, 'POST users', { name, role: 'submitter', password: 'a long password' });

await newUser('bob');
const annKey = await newKey('ann');
const bobKey = await cluster.login('bob');
const ann = callerOf(annKey);
const bob = callerOf(bobKey);
const eve = callerOf(await newKey('eve'));
const base = { command: ['true'], queue_if_unsatisfiable: true };
const withSecret = (name: string) => ({ ...base, secrets: { [name]: name } });
const withVolume = (name: string, mount = {}) => ({
  ...base,
  volumes: [{ name, target: '/data', ...mount }],
});

async function grantToBob(kind: string, name: string, access = 'read'): Promise<void> {
  await ann(200, 'POST grants', { kind, name, grantee: 'user:bob', access });
  await bob(200, 'POST grants/accept', { kind, name });
}

async function shareSecret(name: string): Promise<void> {
  await ann(200, 'POST secrets', { name, value: 'x' });
  await grantToBob('secret', name);
}

const revoke = (kind: string, name: string): Promise<GrantChangeView> =>
  ann(200, 'POST grants/revoke', { kind, name, grantee: 'user:bob' });

const createVolume = (name: string, owner: string) =>
  cluster.modules.volumes.volumes.place({
    name,
    owner,
    ownerId: cluster.modules.accounts.identities.principalIdOf(owner),
    nodeId: cluster.joined.nodeId,
    createdAt: Date.now(),
  });

const activeTasksWith = (secret: string) =>
  [...cluster.queue.dispatcher.activeTasks()].filter(({ spec }) => spec.secrets?.[secret]);

test('a secret grant allows use, but not replacing, removing or granting', async () => {
  await shareSecret('A');
  const grant = { kind: 'secret', name: 'A', grantee: 'key:eve' };
  await bob(201, 'POST tasks', withSecret('A'));
  await eve(403, 'POST tasks', withSecret('A'));
  await bob(403, 'POST secrets', { name: 'A', value: 'y' });
  await bob(403, 'DELETE secrets/A');
  await bob(403, 'POST grants', grant);
  await eve(404, 'POST grants/accept', { kind: 'secret', name: 'A' });
  await eve(403, 'POST grants/revoke', { ...grant, grantee: 'user:bob' });
  await ann(400, 'POST grants', { ...grant, access: 'write' });
  await ann(400, 'POST grants', { ...grant, grantee: 'key:ann' });
  for (const grantee of ['bob', 'user:nobody', 'local'])
    await ann(404, 'POST grants', { ...grant, grantee });
  const audit = await client.call('GET', '/api/v1/audit', { key: admin });
  assert.match(
    audit.text,
    /"key:ann","action":"secret\.grant","subject":"A".*read access for user:bob/,
  );
  assert.match(audit.text, /"user:bob","action":"secret\.grant\.accept"/);
});

test('a volume grant allows only the granted kind of mount', async () => {
  await createVolume('files', 'key:ann');
  await grantToBob('volume', 'files');
  const reader: { id: string } = await bob(
    201,
    'POST tasks',
    withVolume('files', { read_only: true }),
  );
  await bob(403, 'POST tasks', withVolume('files'));
  await ann(200, 'POST grants', {
    kind: 'volume',
    name: 'files',
    grantee: 'user:bob',
    access: 'write',
  });
  await bob(403, 'POST tasks', withVolume('files'));
  await bob(200, 'POST grants/accept', { kind: 'volume', name: 'files' });
  const writer: { id: string } = await bob(201, 'POST tasks', withVolume('files'));
  await bob(403, 'PUT volumes/files/archive?replace=true');
  await bob(403, 'GET volumes/files/archive');
  await bob(403, 'POST applications/files/move', { node: 'first' });
  await bob(403, 'POST applications/files/backup', { to: 'first' });
  await bob(403, 'DELETE volumes/files');
  const reduced: GrantChangeView = await ann(200, 'POST grants', {
    kind: 'volume',
    name: 'files',
    grantee: 'user:bob',
  });
  assert.deepEqual([reduced.state, reduced.stopped], ['active', [writer.id]]);
  assert.deepEqual((await revoke('volume', 'files')).stopped, [reader.id]);
});

test('a read grant lets the node write nothing into the volume', async () => {
  await createVolume('empty', 'key:ann');
  await grantToBob('volume', 'empty');
  await bob(403, 'POST tasks', withVolume('empty', { read_only: true, subpath: 'new' }));
  const { id }: { id: string } = await bob(201, 'POST tasks', {
    ...withVolume('empty', { read_only: true, no_copy: false }),
    image: 'example.com/planted',
  });
  assert.partialDeepStrictEqual(cluster.queue.dispatcher.task(id)?.spec.volumes, [
    { no_copy: true },
  ]);
});

test('an admin cannot retry a task whose volume grant was revoked', async () => {
  await createVolume('lent', 'key:ann');
  await grantToBob('volume', 'lent', 'write');
  const { id }: { id: string } = await bob(201, 'POST tasks', withVolume('lent'));
  await asAdmin(201, `POST tasks/${id}/retry`, {});
  await revoke('volume', 'lent');
  await asAdmin(403, `POST tasks/${id}/retry`, {});
  // The next change deletes the revoked grant, because only finished tasks refer to the volume.
  await shareSecret('NEXT');
  await asAdmin(409, `POST tasks/${id}/retry`, {});
});

test('a service grant never allows changing the spec', async () => {
  await ann(200, 'POST secrets', { name: 'OWN', value: 'x' });
  await ann(200, 'POST services', { name: 'db', spec: base });
  const spec = { ...withSecret('OWN'), env: { TOKEN: 's3cret' }, links: { db: 5432 } };
  await ann(200, 'POST services', { name: 'web', spec });
  const linking = { ...base, links: { web: 80 } };
  await bob(403, 'POST tasks', linking);
  await grantToBob('service', 'web');
  const linked: { id: string } = await bob(201, 'POST tasks', linking);
  const refusal = await bob(403, 'POST services/web/stop', {});
  assert.match(JSON.stringify(refusal), /a write grant/);
  await grantToBob('service', 'web', 'write');
  for (const action of ['stop', 'start', 'restart'])
    await bob(200, `POST services/web/${action}`, {});
  await bob(200, 'POST services/web/scale', { replicas: 2 });
  await bob(403, 'POST services/web/update', { change: { command: ['env'] } });
  await bob(403, 'POST services', { name: 'web', spec: base });
  await bob(403, 'POST services/web/rollback', {});
  await bob(403, 'DELETE services/web');
  await bob(403, 'POST tasks', { ...base, links: { db: 5432 } });
  assert.doesNotMatch(JSON.stringify(await bob(200, 'GET services/web')), /s3cret/);
  const replica = await until('a replica exists', () => activeTasksWith('OWN')[0]);
  await bob(403, `POST tasks/${replica.id}/retry`, {});
  assert.deepEqual((await revoke('service', 'web')).stopped, [linked.id]);
  await bob(403, 'POST services/web/stop', {});
});

test('an unaccepted grant does not let a squatter receive data', async () => {
  await createVolume('pgdata', 'key:eve');
  const grant = { kind: 'volume', name: 'pgdata', access: 'write' };
  const offer: GrantView = await eve(200, 'POST grants', { ...grant, grantee: 'user:bob' });
  assert.equal(offer.state, 'pending');
  await bob(403, 'POST services', { name: 'pg', spec: withVolume('pgdata') });
  const { key }: { key: string } = await asAdmin(201, 'POST keys', {
    name: 'ops',
    role: 'admin',
  });
  await eve(200, 'POST grants', { ...grant, grantee: 'key:ops' });
  const other = callerOf(key);
  await other(409, 'POST services', { name: 'pg', spec: withVolume('pgdata') });
  await other(200, 'POST grants/accept', { kind: 'volume', name: 'pgdata' });
  await other(200, 'POST services', { name: 'pg', spec: withVolume('pgdata') });
  await bob(200, 'POST grants/revoke', { kind: 'volume', name: 'pgdata', grantee: 'user:bob' });
});

test('revocation stops tasks, job arrays, schedules and services, and they cannot restart', async () => {
  await shareSecret('B');
  const spec = withSecret('B');
  const own: { id: string } = await ann(201, 'POST tasks', spec);
  const task: { id: string } = await bob(201, 'POST tasks', spec);
  const array: { id: string } = await bob(201, 'POST arrays', {
    spec,
    array: { first: 1, last: 2 },
  });
  const schedule: { id: string } = await bob(201, 'POST schedules', { cron: '0 3 1 1 *', spec });
  await bob(200, 'POST services', { name: 'app', spec });
  assert.deepEqual((await revoke('secret', 'B')).stopped, ['app', schedule.id, array.id, task.id]);
  await until('only the owner’s task is left', () => activeTasksWith('B').length === 1);
  assert.equal(activeTasksWith('B')[0]?.id, own.id);
  // A later change deletes obsolete grants, and must keep this one.
  await shareSecret('OTHER');
  await bob(403, `POST tasks/${task.id}/retry`, {});
  for (const caller of [bob, asAdmin]) {
    await caller(403, `POST schedules/${schedule.id}/resume`, {});
    for (const action of ['start', 'restart']) await caller(403, `POST services/app/${action}`, {});
  }
  await bob(404, 'POST grants/accept', { kind: 'secret', name: 'B' });
  await grantToBob('secret', 'B');
  await bob(200, 'POST services/app/start', {});
});

test('a rollback cannot bring back a revoked grant', async () => {
  const { services } = cluster;
  for (const name of ['before', 'after']) {
    await shareSecret('C');
    await bob(200, 'POST services', { name, spec: withSecret('C') });
    const deployed = services.find(name);
    assert.ok(deployed);
    await services.save({ ...deployed, isProven: true }, commitWith());
    if (name === 'after') await revoke('secret', 'C');
    await bob(200, 'POST services', {
      name,
      spec: base,
      confirmed_losses: [`the secret C of ${name}`],
    });
    if (name === 'before') {
      assert.equal(services.find(name)?.earlier.length, 1);
      await revoke('secret', 'C');
    }
    assert.deepEqual([services.find(name)?.earlier, services.find(name)?.isStopped], [[], false]);
  }
});

test('a rollback drops a secret only with confirmation, and does not recreate a removed volume', async () => {
  const { services } = cluster;
  await shareSecret('OWN');
  for (const spec of [base, withSecret('OWN')]) {
    await bob(200, 'POST services', { name: 'back', spec });
    await services.save(
      { ...(services.find('back') ?? assert.fail()), isProven: true },
      commitWith(),
    );
  }
  const consent = { confirmed_losses: ['the secret OWN of back'] };
  await bob(409, 'POST services/back/rollback', {});
  const stored = services.find('back') ?? assert.fail();
  const spec = admitted({ ...stored.spec, volumes: { gone: '/data' } });
  await services.save({ ...stored, earlier: [{ generation: 1, spec }] }, commitWith());
  await bob(409, 'POST services/back/rollback', consent);
  await services.save(stored, commitWith());
  await bob(200, 'POST services/back/rollback', consent);
});

test('a grant does not survive the re-creation of its grantee or resource', async () => {
  await shareSecret('D');
  await ann(200, 'DELETE secrets/D');
  await eve(200, 'POST secrets', { name: 'D', value: 'y' });
  await bob(403, 'POST tasks', withSecret('D'));
  assert.deepEqual(await bob(200, 'GET grants?kind=secret&name=D'), []);

  await newUser('carl');
  const grant = { kind: 'secret', name: 'D', grantee: 'user:carl' };
  await asAdmin(200, 'POST grants', grant);
  const task: { id: string } = await callerOf(await cluster.login('carl'))(
    201,
    'POST tasks',
    withSecret('D'),
  );
  await asAdmin(200, 'DELETE users/carl?work=keep');
  // The API rejects the name while the earlier user's task is active, so bypass it.
  const carl = { name: 'carl', role: 'submitter', password: 'a long password' } as const;
  await cluster.modules.accounts.users.create(carl, commitWith());
  const successor = callerOf(await cluster.login('carl'));
  await successor(403, 'POST tasks', withSecret('D'));
  await successor(404, 'POST grants/accept', { kind: 'secret', name: 'D' });
  const [orphaned]: GrantView[] = await eve(200, 'GET grants?kind=secret&name=D');
  assert.equal(orphaned?.state, 'orphaned');
  const revoked: GrantChangeView = await eve(200, 'POST grants/revoke', grant);
  assert.deepEqual(revoked.stopped, [task.id]);
});

test('a starting controller finishes an interrupted revocation', async () => {
  await shareSecret('E');
  await bob(201, 'POST tasks', withSecret('E'));
  const { grants } = cluster.modules.accounts;
  const record = grants.all.find(({ resource }) => resource.name === 'E');
  assert.ok(record);
  await grants.save({ ...record, offered: null, accepted: null }, () => false, commitWith());
  assert.equal(activeTasksWith('E').length, 1);
  await cluster.modules.grants.start?.();
  assert.deepEqual(activeTasksWith('E'), []);
});

test('the CLI grants, accepts, lists and revokes', async () => {
  const cli = async (key: string, line: string) => {
    const env = {
      MUSTER_SERVER: `https://127.0.0.1:${cluster.apiServer.port}`,
      MUSTER_API_KEY: key,
    };
    const { code, stdout, stderr } = await runCli(line.split(' '), { env });
    assert.equal(code, 0, stderr);
    return stdout + stderr;
  };
  await createVolume('models', 'key:ann');
  assert.match(
    await cli(annKey, 'volumes grant models user:bob --write'),
    /must now run: muster volumes accept models/,
  );
  await cli(bobKey, 'volumes accept models');
  assert.match(
    await cli(bobKey, 'volumes list-grants'),
    /models +key:ann +user:bob +write +active/,
  );
  assert.match(await cli(annKey, 'volumes grant models user:bob --revoke'), /revoked/);
  assert.match(await cli(annKey, 'volumes list-grants models'), /no grants/);
});

test('a grant on a share covers the paths in it, and revoking it stops their users', async (t) => {
  const rules = {
    ...unrestrictedLending,
    directories: ['/srv/a'],
    writable_directories: ['/srv/a'],
  };
  const state = {
    is_open: false,
    reasons: [],
    next_change_at: null,
    cpus: 1,
    memory_bytes: 1 << 30,
  };
  const worker = new TestWorker(cluster, await cluster.join('nas'), {
    lending: { ...state, rules },
  });
  t.after(() => {
    worker.disconnect();
    return worker.http.close();
  });
  await until('the node has registered', () => cluster.nodeDirectory.find('nas').lending);
  const mounting = (source: string, writable = false) => ({
    ...base,
    mounts: [{ source, target: '/data', writable }],
  });
  const grant = { kind: 'share', name: '/srv/a', grantee: 'user:bob' };
  await bob(403, 'POST tasks', mounting('/srv/a'));
  await bob(403, 'POST grants', grant);
  await asAdmin(404, 'POST grants', { ...grant, name: '/srv/a/part' });
  const granted = await runCli(['shares', 'grant', '/srv/a', 'user:bob'], { home: cluster.home });
  assert.equal(granted.code, 0, granted.stderr);
  const { id }: { id: string } = await bob(201, 'POST tasks', mounting('/srv/a/part'));
  for (const spec of [mounting('/srv/a', true), mounting('/srv/ab'), mounting('/srv')])
    await bob(403, 'POST tasks', spec);
  await eve(403, 'POST tasks', mounting('/srv/a'));
  const { stopped }: GrantChangeView = await asAdmin(200, 'POST grants/revoke', grant);
  assert.deepEqual(stopped, [id]);
});
