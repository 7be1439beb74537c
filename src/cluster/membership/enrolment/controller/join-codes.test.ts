/** Tests joining a cluster with a join code. */
import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import test from 'node:test';
import type { JoinCode } from '../../../../domain/cluster/join-code.ts';
import { decodeJoinCode } from '../../../../domain/cluster/join-code-text.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { createMemoryStore } from '../../../../platform/store/testing/memory-store.ts';
import { joinByCode } from '../node.ts';
import {
  audit,
  type TestController,
  testApplicant,
  testController,
  testServer,
} from '../testing.ts';

const addresses = ['10.0.0.1:7443'];

async function newCode({ enrolment }: TestController): Promise<JoinCode> {
  const { code } = await enrolment.createJoinCode({ addresses }, audit);
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  return decoded.value;
}

function rejectedWith(message: RegExp) {
  return (error: unknown) => {
    assert.ok(error instanceof MusterError);
    assert.equal(error.code, 'UNAUTHENTICATED');
    assert.match(error.message, message);
    assert.ok(error.suggestion);
    return true;
  };
}

test('a machine with a join code becomes a member', async () => {
  const controller = await testController();
  const applicant = testApplicant('Laptop.lan', ['10.0.0.9', '192.168.7.7']);
  const membership = await joinByCode(applicant, await newCode(controller), testServer(controller));
  assert.deepEqual(membership.node, {
    id: applicant.identity.nodeId,
    name: 'laptop',
    roles: ['worker', 'memory'],
  });
  assert.deepEqual(membership.cluster, controller.membership.cluster);
  assert.equal(membership.gossip_key, controller.membership.gossip_key);
  assert.deepEqual(membership.controllers, controller.membership.controllers);
  const certificate = new X509Certificate(membership.certificate_pem);
  assert.ok(certificate.verify(new X509Certificate(membership.ca_pem).publicKey));
  const member = controller.enrolment.authenticateNode(certificate.toLegacyObject());
  assert.equal(member.name, 'laptop');
  assert.deepEqual(member.addresses, ['10.0.0.9'], 'only the source address is accepted');
  const restarted = await controller.restart();
  assert.deepEqual(restarted.node(member.id), member, 'the record survives a restart');
});

test('a join code grants the roles that it was created with', async () => {
  const controller = await testController();
  const options = { addresses, roles: ['gateway'] as const };
  const { code } = await controller.enrolment.createJoinCode(options, audit);
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  const applicant = testApplicant('edge');
  const membership = await joinByCode(applicant, decoded.value, testServer(controller));
  assert.deepEqual(membership.node.roles, ['gateway']);
});

test('a join code expires after exactly ten minutes', async () => {
  const controller = await testController();
  const first = await newCode(controller);
  const second = await newCode(controller);
  controller.clock.advance(10 * 60 * 1000 - 1);
  await joinByCode(testApplicant('in-time'), first, testServer(controller));
  controller.clock.advance(1);
  const late = joinByCode(testApplicant('late'), second, testServer(controller));
  await assert.rejects(late, rejectedWith(/expired/));
});

test('five wrong secrets invalidate a join code, even across restarts', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const wrong = { ...code, secret: new Uint8Array(12) };
  const applicant = testApplicant('guesser');
  for (let tried = 1; tried <= clusterLimits.joinCodeAttemptsMax; tried++) {
    const enrolment = await controller.restart();
    const server = testServer({ ...controller, enrolment });
    await assert.rejects(joinByCode(applicant, wrong, server), rejectedWith(/is incorrect/));
  }
  await assert.rejects(
    joinByCode(applicant, code, testServer(controller)),
    rejectedWith(/invalidated/),
  );
});

test('a join code still works after four wrong secrets', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const wrong = { ...code, secret: new Uint8Array(12) };
  for (let tried = 1; tried < clusterLimits.joinCodeAttemptsMax; tried++) {
    await assert.rejects(joinByCode(testApplicant('x'), wrong, testServer(controller)));
  }
  await joinByCode(testApplicant('x'), code, testServer(controller));
});

test('concurrent guesses are all counted', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const wrong = { ...code, secret: new Uint8Array(12) };
  const guesses = Array.from({ length: 20 }, () =>
    joinByCode(testApplicant('x'), wrong, testServer(controller)).catch((error: unknown) => error),
  );
  const messages = (await Promise.all(guesses)).map(String);
  const compared = messages.filter((message) => message.includes('is incorrect'));
  assert.equal(compared.length, clusterLimits.joinCodeAttemptsMax);
});

test('a used join code works again only for the node that used it', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const applicant = testApplicant('laptop');
  await joinByCode(applicant, code, testServer(controller));
  const other = joinByCode(testApplicant('thief'), code, testServer(controller));
  await assert.rejects(other, rejectedWith(/used by another/));
  const again = await joinByCode(applicant, code, testServer(controller));
  assert.equal(again.node.name, 'laptop', 'the first response may have been lost');
  assert.equal(controller.enrolment.listNodes().length, 2);
});

