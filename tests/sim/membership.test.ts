import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  joinIntent,
  leaveIntent,
  query,
  serfState,
  serfTypes,
  userEvent,
} from '../../src/cluster/gossip/model/serf/messages.ts';
import type { SwimInput } from '../../src/cluster/gossip/model/swim/swim-types.ts';
import {
  accusation,
  alive as aliveStruct,
  messageTypes,
} from '../../src/cluster/gossip/model/wire/messages.ts';
import { makePacket } from '../../src/cluster/gossip/model/wire/packet.ts';
import { encodeMessage } from '../../src/cluster/gossip/model/wire/struct.ts';
import { concatBytes } from '../../src/lib/bytes.ts';
import { seedsOr } from '../support/soak.ts';
import { MembershipNetwork, wire } from './membership-network.ts';

const minute = 60_000;
const seeds = seedsOr([1, 7, 42, 356_368, 1_633_355_044, 1_917_388_074], 100);

/** A cluster in which all see all. */
function cluster(seed: number, size: number): MembershipNetwork {
  const network = new MembershipNetwork(seed);
  for (let i = 0; i < size; i++) network.addNode(`n${i}`);
  for (let i = 1; i < size; i++) network.join(`n${i}`, 'n0');
  const tookMs = network.run(minute, () => network.allSee(size));
  assert.ok(tookMs < minute, `MUSTER_TEST_SEED=${seed}: ${size} nodes did not find each other`);
  return network;
}

function failuresOf(network: MembershipNetwork): readonly string[] {
  return network.sightings
    .filter(({ change }) => change === 'failed')
    .map(({ at, by, about }) => `${Math.round(at)}: ${by} failed ${about}`);
}

for (const seed of seeds) {
  test(`50 nodes that start at once see each other within two seconds (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 50);
    assert.ok(network.now < 2000, `it took ${network.now} ms`);
  });

  test(`a crash is known everywhere in the time that the protocol promises (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    network.run(10_000);
    network.crash('n5');
    const tookMs = network.run(minute, () => network.allSee(19));
    // A round of probes, two intervals to judge, and the suspicion of 4 × log10(20) s at least.
    assert.ok(tookMs < 20_000, `it took ${tookMs} ms`);
    assert.ok(failuresOf(network).every((failure) => failure.endsWith('failed n5')));
  });

  test(`10 minutes at 20 % loss, and nobody is called failed (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    network.lossShare = 0.2;
    network.run(10 * minute);
    assert.deepEqual(failuresOf(network), []);
    assert.ok(network.allSee(20));
  });

  test(`nodes that stand still again and again accuse no other (MUSTER_TEST_SEED=${seed})`, () => {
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

  test(`a node that stood still doubts nobody: not one probe of its own fails (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    for (let round = 1; round <= 20; round++) {
      network.pause('n1', 400 * round);
      network.run(15_000);
    }
    assert.equal(network.get('n1').serf.stats().failedProbes, 0);
    for (const [name, { serf }] of network.nodes) {
      if (name !== 'n1') assert.equal(serf.stats().refutations, 0, `${name} was accused`);
    }
  });

  test(`a partition is noticed on both sides and heals by itself (MUSTER_TEST_SEED=${seed})`, () => {
    const network = cluster(seed, 20);
    for (let i = 0; i < 8; i++) network.get(`n${i}`).group = 1;
    // Whom a node probes next is chance: one in some hundred partitions takes a minute to be seen by all.
    network.run(2 * minute);
    for (const [name, { serf }] of network.nodes) {
      const alive = serf.members().filter(({ status }) => status === 'alive');
      assert.equal(alive.length, Number(name.slice(1)) < 8 ? 8 : 12, `${name} after two minutes`);
    }
    for (const node of network.nodes.values()) node.group = 0;
    const tookMs = network.run(5 * minute, () => network.allSee(20));
    assert.ok(tookMs < 5 * minute, 'it never healed');
  });
}

test('the same seed gives the same story', () => {
  const tell = () => {
    const network = cluster(3, 10);
    network.lossShare = 0.3;
    network.crash('n4');
    network.run(minute);
    return network.sightings;
  };
  assert.deepEqual(tell(), tell());
});

