/** Tests packet checksums with and without encryption. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { makeAesGcmKey } from '../../cipher.ts';
import { KeyRing } from './key-ring.ts';
import { messageTypes } from './messages.ts';
import { makePacket, openPacket } from './packet.ts';
import type { WireSettings } from './settings.ts';

const message = Uint8Array.of(messageTypes.nack, 1, 2, 3);
const unencrypted: WireSettings = {
  label: new Uint8Array(0),
  keyRing: null,
  encryptionVersion: 1,
  compress: false,
  makeNonce: () => new Uint8Array(12),
};
const encrypted: WireSettings = { ...unencrypted, keyRing: new KeyRing(makeAesGcmKey) };
encrypted.keyRing?.add(new Uint8Array(32));

test('an unencrypted packet has a checksum, and a mismatch is reported', () => {
  const packet = makePacket(message, unencrypted, true);
  assert.equal(packet[0], messageTypes.checksummed);
  assert.deepEqual(openPacket(packet, unencrypted), [message]);
  packet[5] = messageTypes.ping;
  assert.equal(openPacket(packet, unencrypted), 'checksum');
});

test('encrypted packets are sent without a checksum, but accepted with one as memberlist sends them', () => {
  const overhead = 1 + 12 + 16;
  assert.equal(makePacket(message, encrypted, true).length, message.length + overhead);
  const both = makePacket(makePacket(message, unencrypted, true), encrypted, true);
  const read = openPacket(both, encrypted);
  assert.deepEqual(Array.isArray(read) && read.map((one) => new Uint8Array(one)), [message]);
});
