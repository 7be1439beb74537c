import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import test from 'node:test';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import { createMemoryStore } from '../../../platform/store/testing/memory-store.ts';
import { decodeJoinCode, type JoinCode } from '../model/join-code.ts';
import { joinByCode } from '../node.ts';
import {
  audit,
  type TestController,
  testApplicant,
  testController,
  testServer,
} from '../testing/cluster.ts';

const addresses = ['10.0.0.1:7443'];

async function newCode({ enrolment }: TestController): Promise<JoinCode> {
  const { code } = await enrolment.createJoinCode({ addresses }, audit);
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  return decoded.value;
}

function refused(message: RegExp) {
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
  const answer = await joinByCode(applicant, await newCode(controller), testServer(controller));
  assert.deepEqual(answer.node, {
    id: applicant.identity.nodeId,
    name: 'laptop',
    roles: ['worker', 'memory'],
  });
  assert.deepEqual(answer.cluster, controller.membership.cluster);
  assert.equal(answer.gossip_key, controller.membership.gossip_key);
  assert.deepEqual(answer.controllers, controller.membership.controllers);
  const certificate = new X509Certificate(answer.certificate_pem);
  assert.ok(certificate.verify(new X509Certificate(answer.ca_pem).publicKey));
  const member = controller.enrolment.memberOf(certificate.toLegacyObject());
  assert.equal(member.name, 'laptop');
  assert.equal(member.localRole, 'submitter');
  assert.deepEqual(member.addresses, ['10.0.0.9'], 'of those it claims, the one it came from');
  const restarted = await controller.restart();
  assert.deepEqual(restarted.node(member.id), member, 'it is on record after a restart');
});

test('a code gives the roles that it was made with', async () => {
  const controller = await testController();
  const options = { addresses, roles: ['gateway'] as const, localRole: 'none' as const };
  const { code } = await controller.enrolment.createJoinCode(options, audit);
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  const applicant = testApplicant('edge');
  const answer = await joinByCode(applicant, decoded.value, testServer(controller));
  assert.deepEqual(answer.node.roles, ['gateway']);
  assert.equal(controller.enrolment.node(answer.node.id)?.localRole, 'none');
});

test('a code lives ten minutes, to the millisecond', async () => {
  const controller = await testController();
  const first = await newCode(controller);
  const second = await newCode(controller);
  controller.clock.advance(10 * 60 * 1000 - 1);
  await joinByCode(testApplicant('in-time'), first, testServer(controller));
  controller.clock.advance(1);
  const late = joinByCode(testApplicant('late'), second, testServer(controller));
  await assert.rejects(late, refused(/expired/));
});

test('a code is void after five wrong secrets, also over a restart', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const wrong = { ...code, secret: new Uint8Array(12) };
  const applicant = testApplicant('guesser');
  for (let tried = 1; tried <= limits.joinCodeTriesMax; tried++) {
    const enrolment = await controller.restart();
    const door = testServer({ ...controller, enrolment });
    await assert.rejects(joinByCode(applicant, wrong, door), refused(/not right/));
  }
  await assert.rejects(joinByCode(applicant, code, testServer(controller)), refused(/void/));
});

test('four wrong secrets do no harm to the fifth try', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const wrong = { ...code, secret: new Uint8Array(12) };
  for (let tried = 1; tried < limits.joinCodeTriesMax; tried++) {
    await assert.rejects(joinByCode(testApplicant('x'), wrong, testServer(controller)));
  }
  await joinByCode(testApplicant('x'), code, testServer(controller));
});

test('guesses made at the same time are counted one by one', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const wrong = { ...code, secret: new Uint8Array(12) };
  const guesses = Array.from({ length: 20 }, () =>
    joinByCode(testApplicant('x'), wrong, testServer(controller)).catch((error: unknown) => error),
  );
  const messages = (await Promise.all(guesses)).map(String);
  const compared = messages.filter((message) => message.includes('not right'));
  assert.equal(compared.length, limits.joinCodeTriesMax);
});

