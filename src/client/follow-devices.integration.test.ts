/** Tests for `MusterClient.followDevices`. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { type TestCluster, testCluster, testForwardingServer } from '../daemon/testing/cluster.ts';
import { connect } from './connect.ts';
import type { FollowedDevices } from './follow-devices.ts';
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

async function next(devices: AsyncGenerator<FollowedDevices>): Promise<FollowedDevices> {
  const { value, done } = await devices.next();
  assert.ok(done !== true);
  return value;
}

test('yields a snapshot, then an update when a node joins, reusing unchanged rows', async () => {
  const devices = client.followDevices();
  const first = await next(devices);
  assert.deepEqual(
    first.nodes.map(({ name }) => name),
    ['first'],
  );
  await cluster.join('pi');
  const second = await next(devices);
  assert.deepEqual(second.nodes.map(({ name }) => name).toSorted(), ['first', 'pi']);
  assert.equal(second.nodes[0], first.nodes[0]);
  assert.equal(second.knownBy, null);
  await devices.return(undefined);
});

test('the stream resumes after a lost connection', async () => {
  const https = () => [{ id: cluster.controller.id, https: cluster.controller.https }];
  const member = await cluster.join('box');
  const one = await testForwardingServer(cluster, member, https);
  const through = await connect({ socketPath: one.socketPath });
  const devices = through.followDevices();
  await next(devices);
  await one.apiServer.stop();
  await cluster.join('later');
  const other = await testForwardingServer(cluster, member, https);
  const { nodes } = await next(devices);
  assert.ok(nodes.some(({ name }) => name === 'later'));
  await devices.return(undefined);
  await through.close();
  await other.apiServer.stop();
});
