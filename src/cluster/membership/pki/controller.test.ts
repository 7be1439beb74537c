/** Tests CA rotation on the controller, including crashes between its steps. */

import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import { caHandoverMs } from '../../../domain/cluster/ca-rotation.ts';
import { decodeJoinCode } from '../../../domain/cluster/join-code-text.ts';
import type { ClusterEvent } from '../../events/model/event-log.ts';
import { readCluster } from '../enrolment/controller/create-cluster.ts';
import { Enrolment } from '../enrolment/controller/enrolment.ts';
import { joinByCode } from '../enrolment/node.ts';
import {
  audit,
  random,
  type TestController,
  testApplicant,
  testController,
  testServer,
} from '../enrolment/testing.ts';
import { certificatesOf } from '../identity/node/membership.ts';
import { MemoryAuthorityKeys, testClusterCa } from './testing/ca.ts';

const dayMs = 86_400_000;
const planned = { isCompromised: false, overlapMs: dayMs };
const stolen = { isCompromised: true };
const addresses = ['10.0.0.1:7443'];

/** A controller that can be killed after a given number of CA rotation steps. */
class CrashingController {
  readonly made: TestController;
  readonly keys: MemoryAuthorityKeys;
  readonly events: ClusterEvent[] = [];
  /** Number of times that nodes were notified. */
  notified = 0;
  gossipKeyChanges = 0;
  isAnyoneBehind = false;
  /** Number of steps until the simulated crash. */
  stepsLeft = Number.POSITIVE_INFINITY;

  constructor(made: TestController) {
    this.made = made;
    this.keys = new MemoryAuthorityKeys(made.clock, made.authority);
  }

  #step(): void {
    this.stepsLeft -= 1;
    if (this.stepsLeft < 0) throw new Error('killed');
  }

  /** Waits until the notification count differs from the given one. */
  async untilNotified(notified: number): Promise<void> {
    while (this.notified === notified) await new Promise((resolve) => setImmediate(resolve));
  }

  /** Starts a controller from the current store and keys. */
  async start() {
    const { store, clock, membership } = this.made;
    const cluster = (await readCluster(store)) ?? assert.fail();
    const signing =
      this.keys.authorities.get(cluster.caFingerprint) ?? assert.fail('its key is lost');
    const ca = testClusterCa({
      store,
      clock,
      cluster,
      signing,
      keys: {
        create: async () => {
          this.#step();
          return await this.keys.create();
        },
        destroyAllExcept: async (fingerprint) => {
          this.#step();
          await this.keys.destroyAllExcept(fingerprint);
        },
      },
      replaceAuthority: (replace) =>
        enrolment.replaceAuthority(async (alongside) => {
          await replace(alongside);
          this.#step();
        }),
      hasUnmigratedNodes: () => this.isAnyoneBehind,
      follow: async () => this.#step(),
      notifyNodes: () => {
        this.notified += 1;
      },
      changeGossipKey: () => {
        this.gossipKeyChanges += 1;
      },
      emitEvents: (events) => this.events.push(...events),
    });
    const facts = () => ({ ...membership, ...ca.facts });
    const enrolment = new Enrolment({ store, clock, random, authority: ca, cluster, facts });
    await enrolment.start();
    await ca.start();
    return { ca, enrolment, authority: ca };
  }
}

async function machine(): Promise<CrashingController> {
  return new CrashingController(await testController());
}

type Running = Awaited<ReturnType<CrashingController['start']>>;

async function join(controller: Running, name: string) {
  const { code } = await controller.enrolment.createJoinCode({ addresses }, audit);
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  return await joinByCode(testApplicant(name), decoded.value, testServer(controller));
}

/** Returns true if the certificates in `pem` form a chain to this CA. */
function leadsTo(pem: string, caPem: string): boolean {
  const { own, links } = certificatesOf(pem);
  const chain = [...own, ...links, caPem].map((block) => new X509Certificate(block));
  return chain.every((one, at) => one.verify((chain[at + 1] ?? one).publicKey));
}

test('after a planned rotation the new CA signs, and its certificates also chain to the old CA', async () => {
  const { ca, enrolment } = await (await machine()).start();
  const oldPem = ca.certificatePem;
  await ca.replace(planned, audit);
  assert.notEqual(ca.certificatePem, oldPem);
  const joined = await join({ ca, enrolment, authority: ca }, 'nas');
  assert.equal(joined.ca_pem, ca.certificatePem);
  assert.ok(
    new X509Certificate(joined.certificate_pem).verify(
      new X509Certificate(joined.ca_pem).publicKey,
    ),
  );
  assert.ok(leadsTo(joined.certificate_pem, oldPem));
  assert.deepEqual(
    joined.former_cas?.map(({ ca_pem, is_trusted }) => [ca_pem, is_trusted]),
    [[oldPem, true]],
  );
});

test('a rotation revokes the join codes of the old CA', async () => {
  const { ca, enrolment } = await (await machine()).start();
  await enrolment.createJoinCode({ addresses }, audit);
  await ca.replace(planned, audit);
  assert.deepEqual(await enrolment.listJoinCodes(), []);
});

