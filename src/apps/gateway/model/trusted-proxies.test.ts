/** Tests which forwarding headers the gateway believes. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseAddressRange } from '../../../lib/ip-address.ts';
import { clientOf } from './trusted-proxies.ts';

const trusted = ['127.0.0.1', '172.16.0.0/12', 'fd00::/64'].flatMap(
  (it) => parseAddressRange(it) ?? [],
);
const from = (address: string, headers: string, isSecure = false) =>
  clientOf({ lines: `\r\n${headers}` }, { address, isSecure }, trusted);

test('the headers of a peer that is not trusted are ignored', () => {
  for (const address of ['127.0.0.2', '172.32.0.1', 'fd00:0:0:1::1', '7f00:1::'])
    assert.deepEqual(from(address, 'X-Forwarded-For: 10.0.0.1\r\nX-Forwarded-Proto: https'), {
      address,
      isSecure: false,
      kind: 'direct',
    });
});

test('the client is the rightmost forwarded address that is not trusted', () => {
  for (const list of [
    '203.0.113.7',
    '203.0.113.7:5000',
    '10.0.0.1, ::ffff:203.0.113.7',
    'junk,203.0.113.7, 172.31.0.1, [fd00::1]:80',
    '10.0.0.1\r\nx-forwarded-for: 203.0.113.7\r\nX_Forwarded_For: 10.0.0.1',
  ])
    assert.equal(from('fd00::2', `X-Forwarded-For: ${list}`).address, '203.0.113.7', list);
});

test('a missing or unreadable address never falls back to one that the client has chosen', () => {
  assert.equal(from('127.0.0.1', 'X-Real-IP: 10.0.0.1').kind, 'unknown');
  for (const list of ['', '172.16.0.1', '10.0.0.1, unknown', '10.0.0.1,', '010.0.0.1'])
    assert.equal(from('127.0.0.1', `X-Forwarded-For: ${list}`).kind, 'unknown', list);
});

test('the last forwarded scheme replaces that of the connection', () => {
  assert.ok(from('127.0.0.1', 'X-Forwarded-Proto: HTTPS').isSecure);
  assert.ok(from('127.0.0.1', 'Accept: */*', true).isSecure);
  assert.ok(!from('127.0.0.1', 'X-Forwarded-Proto: https, http', true).isSecure);
});

test('an invalid range is rejected', () => {
  for (const text of ['proxy.lan', '10.0.0.0/33', '10.0.0.0/', '::ffff:10.0.0.0/104'])
    assert.equal(parseAddressRange(text), undefined, text);
});
