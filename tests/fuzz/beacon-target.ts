/** Fuzz target for beacon datagrams: the decoder and the beacon state machine. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { Beacon } from '../../src/cluster/membership/discovery/model/beacon.ts';
import {
  type BeaconCrypto,
  type BeaconSigner,
  encodeBeacon,
  openBeacon,
} from '../../src/cluster/membership/discovery/model/codec.ts';
import type {
  BeaconMessage,
  BeaconRecord,
} from '../../src/cluster/membership/discovery/model/messages.ts';
import { beaconTimings } from '../../src/domain/cluster/beacon-timing.ts';
import { clusterLimits } from '../../src/domain/cluster/limits.ts';
import { nodeIdOfKey } from '../../src/domain/nodes/node-id.ts';
import { Random } from '../../src/lib/testing/random.ts';

/** Accepts every signature and proof, so that fuzzed input reaches the code behind those checks. */
const permissiveCrypto: BeaconCrypto = {
  sha256: (data) => createHash('sha256').update(data).digest(),
  hmacSha256: () => new Uint8Array(32),
  verify: () => true,
};
const seal: BeaconSigner = {
  crypto: permissiveCrypto,
  sign: () => new Uint8Array(64),
  proofKeys: [new Uint8Array(32)],
};
const cluster = 'c'.repeat(32);
const wallNow = Date.UTC(2026, 1, 20);
const openOptions = { ...seal, cluster, mayVerifyUnknownPeer: () => true };

const publicKey = new Uint8Array(32).fill(5);
const from = {
  node_id: nodeIdOfKey(permissiveCrypto.sha256, publicKey),
  cluster,
  boot: '1'.repeat(24),
  pub: '05'.repeat(32),
};
const record: BeaconRecord = {
  seq: 5,
  timestamp: '20FEB26 00:00:00utc',
  epoch: wallNow / 1000,
  every_ms: 5000,
  gpus: [{ id: 0, model: 'GeForce RTX 4090', limit: '4.0 x 16' }],
  net_kbps: 0.5,
  link_speed: 1000,
  link_speed_max: 2500,
  ntp_drift: null,
  name: 'nas',
  cluster_name: 'home',
  roles: ['worker'],
  ver: '0.1.0',
  addr: ['192.168.1.5', 'fe80::1'],
  ports: { https: 7443, link: 0, gossip: 7946 },
  card: '00112233aabbccdd',
};
const part = { digest: '00112233aabbccdd', part: 0, parts: 2, text: '{"a":' };
const nonce = '0'.repeat(16);
const messages: readonly BeaconMessage[] = [
  { type: 'heartbeat', from, record },
  { type: 'heartbeat', from: { ...from, cluster: '' }, record },
  { type: 'digest_req', from, target: '', seq: 0, nonce, card: '' },
  { type: 'digest_req', from, target: from.node_id, seq: 9, nonce, card: record.card },
  { type: 'digest_resp', from, nonce, record, part: null },
  { type: 'digest_resp', from, nonce, record: null, part },
];

/** Valid datagrams. */
export const beaconSamples: readonly string[] = [
  ...messages.map((message) => Buffer.from(encodeBeacon(message, seal)).toString()),
  '{"type":"heartbeat","node_id":"rig","gpus":[],"seq":1,"timestamp":"20FEB26 01:02:03utc"}',
];

/** Checks that a decoded beacon round-trips and that the state machine stays within its bounds. */
export function checkBeacon(input: Uint8Array): boolean {
  const opened = openBeacon(input, openOptions);
  if (opened.kind === 'signed') {
    const again = openBeacon(encodeBeacon(opened.beacon, seal), openOptions);
    assert.deepEqual(again.kind === 'signed' && again.beacon, opened.beacon);
  }
  const random = new Random(1);
  const beacon = new Beacon(
    {
      self: {
        nodeId: 'd'.repeat(32),
        publicKey,
        cluster: () => cluster,
        signer: () => seal,
        facts: () => record,
        descriptor: () => null,
      },
      boot: '2'.repeat(24),
      timing: beaconTimings.lan,
      random: {
        bytes: (count) => new Uint8Array(count),
        uint32: () => random.uint32(),
      },
      isSilent: false,
    },
    0,
  );
  const at = { now: 0, wallNow };
  beacon.tick(at);
  // Make the state machine send a digest request. Its nonce matches the responses in the samples.
  beacon.setPeers([{ host: '10.0.0.9', port: 47_101 }]);
  beacon.tick({ now: 20_000, wallNow });
  beacon.receive({ now: 20_000, wallNow }, { host: '10.0.0.9', port: 47_101 }, 'unicast', input);
  for (const { bytes } of beacon.drain()) assert.ok(bytes.length <= clusterLimits.beaconBytesMax);
  assert.ok(beacon.neighbours(20_000).length + beacon.unknownPeers(20_000).length <= 1);
  return opened.kind !== 'dropped';
}
