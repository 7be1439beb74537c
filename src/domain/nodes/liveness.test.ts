/** Tests the node state machine. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import { SchedulerNode } from '../../core/scheduler/scheduler-node.ts';
import { registration } from '../../core/scheduler/testing/cluster.ts';
import { defaultTiming } from '../tasks/timing.ts';
import { type GossipVerdict, gossipLossMs, livenessOf, nodeTransitions } from './liveness.ts';

const { leaseMs, silentMs, reconnectMs } = defaultTiming;
const member = { id: 'a', name: 'nas', draining: false };

/** Returns a worker with an open link, last seen at time 1000. */
function connected(): SchedulerNode {
  const node = new SchedulerNode(member, 1000, defaultTiming, true);
  node.contact.session = 1;
  node.markSeen(1000, 0);
  return node;
}

function closed(atMs = 1000): SchedulerNode {
  const node = connected();
  Object.assign(node.contact, { session: null, disconnectedMs: atMs });
  return node;
}

function state(node: SchedulerNode, nowMs: number): string {
  const { state: now, cause } = livenessOf(node.contact, nowMs);
  return `${now}: ${cause}`;
}

test('a new node is joining until its link opens, and offline after 45 s', () => {
  const node = new SchedulerNode(member, 1000, defaultTiming, true);
  assert.equal(state(node, 1000), 'joining: control link not opened yet');
  assert.equal(state(node, 1000 + reconnectMs), 'offline: no contact before the lease expired');
});

test('a closed link makes a node suspect, and gossip makes it offline before its lease expires', () => {
  const node = closed();
  assert.equal(state(node, 1001), 'suspect: control link closed');
  node.setGossipVerdict('failed');
  assert.equal(
    state(node, 7700),
    'offline: gossip reports failure 6.7 s after the control link closed',
  );
  assert.equal(gossipLossMs(node.contact), Number.NEGATIVE_INFINITY);
});

test('gossip alone does not mark a node offline while its link is active', () => {
  const node = connected();
  node.setGossipVerdict('failed');
  assert.match(state(node, 7000), /^online/);
  assert.equal(node.contact.nextChangeMs(7000), 7001);
  assert.match(state(node, 7001), /^suspect/);
  assert.match(state(node, 1000 + silentMs), /^suspect/);
  assert.match(state(node, 1001 + silentMs), /^offline: .* silent for 15\.0 s, and gossip reports/);
  assert.equal(gossipLossMs(node.contact), 1001 + silentMs);
});

test('an isolated observer does not mark a linked node offline before its lease expires', () => {
  const node = connected();
  node.setGossipVerdict('unsure');
  assert.match(state(node, 1001 + silentMs), /^suspect/);
  assert.equal(gossipLossMs(node.contact), Number.POSITIVE_INFINITY);
  assert.match(state(node, 1000 + leaseMs), /^offline/);
});

test('a node seen by gossip or beacon is suspect, not offline, when its lease expires', () => {
  const node = closed();
  node.setGossipVerdict('alive');
  assert.equal(state(node, 1000 + leaseMs), 'suspect: alive in gossip, but control link is down');
  node.setGossipVerdict('unknown');
  node.contact.isBeaconReceived = true;
  assert.equal(state(node, 1000 + leaseMs), 'suspect: beacon received, but control link is down');
});

test('a node that left stays left after gossip drops it', () => {
  const node = closed();
  node.setGossipVerdict('left');
  node.setGossipVerdict('unknown');
  assert.equal(state(node, 1000 + leaseMs), 'left: shut down gracefully');
});

test('a non-worker node is online while it is alive in gossip', () => {
  const gateway = { ...member, roles: ['gateway'] };
  const node = new SchedulerNode(gateway, 1000, defaultTiming, true);
  node.setGossipVerdict('alive');
  assert.equal(state(node, 1000 + reconnectMs), 'online: alive in gossip');
});

test('timeouts scale with the heartbeat interval of the node', () => {
  const node = connected();
  node.register({ ...registration(), heartbeat_ms: 60_000 }, defaultTiming);
  node.markSeen(1000, 0);
  assert.match(state(node, 1000 + 12 * silentMs), /^online/);
  assert.match(state(node, 1001 + 12 * silentMs), /^suspect/);
  assert.match(state(node, 1000 + 12 * leaseMs), /^offline/);
});

test('a controller stall does not count as node silence', () => {
  const node = connected();
  node.contact.extendDeadlines(60_000);
  assert.match(state(node, 61_000 + silentMs), /^online/);
});

const verdict = fc.constantFrom<GossipVerdict>('unknown', 'alive', 'failed', 'unsure', 'left');
const step = fc.oneof(
  fc.record({ type: fc.constant('wait' as const), ms: fc.integer({ min: 1, max: 60_000 }) }),
  fc.record({ type: fc.constant('gossip' as const), verdict }),
  fc.record({ type: fc.constant('beacon' as const), heard: fc.boolean() }),
  fc.record({ type: fc.constantFrom('open', 'heard', 'stop', 'close', 'remove') }),
);

test('every reachable transition is in the transition table', async () => {
  await fc.assert(
    fc.property(fc.boolean(), fc.array(step, { maxLength: 40 }), (isWorker, steps) => {
      const roles = isWorker ? ['worker'] : ['gateway'];
      const node = new SchedulerNode({ ...member, roles }, 0, defaultTiming, true);
      let nowMs = 0;
      for (const event of steps) {
        if (event.type === 'wait') nowMs += 'ms' in event ? event.ms : 0;
        if ('verdict' in event) node.setGossipVerdict(event.verdict);
        if ('heard' in event) node.contact.isBeaconReceived = event.heard;
        if (event.type === 'open') {
          Object.assign(node.contact, { session: 1, stopping: false });
          node.markSeen(nowMs, 0);
        }
        if (event.type === 'heard' && node.contact.session !== null) node.markSeen(nowMs, 0);
        if (event.type === 'stop' && node.contact.session !== null) node.contact.stopping = true;
        if (event.type === 'close' && node.contact.session !== null) {
          Object.assign(node.contact, { session: null, disconnectedMs: nowMs });
        }
        if (event.type === 'remove') node.contact.removed = true;
        const liveness = livenessOf(node.contact, nowMs);
        const next = liveness.state;
        const isKnown =
          next === node.contact.publishedState ||
          nodeTransitions[node.contact.publishedState][next] !== undefined;
        assert.ok(isKnown, `${node.contact.publishedState} to ${next}`);
        if (next !== node.contact.publishedState) node.contact.markPublished(liveness);
      }
    }),
    { numRuns: 2000 },
  );
});
