/** Checks the documented recovery times after a worker loses power. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { addFollowers, describeForControllers } from '../e2e/support/controllers.ts';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { checkRecovery } from '../support/recovery-times.ts';
import { until } from '../support/until.ts';

describeForControllers('the loss of a worker', (controllerCount) => {
  let bed: TestBed;
  useTestBed(async (testBed) => {
    bed = testBed;
  });

  test('its replica, task and region recover within the documented times', async (t) => {
    const [controller, spare, lost] = await bed.cluster(['controller', 'spare', 'lost']);
    await addFollowers(bed, controller, controllerCount);
    for (const { name } of [controller, spare]) await controller.expect('nodes', 'drain', name);
    await controller.expect('deploy', 'web', '--', 'sleep', '10000');
    const id = await controller.submit(['--cpus', '0.1'], 'sleep', '10000');
    await controller.untilTask(id, 'is running', ({ state }) => state === 'running');
    for (const { name } of [controller, spare]) await controller.expect('nodes', 'undrain', name);
    const handle = (
      await controller.expect('mem', 'alloc', '1m', '--replicas=2', '--node=lost')
    ).trim();
    assert.equal(
      (await controller.muster(['mem', 'write', handle], { stdin: 'kept' })).exitCode,
      0,
    );

    const client = await controller.client();
    const hasMoved = ({ node, state }: { node: string | null; state: string }) =>
      node !== lost.name && state === 'running';
    const cutMs = performance.now();
    await bed.cutPower(lost);
    const measure = async (description: string, check: () => Promise<boolean>) => {
      await until(description, check);
      return performance.now() - cutMs;
    };
    const [replicaMs, taskMs, regionMs] = await Promise.all([
      measure('a substitute is running', async () => {
        const { tasks = [] } = await client.request('GET /services/:id', { id: 'web' });
        return tasks.some(hasMoved);
      }),
      measure('the task has moved', async () => hasMoved(await controller.task(id))),
      measure(
        'the region is read',
        async () => (await controller.expect('mem', 'read', handle, '--length=4')) === 'kept',
      ),
    ]);
    checkRecovery(t, 'replica substitution', replicaMs);
    checkRecovery(t, 'task rescheduling', taskMs);
    checkRecovery(t, 'region failover', regionMs);
  });
});
