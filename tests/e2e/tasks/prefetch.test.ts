/** End-to-end test of a batch whose transfers overlap with its commands, on a node with a slow link. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describe('a batch on a node with one CPU and a slow link', () => {
  let bed: TestBed;
  let controller: MusterNode;
  useTestBed(async (testBed) => {
    bed = testBed;
    const env = { MUSTER_WORKER_CPUS: '1', MUSTER_WORKER_TRANSFER_RATE_MAX: '500k' };
    [controller] = await bed.cluster(['controller', 'far'], { env });
  });

  test('later items are fetched ahead, run one at a time, and make way for other work', async () => {
    const cwd = await bed.sharedDirectory('photos');
    const contents = new Map(
      Array.from({ length: 14 }, (_, at) => [`${at}.raw`, randomBytes(400_000)]),
    );
    for (const [name, content] of contents) writeFileSync(join(cwd, name), content);
    // An item runs for longer than an ordinary bundle may wait.
    const script =
      'date +%s%3N; sleep 1.5; cat {} {} | tail -c +2 | head -c 400000 >{}.out; date +%s%3N';
    const batch = controller.muster(['map', '--on', 'far', script, ':::', ...contents.keys()], {
      cwd,
    });
    const client = await controller.client();
    const tasksIn = async (state: TaskView['state']) => await client.all('GET /tasks', { state });
    await until('four items are on the node', async () => {
      const placed = [...(await tasksIn('assigned')), ...(await tasksIn('running'))];
      return new Set(placed.map(({ id }) => id)).size >= 4;
    });
    const other = await controller.expect(
      'run',
      '--on',
      'far',
      '--priority',
      'high',
      '--',
      'date',
      '+%s%3N',
    );
    const { exitCode, stdout, stderr } = await batch;
    assert.equal(exitCode, 0, stderr);

    for (const [name, content] of contents) {
      const rotated = Buffer.concat([content.subarray(1), content.subarray(0, 1)]);
      assert.ok(readFileSync(join(cwd, `${name}.out`)).equals(rotated), name);
    }
    const spans = [...stdout.matchAll(/(\d+)\n(\d+)\n/g)].map(([, from, to]) => [from, to]);
    const times = [...spans.map((span) => span.map(Number)), [Number(other)]]
      .toSorted(([a = 0], [b = 0]) => a - b)
      .flat();
    assert.equal(spans.length, contents.size);
    assert.deepEqual(
      times,
      times.toSorted((a, b) => a - b),
      'no two commands overlap',
    );
    const completed = await tasksIn('completed');
    assert.ok(
      completed.some(({ attempt }) => attempt > 1),
      'an item was recalled',
    );
  });
});
