/** Tests of reading daemon logs through the HTTP API. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testForwardingServer } from '../../daemon/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { LogLineView } from '../../lib/log-line.ts';
import { TestClient } from '../../platform/http/testing/client.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');

const messages = (lines: unknown) =>
  // The route returns this type.
  (lines as readonly LogLineView[]).map(({ message }) => message);

test('the log of the serving daemon can be filtered by level at both of its paths', async () => {
  for (const path of ['/api/v1/node/logs', '/api/v1/nodes/first/logs']) {
    const all = await client.call('GET', `${path}?level=debug`, { key });
    assert.deepEqual(messages(all.json.data), [
      'a line of debug',
      'a line of info',
      'a line of warn',
      'a line of error',
    ]);
    const few = await client.call('GET', `${path}?level=error`, { key });
    assert.deepEqual(messages(few.json.data), ['a line of error']);
    const followed = await client.call('GET', `${path}?level=error&follow=true`, { key });
    assert.match(followed.text, /^event: line\ndata: \{.*"a line of error".*\}\n\n$/);
  }
});

test('reading the log of a disconnected node returns 503', async () => {
  await cluster.join('away');
  const response = await client.call('GET', '/api/v1/nodes/away/logs', { key });
  assert.equal(response.status, 503);
  assert.equal(response.json.message, 'away is not connected');
  assert.equal((await client.call('GET', '/api/v1/nodes/none/logs', { key })).status, 404);
  assert.equal((await client.call('GET', '/api/v1/node/logs?level=loud', { key })).status, 400);
});

test('a forwarded request for /node/logs refers to the node that received it', async () => {
  const { apiServer: server } = await testForwardingServer(
    cluster,
    await cluster.joinStandby('asked'),
  );
  const remote = new TestClient(server);
  try {
    const response = await remote.call('GET', '/api/v1/node/logs', { key });
    assert.equal(response.json.message, 'asked is not connected');
  } finally {
    await remote.close();
    await server.stop();
  }
});

test('a node serves its own log on the local socket, even without a controller', async () => {
  const joined = await cluster.joinStandby('alone');
  const { apiServer: server, socketPath } = await testForwardingServer(cluster, joined, () => []);
  const local = new TestClient(socketPath);
  try {
    const response = await local.call('GET', '/api/v1/node/logs?level=warn');
    assert.deepEqual(messages(response.json.data), ['a line of warn', 'a line of error']);
  } finally {
    await local.close();
    await server.stop();
  }
});

test('an unbounded log from a node is cut off', async () => {
  const worker = new TestWorker(cluster, await cluster.join('chatty'));
  const line = { time: new Date(0).toISOString(), level: 'info', msg: 'x'.repeat(10_000) };
  const cut = worker.sendWithoutEnd('node_log_request', `${JSON.stringify(line)}\n`);
  const response = await client.call('GET', '/api/v1/nodes/chatty/logs?lines=10', { key });
  assert.deepEqual([response.status, response.json['error_code']], [503, 'UNAVAILABLE']);
  await cut;
  await worker.http.close();
});
