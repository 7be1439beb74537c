/** Tests joining a cluster by approval, including man-in-the-middle attacks and rate limits. */
import assert from 'node:assert/strict';
import test from 'node:test';
import {
  type JoinAnswer,
  type JoinByApproval,
  joinSilenceMs,
} from '../../../../domain/cluster/join-messages.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { toHex } from '../../../../lib/bytes.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { JoinClient } from '../../../../platform/link/ports.ts';
import { commitmentTo } from '../model.ts';
import { type Applicant, joinByApproval } from '../node.ts';
import {
  audit,
  random,
  type TestController,
  testApplicant,
  testController,
  testServer,
} from '../testing.ts';
import { sha256 } from './admission.ts';

interface Joining {
  /** The digits shown on the joining machine. */
  readonly digits: string;
  readonly answer: Promise<JoinAnswer>;
}

/** Runs a join up to the point where the admin compares the digits. */
async function startJoining(
  applicant: Applicant,
  server: JoinClient,
  { clock }: TestController,
): Promise<Joining> {
  const shown = Promise.withResolvers<string>();
  const answer = joinByApproval(applicant, server, { clock, random, onDigits: shown.resolve });
  answer.catch(shown.reject);
  return { digits: await shown.promise, answer };
}

/** Captures the first message of a joining node, using a stub client. */
async function applicationOf(applicant: Applicant, controller: TestController) {
  const sent = Promise.withResolvers<JoinByApproval>();
  const server: JoinClient = {
    address: 'nowhere',
    fetchCa: () => Promise.reject(new Error('unexpected call')),
    // The stub rejects the first step, so no other step reaches it.
    send: (_step, body) => {
      sent.resolve(body as JoinByApproval);
      return Promise.reject(new MusterError('INTERNAL', 'nowhere'));
    },
  };
  const { clock } = controller;
  await assert.rejects(joinByApproval(applicant, server, { clock, random, onDigits: () => {} }));
  return sent.promise;
}

/** Opens a request directly on the controller, and returns its offer and reveal message. */
async function openDirectly(controller: TestController, source = '10.0.0.9', name = 'pi') {
  const nonce = random.bytes(32);
  const application = await applicationOf(testApplicant(name), controller);
  const commitment = toHex(commitmentTo(sha256, nonce));
  const offer = await controller.enrolment.openRequest({ ...application, commitment }, source);
  return { offer, own: { request_id: offer.request_id, nonce: toHex(nonce) } };
}

/** Simulates a man in the middle that modifies the node's application. */
function changeApplication(
  server: JoinClient,
  change: (application: JoinByApproval) => JoinByApproval,
): JoinClient {
  return {
    ...server,
    send: (step, body, caPem) =>
      // The body of the step `open` is an application.
      step === 'open'
        ? server.send('open', change(body as JoinByApproval), caPem)
        : server.send(step, body, caPem),
  };
}

function onlyRequest({ enrolment }: TestController) {
  const [request, ...others] = enrolment.listRequests();
  assert.ok(request && others.length === 0);
  return request;
}

test('a node joins after approval, and both sides show the same digits', async () => {
  const controller = await testController();
  const applicant = testApplicant('Pi\u202e\n', ['10.0.0.3']);
  const joining = await startJoining(applicant, testServer(controller), controller);
  const request = onlyRequest(controller);
  assert.equal(request.name, 'pi');
  assert.equal(request.digits, joining.digits);
  assert.equal(request.source, '10.0.0.9');
  assert.equal(controller.enrolment.listNodes().length, 1, 'not a member before approval');
  const node = await controller.enrolment.approve(request.id, audit);
  const answer = await joining.answer;
  assert.deepEqual(answer.node, { id: node.id, name: 'pi', roles: ['worker', 'memory'] });
  assert.deepEqual(controller.enrolment.listRequests(), []);
});

