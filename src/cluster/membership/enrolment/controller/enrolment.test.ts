/** Tests cluster creation, node naming, certificate renewal and node removal. */

import assert from 'node:assert/strict';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import test from 'node:test';
import { readPeerCertificate, renewalDue } from '../../../../domain/cluster/certificates.ts';
import { keyPurposes } from '../../../../domain/cluster/credentials.ts';
import { decodeJoinCode } from '../../../../domain/cluster/join-code-text.ts';
import type { JoinAnswer } from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { canonicalAddress } from '../../../../lib/ip-address.ts';
import { Mutex } from '../../../../lib/mutex.ts';
import { consentTo } from '../../../../platform/removals/testing.ts';
import { createMemoryStore } from '../../../../platform/store/testing/memory-store.ts';
import { credentialsOf, validityOf } from '../../identity/node/membership.ts';
import { renewalStatement } from '../model.ts';
import { type Applicant, joinByCode } from '../node.ts';
import {
  audit,
  random,
  type TestController,
  testApplicant,
  testController,
  testIdentity,
  testServer,
} from '../testing.ts';
import { createCluster } from './create-cluster.ts';

const dayMs = 86_400_000;

async function join(
  controller: TestController,
  applicant: Applicant,
  source?: string,
): Promise<JoinAnswer> {
  const addresses = ['10.0.0.1:7443'];
  const { code } = await controller.enrolment.createJoinCode({ addresses }, audit);
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  return joinByCode(applicant, decoded.value, testServer(controller, source));
}

function peerCertificateOf(joined: JoinAnswer) {
  return new X509Certificate(joined.certificate_pem).toLegacyObject();
}

async function renewalRequest({ identity, makeRequest }: Applicant) {
  const { pem, digest } = await makeRequest(identity.tlsKeys);
  const signature = Buffer.from(identity.sign(renewalStatement(digest))).toString('base64');
  return { csr_pem: pem, signature };
}

async function renew(controller: TestController, applicant: Applicant, addresses: string[] = []) {
  const request = await renewalRequest(applicant);
  return controller.enrolment.renew(applicant.identity.nodeId, request, addresses);
}

test('each process has its own key, and only that of the daemon authenticates the node', async () => {
  const controller = await testController();
  const applicant = testApplicant('nas');
  const joined = await join(controller, applicant);
  for (const purpose of keyPurposes) {
    const { keyPem, certificatePem } = credentialsOf(applicant.identity, joined, purpose);
    const certificate = new X509Certificate(certificatePem);
    assert.equal(keyPem, applicant.identity.tlsKeys[purpose]);
    assert.ok(certificate.checkPrivateKey(createPrivateKey(keyPem)));
    const authenticate = () => controller.enrolment.authenticateNode(certificate.toLegacyObject());
    if (purpose === 'daemon') assert.equal(authenticate().name, 'nas');
    else assert.throws(authenticate, { code: 'UNAUTHENTICATED', message: /not for the daemon/ });
  }
});

test('the first node has every role, and its local user is an admin', async () => {
  const { enrolment, membership } = await testController();
  const [node] = enrolment.listNodes();
  assert.ok(node);
  assert.equal(node.name, 'first');
  assert.deepEqual(node.roles, ['controller', 'worker', 'gateway', 'memory']);
  assert.equal(enrolment.authenticateNode(peerCertificateOf(membership)).id, node.id);
  assert.equal(Buffer.from(membership.gossip_key, 'base64').length, 32);
});

test('cluster creation can be repeated, but not on a store with other nodes', async () => {
  const store = createMemoryStore();
  await store.open();
  const controller = await testController(store);
  const deps = {
    store,
    clock: controller.clock,
    random,
    identity: testIdentity(),
    makeRequest: testApplicant('x').makeRequest,
    makeAuthority: async () => controller.authority,
  };
  const options = { name: 'b', nodeName: 'b', addresses: [], link: 'b:1', https: 'b:2' };
  await assert.rejects(createCluster(deps, options), { code: 'CONFLICT' });
  const empty = createMemoryStore();
  await empty.open();
  await createCluster({ ...deps, store: empty }, options);
  await createCluster({ ...deps, store: empty }, options);
  assert.equal((await empty.documents('nodes')).length, 1);
});

