/** Tests the extraction of node identities from certificates, and the renewal policy. */
import assert from 'node:assert/strict';
import test from 'node:test';
import * as fc from '../../../tests/support/properties.ts';
import {
  checkNodeIdentity,
  normalSerial,
  readPeerCertificate,
  renewalDue,
} from './certificates.ts';

const id = 'ab'.repeat(16);
const other = 'cd'.repeat(16);
const good = {
  subject: { CN: id, OU: 'daemon' },
  subjectaltname: `URI:muster://node/${id}, DNS:nas.muster.internal, DNS:localhost, IP Address:127.0.0.1`,
  serialNumber: '00AB12',
};

test('extracts the node id and serial number from a node certificate', () => {
  assert.deepEqual(readPeerCertificate(good), {
    ok: true,
    value: { nodeId: id, serial: 'ab12' },
  });
});

test('a certificate is accepted only for the purpose that it names', () => {
  for (const subject of [{ CN: id }, { CN: id, OU: 'gateway' }])
    assert.equal(readPeerCertificate({ ...good, subject }, ['daemon', 'memory']).ok, false);
});

test('a certificate must identify exactly one node', () => {
  const bad = [
    null,
    undefined,
    {},
    { ...good, subject: {} },
    { ...good, subject: { CN: other, OU: 'daemon' } },
    { ...good, subject: { CN: [id, id] } },
    { ...good, subjectaltname: undefined },
    { ...good, subjectaltname: `DNS:muster://node/${id}` },
    { ...good, subjectaltname: `URI:muster://node/${id.toUpperCase()}` },
    { ...good, subjectaltname: `URI:muster://node/${id}0` },
    { ...good, subjectaltname: `URI:muster://node/${id}, URI:muster://node/${other}` },
    { ...good, subjectaltname: `URI:muster://node/${id}, URI:https://x` },
    { ...good, subjectaltname: `DNS:"a, URI:muster://node/${id}"` },
    { ...good, serialNumber: '' },
    { ...good, serialNumber: 'x' },
  ];
  for (const certificate of bad) {
    const peer = readPeerCertificate(certificate);
    assert.ok(!peer.ok && peer.problem.length > 0, JSON.stringify(certificate));
  }
});

test('reading a hostile certificate never throws', async () => {
  const hostile = fc.record({
    subject: fc.record({ CN: fc.anything() }),
    subjectaltname: fc.string(),
    serialNumber: fc.string(),
  });
  await fc.assert(
    fc.property(hostile, (certificate) => assert.equal(readPeerCertificate(certificate).ok, false)),
  );
});

test('a node is accepted by its id at any address, and no other node is', () => {
  const check = checkNodeIdentity(id);
  assert.equal(check('10.0.0.1', good), undefined);
  assert.equal(check('evil.example', good), undefined);
  const error = checkNodeIdentity(other)('10.0.0.1', good);
  assert.equal(error?.code, 'UNAUTHENTICATED');
  assert.match(error?.details ?? '', new RegExp(`expected node ${other}, found node ${id}`));
  assert.equal(check('10.0.0.1', {})?.code, 'UNAUTHENTICATED');
});

test('serial numbers are normalised', () => {
  assert.equal(normalSerial('00aB'), 'ab');
  assert.equal(normalSerial('0'), '0');
});

const dayMs = 86_400_000;

test('a certificate is due for renewal thirty days before it expires', () => {
  const certificate = { notBefore: 0, notAfter: 90 * dayMs };
  assert.equal(renewalDue(certificate, 60 * dayMs - 1), false);
  assert.equal(renewalDue(certificate, 60 * dayMs), true);
  assert.equal(renewalDue(certificate, 91 * dayMs), true);
});

test('a certificate that is not yet valid is due for renewal immediately', () => {
  const certificate = { notBefore: 70 * dayMs, notAfter: 160 * dayMs };
  assert.equal(renewalDue(certificate, dayMs), true);
  assert.equal(renewalDue(certificate, 70 * dayMs), false);
});
