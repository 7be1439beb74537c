/** Tests the certificates that the cluster CA issues for services. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { p256KeyPem, testAuthority } from '../../../cluster/membership/pki/testing/certificates.ts';
import { createCertificateRequest } from '../../../cluster/membership/pki/x509/certificate-request.ts';
import { readPeerCertificate } from '../../../domain/cluster/certificates.ts';
import { ServiceCertificates } from './service-certificates.ts';

async function certificates(owners: Readonly<Record<string, readonly string[]>> = {}) {
  const { authority } = await testAuthority();
  const { pem } = await createCertificateRequest(p256KeyPem());
  const all = new ServiceCertificates({
    authority,
    clock: new ManualClock(),
    lanProbe: {
      domain: () => 'lan',
      isNodeAt: async () => false,
      resolveName: async (name) => owners[name] ?? [],
    },
    nodes: () => [{ name: 'nas', addresses: ['10.0.0.5'] }],
    isService: (name) => name !== 'nothing',
  });
  return (name: string) => all.certify({ name, csr_pem: pem });
}

test("a service certificate covers the service's host names and is not valid as a node certificate", async () => {
  const certify = await certificates({ 'web.local': ['10.0.0.5'], 'web.lan': ['127.0.0.1'] });
  const certificate = new X509Certificate((await certify('web')).certificate_pem);
  for (const name of ['web.local', 'web.lan', 'web.localhost']) {
    assert.equal(certificate.checkHost(name), name);
  }
  assert.equal(certificate.checkHost('localhost'), undefined);
  assert.equal(readPeerCertificate(certificate.toLegacyObject()).ok, false);
});

test('a service certificate omits names that belong to another host', async () => {
  const certify = await certificates({ 'printer.local': ['10.0.0.9'] });
  const certificate = new X509Certificate((await certify('printer')).certificate_pem);
  assert.equal(certificate.checkHost('printer.local'), undefined);
  assert.equal(certificate.checkHost('printer.lan'), 'printer.lan');
  await assert.rejects(certify('nas'), { code: 'CONFLICT' });
  await assert.rejects(certify('nothing'), { code: 'NOT_FOUND' });
});
