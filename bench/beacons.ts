/** Benchmark of beacon processing. */
import { Beacon } from '../src/cluster/membership/discovery/model/beacon.ts';
import {
  clusterKey,
  TestNode,
  testBeaconOptions,
  testKey,
} from '../src/cluster/membership/discovery/testing.ts';
import { createBeaconCrypto } from '../src/cluster/membership/gossip/cipher.ts';
import type { Address } from '../src/lib/ip-address.ts';

const size = 254;
const rounds = 6;
const everyMs = 5000;
const wallMs = Date.UTC(2026, 1, 20, 1, 2, 3);
const gpus = [0, 1, 2, 3].map((id) => ({ id, model: 'GeForce RTX 4090', limit: '4.0 x 16' }));

interface Datagram {
  readonly from: Address;
  readonly bytes: Uint8Array;
}

/**
 * CPU cost of receiving beacons on a LAN of 254 nodes. Measures member heartbeats (compared with
 * the one Ed25519 verification that each requires), heartbeats that carry another cluster's proof,
 * and garbage from a single address.
 */
export async function run(): Promise<void> {
  const listener = makeListener();
  const members = nodes('member', '10.0.0', [clusterKey('home')]);
  const foreignNodes = nodes('thief', '10.0.1', [clusterKey('stolen')]);
  const best = { member: Infinity, thief: Infinity, garbage: Infinity, verify: Infinity };
  for (let round = 0; round < rounds; round++) {
    const nowMs = round * 2 * everyMs;
    const receiveCost = (sent: readonly Datagram[]) => costUs(listener, sent, nowMs);
    best.member = Math.min(best.member, receiveCost(heartbeatsFrom(members, nowMs)));
    best.thief = Math.min(best.thief, receiveCost(heartbeatsFrom(foreignNodes, nowMs)));
    best.garbage = Math.min(best.garbage, receiveCost(garbage()));
    best.verify = Math.min(best.verify, verifyUs());
  }
  const share = (best.member * size) / (everyMs * 10);
  console.log(`member heartbeat: ${best.member.toFixed(0)} µs of CPU`);
  console.log(
    `  Ed25519 alone: ${best.verify.toFixed(0)} µs; ratio ${(best.member / best.verify).toFixed(2)}`,
  );
  console.log(`  a LAN of ${size}: ${share.toFixed(2)} % of a core`);
  console.log(
    `heartbeat with an invalid proof, from many unknown peers: ${best.thief.toFixed(0)} µs`,
  );
  console.log(`garbage from one address: ${best.garbage.toFixed(2)} µs per datagram`);
}

function makeListener(): Beacon {
  const options = testBeaconOptions({ name: 'listener', proofKeys: [clusterKey('home')] });
  const seal = { ...options.self.signer(), crypto: createBeaconCrypto() };
  return new Beacon({ ...options, self: { ...options.self, signer: () => seal } }, 0);
}

function nodes(
  kind: string,
  network: string,
  proofKeys: readonly Uint8Array[],
): readonly TestNode[] {
  return Array.from({ length: size }, (_, i) => {
    const options = { name: `${kind}-${i}`, address: `${network}.${i}`, gpus, proofKeys };
    return new TestNode(options, 0, i);
  });
}

/** Returns one heartbeat from each node. */
function heartbeatsFrom(senders: readonly TestNode[], nowMs: number): readonly Datagram[] {
  return senders.flatMap(({ beacon, address }) => {
    beacon.announceSoon(nowMs);
    beacon.tick({ now: nowMs, wallNow: wallMs + nowMs });
    const heartbeats = beacon.drain().filter(({ to }) => to === null);
    return heartbeats.map(({ bytes }) => ({ from: address, bytes }));
  });
}

function garbage(): readonly Datagram[] {
  const bytes = new Uint8Array(1000).fill(123);
  return Array.from({ length: 10_000 }, () => ({ from: { host: '10.9.9.9', port: 9 }, bytes }));
}

/** Returns the CPU time per datagram, in µs. */
function costUs(listener: Beacon, datagrams: readonly Datagram[], nowMs: number): number {
  const at = { now: nowMs, wallNow: wallMs + nowMs };
  return cpuUs(() => {
    for (const { from, bytes } of datagrams) listener.receive(at, from, 'multicast', bytes);
  }, datagrams.length);
}

function verifyUs(): number {
  const crypto = createBeaconCrypto();
  const { sign, publicKey } = testKey('signer');
  const data = new Uint8Array(900);
  const signature = sign(data);
  crypto.verify(publicKey, data, signature);
  return cpuUs(() => {
    for (let i = 0; i < size; i++) crypto.verify(publicKey, data, signature);
  }, size);
}

function cpuUs(work: () => void, times: number): number {
  const before = process.cpuUsage();
  work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / times;
}
