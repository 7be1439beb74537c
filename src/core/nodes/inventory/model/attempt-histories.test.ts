/** Tests the resource usage history of attempts. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import { AttemptHistories } from './attempt-histories.ts';

const sampleOf = (...ids: readonly string[]) => ({
  system_metrics: {},
  attempts: ids.map((id) => ({ task_id: id, attempt: 1, cpu_percent: 50, memory_bytes: 1 })),
});

test('a long run is covered by a bounded number of points, which keep the memory peak', () => {
  const histories = new AttemptHistories();
  const dayMs = 86_400_000;
  for (let atMs = 0; atMs < dayMs; atMs += 5000) {
    const load = {
      cpu_percent: atMs % 10_000 === 0 ? 0 : 100,
      memory_bytes: atMs === 5000 ? 9 : 1,
    };
    const attempts = [{ task_id: 'a', attempt: 1, ...load }];
    histories.record(atMs, { system_metrics: {}, attempts });
  }
  const points = histories.points('a', 1);
  assert.ok(points.length <= clusterLimits.attemptPointsMax && points.length > 40);
  assert.deepEqual([points[0]?.at_ms, points[0]?.memory_bytes], [0, 9]);
  assert.ok((points.at(-1)?.at_ms ?? 0) > 0.95 * dayMs);
  assert.ok(points.slice(0, -1).every((point) => Math.abs((point.cpu_percent ?? 0) - 50) < 1));
});

test('ended attempts make room for new ones, and running attempts are never dropped', () => {
  const histories = new AttemptHistories();
  const ids = Array.from({ length: clusterLimits.attemptsWithHistoryMax }, (_, at) => `t${at}`);
  histories.record(0, sampleOf(...ids, 'extra'));
  assert.equal(histories.points('extra', 1).length, 0);
  histories.record(5000, sampleOf('t0', 'extra'));
  const lengths = ['t0', 't1', 't2', 'extra'].map((id) => histories.points(id, 1).length);
  assert.deepEqual(lengths, [2, 0, 1, 1]);
});

test('GPU memory is the sum over the processes of the task', () => {
  const histories = new AttemptHistories();
  const process = (id: string) => ({ pid: 1, name: 'python', memory_bytes: 10, task_id: id });
  const gpus = [0, 1].map((id) => ({
    id,
    model: 'x',
    processes: [process('a'), process('other')],
  }));
  histories.record(0, { ...sampleOf('a', 'b'), gpus });
  const bytes = ['a', 'b'].map((id) => histories.points(id, 1)[0]?.gpu_memory_bytes);
  assert.deepEqual(bytes, [20, null]);
});
