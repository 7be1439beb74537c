/** Tests beacon encoding, canonical JSON, descriptor reassembly and timing. */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import { jittered, presenceAfter } from '../../../../domain/cluster/beacon-timing.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { clusterKey, homeCluster, testCrypto, testKey, testSigner } from '../testing.ts';
import { beaconTimestamp } from './announcer.ts';
import { canonicalJson, isObject, type Json, parseJson } from './canonical-json.ts';
import { decodeBeacon, encodeBeacon, openBeacon } from './codec.ts';
import { DescriptorAssembly, packDescriptor } from './descriptor.ts';
import { type BeaconMessage, makeBoot } from './messages.ts';

const hex = (bytes: number) =>
  fc
    .uint8Array({ minLength: bytes, maxLength: bytes })
    .map((value) => Buffer.from(value).toString('hex'));
const text = (maxLength: number) =>
  fc
    .string({ maxLength, unit: 'binary' })
    .filter((value) => !value.includes('\0') && value.length <= maxLength);
const { nodeId, publicKey } = testKey('x');
const pub = Buffer.from(publicKey).toString('hex');
const from = hex(12).map((boot) => ({ node_id: nodeId, cluster: homeCluster, boot, pub }));
const port = fc.integer({ min: 0, max: 65_535 });
const record = fc.record({
  gpus: fc.array(
    fc.record({ id: fc.integer({ min: 0, max: 9 }), model: text(20), limit: text(9) }),
    { maxLength: 2 },
  ),
  net_kbps: fc
    .float({ min: 0, noNaN: true, noDefaultInfinity: true, max: 1e9 })
    .map((value) => value + 0),
  link_speed: fc.integer({ min: 0, max: 400_000 }),
  link_speed_max: fc.integer({ min: 0, max: 400_000 }),
  ntp_drift: fc.option(fc.integer({ min: -99, max: 99 })),
  name: text(20),
  cluster_name: text(20),
  roles: fc.array(text(9), { maxLength: 3 }),
  ver: text(9),
  addr: fc.array(fc.ipV4(), { maxLength: 3 }),
  ports: fc.record({ https: port, link: port, gossip: port }),
  card: fc.oneof(fc.constant(''), hex(8)),
  seq: fc.maxSafeNat(),
  timestamp: text(9),
  epoch: fc.maxSafeNat(),
  every_ms: fc.integer({ min: 1000, max: 120_000 }),
});
const part = fc.record({
  digest: hex(8),
  part: fc.constant(0),
  parts: fc.integer({ min: 1, max: 40 }),
  text: text(300),
});
const message: fc.Arbitrary<BeaconMessage> = fc.oneof(
  fc.record({ type: fc.constant('heartbeat'), from, record }),
  fc.record({
    type: fc.constant('digest_req'),
    from,
    target: fc.oneof(fc.constant(''), hex(16)),
    seq: fc.maxSafeNat(),
    nonce: hex(8),
    card: fc.oneof(fc.constant(''), hex(8)),
  }),
  fc.record({
    type: fc.constant('digest_resp'),
    from,
    nonce: hex(8),
    record: fc.option(record),
    part: fc.option(part),
  }),
);

