/** Tests that secrets, services and volumes cannot be used to gain another user's access. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import { checkOwnerQuota } from '../../platform/store/controller/collection.ts';

/**
 * Runs during the image lookup. The deploying user may control the registry and delay its response.
 */
let duringLookup = async () => {};

const { cluster, client } = await startCluster({
  imageByDigest: async () => {
    await duringLookup();
    return null;
  },
});
const ownerKey = await cluster.key('submitter');
const otherKey = await cluster.key('submitter');

const call = async (method: string, path: string, json: object, key = ownerKey) =>
  (await client.call(method, `/api/v1/${path}`, { key, json })).status;

test('a service cannot use a secret that changed owner during the image lookup', async () => {
  const spec = { command: ['env'], image: 'x', queue_if_unsatisfiable: true };
  const secrets = { DB: 'DB' };
  assert.equal(await call('POST', 'services', { name: 'plain', spec }), 200);
  const deploy = () => call('POST', 'services', { name: 'db', spec: { ...spec, secrets } });
  const update = () => call('POST', 'services/plain/update', { change: { image: 'y', secrets } });
  for (const change of [deploy, update]) {
    assert.equal(await call('POST', 'secrets', { name: 'DB', value: 'ours' }), 200);
    duringLookup = async () => {
      assert.equal(await call('DELETE', 'secrets/DB', {}), 200);
      assert.equal(await call('POST', 'secrets', { name: 'DB', value: 'theirs' }, otherKey), 200);
    };
    assert.equal(await change(), 403);
    duringLookup = async () => {};
    assert.equal(await call('DELETE', 'secrets/DB', {}, otherKey), 200);
  }
});

test('the usable secrets exclude those of other accounts', async () => {
  assert.equal(await call('POST', 'secrets', { name: 'MINE', value: 'x' }), 200);
  const list = async (query: string, key: string) =>
    (await client.call('GET', `/api/v1/secrets${query}`, { key })).text;
  assert.match(await list('?usable=true', ownerKey), /MINE/);
  assert.doesNotMatch(await list('?usable=true', otherKey), /MINE/);
  assert.match(await list('', otherKey), /MINE/);
});

test('a submitter who squats on a name does not receive data from an admin', async () => {
  const admin = await cluster.key('admin');
  const baseSpec = { command: ['env'], queue_if_unsatisfiable: true };
  const spec = { ...baseSpec, env: { TOKEN: 'x' }, secrets: { PROD: 'PROD' } };
  assert.equal(await call('POST', 'secrets', { name: 'PASSWORD', value: 'junk' }), 200);
  assert.equal(await call('POST', 'services', { name: 'postgres', spec: baseSpec }), 200);
  const withVolume = { ...baseSpec, volumes: { pgdata: '/data' } };
  const volumes = { pgdata: '/var/db' };
  assert.equal(await call('POST', 'tasks', withVolume), 201);

  const asAdmin = (path: string, json: object) => call('POST', path, json, admin);
  assert.equal(await asAdmin('secrets', { name: 'PROD', value: 'prod' }), 200);
  assert.equal(await asAdmin('secrets', { name: 'PASSWORD', value: 'prod' }), 409);
  assert.equal(await asAdmin('services', { name: 'postgres', spec }), 409);
  assert.equal(await asAdmin('services', { name: 'db', spec: { ...baseSpec, volumes } }), 409);
  // An explicit update of another user's service is allowed, and shares only the fields that it
  // sets.
  const update = (change: object) => asAdmin('services/postgres/update', { change });
  assert.equal(await update({ secrets: { PROD: 'PROD' } }), 409);
  assert.equal(await update({ env: { LEVEL: 'debug' }, secrets: { PASSWORD: 'PASSWORD' } }), 200);

  // Users with the same role trust each other.
  const colleague = await cluster.key('admin');
  assert.equal(await asAdmin('services', { name: 'db', spec }), 200);
  assert.equal(
    await call('POST', 'services', { name: 'db', spec: { ...spec, env: {} } }, colleague),
    200,
  );
  assert.equal(await call('POST', 'secrets', { name: 'PROD', value: 'new' }, colleague), 200);
});

test('one owner cannot use up the limit on secrets, services, volumes or schedules', () => {
  const greedy = Array.from({ length: 50 }, () => ({ owner: 'key:greedy' }));
  const make = (owner: string) => checkOwnerQuota('secrets', greedy, owner, 100);
  assert.throws(() => make('key:greedy'), { code: 'RESOURCE_EXHAUSTED' });
  assert.doesNotThrow(() => make('key:modest'));
});

test('create_only never replaces a secret', async () => {
  const create = (value: string) =>
    call('POST', 'secrets', { name: 'ONCE', value, create_only: true });
  assert.deepEqual([await create('first'), await create('second')], [200, 409]);
});
