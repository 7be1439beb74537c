import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { refuseTooMany } from '../../platform/store/controller/collection.ts';

/** What happens while a registry, which may be that of whoever deploys, takes its time. */
let meanwhile = async () => {};

const { cluster, client } = await startCluster({
  imageByDigest: async () => {
    await meanwhile();
    return null;
  },
});
const ours = await cluster.key('submitter');
const theirs = await cluster.key('submitter');

const call = async (method: string, path: string, json: object, key = ours) =>
  (await client.call(method, `/api/v1/${path}`, { key, json })).status;

test('a service has no secret that became that of others while its image was asked for', async () => {
  const spec = { command: ['env'], image: 'x', queue_if_unsatisfiable: true };
  const secrets = { DB: 'DB' };
  assert.equal(await call('POST', 'services', { name: 'plain', spec }), 200);
  const deploy = () => call('POST', 'services', { name: 'db', spec: { ...spec, secrets } });
  const update = () => call('POST', 'services/plain/update', { change: { image: 'y', secrets } });
  for (const change of [deploy, update]) {
    assert.equal(await call('POST', 'secrets', { name: 'DB', value: 'ours' }), 200);
    meanwhile = async () => {
      assert.equal(await call('DELETE', 'secrets/DB', {}), 200);
      assert.equal(await call('POST', 'secrets', { name: 'DB', value: 'theirs' }, theirs), 200);
    };
    assert.equal(await change(), 403);
    meanwhile = async () => {};
    assert.equal(await call('DELETE', 'secrets/DB', {}, theirs), 200);
  }
});

test('who took a name in advance gets nothing of those who may do more', async () => {
  const operator = await cluster.key('operator');
  const own = { command: ['env'], queue_if_unsatisfiable: true };
  const spec = { ...own, env: { TOKEN: 'x' }, secrets: { PROD: 'PROD' } };
  assert.equal(await call('POST', 'secrets', { name: 'PASSWORD', value: 'junk' }), 200);
  assert.equal(await call('POST', 'services', { name: 'postgres', spec: own }), 200);
  const kept = { ...own, volumes: { pgdata: '/data' } };
  const volumes = { pgdata: '/var/db' };
  assert.equal(await call('POST', 'tasks', kept), 201);

  const asOperator = (path: string, json: object) => call('POST', path, json, operator);
  assert.equal(await asOperator('secrets', { name: 'PROD', value: 'prod' }), 200);
  assert.equal(await asOperator('secrets', { name: 'PASSWORD', value: 'prod' }), 409);
  assert.equal(await asOperator('services', { name: 'postgres', spec }), 409);
  assert.equal(await asOperator('services', { name: 'db', spec: { ...own, volumes } }), 409);
  // To change what is somebody's is another thing, and hands over only what is said.
  const update = (change: object) => asOperator('services/postgres/update', { change });
  assert.equal(await update({ secrets: { PROD: 'PROD' } }), 409);
  assert.equal(await update({ env: { LEVEL: 'debug' }, secrets: { PASSWORD: 'PASSWORD' } }), 200);

  // Others that may do as much are trusted as much.
  const colleague = await cluster.key('operator');
  assert.equal(await asOperator('services', { name: 'db', spec }), 200);
  assert.equal(await call('POST', 'services', { name: 'db', spec: own }, colleague), 200);
  assert.equal(await call('POST', 'secrets', { name: 'PROD', value: 'new' }, colleague), 200);
});

test('an operator changes a service that has what its owner may not use any more', async () => {
  const operator = await cluster.key('operator');
  const local = new TestClient(`${cluster.home}/muster.sock`);
  const password = 'correct horse battery';
  const user = { name: 'ann', role: 'operator', password };
  assert.equal((await local.call('POST', '/api/v1/users', { json: user })).status, 201);
  const signedIn = await client.call('POST', '/api/v1/session', {
    json: { name: 'ann', password },
  });
  const cookie = String(signedIn.headers['set-cookie']).split(';')[0] ?? '';
  const headers = { origin: `https://127.0.0.1:${cluster.door.port}` };
  const asAnn = async (path: string, json: object) =>
    (await client.call('POST', `/api/v1/${path}`, { cookie, headers, json })).status;

  for (const name of ['OPS', 'MORE']) {
    assert.equal(await call('POST', 'secrets', { name, value: 'ours' }, operator), 200);
  }
  const own = { command: ['env'], queue_if_unsatisfiable: true };
  const spec = { ...own, secrets: { OPS: 'OPS' } };
  assert.equal(await asAnn('services', { name: 'shop', spec }), 200);
  const volumes = { books: '/data' };
  for (const name of ['books', 'books.2']) {
    assert.equal(await asAnn('tasks', { ...own, volumes: { [name]: '/data' } }), 201);
  }
  const ledger = { name: 'ledger', spec: { ...own, volumes }, replicas: 2 };
  assert.equal(await call('POST', 'services', ledger, operator), 200);
  const demoted = { json: { role: 'submitter' } };
  assert.equal((await local.call('POST', '/api/v1/users/ann/role', demoted)).status, 200);

  const update = (change: object, service = 'shop') =>
    call('POST', `services/${service}/update`, { change }, operator);
  assert.equal(await update({ env: { LEVEL: 'debug' } }), 200);
  const shown = await local.call('GET', '/api/v1/services/shop');
  assert.match(shown.text, /"secrets":\{"OPS":"OPS"\}/);
  assert.equal(await update({ env: { LEVEL: 'debug' } }, 'ledger'), 200);
  // What it does not have yet, nobody hands to who may not use it; and its owner changes nothing about it.
  assert.equal(await update({ secrets: { MORE: 'MORE' } }), 409);
  assert.equal(await asAnn('services/shop/update', { change: { command: ['cat'] } }), 403);
});

test('nobody keeps others from having secrets, services, volumes and schedules', () => {
  const greedy = Array.from({ length: 50 }, () => ({ owner: 'key:greedy' }));
  const make = (owner: string) => refuseTooMany('secrets', greedy, owner, 100);
  assert.throws(() => make('key:greedy'), { code: 'RESOURCE_EXHAUSTED' });
  assert.doesNotThrow(() => make('key:modest'));
});
