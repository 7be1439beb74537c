/** Tests retries with corrected input files, and the advice that leads to a retry. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { runCli } from '../testing.ts';

const { cluster, client } = await startCluster();
const key = await cluster.key('admin');
const worker = new TestWorker(cluster, await cluster.join('nas'), forServices);
const directory = await mkdtemp(join(tmpdir(), 'retry-'));
after(worker.sendHeartbeats());
after(() => worker.http.close());
after(() => rm(directory, { recursive: true, force: true }));

const muster = (line: string, cwd = directory) =>
  runCli(line.split(' '), { home: cluster.home, cwd });
const write = (path: string, text: string) => writeFile(join(directory, path), text);

/** Ends the next attempt. Resolves with the hashes of its inputs, by path. */
async function finish(outcome?: Partial<AttemptOutcome>): Promise<Record<string, string>> {
  const attempt = await worker.run();
  worker.end(attempt, outcome, outcome ? 'failed' : 'completed');
  const { json } = await client.call('GET', `/api/v1/tasks/${attempt.task_id}/wait`, { key });
  const task: TaskView = json.data;
  const inputs = task.spec?.inputs ?? [];
  return Object.fromEntries(inputs.map(({ path, sha256 }) => [path, sha256]));
}

/** The key belongs to an admin, who may retry the work, but does not own it. */
async function assertOnlyForOwner(work: string, path: string): Promise<void> {
  const json = { inputs: [{ path, sha256: hash('sha256', 'new'), size_bytes: 3 }] };
  const { text } = await client.call('POST', `/api/v1/${work}/retry`, { key, json });
  assert.match(text, /only the owner can replace input files/);
}

test('the corrected file of a failed item is reported, and uploaded on request', async () => {
  await mkdir(join(directory, 'other'));
  for (const path of ['a', 'b', 'cfg', 'other/b']) await write(path, path);
  const mapped = muster('map -j 1 --input {} --input cfg check ::: a b');
  await finish();
  await finish({ exit_code: 1 });
  const { stderr } = await mapped;
  const [, id = ''] = /retry (g\d+)\n.*add --update-inputs/.exec(stderr) ?? assert.fail(stderr);
  const elsewhere = await muster(`fetch ${id}`, join(directory, 'other'));
  assert.doesNotMatch(elsewhere.stderr, /changed/, 'an older file only has the same name');

  await write('a', 'the item has completed');
  await write('b', 'corrected');
  await write('cfg', 'cfg');
  assert.match((await muster(`retry ${id}`)).stderr, /warning: b has changed since the upload/);
  assert.equal((await finish({ exit_code: 1 }))['b'], hash('sha256', 'b'));
  assert.match(
    (await muster(`fetch ${id}`)).stderr,
    /; b has changed since the upload; .* retry g\d+ --update-inputs$/m,
  );

  await write('cfg', 'new');
  assert.equal((await muster(`retry ${id} --update-inputs`)).code, 0);
  assert.deepEqual(await finish(), { b: hash('sha256', 'corrected'), cfg: hash('sha256', 'new') });
  assert.equal((await muster(`wait ${id}`)).code, 0);
  await assertOnlyForOwner(`arrays/${id}`, 'cfg');
});

test('a single task gets a corrected file, but only from its owner', async () => {
  await write('data', 'old');
  const id = (await muster('run -d --input data -- check')).stdout.trim();
  await finish({ exit_code: 1 });
  assert.match((await muster(`retry ${id} --update-inputs`)).stderr, /found no changed input/);
  await write('data', 'new');
  await muster(`retry ${id} --update-inputs`);
  assert.deepEqual(await finish(), { data: hash('sha256', 'new') });
  await assertOnlyForOwner(`tasks/${id}`, 'data');
});

test('a retry cannot add a file, or use one that the caller has not uploaded', async () => {
  const user = await cluster.key('submitter');
  const post = (path: string, json: object) =>
    client.call('POST', `/api/v1/${path}`, { key: user, json });
  const fileOf = (path: string, text: string) => ({
    path,
    sha256: hash('sha256', text),
    size_bytes: text.length,
  });
  const own = fileOf('in', 'own');
  await client.call('PUT', `/api/v1/blobs/${own.sha256}`, { key: user, body: Buffer.from('own') });
  const submitted = await post('arrays', {
    spec: { command: ['x'] },
    items: [{ text: 'a', inputs: [own] }],
  });
  assert.equal(submitted.status, 201, submitted.text);
  await finish({ exit_code: 1 });
  const array: { id: string } = submitted.json.data;
  const retry = (file: object) => post(`arrays/${array.id}/retry`, { inputs: [file] });
  assert.match((await retry(fileOf('extra', 'own'))).text, /can only replace an input file/);
  assert.match((await retry(fileOf('in', 'new'))).text, /upload/);
});

for (const [outcome, advice] of [
  [
    { reason_code: 'out_of_memory' },
    /failed; add a node with more memory, or free some, and then retry/,
  ],
  [{ usage: { oom_kills: 1 } }, /failed; choose a higher memory limit, .* --memory SIZE$/m],
] as const)
  test(`the advice after ${JSON.stringify(outcome)} is not a plain retry`, async () => {
    const mapped = muster('map grow ::: 1');
    await finish({ exit_code: 137, ...outcome });
    assert.match((await mapped).stderr, advice);
  });