test('a cluster requires a valid name and domain', async () => {
  const { store, clock, authority } = await testController();
  const deps = {
    store,
    clock,
    random,
    identity: testIdentity(),
    makeRequest: testApplicant('x').makeRequest,
    makeAuthority: async () => authority,
  };
  const options = { name: 'b', nodeName: 'b', addresses: [], link: 'b:1', https: 'b:2' };
  for (const name of ['', 'a\nb', '<b>', 'x'.repeat(65)]) {
    await assert.rejects(createCluster(deps, { ...options, name }), { code: 'INVALID_ARGUMENT' });
  }
  for (const domain of ['', 'a..b', '-a', 'A.b', 'a_b', `${'a'.repeat(63)}.`.repeat(4)]) {
    await assert.rejects(createCluster(deps, { ...options, domain }), { code: 'INVALID_ARGUMENT' });
  }
});

test('a duplicate name gets a numeric suffix, and a rejoining node keeps its name', async () => {
  const controller = await testController();
  const applicants = [testApplicant('nas'), testApplicant('NAS.lan'), testApplicant('nas')];
  const names: string[] = [];
  for (const applicant of applicants) names.push((await join(controller, applicant)).node.name);
  assert.deepEqual(names, ['nas', 'nas-2', 'nas-3']);
  const [, second] = applicants;
  assert.ok(second);
  const again = await join(controller, { ...second, name: 'renamed' });
  assert.equal(again.node.name, 'nas-2');
  assert.equal(controller.enrolment.listNodes().length, 4);
});

test('nodes that join concurrently with the same name get distinct names', async () => {
  const controller = await testController();
  const joins = Array.from({ length: 8 }, () => join(controller, testApplicant('pi')));
  const names = (await Promise.all(joins)).map(({ node }) => node.name);
  assert.equal(new Set(names).size, 8);
});

test('a certificate never lists the address of another node or host', async () => {
  const controller = await testController();
  const claimed = ['10.0.0.1', '10.0.0.7', '192.168.1.1'];
  for (const [source, expected] of [
    ['10.0.0.7', ['10.0.0.7']],
    ['10.0.0.1', []],
    ['::ffff:10.0.0.8', []],
    ['10.0.0.7 via other', []],
  ] as const) {
    const thief = await join(controller, testApplicant('thief', claimed), source);
    assert.deepEqual(controller.enrolment.node(thief.node.id)?.addresses, expected);
    assert.ok(!/10\.0\.0\.1(,|$)|192\.168/.test(peerCertificateOf(thief).subjectaltname ?? ''));
    await controller.enrolment.removeNode(
      thief.node.id,
      await consentTo('node', thief.node.id),
      audit,
    );
  }
});

test('addresses are canonicalised', () => {
  const spellings: Record<string, string | undefined> = {
    '10.0.0.1': '10.0.0.1',
    '::ffff:10.0.0.1': '10.0.0.1',
    '::FFFF:0a00:0001': '10.0.0.1',
    'FE80:0:0::1%eth0': 'fe80::1',
    'fd00:0::0:1': 'fd00::1',
    '::1': '::1',
    '10.0.0.01': undefined,
    nas: undefined,
    '': undefined,
    '[::1]': undefined,
  };
  for (const [text, address] of Object.entries(spellings)) {
    assert.equal(canonicalAddress(text), address, text);
  }
});

