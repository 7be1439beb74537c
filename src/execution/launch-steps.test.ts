/** Tests the order of launch steps. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type LaunchStep, withLaunchSteps } from './launch-steps.ts';
import type { Driver, Launch } from './ports.ts';

test('a launch passes through the steps in order, and its failure in reverse order', async () => {
  const undone: string[] = [];
  const appending = (word: string): LaunchStep => ({
    launch: (next, launch) =>
      next({ ...launch, command: [...launch.command, word] }).finally(() => undone.push(word)),
  });
  const failing: Partial<Driver> = {
    launch: ({ command }) => Promise.reject(new Error(command.join(' '))),
  };
  const driver = withLaunchSteps(failing as Driver, [appending('a'), {}, appending('b')]);
  const launch: Partial<Launch> = { command: ['run'] };
  await assert.rejects(driver.launch(launch as Launch), { message: 'run a b' });
  assert.deepEqual(undone, ['b', 'a']);
});
