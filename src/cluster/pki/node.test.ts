import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { NodeContext } from '../../daemon/node/context.ts';
import { ManualClock, testIdentity } from '../enrolment/testing/cluster.ts';
import { OwnCertificate } from './node.ts';
import { testAuthority } from './testing/certificates.ts';
import { createCertificateRequest } from './x509/certificate-request.ts';

const raise = (problem: string): never => {
  throw new Error(problem);
};

test('what the certificate under way will name is not asked for once more', async () => {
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
    log: { debug() {}, info() {}, warn: raise, error: raise },
    place: { hostName: 'nas', domain: () => null, vouchable: () => ['192.168.1.5'] },
    makeRequest: createCertificateRequest,
    ports: { https: 1, link: 2, gossip: 3 },
    membership: () => membership,
    credentials: () => ({ certificatePem: membership.certificate_pem, caPem: membership.ca_pem }),
    changeMembership: async (change: (before: typeof membership) => typeof membership) => {
      membership = change(membership);
    },
  };
  let asked = 0;
  const changed = Promise.withResolvers<void>();
  // All of a node that this looks at.
  const own = new OwnCertificate(context as unknown as NodeContext, {
    controller: () => ({
      async certify({ csr_pem: request }, addresses, names) {
        asked += 1;
        const subject = { nodeId, name: 'nas', addresses: [...addresses], names: [...names] };
        return (await authority.issue(request, subject)).pem;
      },
    }),
    link: () => null,
    controllers: () => [],
    changed: () => changed.resolve(),
  });
  const renewed = own.renamed();
  own.start();
  await renewed;
  await own.renamed();
  own.stop();
  assert.equal(asked, 1);
});
