/** Checks how long a memory server keeps the regions of a client that it cannot reach. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { type TestBed, useTestBed } from '../e2e/support/test-bed.ts';
import { until } from '../support/until.ts';

/** Allocates a region without a lease. With `busy`, a response is always on its way to the client. */
const program = `import muster, sys, time
cluster = muster.connect()
region = cluster.rmalloc(64, label=sys.argv[1])
while sys.argv[1] == "busy": cluster.rread(region, 64)
time.sleep(3600)`;

describe('a client that vanishes', () => {
  let bed: TestBed;
  useTestBed(async (testBed) => {
    bed = testBed;
  });

  test('keeps its regions for seven minutes, and loses them within ten', async () => {
    const [node] = await bed.cluster(['nas'], { env: { MUSTER_MEMORY_LEND: '50m' } });
    const laptop = await bed.machine('laptop');
    const key = await node.expect('keys', 'create', '--role', 'submitter', '--name', 'a', '-q');
    const env = {
      MUSTER_SERVER: bed.lan.addressOf(node.machine),
      MUSTER_API_KEY: key.trim(),
      PYTHONPATH: join(import.meta.dirname, '../../clients/python'),
    };
    for (const label of ['idle', 'busy'])
      laptop.start('python3', ['-B', '-c', program, label], { env, isLongRunning: true });
    const count = async () => (await node.expect('mem', 'list')).match(/idle|busy/g)?.length ?? 0;
    await until('both regions exist', async () => (await count()) === 2);
    // The last request of the busy client arrives, and its response stays unacknowledged.
    await bed.lan.dropOneWay(node.machine, laptop);
    await delay(420_000);
    assert.equal(await count(), 2);
    await until('both regions are freed', async () => (await count()) === 0, 180_000);
  });
});
