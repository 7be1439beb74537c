/** Tests reservations, measurement and packing on a node with simulated GPUs, whose processes are real. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { GpuView } from '../../../src/client/client.ts';
import { until } from '../../support/until.ts';
import { FakeGpus, plugInDrmGpus } from '../support/fake-gpus.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { type TestBed, useTestBed } from '../support/test-bed.ts';

const outOfMemory = 'echo "torch.OutOfMemoryError: CUDA out of memory." >&2; exit 1';

describe('tasks that share a GPU', () => {
  let bed: TestBed;
  let node: MusterNode;
  let gpus: FakeGpus;

  /** Lists the processes that sleep for these times on the GPU, with their sizes in MiB. */
  async function allocate(sizes: Readonly<Record<number, number>>): Promise<number[]> {
    const pids = [];
    for (const seconds of Object.keys(sizes))
      pids.push(
        Number(
          await until('the process runs', () =>
            node.machine.expect('pgrep', '-fx', `sleep ${seconds}`),
          ),
        ),
      );
    const mebibytes = Object.values(sizes);
    await gpus.setProcesses(pids, mebibytes);
    await gpus.setGpus(['3090', '1070'], 24_400 - mebibytes.reduce((a, b) => a + b, 0));
    return pids;
  }
  const failureOf = async (...args: readonly string[]) =>
    (await node.muster(['run', ...args])).stderr;

  useTestBed(async (created) => {
    bed = created;
    node = await bed.node('rig');
    gpus = await FakeGpus.plugIn(node.machine);
    await allocate({});
    await node.machine.expect(
      'sh',
      '-ec',
      'mount -t tmpfs -o mode=755 opt /opt; mkdir -m 755 -p /opt/pytorch/bin; chmod 755 /opt/pytorch',
    );
    const env = {
      PATH: `/opt/pytorch/bin:${gpus.path}`,
      CUDA_VISIBLE_DEVICES: '0',
      MUSTER_WORKER_CPUS: '8',
    };
    await node.up({ env });
  });

  test('a GPU that the owner keeps back gets no task, and an idle one has its nominal size', async () => {
    const listed = await node.json<GpuView[]>('gpus');
    assert.deepEqual(
      listed.map((gpu) => gpu.is_kept_back),
      [undefined, true],
    );
    assert.match(
      await failureOf('--gpus', '2', '--', 'true'),
      /GPU 1 cannot be used: it is kept back/,
    );
    await node.expect('run', '--gpu-memory', '24g', '--', 'true');
  });

  test('frameworks get their share, unless the task sets it', async () => {
    const flags = ['--gpu-memory', '12g', '--env', 'CUPY_GPU_MEMORY_LIMIT=1'];
    const names = ['XLA_PYTHON_CLIENT_MEM_FRACTION', 'CUPY_GPU_MEMORY_LIMIT'];
    assert.equal(
      (await node.expect('run', ...flags, '--', 'printenv', ...names)).trim(),
      '0.4772\n1',
    );
  });

  test('a task that takes a reservation is stopped, and its victim runs again without a retry', async () => {
    const script = `[ "$MUSTER_ATTEMPT_NUMBER" = 1 ] || exit 0; sleep 1001; ${outOfMemory}`;
    const good = await node.submit(['--gpu-memory', '16g'], 'sh', '-c', script);
    const greedy = await node.submit(['--gpu-memory', '2g'], 'sleep', '1002');
    const [pid] = await allocate({ 1001: 300, 1002: 1536 });
    await until('the use is measured', async () => /1\.5 GiB/.test(await node.expect('stats')));
    await allocate({ 1001: 300, 1002: 20_480 });
    const stopped = await node.untilTask(
      greedy,
      'it is stopped',
      ({ state }) => state === 'failed',
    );
    await node.machine.expect('kill', String(pid));
    assert.match(
      stopped.reason ?? '',
      /used 20 GiB of GPU memory although it had reserved 2 GiB.*--gpu-memory/,
    );
    await allocate({});
    await node.expect('wait', good);
    assert.equal((await node.task(good)).attempt, 2);
    assert.match(await node.expect('show', greedy), /gpu memory peak +20 GiB\n.*gpu load +7 %/i);
    assert.match(await node.expect('usage'), /20 GiB/);
  });

  test('items join the first one once it has been measured', async () => {
    const items = ['2001', '2002', '2003'];
    await node.expect('map', '--detach', '--gpu-memory', 'auto', 'sleep', '{}', ':::', ...items);
    const running = async () =>
      (await node.json<unknown[]>('tasks', 'list', '--state', 'running')).length;
    await until('one item runs', async () => (await running()) === 1);
    await allocate({ 2001: 1024 });
    await until('all items run', async () => (await running()) === items.length);
    await node.expect('stop', 'g1');
    await allocate({});
  });

  test('a batch that leaves whole GPUs idle names the flag that would help', async () => {
    const { stderr } = await node.muster(['map', '--gpus', '1', 'sleep', '{}', ':::', '3', '3']);
    assert.match(stderr, /the GPUs were busy 7 % of the time; .* add --gpu-memory auto/);
  });

  test('errors name the missing flag, and an environment that the sandbox hides', async () => {
    assert.match(
      await failureOf('--', 'sh', '-c', 'echo No CUDA GPUs are available >&2; exit 1'),
      /add --gpus 1/,
    );
    assert.match(
      await failureOf('--gpu-memory', '2g', '--', 'sh', '-c', outOfMemory),
      /raise --gpu-memory/,
    );
    assert.match(
      await failureOf('--gpu-memory', 'auto', '--', 'sh', '-c', outOfMemory),
      /it ran alone on a GPU of rig/,
    );
    const remedy = /add "pytorch" to worker\.opt_directories/;
    assert.match(await failureOf('--', '/opt/pytorch/bin/python3'), remedy);
    assert.match(await failureOf('--', 'sh', '-c', 'echo ModuleNotFoundError >&2; exit 1'), remedy);
    assert.match((await node.muster(['doctor'])).stdout.replace(/\s+/g, ' '), remedy);
  });

  test('a function that runs out of GPU memory is called again in a new worker', async () => {
    const program = `import muster, os
def call(number):
    if os.environ["MUSTER_ATTEMPT_NUMBER"] == "1":
        raise RuntimeError("CUDA out of memory. Tried to allocate 3.00 GiB.")
    return 2 * number
with muster.connect() as cluster:
    print(list(cluster.map(call, [1, 2], gpu_memory="auto", workers=1)))`;
    const neighbour = await node.submit(['--gpu-memory', '1g'], 'sleep', '1000');
    const env = { ...node.env, PYTHONPATH: join(import.meta.dirname, '../../../clients/python') };
    const { stdout, stderr } = await node.machine.execute('python3', ['-B', '-c', program], {
      env,
    });
    assert.equal(stdout, '[2, 4]\n', stderr);
    await node.expect('stop', neighbour);
  });

  for (const user of ['root', 'nobody']) {
    test(`with Landlock as ${user}, a task can list /dev/dri, and a failed self-test is a problem`, async () => {
      const laptop = await bed.node(user);
      await plugInDrmGpus(laptop.machine);
      const prepare =
        'chmod 666 /dev/kfd /dev/dri/renderD128; chmod 0 /dev/dri/renderD129; mount --bind /dev/null "$(command -v bwrap)"';
      await laptop.machine.expect('sh', '-ec', prepare);
      await laptop.machine.expect('install', '-d', '-o', user, laptop.home);
      await laptop.up(user === 'root' ? {} : { uid: 65_534 });
      await until('the GPUs have been tested', async () => {
        const tests = (await laptop.json<GpuView[]>('gpus')).map(
          (gpu) => gpu.self_tests?.[0]?.state,
        );
        return tests.join() === 'passed,failed';
      });
      assert.match(await laptop.expect('run', '--gpus', '1', '--', 'ls', '/dev/dri'), /renderD128/);
      assert.match(await laptop.expect('status'), /GPU 1 on \w+ fails its self-test/);
    });
  }
});
