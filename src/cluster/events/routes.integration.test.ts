/** Tests of listing and streaming cluster events. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { connect } from '../../client/connect.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { type TestCluster, testCluster } from '../../daemon/testing/cluster.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { Events } from './controller.ts';
import { eventLimits } from './limits.ts';
import type { ClusterEvent } from './model/event-log.ts';

let cluster: TestCluster;
let client: MusterClient;
let http: TestClient;

before(async () => {
  cluster = await testCluster();
  client = await connect({ socketPath: `${cluster.home}/muster.sock` });
  http = new TestClient(`${cluster.home}/muster.sock`);
});
after(async () => {
  await client.close();
  await http.close();
  await cluster.stop();
});

/** Returns the first `count` events of a stream. */
async function take(count: number, options: Parameters<MusterClient['followEvents']>[0]) {
  const taken: string[] = [];
  for await (const next of client.followEvents(options)) {
    taken.push(next.type === 'gap' ? 'gap' : `${next.event.type} ${next.event.node}`);
    if (taken.length === count) break;
  }
  return taken;
}

test('events are listed, and a stream replays missed events before new ones', async () => {
  const worker = new TestWorker(cluster, await cluster.join('pi'));
  const [joined, ...later] = await client.request('GET /events', { limit: 10, kind: 'node' });
  assert.equal(joined?.type, 'node.joined');
  assert.deepEqual(
    later.map(({ type, node, cause }) => [type, node, cause]),
    [['node.online', 'pi', 'control link is open']],
  );
  const following = take(3, { since: joined?.id ?? '', kind: 'node' });
  await cluster.join('box');
  const nas = await cluster.join('nas');
  assert.deepEqual(await following, ['node.online pi', 'node.joined box', 'node.joined nas']);
  await client.request('DELETE /nodes/:id', { id: nas.nodeId });
  assert.equal((await client.request('GET /events', { limit: 1 }))[0]?.type, 'node.removed');
  await worker.http.close();
});

test('resuming with an ID from before a controller restart yields a gap event', async () => {
  const taken = await take(2, { since: 'ffffff-7', kind: 'node' });
  assert.deepEqual(taken, ['gap', 'node.joined pi']);
});

test('a stream starts immediately and ends after `limit` events', async () => {
  const response = await http.call('GET', '/stream/events?limit=2&since=ffffff-1&kind=node');
  assert.equal(response.status, 200);
  assert.deepEqual(
    response.text.split('\n').filter((line) => line.startsWith('event:')),
    ['event: gap', 'event: event', 'event: event'],
  );
  assert.equal((await http.call('GET', '/stream/events?kind=cat')).status, 400);
  assert.equal((await http.call('GET', '/api/v1/events?limit=0')).status, 400);
});

const event: ClusterEvent = {
  kind: 'task',
  what: 'queued',
  node: null,
  nodeId: null,
  taskId: 't',
  cause: null,
  at: 0,
};

test('events are not buffered for a slow reader, which receives a gap event instead', async () => {
  const events = new Events('abc');
  const stopping = new AbortController();
  const seen: (number | 'gap')[] = [];
  const stalled = Promise.withResolvers<void>();
  const resume = Promise.withResolvers<void>();
  const emit = async (followed: { type: string; event?: { sequence: number } }) => {
    seen.push(followed.event?.sequence ?? 'gap');
    if (seen.length === 1) {
      stalled.resolve();
      await resume.promise;
    }
    if (followed.event?.sequence === events.last) stopping.abort();
  };
  const following = events.follow(0, ['task'], { onAccepted: () => {}, emit }, stopping.signal);
  events.record([event]);
  await stalled.promise;
  events.record(Array.from({ length: eventLimits.taskEventsMax + 10 }, () => event));
  resume.resolve();
  await following;
  assert.deepEqual(seen.slice(0, 3), [1, 'gap', 12]);
  assert.equal(seen.length, eventLimits.taskEventsMax + 2);
});

test('the number of concurrent readers is limited', async () => {
  const events = new Events('abc');
  const stopping = new AbortController();
  const follower = { onAccepted: () => {}, emit: async () => {} };
  const all = Array.from({ length: eventLimits.eventSubscribersMax }, () =>
    events.follow(0, ['node'], follower, stopping.signal),
  );
  await assert.rejects(events.follow(0, ['node'], follower, stopping.signal), {
    code: 'RESOURCE_EXHAUSTED',
  });
  stopping.abort();
  await Promise.all(all);
});
