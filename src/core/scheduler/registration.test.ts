/** Tests what the scheduler keeps of a node's registration. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { registration, TestCluster } from './testing/cluster.ts';

test('a node can advertise only IP addresses', () => {
  const cluster = new TestCluster();
  cluster.handle({ type: 'enrolled', node: { id: 'a', name: 'a', draining: false } });
  const addresses = ['x\nprogram p', '$(id)', 'example.org', '', 'fd00::1%\nx', '10.0.0.1'];
  const data = { ...registration(), addresses };
  cluster.handle({ type: 'register', nodeId: 'a', session: 1, data });
  assert.deepEqual(cluster.dispatcher.view.node('a')?.registration?.addresses, [
    'fd00::1',
    '10.0.0.1',
  ]);
});
