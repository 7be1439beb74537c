/** Tests `host:port` parsing and formatting. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addressText, splitHostPort } from '../../../../../lib/ip-address.ts';

test('host:port pairs round-trip', () => {
  for (const [text, host, port] of [
    ['nas:7443', 'nas', 7443],
    ['192.168.1.10:1', '192.168.1.10', 1],
    ['[fe80::1]:65535', 'fe80::1', 65_535],
  ] as const) {
    assert.deepEqual(splitHostPort(text), { host, port });
    assert.equal(addressText({ host, port }), text);
  }
});

test('malformed host:port pairs are rejected, with or without brackets', () => {
  for (const text of [
    'nas',
    'nas:',
    'nas:99999',
    ':1',
    '::1',
    '[nas]:1',
    '[10.0.0.1:99999]:7443',
  ]) {
    assert.equal(splitHostPort(text), undefined, text);
  }
});