test('a removed node cannot authenticate, renew or rejoin', async () => {
  const controller = await testController();
  const applicant = testApplicant('nas');
  const joined = await join(controller, applicant);
  const { id } = joined.node;
  await controller.enrolment.removeNode(id, await consentTo('node', id), audit);
  assert.deepEqual(controller.removed, [id]);
  for (const enrolment of [controller.enrolment, await controller.restart()]) {
    assert.throws(() => enrolment.authenticateNode(peerCertificateOf(joined)), {
      code: 'UNAUTHENTICATED',
    });
    assert.equal(enrolment.node(id)?.state, 'removed');
    assert.ok(enrolment.revocations.hasNode(id));
  }
  await assert.rejects(renew(controller, applicant), { code: 'PERMISSION_DENIED' });
  await assert.rejects(join(controller, applicant), { code: 'PERMISSION_DENIED' });
  await assert.rejects(controller.enrolment.removeNode(id, await consentTo('node', id), audit), {
    code: 'NOT_FOUND',
  });
  const fresh = await join(controller, testApplicant('nas'));
  assert.equal(fresh.node.name, 'nas', 'a new identity can reuse the name');
});

test('a node whose removal could not be stored stays a member', async () => {
  let full = false;
  const store = createMemoryStore({
    commitFault: () => (full ? new MusterError('STORAGE_FULL', 'the disk is full') : undefined),
  });
  const controller = await testController(store);
  const joined = await join(controller, testApplicant('nas'));
  full = true;
  const removal = controller.enrolment.removeNode(
    joined.node.id,
    await consentTo('node', joined.node.id),
    audit,
  );
  await assert.rejects(removal, { code: 'STORAGE_FULL' });
  assert.equal(controller.enrolment.authenticateNode(peerCertificateOf(joined)).state, 'active');
  assert.deepEqual(controller.removed, []);
});

test('the only controller cannot be removed, even if another node has the controller role', async () => {
  const controller = await testController();
  const { enrolment, membership } = controller;
  const other = await join(controller, testApplicant('other'));
  await enrolment.updateNode(other.node.id, () => ({ roles: ['controller'] }), audit);
  await assert.rejects(
    enrolment.removeNode(membership.node.id, await consentTo('node', membership.node.id), audit),
    { code: 'CONFLICT' },
  );
  await enrolment.removeNode(other.node.id, await consentTo('node', other.node.id), audit);
});

test('a removed node is purged a month after its certificate expires', async () => {
  const controller = await testController();
  const old = testApplicant('old');
  const recent = testApplicant('recent');
  await join(controller, old);
  await controller.enrolment.removeNode(
    old.identity.nodeId,
    await consentTo('node', old.identity.nodeId),
    audit,
  );
  controller.clock.advance(121 * dayMs);
  await join(controller, recent);
  assert.ok(controller.enrolment.node(old.identity.nodeId), 'retained until the next removal');
  await controller.enrolment.removeNode(
    recent.identity.nodeId,
    await consentTo('node', recent.identity.nodeId),
    audit,
  );
  for (const enrolment of [controller.enrolment, await controller.restart()]) {
    assert.equal(enrolment.node(old.identity.nodeId), undefined);
    assert.equal(enrolment.revocations.hasNode(old.identity.nodeId), false);
    assert.equal(enrolment.node(recent.identity.nodeId)?.state, 'removed');
  }
});

test('renewal updates the certificate and addresses, and preserves the rest of the record', async () => {
  const controller = await testController();
  const { enrolment, clock } = controller;
  const applicant = testApplicant('nas', ['10.0.0.2']);
  const first = await join(controller, applicant);
  await enrolment.updateNode(first.node.id, () => ({ draining: true }), audit);
  const before = enrolment.node(first.node.id);
  assert.ok(before);
  assert.equal(renewalDue(validityOf(first.certificate_pem), clock.wallNow()), false);
  clock.advance(60 * dayMs);
  assert.equal(renewalDue(validityOf(first.certificate_pem), clock.wallNow()), true);
  const second = await renew(controller, applicant, ['10.0.0.1', '10.0.0.3']);
  const after = enrolment.node(first.node.id);
  assert.ok(after);
  assert.notEqual(after.certificateSerial, before.certificateSerial);
  assert.deepEqual(after.addresses, ['10.0.0.3']);
  assert.equal(after.certificateNotAfter, before.certificateNotAfter + 60 * dayMs);
  assert.deepEqual([after.draining, after.joinedAt], [true, before.joinedAt]);
  for (const joined of [first, second])
    assert.equal(enrolment.authenticateNode(peerCertificateOf(joined)).id, after.id);
});

