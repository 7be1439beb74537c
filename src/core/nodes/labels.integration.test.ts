/** Tests node labels and node lookup through the API. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { NodeView } from './api/nodes.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const worker = new TestWorker(cluster, await cluster.join('nas'));
after(() => worker.http.close());

const label = (...labels: string[]) =>
  client.call('POST', '/api/v1/nodes/nas/labels', { key, json: { labels } });
const submit = () =>
  client.call('POST', '/api/v1/tasks', {
    key,
    json: { command: ['x'], requirements: { node: 'rack=2' } },
  });

test('a task can select a node by label until the label is removed', async () => {
  assert.equal((await submit()).status, 422);
  const labelled = await label('rack=2', 'ssd=yes');
  assert.deepEqual((labelled.json.data as NodeView).labels, { rack: '2', ssd: 'yes' });
  assert.equal((await submit()).status, 201);
  assert.deepEqual(((await label('rack=')).json.data as NodeView).labels, { ssd: 'yes' });
  assert.equal((await submit()).status, 422);
});

test('invalid labels and too many labels are rejected', async () => {
  for (const text of ['rack', '=2', 'a b=2', 'rack=a,b', `${'x'.repeat(64)}=1`]) {
    assert.equal((await label(text)).status, 400, text);
  }
  const many = (from: number) => Array.from({ length: 32 }, (_, at) => `k${from + at}=1`);
  assert.equal((await label(...many(0))).status, 409);
  assert.equal((await label('ssd=', ...many(0).slice(1))).status, 200);
  assert.equal((await label(...many(32))).status, 409);
});

test('a mistyped node name suggests the closest match', async () => {
  const { status, json } = await client.call('GET', '/api/v1/nodes/nsa', { key });
  assert.equal(status, 404);
  assert.equal(json.suggestion, 'did you mean nas?');
});
