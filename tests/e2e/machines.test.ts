import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { GpuView, NodeDetailView, NodeMetricsView } from '../../src/cluster/nodes/api.ts';
import type { ExplanationView } from '../../src/tasks/api/tasks.ts';
import { until } from '../support/until.ts';
import { FakeGpus, gtx1070, rtx3090 } from './support/fake-gpus.ts';
import type { MusterNode } from './support/muster-node.ts';
import { useTestBed } from './support/test-bed.ts';

describe('machines and their GPUs', () => {
  let rig: MusterNode;
  let gpus: FakeGpus;
  let shared: string;

  const table = () => rig.json<GpuView[]>('gpus');
  /** Who asks in this way looks, so that the node measures itself every second. */
  const untilGpus = (what: string, isSo: (all: readonly GpuView[]) => boolean) =>
    until(what, async () => isSo((await rig.json<NodeMetricsView>('metrics', 'rig')).gpus));
  /** What a task on the rig prints. */
  const printed = (flags: readonly string[], script: string) =>
    rig.expect('run', ...flags, '--', 'sh', '-c', script);
  /** A task that holds what it asked for until it is cancelled; resolves when it runs. */
  const holding = async (...flags: readonly string[]) => {
    const id = await rig.submit(flags, 'sleep', '600');
    await rig.untilTask(id, 'runs', ({ state }) => state === 'running');
    return id;
  };
  const cancel = async (id: string) => {
    await rig.expect('tasks', 'cancel', id);
    await rig.untilTask(id, 'is gone', ({ state }) => state === 'cancelled');
  };

  useTestBed(async (bed) => {
    rig = await bed.node('rig');
    gpus = await FakeGpus.plugIn(rig.machine);
    shared = await bed.sharedDirectory('shared');
    await rig.up({ env: { PATH: gpus.path } });
    await until('it is online', async () => (await rig.status()).nodes.online === 1);
  });

  test('a node tells what its machine is, and how it is doing', async () => {
    await until(
      'it is measured',
      async () => 'uptime' in (await rig.json<NodeDetailView>('nodes', 'show', 'rig')).metrics,
    );
    const { machine, metrics, tags } = await rig.json<NodeDetailView>('nodes', 'show', 'rig');
    const cpuinfo = await readFile('/proc/cpuinfo', 'utf8');
    assert.equal(machine?.cpu.threads, cpuinfo.match(/^processor/gm)?.length);
    assert.equal(machine?.kernel, (await rig.machine.expect('uname', '-r')).trim());
    assert.ok(machine?.interfaces.some(({ addresses }) => addresses.length > 0));
    assert.ok((metrics.memory_usage ?? 0) > 0 && (metrics.disk_free_bytes ?? 0) > 0);
    for (const tag of ['linux', 'gpu_compute', 'cuda', 'nvidia-smi', 'worker']) {
      assert.ok(tags.includes(tag), tag);
    }
    const text = await rig.expect('nodes', 'show', 'rig');
    assert.match(text, /^SYSTEM +\S/m);
    assert.match(text, /^GPUS +0: GeForce RTX 3090/m);
  });

  test('who looks at a node sees it every second', async () => {
    const points = async () =>
      (await rig.json<NodeMetricsView>('metrics', 'rig')).recent.at_ms.length;
    const before = await points();
    // At the pace of a node that nobody looks at, it would be three.
    await until('there are five more points', async () => (await points()) >= before + 5);
  });

  test('both GPUs are in the table and in the status', async () => {
    const all = await table();
    assert.deepEqual(
      all.map(({ id, model, uuid, state }) => [id, model, uuid, state]),
      [
        [0, 'GeForce RTX 3090', rtx3090, 'ok'],
        [1, 'GeForce GTX 1070', gtx1070, 'ok'],
      ],
    );
    assert.match(await rig.expect('status'), /^GPUS +0 of 2 reserved$/m);
  });

  test('a task sees the GPU that is its own, and one without a GPU sees none', async () => {
    const script = 'echo "$CUDA_VISIBLE_DEVICES,$NVIDIA_VISIBLE_DEVICES"; ls /dev | grep nvidia';
    const own = `0,${rtx3090}\nnvidia-uvm\nnvidiactl\n`;
    assert.equal(await printed(['--gpus', '1'], script), own);
    assert.equal(await printed([], `${script}; true`), ',void\n');
    // Not for the task to say.
    const env = ['--env', `CUDA_VISIBLE_DEVICES=${rtx3090}`];
    assert.equal(await printed(env, 'echo "$CUDA_VISIBLE_DEVICES"'), '\n');
  });

  test('a held GPU is waited for, and why says by whom', async () => {
    const holder = await holding('--gpus', '2');
    const waiting = await rig.submit(['--gpus', '1'], 'true');
    const { nodes } = await rig.json<ExplanationView>('why', waiting);
    const rule = nodes[0]?.rules.find(({ rule: name }) => name === 'gpus');
    assert.equal(rule?.pass, false);
    assert.match(rule?.detail ?? '', /^needs 1 GPU alone: GPU 0 is held by a task/);
    await cancel(holder);
    await rig.untilTask(waiting, 'has run', ({ state }) => state === 'completed');
  });

  test('tasks share a GPU by memory, and a process on it is known as theirs', async () => {
    const ask = ['--gpu-memory', '10g', '--isolation', 'none'];
    const pidFile = join(shared, 'pid');
    const script = `echo $$ >${pidFile}; exec sleep 600`;
    const first = await rig.submit(ask, 'sh', '-c', script);
    await rig.untilTask(first, 'runs', ({ state }) => state === 'running');
    const second = await holding(...ask);
    const third = await rig.submit(ask, 'true');
    // The file is there a moment before its content.
    const pid = await until(
      'its pid is known',
      async () => Number(await readFile(pidFile, 'utf8')) || undefined,
    );
    await gpus.runs([pid]);
    await untilGpus('its process is seen', ([gpu]) => gpu?.processes?.[0]?.task_id === first);
    const [gpu] = await table();
    assert.deepEqual(gpu?.reserved_by.map(({ task_id: id }) => id).sort(), [first, second].sort());
    assert.equal((await rig.task(third)).state, 'queued');
    await gpus.runs([]);
    await Promise.all([first, second].map(cancel));
    await rig.untilTask(third, 'has run', ({ state }) => state === 'completed');
  });

  test('memory that another program uses is not given away, until it is free', async () => {
    await gpus.show(['3090', '1070'], 2000);
    await untilGpus('it is full', ([gpu]) => (gpu?.memory_free_bytes ?? 0) < 2 ** 31);
    const waiting = await rig.submit(['--gpu-memory', '12g'], 'true');
    assert.equal((await rig.task(waiting)).state, 'queued');
    await gpus.show(['3090', '1070']);
    await rig.untilTask(waiting, 'has run', ({ state }) => state === 'completed');
  });

  test('a daemon that is killed comes back with its tasks on their GPUs', async () => {
    const holder = await holding('--gpus', '1');
    await rig.kill();
    await rig.up({ env: { PATH: gpus.path } });
    await rig.untilTask(holder, 'still runs', ({ state }) => state === 'running');
    await untilGpus('it holds its GPU', ([gpu]) => gpu?.reserved_by[0]?.task_id === holder);
    assert.equal(await printed(['--gpus', '1'], 'echo $NVIDIA_VISIBLE_DEVICES'), `${gtx1070}\n`);
    await cancel(holder);
  });

  test('a GPU that falls off the bus is shown as lost and gets no work', async () => {
    await gpus.show(['3090']);
    await untilGpus('it is lost', ([, gpu]) => gpu?.state === 'lost');
    assert.match(await rig.expect('status'), /^GPUS +0 of 1 reserved$/m);
    const { exitCode, stderr } = await rig.muster(['run', '--gpus', '2', '--', 'true']);
    assert.equal(exitCode, 1);
    assert.match(stderr, /gpu-kind – needs 2 GPUs alone; it lends 1/);
    await gpus.show(['3090', '1070']);
    await untilGpus('it is back', ([, gpu]) => gpu?.state === 'ok');
  });
});
