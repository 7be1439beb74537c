/** Tests saving and validating the membership file. */
import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { afterEach, beforeEach } from 'node:test';
import type { NodeIdentity } from '../../../domain/cluster/credentials.ts';
import type { JoinAnswer } from '../../../domain/cluster/join-messages.ts';
import { testAuthority, testNode } from '../pki/testing/certificates.ts';
import { createCertificateRequest } from '../pki/x509/certificate-request.ts';
import { identityDirectory, openIdentity } from './identity-directory.ts';
import { readMembership, saveMembership } from './membership-file.ts';

let home: string;
let identity: NodeIdentity;
let membership: JoinAnswer;

beforeEach(async () => {
  home = await mkdtemp(join(tmpdir(), 'trust-membership-'));
  ({ identity } = await openIdentity(home, {}));
  const { authority } = await testAuthority();
  const { pem } = await createCertificateRequest(identity.tlsKeys);
  const { nodeId } = identity;
  const issued = await authority.issue(pem, { nodeId, name: 'nas', addresses: [] });
  membership = {
    certificate_pem: issued.pem,
    ca_pem: authority.certificatePem,
    cluster: { id: 'c', name: 'home', domain: authority.domain },
    node: { id: nodeId, name: 'nas', roles: ['worker'] },
    controllers: [{ node_id: 'ab'.repeat(16), link: '10.0.0.1:7947', https: '10.0.0.1:7443' }],
    gossip_key: Buffer.alloc(32, 7).toString('base64'),
  };
});
afterEach(() => rm(home, { recursive: true, force: true }));

test('the membership is absent until saved, and is then stored with mode 0600', async () => {
  assert.equal(await readMembership(home, identity), undefined);
  await saveMembership(home, identity, membership);
  assert.deepEqual(await readMembership(home, identity), membership);
  const { mode } = await stat(join(identityDirectory(home), 'membership.json'));
  assert.equal(mode & 0o777, 0o600);
});

test('a membership that is invalid for this node is rejected, and the existing one is kept', async () => {
  await saveMembership(home, identity, membership);
  const other = await testAuthority();
  const otherNode = await testNode(other.authority);
  const { pem } = await createCertificateRequest(identity.tlsKeys);
  const otherSubject = { nodeId: 'cd'.repeat(16), name: 'x', addresses: [] };
  const bad: JoinAnswer[] = [
    { ...membership, certificate_pem: otherNode.certificate.pem },
    { ...membership, certificate_pem: (await other.authority.issue(pem, otherSubject)).pem },
    { ...membership, ca_pem: other.authority.certificatePem },
    { ...membership, ca_pem: 'nonsense' },
    { ...membership, node: { ...membership.node, id: 'cd'.repeat(16) } },
  ];
  for (const wrong of bad) {
    await assert.rejects(saveMembership(home, identity, wrong), { code: 'UNAUTHENTICATED' });
  }
  assert.deepEqual(await readMembership(home, identity), membership);
});

test('a corrupt membership file is rejected with INVALID_CONFIG', async () => {
  await saveMembership(home, identity, membership);
  const path = join(identityDirectory(home), 'membership.json');
  const text = await readFile(path, 'utf8');
  for (const damaged of ['', '{}', text.slice(0, -5), text.replace('BEGIN', 'BEGUN')]) {
    await writeFile(path, damaged);
    await assert.rejects(readMembership(home, identity), { code: 'INVALID_CONFIG' });
  }
});
