/** Tests the metric ring buffer and the per-node history. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../../tests/support/properties.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import {
  downsampleStepMs,
  MetricRing,
  metricNames,
  metricValues,
  NodeHistory,
  recentMs,
  seriesOf,
} from './node-history.ts';

test('a ring retains the most recent points', async () => {
  const points = fc.array(fc.float({ noNaN: true, noDefaultInfinity: true }), { maxLength: 400 });
  await fc.assert(
    fc.property(points, fc.integer({ min: 1, max: 200 }), (values, capacity) => {
      const ring = new MetricRing(2, capacity);
      for (const [index, value] of values.entries()) ring.push(index, [value, Number.NaN]);
      const retained = values.slice(-capacity);
      assert.equal(ring.length, retained.length);
      const first = values.length - retained.length;
      assert.deepEqual(
        ring.times(0),
        retained.map((_, index) => first + index),
      );
      const rounded = retained.map((value) => Number(value.toPrecision(6)));
      assert.deepEqual(ring.series(0, 0), rounded);
      assert.ok(ring.series(1, 0).every((value) => value === null));
    }),
  );
});

test('returns measured series by name and omits the others', () => {
  const history = new NodeHistory();
  history.record(1000, { system_metrics: { cpu_usage: 12.5, load_average: [0.5, 1, 2] } });
  const { at, series } = history.recent(1000);
  assert.deepEqual(at, [1000]);
  assert.deepEqual(series, { cpu_usage: [12.5], load_average: [0.5], tasks: [0] });
});

test('aggregates GPUs as mean utilisation, combined memory share and highest temperature', () => {
  const gpu = { id: 0, model: 'x', memory_total_bytes: 100, memory_used_bytes: 50 };
  const gpus = [
    { ...gpu, utilization: 20, temperature: 40 },
    { ...gpu, id: 1, utilization: 60, temperature: 70, memory_used_bytes: 100 },
    { id: 2, model: 'lost', state: 'lost' as const },
  ];
  const values = metricValues({ system_metrics: {}, gpus });
  const of = (name: (typeof metricNames)[number]) => values[metricNames.indexOf(name)];
  assert.deepEqual(
    [of('gpu_utilization'), of('gpu_memory_usage'), of('gpu_temperature')],
    [40, 75, 70],
  );
});

test('retains 15 minutes in full, and a day as five-minute means and maxima', () => {
  const history = new NodeHistory();
  const dayMs = 24 * 3600 * 1000;
  for (let atMs = 0; atMs < dayMs + downsampleStepMs; atMs += 5000) {
    const cpu = (atMs / 5000) % 60;
    history.record(atMs, { system_metrics: { cpu_usage: cpu } });
  }
  const nowMs = dayMs + downsampleStepMs;
  const recent = history.recent(nowMs);
  assert.equal(recent.at.length, recentMs / 5000);
  assert.ok(recent.at.every((atMs) => atMs >= nowMs - recentMs));
  const summaries = history.summaries(0);
  assert.equal(summaries.length, clusterLimits.downsampledPointsMax + 1);
  assert.deepEqual([...new Set(seriesOf(summaries, 'mean').series.cpu_usage)], [29.5]);
  assert.deepEqual([...new Set(seriesOf(summaries, 'max').series.cpu_usage)], [59]);
});

test('each GPU has its own series, also if it appears later', () => {
  const history = new NodeHistory();
  const gpu = (id: number, utilization: number) => ({ id, model: 'x', utilization });
  history.record(0, { system_metrics: { cpu_usage: 1 }, gpus: [gpu(0, 10)] });
  const gpus = [gpu(0, 20), gpu(1, 90), gpu(clusterLimits.gpusWithHistoryMax, 40)];
  history.record(1000, { system_metrics: { cpu_usage: 2 }, gpus });
  assert.deepEqual(history.recent(1000).series, {
    cpu_usage: [1, 2],
    tasks: [0, 0],
    gpu_utilization: [10, 50],
    gpu0_utilization: [10, 20],
    gpu1_utilization: [null, 90],
  });
  const { mean } = history.takeSummary() ?? assert.fail();
  assert.deepEqual([mean['gpu0_utilization'], mean['gpu1_utilization']], [15, 90]);
  assert.equal(history.takeSummary(), null);
});

test('samples are still recorded after the clock is set back', () => {
  const history = new NodeHistory();
  for (const atMs of [10 * downsampleStepMs, 1000, 2000]) {
    history.record(atMs, { system_metrics: { cpu_usage: 1 } });
  }
  assert.equal(history.summaries(0).length, 2);
});

test('a trend contains the means of equal buckets, with null for gaps', () => {
  const history = new NodeHistory();
  const stepMs = recentMs / 3;
  const measure = (atMs: number, cpu: number) =>
    history.record(atMs, { system_metrics: { cpu_usage: cpu } });
  measure(0, 99);
  measure(stepMs, 10);
  measure(2 * stepMs - 1, 21);
  measure(3 * stepMs, 50);
  assert.deepEqual(history.trend('cpu_usage', 3 * stepMs, 3), [16, null, 50]);
  assert.deepEqual(history.trend('cpu_usage', 3 * stepMs + 1, 3), [16, null, 50]);
  assert.deepEqual(history.trend('cpu_usage', 4 * stepMs, 3), [null, 50, null]);
  assert.deepEqual(history.trend('gpu_utilization', 3 * stepMs, 3), [null, null, null]);
});

test('the recent samples cover their whole period, however often a node reports', () => {
  const history = new NodeHistory();
  const nowMs = 2 * recentMs;
  for (let atMs = 0; atMs <= nowMs; atMs += 400)
    history.record(atMs, { system_metrics: { cpu_usage: 1 } });
  const [firstMs = nowMs] = history.recent(nowMs).at;
  assert.ok(nowMs - firstMs > recentMs - 2000, `the first sample is from ${firstMs}`);
});
