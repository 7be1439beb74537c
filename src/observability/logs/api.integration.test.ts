import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testForwardingServer } from '../../daemon/testing/cluster.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import type { LogLineView } from './model/log-line.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('operator');

const messages = (lines: unknown) =>
  // What the route answers.
  (lines as readonly LogLineView[]).map(({ message }) => message);

test('the log of the daemon that answers is read by level, under both of its addresses', async () => {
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

test('a node that is not connected has a log that is read on it', async () => {
  await cluster.join('away');
  const answer = await client.call('GET', '/api/v1/nodes/away/logs', { key });
  assert.equal(answer.status, 503);
  assert.equal(answer.json.message, 'away is not connected');
  assert.equal((await client.call('GET', '/api/v1/nodes/none/logs', { key })).status, 404);
  assert.equal((await client.call('GET', '/api/v1/node/logs?level=loud', { key })).status, 400);
});

test('whoever asks a node over the network for its own log gets that of no other', async () => {
  const { door } = await testForwardingServer(cluster, await cluster.join('asked'));
  const there = new TestClient(door);
  try {
    const answer = await there.call('GET', '/api/v1/node/logs', { key });
    assert.equal(answer.json.message, 'asked is not connected');
  } finally {
    await there.close();
    await door.stop();
  }
});

test('at its own socket a node shows its own log, also without a controller', async () => {
  const member = await cluster.join('alone');
  const { door, socketPath } = await testForwardingServer(cluster, member, () => []);
  const local = new TestClient(socketPath);
  try {
    const answer = await local.call('GET', '/api/v1/node/logs?level=warn');
    assert.deepEqual(messages(answer.json.data), ['a line of warn', 'a line of error']);
  } finally {
    await local.close();
    await door.stop();
  }
});

test('a node that sends a log without end is cut off', async () => {
  const worker = new TestWorker(cluster, await cluster.join('chatty'));
  const line = { time: new Date(0).toISOString(), level: 'info', msg: 'x'.repeat(10_000) };
  const cut = worker.sendWithoutEnd('node_log_request', `${JSON.stringify(line)}\n`);
  const answer = await client.call('GET', '/api/v1/nodes/chatty/logs?lines=10', { key });
  assert.deepEqual([answer.status, answer.json['error_code']], [503, 'UNAVAILABLE']);
  await cut;
  await worker.http.close();
});
