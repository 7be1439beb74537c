/** Tests that only a holder of the CA key can prove a controller set. */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { test } from 'node:test';
import { createAuthority, openAuthority } from '../../cluster/membership/pki/x509/authority.ts';
import { createCertificateRequest } from '../../cluster/membership/pki/x509/certificate-request.ts';
import { controllerSetOf } from '../../domain/cluster/controller-set.ts';
import type { JoinAnswer } from '../../domain/cluster/join-messages.ts';
import { proveSet, verifiedSet } from './set-proof.ts';

const domain = 'muster.internal';
const newCa = () => createAuthority({ clusterName: 'home', domain, wallNow: Date.now() });
const [ca, nextCa] = await Promise.all([newCa(), newCa()]);
const authority = openAuthority({ ...ca, domain, wallNow: () => Date.now() });
const nodeId = 'ab'.repeat(16);

const membership: JoinAnswer = {
  cluster: { id: 'cd'.repeat(16), name: 'home', domain },
  node: { id: nodeId, name: 'nas', roles: ['controller'] },
  ca_pem: ca.certificatePem,
  certificate_pem: '',
  gossip_key: '',
  controllers: [{ node_id: nodeId, link: '10.0.0.1:7947', https: '10.0.0.1:7443' }],
  controllers_version: { generation: 7, revision: 0 },
};

test('a member without the CA key cannot claim the controller role', async () => {
  const proved = proveSet(membership, [ca.keyPem]);
  assert.deepEqual(verifiedSet(membership, proved), controllerSetOf(membership));

  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const keyPem = String(privateKey.export({ type: 'pkcs8', format: 'pem' }));
  const request = await createCertificateRequest(keyPem);
  const issued = await authority.issue(request.pem, { nodeId, name: 'nas', addresses: [] });
  const forgeries = [
    proveSet(membership, []),
    proveSet(membership, [keyPem]),
    { ...proveSet(membership, [keyPem]), links: [issued.pem] },
    { ...proveSet(membership, [nextCa.keyPem]), links: [nextCa.certificatePem] },
    { ...proved, generation: 8 },
    { ...proved, controllers: [{ ...proved.controllers[0], node_id: 'ef'.repeat(16) }] },
    { ...proved, links: ['not a certificate'] },
    proveSet({ ...membership, cluster: { ...membership.cluster, id: 'other' } }, [ca.keyPem]),
    null,
  ];
  for (const [at, forgery] of forgeries.entries())
    assert.equal(verifiedSet(membership, forgery), null, `forgery ${at}`);
});

test('after a CA rotation, only the new CA key proves a controller set', async () => {
  const link = await authority.crossSign(nextCa.certificatePem);
  const rotated = {
    ...membership,
    ca_pem: nextCa.certificatePem,
    former_cas: [{ ca_pem: ca.certificatePem, link_pem: link, is_trusted: true }],
  };
  assert.equal(verifiedSet(rotated, proveSet(membership, [ca.keyPem])), null);
  // A node that missed the rotation follows the cross-certificate.
  assert.ok(verifiedSet(membership, proveSet(rotated, [nextCa.keyPem])));
});
