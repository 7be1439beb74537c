/** Tests that work keeps to the rights of its owner when an admin changes it, or changes those rights. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { startCluster } from '../../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../../daemon/testing/worker.ts';

const { cluster, client } = await startCluster();
const worker = new TestWorker(cluster, cluster.joined, { ...forServices, heartbeat_ms: 600_000 });
after(() => worker.http.close());

function callerOf(key: string) {
  return async (status: number, path: string, json: object = {}) => {
    const response = await client.call('POST', `/api/v1/${path}`, { key, json });
    assert.equal(response.status, status, `${path}: ${response.text}`);
    const { data }: { data: { id: string; key: string } } = response.json;
    return data;
  };
}

const admin = callerOf(await cluster.key('admin'));
const parked = {
  command: ['true'],
  requirements: { tags: ['absent'] },
  queue_if_unsatisfiable: true,
};

test('an admin permits the host network for a user, and withdraws it', async () => {
  const ben = callerOf(await cluster.login('ben'));
  const spec = { command: ['true'], host_network: true };
  await ben(403, 'tasks', spec);
  await admin(200, 'users/ben/limits', { host_network: true });
  const { id } = await ben(201, 'tasks', spec);
  assert.equal((await worker.next('task_assign')).data.task.has_host_network, true);
  await admin(200, 'users/ben/limits', { host_network: false });
  assert.equal((await worker.next('task_cancel')).data.task_id, id);
  await ben(403, 'tasks', spec);
});

test("an admin's change gives a service no more rights than its owner has", async () => {
  await callerOf(await cluster.login('cleo'))(200, 'services', { name: 'blog', spec: parked });
  await admin(409, 'services/blog/update', { change: { isolation: 'none' } });
  await admin(200, 'services/blog/update', { change: { env: { A: 'b' } } });
});

test('a demotion stops the work of the user and their keys that needs the admin role', async () => {
  const dora = callerOf(await cluster.login('dora', 'admin'));
  const ci = callerOf((await dora(201, 'keys', { name: 'ci', role: 'admin' })).key);
  await admin(200, 'secrets', { name: 'OPS', value: 'x' });
  const spec = { ...parked, secrets: { OPS: 'OPS' } };
  await dora(200, 'services', { name: 'plain', spec: parked });
  await dora(200, 'services', { name: 'shop', spec });
  await ci(200, 'services', { name: 'agent', spec: { ...parked, isolation: 'none' } });
  const schedule = await dora(201, 'schedules', { spec, cron: '0 3 1 1 *' });
  const task = await dora(201, 'tasks', parked);

  await admin(200, 'users/dora/role', { role: 'submitter' });
  assert.deepEqual(
    ['plain', 'shop', 'agent'].map((name) => cluster.services.find(name)?.isStopped),
    [false, true, true],
  );
  assert.equal(cluster.queue.dispatcher.task(task.id), undefined);
  await dora(409, `schedules/${schedule.id}/resume`);
  await dora(409, 'services/shop/start');
  await admin(200, 'grants', { kind: 'secret', name: 'OPS', grantee: 'user:dora' });
  await dora(200, 'services/shop/start');
});
