import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { test } from 'node:test';
import type { ClusterEvent } from '../../observability/events/model/event-log.ts';
import { readCluster } from '../enrolment/controller/create-cluster.ts';
import { Enrolment } from '../enrolment/controller/enrolment.ts';
import { decodeJoinCode } from '../enrolment/model/join-code.ts';
import { joinByCode } from '../enrolment/node.ts';
import {
  audit,
  random,
  type TestController,
  testApplicant,
  testController,
  testServer,
} from '../enrolment/testing/cluster.ts';
import { caHandoverMs } from './model/ca-rotation.ts';
import { MemoryAuthorityKeys, testClusterCa } from './testing/ca.ts';

const dayMs = 86_400_000;
const planned = { isCompromised: false, overlapMs: dayMs };
const stolen = { isCompromised: true };
const addresses = ['10.0.0.1:7443'];

/** A controller that is killed after so many of the steps around a change of the CA. */
class Machine {
  readonly made: TestController;
  readonly keys: MemoryAuthorityKeys;
  readonly events: ClusterEvent[] = [];
  /** How often nodes were told. */
  told = 0;
  gossipKeyChanges = 0;
  isAnyoneBehind = false;
  /** Steps until it is killed. */
  stepsLeft = Number.POSITIVE_INFINITY;

  constructor(made: TestController) {
    this.made = made;
    this.keys = new MemoryAuthorityKeys(made.clock, made.authority);
  }

  #step(): void {
    this.stepsLeft -= 1;
    if (this.stepsLeft < 0) throw new Error('killed');
  }

  /** Nodes were told once more than `told` times. */
  async untilTold(told: number): Promise<void> {
    while (this.told === told) await new Promise((resolve) => setImmediate(resolve));
  }

  /** Starts with what the store and the keys are now. */
  async start() {
    const { store, clock, membership } = this.made;
    const cluster = (await readCluster(store)) ?? assert.fail();
    const signing = this.keys.kept.get(cluster.caFingerprint) ?? assert.fail('its key is lost');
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
        keepOnly: async (fingerprint) => {
          this.#step();
          await this.keys.keepOnly(fingerprint);
        },
      },
      replaceAuthority: (replace) =>
        enrolment.replaceAuthority(async (alongside) => {
          await replace(alongside);
          this.#step();
        }),
      isAnyoneBehind: () => this.isAnyoneBehind,
      follow: async () => this.#step(),
      tell: () => {
        this.told += 1;
      },
      changeGossipKey: () => {
        this.gossipKeyChanges += 1;
      },
      happened: (events) => this.events.push(...events),
    });
    const facts = () => ({ ...membership, ...ca.facts });
    const enrolment = new Enrolment({ store, clock, random, authority: ca, cluster, facts });
    await enrolment.start();
    await ca.start();
    return { ca, enrolment, authority: ca };
  }
}

async function machine(): Promise<Machine> {
  return new Machine(await testController());
}

type Running = Awaited<ReturnType<Machine['start']>>;

async function join(controller: Running, name: string) {
  const { code } = await controller.enrolment.createJoinCode({ addresses }, audit);
  const decoded = decodeJoinCode(code);
  assert.ok(decoded.ok);
  return await joinByCode(testApplicant(name), decoded.value, testServer(controller));
}

/** The certificates in a PEM text, as far as they lead from the first to this CA. */
function leadsTo(pem: string, caPem: string): boolean {
  const blocks = pem.match(/-----BEGIN[^-]+-----[^-]+-----END[^-]+-----/g) ?? [];
  const chain = [...blocks, caPem].map((block) => new X509Certificate(block));
  return chain.every((one, at) => one.verify((chain[at + 1] ?? one).publicKey));
}

test('after a planned change the new CA signs, and its certificates lead to the old one, too', async () => {
  const { ca, enrolment } = await (await machine()).start();
  const oldPem = ca.certificatePem;
  await ca.replace(planned, audit);
  assert.notEqual(ca.certificatePem, oldPem);
  const answer = await join({ ca, enrolment, authority: ca }, 'nas');
  assert.equal(answer.ca_pem, ca.certificatePem);
  assert.ok(
    new X509Certificate(answer.certificate_pem).verify(
      new X509Certificate(answer.ca_pem).publicKey,
    ),
  );
  assert.ok(leadsTo(answer.certificate_pem, oldPem));
  assert.deepEqual(
    answer.former_cas?.map(({ ca_pem, is_trusted }) => [ca_pem, is_trusted]),
    [[oldPem, true]],
  );
});

