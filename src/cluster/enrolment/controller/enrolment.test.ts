import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import test from 'node:test';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { Mutex } from '../../../lib/mutex.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { canonicalAddress } from '../../gossip/model/swim/address.ts';
import { validityOf } from '../../identity/node/membership.ts';
import { readPeerCertificate, renewalDue } from '../../pki/model/certificates.ts';
import { renewalStatement } from '../model/approval.ts';
import { decodeJoinCode } from '../model/join-code.ts';
import type { JoinAnswer } from '../model/join-messages.ts';
import { type Applicant, joinByCode } from '../node.ts';
import {
  audit,
  random,
  type TestController,
  testApplicant,
  testController,
  testIdentity,
  testServer,
} from '../testing/cluster.ts';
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

function legacy(answer: JoinAnswer) {
  return new X509Certificate(answer.certificate_pem).toLegacyObject();
}

async function renewalRequest({ identity, makeRequest }: Applicant) {
  const { pem, digest } = await makeRequest(identity.tlsKeyPem);
  const signature = Buffer.from(identity.sign(renewalStatement(digest))).toString('base64');
  return { csr_pem: pem, signature };
}

async function renew(controller: TestController, applicant: Applicant, addresses: string[] = []) {
  const request = await renewalRequest(applicant);
  return controller.enrolment.renew(applicant.identity.nodeId, request, addresses);
}

test('the first node has every role, and its person is admin', async () => {
  const { enrolment, membership } = await testController();
  const [node] = enrolment.listNodes();
  assert.ok(node);
  assert.equal(node.name, 'first');
  assert.deepEqual(node.roles, ['controller', 'worker', 'gateway', 'memory']);
  assert.equal(node.localRole, 'admin');
  assert.equal(enrolment.memberOf(legacy(membership)).id, node.id);
  assert.equal(Buffer.from(membership.gossip_key, 'base64').length, 32);
});

test('making a cluster can be repeated until it is kept, but never over other nodes', async () => {
  const store = createMemoryStore();
  await store.open();
  const controller = await testController(store);
  const parts = {
    store,
    clock: controller.clock,
    random,
    identity: testIdentity(),
    makeRequest: testApplicant('x').makeRequest,
    makeAuthority: async () => controller.authority,
  };
  const wanted = { name: 'b', nodeName: 'b', addresses: [], link: 'b:1', https: 'b:2' };
  await assert.rejects(createCluster(parts, wanted), { code: 'CONFLICT' });
  const empty = createMemoryStore();
  await empty.open();
  await createCluster({ ...parts, store: empty }, wanted);
  await createCluster({ ...parts, store: empty }, wanted);
  assert.equal((await empty.documents('nodes')).length, 1);
});

test('a cluster needs a usable name and domain', async () => {
  const { store, clock, authority } = await testController();
  const parts = {
    store,
    clock,
    random,
    identity: testIdentity(),
    makeRequest: testApplicant('x').makeRequest,
    makeAuthority: async () => authority,
  };
  const wanted = { name: 'b', nodeName: 'b', addresses: [], link: 'b:1', https: 'b:2' };
  for (const name of ['', 'a\nb', '<b>', 'x'.repeat(65)]) {
    await assert.rejects(createCluster(parts, { ...wanted, name }), { code: 'INVALID_ARGUMENT' });
  }
  for (const domain of ['', 'a..b', '-a', 'A.b', 'a_b', `${'a'.repeat(63)}.`.repeat(4)]) {
    await assert.rejects(createCluster(parts, { ...wanted, domain }), { code: 'INVALID_ARGUMENT' });
  }
});

