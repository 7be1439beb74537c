/** End-to-end tests of power cuts and of a restore from a backup, while work is running. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import type { OrphanView } from '../../../src/core/tasks/api/orphans.ts';
import { checkRecovery } from '../../support/recovery-times.ts';
import { until } from '../../support/until.ts';
import { addFollowers, describeForControllers } from '../support/controllers.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describeForControllers('outages', (controllerCount) => {
  let bed: TestBed;
  let controller: MusterNode;
  let first: MusterNode;
  let second: MusterNode;
  let followers: readonly MusterNode[];

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, first, second] = await bed.cluster(['controller', 'first', 'second']);
    followers = await addFollowers(bed, controller, controllerCount);
  });

  const show = async () => (await controller.client()).request('GET /services/:id', { id: 'web' });
  const nodesOfReplicas = async () =>
    ((await show()).tasks ?? []).map(({ node }) => node).toSorted();

  test('a replica is replaced after a power cut, and moves back when the machine returns', async (t) => {
    await controller.expect('deploy', 'web', '--replicas', '3', '--', 'sleep', '10000');
    assert.deepEqual(await nodesOfReplicas(), ['controller', 'first', 'second']);
    // Cut the network first, so that the controller receives no FIN or RST.
    await bed.lan.cut(second.machine);
    const cutMs = performance.now();
    await second.powerOff();
    await until('a substitute is running', async () => {
      const { tasks = [] } = await show();
      return (
        tasks.filter(({ node, state }) => node !== 'second' && state === 'running').length === 3
      );
    });
    checkRecovery(t, 'replica substitution', performance.now() - cutMs);
    await bed.powerOn(second);
    await bed.lan.heal(second.machine);
    await second.up();
    await until('each node has one replica', async () => {
      return (
        (await nodesOfReplicas()).join() === 'controller,first,second' && (await show()).ready === 3
      );
    });
  });

  test('work that is newer than a restored backup keeps running until an admin stops it', async () => {
    const backup = join(bed.directory, 'backup');
    const marker = join(await bed.sharedDirectory('markers'), 'late');
    await controller.expect('admin', 'backup', backup);
    const script = `trap ': >"$0.term"; exit' TERM; : >"$0"; while sleep 0.1; do :; done`;
    const flags = ['--name', 'late', '--on', first.name, '--isolation', 'limits', '--cpus', '0.1'];
    const id = await controller.submit(flags, 'sh', '-c', script, marker);
    await until('the task is running', () => existsSync(marker));
    for (const node of [...followers, controller]) await node.stop();
    await rename(controller.home, `${controller.home}.lost`);
    await controller.expect('admin', 'restore', backup);
    await controller.up();
    const orphans = () => controller.json<OrphanView[]>('tasks', 'orphans');
    await until('the orphan is listed', async () => (await orphans())[0]?.title === 'late');
    assert.match(await controller.expect('status'), /ORPHANS +1 running/);
    assert.ok(!existsSync(`${marker}.term`));
    await controller.expect('tasks', 'stop-orphans', id);
    await until('the orphan has ended', async () => (await orphans()).length === 0);
    assert.ok(existsSync(`${marker}.term`));
  });
});