describe('beacon codec', () => {
  test('messages round-trip through encoding and decoding', async () => {
    const signer = testSigner({ name: 'x' });
    const options = {
      crypto: testCrypto,
      cluster: homeCluster,
      proofKeys: signer.proofKeys,
      mayVerifyUnknownPeer: () => true,
    };
    await fc.assert(
      fc.property(message, (beacon) => {
        // Compare after a JSON round trip, which normalises numbers such as -0.
        const expected = JSON.parse(JSON.stringify(beacon));
        const opened = openBeacon(encodeBeacon(beacon, signer), options);
        assert.deepEqual(JSON.parse(JSON.stringify(opened)), {
          kind: 'signed',
          senderStatus: 'member',
          beacon: expected,
        });
      }),
      { numRuns: 200 },
    );
  });

  test('a heartbeat matches the golden encoding', () => {
    const signer = testSigner({ name: 'golden' });
    const golden = testKey('golden');
    const heartbeat: BeaconMessage = {
      type: 'heartbeat',
      from: {
        node_id: golden.nodeId,
        cluster: homeCluster,
        boot: makeBoot(Date.UTC(2026, 1, 20), new Uint8Array([1, 2, 3, 4, 5, 6])),
        pub: Buffer.from(golden.publicKey).toString('hex'),
      },
      record: {
        seq: 1_771_545_601,
        timestamp: beaconTimestamp(Date.UTC(2026, 1, 20, 1, 2, 3)),
        epoch: 1_771_549_323,
        every_ms: 5000,
        gpus: [{ id: 0, model: 'GeForce RTX 4090', limit: '4.0 x 16' }],
        net_kbps: 1.5,
        link_speed: 1000,
        link_speed_max: 2500,
        ntp_drift: -0.25,
        name: 'nas',
        cluster_name: 'home',
        roles: ['controller', 'worker'],
        ver: '0.1.0',
        addr: ['192.168.1.5'],
        ports: { https: 7443, link: 7947, gossip: 7946 },
        card: '0011223344556677',
      },
    };
    assert.equal(Buffer.from(encodeBeacon(heartbeat, signer)).toString(), goldenHeartbeat);
    assert.deepEqual(decodeBeacon(JSON.parse(goldenHeartbeat)), heartbeat);
  });

  test('arbitrary input never throws and is never accepted as signed', async () => {
    const options = {
      crypto: testCrypto,
      cluster: homeCluster,
      proofKeys: [clusterKey(homeCluster)],
      mayVerifyUnknownPeer: () => true,
    };
    const inputs = fc.oneof(
      fc.uint8Array({ maxLength: 5000 }),
      fc.json({ depthSize: 'large' }).map((value) => Buffer.from(value)),
      fc
        .integer({ min: 1, max: 4000 })
        .map((depth) => Buffer.from(`${'['.repeat(depth)}${']'.repeat(depth)}`.slice(0, 4096))),
    );
    await fc.assert(
      fc.property(inputs, (bytes) => {
        assert.notEqual(openBeacon(bytes, options).kind, 'signed');
      }),
    );
  });

  test('invalid or missing fields are rejected', () => {
    const whole = JSON.parse(goldenHeartbeat);
    assert.ok(decodeBeacon(whole));
    const invalid: Record<string, Json> = {
      id: 'x',
      cluster: 7,
      boot: '',
      pub: '00',
      seq: -1,
      epoch: '1',
      every_ms: 1,
      gpus: [{ id: 0 }],
      net_kbps: '1',
      roles: ['\0'],
      ports: { https: 65_536, link: 1, gossip: 1 },
      card: 'zz',
      addr: ['nowhere'],
      node_id: 'n'.repeat(clusterLimits.nodeNameLengthMax + 1),
      type: 'heartbeats',
    };
    for (const [key, value] of Object.entries(invalid)) {
      assert.equal(decodeBeacon({ ...whole, [key]: value }), undefined, key);
      const { [key]: _, ...without } = whole;
      assert.equal(decodeBeacon(without), undefined, `without ${key}`);
    }
  });

  test('canonical JSON sorts keys and has one encoding per value', async () => {
    const value = { b: [1, { z: null, a: true }], a: '€\u2028', '': -0, é: 1e21 };
    assert.equal(
      canonicalJson(value),
      '{"":0,"a":"€\u2028","b":[1,{"a":true,"z":null}],"é":1e+21}',
    );
    await fc.assert(
      fc.property(fc.jsonValue(), (json) => {
        // fast-check's JSON values are a subset of `Json`.
        const written = canonicalJson(json as Json);
        assert.equal(canonicalJson(JSON.parse(written)), written);
      }),
    );
  });

  test('JSON nested beyond the depth limit is rejected', () => {
    assert.deepEqual(parseJson('[[1]]', 2), [[1]]);
    assert.equal(parseJson('[[1]]', 1), undefined);
    assert.equal(parseJson('[', 9), undefined);
    assert.ok(isObject(parseJson('{"__proto__":1}', 1)));
  });

  test('a descriptor is reassembled from parts in any order, and only when complete', async () => {
    await fc.assert(
      fc.property(
        fc.string({ maxLength: 3000, unit: 'grapheme' }),
        fc.iterator(fc.nat(), { minLength: Infinity }),
        (name, order) => {
          const packed = packDescriptor(testCrypto.sha256, { name });
          const parts = packed.parts
            .map((item) => ({ item, by: order.next().value ?? 0 }))
            .toSorted((a, b) => a.by - b.by);
          const assembly = new DescriptorAssembly(packed.digest);
          const descriptors = parts.map(({ item }) => assembly.add(testCrypto.sha256, item));
          assert.deepEqual(descriptors.pop(), { name });
          assert.ok(descriptors.every((descriptor) => descriptor === undefined));
        },
      ),
      { numRuns: 50 },
    );
  });

  test('parts that do not match the digest are discarded', () => {
    const { digest, parts } = packDescriptor(testCrypto.sha256, { name: 'nas' });
    const assembly = new DescriptorAssembly(digest);
    const [first] = parts;
    assert.ok(first);
    assert.equal(assembly.add(testCrypto.sha256, { ...first, text: '{}' }), undefined);
    assert.deepEqual(assembly.add(testCrypto.sha256, first), { name: 'nas' });
  });

  test('an oversized descriptor is not sent', () => {
    const packed = packDescriptor(testCrypto.sha256, {
      text: 'x'.repeat(clusterLimits.beaconDescriptorBytesMax),
    });
    assert.deepEqual(packed, { digest: '', parts: [] });
  });

  test('timestamps, jitter and timeouts match CoreLink', () => {
    assert.equal(beaconTimestamp(Date.UTC(2026, 1, 20, 1, 2, 3)), '20FEB26 01:02:03utc');
    assert.deepEqual(
      [0, 0x8000_0000, 0xffff_ffff].map((random) => Math.round(jittered(5000, 1500, random))),
      [3500, 5000, 6500],
    );
    assert.equal(jittered(1000, 900, 0), 1000);
    assert.deepEqual(
      [19_999, 20_000, 60_000].map((ms) => presenceAfter(ms, 5000)),
      ['online', 'stale', 'removed'],
    );
  });
});

/** Golden value. Do not regenerate it: other versions must be able to read this encoding. */
const goldenHeartbeat =
  '{"addr":["192.168.1.5"],"boot":"019c7858a000010203040506","card":"0011223344556677","cluster":"4ea140588150773ce3aace786aeef7f4","cluster_name":"home","epoch":1771549323,"every_ms":5000,"gpus":[{"id":0,"limit":"4.0 x 16","model":"GeForce RTX 4090"}],"id":"2d70204d1a412912a9dfbaf6d11eb1de","link_speed":1000,"link_speed_max":2500,"net_kbps":1.5,"node_id":"nas","ntp_drift":-0.25,"ports":{"gossip":7946,"https":7443,"link":7947},"proof":"6384ec6322b4ae9f167e295bf4715117","pub":"66d1440bf47c23f83a97762da35aa5891d80734947dfbac2f7bc1694a4611690","roles":["controller","worker"],"seq":1771545601,"sig":"571129c215757acf541dfa2155ed5b9469df13a1defbd593b6f755f3d45d3c92d1063a93c104518d8c2777d0b2168d4fa2b71bdc3d56db7e573e898e3b27ea0b","timestamp":"20FEB26 01:02:03utc","type":"heartbeat","v":2,"ver":"0.1.0"}';