test('join codes and requests that were made for the old CA end with it', async () => {
  const { ca, enrolment } = await (await machine()).start();
  await enrolment.createJoinCode({ addresses }, audit);
  await ca.replace(planned, audit);
  assert.deepEqual(await enrolment.openJoinCodes(), []);
});

test('a second change is refused while one is under way, unless the key was stolen', async () => {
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
    const wish = { ...planned, overlapMs };
    await assert.rejects(ca.replace(wish, audit), { code: 'INVALID_ARGUMENT' });
  }
});

test('the overlap ends by itself, and everybody is told', async () => {
  const home = await machine();
  const { ca } = await home.start();
  await ca.replace(planned, audit);
  const told = home.told;
  home.made.clock.advance(dayMs);
  await home.untilTold(told);
  assert.deepEqual(
    home.events.map(({ what }) => what),
    ['ca_replaced', 'ca_settled'],
  );
  assert.equal(ca.state.caPhase, 'settled');
  assert.ok(ca.facts.former_cas.every(({ is_trusted, link_pem }) => !is_trusted && link_pem));
});

test('a clock that is wrong for a while ends no overlap, and makes none longer for who has stolen the key', async () => {
  const home = await machine();
  const { clock } = home.made;
  const { ca } = await home.start();
  await ca.replace(planned, audit);
  const look = async (ms: number) => {
    clock.advance(ms);
    await new Promise((resolve) => setImmediate(resolve));
    return ca.state.caPhase;
  };
  clock.offMs = 365 * dayMs;
  for (let minute = 0; minute < 50; minute++) assert.equal(await look(60_000), 'overlap');
  clock.offMs = 0;
  for (let hour = 0; hour < 22; hour++) assert.equal(await look(dayMs / 24), 'overlap');
  // This time it was wrong before.
  clock.offMs = 365 * dayMs;
  assert.equal(await look(60_000), 'overlap');
  const told = home.told;
  clock.advance(2 * (dayMs / 24));
  await home.untilTold(told);
  assert.equal(ca.state.caPhase, 'settled');

  home.isAnyoneBehind = true;
  await ca.replace(stolen, audit);
  clock.offMs = 0;
  const toldOfTheft = home.told;
  clock.advance(caHandoverMs);
  await home.untilTold(toldOfTheft);
  assert.equal(ca.state.caPhase, 'settled');
});

test('a stolen CA is trusted until those that are there have moved on, and then forgotten', async () => {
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
  const told = home.told;
  home.isAnyoneBehind = false;
  home.made.clock.advance(1000);
  await home.untilTold(told);
  assert.deepEqual([ca.state.caPhase, ca.facts.former_cas], ['settled', []]);
  while (home.gossipKeyChanges === 0) await new Promise((resolve) => setImmediate(resolve));
});

for (const wish of [planned, stolen]) {
  const kind = wish.isCompromised ? 'stolen' : 'planned';
  test(`killed after any step of a change (${kind}), the controller goes on where it was`, async () => {
    for (let steps = 0; steps < 5; steps++) {
      const home = await machine();
      const before = await home.start();
      const oldFingerprint = before.ca.fingerprint;
      home.stepsLeft = steps;
      const isDone = await before.ca.replace(wish, audit).then(
        () => true,
        () => false,
      );
      before.ca.stop();
      home.stepsLeft = Number.POSITIVE_INFINITY;
      // It was off for longer than the change was to last.
      home.made.clock.advance(40 * dayMs + caHandoverMs);
      home.isAnyoneBehind = true;
      const { ca, enrolment } = await home.start();
      const isReplaced = ca.fingerprint !== oldFingerprint;
      assert.ok(isReplaced || !isDone);
      assert.equal(isReplaced, steps > 0, `${steps}`);
      assert.deepEqual([...home.keys.kept.keys()], [ca.fingerprint]);
      assert.equal(ca.state.caPhase !== 'settled', isReplaced);
      await join({ ca, enrolment, authority: ca }, 'nas');
      ca.stop();
    }
  });
}
