/**
 * Simulation tests of gossip membership under crashes, packet loss, stalls, partitions and forged
 * messages.
 */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  joinIntent,
  leaveIntent,
  query,
  serfState,
  serfTypes,
  userEvent,
} from '../../src/cluster/membership/gossip/model/serf/messages.ts';
import type { SwimInput } from '../../src/cluster/membership/gossip/model/swim/swim-types.ts';
import {
  accusation,
  alive as aliveStruct,
  messageTypes,
} from '../../src/cluster/membership/gossip/model/wire/messages.ts';
import { makePacket } from '../../src/cluster/membership/gossip/model/wire/packet.ts';
import { encodeMessage } from '../../src/cluster/membership/gossip/model/wire/struct.ts';
import { concatBytes } from '../../src/lib/bytes.ts';
import { seedsOr } from '../support/soak.ts';
import { MembershipNetwork, wire } from './membership-network.ts';

const minute = 60_000;
const seeds = seedsOr([1, 7, 42, 356_368, 1_633_355_044, 1_917_388_074], 100);

/** Creates a cluster and runs it until all members see each other. */
function cluster(seed: number, size: number): MembershipNetwork {
  const network = new MembershipNetwork(seed);
  for (let i = 0; i < size; i++) network.addNode(`n${i}`);
  for (let i = 1; i < size; i++) network.join(`n${i}`, 'n0');
  const tookMs = network.run(minute, () => network.allSee(size));
  assert.ok(tookMs < minute, `MUSTER_TEST_SEED=${seed}: ${size} nodes did not find each other`);
  return network;
}

function failuresOf(network: MembershipNetwork): readonly string[] {
  return network.observedChanges
    .filter(({ change }) => change === 'failed')
    .map(({ at, by, subject }) => `${Math.round(at)}: ${by} failed ${subject}`);
}

for (const seed of seeds) {
  test(`50 nodes that start at once see each other within two seconds (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 50);
    assert.ok(network.now < 2000, `it took ${network.now} ms`);
  });

  test(`all nodes detect a crash within the protocol's time bound (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    network.run(10_000);
    network.crash('n5');
    const tookMs = network.run(minute, () => network.allSee(19));
    // The bound covers one probe round, two probe intervals and a suspicion timeout of at least 4 ×
    // log10(20) s.
    assert.ok(tookMs < 20_000, `it took ${tookMs} ms`);
    assert.ok(failuresOf(network).every((failure) => failure.endsWith('failed n5')));
  });

  test(`no node is marked failed in 10 minutes at 20% loss (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    network.lossShare = 0.2;
    network.run(10 * minute);
    assert.deepEqual(failuresOf(network), []);
    assert.ok(network.allSee(20));
  });

  test(`repeatedly stalled nodes do not mark healthy nodes failed (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    const stalled = ['n1', 'n2', 'n3'];
    for (let round = 0; round < 8; round++) {
      for (const name of stalled) network.pause(name, 2000 + 1500 * round);
      network.run(30_000);
    }
    const wrong = failuresOf(network).filter(
      (failure) => !stalled.some((name) => failure.endsWith(`failed ${name}`)),
    );
    assert.deepEqual(wrong, []);
    network.run(2 * minute, () => network.allSee(20));
    assert.ok(network.allSee(20));
  });

  test(`a stalled node has no failed probes and suspects no other node (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    for (let round = 1; round <= 20; round++) {
      network.pause('n1', 400 * round);
      network.run(15_000);
    }
    assert.equal(network.get('n1').serf.stats().failedProbes, 0);
    for (const [name, { serf }] of network.nodes) {
      if (name !== 'n1') assert.equal(serf.stats().refutations, 0, `${name} was suspected`);
    }
  });

  test(`both sides detect a partition, and it heals automatically (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    for (let i = 0; i < 8; i++) network.get(`n${i}`).group = 1;
    // Probe targets are random, so one partition in a few hundred takes a minute to be detected by
    // all nodes.
    network.run(2 * minute);
    for (const [name, { serf }] of network.nodes) {
      const alive = serf.members().filter(({ status }) => status === 'alive');
      assert.equal(alive.length, Number(name.slice(1)) < 8 ? 8 : 12, `${name} after two minutes`);
    }
    for (const node of network.nodes.values()) node.group = 0;
    const tookMs = network.run(5 * minute, () => network.allSee(20));
    assert.ok(tookMs < 5 * minute, 'the partition did not heal');
  });
}

