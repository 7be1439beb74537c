/** Tests holds, the dependencies that only Slurm has, and the reports of lost shares. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';
import type { JobView } from './api.ts';

const { cluster, client } = await startCluster();
const worker = new TestWorker(cluster, await cluster.join('nas'), {
  ...forServices,
  heartbeat_ms: 600_000,
});
after(() => worker.http.close());
const account = { name: 'ann', role: 'admin', expiresInMs: null } as const;
const { key } = await cluster.modules.accounts.keys.create(account, commitWith());

async function submit(options: object = {}, fields: object = {}): Promise<number> {
  const spec = { command: ['true'], resources: { cpus: 0.1 }, ...fields };
  const json = {
    ...options,
    spec,
    user: 'a',
    host: 'h',
    paths: [],
    idempotency_key: crypto.randomUUID(),
  };
  const response = await client.call('POST', '/api/v1/slurm/jobs', { key, json });
  assert.equal(response.status, 201, response.text);
  return Number(response.json.data['id']);
}

const hold = (id: number, held: boolean) =>
  client.call('POST', `/api/v1/slurm/jobs/${id}/hold`, { key, json: { held } });

const untilShown = (id: number, expected: string) =>
  until(`job ${id} is ${expected}`, async () => {
    const response = await client.call('GET', `/api/v1/slurm/jobs?jobs=${id}`, { key });
    const { jobs }: { jobs: JobView[] } = response.json.data;
    return jobs.map((it) => (it.state === 'PENDING' ? it.reason : it.state)).join() === expected;
  });

test('a held job starts when it is released, and `after` waits only for that start', async () => {
  const held = await submit({ hold: true });
  const follower = await submit({ dependency: `after:${held}` });
  await untilShown(held, 'JobHeldUser');
  await untilShown(follower, 'Dependency');
  await hold(held, false);
  for (const attempt of [await worker.run(), await worker.run()]) worker.end(attempt);
  await untilShown(follower, 'COMPLETED');
  assert.equal((await hold(held, true)).status, 409);
});

test('a hold stops the elements of a job array that have not started', async () => {
  const id = await submit({ array: '1-2%1' });
  const first = await worker.run();
  await hold(id, true);
  worker.end(first);
  await submit();
  worker.end(await worker.run());
  await untilShown(id, 'COMPLETED,JobHeldUser');
  await hold(id, false);
  worker.end(await worker.run());
  await untilShown(id, 'COMPLETED,COMPLETED');
});

test('a job number stands for its task or job array, and why explains its failure', async () => {
  const get = async (path: string) =>
    (await client.call('GET', `/api/v1/${path}`, { key })).json.data;
  const single = await submit();
  const stderr = { size_bytes: 12, tail_base64: btoa('one\nno logs\n') };
  worker.end(await worker.run(), { exit_code: 2, stderr }, 'failed');
  await untilShown(single, 'FAILED');
  assert.equal(
    (await get(`tasks/${single}/why`))['summary'],
    'the task has failed: the process exited with status 2: no logs',
  );
  const array = await submit({ array: '3-5:2' });
  for (const attempt of [await worker.run(), await worker.run()]) worker.end(attempt);
  await untilShown(array, 'COMPLETED,COMPLETED');
  const { id } = await get(`arrays/${array}`);
  for (const [number, index] of [
    [`${array}_3`, 3],
    [`${array}_5`, 5],
    [`${array + 1}`, 5],
  ]) {
    const task = await get(`tasks/${number}`);
    assert.deepEqual([task['array'], task['index']], [id, index]);
  }
});

test('with `aftercorr`, each element follows the one with its index', async () => {
  const source = await submit({ array: '1-3' });
  const one = await worker.run();
  const two = await worker.run();
  const three = await worker.run();
  const id = await submit({ array: '1-4', dependency: `aftercorr:${source}` });
  worker.end(one, { exit_code: 1 }, 'failed');
  worker.end(three, { execution_ms: 60_000 });
  worker.end(await worker.run());
  await untilShown(id, 'CANCELLED,Dependency,COMPLETED,Dependency');
  worker.end(two);
  worker.end(await worker.run());
  await untilShown(id, 'CANCELLED,COMPLETED,COMPLETED,CANCELLED');
});

const lostShare = { exit_code: null, reason: 'the share was lost', reason_code: 'share_lost' };

test('the next attempt of a job that lost its share receives the reason', async () => {
  await submit();
  worker.end(await worker.run(), lostShare, 'lost');
  const { task_id, attempt, interruption } = (await worker.next('task_assign')).data.task;
  assert.match(interruption ?? '', /the share was lost/);
  worker.end({ task_id, attempt });
});

test('a task appends the reason for a job that does not run again', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'muster-epilogue-'));
  using _ = { [Symbol.dispose]: () => rmSync(directory, { recursive: true }) };
  const env = {
    MUSTER_SLURM_REQUEUE: '0',
    MUSTER_SLURM_DIRECTORY: directory,
    MUSTER_SLURM_OUTPUT: '%A_%a',
  };
  const file = join(directory, `${await submit({ array: '7' }, { env })}_7`);
  writeFileSync(file, 'result\n');
  worker.end(await worker.run(), lostShare, 'lost');
  const { spec } =
    cluster.modules.scheduler.queue.dispatcher.task((await worker.run()).task_id) ?? assert.fail();
  execFileSync('/bin/sh', spec.command.slice(1), { env: spec.env });
  assert.match(
    readFileSync(file, 'utf8'),
    /^result\n.* ON nas CANCELLED AT \S+ DUE TO NODE FAILURE .*the share was lost/,
  );
});