test('the approver can grant different roles', async () => {
  const controller = await testController();
  const { own: reveal } = await openDirectly(controller);
  controller.enrolment.reveal(reveal);
  const grant = { roles: ['gateway'] as const };
  const node = await controller.enrolment.approve(reveal.request_id, audit, grant);
  assert.deepEqual(node.roles, ['gateway']);
});

test('a man in the middle with its own CA and keys makes the digits differ', async () => {
  const controller = await testController();
  const middle = await testController();
  const victim = await startJoining(testApplicant('pi'), testServer(middle), middle);
  const attacker = await startJoining(testApplicant('pi'), testServer(controller), controller);
  const shownAtController = onlyRequest(controller).digits;
  assert.equal(shownAtController, attacker.digits);
  assert.notEqual(shownAtController, victim.digits);
  for (const each of [controller, middle]) await each.enrolment.deny(onlyRequest(each).id, audit);
  await assert.rejects(victim.answer, { code: 'PERMISSION_DENIED' });
  await assert.rejects(attacker.answer, { code: 'PERMISSION_DENIED' });
});

test('a man in the middle that replaces the application cannot use the victim nonce', async () => {
  const controller = await testController();
  const server = testServer(controller);
  const attacker = await applicationOf(testApplicant('pi'), controller);
  const swapping = changeApplication(server, () => attacker);
  const victim = startJoining(testApplicant('pi'), swapping, controller);
  await assert.rejects(victim, { code: 'PERMISSION_DENIED' });
  assert.equal(onlyRequest(controller).digits, null);
});

test('a man in the middle that swaps the keys but keeps the commitment makes the digits differ', async () => {
  const controller = await testController();
  const server = testServer(controller);
  const attacker = await applicationOf(testApplicant('pi'), controller);
  const swapping = changeApplication(server, ({ commitment }) => ({ ...attacker, commitment }));
  const victim = await startJoining(testApplicant('pi'), swapping, controller);
  const request = onlyRequest(controller);
  assert.notEqual(request.digits, victim.digits);
  await controller.enrolment.deny(request.id, audit);
  await assert.rejects(victim.answer);
});

test('a man in the middle that changes the controller nonce makes the digits differ', async () => {
  const controller = await testController();
  const server = testServer(controller);
  const changing: JoinClient = {
    ...server,
    send: async (step, body, caPem) => {
      const answer = await server.send(step, body, caPem);
      return step === 'open' ? Object.assign({}, answer, { nonce: '0'.repeat(64) }) : answer;
    },
  };
  const victim = await startJoining(testApplicant('pi'), changing, controller);
  const request = onlyRequest(controller);
  assert.notEqual(request.digits, victim.digits);
  await controller.enrolment.deny(request.id, audit);
  await assert.rejects(victim.answer);
});

test('an application with a tampered name, address, key or certificate request is rejected', async () => {
  const controller = await testController();
  const application = await applicationOf(testApplicant('pi', ['10.0.0.3']), controller);
  const other = await applicationOf(testApplicant('pi', ['10.0.0.3']), controller);
  const changes: Partial<JoinByApproval>[] = [
    { name: 'nas' },
    { addresses: ['10.0.0.1'] },
    { identity_public_key: other.identity_public_key },
    { identity_public_key: 'AAAA' },
    { certificate_request: other.certificate_request },
    { signature: other.signature },
  ];
  for (const change of changes) {
    const opened = controller.enrolment.openRequest({ ...application, ...change }, 'x');
    await assert.rejects(opened, { code: 'INVALID_ARGUMENT' }, JSON.stringify(change));
  }
  await controller.enrolment.openRequest(application, 'x');
});

test('a node that could not open a control link is rejected before it joins', async () => {
  const controller = await testController();
  const { link_version: _, ...application } = await applicationOf(
    testApplicant('pi', ['10.0.0.3']),
    controller,
  );
  for (const other of [application, { ...application, link_version: 1 }])
    await assert.rejects(controller.enrolment.openRequest(other, 'x'), /incompatible versions/);
});

