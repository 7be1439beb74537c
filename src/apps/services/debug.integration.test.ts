/** Tests with whose rights the copy of a service runs. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';

const { cluster, client } = await startCluster();
after(new TestWorker(cluster, await cluster.join('nas'), forServices).stayOnline());
const post = (key: string, path: string, json: object) =>
  client.call('POST', `/api/v1/${path}`, { key, json });

test("the copy of a service runs as the service's owner, not as the admin who debugs it", async () => {
  const bob = await cluster.key('submitter');
  const admin = await cluster.key('admin');
  const service = await post(bob, 'services', {
    name: 'app',
    replicas: 0,
    spec: { command: ['serve'] },
  });
  const { owner } = service.json.data;
  const spec = (await client.call('GET', '/api/v1/services/app/debug', { key: admin })).json.data;

  const copy = await post(admin, 'tasks', spec);
  assert.equal(copy.status, 201, copy.text);
  assert.partialDeepStrictEqual(copy.json.data, { owner });
  assert.equal((await post(await cluster.key('submitter'), 'tasks', spec)).status, 403);
  assert.match((await post(admin, 'tasks/batch', { tasks: [spec] })).text, /only as the owner/);
  await client.call('DELETE', '/api/v1/services/app', { key: bob });
  assert.match((await post(admin, 'tasks', spec)).text, /only as the owner/);
});
