/** Integration tests for the authorisation of links to services. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import { admitted } from '../../domain/testing.ts';
import { AuditedCommit } from '../../platform/store/controller/collection.ts';

const { cluster, client } = await startCluster();
const ann = await cluster.key('submitter');
const bob = await cluster.key('submitter');
const admin = await cluster.key('admin');

const post = async (key: typeof ann, path: string, json: object = {}) =>
  (await client.call('POST', `/api/v1/${path}`, { key, json })).status;
const remove = async (key: typeof ann, name: string) =>
  (await client.call('DELETE', `/api/v1/services/${name}`, { key })).status;
const plain = { command: ['env'], queue_if_unsatisfiable: true };
const linkedTo = (name: string) => ({ ...plain, links: { [name]: 5432 } });

/** A request for each kind of work that links to the service. */
const requests = (name: string, service: string): [path: string, json: object][] => [
  ['tasks', linkedTo(name)],
  ['tasks/batch', { tasks: [linkedTo(name)] }],
  ['arrays', { spec: linkedTo(name), array: { first: 1, last: 2 } }],
  ['schedules', { spec: linkedTo(name), cron: '0 0 1 1 *' }],
  ['services', { name: service, spec: linkedTo(name) }],
];

test('only the owner of a service and admins can link to it', async () => {
  assert.equal(await post(ann, 'services', { name: 'db', spec: plain }), 200);
  for (const [path, json] of requests('db', 'web')) {
    assert.equal(await post(bob, path, json), 403, path);
    assert.ok((await post(ann, path, json)) < 300, path);
  }
  assert.equal(await post(admin, 'tasks', linkedTo('db')), 201);
  assert.equal(await post(bob, 'services', { name: 'blog', spec: plain }), 200);
  const change = { links: { db: 5432 } };
  assert.equal(await post(bob, 'services/blog/update', { change }), 403);
  assert.equal(await post(admin, 'services/blog/update', { change }), 409);
});

test('a link to a missing service reserves the name for the owner of the link', async () => {
  for (const index of requests('', '').keys()) {
    const name = `later-${index}`;
    const [path = '', json] = requests(name, 'early')[index] ?? [];
    assert.ok((await post(bob, path, json)) < 300, path);
    assert.equal(await post(ann, 'tasks', linkedTo(name)), 403, path);
    for (const key of [ann, admin]) {
      assert.equal(await post(key, 'services', { name, spec: plain }), 409, path);
    }
    assert.equal(await post(bob, 'services', { name, spec: plain }), 200, path);
  }
});

test('another user cannot take over the name of a removed service that is still linked', async () => {
  assert.equal(await post(admin, 'services', { name: 'vault', spec: plain }), 200);
  assert.equal(await post(admin, 'tasks', linkedTo('vault')), 201);
  assert.equal(await remove(admin, 'vault'), 200);
  assert.equal(await post(bob, 'services', { name: 'vault', spec: plain }), 409);
});

test('a rollback cannot restore a link to a service that now belongs to another user', async () => {
  assert.equal(await post(bob, 'services', { name: 'shop', spec: plain }), 200);
  assert.equal(await post(ann, 'services', { name: 'cache', spec: plain }), 200);
  // No node runs here, so the test writes the history that a completed update would leave.
  const { services } = cluster;
  const shop = services.find('shop');
  assert.ok(shop);
  const earlier = [{ generation: 1, spec: admitted({ ...shop.spec, ...linkedTo('cache') }) }];
  for (const isProven of [true, false]) {
    const record = { ...shop, generation: 2, lastGeneration: 2, isProven, earlier };
    await services.save(record, new AuditedCommit([]));
    assert.equal(await post(bob, 'services/shop/rollback'), 403);
  }
});
