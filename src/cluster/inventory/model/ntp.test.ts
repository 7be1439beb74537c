import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { clockOffset, decodeNtpReply, encodeNtpRequest } from './ntp.ts';

const nonce = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);

/** An answer as a server of stratum 2 sends it. */
function reply(changes: Readonly<Record<number, number>> = {}): Uint8Array {
  const packet = new Uint8Array(48);
  packet.set([0x24, 2]);
  packet.set(nonce, 24);
  // 2026-11-21T00:00:00.500Z, twice.
  for (const at of [32, 40]) packet.set([0xee, 0xab, 0x5d, 0x80, 0x80, 0, 0, 0], at);
  for (const [at, byte] of Object.entries(changes)) packet[Number(at)] = byte;
  return packet;
}

test('a question is 48 bytes of version 4 and carries nothing but the nonce', () => {
  const hex = Buffer.from(encodeNtpRequest(nonce)).toString('hex');
  assert.equal(hex, `23${'00'.repeat(39)}0102030405060708`);
});

test('the times of an answer are read, also after 2036', () => {
  const time = (packet: Uint8Array) => {
    const decoded = decodeNtpReply(packet, nonce);
    assert.equal(decoded.problem, undefined);
    return decoded.problem === undefined ? new Date(decoded.reply.sentAtMs).toISOString() : '';
  };
  assert.equal(time(reply()), '2026-11-21T00:00:00.500Z');
  assert.equal(time(reply({ 40: 0, 41: 0, 42: 0, 43: 0 })), '2036-02-07T06:28:16.500Z');
});

test('answers to others, of clients, kisses of death and lost servers are refused', () => {
  assert.match(decodeNtpReply(reply({ 24: 9 }), nonce).problem ?? '', /another one/);
  assert.match(decodeNtpReply(reply({ 0: 0x23 }), nonce).problem ?? '', /no answer/);
  assert.match(decodeNtpReply(reply({ 1: 0 }), nonce).problem ?? '', /left alone/);
  assert.match(decodeNtpReply(reply({ 0: 0xe4 }), nonce).problem ?? '', /does not know/);
  assert.match(decodeNtpReply(reply({ 1: 16 }), nonce).problem ?? '', /does not know/);
});

test('any bytes are an answer or a problem', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 100 }), (bytes) => {
      decodeNtpReply(bytes, nonce);
    }),
  );
});

test('the way there and back does not count as being wrong', () => {
  // We are 1000 ms behind, each way takes 30 ms, the server 5 ms.
  const served = { receivedAtMs: 11_030, sentAtMs: 11_035, stratum: 1 };
  assert.deepEqual(clockOffset(10_000, 65, served), { offsetMs: 1000, roundTripMs: 60 });
});