test('the same seed produces the same membership changes', () => {
  const runOnce = () => {
    const network = cluster(3, 10);
    network.lossShare = 0.3;
    network.crash('n4');
    network.run(minute);
    return network.observedChanges;
  };
  assert.deepEqual(runOnce(), runOnce());
});

test('a node that leaves during a join is seen as left by all nodes, including itself', () => {
  // With the last seed, one node receives the leave intent only after SWIM's message.
  for (const seed of [...seeds, 465_405_938]) {
    const network = cluster(seed, 10);
    network.run(10_000);
    const before = network.observedChanges.length;
    network.join('n5', 'n1');
    const leaving = network.get('n5');
    leaving.serf.leave();
    network.settle(leaving);
    network.run(30_000);
    const changes = network.observedChanges.slice(before).filter(({ subject }) => subject === 'n5');
    assert.deepEqual(
      changes.map(({ change }) => change),
      Array.from({ length: 10 }, () => 'leave'),
      `MUSTER_TEST_SEED=${seed}`,
    );
  }
});

test('a live node refutes a stale state that lists it as left', () => {
  const network = cluster(1, 5);
  network.run(10_000);
  const lTime = network.get('n0').serf.stats()['member_time'] ?? 0;
  const userState = encodeMessage(serfTypes.pushPull, serfState, {
    lTime,
    statusLTimes: new Map([['n3', lTime - 1]]),
    leftMembers: ['n3'],
    eventLTime: 1,
    events: [],
    queryLTime: 1,
  });
  const state = { join: false, nodes: [], userState };
  const message = { type: 'pushPull', state } as const;
  network.feed(network.get('n0'), { type: 'request', exchange: 0, message });
  assert.ok(!network.allSee(5), 'the stale state is accepted at first');
  network.run(minute);
  assert.ok(network.allSee(5));
});

test('a member repeats its refutation for nodes that missed it, and is not marked failed', () => {
  const network = cluster(1, 5);
  network.run(10_000);
  const n1 = network.get('n1');
  const n3 = network.get('n3');
  const accused = { incarnation: 1, node: 'n3', from: 'n2' };
  const bytes = makePacket(encodeMessage(messageTypes.suspect, accusation, accused), wire, false);
  for (const node of [n1, n3]) network.feed(node, { type: 'packet', from: n1.address, bytes });
  assert.equal(n3.serf.stats().refutations, 1);
  // Isolate n1 for as long as the refutation is being gossiped.
  n1.group = 1;
  network.run(1000);
  n1.group = 0;
  network.run(minute);
  assert.deepEqual(failuresOf(network), []);
});

test('a node that receives a stale suspicion from many peers probes the suspect before failing it', () => {
  for (const seed of seeds) {
    const network = cluster(seed, 20);
    network.run(10_000);
    const n1 = network.get('n1');
    const n3 = network.get('n3');
    const accuse = (node: typeof n1, from: string) => {
      const message = encodeMessage(messageTypes.suspect, accusation, {
        incarnation: 1,
        node: 'n3',
        from,
      });
      network.feed(node, {
        type: 'packet',
        from: n1.address,
        bytes: makePacket(message, wire, false),
      });
    };
    n1.group = 1;
    accuse(n3, 'n2');
    network.run(2000);
    n1.group = 0;
    for (const from of ['n2', 'n4', 'n5']) accuse(n1, from);
    network.run(minute);
    assert.deepEqual(failuresOf(network), [], `MUSTER_TEST_SEED=${seed}`);
  }
});

/**
 * Builds one forged message of each kind that carries a Lamport time or an incarnation, with the
 * given value and member.
 */
