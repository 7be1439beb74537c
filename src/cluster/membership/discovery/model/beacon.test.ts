/** Tests the beacon protocol on a simulated LAN: presence, replay protection and rate limits. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { beaconTimings } from '../../../../domain/cluster/beacon-timing.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import {
  clusterKey,
  homeCluster,
  otherCluster,
  runLan,
  startMs,
  TestNode,
  testBeaconOptions,
  testFacts,
  testKey,
  testSigner,
} from '../testing.ts';
import { Beacon } from './beacon.ts';
import { parseJson } from './canonical-json.ts';
import { encodeBeacon } from './codec.ts';
import type { BeaconMessage } from './messages.ts';
import { channelOf, presenceOf } from './neighbours.ts';

const neighbourIds = (node: TestNode, now: number) =>
  node.beacon.neighbours(now).map(({ id }) => id);
const at = (now: number, clockMs = startMs) => ({ now, wallNow: clockMs + now });

/** Returns the first heartbeat that a new node sends. */
function heartbeatOf(node: TestNode, now = 0): Uint8Array {
  node.beacon.tick(at(now));
  const [first] = node.beacon.drain();
  assert.ok(first);
  return first.bytes;
}

/** Builds a validly signed heartbeat for the named node. */
function signedHeartbeat(
  name: string,
  changes: Partial<BeaconMessage['from']> & { seq?: number },
  epochMs = startMs,
) {
  const { nodeId, publicKey } = testKey(name);
  const { seq = 1, ...from } = changes;
  const message: BeaconMessage = {
    type: 'heartbeat',
    from: {
      node_id: nodeId,
      cluster: homeCluster,
      boot: '0'.repeat(24),
      pub: Buffer.from(publicKey).toString('hex'),
      ...from,
    },
    record: {
      ...testFacts({ name }),
      card: '',
      seq,
      timestamp: '',
      epoch: Math.floor(epochMs / 1000),
      every_ms: 5000,
    },
  };
  return encodeBeacon(message, testSigner({ name, cluster: message.from.cluster }));
}

