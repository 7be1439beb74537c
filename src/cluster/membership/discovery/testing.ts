/** Test helpers for beacons: deterministic keys, test nodes and a simulated LAN. */
import {
  createHash,
  createHmac,
  createPrivateKey,
  createPublicKey,
  sign,
  verify,
} from 'node:crypto';
import { beaconTimings } from '../../../domain/cluster/beacon-timing.ts';
import { nodeIdOfKey } from '../../../domain/nodes/node-id.ts';
import { fromHex, toHex } from '../../../lib/bytes.ts';
import type { Address } from '../../../lib/ip-address.ts';
import { Random } from '../../../lib/testing/random.ts';
import type { BeaconSelf } from './model/announcer.ts';
import { Beacon, type BeaconOptions } from './model/beacon.ts';
import type { JsonObject } from './model/canonical-json.ts';
import { type BeaconCrypto, type BeaconSigner, proofKey } from './model/codec.ts';
import { type BeaconFacts, type BeaconGpu, makeBoot } from './model/messages.ts';

const sha256 = (data: Uint8Array): Uint8Array => createHash('sha256').update(data).digest();

function publicKeyOf(raw: Uint8Array) {
  const x = Buffer.from(raw).toString('base64url');
  return createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
}

export const testCrypto: BeaconCrypto = {
  sha256,
  hmacSha256: (key, data) => createHmac('sha256', key).update(data).digest(),
  verify: (key, data, signature) => verify(null, data, publicKeyOf(key), signature),
};

/** A deterministic Ed25519 key, seeded with the SHA-256 of a name. */
export function testKey(name: string) {
  const prefix = fromHex('302e020100300506032b657004220420') ?? new Uint8Array();
  const der = Buffer.concat([prefix, sha256(Buffer.from(name))]);
  const key = createPrivateKey({ key: der, format: 'der', type: 'pkcs8' });
  const { x = '' } = createPublicKey(key).export({ format: 'jwk' });
  const publicKey = new Uint8Array(Buffer.from(x, 'base64url'));
  return {
    publicKey,
    nodeId: nodeIdOfKey(sha256, publicKey),
    sign: (data: Uint8Array): Uint8Array => sign(null, data, key),
  };
}

export const homeCluster = toHex(sha256(Buffer.from('home'))).slice(0, 32);
export const otherCluster = toHex(sha256(Buffer.from('other'))).slice(0, 32);

/** The proof key of a test cluster, derived from a deterministic gossip key. */
export function clusterKey(cluster: string): Uint8Array {
  return proofKey(testCrypto, sha256(Buffer.from(`gossip key of ${cluster}`)));
}

export interface TestBeaconOptions {
  readonly name: string;
  readonly cluster?: string;
  readonly proofKeys?: readonly Uint8Array[];
  readonly gpus?: readonly BeaconGpu[];
  readonly roles?: readonly string[];
  readonly card?: JsonObject | null;
  readonly address?: string;
  /** Start time in Unix ms. */
  readonly startedAtMs?: number;
  readonly isSilent?: boolean;
}

export const startMs = Date.UTC(2026, 1, 20, 1, 2, 3);

export function testFacts(options: TestBeaconOptions): Omit<BeaconFacts, 'card'> {
  return {
    gpus: options.gpus ?? [],
    net_kbps: 0,
    link_speed: 1000,
    link_speed_max: 1000,
    ntp_drift: null,
    name: options.name,
    cluster_name: options.cluster === '' ? '' : 'home',
    roles: options.roles ?? ['worker'],
    ver: '0.1.0',
    addr: [options.address ?? '10.0.0.1'],
    ports: { https: 7443, link: 7947, gossip: 7946 },
  };
}

export function testSigner(options: TestBeaconOptions): BeaconSigner {
  const cluster = options.cluster ?? homeCluster;
  const proofKeys = options.proofKeys ?? (cluster === '' ? [] : [clusterKey(cluster)]);
  return { crypto: testCrypto, sign: testKey(options.name).sign, proofKeys };
}

export function testSelf(options: TestBeaconOptions): BeaconSelf {
  const { publicKey, nodeId } = testKey(options.name);
  const { cluster = homeCluster, card = null } = options;
  const signer = testSigner(options);
  const facts = testFacts(options);
  return {
    nodeId,
    publicKey,
    cluster: () => cluster,
    signer: () => signer,
    facts: () => facts,
    descriptor: () => card,
  };
}

export function testBeaconOptions(options: TestBeaconOptions, seed = 1): BeaconOptions {
  const random = new Random(seed);
  const bytes = (count: number) => Uint8Array.from({ length: count }, () => random.integer(0, 255));
  return {
    self: testSelf(options),
    boot: makeBoot(options.startedAtMs ?? startMs, bytes(6)),
    timing: beaconTimings.lan,
    random: { bytes, uint32: () => random.integer(0, 0xffff_ffff) },
    isSilent: options.isSilent ?? false,
  };
}

/** A beacon with an address and a clock offset, for use with `runLan`. */
export class TestNode {
  readonly address: Address;
  readonly beacon: Beacon;
  readonly nodeId: string;
  /** The node's clock minus the test's clock, in ms. */
  clockAheadMs = 0;

  constructor(options: TestBeaconOptions, now: number, seed = 1) {
    const beaconOptions = testBeaconOptions(options, seed);
    this.address = { host: options.address ?? '10.0.0.1', port: 47_101 };
    this.nodeId = beaconOptions.self.nodeId;
    this.beacon = new Beacon(beaconOptions, now);
  }
}

/** Runs the nodes until `untilMs`. Datagrams arrive instantly, unless `passes` returns false. */
export function runLan(
  nodes: readonly TestNode[],
  fromMs: number,
  untilMs: number,
  passes: (from: TestNode, to: TestNode, isMulticast: boolean) => boolean = () => true,
): void {
  let now = fromMs;
  const at = (node: TestNode) => ({ now, wallNow: startMs + now + node.clockAheadMs });
  for (;;) {
    deliver(nodes, at, passes);
    const next = Math.min(...nodes.map(({ beacon }) => beacon.wakeAt()));
    if (next > untilMs) return;
    now = Math.max(now, next);
    for (const node of nodes) node.beacon.tick(at(node));
  }
}

function deliver(
  nodes: readonly TestNode[],
  at: (node: TestNode) => { now: number; wallNow: number },
  passes: (from: TestNode, to: TestNode, isMulticast: boolean) => boolean,
): void {
  for (let isBusy = true; isBusy;) {
    isBusy = false;
    for (const from of nodes) {
      for (const { to, bytes } of from.beacon.drain()) {
        isBusy = true;
        const isMulticast = to === null;
        for (const node of nodes) {
          if (to !== null && to.host !== node.address.host) continue;
          if (!passes(from, node, isMulticast)) continue;
          const channel = isMulticast ? 'multicast' : 'unicast';
          node.beacon.receive(at(node), from.address, channel, bytes);
        }
      }
    }
  }
}