test('exactly one of several concurrent joins with the same code succeeds', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const joins = Array.from({ length: 12 }, (_, i) =>
    joinByCode(testApplicant(`racer${i}`), code, testServer(controller)),
  );
  const results = await Promise.allSettled(joins);
  assert.equal(results.filter(({ status }) => status === 'fulfilled').length, 1);
  assert.equal(controller.enrolment.listNodes().length, 2);
});

test('a join code for another cluster is rejected without sending its secret', async () => {
  const controller = await testController();
  const other = await testController();
  const code = await newCode(other);
  const sent: string[] = [];
  const server = testServer(controller);
  const watched: typeof server = {
    ...server,
    send: (step, body, caPem) => {
      sent.push(step);
      return server.send(step, body, caPem);
    },
  };
  const join = joinByCode(testApplicant('x'), code, watched);
  await assert.rejects(join, rejectedWith(/for a different cluster/));
  assert.deepEqual(sent, []);
  const unknown = { ...code, caFingerprint: (await newCode(controller)).caFingerprint };
  const guess = joinByCode(testApplicant('x'), unknown, server);
  await assert.rejects(guess, rejectedWith(/unknown join code/));
});

test('the secret is never stored', async () => {
  const controller = await testController();
  const { secret } = await newCode(controller);
  const stored = JSON.stringify(await controller.store.documents('join_codes'));
  assert.ok(!stored.includes(Buffer.from(secret).toString('hex')));
  assert.ok(!stored.includes(Buffer.from(secret).toString('base64')));
});

test('a join fails when the disk is full, and the code stays valid', async () => {
  let full = false;
  const store = createMemoryStore({
    commitFault: () => (full ? new MusterError('STORAGE_FULL', 'the disk is full') : undefined),
  });
  const controller = await testController(store);
  const code = await newCode(controller);
  const applicant = testApplicant('laptop');
  full = true;
  const join = joinByCode(applicant, code, testServer(controller));
  await assert.rejects(join, { code: 'STORAGE_FULL' });
  assert.equal(controller.enrolment.listNodes().length, 1);
  full = false;
  await joinByCode(applicant, code, testServer(controller));
  assert.equal(controller.enrolment.listNodes().length, 2);
});

test('the number of active join codes is limited, and expired codes do not count', async () => {
  const controller = await testController();
  for (let made = 0; made < clusterLimits.joinCodesMax; made++) await newCode(controller);
  await assert.rejects(newCode(controller), { code: 'RESOURCE_EXHAUSTED' });
  controller.clock.advance(10 * 60 * 1000);
  await newCode(controller);
  assert.equal((await controller.store.documents('join_codes')).length, 1);
});

test('a join code with invalid addresses, roles or lifetime cannot be created', async () => {
  const { enrolment } = await testController();
  const bad = [
    { addresses: [] },
    { addresses: ['nas'] },
    { addresses: Array<string>(9).fill('nas:7443') },
    { addresses, roles: ['worker', 'controller'] as const },
    { addresses, ttlMs: 0 },
    { addresses, ttlMs: Number.NaN },
    { addresses, ttlMs: 259_200_001 },
  ];
  for (const options of bad) {
    await assert.rejects(enrolment.createJoinCode(options, audit), { code: 'INVALID_ARGUMENT' });
  }
});

test('joins and wrong secrets are recorded in the audit log', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const applicant = testApplicant('laptop');
  const wrong = { ...code, secret: new Uint8Array(12) };
  await assert.rejects(joinByCode(applicant, wrong, testServer(controller)));
  await joinByCode(applicant, code, testServer(controller, '10.0.0.2'));
  const { items } = await controller.store.audit({ offset: 0, limit: 2 });
  const lines = items.map(({ action, subject, source, result }) => [
    action,
    subject,
    source,
    result,
  ]);
  const { nodeId } = applicant.identity;
  assert.deepEqual(lines, [
    ['node.join', nodeId, '10.0.0.2', 'ok'],
    ['node.join', nodeId, '10.0.0.9', 'denied'],
  ]);
});

test('a flood of invalid join attempts does not block the creation of join codes', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const server = testServer(controller);
  const mine = await newCode(controller);
  const other = await newCode(await testController());
  const invalidJoins = Array.from({ length: clusterLimits.enrolmentQueueMax + 50 }, () =>
    joinByCode(testApplicant('outsider'), { ...other, caFingerprint: mine.caFingerprint }, server),
  );
  const rejections = invalidJoins.map((invalidJoin) =>
    assert.rejects(invalidJoin, rejectedWith(/unknown join code/)),
  );
  const invited = await Promise.all(
    Array.from({ length: 5 }, () => enrolment.createJoinCode({ addresses }, audit)),
  );
  assert.equal(invited.length, 5);
  await Promise.all(rejections);
});
