/** Tests what a node does with the controller's permission to sleep. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { SleepModuleAdapters } from './node-module.ts';
import { sleepModule } from './node-module.ts';

const log = { debug() {}, info() {}, warn() {}, error() {} };

/** Returns the steps that an idle node takes after a grant. */
async function stepsAfterGrant(isLinkReplaced: boolean): Promise<readonly string[]> {
  const clock = new ManualClock();
  const steps: string[] = [];
  const link = {
    generation: 1,
    async request() {
      if (isLinkReplaced) link.generation += 1;
      return { refusal: null };
    },
    stop: () => steps.push('disconnect'),
    start: () => steps.push('register'),
  };
  async function suspend(): Promise<void> {
    steps.push('suspend');
    clock.advance(3_600_000);
  }
  const adapters = {
    presence: { idleMs: async () => undefined },
    sleep: { suspend, wakeInterfaces: () => [] },
  };
  const deps = {
    link,
    lending: { state: { rules: { sleep_after_ms: 10_000 } } },
    worker: { activeCount: 0, lastActivityAt: null },
    servesData: () => false,
  };
  // The module uses only the fields that these objects have.
  const sleep = sleepModule(
    { clock, log } as unknown as NodeContext,
    adapters as unknown as SleepModuleAdapters,
    deps as unknown as Parameters<typeof sleepModule>[2],
  );
  clock.advance(10_000);
  sleep.onHeartbeat?.();
  await nextTick();
  return steps;
}

test('a node suspends after a grant, and registers when it resumes', async () => {
  assert.deepEqual(await stepsAfterGrant(false), ['disconnect', 'suspend', 'register']);
});

test('a node that has registered on a newer link does not use the grant', async () => {
  assert.deepEqual(await stepsAfterGrant(true), ['disconnect', 'register']);
});
