/** End-to-end tests of job arrays: `muster run --array`, `muster run --each` and `muster map`. */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { JobArrayView } from '../../../src/core/tasks/arrays/api.ts';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

describe('job arrays', () => {
  let bed: TestBed;
  let controller: MusterNode;
  let other: MusterNode;

  useTestBed(async (testBed) => {
    bed = testBed;
    [controller, other] = await bed.cluster(['controller', 'other']);
  });

  const array = async (id: string) => await controller.json<JobArrayView>('arrays', 'show', id);

  test('a detached array survives a controller kill, and each element ends once', async () => {
    const script = 'echo $MUSTER_INDEX; test $MUSTER_INDEX != 30';
    const id = (
      await controller.expect('run', '--detach', '--array', '10-200:10', '--', 'sh', '-c', script)
    ).trim();
    await until('some elements have ended', async () => (await array(id)).done > 2);
    await controller.kill();
    await controller.up();
    const { exitCode, stdout } = await controller.muster(['tasks', 'logs', id, '--follow']);
    assert.equal(exitCode, 0);
    const all = Array.from({ length: 20 }, (_, at) => String(10 * (at + 1)));
    const numbers = stdout.trim().split('\n');
    assert.deepEqual(numbers.toSorted(), all.toSorted());
    const { state, count, done, failed } = await array(id);
    assert.deepEqual([state, count, done, failed], ['failed', 20, 19, 1]);
    await controller.expect('tasks', 'retry', id);
    assert.equal((await controller.muster(['tasks', 'wait', id])).exitCode, 1);
    assert.equal((await controller.json<unknown[]>('tasks', 'list', '--array', id)).length, 21);
  });

  test("map keeps the input order, and uploads and fetches each element's files", async () => {
    const directory = await bed.sharedDirectory('map');
    const file = (name: string) => join(directory, name);
    await writeFile(file('a b.txt'), '1\n');
    await writeFile(file('c.txt'), '2\n');
    const fileFlags = ['--input', '{}:{/}', '--output', 'out/{/.}', '--output-dir', directory];
    const script = 'mkdir out; cat {/} {/} > "out/{/.}"; echo {#} {/.}';
    const { exitCode, stdout, stderr } = await controller.muster(
      ['map', '--keep-order', ...fileFlags, script],
      { stdin: `${file('a b.txt')}\n${file('c.txt')}\n` },
    );
    assert.equal(exitCode, 0, stderr);
    assert.equal(stdout, '1 a b\n2 c\n');
    assert.equal(await readFile(file('out/a b'), 'utf8'), '1\n1\n');
  });

  test('--each runs once per node and prefixes output with the node name', async () => {
    const { stdout } = await controller.muster(['run', '--each', '--', 'sh', '-c', 'echo here']);
    assert.deepEqual(stdout.trim().split('\n').toSorted(), ['controller: here', 'other: here']);
  });

  test('a file that one node of an --each array lacks fails the task that reads it', async () => {
    const script = 'mkdir out; touch out/$MUSTER_NODE';
    const each = ['run', '--detach', '--each', '--output', 'out', '--', 'sh', '-c', script];
    const input = `${(await controller.expect(...each)).trim()}:out/other`;
    const { stderr } = await controller.muster(['run', '--input', input, '--', 'true']);
    assert.match(stderr, /did not produce out\/other/);
  });

  test('map accepts an index range, and fetch fails when no outputs were declared', async () => {
    const count = ['--array', '1-3', '--keep-order', 'echo "n$MUSTER_INDEX"'];
    const { stdout } = await controller.muster(['map', ...count]);
    assert.equal(stdout, 'n1\nn2\nn3\n');
    const { exitCode, stderr } = await controller.muster(['map', '--array', '1-3', 'echo {}']);
    assert.deepEqual([exitCode, /without \{\} placeholders/.test(stderr)], [2, true]);
    const [newest] = await controller.json<JobArrayView[]>('arrays', 'list');
    const id = newest?.id ?? '';
    const fetched = await controller.muster(['fetch', id]);
    assert.deepEqual([fetched.exitCode, /need --all/.test(fetched.stderr)], [6, true]);
    assert.equal((await controller.muster(['tasks', 'logs', id, '-n', '2'])).exitCode, 2);
    const unsatisfiable = await controller.muster(['run', '--tag', 'none', '--', 'true']);
    assert.match(
      unsatisfiable.stderr,
      /(controller, other|other, controller): tags – the node has no tag none$/m,
    );
  });

  test('logs prints the long stdout of a node that has stopped', async () => {
    const id = (await controller.expect('run', '--detach', '--each', '--', 'seq', '5000')).trim();
    await controller.expect('tasks', 'wait', id);
    await other.down();
    const { exitCode, stdout, stderr } = await controller.muster(['logs', id]);
    assert.deepEqual([exitCode, stdout.match(/^other: /gm)?.length], [0, 5000], stderr);
  });
});
