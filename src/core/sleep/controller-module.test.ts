/** Tests the controller's handling of requests to sleep. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ManualClock } from '../../cluster/membership/enrolment/testing.ts';
import type { ControllerContext } from '../../platform/controller.ts';
import { TestCluster } from '../scheduler/testing/cluster.ts';
import { sleepModule } from './controller-module.ts';

test('a node that floods requests to sleep causes one decision per second', async () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const clock = new ManualClock();
  const { view } = cluster.dispatcher;
  let decisions = 0;
  const deps = {
    dispatcher: view,
    nodeDirectory: { live: (id: string) => view.node(id), allLive: () => view.nodes() },
    enrolment: { node: () => undefined },
    runsProvider() {
      decisions += 1;
      return true;
    },
  };
  // A refusal uses only the fields that these objects have.
  const { linkHandlers } = sleepModule(
    { clock } as unknown as ControllerContext,
    deps as unknown as Parameters<typeof sleepModule>[1],
  );
  for (let count = 0; count < 20; count++) {
    const response = await linkHandlers?.sleep_request?.({ interfaces: [] }, 'a');
    assert.match(response?.refusal ?? '', /provider/);
    clock.advance(100);
  }
  assert.equal(decisions, 2);
});