test('a request can be approved only when its digits are known, and decided only once', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const { own: reveal } = await openDirectly(controller);
  await assert.rejects(enrolment.approve(reveal.request_id, audit), { code: 'CONFLICT' });
  enrolment.reveal(reveal);
  enrolment.reveal(reveal);
  const both = [
    enrolment.approve(reveal.request_id, audit),
    enrolment.approve(reveal.request_id, audit),
  ];
  const results = await Promise.allSettled(both);
  assert.deepEqual(
    results.map(({ status }) => status),
    ['fulfilled', 'rejected'],
  );
  await assert.rejects(enrolment.deny(reveal.request_id, audit), { code: 'CONFLICT' });
  await assert.rejects(enrolment.approve('0'.repeat(32), audit), { code: 'NOT_FOUND' });
});

test('the result can be fetched repeatedly, but only with the node nonce', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const { own: reveal } = await openDirectly(controller);
  enrolment.reveal(reveal);
  await enrolment.approve(reveal.request_id, audit);
  const poll = { ...reveal, wait_ms: 0 };
  assert.equal((await enrolment.poll(poll)).state, 'approved');
  assert.equal((await enrolment.poll(poll)).state, 'approved');
  const thief = { ...poll, nonce: '0'.repeat(64) };
  await assert.rejects(enrolment.poll(thief), { code: 'PERMISSION_DENIED' });
});

test('a poll waits for wait_ms, and a second poll ends the first', async () => {
  const controller = await testController();
  const { enrolment, clock } = controller;
  const { own: reveal } = await openDirectly(controller);
  enrolment.reveal(reveal);
  const first = enrolment.poll({ ...reveal, wait_ms: 5000 });
  const second = enrolment.poll({ ...reveal, wait_ms: 5000 });
  assert.deepEqual(await first, { state: 'waiting' });
  clock.advance(5000);
  assert.deepEqual(await second, { state: 'waiting' });
  const third = enrolment.poll({ ...reveal, wait_ms: 5000 });
  await enrolment.deny(reveal.request_id, audit);
  assert.deepEqual(await third, { state: 'denied' });
});

test('a request expires after exactly ten minutes and is deleted later', async () => {
  const controller = await testController();
  const { enrolment, clock } = controller;
  const { own: reveal } = await openDirectly(controller);
  enrolment.reveal(reveal);
  const waiting = enrolment.poll({ ...reveal, wait_ms: 10 * 60 * 1000 });
  clock.advance(10 * 60 * 1000 - 1);
  assert.equal(onlyRequest(controller).state, 'revealed');
  clock.advance(1);
  assert.deepEqual(await waiting, { state: 'expired' });
  await assert.rejects(enrolment.approve(reveal.request_id, audit), { code: 'CONFLICT' });
  clock.advance(10 * 60 * 1000);
  await assert.rejects(enrolment.poll({ ...reveal, wait_ms: 0 }), { code: 'NOT_FOUND' });
});

test('a request is hidden and cannot be approved while its node is not polling', async () => {
  const controller = await testController();
  const { enrolment, clock } = controller;
  const { own: reveal } = await openDirectly(controller);
  enrolment.reveal(reveal);
  const waiting = enrolment.poll({ ...reveal, wait_ms: 25_000 });
  clock.advance(25_000);
  await waiting;
  clock.advance(joinSilenceMs - 1);
  onlyRequest(controller);
  clock.advance(1);
  assert.deepEqual(enrolment.listRequests(), []);
  await assert.rejects(enrolment.approve(reveal.request_id, audit), { code: 'CONFLICT' });
  const polling = enrolment.poll({ ...reveal, wait_ms: 25_000 });
  await enrolment.approve(onlyRequest(controller).id, audit);
  assert.equal((await polling).state, 'approved');
});

