/**
 * Endurance test: runs a mixed workload for a long time and checks the daemons for resource leaks.
 */

import { describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { assertNoLeaks } from './leaks.ts';

const minutes = Number(process.env['SOAK_MINUTES'] ?? 30);

describe(`${minutes} minutes of mixed workload`, () => {
  let bed: TestBed;
  useTestBed(async (testBed) => {
    bed = testBed;
  });

  test('do not leak memory, file descriptors or threads on a controller or a worker', async (t) => {
    const [controller, worker, guest] = await bed.cluster(['controller', 'worker', 'guest']);
    await assertNoLeaks(t, { nodes: [controller, worker], minutes }, [
      () => controller.expect('run', '--on', 'worker', '--', 'sh', '-c', 'seq 2000'),
      () => worker.expect('tasks', 'list', '--limit', '50'),
      async () => {
        const id = await controller.submit(['--on', 'worker'], 'sh', '-c', 'sleep 5; seq 100');
        const followed = worker.expect('logs', '--follow', id);
        const terminal = controller.startAtTerminal(['attach', id, '--', 'true']);
        await Promise.all([followed, terminal.ended]);
      },
      // A node that crashes, restarts, leaves the cluster and joins again as a new node.
      async () => {
        await guest.kill();
        await guest.up();
        await guest.expect('leave', '--force', '--yes');
        const { code } = await (await controller.client()).request('POST /join/codes');
        await guest.up({ join: code });
        await delay(5000);
      },
    ]);
  });
});
