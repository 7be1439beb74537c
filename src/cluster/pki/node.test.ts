/** Tests certificate renewal on a node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadConfig } from '../../platform/config/model/config.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import { ManualClock, testIdentity } from '../enrolment/testing/cluster.ts';
import { NodeCertificate } from './node.ts';
import { testAuthority } from './testing/certificates.ts';
import { createCertificateRequest } from './x509/certificate-request.ts';

const raise = (problem: string): never => {
  throw new Error(problem);
};

test('no second renewal is requested for names that a pending renewal covers', async () => {
  const { files, authority } = await testAuthority();
  const identity = testIdentity();
  const { nodeId } = identity;
  const { pem: csr } = await createCertificateRequest(identity.tlsKeyPem);
  const first = await authority.issue(csr, { nodeId, name: 'old', names: [], addresses: [] });
  let membership = {
    ca_pem: files.certificatePem,
    certificate_pem: first.pem,
    node: { id: nodeId, name: 'nas', roles: ['worker'] },
    cluster: { id: '1', name: 'home', domain: authority.domain },
  };
  const context = {
    identity,
    clock: new ManualClock(),
    config: loadConfig({ flags: {}, env: {}, file: null }),
    log: { debug() {}, info() {}, warn: raise, error: raise },
    localAddresses: { hostName: 'nas', domain: () => null, certifiable: () => ['192.168.1.5'] },
    makeRequest: createCertificateRequest,
    ports: { https: 1, link: 2, gossip: 3 },
    membership: () => membership,
    credentials: () => ({ certificatePem: membership.certificate_pem, caPem: membership.ca_pem }),
    changeMembership: async (change: (before: typeof membership) => typeof membership) => {
      membership = change(membership);
    },
  };
  let renewals = 0;
  const changed = Promise.withResolvers<void>();
  // The fake has only the parts of the context that `NodeCertificate` uses.
  const certificate = new NodeCertificate(context as unknown as NodeContext, {
    controller: () => ({
      async certify({ csr_pem: request }, addresses, names) {
        renewals += 1;
        const subject = { nodeId, name: 'nas', addresses: [...addresses], names: [...names] };
        return (await authority.issue(request, subject)).pem;
      },
    }),
    link: () => null,
    controllers: () => [],
    changed: () => changed.resolve(),
  });
  const renewed = certificate.renamed();
  certificate.start();
  await renewed;
  await certificate.renamed();
  certificate.stop();
  assert.equal(renewals, 1);
});
