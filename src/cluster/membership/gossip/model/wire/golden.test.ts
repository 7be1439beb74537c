/** Tests the wire codecs against traffic captured from real Serf agents. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { makeAesGcmKey } from '../../cipher.ts';
import {
  joinIntent,
  leaveIntent,
  query,
  queryResponse,
  relayHeader,
  serfState,
  serfTypes,
  userEvent,
} from '../serf/messages.ts';
import { compressLzw } from './compression.ts';
import { KeyRing } from './key-ring.ts';
import {
  accusation,
  ack,
  alive,
  compressed,
  indirectPing,
  messageTypes,
  nack,
  ping,
} from './messages.ts';
import { joinMessages, openPacket } from './packet.ts';
import type { WireSettings } from './settings.ts';
import { encodePushPull, StreamDecoder, type StreamMessage } from './stream.ts';
import { decode, encodeMessage, type WireType } from './struct.ts';

interface Traffic {
  readonly packets: readonly string[];
  readonly streams: readonly string[];
}

/** Captured from real agents; see `about` in the file. */
const captured: {
  readonly plain: Traffic;
  readonly compressed: Traffic;
  readonly encrypted: Traffic;
  readonly key: string;
} = JSON.parse(readFileSync(new URL('./fixtures/serf-agents.json', import.meta.url), 'utf8'));

const unencrypted: WireSettings = {
  label: new Uint8Array(0),
  keyRing: null,
  encryptionVersion: 1,
  compress: false,
  makeNonce: () => new Uint8Array(12),
};

function withKey(): WireSettings {
  const keyRing = new KeyRing(makeAesGcmKey);
  keyRing.add(Buffer.from(captured.key, 'base64'));
  return { ...unencrypted, keyRing };
}

const swimStructs: Readonly<Record<number, WireType<never>>> = {
  [messageTypes.ping]: ping as WireType<never>,
  [messageTypes.indirectPing]: indirectPing as WireType<never>,
  [messageTypes.ack]: ack as WireType<never>,
  [messageTypes.nack]: nack as WireType<never>,
  [messageTypes.suspect]: accusation as WireType<never>,
  [messageTypes.alive]: alive as WireType<never>,
  [messageTypes.dead]: accusation as WireType<never>,
};
const serfStructs: Readonly<Record<number, WireType<never>>> = {
  [serfTypes.leave]: leaveIntent as WireType<never>,
  [serfTypes.join]: joinIntent as WireType<never>,
  [serfTypes.userEvent]: userEvent as WireType<never>,
  [serfTypes.query]: query as WireType<never>,
  [serfTypes.queryResponse]: queryResponse as WireType<never>,
};

/** Asserts that a message re-encodes to the same bytes, and returns its layer and type. */
function roundTrip(message: Uint8Array): string {
  const [type = -1] = message;
  if (type !== messageTypes.user)
    return assertReencodes(message, type, swimStructs[type], 'memberlist');
  const inner = message.subarray(1);
  const [serfType = -1] = inner;
  if (serfType !== serfTypes.relay)
    return assertReencodes(inner, serfType, serfStructs[serfType], 'serf');
  const header = decode(relayHeader, inner, 1);
  assert.ok(header.problem === undefined);
  const encoded = encodeMessage(serfType, relayHeader, header.value);
  assert.deepEqual(encoded, new Uint8Array(inner.subarray(0, header.endOffset)));
  roundTrip(Uint8Array.of(messageTypes.user, ...inner.subarray(header.endOffset)));
  return 'serf 9';
}

function assertReencodes(
  message: Uint8Array,
  type: number,
  struct: WireType<never> | undefined,
  layer: string,
): string {
  assert.ok(struct !== undefined, `unknown message type: ${layer} ${type}`);
  const decoded = decode(struct, message, 1);
  assert.ok(decoded.problem === undefined, decoded.problem);
  assert.equal(decoded.endOffset, message.length);
  assert.deepEqual(encodeMessage(type, struct, decoded.value), new Uint8Array(message));
  return `${layer} ${type}`;
}

function bytesOf(hex: string): Uint8Array {
  return new Uint8Array(Buffer.from(hex, 'hex'));
}

function kindsOf(traffic: Traffic, settings: WireSettings): ReadonlySet<string> {
  const kinds = new Set<string>();
  for (const hex of traffic.packets) {
    const messages = openPacket(bytesOf(hex), settings);
    assert.ok(typeof messages !== 'string', `${String(messages)}: ${hex}`);
    for (const message of messages) kinds.add(roundTrip(message));
  }
  return kinds;
}

test('captured messages decode and re-encode to the same bytes', () => {
  const kinds = kindsOf(captured.plain, unencrypted);
  const expected = ['memberlist 0', 'memberlist 1', 'memberlist 2', 'memberlist 4']
    .concat(['memberlist 11', 'serf 1', 'serf 5', 'serf 9'])
    .toSorted();
  assert.deepEqual(
    expected.filter((kind) => !kinds.has(kind)),
    [],
  );
});

test('captured compressed packets decode', () => {
  assert.ok(kindsOf(captured.compressed, unencrypted).size > 3);
});

test('the compressor reproduces the captured compressed bytes', () => {
  let seen = 0;
  for (const hex of captured.compressed.packets) {
    const packet = bytesOf(hex);
    const body = packet[0] === messageTypes.checksummed ? packet.subarray(5) : packet;
    if (body[0] !== messageTypes.compressed) continue;
    const wrapped = decode(compressed, body, 1);
    assert.ok(wrapped.problem === undefined);
    const messages = openPacket(packet, unencrypted);
    assert.ok(typeof messages !== 'string');
    assert.deepEqual(compressLzw(joinMessages(messages)), new Uint8Array(wrapped.value.buf));
    seen += 1;
  }
  assert.ok(seen > 0);
});

test('captured encrypted packets decrypt only with their key', () => {
  assert.ok(kindsOf(captured.encrypted, withKey()).size > 1);
  const other = new KeyRing(makeAesGcmKey);
  other.add(new Uint8Array(32));
  for (const hex of captured.encrypted.packets) {
    assert.equal(openPacket(bytesOf(hex), { ...unencrypted, keyRing: other }), 'key');
  }
});

function readStream(hex: string, settings: WireSettings, chunkBytes: number): StreamMessage {
  const decoder = new StreamDecoder(settings);
  const bytes = bytesOf(hex);
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    const message = decoder.push(bytes.subarray(at, at + chunkBytes));
    if (message !== undefined) return message;
  }
  assert.fail('the stream ended before its message');
}

test('captured streams decode at any chunk size and re-encode to the same bytes', () => {
  for (const [traffic, settings] of [
    [captured.plain, unencrypted],
    [captured.compressed, unencrypted],
    [captured.encrypted, withKey()],
  ] as const) {
    for (const hex of traffic.streams) {
      for (const chunkBytes of [1, 7, 100, 100_000]) {
        const message = readStream(hex, settings, chunkBytes);
        assert.ok(message.type === 'pushPull', JSON.stringify(message));
        const state = decode(serfState, message.state.userState, 1);
        assert.ok(state.problem === undefined, state.problem);
        assert.ok(state.value.lTime > 0);
        if (settings === unencrypted && traffic === captured.plain) {
          assert.equal(Buffer.from(encodePushPull(message.state)).toString('hex'), hex);
        }
      }
    }
  }
});
