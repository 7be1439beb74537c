/** Tests that the dispatcher learns from completed tasks, meters usage and enforces quotas. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { kindOf } from './placement/run-history.ts';
import { failure, success, TestCluster, testGpu } from './testing/cluster.ts';

/** Run times of one task on machines of very different speeds. */
const runMs: Readonly<Record<string, number>> = {
  pi: 160_000,
  laptop: 60_000,
  nas: 80_000,
  desktop: 20_000,
};

/** Runs rounds of parallel tasks, each round after the previous one, and returns the makespan. */
function simulate(nameOf: (serial: number) => string): number {
  const cluster = new TestCluster();
  for (const node of Object.keys(runMs)) cluster.join(node, { cpus: 4 });
  let makespanMs = 0;
  let serial = 0;
  for (let round = 0; round < 10; round++) {
    const ids = Array.from({ length: 6 }, () => cluster.add({ name: nameOf(serial++) }));
    const timesMs = ids.map((id) => runMs[cluster.task(id).nodeId ?? ''] ?? Number.NaN);
    for (const [at, id] of ids.entries())
      cluster.end(id, 'completed', { ...success, execution_ms: timesMs[at] ?? 0 });
    makespanMs += Math.max(...timesMs);
  }
  return makespanMs;
}

test('learned placement shortens the makespan on unequal machines', (t) => {
  // Tasks that all have different names are placed by load alone.
  const byLoad = simulate((serial) => 'x'.repeat(serial + 1));
  const learned = simulate((serial) => `train-${serial}`);
  t.diagnostic(`makespan: ${byLoad / 1000} s by load, ${learned / 1000} s with learning`);
  assert.ok(learned < 0.7 * byLoad, `${learned} ms is not clearly less than ${byLoad} ms`);
});

test('a long task avoids an unreliable node, and a task’s own failure does not count', () => {
  const cluster = new TestCluster();
  for (const node of ['a', 'b']) cluster.join(node);
  const onA = { requirements: { node: 'a' } };
  cluster.end(cluster.add(onA), 'completed', { ...success, execution_ms: 60_000 });
  cluster.end(cluster.add(onA), 'failed', failure);
  const first = cluster.add();
  assert.equal(cluster.task(first).nodeId, 'a');
  cluster.end(first, 'completed', { ...success, execution_ms: 60_000 });
  const lost = cluster.add(onA);
  cluster.end(lost, 'lost');
  cluster.end(lost, 'completed', { ...success, execution_ms: 60_000 });
  assert.equal(cluster.task(cluster.add()).nodeId, 'b');
});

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
