/** Tests access to Docker and Podman after the role of a workload's owner has changed. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { runCli } from '../../../cli/testing.ts';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../../daemon/testing/worker.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';

const { cluster, client } = await startCluster();
const admin = await cluster.key('admin');
const worker = new TestWorker(cluster, cluster.joined, {
  ...forServices,
  isolation_levels: [2, 3],
  heartbeat_ms: 600_000,
});
after(() => worker.http.close());
const image = `app@sha256:${'a'.repeat(64)}`;

async function post(key: string, path: string, json: object): Promise<{ key: string }> {
  const response = await client.call('POST', `/api/v1/${path}`, { key, json });
  assert.ok(response.status < 300, response.text);
  const { data }: { data: { key: string } } = response.json;
  return data;
}

async function cli(line: string): Promise<void> {
  const { code, stderr } = await runCli(line.split(' '), { home: cluster.home });
  assert.equal(code, 0, stderr);
}

test('the project of a removed key can leave the engine, or return to it, with its volume', async () => {
  const { key } = await post(admin, 'keys', { name: 'ci', role: 'admin' });
  const file = { services: { db: { image, volumes: ['data:/data'] } }, volumes: { data: {} } };
  const project = {
    name: 'shop',
    files: { 'compose.yaml': JSON.stringify(file) },
    allow: ['volume:shop_data'],
  };
  const assigned = async () => {
    const { role, payload } = (await worker.next('task_assign')).data.task;
    // The controller sends a spec.
    return { role, payload: payload as TaskSpec };
  };
  const stopped = async () => {
    const { task_id, attempt } = (await worker.next('task_cancel')).data;
    worker.end({ task_id, attempt });
  };
  await post(key, 'projects', project);
  const { payload: first } = await assigned();
  await cli('keys remove ci --yes');

  await post(admin, 'projects', { ...project, force_recreate: true });
  await stopped();
  const recreated = await assigned();
  assert.deepEqual([recreated.role, recreated.payload.volumes], ['submitter', first.volumes]);
  assert.notEqual(recreated.payload.container_id, first.container_id);

  await client.call('DELETE', '/api/v1/projects/shop', { key: admin });
  await stopped();
  await client.call('GET', '/api/v1/data-operations/shop/wait', { key: admin });
  await post(admin, 'projects', project);
  const { role, payload } = await assigned();
  assert.deepEqual([role, payload.volumes], ['admin', first.volumes]);
});
