/**
 * Fuzzes the gossip protocol with mutated captures of real Serf agents, random bytes and crafted
 * attacks.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { makeAesGcmKey } from '../../src/cluster/membership/gossip/cipher.ts';
import { matchesExpression } from '../../src/cluster/membership/gossip/model/serf/expression.ts';
import { Serf } from '../../src/cluster/membership/gossip/model/serf/serf.ts';
import { decodeTags } from '../../src/cluster/membership/gossip/model/serf/serf-types.ts';
import { Snapshot } from '../../src/cluster/membership/gossip/model/serf/snapshot.ts';
import { compressLzw } from '../../src/cluster/membership/gossip/model/wire/compression.ts';
import { KeyRing } from '../../src/cluster/membership/gossip/model/wire/key-ring.ts';
import {
  compressed,
  messageTypes,
} from '../../src/cluster/membership/gossip/model/wire/messages.ts';
import { makePacket } from '../../src/cluster/membership/gossip/model/wire/packet.ts';
import type { WireSettings } from '../../src/cluster/membership/gossip/model/wire/settings.ts';
import {
  StreamDecoder,
  type StreamMessage,
} from '../../src/cluster/membership/gossip/model/wire/stream.ts';
import { encodeMessage } from '../../src/cluster/membership/gossip/model/wire/struct.ts';
import { profiles } from '../../src/domain/cluster/gossip-profile.ts';
import { copyOf } from '../../src/lib/bytes.ts';
import { SeededRandom } from '../sim/membership-network.ts';
import { iterationMultiplier, seed } from '../support/soak.ts';

const captured: Record<
  'plain' | 'compressed',
  { readonly packets: readonly string[]; readonly streams: readonly string[] }
> = JSON.parse(
  readFileSync(
    new URL(
      '../../src/cluster/membership/gossip/model/wire/fixtures/serf-agents.json',
      import.meta.url,
    ),
    'utf8',
  ),
);
const attacker = { host: '10.9.9.9', port: 7946 };

const open: WireSettings = {
  label: new Uint8Array(0),
  keyRing: null,
  encryptionVersion: 1,
  compress: false,
  makeNonce: () => new Uint8Array(12),
};

function keyed(): WireSettings {
  const keyRing = new KeyRing(makeAesGcmKey);
  keyRing.add(new Uint8Array(32).fill(7));
  return { ...open, keyRing };
}

function newSerf(wire: WireSettings, random: SeededRandom): Serf {
  const serf = new Serf({
    name: 'h1',
    address: { host: '10.77.0.1', port: 7946 },
    tags: new Map([['role', 'x']]),
    profile: profiles.lan,
    wire,
    random,
    snapshot: new Snapshot('', false),
  });
  serf.start(0);
  return serf;
}

function bytesOf(hex: string): Uint8Array {
  return new Uint8Array(Buffer.from(hex, 'hex'));
}

/** Randomly overwrites, truncates, duplicates or appends bytes. */
function mutate(bytes: Uint8Array, random: SeededRandom): Uint8Array {
  let result = copyOf(bytes);
  for (let edits = 1 + (random.uint32() % 4); edits > 0; edits--) {
    const at = random.uint32() % Math.max(1, result.length);
    const kind = random.uint32() % 5;
    if (kind === 0) result[at] = random.uint32();
    else if (kind === 1)
      result[at] = [0xc0, 0xdb, 0xdd, 0xdf, 0xff, 0xc6][random.uint32() % 6] ?? 0;
    else if (kind === 2) result = copyOf(result, 0, at);
    else if (kind === 3)
      result = Uint8Array.of(...result.subarray(0, at), ...result.subarray(at >> 1));
    else result = Uint8Array.of(...result, random.uint32(), random.uint32());
  }
  return result;
}

function garbage(random: SeededRandom): Uint8Array {
  return Uint8Array.from({ length: random.uint32() % 400 }, () => random.uint32());
}

test(`mutated Serf packets neither crash a node nor exhaust its memory (MUSTER_TEST_SEED=${seed})`, () => {
  const random = new SeededRandom(seed);
  const serf = newSerf(open, random);
  const packets = [...captured.plain.packets, ...captured.compressed.packets].map(bytesOf);
  let now = 0;
  for (let i = 0; i < 30_000 * iterationMultiplier; i++) {
    const packet = packets[random.uint32() % packets.length] ?? new Uint8Array(0);
    now += random.uint32() % 5;
    const bytes = random.uint32() % 5 === 0 ? packet : mutate(packet, random);
    serf.handle(now, { type: 'packet', from: attacker, bytes });
    assert.ok(serf.drain().length < 500);
  }
  const stats = serf.stats();
  assert.ok((stats['packet.malformed'] ?? 0) + (stats.malformedMessages ?? 0) > 100);
  assert.ok((stats.members ?? 0) < 10_001);
  assert.equal(serf.state, 'alive');
});

