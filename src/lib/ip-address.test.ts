/** Tests IP address parsing and formatting. */
import assert from 'node:assert/strict';
import { isIP } from 'node:net';
import { test } from 'node:test';
import * as fc from '../../tests/support/properties.ts';
import { addressText, ipToBytes, ipToText } from './ip-address.ts';

test('addresses round-trip, and net.isIP accepts the formatted text', async () => {
  await fc.assert(
    fc.property(fc.oneof(fc.ipV4(), fc.ipV6()), (host) => {
      const bytes = ipToBytes(host);
      assert.ok(bytes !== undefined, host);
      const text = ipToText(bytes);
      assert.ok(text !== undefined && isIP(text) !== 0, text);
      const isMapped = isIP(host) === 6 && isIP(text) === 4;
      if (!isMapped) assert.deepEqual(ipToBytes(text), bytes);
    }),
  );
});

test('an IPv4-mapped address, which Go may send, is formatted as IPv4', () => {
  assert.equal(ipToText(Uint8Array.of(...new Uint8Array(10), 255, 255, 10, 77, 0, 1)), '10.77.0.1');
});

test('invalid addresses are rejected', () => {
  for (const host of ['', 'name', '1.2.3', '1.2.3.256', '1:2', '::1::', '1:2:3:4:5:6:7:8:9']) {
    assert.equal(ipToBytes(host), undefined, host);
  }
  for (const length of [0, 3, 5, 15, 17]) assert.equal(ipToText(new Uint8Array(length)), undefined);
});

test('IPv6 addresses get brackets before a port', () => {
  assert.equal(addressText({ host: '10.0.0.1', port: 7946 }), '10.0.0.1:7946');
  assert.equal(addressText({ host: 'fd00::1', port: 7946 }), '[fd00::1]:7946');
});