describe('Beacon', () => {
  test('members on one LAN discover each other and exchange descriptors', () => {
    const descriptor = { hostname: 'nas', text: 'ü"\\'.repeat(300) };
    const a = new TestNode({ name: 'a', address: '10.0.0.1', card: descriptor }, 0, 1);
    const b = new TestNode({ name: 'b', address: '10.0.0.2' }, 0, 2);
    runLan([a, b], 0, 6000);
    assert.deepEqual(neighbourIds(a, 6000), [b.nodeId]);
    const [neighbour] = b.beacon.neighbours(6000);
    assert.ok(neighbour);
    assert.deepEqual(
      [neighbour.record.name, neighbour.address, neighbour.descriptor],
      ['a', a.address, descriptor],
    );
  });

  test('a silent node is stale after 20 s and removed after 60 s', () => {
    const a = new TestNode({ name: 'a', address: '10.0.0.1' }, 0);
    const b = new TestNode({ name: 'b', address: '10.0.0.2' }, 0);
    a.beacon.receive(at(0), b.address, 'multicast', heartbeatOf(b));
    const presence = (now: number) => a.beacon.neighbours(now).map((node) => presenceOf(node, now));
    assert.deepEqual(presence(19_999), ['online']);
    assert.deepEqual(presence(20_000), ['stale']);
    assert.deepEqual(presence(59_999), ['stale']);
    assert.deepEqual(presence(60_000), []);
  });

  test('timeouts scale with the heartbeat interval that a node announces', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const phone = new Beacon(
      { ...testBeaconOptions({ name: 'phone' }), timing: beaconTimings.metered },
      0,
    );
    phone.tick(at(0));
    assert.ok(phone.wakeAt() >= 8000);
    const [sent] = phone.drain();
    assert.ok(sent);
    listener.beacon.receive(at(0), { host: '10.0.0.1', port: 1 }, 'multicast', sent.bytes);
    const presence = (now: number) =>
      listener.beacon.neighbours(now).map((node) => presenceOf(node, now));
    assert.deepEqual(
      [presence(119_000), presence(121_000), presence(361_000)],
      [['online'], ['stale'], []],
    );
  });

  test('a node drops the echo of its own multicast without verifying it', () => {
    const node = new TestNode({ name: 'a', address: '10.0.0.1' }, 0);
    node.beacon.announceSoon(0);
    node.beacon.tick(at(0));
    const heartbeats = node.beacon.drain().filter(({ to }) => to === null);
    for (const { bytes } of heartbeats) {
      node.beacon.receive(at(1), node.address, 'multicast', bytes);
    }
    const { received, repeated, own } = node.beacon.counters;
    assert.deepEqual([heartbeats.length, received, repeated, own], [1, 1, 1, 0]);
  });

  test('a restart is accepted immediately, and beacons from the earlier boot are rejected', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const from = { host: '10.0.0.2', port: 47_101 };
    const [before, after] = ['1', '2'].map((digit) => `0${digit.repeat(23)}`);
    assert.ok(before && after);
    for (const [boot, seq] of [
      [before, 8],
      [after, 1],
      [before, 9],
    ] as const) {
      listener.beacon.receive(at(0), from, 'multicast', signedHeartbeat('x', { boot, seq }));
    }
    const { first, restarted, stale } = listener.beacon.counters;
    assert.deepEqual({ first, restarted, stale }, { first: 1, restarted: 1, stale: 1 });
  });

  test('a newer boot id takes precedence over any sequence number', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const from = { host: '10.0.0.1', port: 1 };
    listener.beacon.receive(
      at(0),
      from,
      'multicast',
      signedHeartbeat('x', { boot: `0${'1'.repeat(23)}`, seq: Number.MAX_SAFE_INTEGER }),
    );
    listener.beacon.receive(
      at(0),
      from,
      'multicast',
      signedHeartbeat('x', { boot: `0${'2'.repeat(23)}`, seq: 0 }),
    );
    assert.equal(listener.beacon.counters.restarted, 1);
  });

  test('a heartbeat that arrives by two paths counts once', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const bytes = signedHeartbeat('x', {});
    listener.beacon.receive(at(0), { host: '10.0.0.1', port: 1 }, 'multicast', bytes);
    listener.beacon.receive(at(9000), { host: '10.0.0.9', port: 1 }, 'multicast', bytes);
    assert.equal(listener.beacon.counters.repeated, 1);
    assert.equal(listener.beacon.neighbours(9000)[0]?.lastSeenMs, 0);
  });

  test('requests go to the signed address, not to the source of a replay', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    listener.beacon.receive(
      at(0),
      { host: '10.0.0.66', port: 5 },
      'multicast',
      signedHeartbeat('x', {}),
    );
    assert.deepEqual(listener.beacon.neighbours(0)[0]?.address, { host: '10.0.0.1', port: 5 });
  });

  test('replaying an old heartbeat does not make a node a neighbour', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const old = signedHeartbeat('x', {}, startMs);
    listener.beacon.receive(at(61_000), { host: '10.0.0.2', port: 1 }, 'multicast', old);
    assert.deepEqual(neighbourIds(listener, 61_000), []);
    assert.deepEqual(
      listener.beacon.unknownPeers(61_000).map(({ kind }) => kind),
      ['unconfirmed'],
    );
  });

  test('a node with a skewed clock is accepted after it responds to a request', () => {
    const right = new TestNode({ name: 'right', address: '10.0.0.1' }, 0, 1);
    const wrong = new TestNode({ name: 'wrong', address: '10.0.0.2' }, 0, 2);
    wrong.clockAheadMs = -50 * 365 * 86_400_000;
    runLan([right, wrong], 0, 20_000);
    assert.deepEqual(neighbourIds(right, 20_000), [wrong.nodeId]);
    assert.deepEqual(neighbourIds(wrong, 20_000), [right.nodeId]);
    assert.deepEqual(right.beacon.unknownPeers(20_000), []);
    assert.equal(right.beacon.counters.unconfirmed, 1);
  });

  test('without multicast, one known address is enough for mutual discovery', () => {
    const a = new TestNode({ name: 'a', address: '10.0.0.1' }, 0, 1);
    const b = new TestNode({ name: 'b', address: '10.0.0.2' }, 0, 2);
    a.beacon.setPeers([{ host: '10.0.0.2', port: 47_101 }]);
    runLan([a, b], 0, 300_000, (_from, _to, isMulticast) => !isMulticast);
    for (const [node, other] of [
      [a, b],
      [b, a],
    ] as const) {
      const [neighbour] = node.beacon.neighbours(300_000);
      assert.ok(neighbour, `${node.nodeId} has no neighbours`);
      assert.deepEqual(
        [neighbour.id, channelOf(neighbour, 300_000), presenceOf(neighbour, 300_000)],
        [other.nodeId, 'unicast', 'online'],
      );
    }
  });

  test('two clusters on one LAN stay separate', () => {
    const home = ['a', 'b'].map((name, i) => new TestNode({ name, address: `10.0.0.${i}` }, 0, i));
    const other = ['c', 'd'].map(
      (name, i) => new TestNode({ name, address: `10.0.1.${i}`, cluster: otherCluster }, 0, 9 + i),
    );
    runLan([...home, ...other], 0, 6000);
    const [a, b] = home;
    assert.ok(a && b);
    assert.deepEqual(neighbourIds(a, 6000), [b.nodeId]);
    const seen = a.beacon.unknownPeers(6000).map(({ kind, id }) => [kind, id]);
    assert.deepEqual(
      seen,
      other.map(({ nodeId }) => ['foreign', nodeId]),
    );
  });

  test('a node that claims this cluster without its key is listed as unproven', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const impostor = new TestNode({ name: 'thief', proofKeys: [clusterKey(otherCluster)] }, 0);
    const keyless = new TestNode({ name: 'naked', proofKeys: [] }, 0);
    for (const node of [impostor, keyless])
      listener.beacon.receive(at(0), node.address, 'multicast', heartbeatOf(node));
    assert.deepEqual(neighbourIds(listener, 0), []);
    assert.deepEqual(
      listener.beacon.unknownPeers(0).map(({ kind }) => kind),
      ['unproven', 'unproven'],
    );
  });

  test('during a key rotation, proofs made with the old and the new key are accepted', () => {
    const newer = clusterKey('newer');
    const older = clusterKey('older');
    const both = new TestNode({ name: 'both', proofKeys: [newer, older] }, 0);
    for (const [name, key] of [
      ['n', newer],
      ['o', older],
    ] as const) {
      const node = new TestNode({ name, proofKeys: [key] }, 0);
      both.beacon.receive(at(0), node.address, 'multicast', heartbeatOf(node));
    }
    assert.equal(both.beacon.counters.first, 2);
  });

  test('CoreLink nodes are listed as unsigned under their self-reported names', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const heartbeat = {
      type: 'heartbeat',
      node_id: 'rig<script>',
      gpus: [{ id: 0, model: 'RTX', limit: '3.0 x 4' }],
      timestamp: '20FEB26 01:02:03utc',
      seq: 9e99,
      net_kbps: 1,
      epoch: 5,
      link_speed: 1000,
      link_speed_max: 1000,
      ntp_drift: 0.1,
    };
    listener.beacon.receive(
      at(0),
      { host: '10.0.0.7', port: 9 },
      'multicast',
      Buffer.from(JSON.stringify(heartbeat)),
    );
    const [peer] = listener.beacon.unknownPeers(0);
    assert.ok(peer);
    assert.deepEqual(
      [peer.kind, peer.name, peer.gpus, peer.host],
      ['unsigned', 'rig<script>', heartbeat.gpus, '10.0.0.7'],
    );
  });

  test('a controller responds promptly to a machine that has no cluster', () => {
    const controller = new TestNode(
      { name: 'c', roles: ['controller'], address: '10.0.0.1' },
      0,
      1,
    );
    runLan([controller], 0, 2000);
    const newcomer = new TestNode({ name: 'new', cluster: '', address: '10.0.0.2' }, 2000, 2);
    runLan([controller, newcomer], 2000, 3000);
    const [seen] = newcomer.beacon.unknownPeers(3000);
    assert.ok(seen);
    assert.deepEqual(
      [seen.kind, seen.cluster, seen.clusterName, seen.roles],
      ['foreign', homeCluster, 'home', ['controller']],
    );
    assert.deepEqual(
      controller.beacon.unknownPeers(3000).map(({ kind }) => kind),
      ['joining'],
    );
  });

  test('detects a second machine with the same key, but ignores a replay of an earlier boot', () => {
    const node = new TestNode({ name: 'x', startedAtMs: startMs + 5000 }, 0);
    const older = new TestNode({ name: 'x', startedAtMs: startMs }, 0);
    const clone = new TestNode({ name: 'x', startedAtMs: startMs + 9000 }, 0);
    node.beacon.receive(at(1), { host: '10.0.0.5', port: 1 }, 'multicast', heartbeatOf(older));
    assert.equal(node.beacon.duplicate, null);
    node.beacon.receive(at(2), { host: '10.0.0.6', port: 1 }, 'multicast', heartbeatOf(clone));
    assert.deepEqual(node.beacon.duplicate, { host: '10.0.0.6', atMs: 2 });
    assert.deepEqual(neighbourIds(node, 2), []);
  });

  test('a heartbeat with a modified byte is rejected', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const bytes = signedHeartbeat('x', {});
    for (let i = 0; i < bytes.length; i += 7) {
      const changed = Uint8Array.from(bytes);
      changed[i] = (changed[i] ?? 0) ^ 1;
      listener.beacon.receive(
        at(i * 1000, startMs - i * 1000),
        { host: '10.0.0.2', port: 1 },
        'multicast',
        changed,
      );
    }
    assert.deepEqual(neighbourIds(listener, 0), []);
    assert.equal(listener.beacon.counters.first, 0);
  });

  test('an unsolicited response is ignored', () => {
    const a = new TestNode({ name: 'a' }, 0);
    const { nodeId, publicKey } = testKey('x');
    const from = {
      node_id: nodeId,
      cluster: homeCluster,
      boot: 'f'.repeat(24),
      pub: Buffer.from(publicKey).toString('hex'),
    };
    const record = {
      ...testFacts({ name: 'x' }),
      card: '',
      seq: 1,
      timestamp: '',
      epoch: 0,
      every_ms: 5000,
    };
    const response = encodeBeacon(
      { type: 'digest_resp', from, nonce: '00'.repeat(8), record, part: null },
      testSigner({ name: 'x' }),
    );
    a.beacon.receive(at(0), { host: '10.0.0.2', port: 1 }, 'unicast', response);
    assert.deepEqual([a.beacon.counters.unanswered, neighbourIds(a, 0)], [1, []]);
  });

  test('the GPU list is truncated so that a heartbeat fits in one MTU', () => {
    const gpus = Array.from({ length: clusterLimits.beaconGpusMax }, (_, id) => ({
      id,
      model: 'NVIDIA GeForce RTX 4090',
      limit: '4.0 x 16',
    }));
    const bytes = heartbeatOf(new TestNode({ name: 'rig', gpus }, 0));
    assert.ok(bytes.length <= clusterLimits.beaconBytesMax);
    const message = parseJson(Buffer.from(bytes).toString(), 9);
    const shown = (message as { gpus: readonly unknown[] }).gpus.length;
    assert.ok(shown >= 6 && shown < gpus.length, `${shown} GPUs are listed`);
  });

  test('a heartbeat is still sent with maximum-length names and addresses', () => {
    const self = testBeaconOptions({ name: 'n' }).self;
    const facts = {
      ...self.facts(),
      name: 'n'.repeat(clusterLimits.nodeNameLengthMax),
      cluster_name: 'c'.repeat(clusterLimits.nodeNameLengthMax),
      roles: ['controller', 'worker', 'gateway', 'memory'],
      ver: '100.100.100-alpha.100',
      addr: Array.from(
        { length: clusterLimits.beaconAddressesMax },
        (_, i) => `fe80:1111:2222:3333:4444:5555:6666:777${i}`,
      ),
      gpus: [{ id: 0, model: 'm'.repeat(128), limit: '16.0 x 16' }],
    };
    const options = { ...testBeaconOptions({ name: 'n' }), self: { ...self, facts: () => facts } };
    const beacon = new Beacon(options, 0);
    beacon.tick(at(0));
    const [sent] = beacon.drain();
    assert.ok(sent && sent.bytes.length <= clusterLimits.beaconBytesMax);
    assert.equal(beacon.oversizedCount, 0);
  });

  test('a flood of 10,000 invalid packets per second from one address does not affect members', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const attacker = { host: '10.6.6.6', port: 6 };
    for (let i = 0; i < 10_000; i++) {
      listener.beacon.receive(at(i / 10), attacker, 'multicast', new Uint8Array(1000).fill(i));
    }
    listener.beacon.receive(
      at(1000),
      { host: '10.0.0.1', port: 1 },
      'multicast',
      signedHeartbeat('x', {}),
    );
    const { received, throttled, malformed, first } = listener.beacon.counters;
    assert.deepEqual([received, first], [10_001, 1]);
    assert.equal(throttled + malformed, 10_000);
    assert.ok(malformed <= 4 * clusterLimits.beaconsPerSourceMax);
  });

  test('unknown peers are bounded in total and per address', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    for (let i = 0; i < 3000; i++) {
      const name = JSON.stringify({ type: 'heartbeat', node_id: `s${i}`, gpus: [] });
      listener.beacon.receive(
        at(i * 10),
        { host: `10.1.${i % 250}.1`, port: 1 },
        'multicast',
        Buffer.from(name),
      );
      const one = JSON.stringify({ type: 'heartbeat', node_id: `t${i}`, gpus: [] });
      listener.beacon.receive(
        at(i * 10),
        { host: '10.2.2.2', port: 1 },
        'multicast',
        Buffer.from(one),
      );
    }
    const seen = listener.beacon.unknownPeers(29_990);
    assert.equal(seen.length, clusterLimits.beaconUnknownPeersMax);
    const fromOne = seen.filter(({ host }) => host === '10.2.2.2').length;
    assert.ok(fromOne > 0 && fromOne <= clusterLimits.beaconUnknownPeersPerAddressMax);
    assert.ok(listener.beacon.counters.crowded > 0);
  });

  test('a flood from many addresses neither hides other peers nor throttles members', () => {
    const listener = new TestNode({ name: 'l' }, 0);
    const member = new TestNode({ name: 'm', address: '10.3.3.3' }, 0);
    const sendUnsigned = (now: number, host: string, name: string) => {
      const text = JSON.stringify({ type: 'heartbeat', node_id: name, gpus: [] });
      listener.beacon.receive(at(now), { host, port: 1 }, 'multicast', Buffer.from(text));
    };
    const receiveFromMember = (now: number) => {
      const { throttled } = listener.beacon.counters;
      member.beacon.announceSoon(now);
      member.beacon.tick(at(now));
      const outgoing = member.beacon.drain();
      assert.ok(outgoing.length > 0);
      for (const { bytes } of outgoing)
        listener.beacon.receive(at(now), member.address, 'multicast', bytes);
      assert.equal(listener.beacon.counters.throttled, throttled);
    };
    receiveFromMember(0);
    for (let i = 0; i < clusterLimits.beaconUnknownPeersMax; i++)
      sendUnsigned(i, `2001:db8:1:${i}::1`, `s${i}`);
    sendUnsigned(1000, '192.0.2.1', 'honest');
    assert.ok(listener.beacon.unknownPeers(1000).some(({ name }) => name === 'honest'));
    for (let i = 0; i < 10_000; i++) sendUnsigned(9000, `2001:db8:2:${i}::1`, `t${i}`);
    assert.ok(listener.beacon.counters.throttled > 0);
    receiveFromMember(9000);
  });
});
