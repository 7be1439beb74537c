/** Tests for `MusterClient.followNodes`. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { type TestCluster, testCluster, testForwardingServer } from '../daemon/testing/cluster.ts';
import { connect } from './connect.ts';
import type { FollowedNodes } from './follow-nodes.ts';
import type { MusterClient } from './muster-client.ts';

let cluster: TestCluster;
let client: MusterClient;

before(async () => {
  cluster = await testCluster();
  client = await connect({ socketPath: `${cluster.home}/muster.sock` });
});
after(async () => {
  await client.close();
  await cluster.stop();
});

async function next(stream: AsyncGenerator<FollowedNodes>): Promise<FollowedNodes> {
  const { value, done } = await stream.next();
  assert.ok(done !== true);
  return value;
}

test('yields a snapshot, then an update when a node joins, reusing unchanged rows', async () => {
  const stream = client.followNodes();
  const first = await next(stream);
  assert.deepEqual(
    first.nodes.map(({ name }) => name),
    ['first'],
  );
  await cluster.join('pi');
  const second = await next(stream);
  assert.deepEqual(second.nodes.map(({ name }) => name).toSorted(), ['first', 'pi']);
  assert.equal(second.nodes[0], first.nodes[0]);
  assert.equal(second.knownBy, null);
  await stream.return(undefined);
});

test('the stream resumes after a lost connection', async () => {
  const https = () => [{ id: cluster.controller.id, https: cluster.controller.https }];
  const joined = await cluster.joinStandby('box');
  const one = await testForwardingServer(cluster, joined, https);
  const through = await connect({ socketPath: one.socketPath });
  const stream = through.followNodes();
  await next(stream);
  await one.apiServer.stop();
  await cluster.join('later');
  const other = await testForwardingServer(cluster, joined, https);
  const { nodes } = await next(stream);
  assert.ok(nodes.some(({ name }) => name === 'later'));
  await stream.return(undefined);
  await through.close();
  await other.apiServer.stop();
});
