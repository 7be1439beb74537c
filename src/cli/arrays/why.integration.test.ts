/** Tests `muster why` for job arrays. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { runCliToCompletion } from '../testing.ts';

const { cluster } = await startCluster();
const worker = new TestWorker(cluster, await cluster.join('nas'), forServices);
after(worker.stayOnline());
after(() => worker.http.close());

async function muster(line: string): Promise<string> {
  const { code, stdout, stderr } = await runCliToCompletion(line.split(' '), {
    home: cluster.home,
  });
  assert.equal(code, 0, stderr);
  return stdout;
}

test('why lists the failures of a job array by cause, with a command for their logs', async () => {
  const id = (await muster('run --detach --array 1-3 --max-running 1 -- train')).trim();
  for (const error of ['no data\n', 'no GPU\n', 'no data\n']) {
    const stderr = { size_bytes: error.length, tail_base64: btoa(error) };
    worker.end(await worker.run(), { exit_code: 2, stderr }, 'failed');
  }
  await until('the array has ended', async () => (await muster(`show ${id}`)).includes('3 of 3'));
  assert.match(
    await muster(`why ${id}`),
    /^2 failed: .* status 2: no data\n {2}see: muster logs \S+\n1 failed: .*: no GPU$/m,
  );
  assert.equal(JSON.parse(await muster(`why ${id} --format json`)).failed, 3);
});

test('tasks list accepts the name of a job array, as why does', async () => {
  const id = (
    await muster('run --detach --name sweep --array 1-2 --max-running 1 -- train')
  ).trim();
  worker.end(await worker.run());
  worker.end(await worker.run());
  await muster(`wait ${id}`);
  assert.equal((await muster('tasks list --array sweep --quiet')).trim().split('\n').length, 2);
});

const outOfMemory = { exit_code: 137, reason: 'OOM killed', reason_code: 'out_of_memory' };

test('why names the cause for which a completed item has run twice', async () => {
  const id = (await muster('run --detach --array 1-2 -- train')).trim();
  const first = await worker.run();
  const second = await worker.run();
  worker.end(first, outOfMemory, 'failed');
  worker.end(second);
  worker.end(await worker.run());
  await muster(`wait ${id}`);
  assert.match(
    await muster(`why ${first.task_id}`),
    /^the task is completed; attempt 1 ended on nas: OOM killed/,
  );
  assert.match(await muster(`why ${id}`), /1 attempt was repeated for lack of memory$/m);
});
