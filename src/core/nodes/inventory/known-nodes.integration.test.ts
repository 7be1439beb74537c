/**
 * Tests that a node serves the node stream from its local view while the controller is
 * unreachable.
 */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import {
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../../daemon/testing/cluster.ts';
import type { LiveListEvent, TableSnapshot } from '../../../platform/http/model/live-table.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';

let cluster: TestCluster;
/** Whether the node can reach its controller. */
let isReachable = true;
let forwarding: Awaited<ReturnType<typeof testForwardingServer>>;
let client: TestClient;
let key: string;

before(async () => {
  cluster = await testCluster();
  const nowhere = { id: cluster.controller.id, https: '127.0.0.1:1' };
  forwarding = await testForwardingServer(cluster, await cluster.joinStandby('pi'), () => [
    isReachable ? cluster.controller : nowhere,
  ]);
  client = new TestClient(forwarding.apiServer);
  key = await cluster.key('viewer');
});
after(async () => {
  await client.close();
  await forwarding.apiServer.stop();
  await cluster.stop();
});

const stream = '/stream/nodes?limit=1';

test('a recently authenticated client gets the local view while no controller is reachable', async () => {
  isReachable = true;
  assert.equal((await client.call('GET', stream, { key })).status, 200);
  isReachable = false;
  const { status, text } = await client.call('GET', stream, { key });
  assert.equal(status, 200);
  // The empty id stops a browser from resuming at its last event id from the controller.
  assert.match(text, /^retry: \d+\nevent: snapshot\nid\ndata: /);
  const data: LiveListEvent<TableSnapshot> = JSON.parse(text.slice(text.indexOf('{')));
  assert.equal(data.known_by, 'self');
  assert.deepEqual(Object.keys(data.tables), ['nodes', 'gpus']);
});

test('other clients get 503 because the node cannot authenticate them', async () => {
  isReachable = false;
  const unknown = await cluster.key('admin');
  for (const headers of [{}, { authorization: `Bearer ${unknown}` }, { cookie: 'x=y' }]) {
    assert.equal((await client.call('GET', stream, { headers })).status, 503);
  }
});

test('a cached key is dropped once a controller rejects it', async () => {
  isReachable = true;
  const revokedKey = await cluster.key('viewer');
  assert.equal((await client.call('GET', stream, { key: revokedKey })).status, 200);
  const admin = await cluster.key('admin');
  const id = revokedKey.split('_')[2];
  assert.equal((await client.call('DELETE', `/api/v1/keys/${id}`, { key: admin })).status, 200);
  assert.equal((await client.call('GET', stream, { key: revokedKey })).status, 401);
  isReachable = false;
  assert.equal((await client.call('GET', stream, { key: revokedKey })).status, 503);
});

test('a local user always gets the local view', async () => {
  isReachable = false;
  const local = new TestClient(forwarding.socketPath);
  assert.match((await local.call('GET', stream)).text, /"known_by":"self"/);
  await local.close();
});

test('the local view is also filtered and paged', async () => {
  isReachable = false;
  const local = new TestClient(forwarding.socketPath);
  const { text } = await local.call('GET', '/stream/node-list?filter=absent');
  const { known_by: knownBy, tables }: LiveListEvent<TableSnapshot> = JSON.parse(
    text.slice(text.indexOf('{')),
  );
  assert.deepEqual(
    [knownBy, tables['nodes']?.rows, tables['totals']?.rows.length],
    ['self', [], 1],
  );
  assert.equal((await local.call('GET', '/stream/node-list?sort=absent')).status, 400);
  assert.equal((await client.call('GET', '/stream/node-list')).status, 503);
  await local.close();
});
