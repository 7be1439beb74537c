/** Tests that the dispatcher estimates tasks from completed ones, meters usage and enforces quotas. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { kindOf } from './placement/run-history.ts';
import { success, TestCluster, testGpu } from './testing/cluster.ts';

test('estimates come from similar tasks of the same account', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add({ command: ['python3', '-u', 'train.py', '--lr', '0.1'] });
  cluster.end(id, 'completed', {
    ...success,
    execution_ms: 5000,
    usage: { memory_peak_bytes: 2 ** 30 },
  });
  const { owner } = cluster.task(id);
  const estimate = (script: string, of = owner) =>
    cluster.dispatcher.view.estimate({ command: ['python3', script] }, of, null);
  assert.deepEqual(estimate('train.py'), {
    runs: 1,
    runMs: 5000,
    memoryPeakBytes: 2 ** 30,
    suggestedMemoryBytes: 1280 * 2 ** 20,
  });
  assert.deepEqual([estimate('other.py'), estimate('train.py', 'other')], [null, null]);
  assert.equal(
    kindOf('', { command: ['convert', 'a.jpg'] }),
    kindOf('', { command: ['convert', 'b.jpg'] }),
  );
});

test('running and ended attempts are metered once, with the energy of their GPUs', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 2 });
  const id = cluster.add({ resources: { cpus: 2, gpus: 1 } });
  cluster.dispatcher.meterUsage(cluster.at);
  const gpus = [0, 1].map((at) => testGpu(at, { power_watts: 100 }));
  const attempts = [{ task_id: id, attempt: 1, cpu_ms: 300 }];
  cluster.receiveFrom('a', {
    message_type: 'metrics',
    data: { system_metrics: {}, gpus, attempts },
  });
  const take = () =>
    cluster.dispatcher
      .meterUsage(cluster.at)
      .map((row) => [row.account, row.cpuMs, row.cpuUsedMs, row.gpuMs, row.energyJoules]);
  const { owner } = cluster.task(id);
  cluster.nowMs += 2000;
  assert.deepEqual(take(), [
    [owner, 4000, 300, 2000, 200],
    ['', 0, 0, 0, 200],
  ]);
  cluster.nowMs += 1000;
  cluster.end(id, 'completed', { ...success, usage: { cpu_ms: 500 } });
  assert.deepEqual(take()[0], [owner, 2000, 200, 1000, 0]);
});

test('extreme measurements from a node do not overflow the estimates or the usage', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  const id = cluster.add();
  const huge = Number.MAX_VALUE;
  cluster.dispatcher.meterUsage(cluster.at);
  const attempts = [{ task_id: id, attempt: 1, cpu_percent: huge }];
  cluster.receiveFrom('a', {
    message_type: 'metrics',
    data: { system_metrics: { cpu_power_watts: 100 }, attempts },
  });
  cluster.nowMs += 1000;
  assert.equal(cluster.dispatcher.meterUsage(cluster.at)[0]?.energyJoules, 100);
  cluster.end(id, 'completed', {
    ...success,
    execution_ms: huge,
    usage: { memory_peak_bytes: huge },
  });
  const { spec, owner } = cluster.task(id);
  const estimate = cluster.dispatcher.view.estimate(spec, owner, null);
  assert.ok(estimate && Object.values(estimate).every(Number.isSafeInteger));
});

for (const [quota, resources] of [
  [{ maxCpus: 3 }, { cpus: 2 }],
  [{ maxMemoryBytes: 3 * 2 ** 30 }, { memory_bytes: 2 ** 31 }],
  [{ maxGpus: 1 }, { gpus: 1 }],
] as const) {
  test(`a task waits while ${Object.keys(quota).join()} is used up, but smaller tasks run`, () => {
    const cluster = new TestCluster();
    cluster.join('a', { cpus: 8, gpus: 2 });
    const first = cluster.add({ resources });
    const { owner } = cluster.task(first);
    cluster.handle({
      type: 'limits',
      limits: new Map([[owner, { name: 'ann', weight: 1, maxRunning: null, ...quota }]]),
    });
    const second = cluster.add({ resources });
    assert.deepEqual([cluster.state(second), cluster.state(cluster.add())], ['queued', 'assigned']);
    assert.match(
      cluster.dispatcher.view.explain(0, cluster.task(second).spec, cluster.task(second)).summary,
      /quota of/,
    );
    const large = { command: ['true'], resources: { cpus: 4, memory_bytes: 2 ** 32, gpus: 2 } };
    assert.match(
      cluster.dispatcher.view.exceededQuota(large, owner) ?? '',
      /^ann has a quota of (3 CPUs, .* 4|3\b.* of memory, .* 4\b.*GiB|1 GPU, but the task reserves 2)$/,
    );
    cluster.end(first);
    assert.equal(cluster.state(second), 'assigned');
  });
}
