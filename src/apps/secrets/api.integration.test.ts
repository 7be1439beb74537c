/** Tests that secrets, services and volumes cannot be used to gain another user's access. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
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

test('a submitter who squats on a name does not receive data from an operator', async () => {
  const operator = await cluster.key('operator');
  const baseSpec = { command: ['env'], queue_if_unsatisfiable: true };
  const spec = { ...baseSpec, env: { TOKEN: 'x' }, secrets: { PROD: 'PROD' } };
  assert.equal(await call('POST', 'secrets', { name: 'PASSWORD', value: 'junk' }), 200);
  assert.equal(await call('POST', 'services', { name: 'postgres', spec: baseSpec }), 200);
  const withVolume = { ...baseSpec, volumes: { pgdata: '/data' } };
  const volumes = { pgdata: '/var/db' };
  assert.equal(await call('POST', 'tasks', withVolume), 201);

  const asOperator = (path: string, json: object) => call('POST', path, json, operator);
  assert.equal(await asOperator('secrets', { name: 'PROD', value: 'prod' }), 200);
  assert.equal(await asOperator('secrets', { name: 'PASSWORD', value: 'prod' }), 409);
  assert.equal(await asOperator('services', { name: 'postgres', spec }), 409);
  assert.equal(await asOperator('services', { name: 'db', spec: { ...baseSpec, volumes } }), 409);
  // An explicit update of another user's service is allowed, and shares only the fields that it
  // sets.
  const update = (change: object) => asOperator('services/postgres/update', { change });
  assert.equal(await update({ secrets: { PROD: 'PROD' } }), 409);
  assert.equal(await update({ env: { LEVEL: 'debug' }, secrets: { PASSWORD: 'PASSWORD' } }), 200);

  // Users with the same role trust each other.
  const colleague = await cluster.key('operator');
  assert.equal(await asOperator('services', { name: 'db', spec }), 200);
  assert.equal(
    await call('POST', 'services', { name: 'db', spec: { ...spec, env: {} } }, colleague),
    200,
  );
  assert.equal(await call('POST', 'secrets', { name: 'PROD', value: 'new' }, colleague), 200);
});

test('an operator can update a service that uses resources its owner may no longer use', async () => {
  const operator = await cluster.key('operator');
  const local = new TestClient(`${cluster.home}/muster.sock`);
  const password = 'correct horse battery';
  const user = { name: 'ann', role: 'operator', password };
  assert.equal((await local.call('POST', '/api/v1/users', { json: user })).status, 201);
  const signedIn = await client.call('POST', '/api/v1/session', {
    json: { name: 'ann', password },
  });
  const cookie = String(signedIn.headers['set-cookie']).split(';')[0] ?? '';
  const headers = { origin: `https://127.0.0.1:${cluster.apiServer.port}` };
  const asAnn = async (path: string, json: object) =>
    (await client.call('POST', `/api/v1/${path}`, { cookie, headers, json })).status;

  for (const name of ['OPS', 'MORE']) {
    assert.equal(await call('POST', 'secrets', { name, value: 'ours' }, operator), 200);
  }
  const baseSpec = { command: ['env'], queue_if_unsatisfiable: true };
  const spec = { ...baseSpec, secrets: { OPS: 'OPS' } };
  assert.equal(await asAnn('services', { name: 'shop', spec }), 200);
  const volumes = { books: '/data' };
  for (const name of ['books', 'books.2']) {
    assert.equal(await asAnn('tasks', { ...baseSpec, volumes: { [name]: '/data' } }), 201);
  }
  const ledger = {
    name: 'ledger',
    spec: { ...baseSpec, volumes },
    replicas: 2,
    per_replica_volumes: true,
  };
  assert.equal(await call('POST', 'services', ledger, operator), 200);
  const demoted = { json: { role: 'submitter' } };
  assert.equal((await local.call('POST', '/api/v1/users/ann/role', demoted)).status, 200);

  const update = (change: object, service = 'shop') =>
    call('POST', `services/${service}/update`, { change }, operator);
  assert.equal(await update({ env: { LEVEL: 'debug' } }), 200);
  const shown = await local.call('GET', '/api/v1/services/shop');
  assert.match(shown.text, /"secrets":\{"OPS":"OPS"\}/);
  assert.equal(await update({ env: { LEVEL: 'debug' } }, 'ledger'), 200);
  // The operator cannot add another such secret, and the owner cannot change the service.
  assert.equal(await update({ secrets: { MORE: 'MORE' } }), 409);
  assert.equal(await asAnn('services/shop/update', { change: { command: ['cat'] } }), 403);
});

test('one owner cannot use up the limit on secrets, services, volumes or schedules', () => {
  const greedy = Array.from({ length: 50 }, () => ({ owner: 'key:greedy' }));
  const make = (owner: string) => checkOwnerQuota('secrets', greedy, owner, 100);
  assert.throws(() => make('key:greedy'), { code: 'RESOURCE_EXHAUSTED' });
  assert.doesNotThrow(() => make('key:modest'));
});
