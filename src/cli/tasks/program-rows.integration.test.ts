/** Tests that the commands agree on the row of a program. */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { taskView } from '../../core/tasks/controller/task-views.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, TestWorker } from '../../daemon/testing/worker.ts';
import { newTask } from '../../platform/store/testing/records.ts';
import { runCliToCompletion } from '../testing.ts';
import { oneForEachProgram } from './program-rows.ts';

const { cluster } = await startCluster();
const far = new TestWorker(cluster, await cluster.join('far'), forServices);
const near = new TestWorker(cluster, await cluster.join('near'), forServices);
for (const worker of [far, near]) {
  after(worker.sendHeartbeats());
  after(() => worker.http.close());
}

const muster = (line: string) => runCliToCompletion(line.split(' '), { home: cluster.home });
const program = '0123456789abcdef';

/** Runs one worker of `sim.py` to its end, and returns its id. */
async function runWorker(worker: TestWorker, node: string, exitCode: number): Promise<string> {
  await muster(`run -d --name sim.py --on ${node} --env MUSTER_PROGRAM=${program} -- work`);
  const attempt = await worker.run();
  worker.end(attempt, { exit_code: exitCode }, exitCode === 0 ? 'completed' : 'failed');
  await muster(`wait ${attempt.task_id}`);
  return attempt.task_id;
}

const failed = await runWorker(far, 'far', 9);
await runWorker(near, 'near', 0);

test('the row of a program has the nodes of all of its workers', async () => {
  for (const line of ['ps', 'ps sim.py', 'tasks list --limit 1'])
    assert.match(
      (await muster(line)).stdout,
      new RegExp(`^sim.py +${failed.slice(0, 8)} +failed +far,near `, 'm'),
      line,
    );
});

test('the name of a program resolves to the worker in its row', async () => {
  for (const name of ['sim.py', 'task/sim.py', '@last'])
    assert.equal((await muster(`show -q ${name}`)).stdout.trim(), failed, name);
  assert.match((await muster('why sim.py')).stdout, /^the task has failed/);
});

test('the time of a program lasts from its first start to its last end', () => {
  const worker = (startedAt: number, endedAt: number) => ({
    ...taskView({ ...newTask(startedAt), state: 'completed', startedAt, endedAt }, () => null),
    program: { id: program },
  });
  const [row] = oneForEachProgram([worker(21_000, 23_000), worker(1000, 9000)]);
  assert.equal(row?.execution_ms, 22_000);
});

test('a worker is not run again without its program', async () => {
  for (const line of [`retry ${failed}`, `retry ${failed} --elsewhere`, 'start sim.py']) {
    const { code, stderr } = await muster(line);
    assert.match(stderr, /a function worker cannot be retried[^]*run sim\.py again/, line);
    assert.notEqual(code, 0);
  }
});