test('a second rotation is rejected while one is in progress, unless the key is compromised', async () => {
  const { ca } = await (await machine()).start();
  const both = await Promise.allSettled([ca.replace(planned, audit), ca.replace(planned, audit)]);
  assert.deepEqual(
    both.map(({ status }) => status),
    ['fulfilled', 'rejected'],
  );
  await assert.rejects(ca.replace(planned, audit), { code: 'CONFLICT', details: /overlap ends/ });
  await ca.replace(stolen, audit);
  assert.equal(ca.state.caPhase, 'handover');
  await assert.rejects(ca.replace(stolen, audit), { code: 'CONFLICT' });
  for (const overlapMs of [91 * dayMs, dayMs / 25]) {
    const options = { ...planned, overlapMs };
    await assert.rejects(ca.replace(options, audit), { code: 'INVALID_ARGUMENT' });
  }
});

test('the overlap ends automatically and nodes are notified', async () => {
  const home = await machine();
  const { ca } = await home.start();
  await ca.replace(planned, audit);
  const notified = home.notified;
  home.made.clock.advance(dayMs);
  await home.untilNotified(notified);
  assert.deepEqual(
    home.events.map(({ what }) => what),
    ['ca_replaced', 'ca_settled'],
  );
  assert.equal(ca.state.caPhase, 'settled');
  assert.ok(ca.facts.former_cas.every(({ is_trusted, link_pem }) => !is_trusted && link_pem));
});

test('a temporarily wrong clock neither ends an overlap early nor extends a handover', async () => {
  const home = await machine();
  const { clock } = home.made;
  const { ca } = await home.start();
  await ca.replace(planned, audit);
  const phaseAfter = async (ms: number) => {
    clock.advance(ms);
    await new Promise((resolve) => setImmediate(resolve));
    return ca.state.caPhase;
  };
  clock.wallOffsetMs = 365 * dayMs;
  for (let minute = 0; minute < 50; minute++) assert.equal(await phaseAfter(60_000), 'overlap');
  clock.wallOffsetMs = 0;
  for (let hour = 0; hour < 22; hour++) assert.equal(await phaseAfter(dayMs / 24), 'overlap');
  // This time the jump is a real correction, and the clock stays there.
  clock.wallOffsetMs = 365 * dayMs;
  assert.equal(await phaseAfter(60_000), 'overlap');
  const notified = home.notified;
  clock.advance(2 * (dayMs / 24));
  await home.untilNotified(notified);
  assert.equal(ca.state.caPhase, 'settled');

  home.isAnyoneBehind = true;
  await ca.replace(stolen, audit);
  clock.wallOffsetMs = 0;
  const countAtCompromise = home.notified;
  clock.advance(caHandoverMs);
  await home.untilNotified(countAtCompromise);
  assert.equal(ca.state.caPhase, 'settled');
});

test('a compromised CA is trusted until the connected nodes have migrated, and then dropped', async () => {
  const home = await machine();
  const { ca } = await home.start();
  home.isAnyoneBehind = true;
  await ca.replace(stolen, audit);
  home.made.clock.advance(1000);
  assert.equal(ca.state.caPhase, 'handover');
  assert.deepEqual(
    ca.facts.former_cas.map(({ link_pem }) => link_pem),
    [null],
  );
  const notified = home.notified;
  home.isAnyoneBehind = false;
  home.made.clock.advance(1000);
  await home.untilNotified(notified);
  assert.deepEqual([ca.state.caPhase, ca.facts.former_cas], ['settled', []]);
  while (home.gossipKeyChanges === 0) await new Promise((resolve) => setImmediate(resolve));
});

for (const options of [planned, stolen]) {
  const kind = options.isCompromised ? 'stolen' : 'planned';
  test(`the controller resumes a rotation (${kind}) after a crash at any step`, async () => {
    for (let steps = 0; steps < 5; steps++) {
      const home = await machine();
      const before = await home.start();
      const oldFingerprint = before.ca.fingerprint;
      home.stepsLeft = steps;
      const isDone = await before.ca.replace(options, audit).then(
        () => true,
        () => false,
      );
      before.ca.stop();
      home.stepsLeft = Number.POSITIVE_INFINITY;
      // The controller was down for longer than the rotation should have lasted.
      home.made.clock.advance(40 * dayMs + caHandoverMs);
      home.isAnyoneBehind = true;
      const { ca, enrolment } = await home.start();
      const isReplaced = ca.fingerprint !== oldFingerprint;
      assert.ok(isReplaced || !isDone);
      assert.equal(isReplaced, steps > 0, `${steps}`);
      assert.deepEqual([...home.keys.authorities.keys()], [ca.fingerprint]);
      assert.equal(ca.state.caPhase !== 'settled', isReplaced);
      await join({ ca, enrolment, authority: ca }, 'nas');
      ca.stop();
    }
  });
}