test('a well-formed certificate of an unregistered node is rejected', async () => {
  const controller = await testController();
  const other = await testController();
  const foreignNode = await join(other, testApplicant('x'));
  for (const certificate of [peerCertificateOf(foreignNode), null, undefined, {}]) {
    assert.throws(() => controller.enrolment.authenticateNode(certificate), {
      code: 'UNAUTHENTICATED',
    });
  }
});

test('node updates are persisted, and updates to unknown nodes are rejected', async () => {
  const { enrolment, membership, restart } = await testController();
  const { id } = membership.node;
  const changed = await enrolment.updateNode(id, () => ({ draining: true }), audit);
  assert.equal(changed.draining, true);
  assert.deepEqual((await restart()).node(id), changed);
  await assert.rejects(
    enrolment.updateNode('x', () => ({}), audit),
    { code: 'NOT_FOUND' },
  );
});

test('a full cluster rejects new nodes but lets members rejoin', async () => {
  const controller = await testController();
  const applicant = testApplicant('last');
  await join(controller, applicant);
  const full = { ...controller, enrolment: await controller.restart(undefined, undefined, 2) };
  await assert.rejects(join(full, testApplicant('more')), { code: 'RESOURCE_EXHAUSTED' });
  await join(full, applicant);
});

test('the mutex runs jobs in order, continues after a failure, and bounds its queue', async () => {
  const exclusive = new Mutex(3, () => new Error('queue full'));
  const log: string[] = [];
  const gate = Promise.withResolvers<void>();
  const first = exclusive.run(async () => {
    await gate.promise;
    log.push('first');
    throw new Error('failed');
  });
  const second = exclusive.run(async () => log.push('second'));
  const third = exclusive.run(async () => log.push('third'));
  await assert.rejects(
    exclusive.run(async () => log.push('fourth')),
    /queue full/,
  );
  gate.resolve();
  await assert.rejects(first, /failed/);
  await Promise.all([second, third]);
  await exclusive.idle();
  assert.deepEqual(log, ['first', 'second', 'third']);
  assert.equal(await exclusive.run(async () => 'again'), 'again');
});

test('a certificate lists only verified addresses and names that resolve to no other host', async () => {
  const nas = testApplicant('nas', ['10.0.0.9']);
  const controller = await testController();
  const { node } = await join(controller, nas, '10.0.0.9');
  const printer = '10.0.0.50';
  const here = ['10.0.0.9', '10.0.0.10', '10.1.0.9'];
  const owners: Record<string, string[]> = { 'nas.local': ['10.0.0.9'] };
  const enrolment = await controller.restart({
    domain: () => 'lan',
    isNodeAt: async (nodeId, { host, port }) =>
      nodeId === node.id && port === 7443 && here.includes(host),
    resolveName: async (name) => owners[name] ?? [],
  });
  const renewed = async (...addresses: string[]) => {
    const request = await renewalRequest(nas);
    const claim = { addresses, httpsPort: 7443 };
    const joined = await enrolment.renewClaimed(node.id, request, claim);
    const names = peerCertificateOf(joined).subjectaltname?.split(', ').slice(1) ?? [];
    return names.filter((name) => !/localhost|127|0:0:1$|muster/.test(name)).join(' ');
  };
  const names = 'DNS:nas.local DNS:nas.lan';
  assert.equal(
    await renewed('10.0.0.9', '10.1.0.9', '10.0.0.1', printer),
    `${names} IP Address:10.0.0.9 IP Address:10.1.0.9`,
  );
  // The node has moved, and its names still resolve to the previous address.
  assert.equal(await renewed('10.0.0.10'), `${names} IP Address:10.0.0.10`);
  owners['nas.local'] = ['10.0.0.10', printer];
  assert.equal(await renewed('10.0.0.10'), 'DNS:nas.lan IP Address:10.0.0.10');
});

