/** End-to-end tests of batches on machines that differ in their speed, their programs and their links. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, untilOnline, useTestBed } from '../support/test-bed.ts';

const works = 'echo "$1 $MUSTER_NODE"';
const items = Array.from({ length: 12 }, (_, at) => String(at));

describe('unequal machines', () => {
  let bed: TestBed;
  /** The faster node is the one that lacks `resize`, and on which `render` is broken. */
  let desktop: MusterNode;

  async function nodeWith(name: string, programs: Readonly<Record<string, string>>) {
    const node = await bed.node(name);
    const directory = await bed.sharedDirectory(`${name}-programs`);
    for (const [program, script] of Object.entries(programs))
      await writeFile(join(directory, program), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    await node.machine.expect('mount', '--bind', directory, '/usr/local/bin');
    return node;
  }

  useTestBed(async (testBed) => {
    bed = testBed;
    desktop = await nodeWith('desktop', { render: 'echo "cannot load plugin" >&2; exit 1' });
    await desktop.up({ env: { MUSTER_WORKER_CPUS: '2' } });
    const { code } = await (await desktop.client()).request('POST /join/codes');
    const pi = await nodeWith('pi', { render: works, resize: works });
    // The scheduler limits the ratio of two speeds to 256, which a lower one would exceed beside a fast CPU.
    await pi.up({ join: code, env: { MUSTER_WORKER_CPUS: '2', MUSTER_WORKER_SPEED: '0.04' } });
    await untilOnline(desktop, 2);
  });

  test('a node measures its speed unless it is set, and jobs go to the faster node', async () => {
    await until('both nodes have reported a speed', async () =>
      (await desktop.nodes()).every(({ speed }) => speed !== undefined),
    );
    assert.match(await desktop.expect('nodes', 'list'), /^pi .* 0\.04× /m);
    const where = await desktop.expect('map', 'echo $MUSTER_NODE # {}', ':::', 'a', 'b', 'c');
    assert.equal(where, 'desktop\n'.repeat(3));
  });

  test('a command moves to the node that has its program, with its standard input', async () => {
    assert.equal(await desktop.expect('run', '--', 'resize', 'a'), 'a pi\n');
    const piped = await desktop.muster(['run', '--', 'sh', '-c', 'resize a && cat'], {
      stdin: 'b\n',
    });
    assert.deepEqual([piped.exitCode, piped.stdout], [0, 'a pi\nb\n'], piped.stderr);
    const { exitCode, stderr } = await desktop.muster(['map', 'resize {}', ':::', ...items]);
    assert.equal(exitCode, 0, stderr);
    assert.match(stderr, /12 completed on pi; desktop was avoided: .*command not found: resize/);
  });

  test('a typo fails and names the nodes, or says at once which node it waits for', async () => {
    const { exitCode, stderr } = await desktop.muster(['run', '--', 'rezise']);
    assert.equal(exitCode, 127);
    assert.match(stderr, /command not found: rezise.*\(tried desktop, pi\)/);
    const blocker = await desktop.submit(['--on', 'pi', '--cpus', '2'], 'sleep', '600');
    const waiting = [
      ['run', '--', 'rezise'],
      ['map', 'rezise {}', ':::', 'a'],
    ].map((args) => desktop.start(args));
    const notice = /waiting: .*desktop: .*command not found: rezise.*all 2 CPUs of pi are reserved/;
    await until('both commands have explained their wait', () =>
      waiting.every((command) => notice.test(command.stderr)),
    );
    await desktop.expect('cancel', blocker);
    const ends = await Promise.all(waiting.map((command) => command.ended));
    assert.deepEqual(
      ends.map((end) => end.exitCode),
      [127, 1],
    );
  });

  test('a broken program costs a few items, and the printed retry completes them', async () => {
    const { exitCode, stdout, stderr } = await desktop.muster([
      'map',
      'render {}',
      ':::',
      ...items,
    ]);
    assert.equal(exitCode, 1);
    assert.ok(stdout.trim().split('\n').length >= items.length - 6, stderr);
    assert.match(stderr, /completed on pi; desktop was avoided: .*cannot load plugin/);
    const [, id = ''] = /tasks retry (g\d+)/.exec(stderr) ?? assert.fail(stderr);
    await desktop.expect('tasks', 'retry', id);
    await desktop.expect('tasks', 'wait', id);
    assert.match(await desktop.expect('arrays', 'show', id), /12 completed on pi/);
    const fetched = await desktop.muster(['fetch', id]);
    assert.doesNotMatch(fetched.stderr, /failed on desktop/, 'the replaced tasks are not fetched');
  });

  test('the retry of a single task prefers another node', async () => {
    const failed = await desktop.submit([], 'render', 'a');
    await desktop.muster(['tasks', 'wait', failed]);
    const id = (await desktop.expect('tasks', 'retry', failed)).trim();
    await desktop.expect('tasks', 'wait', id);
    assert.equal((await desktop.task(id)).node, 'pi');
  });
});

describe('a node behind a slow link', () => {
  let desktop: MusterNode;
  let cwd: string;
  /** The link needs a minute for each item, and the desktop needs three seconds. */
  const itemBytes = 30e6;
  const names = ['a', 'b', 'c', 'd'];

  useTestBed(async (bed) => {
    const env = { MUSTER_WORKER_CPUS: '2', MUSTER_WORKER_SPEED: '1' };
    desktop = await bed.node('desktop');
    await desktop.up({ env });
    const { code } = await (await desktop.client()).request('POST /join/codes');
    await (await bed.node('laptop')).up({ join: code, env });
    await untilOnline(desktop, 2);
    const shape = 'tc qdisc add dev eth0 root tbf rate 4mbit burst 32k latency 50ms';
    await desktop.machine.expect('sh', '-c', shape);
    cwd = await bed.sharedDirectory('job');
    for (const name of names) await writeFile(join(cwd, name), randomBytes(itemBytes));
  });

  function python(results: string) {
    const program = `import muster, os, time
def work(data): time.sleep(3); return os.environ["MUSTER_NODE"]
items = [open(name, "rb").read() for name in ${JSON.stringify(names)}]
with muster.connect() as cluster: print(*${results}, sep="\\n")`;
    const env = {
      ...desktop.env,
      PYTHONPATH: join(import.meta.dirname, '../../../clients/python'),
    };
    return desktop.machine.execute('python3', ['-B', '-c', program], { env, cwd });
  }

  const batches = {
    'muster map': () =>
      desktop.muster(['map', '--input', '{}', 'sleep 3; echo $MUSTER_NODE # {}', ':::', ...names], {
        cwd,
      }),
    'Python’s map': () => python('cluster.map(work, items)'),
    'Python’s executor': () => python('cluster.executor().map(work, items)'),
  };
  for (const [name, run] of Object.entries(batches))
    test(`${name} takes back the items that the node is still receiving`, async () => {
      const { stdout, stderr } = await run();
      assert.equal(stdout, 'desktop\n'.repeat(names.length), stderr);
    });
});
