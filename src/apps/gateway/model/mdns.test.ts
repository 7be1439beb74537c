/** Tests the mDNS codec against literal packets. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mdnsQuery, mdnsResponse, readMdns } from './mdns.ts';

const name = Buffer.from('\x03web\x05local\0').toString('hex');
const hex = (bytes: Uint8Array) => Buffer.from(bytes).toString('hex');

test('a query is decoded with and without the unicast-response bit', () => {
  const query = Buffer.from(mdnsQuery('web.local'));
  assert.equal(hex(query), `000000000001000000000000${name}00ff0001`);
  assert.deepEqual(readMdns(query)?.questions, [
    { name: 'web.local', type: 255, isUnicast: false },
  ]);
  query[query.length - 2] = 0x80;
  assert.equal(readMdns(query)?.questions[0]?.isUnicast, true);
});

test('a response has an A record, the gateway marker and an NSEC record', () => {
  const response = mdnsResponse('web.local', '10.0.0.7');
  const expected = [
    '000084000000000100000002',
    `${name}000100010000000500040a000007`,
    `${name}00100001000000050007066d7573746572`,
    `${name}002f000100000005000e${name}000140`,
  ];
  assert.equal(hex(response), expected.join(''));
  assert.deepEqual(readMdns(response)?.answers, [{ name: 'web.local', isGateway: true }]);
});

test('compressed names are read, and names that cannot be a service are skipped', () => {
  const address = '000100010000003c00040a000007';
  // `web.local`, then `NAS` and `a.b` with a pointer to the label `local`.
  const records = [name, '034e4153c010', '01610162c010'].map((owner) => owner + address);
  const response = Buffer.from(`000084000000000300000000${records.join('')}`, 'hex');
  assert.deepEqual(
    readMdns(response)?.answers.map((answer) => answer.name),
    ['web.local', 'nas.local'],
  );
  assert.equal(readMdns(response.subarray(0, -1)), undefined);
});

test('a response to a legacy query repeats its id and question', () => {
  const response = mdnsResponse('web.local', '10.0.0.7', { id: 7, type: 28 });
  assert.ok(hex(response).startsWith(`000784000001000100000002${name}001c0001`));
});