function forgedMessages(time: number, node: string): readonly (readonly [string, SwimInput])[] {
  const none = new Uint8Array(0);
  const packet = (message: Uint8Array): SwimInput => ({
    type: 'packet',
    from: { host: '10.9.9.9', port: 7946 },
    bytes: makePacket(message, wire, false),
  });
  const user = (message: Uint8Array) =>
    packet(concatBytes(Uint8Array.of(messageTypes.user), message));
  const userState = encodeMessage(serfTypes.pushPull, serfState, {
    lTime: time,
    statusLTimes: new Map([[node, time]]),
    leftMembers: [],
    eventLTime: time,
    events: [],
    queryLTime: time,
  });
  const queryHeader = { id: 1, addr: none, port: 1, sourceNode: 'liar', filters: [], flags: 0 };
  const rest = { relayFactor: 0, timeout: 1e9, name: 'q', payload: none };
  const event = { lTime: time, name: 'e', payload: none, canCoalesce: false };
  const incarnation = Math.min(time, 2 ** 32 - 1);
  const accused = { incarnation, node, from: 'liar' };
  const state = { join: false, nodes: [], userState };
  const claim = { addr: Uint8Array.of(10, 0, 0, 4), port: 7946, meta: none };
  const vsn = Uint8Array.of(1, 5, 2, 2, 5, 4);
  return [
    ['join', user(encodeMessage(serfTypes.join, joinIntent, { lTime: time, node }))],
    [
      'leave',
      user(encodeMessage(serfTypes.leave, leaveIntent, { lTime: time, node, prune: false })),
    ],
    ['event', user(encodeMessage(serfTypes.userEvent, userEvent, event))],
    [
      'query',
      user(encodeMessage(serfTypes.query, query, { lTime: time, ...queryHeader, ...rest })),
    ],
    ['state', { type: 'request', exchange: 0, message: { type: 'pushPull', state } }],
    ['suspect', packet(encodeMessage(messageTypes.suspect, accusation, accused))],
    ['dead', packet(encodeMessage(messageTypes.dead, accusation, accused))],
    [
      'alive',
      packet(encodeMessage(messageTypes.alive, aliveStruct, { incarnation, node, ...claim, vsn })),
    ],
  ];
}

for (const [kind] of forgedMessages(0, '')) {
  test(`the cluster recovers after a member stops sending forged times (${kind})`, () => {
    const network = cluster(1, 6);
    network.addNode('late');
    const names = [...network.nodes.keys()];
    for (const time of [2 ** 53 - 2, 2 ** 32 - 1, 2 ** 63]) {
      // Repeat, because a counter that advances by a bounded step per message could still be
      // exhausted.
      for (let count = 0; count < 1000; count++) {
        for (const [name, forged] of forgedMessages(time, 'n3')) {
          if (name === kind) for (const node of network.nodes.values()) network.feed(node, forged);
        }
        network.run(10);
      }
    }
    network.join('late', 'n0');
    network.run(1000);
    assert.ok(network.get('late').serf.members().length > 1, 'a new node can join immediately');
    network.run(3 * minute);
    assert.ok(network.allSee(names.length), 'all members are alive');
    const { serf } = network.get('n3');
    serf.setTags(new Map([['role', 'new']]), () => {});
    // More rounds than the number of messages that are remembered for one Lamport time.
    const rounds = 70;
    const acked: string[] = [];
    for (let round = 0; round < rounds; round++) {
      serf.sendEvent(`honest ${round}`, new Uint8Array(0), false);
      serf.query({ name: 'who', requestAck: true }, { acked: (from) => acked.push(from) });
      network.settle(network.get('n3'));
      network.run(1000);
    }
    // Gossip occasionally misses a member.
    const most = 0.97 * rounds * names.length;
    assert.ok(acked.length > most, `${acked.length} query acks`);
    const received = network.events.filter((event) => event.includes('received honest'));
    assert.ok(received.length > most, `events were received ${received.length} times`);
    for (const node of network.nodes.values()) {
      const seen = node.serf.members().find(({ name }) => name === 'n3');
      assert.equal(seen?.tags.get('role'), 'new', `${node.serf.name} sees its new tags`);
    }
    const before = network.observedChanges.length;
    serf.leave();
    network.settle(network.get('n3'));
    network.run(minute);
    // A node that misses the leave reports a failure until the next push/pull.
    const last = new Map(
      network.observedChanges.slice(before).map(({ by, change }) => [by, change]),
    );
    assert.deepEqual(
      [...last.values()],
      names.map(() => 'leave'),
    );
  });
}
