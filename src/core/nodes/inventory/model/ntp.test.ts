/** Tests SNTP packet encoding, reply validation and the offset calculation. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import { clockOffset, decodeNtpReply, encodeNtpRequest } from './ntp.ts';

const nonce = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);

/** Builds a reply from a stratum 2 server. */
function reply(changes: Readonly<Record<number, number>> = {}): Uint8Array {
  const packet = new Uint8Array(48);
  packet.set([0x24, 2]);
  packet.set(nonce, 24);
  // Receive and transmit timestamps, both 2026-11-21T00:00:00.500Z.
  for (const at of [32, 40]) packet.set([0xee, 0xab, 0x5d, 0x80, 0x80, 0, 0, 0], at);
  for (const [at, byte] of Object.entries(changes)) packet[Number(at)] = byte;
  return packet;
}

test('a request is a 48-byte version 4 packet that contains only the nonce', () => {
  const hex = Buffer.from(encodeNtpRequest(nonce)).toString('hex');
  assert.equal(hex, `23${'00'.repeat(39)}0102030405060708`);
});

test('decodes timestamps before and after the 2036 rollover', () => {
  const time = (packet: Uint8Array) => {
    const decoded = decodeNtpReply(packet, nonce);
    assert.equal(decoded.problem, undefined);
    return decoded.problem === undefined ? new Date(decoded.reply.sentAtMs).toISOString() : '';
  };
  assert.equal(time(reply()), '2026-11-21T00:00:00.500Z');
  assert.equal(time(reply({ 40: 0, 41: 0, 42: 0, 43: 0 })), '2036-02-07T06:28:16.500Z');
});

test('rejects mismatched replies, client packets, kiss-o-death packets and unsynchronised servers', () => {
  assert.match(decodeNtpReply(reply({ 24: 9 }), nonce).problem ?? '', /does not match the request/);
  assert.match(decodeNtpReply(reply({ 0: 0x23 }), nonce).problem ?? '', /not an NTP server/);
  assert.match(decodeNtpReply(reply({ 1: 0 }), nonce).problem ?? '', /kiss-o-death/);
  assert.match(decodeNtpReply(reply({ 0: 0xe4 }), nonce).problem ?? '', /not synchronised/);
  assert.match(decodeNtpReply(reply({ 1: 16 }), nonce).problem ?? '', /not synchronised/);
});

test('decoding never throws on arbitrary bytes', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 100 }), (bytes) => {
      decodeNtpReply(bytes, nonce);
    }),
  );
});

test('the offset excludes the network round trip', () => {
  // The local clock is 1000 ms behind. Each direction takes 30 ms, and the server takes 5 ms.
  const served = { receivedAtMs: 11_030, sentAtMs: 11_035, stratum: 1 };
  assert.deepEqual(clockOffset(10_000, 65, served), { offsetMs: 1000, roundTripMs: 60 });
});
