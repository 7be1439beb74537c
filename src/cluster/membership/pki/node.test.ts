/** Tests certificate renewal on a node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { lanNames } from '../../../domain/cluster/certificates.ts';
import { loadConfig } from '../../../platform/config/model/config.ts';
import type { NodeContext } from '../../../platform/node/context.ts';
import { ManualClock, testIdentity } from '../enrolment/testing.ts';
import { NodeCertificate } from './node.ts';
import { testAuthority } from './testing/certificates.ts';
import { createCertificateRequest } from './x509/certificate-request.ts';

const raise = (problem: string): never => {
  throw new Error(problem);
};

/** Returns the certificate of the node `nas`, which still has its former name. */
async function setup(role: 'leader' | 'follower', domain: string | null = null) {
  const { files, authority } = await testAuthority();
  const identity = testIdentity();
  const { nodeId } = identity;
  const { pem: csr } = await createCertificateRequest(identity.tlsKeys);
  const first = await authority.issue(csr, {
    nodeId,
    name: 'old',
    names: [],
    addresses: [],
  });
  let membership = {
    ca_pem: files.certificatePem,
    certificate_pem: first.pem,
    node: { id: nodeId, name: 'nas', roles: ['controller'] },
    controllers: [],
    cluster: { id: '1', name: 'home', domain: authority.domain },
  };
  const context = {
    identity,
    clock: new ManualClock(),
    config: loadConfig({ flags: {}, env: {}, file: null }),
    log: { debug() {}, info() {}, warn: raise, error: raise },
    localAddresses: { hostName: 'host', domain: () => domain, certifiable: () => ['192.168.1.5'] },
    makeRequest: createCertificateRequest,
    ports: { https: 1, link: 2, gossip: 3 },
    membership: () => membership,
    credentials: () => ({ certificatePem: membership.certificate_pem, caPem: membership.ca_pem }),
    changeMembership: async (change: (before: typeof membership) => typeof membership) => {
      membership = change(membership);
    },
  };
  let renewals = 0;
  async function certify(
    { csr_pem: request }: { csr_pem: string },
    addresses: readonly string[],
    names: readonly string[],
  ) {
    renewals += 1;
    return (await authority.issue(request, { nodeId, name: 'nas', addresses, names })).pem;
  }
  // The fake has only the parts of the context that `NodeCertificate` uses.
  const certificate = new NodeCertificate(context as unknown as NodeContext, {
    certifyProvisionally: async () => null,
    controller: () => (role === 'leader' ? { certify } : null),
    link: () => ({
      isConnected: true,
      renew: (request) => certify(request, request.addresses ?? [], lanNames('nas', null)),
    }),
    controllers: () => [],
    changed() {},
  });
  return { certificate, clock: context.clock, renewals: () => renewals };
}

test('no second renewal is requested for names that a pending renewal covers', async () => {
  const { certificate, renewals } = await setup('leader');
  const renewed = certificate.renamed();
  certificate.start();
  await renewed;
  await certificate.renamed();
  certificate.stop();
  assert.equal(renewals(), 1);
});

test('a follower does not renew for its host name, which the leader never grants', async () => {
  const { certificate, renewals } = await setup('follower');
  await certificate.renamed();
  certificate.start();
  await certificate.renamed();
  certificate.stop();
  assert.equal(renewals(), 1);
});

test('renewals back off exponentially while the leader withholds a name', async () => {
  const { certificate, clock, renewals } = await setup('follower', 'lan');
  await certificate.renamed();
  certificate.start();
  for (let check = 1; check < 60; check += 1) {
    clock.advance(10_000);
    await certificate.renamed();
  }
  certificate.stop();
  // One renewal for the new name, and one each at the checks 1, 2, 4, 8, 16 and 32.
  assert.equal(renewals(), 7);
});
