import assert from 'node:assert/strict';
import test from 'node:test';
import { toHex } from '../../../lib/bytes.ts';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { JoinClient } from '../../../tasks/ports/controller-client.ts';
import { commitmentTo } from '../model/approval.ts';
import { type JoinAnswer, type JoinByApproval, joinSilenceMs } from '../model/join-messages.ts';
import { type Applicant, joinByApproval } from '../node.ts';
import {
  audit,
  random,
  type TestController,
  testApplicant,
  testController,
  testServer,
} from '../testing/cluster.ts';
import { sha256 } from './admission.ts';

interface Joining {
  /** What the machine that joins shows. */
  readonly digits: string;
  readonly answer: Promise<JoinAnswer>;
}

/** Joins up to where a person compares the digits. */
async function startJoining(
  applicant: Applicant,
  door: JoinClient,
  { clock }: TestController,
): Promise<Joining> {
  const shown = Promise.withResolvers<string>();
  const answer = joinByApproval(applicant, door, { clock, random, onDigits: shown.resolve });
  answer.catch(shown.reject);
  return { digits: await shown.promise, answer };
}

/** What the joining node sends first; taken from a door that goes nowhere. */
async function applicationOf(applicant: Applicant, controller: TestController) {
  const sent = Promise.withResolvers<JoinByApproval>();
  const door: JoinClient = {
    address: 'nowhere',
    fetchCa: () => Promise.reject(new Error('not asked for')),
    // Only the first step comes here, since it is not answered.
    send: (_step, body) => {
      sent.resolve(body as JoinByApproval);
      return Promise.reject(new MusterError('INTERNAL', 'nowhere'));
    },
  };
  const { clock } = controller;
  await assert.rejects(joinByApproval(applicant, door, { clock, random, onDigits: () => {} }));
  return sent.promise;
}

/** A request opened by hand, with its nonce. */
async function openByHand(controller: TestController, source = '10.0.0.9', name = 'pi') {
  const nonce = random.bytes(32);
  const application = await applicationOf(testApplicant(name), controller);
  const commitment = toHex(commitmentTo(sha256, nonce));
  const offer = await controller.enrolment.openRequest({ ...application, commitment }, source);
  return { offer, own: { request_id: offer.request_id, nonce: toHex(nonce) } };
}

/** What stands between the machines, and changes what the node sends first. */
function changeApplication(
  door: JoinClient,
  change: (application: JoinByApproval) => JoinByApproval,
): JoinClient {
  return {
    ...door,
    send: (step, body, caPem) =>
      // The body of the step `open` is an application.
      step === 'open'
        ? door.send('open', change(body as JoinByApproval), caPem)
        : door.send(step, body, caPem),
  };
}

function onlyRequest({ enrolment }: TestController) {
  const [request, ...others] = enrolment.listRequests();
  assert.ok(request && others.length === 0);
  return request;
}

test('a machine joins once a person approves it, and both sides show the same digits', async () => {
  const controller = await testController();
  const applicant = testApplicant('Pi\u202e\n', ['10.0.0.3']);
  const joining = await startJoining(applicant, testServer(controller), controller);
  const request = onlyRequest(controller);
  assert.equal(request.name, 'pi');
  assert.equal(request.digits, joining.digits);
  assert.equal(request.source, '10.0.0.9');
  assert.equal(controller.enrolment.listNodes().length, 1, 'not before it is approved');
  const node = await controller.enrolment.approve(request.id, audit);
  const answer = await joining.answer;
  assert.deepEqual(answer.node, { id: node.id, name: 'pi', roles: ['worker', 'memory'] });
  assert.deepEqual(controller.enrolment.listRequests(), []);
});

test('a person who approves may give other roles', async () => {
  const controller = await testController();
  const { own } = await openByHand(controller);
  controller.enrolment.reveal(own);
  const grant = { roles: ['gateway'] as const };
  const node = await controller.enrolment.approve(own.request_id, audit, grant);
  assert.deepEqual([node.roles, node.localRole], [['gateway'], 'submitter']);
});

