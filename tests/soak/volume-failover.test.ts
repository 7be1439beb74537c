/** Cuts the power under busy databases at each step of a round of replication, with automatic failover. */
import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { after, describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { untilLeader, untilRedundant } from '../e2e/support/controllers.ts';
import { serveImage } from '../e2e/support/image-registry.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { deployShop, untilShop } from '../e2e/support/replicated-shop.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { applicationImage } from '../support/application-image.ts';
import { checkRecovery } from '../support/recovery-times.ts';
import { until } from '../support/until.ts';

/** The command line on the source that shows each step. The flush begins when the last one has ended. */
const steps = {
  'the first pass': '\0sh\0live\0',
  'the pause': '\0sh\0frozen\0',
  'the changed blocks': '\0--ignore-missing-args\0',
  'the other changes': '\0--recursive\0--sparse\0--delete\0',
  'the flush': '\0--recursive\0--sparse\0--delete\0',
};
const victims = [
  'the source',
  'the source and leader',
  'the destination and then the source',
  'both nodes',
] as const;

const eventOf = (victim: string) =>
  victim.endsWith('leader') ? 'volume failover with the leader' : 'volume failover';
const virtualIp = '10.77.0.250';
/** The machines would share the state of the host's Podman. In engine-failover.test.ts, each has its own. */
const env = { MUSTER_GATEWAY_VIRTUAL_IP: virtualIp, MUSTER_WORKER_ISOLATION_MAX: 'sandbox' };

describe('automatic failover', () => {
  let bed: TestBed;
  let source: MusterNode;
  let standby: MusterNode;
  let third: MusterNode;
  let archive: string;
  const cleaners: (() => Promise<void>)[] = [];
  after(() => Promise.all(cleaners.map((clean) => clean())));

  useTestBed(async (testBed) => {
    bed = testBed;
    [source, standby, third] = await bed.cluster(['one', 'two', 'three'], { hasDisk: true, env });
    archive = await applicationImage(
      { after: (clean) => cleaners.push(clean) },
      { hostPrograms: ['/usr/bin/sqlite3'] },
    );
    for (const { machine } of bed.nodes) await serveImage(machine, archive);
    await deployShop(source);
    await source.expect('controllers', 'add', 'two', 'three');
    await untilRedundant(third);
    await source.expect('volumes', 'replicate', 'shop_data', '--to=two', '--failover=auto');
    assert.match(await third.expect('status'), /shop +yes: it starts on two/);
  });

  async function restart(node: MusterNode) {
    await bed.powerOn(node);
    await serveImage(node.machine, archive);
    await node.up({ env });
  }

  /** Completes a copy, and returns the number of rows that it must have. */
  async function prepare(leader: MusterNode) {
    await untilRedundant(third);
    if ((await untilLeader(third, bed.nodes)) !== leader)
      await third.expect('controllers', 'transfer', leader.name);
    await untilRedundant(third);
    for (const { name, set_aside_from: from } of await (await third.client()).request(
      'GET /volumes',
    ))
      if (from)
        await until(`${name} is removed`, () => third.expect('volumes', 'remove', name, '--yes'));
    const { acknowledged } = await untilShop(source);
    await until('a copy is complete', () => third.expect('volumes', 'replicate', 'shop'));
    return acknowledged;
  }

  for (const victim of ['source', 'source and leader']) {
    test(`a disconnected ${victim} stops writing before the other node starts`, async (t) => {
      const acknowledged = await prepare(victim === 'source' ? third : source);
      const old = watch(source, 'max_wal_size');
      const next = watch(standby, 'max_wal_size');
      assert.ok(old());
      const cutMs = performance.now();
      await bed.lan.separate([source.machine]);
      await until('the standby starts', async () => next());
      assert.ok(!old(), 'there are two writers');
      assert.ok((await untilShop(standby, virtualIp)).found >= acknowledged);
      const elapsedMs = performance.now() - cutMs;
      await bed.lan.healSeparation([source.machine]);
      [source, standby] = [standby, source];
      checkRecovery(t, eventOf(victim), elapsedMs);
    });
  }

  for (const [step, text] of Object.entries(steps)) {
    for (const victim of victims) {
      test(`a power cut of ${victim} during ${step} keeps the last copy`, async (t) => {
        const acknowledged = await prepare(victim === 'the source and leader' ? source : third);
        const isInStep = watch(source, text);
        const isReceiving = watch(standby, '\0receive\0rest\0');
        await until(`${step} has begun`, async () => {
          await (await third.client()).request('POST /applications/:id/replication', {
            id: 'shop',
          });
          for (let polls = 0; polls < 1000; polls++, await delay(2)) if (isInStep()) return true;
          return false;
        });
        if (step === 'the flush') while (isReceiving()) await delay(1);
        const cutMs = performance.now();
        if (victim === 'both nodes')
          await Promise.all([source, standby].map((node) => bed.cutPower(node)));
        else if (victim === 'the destination and then the source') {
          await bed.cutPower(standby);
          const before = await untilShop(source);
          await until(
            'the source still writes',
            async () => (await untilShop(source)).acknowledged > before.acknowledged,
          );
          await bed.cutPower(source);
        } else await bed.cutPower(source);
        if (!victim.startsWith('the source')) {
          await restart(standby);
          // A leader that has just booted waits ten minutes for the source.
          if ((await untilLeader(third, bed.nodes)) === standby)
            await until('the copy is promoted', () =>
              third.expect('volumes', 'promote', 'shop', '--yes'),
            );
        }
        const { found } = await untilShop(standby, virtualIp);
        const elapsedMs = performance.now() - cutMs;
        await restart(source);
        [source, standby] = [standby, source];
        assert.ok(found >= acknowledged, `${found} of ${acknowledged} rows`);
        if (victim.startsWith('the source')) checkRecovery(t, eventOf(victim), elapsedMs);
        else t.diagnostic(`recovery took ${(elapsedMs / 1000).toFixed(1)} s`);
      });
    }
  }
});

/** Returns a function that checks whether a command line on the machine contains the text. */
function watch({ machine }: MusterNode, text: string): () => boolean {
  const proc = `/proc/${machine.firstPid}/root/proc`;
  return () =>
    readdirSync(proc).some((pid) => {
      try {
        return Number(pid) > 0 && readFileSync(`${proc}/${pid}/cmdline`, 'latin1').includes(text);
      } catch {
        return false;
      }
    });
}