test('a used code lets in no other machine, and its own again', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const applicant = testApplicant('laptop');
  await joinByCode(applicant, code, testServer(controller));
  const other = joinByCode(testApplicant('thief'), code, testServer(controller));
  await assert.rejects(other, refused(/used by another/));
  const again = await joinByCode(applicant, code, testServer(controller));
  assert.equal(again.node.name, 'laptop', 'the first answer may have been lost');
  assert.equal(controller.enrolment.listNodes().length, 2);
});

test('of machines that come with one code at the same time, exactly one gets in', async () => {
  const controller = await testController();
  const code = await newCode(controller);
  const joins = Array.from({ length: 12 }, (_, i) =>
    joinByCode(testApplicant(`racer${i}`), code, testServer(controller)),
  );
  const results = await Promise.allSettled(joins);
  assert.equal(results.filter(({ status }) => status === 'fulfilled').length, 1);
  assert.equal(controller.enrolment.listNodes().length, 2);
});

test('a code of another cluster is refused, and its secret is never sent', async () => {
  const controller = await testController();
  const other = await testController();
  const code = await newCode(other);
  const sent: string[] = [];
  const door = testServer(controller);
  const watched: typeof door = {
    ...door,
    send: (step, body, caPem) => {
      sent.push(step);
      return door.send(step, body, caPem);
    },
  };
  const join = joinByCode(testApplicant('x'), code, watched);
  await assert.rejects(join, refused(/another cluster answers/));
  assert.deepEqual(sent, []);
  const unknown = { ...code, caFingerprint: (await newCode(controller)).caFingerprint };
  const guess = joinByCode(testApplicant('x'), unknown, door);
  await assert.rejects(guess, refused(/no such join code/));
});

test('the store never sees the secret', async () => {
  const controller = await testController();
  const { secret } = await newCode(controller);
  const stored = JSON.stringify(await controller.store.documents('join_codes'));
  assert.ok(!stored.includes(Buffer.from(secret).toString('hex')));
  assert.ok(!stored.includes(Buffer.from(secret).toString('base64')));
});

test('when the disk is full nobody becomes a member, and the code stays good', async () => {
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

test('only so many codes are open at once, and expired ones make room', async () => {
  const controller = await testController();
  for (let made = 0; made < limits.joinCodesMax; made++) await newCode(controller);
  await assert.rejects(newCode(controller), { code: 'RESOURCE_EXHAUSTED' });
  controller.clock.advance(10 * 60 * 1000);
  await newCode(controller);
  assert.equal((await controller.store.documents('join_codes')).length, 1);
});

test('a code for nowhere, or for ever, is refused', async () => {
  const { enrolment } = await testController();
  const bad = [
    { addresses: [] },
    { addresses: ['nas'] },
    { addresses: Array<string>(5).fill('nas:7443') },
    { addresses, roles: ['worker', 'controller'] as const },
    { addresses, ttlMs: 0 },
    { addresses, ttlMs: Number.NaN },
    { addresses, ttlMs: 86_400_001 },
  ];
  for (const options of bad) {
    await assert.rejects(enrolment.createJoinCode(options, audit), { code: 'INVALID_ARGUMENT' });
  }
});

test('joins and wrong secrets stand in the audit log, with the change they tell of', async () => {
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

test('strangers without a code keep no admin from inviting, nor machines from asking', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const door = testServer(controller);
  const mine = await newCode(controller);
  const other = await newCode(await testController());
  const strangers = Array.from({ length: limits.enrolmentQueueMax + 50 }, () =>
    joinByCode(testApplicant('stranger'), { ...other, caFingerprint: mine.caFingerprint }, door),
  );
  const refusals = strangers.map((stranger) =>
    assert.rejects(stranger, refused(/knows no such join code/)),
  );
  const invited = await Promise.all(
    Array.from({ length: 5 }, () => enrolment.createJoinCode({ addresses }, audit)),
  );
  assert.equal(invited.length, 5);
  await Promise.all(refusals);
});
