import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { FleetNode } from '../../../tasks/model/scheduler/fleet-node.ts';
import { defaultTiming } from '../../../tasks/model/timing.ts';
import { registration } from '../../../tasks/testing/cluster.ts';
import { type GossipVerdict, gossipLossMs, livenessOf, nodeTransitions } from './liveness.ts';

const { leaseMs, silentMs, reconnectMs } = defaultTiming;
const member = { id: 'a', name: 'nas', draining: false };

/** A worker that was heard at 1000. */
function connected(): FleetNode {
  const node = new FleetNode(member, 1000, defaultTiming, true);
  node.session = 1;
  node.heard(1000, 0);
  return node;
}

function closed(atMs = 1000): FleetNode {
  return Object.assign(connected(), { session: null, disconnectedMs: atMs });
}

function state(node: FleetNode, nowMs: number): string {
  const { state: now, cause } = livenessOf(node, nowMs);
  return `${now}: ${cause}`;
}

test('a machine that joined is joining until its link opens, and given up after 45 s', () => {
  const node = new FleetNode(member, 1000, defaultTiming, true);
  assert.equal(state(node, 1000), 'joining: it has not opened its link yet');
  assert.equal(state(node, 1000 + reconnectMs), 'offline: nothing was heard of it in time');
});

test('a closed link makes a node suspect at once, and gossip makes it offline before its lease', () => {
  const node = closed();
  assert.equal(state(node, 1001), 'suspect: its link closed');
  node.gossipSays('failed');
  assert.equal(state(node, 7700), 'offline: gossip calls it failed 6.7 s after its link closed');
  assert.equal(gossipLossMs(node), Number.NEGATIVE_INFINITY);
});

test('gossip alone does not give up a node whose link speaks', () => {
  const node = connected();
  node.gossipSays('failed');
  assert.match(state(node, 1000 + silentMs), /^online/);
  assert.match(state(node, 1001 + silentMs), /^offline: .* silent for 15\.0 s, and gossip calls/);
  assert.equal(gossipLossMs(node), 1001 + silentMs);
});

test('an observer that hears nobody gives up no node whose link is open, before the lease', () => {
  const node = connected();
  node.gossipSays('unsure');
  assert.match(state(node, 1001 + silentMs), /^suspect/);
  assert.equal(gossipLossMs(node), Number.POSITIVE_INFINITY);
  assert.match(state(node, 1000 + leaseMs), /^offline/);
});

test('a machine that others hear is suspect, not offline, when its lease is over', () => {
  const node = closed();
  node.gossipSays('alive');
  assert.equal(state(node, 1000 + leaseMs), 'suspect: gossip hears it, but not its link');
  node.gossipSays('unknown');
  node.beaconHeard = true;
  assert.equal(state(node, 1000 + leaseMs), 'suspect: its beacon is heard, but not its link');
});

test('a node that went on purpose has left, whatever gossip forgets', () => {
  const node = closed();
  node.gossipSays('left');
  node.gossipSays('unknown');
  assert.equal(state(node, 1000 + leaseMs), 'left: it left on purpose');
});

test('a node that opens no link is online while gossip hears it', () => {
  const gateway = { ...member, roles: ['gateway'] };
  const node = new FleetNode(gateway, 1000, defaultTiming, true);
  node.gossipSays('alive');
  assert.equal(state(node, 1000 + reconnectMs), 'online: gossip hears it');
});

test('the times of a node that speaks seldom are longer', () => {
  const node = connected();
  node.register({ ...registration(), heartbeat_ms: 60_000 }, defaultTiming);
  node.heard(1000, 0);
  assert.match(state(node, 1000 + 12 * silentMs), /^online/);
  assert.match(state(node, 1001 + 12 * silentMs), /^suspect/);
  assert.match(state(node, 1000 + 12 * leaseMs), /^offline/);
});

test('time in which the observer stood still is no silence of others', () => {
  const node = connected();
  node.forgive(60_000);
  assert.match(state(node, 61_000 + silentMs), /^online/);
});

const verdict = fc.constantFrom<GossipVerdict>('unknown', 'alive', 'failed', 'unsure', 'left');
const step = fc.oneof(
  fc.record({ type: fc.constant('wait' as const), ms: fc.integer({ min: 1, max: 60_000 }) }),
  fc.record({ type: fc.constant('gossip' as const), verdict }),
  fc.record({ type: fc.constant('beacon' as const), heard: fc.boolean() }),
  fc.record({ type: fc.constantFrom('open', 'heard', 'stop', 'close', 'remove') }),
);

test('whatever happens to a node, every step it makes is in the table', () => {
  fc.assert(
    fc.property(fc.boolean(), fc.array(step, { maxLength: 40 }), (isWorker, steps) => {
      const roles = isWorker ? ['worker'] : ['gateway'];
      const node = new FleetNode({ ...member, roles }, 0, defaultTiming, true);
      let nowMs = 0;
      for (const what of steps) {
        if (what.type === 'wait') nowMs += 'ms' in what ? what.ms : 0;
        if ('verdict' in what) node.gossipSays(what.verdict);
        if ('heard' in what) node.beaconHeard = what.heard;
        if (what.type === 'open') {
          Object.assign(node, { session: 1, stopping: false });
          node.heard(nowMs, 0);
        }
        if (what.type === 'heard' && node.session !== null) node.heard(nowMs, 0);
        if (what.type === 'stop' && node.session !== null) node.stopping = true;
        if (what.type === 'close' && node.session !== null) {
          Object.assign(node, { session: null, disconnectedMs: nowMs });
        }
        if (what.type === 'remove') node.removed = true;
        const liveness = livenessOf(node, nowMs);
        const next = liveness.state;
        const isKnown = next === node.shown || nodeTransitions[node.shown][next] !== undefined;
        assert.ok(isKnown, `${node.shown} to ${next}`);
        if (next !== node.shown) node.show(liveness);
      }
    }),
    { numRuns: 2000 },
  );
});
