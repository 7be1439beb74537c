/** Tests a forwarding node and the TypeScript client while the leader changes. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { after, before, beforeEach, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { WebSocket, WebSocketServer } from 'ws';
import { until } from '../../../tests/support/until.ts';
import { connect } from '../../client/connect.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { noLeaderError } from '../../core/high-availability/model/no-leader.ts';
import {
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../daemon/testing/cluster.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import type { ForwardTarget } from './forwarder.ts';
import { failoverMsMax } from './model/failover.ts';

let cluster: TestCluster;
let node: Awaited<ReturnType<typeof testForwardingServer>>;
let client: MusterClient;
let worker: TestWorker;
/** A leader that accepts requests and WebSockets, and never responds to the requests. */
let frozen: ForwardTarget;
let closeFrozen: () => void;
let frozenRequests: number;
let leader: ForwardTarget | null;
let lookups: number;
let expiredHolds: number;
let skippedMs = 0;

before(async () => {
  cluster = await testCluster();
  const joined = await cluster.joinStandby('frozen');
  const { nodeId, credentials } = joined;
  worker = new TestWorker(cluster, joined);
  const server = createServer({ key: credentials.keyPem, cert: credentials.certificatePem }, () => {
    frozenRequests += 1;
  });
  const sockets = new WebSocketServer({ server });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  frozen = { id: nodeId, https: `127.0.0.1:${(server.address() as AddressInfo).port}` };
  closeFrozen = () => {
    sockets.close();
    server.close().closeAllConnections();
  };
  const system = createSystemClock();
  const clock: Clock = {
    now: () => system.now() + skippedMs,
    wallNow: () => system.wallNow(),
    after: (ms, run) => system.after(ms, run),
  };
  const leaders = () => {
    lookups += 1;
    return leader ? [leader] : [];
  };
  const noLeader = () => {
    expiredHolds += 1;
    return noLeaderError(['nas']);
  };
  const failover = { clock, isPossible: () => true, noLeader };
  node = await testForwardingServer(cluster, await cluster.joinStandby('pi'), leaders, {
    failover,
  });
  client = await connect({ socketPath: node.socketPath });
});
beforeEach(() => {
  [leader, lookups, frozenRequests, expiredHolds] = [null, 0, 0, 0];
});
after(async () => {
  await client.close();
  await worker.http.close();
  await node.apiServer.stop();
  closeFrozen();
  await cluster.stop();
});

async function untilHeld(): Promise<void> {
  const start = lookups;
  await until('the request is held', () => lookups > start + 2);
}

async function sentToFrozenLeader<Result>(send: () => Promise<Result>) {
  leader = frozen;
  const result = send();
  result.catch(() => {});
  await until('the frozen leader has the request', () => frozenRequests > 0);
  return { result };
}

test('a request is held until there is a leader', async () => {
  const created = client.request('POST /secrets', { name: 'HELD', value: 'x' });
  await untilHeld();
  leader = cluster.controller;
  await created;
});

test('a request is held while the app is replaced, even if that fails', async () => {
  leader = cluster.controller;
  const change = Promise.withResolvers<void>();
  const failed = assert.rejects(node.apiServer.holdRequestsDuring(() => change.promise));
  const created = client.request('POST /secrets', { name: 'REPLACED', value: 'x' });
  await delay(200);
  const earlyLookups = lookups;
  change.reject(new Error('the store did not open'));
  await Promise.all([failed, created]);
  assert.equal(earlyLookups, 0);
});

test('without a leader, the client fails after one hold', async () => {
  const failed = assert.rejects(client.request('GET /status'), /no leader/);
  await untilHeld();
  skippedMs += failoverMsMax;
  await failed;
  assert.equal(expiredHolds, 1);
});

test('a long poll gets a full hold after its leader is lost', async () => {
  const { result } = await sentToFrozenLeader(() => client.request('GET /status'));
  skippedMs += 2 * failoverMsMax;
  leader = null;
  await untilHeld();
  leader = cluster.controller;
  assert.equal((await result).node.name, 'first');
});

test('a submission that reached the former leader is repeated', async () => {
  const spec = { command: ['x'], name: 'repeated' };
  const { result } = await sentToFrozenLeader(() => client.submitTask(spec));
  leader = cluster.controller;
  const { id } = await result;
  assert.deepEqual(
    (await client.all('GET /tasks')).map((task) => task.id),
    [id],
  );
});

test('another change that reached the former leader is not repeated', async () => {
  const { result } = await sentToFrozenLeader(() =>
    client.request('POST /tasks/:id/cancel', { id: 'abcd' }),
  );
  leader = cluster.controller;
  await assert.rejects(result, { details: 'the request may or may not have taken effect' });
});

test('a WebSocket is held until there is a leader, and closed when that leader is replaced', async () => {
  const socket = new WebSocket(`ws+unix:${node.socketPath}:/api/v1/anything`);
  const opened = once(socket, 'open');
  await untilHeld();
  leader = frozen;
  await opened;
  leader = cluster.controller;
  await once(socket, 'close');
});