test('a node that leaves while it is still joining somebody has left, for all and for itself', () => {
  for (const seed of seeds) {
    const network = cluster(seed, 10);
    network.run(10_000);
    const before = network.sightings.length;
    network.join('n5', 'n1');
    const leaving = network.get('n5');
    leaving.serf.leave();
    network.settle(leaving);
    network.run(30_000);
    const changes = network.sightings.slice(before).filter(({ about }) => about === 'n5');
    assert.deepEqual(
      changes.map(({ change }) => change),
      Array.from({ length: 10 }, () => 'leave'),
      `MUSTER_TEST_SEED=${seed}`,
    );
  }
});

test('a node that came back after leaving contradicts who has not heard of it yet', () => {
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
  assert.ok(!network.allSee(5), 'it is believed at first');
  network.run(minute);
  assert.ok(network.allSee(5));
});

test('a member contradicts again for those who have missed it, and is not called failed', () => {
  const network = cluster(1, 5);
  network.run(10_000);
  const n1 = network.get('n1');
  const n3 = network.get('n3');
  const accused = { incarnation: 1, node: 'n3', from: 'n2' };
  const bytes = makePacket(encodeMessage(messageTypes.suspect, accusation, accused), wire, false);
  for (const node of [n1, n3]) network.feed(node, { type: 'packet', from: n1.address, bytes });
  assert.equal(n3.serf.stats().refutations, 1);
  // It is said for as long, and no longer.
  n1.group = 1;
  network.run(1000);
  n1.group = 0;
  network.run(minute);
  assert.deepEqual(failuresOf(network), []);
});

test('who hears only of an old suspicion, and from many, asks the suspect before calling it failed', () => {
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

/** Everything that carries a time or an incarnation, with the one given, about the member given. */
function liesOf(time: number, node: string): readonly (readonly [string, SwimInput])[] {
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
  const asked = { id: 1, addr: none, port: 1, sourceNode: 'liar', filters: [], flags: 0 };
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
    ['query', user(encodeMessage(serfTypes.query, query, { lTime: time, ...asked, ...rest }))],
    ['state', { type: 'request', exchange: 0, message: { type: 'pushPull', state } }],
    ['suspect', packet(encodeMessage(messageTypes.suspect, accusation, accused))],
    ['dead', packet(encodeMessage(messageTypes.dead, accusation, accused))],
    [
      'alive',
      packet(encodeMessage(messageTypes.alive, aliveStruct, { incarnation, node, ...claim, vsn })),
    ],
  ];
}

for (const [kind] of liesOf(0, '')) {
  test(`a member that lied about times (${kind}) has silenced nobody once it is quiet`, () => {
    const network = cluster(1, 6);
    network.addNode('late');
    const names = [...network.nodes.keys()];
    for (const time of [2 ** 53 - 2, 2 ** 32 - 1, 2 ** 63]) {
      // Again and again, since who is let go a little further each time comes to the end, too.
      for (let count = 0; count < 1000; count++) {
        for (const [name, lie] of liesOf(time, 'n3')) {
          if (name === kind) for (const node of network.nodes.values()) network.feed(node, lie);
        }
        network.run(10);
      }
    }
    network.join('late', 'n0');
    network.run(1000);
    assert.ok(network.get('late').serf.members().length > 1, 'a newcomer is let in at once');
    network.run(3 * minute);
    assert.ok(network.allSee(names.length), 'all are there');
    const { serf } = network.get('n3');
    serf.setTags(new Map([['role', 'new']]), () => {});
    // More than are remembered of one moment.
    const rounds = 70;
    const acked: string[] = [];
    for (let round = 0; round < rounds; round++) {
      serf.sendEvent(`honest ${round}`, new Uint8Array(0), false);
      serf.query({ name: 'who', requestAck: true }, { acked: (from) => acked.push(from) });
      network.settle(network.get('n3'));
      network.run(1000);
    }
    // Now and then gossip misses somebody, for a while.
    const most = 0.97 * rounds * names.length;
    assert.ok(acked.length > most, `${acked.length} answers to its questions`);
    const heard = network.events.filter((event) => event.includes('heard honest'));
    assert.ok(heard.length > most, `its events were heard ${heard.length} times`);
    for (const node of network.nodes.values()) {
      const seen = node.serf.members().find(({ name }) => name === 'n3');
      assert.equal(seen?.tags.get('role'), 'new', `${node.serf.name} sees its new tags`);
    }
    const before = network.sightings.length;
    serf.leave();
    network.settle(network.get('n3'));
    network.run(minute);
    // Whom the news misses takes it for failed until a state is exchanged.
    const last = new Map(network.sightings.slice(before).map(({ by, change }) => [by, change]));
    assert.deepEqual(
      [...last.values()],
      names.map(() => 'leave'),
    );
  });
}
