import assert from 'node:assert/strict';
import { test } from 'node:test';
import { makeAesGcmKey } from '../../cipher.ts';
import { KeyRing } from './key-ring.ts';
import { messageTypes } from './messages.ts';
import { makePacket, openPacket, type WireSettings } from './packet.ts';

const message = Uint8Array.of(messageTypes.nack, 1, 2, 3);
const open: WireSettings = {
  label: new Uint8Array(0),
  keyRing: null,
  sealVersion: 1,
  compress: false,
  makeNonce: () => new Uint8Array(12),
};
const sealed: WireSettings = { ...open, keyRing: new KeyRing(makeAesGcmKey) };
sealed.keyRing?.add(new Uint8Array(32));

test('an open packet carries a checksum, and one that does not fit is told', () => {
  const packet = makePacket(message, open, true);
  assert.equal(packet[0], messageTypes.checksummed);
  assert.deepEqual(openPacket(packet, open), [message]);
  packet[5] = messageTypes.ping;
  assert.equal(openPacket(packet, open), 'checksum');
});

test('a sealed packet needs none, and is read with one too, as memberlist writes it', () => {
  const overhead = 1 + 12 + 16;
  assert.equal(makePacket(message, sealed, true).length, message.length + overhead);
  const both = makePacket(makePacket(message, open, true), sealed, true);
  const read = openPacket(both, sealed);
  assert.deepEqual(Array.isArray(read) && read.map((one) => new Uint8Array(one)), [message]);
});