test('a taken name gets a number, and a node that joins again keeps its own', async () => {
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

test('nodes that join at the same time under one name get different ones', async () => {
  const controller = await testController();
  const joins = Array.from({ length: 8 }, () => join(controller, testApplicant('pi')));
  const names = (await Promise.all(joins)).map(({ node }) => node.name);
  assert.equal(new Set(names).size, 8);
});

test('an address of others is not put into a certificate: of a node, of the router', async () => {
  const controller = await testController();
  const claimed = ['10.0.0.1', '10.0.0.7', '192.168.1.1'];
  for (const [source, own] of [
    ['10.0.0.7', ['10.0.0.7']],
    ['10.0.0.1', []],
    ['::ffff:10.0.0.8', []],
    ['10.0.0.7 via other', []],
  ] as const) {
    const thief = await join(controller, testApplicant('thief', claimed), source);
    assert.deepEqual(controller.enrolment.node(thief.node.id)?.addresses, own);
    assert.ok(!/10\.0\.0\.1(,|$)|192\.168/.test(legacy(thief).subjectaltname ?? ''));
    await controller.enrolment.removeNode(thief.node.id, audit);
  }
});

test('addresses have one spelling', () => {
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

test('a removed node is refused at the doors, cannot renew and cannot come back', async () => {
  const controller = await testController();
  const applicant = testApplicant('nas');
  const answer = await join(controller, applicant);
  const { id } = answer.node;
  await controller.enrolment.removeNode(id, audit);
  assert.deepEqual(controller.removed, [id]);
  for (const enrolment of [controller.enrolment, await controller.restart()]) {
    assert.throws(() => enrolment.memberOf(legacy(answer)), { code: 'UNAUTHENTICATED' });
    assert.equal(enrolment.node(id)?.state, 'removed');
    assert.ok(enrolment.revocations.hasNode(id));
  }
  await assert.rejects(renew(controller, applicant), { code: 'PERMISSION_DENIED' });
  await assert.rejects(join(controller, applicant), { code: 'PERMISSION_DENIED' });
  await assert.rejects(controller.enrolment.removeNode(id, audit), { code: 'NOT_FOUND' });
  const fresh = await join(controller, testApplicant('nas'));
  assert.equal(fresh.node.name, 'nas', 'its name is free for its new identity');
});

test('a node whose removal could not be stored stays a member', async () => {
  let full = false;
  const store = createMemoryStore({
    commitFault: () => (full ? new MusterError('STORAGE_FULL', 'the disk is full') : undefined),
  });
  const controller = await testController(store);
  const answer = await join(controller, testApplicant('nas'));
  full = true;
  const removal = controller.enrolment.removeNode(answer.node.id, audit);
  await assert.rejects(removal, { code: 'STORAGE_FULL' });
  assert.equal(controller.enrolment.memberOf(legacy(answer)).state, 'active');
  assert.deepEqual(controller.removed, []);
});

test('the only controller cannot be removed, whatever another node is called', async () => {
  const controller = await testController();
  const { enrolment, membership } = controller;
  const other = await join(controller, testApplicant('other'));
  await enrolment.updateNode(other.node.id, () => ({ roles: ['controller'] }), audit);
  await assert.rejects(enrolment.removeNode(membership.node.id, audit), { code: 'CONFLICT' });
  await enrolment.removeNode(other.node.id, audit);
});

test('a removed node is forgotten a month after its certificate ended', async () => {
  const controller = await testController();
  const old = testApplicant('old');
  const recent = testApplicant('recent');
  await join(controller, old);
  await controller.enrolment.removeNode(old.identity.nodeId, audit);
  controller.clock.advance(121 * dayMs);
  await join(controller, recent);
  assert.ok(controller.enrolment.node(old.identity.nodeId), 'until the next removal');
  await controller.enrolment.removeNode(recent.identity.nodeId, audit);
  for (const enrolment of [controller.enrolment, await controller.restart()]) {
    assert.equal(enrolment.node(old.identity.nodeId), undefined);
    assert.equal(enrolment.revocations.hasNode(old.identity.nodeId), false);
    assert.equal(enrolment.node(recent.identity.nodeId)?.state, 'removed');
  }
});

test('a member renews its certificate and its addresses, and keeps the rest', async () => {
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
  for (const answer of [first, second])
    assert.equal(enrolment.memberOf(legacy(answer)).id, after.id);
});

test('a node whose certificate could be from here but is not on record is refused', async () => {
  const controller = await testController();
  const other = await testController();
  const stranger = await join(other, testApplicant('x'));
  for (const certificate of [legacy(stranger), null, undefined, {}]) {
    assert.throws(() => controller.enrolment.memberOf(certificate), { code: 'UNAUTHENTICATED' });
  }
});

test('a change of a node is kept, and one of an unknown node is refused', async () => {
  const { enrolment, membership, restart } = await testController();
  const { id } = membership.node;
  const changed = await enrolment.updateNode(id, () => ({ localRole: 'viewer' }), audit);
  assert.equal(changed.localRole, 'viewer');
  assert.deepEqual((await restart()).node(id), changed);
  await assert.rejects(
    enrolment.updateNode('x', () => ({}), audit),
    { code: 'NOT_FOUND' },
  );
});

test('a full cluster takes no new node, but its own again', async () => {
  const controller = await testController();
  const [member] = controller.enrolment.listNodes();
  const applicant = testApplicant('last');
  await join(controller, applicant);
  const writes = Array.from({ length: limits.nodesMax - 2 }, (_, i) => ({
    kind: 'document.put' as const,
    collection: 'nodes',
    id: `n${i}`,
    body: { ...member, id: `n${i}`, name: `n${i}`, roles: ['worker'] },
  }));
  await controller.store.commit(writes);
  const full = { ...controller, enrolment: await controller.restart() };
  await assert.rejects(join(full, testApplicant('more')), { code: 'RESOURCE_EXHAUSTED' });
  await join(full, applicant);
});

test('exclusive work runs one at a time and in order, goes on after a failure, and is bounded', async () => {
  const exclusive = new Mutex(3);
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
    {
      code: 'RESOURCE_EXHAUSTED',
    },
  );
  gate.resolve();
  await assert.rejects(first, /failed/);
  await Promise.all([second, third]);
  await exclusive.idle();
  assert.deepEqual(log, ['first', 'second', 'third']);
  assert.equal(await exclusive.run(async () => 'again'), 'again');
});

test('a member has the addresses at which it answers, and names that lead to nobody else', async () => {
  const nas = testApplicant('nas', ['10.0.0.9']);
  const controller = await testController();
  const { node } = await join(controller, nas, '10.0.0.9');
  const printer = '10.0.0.50';
  const here = ['10.0.0.9', '10.0.0.10', '10.1.0.9'];
  const owners: Record<string, string[]> = { 'nas.local': ['10.0.0.9'] };
  const enrolment = await controller.restart({
    domain: () => 'lan',
    isAt: async (nodeId, { host, port }) =>
      nodeId === node.id && port === 7443 && here.includes(host),
    whoHas: async (name) => owners[name] ?? [],
  });
  const renewed = async (...addresses: string[]) => {
    const request = await renewalRequest(nas);
    const claim = { addresses, httpsPort: 7443 };
    const answer = await enrolment.renewClaimed(node.id, request, claim);
    const names = legacy(answer).subjectaltname?.split(', ').slice(1) ?? [];
    return names.filter((name) => !/localhost|127|0:0:1$|muster/.test(name)).join(' ');
  };
  const names = 'DNS:nas.local DNS:nas.lan';
  assert.equal(
    await renewed('10.0.0.9', '10.1.0.9', '10.0.0.1', printer),
    `${names} IP Address:10.0.0.9 IP Address:10.1.0.9`,
  );
  // It has moved, and the names lead to where it was.
  assert.equal(await renewed('10.0.0.10'), `${names} IP Address:10.0.0.10`);
  owners['nas.local'] = ['10.0.0.10', printer];
  assert.equal(await renewed('10.0.0.10'), 'DNS:nas.lan IP Address:10.0.0.10');
});

test('a member that renews without end keeps nobody from removing it', async () => {
  const controller = await testController();
  const applicant = testApplicant('greedy');
  const { nodeId } = applicant.identity;
  await join(controller, applicant);
  const request = await renewalRequest(applicant);
  const asked = Array.from({ length: limits.enrolmentQueueMax }, () =>
    controller.enrolment.renew(nodeId, request, []),
  );
  const answered = Promise.allSettled(asked);
  await controller.enrolment.removeNode(nodeId, audit);
  const given = (await answered).filter(({ status }) => status === 'fulfilled');
  assert.equal(given.length, 1);
});

test('only the node itself gets a new certificate, whatever certificate somebody shows', async () => {
  const controller = await testController();
  const victim = testApplicant('victim');
  const thief = testApplicant('thief');
  await join(controller, victim);
  const forged = { ...thief, identity: { ...thief.identity, nodeId: victim.identity.nodeId } };
  await assert.rejects(renew(controller, forged), { code: 'UNAUTHENTICATED' });
  await renew(controller, victim);
});

test('a node has moved on once it comes with the certificate that it was given last', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const applicant = testApplicant('nas');
  const { nodeId } = applicant.identity;
  const peerOf = (answer: JoinAnswer) => {
    const peer = readPeerCertificate(legacy(answer));
    return peer.ok ? peer.value : assert.fail();
  };
  const first = peerOf(await join(controller, applicant));
  const second = peerOf(await renew(controller, applicant));
  assert.equal(enrolment.mayLink(first), true);
  await enrolment.stop();
  assert.equal(enrolment.hasMoved(nodeId), false);
  assert.equal(enrolment.mayLink(second), true);
  await enrolment.stop();
  assert.equal(enrolment.hasMoved(nodeId), true);
  await enrolment.removeNode(nodeId, audit);
  assert.equal(enrolment.mayLink(second), false);
});

test('one name means one machine, also the names that machines had before', async () => {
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
  // Tasks may still be meant for the machine that was called so: only an admin gives the name away.
  assert.equal(nameOf(await idOf('nas')), 'nas-2');
  assert.equal(nameOf(await idOf('web')), 'web-2');
  await enrolment.nodeNamesItself(pi, 'nas');
  assert.equal(nameOf(pi), 'nas-3');
  await enrolment.nodeNamesItself(pi, 'nas');
  assert.equal(nameOf(pi), 'nas-3', 'a number stays');
  await enrolment.renameNode(pi, 'nas', audit);
  assert.deepEqual([nameOf(pi), enrolment.node(nas)?.formerNames], ['nas', []]);
  await enrolment.nodeNamesItself(pi, 'Big Box');
  assert.equal(nameOf(pi), 'big-box');
});
