/** Tests of the prediction for a failed node. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { demandOf } from '../../../core/scheduler/placement/demand.ts';
import { TestCluster } from '../../../core/scheduler/testing/cluster.ts';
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
  predict(workloads, [...cluster.dispatcher.view.nodes()]).map(({ effect, to }) => to ?? effect);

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

test('workloads that share a GPU use up its memory', () => {
  const withGpu = new TestCluster();
  withGpu.join('a', { cpus: 8, gpus: 1 });
  const effectsOf = (...gibibytes: readonly (number | null)[]) => {
    const workloads = gibibytes.map((size) => {
      const resources = { gpus: 1, ...(size && { gpu_memory_bytes: size * 2 ** 30 }) };
      return workload(1, { demand: demandOf({ command: ['true'], resources }) });
    });
    return predict(workloads, [...withGpu.dispatcher.view.nodes()]).map(({ effect }) => effect);
  };
  assert.deepEqual(effectsOf(5, 5, 2, null), ['moves', 'waits', 'moves', 'waits']);
  assert.deepEqual(effectsOf(null, null, 1), ['moves', 'waits', 'waits']);
});
