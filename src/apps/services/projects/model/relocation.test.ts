/** Tests of when a project moves to another node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TestCluster } from '../../../../core/scheduler/testing/cluster.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import { serviceRecord } from '../../testing.ts';
import { planRelocation } from './relocation.ts';

/** Plans a project whose node is `a`. The node `c` has more memory than `b`. */
function planAfter(
  change: (cluster: TestCluster) => void,
  spec: Partial<TaskSpec> = {},
  mayReconnect = false,
) {
  const cluster = new TestCluster();
  for (const [index, id] of ['a', 'b', 'c'].entries())
    cluster.join(id, { features: ['volumes'], memoryBytes: (index + 1) * 2 ** 33 });
  change(cluster);
  const member = {
    key: 'web',
    dependsOn: [],
    isColocated: true,
    isStopFirst: false,
    isOneOff: false,
  };
  const service = serviceRecord({ member, spec: { command: ['web'], ...spec } });
  return planRelocation('a', [service], cluster.dispatcher.view, mayReconnect);
}

test('a project leaves a drained node for the one with the most free memory, unless it has data', () => {
  const drain = (cluster: TestCluster) => cluster.drain('a', true);
  assert.deepEqual(
    planAfter(() => {}),
    { type: 'stay' },
  );
  assert.deepEqual(planAfter(drain), { type: 'move', nodeId: 'c' });
  assert.deepEqual(planAfter(drain, { volumes: { data: '/data' } }), { type: 'stay' });
});

test('a new controller waits for the node of a project before it moves the project', () => {
  const disconnect = (cluster: TestCluster) => cluster.disconnect('a');
  assert.deepEqual(planAfter(disconnect, {}, true), { type: 'wait' });
  assert.deepEqual(planAfter(disconnect), { type: 'move', nodeId: 'c' });
});