test(`10,000 random packets only change counters, with or without a key (MUSTER_TEST_SEED=${seed})`, () => {
  for (const wire of [open, keyed()]) {
    const random = new SeededRandom(seed);
    const serf = newSerf(wire, random);
    const packets = Array.from({ length: 10_000 }, () => garbage(random));
    for (const bytes of packets) serf.handle(1, { type: 'packet', from: attacker, bytes });
    serf.drain();
    const stats = serf.stats();
    assert.equal(stats.packets, 10_000);
    const rejected = ['packet.key', 'packet.label', 'packet.malformed'].map(
      (name) => stats[name] ?? 0,
    );
    if (wire.keyRing !== null)
      assert.equal(
        rejected.reduce((sum, count) => sum + count),
        10_000,
      );
    assert.equal(stats.members, 1);
  }
});

test('a decompression bomb is rejected', () => {
  const serf = newSerf(open, new SeededRandom(1));
  const buf = compressLzw(new Uint8Array(1_000_000).fill(65));
  const bomb = encodeMessage(messageTypes.compressed, compressed, { algo: 0, buf });
  serf.handle(1, { type: 'packet', from: attacker, bytes: bomb });
  assert.equal(serf.stats()['packet.malformed'], 1);
});

test('deeply nested compound messages are rejected', () => {
  const serf = newSerf(open, new SeededRandom(1));
  let nested = Uint8Array.of(messageTypes.nack, 0x80);
  for (let depth = 0; depth < 50; depth++) {
    nested = Uint8Array.of(messageTypes.compound, 1, nested.length >> 8, nested.length, ...nested);
  }
  serf.handle(1, { type: 'packet', from: attacker, bytes: nested });
  assert.equal(serf.stats()['packet.malformed'], 1);
});

test('a wrong label is counted separately from a wrong or missing key', () => {
  const serf = newSerf(keyed(), new SeededRandom(1));
  const message = Uint8Array.of(messageTypes.nack, 0x80);
  const send = (wire: WireSettings) => {
    const bytes = makePacket(message, wire, true);
    serf.handle(1, { type: 'packet', from: attacker, bytes });
  };
  send(open);
  const other = new KeyRing(makeAesGcmKey);
  other.add(new Uint8Array(32).fill(8));
  send({ ...open, keyRing: other });
  send({ ...keyed(), label: new TextEncoder().encode('elsewhere') });
  send(keyed());
  const stats = serf.stats();
  assert.equal(stats['packet.key'], 2);
  assert.equal(stats['packet.label'], 1);
  assert.equal(stats.packets, 4);
});

test(`mutated streams are decoded, rejected or left incomplete (MUSTER_TEST_SEED=${seed})`, () => {
  const random = new SeededRandom(seed);
  const streams = [...captured.plain.streams, ...captured.compressed.streams].map(bytesOf);
  const serf = newSerf(open, random);
  let problems = 0;
  for (let i = 0; i < 3000 * iterationMultiplier; i++) {
    const bytes = mutate(streams[random.uint32() % streams.length] ?? new Uint8Array(0), random);
    const decoder = new StreamDecoder(open);
    let message: StreamMessage | undefined;
    for (let at = 0; at < bytes.length && message === undefined;) {
      const end = at + 1 + (random.uint32() % 700);
      message = decoder.push(bytes.subarray(at, end));
      at = end;
    }
    if (message === undefined) continue;
    if (message.type === 'problem') problems += 1;
    serf.handle(1, { type: 'request', exchange: -i - 1, message });
    assert.ok(serf.drain().length < 500);
  }
  assert.ok(problems > 50);
});

test('a stream that declares gigabytes is rejected at its header', () => {
  for (const hex of ['0affffffff', '0682a54e6f646573ceffffffffac5573657253746174654c656e00']) {
    assert.equal(
      new StreamDecoder(hex.startsWith('0a') ? keyed() : open).push(bytesOf(hex))?.type,
      'problem',
    );
  }
});

test(`tags, snapshots and expressions tolerate arbitrary text (MUSTER_TEST_SEED=${seed})`, () => {
  const random = new SeededRandom(seed);
  for (let i = 0; i < 5000 * iterationMultiplier; i++) {
    const bytes = garbage(random);
    decodeTags(bytes);
    decodeTags(Uint8Array.of(255, ...bytes));
    const text = String.fromCharCode(...bytes.map((byte) => 32 + (byte % 96)));
    assert.ok(new Snapshot(`alive: a 1.2.3.4:5\n${text}\nclock: ${text}\n`, false).alive.size < 3);
    matchesExpression(text, text);
  }
});

test('expressions that cause catastrophic backtracking terminate', () => {
  for (const evil of ['^(a+)+$', '(a|a)*b', '(.*)*x', '((a{1,30}){1,30})*b', '(a?){1000}a{1000}']) {
    matchesExpression(evil, 'a'.repeat(500));
  }
});