test('a man in the middle with his own CA and keys makes the digits differ', async () => {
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

test('a man in the middle who swaps only the keys cannot use the nonce of his victim', async () => {
  const controller = await testController();
  const door = testServer(controller);
  const attacker = await applicationOf(testApplicant('pi'), controller);
  const swapping = changeApplication(door, () => attacker);
  const victim = startJoining(testApplicant('pi'), swapping, controller);
  await assert.rejects(victim, { code: 'PERMISSION_DENIED' });
  assert.equal(onlyRequest(controller).digits, null);
});

test('a man in the middle who swaps the keys but keeps the commitment makes the digits differ', async () => {
  const controller = await testController();
  const door = testServer(controller);
  const attacker = await applicationOf(testApplicant('pi'), controller);
  const swapping = changeApplication(door, ({ commitment }) => ({ ...attacker, commitment }));
  const victim = await startJoining(testApplicant('pi'), swapping, controller);
  const request = onlyRequest(controller);
  assert.notEqual(request.digits, victim.digits);
  await controller.enrolment.deny(request.id, audit);
  await assert.rejects(victim.answer);
});

test('a man in the middle who changes the nonce of the controller makes the digits differ', async () => {
  const controller = await testController();
  const door = testServer(controller);
  const changing: JoinClient = {
    ...door,
    send: async (step, body, caPem) => {
      const answer = await door.send(step, body, caPem);
      return step === 'open' ? Object.assign({}, answer, { nonce: '0'.repeat(64) }) : answer;
    },
  };
  const victim = await startJoining(testApplicant('pi'), changing, controller);
  const request = onlyRequest(controller);
  assert.notEqual(request.digits, victim.digits);
  await controller.enrolment.deny(request.id, audit);
  await assert.rejects(victim.answer);
});

test('an application whose name, addresses, key or request was changed on the way is refused', async () => {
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

test('a request can be approved only when its digits are known, and decided only once', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const { own } = await openByHand(controller);
  await assert.rejects(enrolment.approve(own.request_id, audit), { code: 'CONFLICT' });
  enrolment.reveal(own);
  enrolment.reveal(own);
  const both = [enrolment.approve(own.request_id, audit), enrolment.approve(own.request_id, audit)];
  const results = await Promise.allSettled(both);
  assert.deepEqual(
    results.map(({ status }) => status),
    ['fulfilled', 'rejected'],
  );
  await assert.rejects(enrolment.deny(own.request_id, audit), { code: 'CONFLICT' });
  await assert.rejects(enrolment.approve('0'.repeat(32), audit), { code: 'NOT_FOUND' });
});

test('the answer can be fetched again, but only by the node that knows the nonce', async () => {
  const controller = await testController();
  const { enrolment } = controller;
  const { own } = await openByHand(controller);
  enrolment.reveal(own);
  await enrolment.approve(own.request_id, audit);
  const poll = { ...own, wait_ms: 0 };
  assert.equal((await enrolment.poll(poll)).state, 'approved');
  assert.equal((await enrolment.poll(poll)).state, 'approved');
  const thief = { ...poll, nonce: '0'.repeat(64) };
  await assert.rejects(enrolment.poll(thief), { code: 'PERMISSION_DENIED' });
});

test('a poll waits as long as it asked for, and a second poll ends the first', async () => {
  const controller = await testController();
  const { enrolment, clock } = controller;
  const { own } = await openByHand(controller);
  enrolment.reveal(own);
  const first = enrolment.poll({ ...own, wait_ms: 5000 });
  const second = enrolment.poll({ ...own, wait_ms: 5000 });
  assert.deepEqual(await first, { state: 'waiting' });
  clock.advance(5000);
  assert.deepEqual(await second, { state: 'waiting' });
  const third = enrolment.poll({ ...own, wait_ms: 5000 });
  await enrolment.deny(own.request_id, audit);
  assert.deepEqual(await third, { state: 'denied' });
});

test('a request expires after ten minutes, to the millisecond, and is forgotten later', async () => {
  const controller = await testController();
  const { enrolment, clock } = controller;
  const { own } = await openByHand(controller);
  enrolment.reveal(own);
  const waiting = enrolment.poll({ ...own, wait_ms: 10 * 60 * 1000 });
  clock.advance(10 * 60 * 1000 - 1);
  assert.equal(onlyRequest(controller).state, 'revealed');
  clock.advance(1);
  assert.deepEqual(await waiting, { state: 'expired' });
  await assert.rejects(enrolment.approve(own.request_id, audit), { code: 'CONFLICT' });
  clock.advance(10 * 60 * 1000);
  await assert.rejects(enrolment.poll({ ...own, wait_ms: 0 }), { code: 'NOT_FOUND' });
});

test('a machine that asks no more is not shown and cannot be let in, until it asks again', async () => {
  const controller = await testController();
  const { enrolment, clock } = controller;
  const { own } = await openByHand(controller);
  enrolment.reveal(own);
  const waiting = enrolment.poll({ ...own, wait_ms: 25_000 });
  clock.advance(25_000);
  await waiting;
  clock.advance(joinSilenceMs - 1);
  onlyRequest(controller);
  clock.advance(1);
  assert.deepEqual(enrolment.listRequests(), []);
  await assert.rejects(enrolment.approve(own.request_id, audit), { code: 'CONFLICT' });
  const asking = enrolment.poll({ ...own, wait_ms: 25_000 });
  await enrolment.approve(onlyRequest(controller).id, audit);
  assert.equal((await asking).state, 'approved');
});

test('who has many addresses keeps no other machine from asking', async () => {
  const controller = await testController();
  const places = limits.joinRequestsMax;
  for (let i = 0; i < places; i++) await openByHand(controller, `2001:db8:1:${i}::1`);
  await assert.rejects(openByHand(controller, '2001:db8:1:ffff::1'), {
    code: 'RESOURCE_EXHAUSTED',
    details: /from this network/,
  });
  const { own } = await openByHand(controller, '192.0.2.1');
  await openByHand(controller, '2001:db8:2::1');
  controller.enrolment.reveal(own);
  assert.equal(controller.enrolment.listRequests().length, places);
  await controller.enrolment.approve(own.request_id, audit);
  // What had to make room was a guess all the same.
  await assert.rejects(openByHand(controller, '2001:db8:1:fffe::1'), {
    code: 'RESOURCE_EXHAUSTED',
  });
});

test('one address, or one home with IPv6, asks only so often until its requests expire', async () => {
  const controller = await testController();
  for (let i = 0; i < limits.joinRequestsPerAddressMax; i++)
    await openByHand(controller, `2001:db8:1:1::${i}`);
  await assert.rejects(openByHand(controller, '2001:db8:1:1::a'), { code: 'RESOURCE_EXHAUSTED' });
  controller.clock.advance(10 * 60 * 1000);
  for (let i = 0; i < limits.joinRequestsPerAddressMax; i++) await openByHand(controller, 'one');
  await assert.rejects(openByHand(controller, 'one'), { code: 'RESOURCE_EXHAUSTED' });
  await openByHand(controller, 'other');
});

test('asking anew does not free the place, or the digits could be searched for', async () => {
  const controller = await testController();
  const application = await applicationOf(testApplicant('pi'), controller);
  const open = () => controller.enrolment.openRequest(application, 'one');
  for (let i = 0; i < limits.joinRequestsPerAddressMax; i++) await open();
  await assert.rejects(open, { code: 'RESOURCE_EXHAUSTED' });
});

test('a controller that stops answers its long polls', async () => {
  const controller = await testController();
  const { own } = await openByHand(controller);
  const waiting = controller.enrolment.poll({ ...own, wait_ms: 60_000 });
  await controller.enrolment.stop();
  assert.deepEqual(await waiting, { state: 'waiting' });
  await controller.enrolment.stop();
});

test('a joining machine survives a network that fails for a while', async () => {
  const controller = await testController();
  const door = testServer(controller);
  const failed = Promise.withResolvers<void>();
  let failures = 0;
  const flaky: JoinClient = {
    ...door,
    send: (step, body, caPem) => {
      if (step !== 'poll' || failures++ > 0) return door.send(step, body, caPem);
      queueMicrotask(failed.resolve);
      return Promise.reject(new MusterError('UNAVAILABLE', 'the network is gone'));
    },
  };
  const joining = await startJoining(testApplicant('phone'), flaky, controller);
  await failed.promise;
  await controller.enrolment.approve(onlyRequest(controller).id, audit);
  // The pause after the failure begins a few microtasks later.
  await new Promise(setImmediate);
  controller.clock.advance(1000);
  assert.equal((await joining.answer).node.name, 'phone');
});

test('a machine that nobody approves gives up, and says so', async () => {
  const controller = await testController();
  const joining = await startJoining(testApplicant('pi'), testServer(controller), controller);
  controller.clock.advance(10 * 60 * 1000);
  await assert.rejects(joining.answer, { code: 'TIMEOUT' });
});

test('a machine that answers nonsense is no controller', async () => {
  const controller = await testController();
  const door = testServer(controller);
  const { clock } = controller;
  const offer = await openByHand(controller).then((opened) => opened.offer);
  for (const answer of [
    undefined,
    null,
    'x',
    {},
    { ...offer, ca_pem: 'x' },
    { ...offer, nonce: 1 },
  ]) {
    const nonsense: JoinClient = { ...door, send: () => Promise.resolve(answer) };
    const join = joinByApproval(testApplicant('pi'), nonsense, {
      clock,
      random,
      onDigits: () => {},
    });
    await assert.rejects(join, { code: 'UNAVAILABLE' });
  }
});
