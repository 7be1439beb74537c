/** Tests joining, address changes, restarts and leaving with real Serf nodes on loopback. */
import assert from 'node:assert/strict';
import { afterEach, test } from 'node:test';
import { profiles } from '../../../../domain/cluster/gossip-profile.ts';
import { freePort } from '../../../../execution/network/free-port.ts';
import type { Address } from '../../../../lib/ip-address.ts';
import { TcpStreams } from '../../../../lib/net/tcp-streams.ts';
import { UdpSocket } from '../../../../lib/net/udp-socket.ts';
import { createSystemClock } from '../../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../../lib/system/random.ts';
import { createNonceSource } from '../cipher.ts';
import { GossipSupervisor } from './gossip.ts';
import { SerfNode } from './serf-node.ts';

const clock = createSystemClock();
const random = createSystemRandom();
const log = { debug() {}, info() {}, warn() {}, error() {} };
const running: GossipSupervisor[] = [];

afterEach(async () => {
  await Promise.all(running.splice(0).map((keeper) => keeper.stop()));
});

/** Starts a node on 127.0.1.x whose address, seeds and callbacks the test controls. */
async function started(name: string, host: string, seeds: readonly Address[] = []) {
  const port = await freePort(host);
  const node = { host, seeds, port, created: 0, opened: () => {}, changed: () => {} };
  const keeper = new GossipSupervisor({
    clock,
    log,
    addresses: () => [node.host],
    seeds: () => node.seeds,
    create: (at, handlers) => {
      node.created += 1;
      node.opened();
      const bind = { host: at, port: node.port };
      const makeNonce = createNonceSource();
      const wire = { label: new Uint8Array(0), keyRing: null, compress: true } as const;
      return new SerfNode({
        serf: {
          name,
          address: bind,
          tags: new Map(),
          profile: { ...profiles.local, deadNodeReclaimMs: 1 },
          timing: { broadcastTimeoutMs: 500, leavePropagateMs: 50 },
          random,
          wire: { ...wire, encryptionVersion: 1, makeNonce },
        },
        datagrams: new UdpSocket(bind),
        streams: new TcpStreams(bind, 1000),
        clock,
        log,
        handlers,
        snapshotFile: null,
      });
    },
    memberChanged: () => node.changed(),
    keysChanged: () => {},
  });
  running.push(keeper);
  await keeper.start();
  const address = () => ({ host: node.host, port: node.port });
  const alive = () =>
    (keeper.serf?.members() ?? [])
      .filter(({ status }) => status === 'alive')
      .map((member) => `${member.name} ${member.address.host}`)
      .toSorted();
  /** Resolves when the alive members are exactly these, given as `name host`. */
  const untilSees = (...expected: readonly string[]) =>
    new Promise<void>((resolve) => {
      node.changed = () => {
        if (alive().join() === expected.join()) resolve();
      };
      node.changed();
    });
  return { node, keeper, address, alive, untilSees };
}

test('a node without peers joins as soon as it has seeds and a join is triggered', async () => {
  const first = await started('a', '127.0.1.11');
  const second = await started('b', '127.0.1.12', []);
  second.node.seeds = [first.address()];
  second.keeper.checkNow();
  await second.untilSees('a 127.0.1.11', 'b 127.0.1.12');
  await first.untilSees('a 127.0.1.11', 'b 127.0.1.12');
});

test('a node whose address changes rejoins at the new address', async () => {
  const first = await started('a', '127.0.1.13');
  const second = await started('b', '127.0.1.14', [first.address()]);
  await first.untilSees('a 127.0.1.13', 'b 127.0.1.14');
  second.node.host = '127.0.1.15';
  second.keeper.checkNow();
  await first.untilSees('a 127.0.1.13', 'b 127.0.1.15');
  assert.equal(second.node.created, 2);
});

test('repeated restart calls reopen the node once, and it rejoins', async () => {
  const first = await started('a', '127.0.1.16');
  const second = await started('b', '127.0.1.17', [first.address()]);
  await second.untilSees('a 127.0.1.16', 'b 127.0.1.17');
  const reopened = new Promise<void>((resolve) => {
    second.node.opened = resolve;
  });
  for (let times = 0; times < 3; times++) {
    second.keeper.restart();
    second.keeper.checkNow();
  }
  await reopened;
  await second.untilSees('a 127.0.1.16', 'b 127.0.1.17');
  assert.equal(second.node.created, 2);
});

test('stopping leaves gracefully and is idempotent', async () => {
  const first = await started('a', '127.0.1.18');
  const second = await started('b', '127.0.1.19', [first.address()]);
  await first.untilSees('a 127.0.1.18', 'b 127.0.1.19');
  await second.untilSees('a 127.0.1.18', 'b 127.0.1.19');
  const left = first.untilSees('a 127.0.1.18');
  await second.keeper.stop();
  await left;
  assert.deepEqual(
    first.keeper.serf?.members().map(({ name, status }) => `${name} ${status}`),
    ['a alive', 'b left'],
  );
  await second.keeper.stop();
});
