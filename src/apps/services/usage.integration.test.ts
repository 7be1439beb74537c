/** Tests the resource usage in the service list. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { ServiceView } from './api.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const get = async (path: string) => (await client.call('GET', `/api/v1${path}`, { key })).json.data;

test('the usage of a service is the sum of what the nodes of its replicas report', async () => {
  const show = (): Promise<ServiceView> => get('/services/web');
  const nas = new TestWorker(cluster, await cluster.join('nas'), { heartbeat_ms: 600_000 });
  const json = { name: 'web', replicas: 2, spec: { command: ['serve'] } };
  await client.call('POST', '/api/v1/services', { key, json });
  const attempts = [await nas.run(), await nas.run(), { task_id: 'unrelated', attempt: 1 }].map(
    (attempt) => ({ ...attempt, cpu_percent: 60, memory_bytes: 1000 }),
  );
  new TestWorker(cluster, await cluster.join('other')).reportMetrics({
    system_metrics: {},
    attempts,
  });
  assert.equal((await show()).usage, undefined);
  nas.reportMetrics({ system_metrics: {}, attempts });
  assert.deepEqual((await show()).usage, { cpu_percent: 120, memory_bytes: 2000 });
  const replica: TaskView = await get(`/tasks/${attempts[0]?.task_id}`);
  assert.equal(replica.is_replica, true);
});
