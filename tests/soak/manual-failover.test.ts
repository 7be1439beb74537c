/** Checks that a manual promotion never leaves two writers, and that outages kill no replicated service. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { VolumeView } from '../../src/apps/volumes/api.ts';
import { defaultTiming } from '../../src/domain/tasks/timing.ts';
import type { MusterNode } from '../e2e/support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../e2e/support/test-bed.ts';
import { until } from '../support/until.ts';

const writer =
  'echo start >>/v/log; trap "" TERM; while sleep 0.2; do echo $MUSTER_NODE >>/v/log; done';
const logOf = ({ home }: MusterNode, volume = 'data') =>
  readFile(join(home, 'attempts/volumes', volume, 'files/log'), 'utf8');
const outlastLease = () => delay(defaultTiming.leaseMs + 5000);

async function isWriting(node: MusterNode): Promise<boolean> {
  const before = await logOf(node);
  await delay(2000);
  return before !== (await logOf(node));
}

describe('a service whose copy is on the only controller', () => {
  let bed: TestBed;
  let main: MusterNode;
  let source: MusterNode;
  let third: MusterNode;
  useTestBed(async (testBed) => {
    bed = testBed;
    [main, source, third] = await bed.cluster(['main', 'source', 'third']);
    await main.expect('run', '--on=source', '--volume=data:/v', '--', 'true');
    await main.expect('deploy', 'db', '--volume=data:/v', '--', 'sh', '-c', writer);
    await main.expect('volumes', 'replicate', 'data', '--to=main');
  });
  const promote = () => main.muster(['volumes', 'promote', 'data', '--yes']);

  test('it keeps running while the controller has no power', async () => {
    await bed.cutPower(main);
    await outlastLease();
    assert.ok(await isWriting(source));
    await bed.powerOn(main);
    await main.up();
    await untilOnline(main, 3);
  });

  test('a promotion is refused while the source and its witness are cut off together', async () => {
    await delay(5000);
    await bed.lan.separate([main.machine]);
    await untilOnline(main, 1);
    const { stderr } = await promote();
    await bed.lan.healSeparation([main.machine]);
    await untilOnline(main, 3);
    assert.match(stderr, /may still be running on source.*third can renew/);
  });

  test('it pauses while its daemon is stopped, and then continues', async () => {
    const { stdout, stderr } = await source.muster(['down']);
    assert.match(stdout + stderr, /1 replicated task is paused unless the node is back/);
    assert.ok(await isWriting(source));
    await outlastLease();
    const wasWriting = await isWriting(source);
    await source.up();
    await untilOnline(main, 3);
    await until('the service continues', () => isWriting(source));
    assert.ok(!wasWriting);
  });

  test('without a third node, it keeps running while the controller is shut down', async () => {
    await third.stop();
    await untilOnline(main, 2);
    const { stderr } = await main.muster(['volumes', 'replicate', 'data']);
    assert.match(stderr, /no third node is online/);
    await main.stop();
    await outlastLease();
    const wasWriting = await isWriting(source);
    await main.up();
    await untilOnline(main, 2);
    assert.ok(wasWriting);
  });

  test('it pauses while it is isolated, and then continues without a restart', async () => {
    await delay(5000);
    await bed.lan.cut(source.machine);
    await until('the service is paused', async () => !(await isWriting(source)));
    const { stdout } = await source.muster(['status']);
    await bed.lan.heal(source.machine);
    assert.match(stdout, /^db .* paused/m);
    await until('the service continues', () => isWriting(source));
    assert.equal((await logOf(source)).match(/start/g)?.length, 1);
    await untilOnline(main, 2);
  });

  test('it does not pause if the network fails just after replication was turned off', async () => {
    await main.expect('volumes', 'replicate', 'data', '--off');
    await bed.lan.cut(source.machine);
    await outlastLease();
    const wasWriting = await isWriting(source);
    await bed.lan.heal(source.machine);
    await untilOnline(main, 2);
    await main.expect('volumes', 'replicate', 'data', '--to=main');
    assert.ok(wasWriting);
  });

  test('after a promotion, the isolated source never writes again, although its daemon hangs', async () => {
    await bed.lan.separate([source.machine]);
    await source.pause();
    await untilOnline(main, 1);
    const { exitCode, stderr } = await promote();
    const last = await logOf(source);
    assert.equal(exitCode, 0, stderr);
    assert.ok(await isWriting(main));
    await source.resume();
    await delay(3000);
    await source.stop();
    await source.up();
    await delay(3000);
    await bed.lan.healSeparation([source.machine]);
    const { name } =
      (await main.json<VolumeView[]>('volumes', 'list')).find((it) => it.set_aside_from) ?? {};
    assert.equal(
      await until('the files are set aside', () => logOf(source, name ?? 'missing')),
      last,
    );
  });
});
