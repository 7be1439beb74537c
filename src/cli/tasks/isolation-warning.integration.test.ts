/** Tests the warning about nodes that cannot isolate an admin's work. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { defaultPolicy } from '../../core/scheduler/placement/node-policy.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import { runCliToCompletion } from '../testing.ts';

const { cluster } = await startCluster();

async function warningsOf(line: string): Promise<string> {
  const { code, stderr } = await runCliToCompletion(line.split(' '), { home: cluster.home });
  assert.equal(code, 0, stderr);
  return stderr;
}

test('an admin is warned once about each node without a sandbox, with the remedy', async (t) => {
  async function addBareNode(name: string): Promise<void> {
    const worker = new TestWorker(cluster, await cluster.join(name), {
      isolation_levels: [0, 1],
      policy: { ...defaultPolicy, is_confined: true },
    });
    t.after(() => worker.http.close());
    await until(`${name} is online`, () => cluster.nodeDirectory.find(name).state === 'online');
  }
  await addBareNode('one');
  await addBareNode('two');
  assert.match(
    await warningsOf('deploy web --detach -- serve'),
    /without a sandbox on one, two, which cannot isolate it.*sudo muster setup/,
  );
  assert.doesNotMatch(await warningsOf('run --detach -- true'), /cannot isolate/);
  await addBareNode('three');
  assert.match(await warningsOf('run --detach -- true'), /on three, which cannot isolate/);
});