test('a node that floods renewals cannot block its own removal', async () => {
  const controller = await testController();
  const applicant = testApplicant('greedy');
  const { nodeId } = applicant.identity;
  await join(controller, applicant);
  const request = await renewalRequest(applicant);
  const renewals = Array.from({ length: clusterLimits.enrolmentQueueMax }, () =>
    controller.enrolment.renew(nodeId, request, []),
  );
  const settled = Promise.allSettled(renewals);
  await controller.enrolment.removeNode(nodeId, await consentTo('node', nodeId), audit);
  const succeeded = (await settled).filter(({ status }) => status === 'fulfilled');
  assert.equal(succeeded.length, 1);
});

test('renewal requires the identity key of the node', async () => {
  const controller = await testController();
  const victim = testApplicant('victim');
  const thief = testApplicant('thief');
  await join(controller, victim);
  const forged = { ...thief, identity: { ...thief.identity, nodeId: victim.identity.nodeId } };
  await assert.rejects(renew(controller, forged), { code: 'UNAUTHENTICATED' });
  await renew(controller, victim);
});

test('a node counts as migrated once it connects with its newest certificate', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const applicant = testApplicant('nas');
  const { nodeId } = applicant.identity;
  const peerOf = (joined: JoinAnswer) => {
    const peer = readPeerCertificate(peerCertificateOf(joined));
    return peer.ok ? peer.value : assert.fail();
  };
  const first = peerOf(await join(controller, applicant));
  const second = peerOf(await renew(controller, applicant));
  assert.equal(enrolment.authoriseLink(first), true);
  await enrolment.stop();
  assert.equal(enrolment.usesCurrentCa(nodeId), false);
  assert.equal(enrolment.authoriseLink(second), true);
  await enrolment.stop();
  assert.equal(enrolment.usesCurrentCa(nodeId), true);
  await enrolment.removeNode(nodeId, await consentTo('node', nodeId), audit);
  assert.equal(enrolment.authoriseLink(second), false);
});

test('node names are unique, including previous names', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const idOf = async (name: string) => (await join(controller, testApplicant(name))).node.id;
  const nas = await idOf('nas');
  const pi = await idOf('pi');
  const nameOf = (id: string) => enrolment.node(id)?.name;
  for (const name of ['pi', 'web']) {
    await assert.rejects(enrolment.renameNode(nas, name, audit), { code: 'CONFLICT' });
  }
  for (const name of ['', 'Rig', 'a.b', 'localhost', nas]) {
    await assert.rejects(enrolment.renameNode(nas, name, audit), { code: 'INVALID_ARGUMENT' });
  }
  await enrolment.renameNode(nas, 'rig', audit);
  assert.deepEqual([nameOf(nas), enrolment.node(nas)?.formerNames], ['rig', ['nas']]);
  // Tasks may still refer to a previous name, so only an admin can reassign it.
  assert.equal(nameOf(await idOf('nas')), 'nas-2');
  assert.equal(nameOf(await idOf('web')), 'web-2');
  await enrolment.applyConfiguredName(pi, 'nas');
  assert.equal(nameOf(pi), 'nas-3');
  await enrolment.applyConfiguredName(pi, 'nas');
  assert.equal(nameOf(pi), 'nas-3', 'the suffix is stable');
  await enrolment.renameNode(pi, 'nas', audit);
  assert.deepEqual([nameOf(pi), enrolment.node(nas)?.formerNames], ['nas', []]);
  await enrolment.applyConfiguredName(pi, 'Big Box');
  assert.equal(nameOf(pi), 'big-box');
});