test('a client with many addresses cannot block other machines from joining', async () => {
  const controller = await testController();
  const slots = clusterLimits.joinRequestsMax;
  for (let i = 0; i < slots; i++) await openDirectly(controller, `2001:db8:1:${i}::1`);
  await assert.rejects(openDirectly(controller, '2001:db8:1:ffff::1'), {
    code: 'RESOURCE_EXHAUSTED',
    details: /from this network/,
  });
  const { own: reveal } = await openDirectly(controller, '192.0.2.1');
  await openDirectly(controller, '2001:db8:2::1');
  controller.enrolment.reveal(reveal);
  assert.equal(controller.enrolment.listRequests().length, slots);
  await controller.enrolment.approve(reveal.request_id, audit);
  // An evicted request still counts as a guess.
  await assert.rejects(openDirectly(controller, '2001:db8:1:fffe::1'), {
    code: 'RESOURCE_EXHAUSTED',
  });
});

test('requests are limited per IPv4 address or IPv6 subnet until they expire', async () => {
  const controller = await testController();
  for (let i = 0; i < clusterLimits.joinRequestsPerAddressMax; i++)
    await openDirectly(controller, `2001:db8:1:1::${i}`);
  await assert.rejects(openDirectly(controller, '2001:db8:1:1::a'), { code: 'RESOURCE_EXHAUSTED' });
  controller.clock.advance(10 * 60 * 1000);
  for (let i = 0; i < clusterLimits.joinRequestsPerAddressMax; i++)
    await openDirectly(controller, 'one');
  await assert.rejects(openDirectly(controller, 'one'), { code: 'RESOURCE_EXHAUSTED' });
  await openDirectly(controller, 'other');
});

test('repeated requests count towards the limit, which prevents brute-forcing the digits', async () => {
  const controller = await testController();
  const application = await applicationOf(testApplicant('pi'), controller);
  const open = () => controller.enrolment.openRequest(application, 'one');
  for (let i = 0; i < clusterLimits.joinRequestsPerAddressMax; i++) await open();
  await assert.rejects(open, { code: 'RESOURCE_EXHAUSTED' });
});

test('stopping the controller ends its long polls', async () => {
  const controller = await testController();
  const { own: reveal } = await openDirectly(controller);
  const waiting = controller.enrolment.poll({ ...reveal, wait_ms: 60_000 });
  await controller.enrolment.stop();
  assert.deepEqual(await waiting, { state: 'waiting' });
  await controller.enrolment.stop();
});

test('a joining node retries after a network failure', async () => {
  const controller = await testController();
  const server = testServer(controller);
  const failed = Promise.withResolvers<void>();
  let failures = 0;
  const flaky: JoinClient = {
    ...server,
    send: (step, body, caPem) => {
      if (step !== 'poll' || failures++ > 0) return server.send(step, body, caPem);
      queueMicrotask(failed.resolve);
      return Promise.reject(new MusterError('UNAVAILABLE', 'the network is gone'));
    },
  };
  const joining = await startJoining(testApplicant('phone'), flaky, controller);
  await failed.promise;
  await controller.enrolment.approve(onlyRequest(controller).id, audit);
  // The retry timer starts a few microtasks after the failure.
  await new Promise(setImmediate);
  controller.clock.advance(1000);
  assert.equal((await joining.answer).node.name, 'phone');
});

test('a join that is never approved fails with TIMEOUT', async () => {
  const controller = await testController();
  const joining = await startJoining(testApplicant('pi'), testServer(controller), controller);
  controller.clock.advance(10 * 60 * 1000);
  await assert.rejects(joining.answer, { code: 'TIMEOUT' });
});

test('a malformed response fails the join with UNAVAILABLE', async () => {
  const controller = await testController();
  const server = testServer(controller);
  const { clock } = controller;
  const offer = await openDirectly(controller).then((opened) => opened.offer);
  for (const answer of [
    undefined,
    null,
    'x',
    {},
    { ...offer, ca_pem: 'x' },
    { ...offer, nonce: 1 },
  ]) {
    const nonsense: JoinClient = { ...server, send: () => Promise.resolve(answer) };
    const join = joinByApproval(testApplicant('pi'), nonsense, {
      clock,
      random,
      onDigits: () => {},
    });
    await assert.rejects(join, { code: 'UNAVAILABLE' });
  }
});
