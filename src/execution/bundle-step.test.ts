/** Tests the launch step for bundles. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock } from '../lib/ports/clock.ts';
import { bundleStep } from './bundle-step.ts';
import { withLaunchSteps } from './launch-steps.ts';
import type { Driver, Launch } from './ports.ts';

test('giving a bundle back rejects only its waiting launches', async () => {
  const clock: Clock = { now: () => 0, wallNow: () => 0, after: () => () => {} };
  const started: string[] = [];
  const inner: Partial<Driver> = { launch: async ({ key }) => void started.push(key.taskId) };
  // The step uses no other method of the driver, and no other field of a launch.
  const driver = withLaunchSteps(inner as Driver, [bundleStep(clock)]);
  const launch = (taskId: string) =>
    driver.launch({ key: { taskId, attempt: 1 }, bundle: 'a.1' } as Launch);
  void launch('a');
  const rejected = assert.rejects(launch('b'), { reason: { code: 'given_back' } });
  for (const taskId of 'ab') await driver.giveBack?.({ taskId, attempt: 1 });
  await rejected;
  assert.deepEqual(started, ['a']);
});
