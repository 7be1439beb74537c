/** Tests how request ids are assigned, and who may read the records of a request. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { testForwardingServer } from '../../daemon/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import type { RequestRecordsView } from './api.ts';

const { cluster, client } = await startCluster();
const admin = await cluster.key('admin');
const headers = { 'x-muster-request-id': 'chosen', 'x-request-id': 'chosen' };

test('a client cannot choose the id of its request', async (t) => {
  const { apiServer } = await testForwardingServer(cluster, await cluster.joinStandby('other'));
  const remote = new TestClient(apiServer);
  t.after(async () => {
    await remote.close();
    await apiServer.stop();
  });
  for (const via of [client, remote]) {
    for (const key of [admin, 'wrong']) {
      const response = await via.call('GET', '/api/v1/keys', { key, headers });
      assert.match(String(response.headers['x-request-id']), /^[0-9a-f]{12}-\w+$/);
      assert.ok(response.text.includes(`"request_id":"${response.headers['x-request-id']}"`));
    }
  }
});

test('a failed request is logged without its path, and only if it is authenticated', async () => {
  const anonymous = await client.call('GET', '/api/v1/tasks');
  const response = await client.call('GET', '/api/v1/tasks/hunter2', { key: admin });
  const id = String(response.headers['x-request-id']);
  await until('the request is logged', () => JSON.stringify(cluster.log.lines).includes(id));
  assert.doesNotMatch(JSON.stringify(cluster.log.lines), /hunter2/);
  assert.ok(!JSON.stringify(cluster.log.lines).includes(`"${anonymous.headers['x-request-id']}"`));
});

test('only admins receive audit entries, and a node that is offline is reported', async () => {
  await cluster.join('offline');
  const created = await client.call('POST', '/api/v1/keys', {
    key: admin,
    json: { name: 'new', role: 'admin', scopes: ['cluster', 'nodes'] },
  });
  const { key: scoped }: { key: string } = created.json.data;
  const search = async (key: string): Promise<RequestRecordsView> => {
    const path = `/api/v1/requests/${created.headers['x-request-id']}/logs`;
    return JSON.parse((await client.call('GET', path, { key })).text).data;
  };
  const audited = ({ entries }: RequestRecordsView) =>
    entries.filter(({ source }) => source === 'audit').map(({ message }) => message);
  const all = await search(admin);
  const some = await search(scoped);
  assert.deepEqual([audited(all), audited(some)], [['key.create'], []]);
  assert.match(all.warnings.join('\n'), /the log of node offline was not searched/);
  assert.match(some.warnings.join('\n'), /the audit log was not searched/);
});
