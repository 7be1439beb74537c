/** Tests what a hostile node can do with the tokens of Slurm jobs. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, registration, TestWorker } from '../../daemon/testing/worker.ts';
import { unrestrictedLending } from '../../domain/nodes/lending-rules.ts';
import { tokenMessage } from '../../domain/tasks/attempt-token.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';

const { cluster, client } = await startCluster();
const node = await cluster.join('nas');
const other = await cluster.join('other');
const worker = new TestWorker(cluster, node, { ...forServices, heartbeat_ms: 600_000 });
after(() => worker.http.close());

async function newAdmin(name: string): Promise<string> {
  const request = { name, role: 'admin', expiresInMs: null } as const;
  return (await cluster.modules.accounts.keys.create(request, commitWith())).key;
}
const ann = await newAdmin('ann');
const bob = await newAdmin('bob');
const statusOf = async (key: string, path: string) =>
  (await client.call('GET', `/api/v1/${path}`, { key })).status;

async function submit(key: string, fields: object = {}) {
  const spec = { command: ['true'], ...fields };
  const json = { spec, user: 'a', host: 'h', paths: [], idempotency_key: crypto.randomUUID() };
  const response = await client.call('POST', '/api/v1/slurm/jobs', { key, json });
  assert.equal(response.status, 201, response.text);
  const job: { id: number; work_id: string } = response.json.data;
  return job;
}

function tokenOf({ task_id: id, attempt }: { task_id: string; attempt: number }, signer = node) {
  const signature = signer.identity.sign(tokenMessage(node.membership.cluster.id, id, attempt));
  return `mj1.${id}.${attempt}.${Buffer.from(signature).toString('hex')}`;
}

test("a job's token opens only Slurm's endpoints, and only during its attempt", async () => {
  await submit(ann);
  const attempt = await worker.run();
  const token = tokenOf(attempt);
  assert.equal(await statusOf(token, 'slurm/jobs'), 200);
  assert.equal(await statusOf(token, 'tasks'), 401);
  assert.equal(await statusOf(tokenOf(attempt, other), 'slurm/jobs'), 401);
  worker.end(attempt);
  await until('the token is rejected', async () => (await statusOf(token, 'slurm/jobs')) === 401);
});

test('no token of a multi-node job is valid if one of its nodes is lent', async () => {
  const laptop = new TestWorker(cluster, other, {
    ...forServices,
    device_info: { ...registration.device_info, hostname: 'laptop' },
    lending: {
      is_lent: true,
      is_open: true,
      reasons: [],
      next_change_at: null,
      cpus: 4,
      memory_bytes: 2 ** 32,
      rules: unrestrictedLending,
    },
    heartbeat_ms: 600_000,
  });
  await until('the node has registered', () => cluster.nodeDirectory.find('other').lending);
  await submit(ann, { nodes: 2 });
  const [managed, lent] = await Promise.all([worker.run(), laptop.run()]);
  assert.equal(await statusOf(tokenOf(managed), 'slurm/jobs'), 401);
  laptop.end(lent);
  await until(
    'the rank has ended',
    async () =>
      (await client.call('GET', `/api/v1/tasks/${lent.task_id}`, { key: ann })).json.data[
        'state'
      ] === 'pending',
  );
  assert.equal(await statusOf(tokenOf(managed), 'slurm/jobs'), 401);
  worker.end(managed);
  laptop.disconnect();
  await laptop.http.close();
});

test('a job of an admin reaches no secret, host path or job of another owner', async () => {
  await submit(ann);
  const key = tokenOf(await worker.run());
  const child = await submit(key, {
    secrets: { S: 'S' },
    mounts: { '/srv': '/srv' },
    isolation: 'none',
  });
  const task = await client.call('GET', `/api/v1/tasks/${child.work_id}`, { key: ann });
  const { spec }: { spec: Record<string, unknown> } = task.json.data;
  const { secrets, mounts, isolation } = spec;
  assert.deepEqual([secrets, mounts, isolation], [undefined, [], 'sandbox']);

  const { id } = await submit(bob, { env: { MUSTER_SLURM_COMMENT: 's3cret' } });
  const cancel = await client.call('POST', `/api/v1/slurm/jobs/${id}/cancel`, { key, json: {} });
  assert.equal(cancel.status, 403);
  assert.doesNotMatch((await client.call('GET', '/api/v1/slurm/jobs', { key })).text, /s3cret/);
});
