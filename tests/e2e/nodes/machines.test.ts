/** End-to-end tests of machine information, metrics and GPU scheduling, using fake GPUs. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type {
  GpuView,
  NodeDetailView,
  NodeMetricsView,
} from '../../../src/core/nodes/api/nodes.ts';
import type { ExplanationView } from '../../../src/core/tasks/api/tasks.ts';
import { until } from '../../support/until.ts';
import { FakeGpus, gtx1070, rtx3090 } from '../support/fake-gpus.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

describe('machines and their GPUs', () => {
  let rig: MusterNode;
  let gpus: FakeGpus;
  let shared: string;

  const table = () => rig.json<GpuView[]>('gpus');
  /** Polls the metrics endpoint, which also makes the node sample its metrics every second. */
  const untilGpus = (label: string, predicate: (all: readonly GpuView[]) => boolean) =>
    until(label, async () => predicate((await rig.json<NodeMetricsView>('metrics', 'rig')).gpus));
  /** Runs a shell script as a task and returns its stdout. */
  const stdoutOf = (flags: readonly string[], script: string) =>
    rig.expect('run', ...flags, '--', 'sh', '-c', script);
  /**
   * Starts a task that holds the requested resources until it is cancelled, and returns its ID once
   * it is running.
   */
  const startHolder = async (...flags: readonly string[]) => {
    const id = await rig.submit(flags, 'sleep', '600');
    await rig.untilTask(id, 'runs', ({ state }) => state === 'running');
    return id;
  };
  const cancel = async (id: string) => {
    await rig.expect('tasks', 'cancel', id);
    await rig.untilTask(id, 'is cancelled', ({ state }) => state === 'cancelled');
  };

  useTestBed(async (bed) => {
    rig = await bed.node('rig');
    gpus = await FakeGpus.plugIn(rig.machine);
    shared = await bed.sharedDirectory('shared');
    await rig.up({ env: { PATH: gpus.path } });
    await until('the node is online', async () => (await rig.status()).nodes.online === 1);
  });

  test('a node reports its hardware and metrics', async () => {
    await until(
      'the first metrics arrive',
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

  test('a node samples every second while a client is watching its metrics', async () => {
    const points = async () =>
      (await rig.json<NodeMetricsView>('metrics', 'rig')).recent.at_ms.length;
    const before = await points();
    // At the sampling rate of an unwatched node, only three points would arrive before the timeout.
    await until('there are five more points', async () => (await points()) >= before + 5);
  });

  test('both GPUs appear in the GPU list and the status', async () => {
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

  test('a task sees only its assigned GPU, and a task without a GPU sees none', async () => {
    const script = 'echo "$CUDA_VISIBLE_DEVICES,$NVIDIA_VISIBLE_DEVICES"; ls /dev | grep nvidia';
    const expected = `0,${rtx3090}\nnvidia-uvm\nnvidia0\nnvidiactl\n`;
    assert.equal(await stdoutOf(['--gpus', '1'], script), expected);
    assert.equal(await stdoutOf([], `${script}; true`), ',void\n');
    // A task cannot override this variable.
    const env = ['--env', `CUDA_VISIBLE_DEVICES=${rtx3090}`];
    assert.equal(await stdoutOf(env, 'echo "$CUDA_VISIBLE_DEVICES"'), '\n');
  });

  test('a task waits for a reserved GPU, and `why` reports the reservation', async () => {
    const holder = await startHolder('--gpus', '2');
    const waiting = await rig.submit(['--gpus', '1'], 'true');
    const { nodes } = await rig.json<ExplanationView>('why', waiting);
    const rule = nodes[0]?.rules.find(({ rule: name }) => name === 'gpus');
    assert.equal(rule?.pass, false);
    assert.match(rule?.detail ?? '', /^needs 1 GPU for exclusive use: GPU 0 is held by a task/);
    await cancel(holder);
    await rig.untilTask(waiting, 'has run', ({ state }) => state === 'completed');
  });

  test('tasks share a GPU by memory, and GPU processes are attributed to their task', async () => {
    const gpuFlags = ['--gpu-memory', '10g', '--isolation', 'none'];
    const pidFile = join(shared, 'pid');
    const script = `echo $$ >${pidFile}; exec sleep 600`;
    const first = await rig.submit(gpuFlags, 'sh', '-c', script);
    await rig.untilTask(first, 'runs', ({ state }) => state === 'running');
    const second = await startHolder(...gpuFlags);
    const third = await rig.submit(gpuFlags, 'true');
    // The file exists briefly before its content is written.
    const pid = await until(
      'the PID is written',
      async () => Number(await readFile(pidFile, 'utf8')) || undefined,
    );
    await gpus.setProcesses([pid]);
    await untilGpus(
      'the process is attributed to the task',
      ([gpu]) => gpu?.processes?.[0]?.task_id === first,
    );
    const [gpu] = await table();
    assert.deepEqual(gpu?.reserved_by.map(({ task_id: id }) => id).sort(), [first, second].sort());
    assert.equal((await rig.task(third)).state, 'queued');
    await gpus.setProcesses([]);
    await Promise.all([first, second].map(cancel));
    await rig.untilTask(third, 'has run', ({ state }) => state === 'completed');
  });

  test('GPU memory used by another program is not allocated until it is freed', async () => {
    await gpus.setGpus(['3090', '1070'], 2000);
    await untilGpus('the GPU memory is full', ([gpu]) => (gpu?.memory_free_bytes ?? 0) < 2 ** 31);
    const waiting = await rig.submit(['--gpu-memory', '12g'], 'true');
    assert.equal((await rig.task(waiting)).state, 'queued');
    await gpus.setGpus(['3090', '1070']);
    await rig.untilTask(waiting, 'has run', ({ state }) => state === 'completed');
  });

  test('a killed daemon restores the GPU reservations of its tasks', async () => {
    const holder = await startHolder('--gpus', '1');
    await rig.kill();
    await rig.up({ env: { PATH: gpus.path } });
    await rig.untilTask(holder, 'still runs', ({ state }) => state === 'running');
    await untilGpus('the task holds its GPU', ([gpu]) => gpu?.reserved_by[0]?.task_id === holder);
    assert.equal(await stdoutOf(['--gpus', '1'], 'echo $NVIDIA_VISIBLE_DEVICES'), `${gtx1070}\n`);
    await cancel(holder);
  });

  test('a GPU that falls off the bus is shown as lost and gets no work', async () => {
    await gpus.setGpus(['3090']);
    await untilGpus('the GPU is lost', ([, gpu]) => gpu?.state === 'lost');
    assert.match(await rig.expect('status'), /^GPUS +0 of 1 reserved$/m);
    const { exitCode, stderr } = await rig.muster(['run', '--gpus', '2', '--', 'true']);
    assert.equal(exitCode, 1);
    assert.match(stderr, /gpu-kind – needs 2 GPUs for exclusive use; usable GPUs on the node: 1/);
    await gpus.setGpus(['3090', '1070']);
    await untilGpus('the GPU is back', ([, gpu]) => gpu?.state === 'ok');
  });
});
