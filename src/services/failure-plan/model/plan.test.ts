/** Tests of the prediction for a failed node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { demandOf } from '../../../tasks/model/placement/demand.ts';
import { TestCluster } from '../../../tasks/testing/cluster.ts';
import { predict, type Workload } from './plan.ts';

const cluster = new TestCluster();
for (const node of ['a', 'b']) cluster.join(node, { cpus: 4 });

const workload = (cpus: number, more: Partial<Workload> = {}): Workload => ({
  taskId: crypto.randomUUID(),
  name: 'work',
  demand: demandOf({ command: ['true'], resources: { cpus } }),
  tie: null,
  project: null,
  ...more,
});
const outcomes = (...workloads: readonly Workload[]) =>
  predict(workloads, [...cluster.dispatcher.nodes()]).map(({ effect, to }) => to ?? effect);

test('workloads that move use up the capacity of their new nodes', () => {
  assert.deepEqual(outcomes(workload(3), workload(3), workload(3), workload(5)), [
    'name-a',
    'name-b',
    'waits',
    'stops',
  ]);
});

test('the services of a project move together or not at all', () => {
  const project = 'shop';
  assert.deepEqual(outcomes(workload(1, { project }), workload(1, { project })), [
    'name-a',
    'name-a',
  ]);
  assert.deepEqual(outcomes(workload(1, { project }), workload(1, { project, tie: 'volumes' })), [
    'stops',
    'stops',
  ]);
});
