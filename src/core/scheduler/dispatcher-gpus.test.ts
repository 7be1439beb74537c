/** Tests of GPU scheduling in the dispatcher and the executor. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Gpu } from '../../domain/nodes/inventory.ts';
import { TestWorker } from '../worker/testing.ts';
import { TestCluster, testGpu } from './testing/cluster.ts';

const gib = 2 ** 30;
const oneGpu = { resources: { gpus: 1 } };

const heldBy = (cluster: TestCluster, taskId: string) =>
  cluster.dispatcher.view.node('a')?.gpus.reservations.of(taskId);

function heartbeat(cluster: TestCluster, gpus: Gpu[]): void {
  const data = { system_metrics: {}, gpus, status: 'online', active_tasks: 0, last_activity: null };
  cluster.receiveFrom('a', { message_type: 'heartbeat', data: { ...data, status: 'online' } });
}

test('each task is assigned its own GPU, which is freed when the task ends', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 2 });
  const [first, second, third] = [1, 2, 3].map(() => cluster.submit(oneGpu));
  const { sends } = cluster.commit();
  const assigned = sends.map(({ draft }) =>
    draft.message_type === 'task_assign' ? draft.data.task.gpus : undefined,
  );
  assert.deepEqual(assigned, [['GPU-0'], ['GPU-1']]);
  assert.equal(cluster.state(third ?? ''), 'queued');
  cluster.end(first ?? '');
  assert.deepEqual(heldBy(cluster, third ?? ''), ['GPU-0']);
  assert.deepEqual(heldBy(cluster, second ?? ''), ['GPU-1']);
});

test('a task that waits for GPU memory starts when another program frees it', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 1 });
  heartbeat(cluster, [testGpu(0, { memory_free_bytes: gib })]);
  const waiting = cluster.add({ resources: { gpu_memory_bytes: 4 * gib } });
  assert.equal(cluster.state(waiting), 'queued');
  heartbeat(cluster, [testGpu(0)]);
  assert.equal(cluster.state(waiting), 'assigned');
});

test('a GPU that is lost gets no new work', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 1 });
  heartbeat(cluster, [testGpu(0, { state: 'lost' })]);
  assert.equal(cluster.state(cluster.add(oneGpu)), 'queued');
});

test('attempts keep their GPUs across a controller restart', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 2 });
  const running = cluster.add(oneGpu);
  cluster.start(running);
  cluster.restart();
  const attempt = { task_id: running, attempt: 1, state: 'running' as const, gpus: ['GPU-0'] };
  cluster.register('a', { gpus: 2, attempts: [attempt] });
  const next = cluster.add(oneGpu);
  assert.deepEqual([heldBy(cluster, running), heldBy(cluster, next)], [['GPU-0'], ['GPU-1']]);
});

test('the explanation reports unavailable GPUs per node', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 1 });
  cluster.add(oneGpu);
  const [verdict] = cluster.dispatcher.view.explain(cluster.at.wallMs, {
    command: ['x'],
    ...oneGpu,
  }).nodes;
  const rule = verdict?.rules.find(({ pass }) => !pass);
  assert.equal(rule?.rule, 'gpus');
  assert.equal(rule?.detail, 'needs 1 GPU for exclusive use: GPU 0 is held by a task');
});

test('a worker rejects conflicting GPU assignments and reports the GPUs in use', () => {
  const worker = new TestWorker();
  worker.assign('t', 1, oneGpu, ['GPU-0']);
  worker.assign('u', 1, oneGpu, ['GPU-0']);
  worker.assign('v', 1, oneGpu);
  assert.deepEqual(worker.done(), [
    'launch t/1',
    'rejected u/1: the assigned GPUs are in use',
    'rejected v/1: too few GPUs were assigned',
  ]);
  assert.deepEqual(worker.executor.attempts()[0]?.gpus, ['GPU-0']);
  worker.start('t');
  worker.end('t');
  worker.assign('w', 1, oneGpu, ['GPU-0']);
  assert.ok(worker.done().includes('launch w/1'));
});

test('requests without a size share all GPUs of their vendor', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 3 });
  heartbeat(
    cluster,
    (['nvidia', 'amd', 'nvidia'] as const).map((vendor, id) => testGpu(id, { vendor })),
  );
  const requirements = { node: 'vendor:nvidia' };
  const exclusive = cluster.add({ ...oneGpu, requirements });
  const resources = { all_gpus: true, gpu_memory_bytes: 0 } as const;
  const ids = [1, 2].map(() => cluster.add({ resources, requirements }));
  for (const id of ids) assert.equal(cluster.state(id), 'queued');
  cluster.end(exclusive);
  for (const id of ids) assert.deepEqual(heldBy(cluster, id), ['GPU-0', 'GPU-2']);
});

test('an exclusive request waits while outside programs hold much of a GPU, but not for a desktop', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 1 });
  const use = (usedBytes: number, name: string, bytes: number) => {
    const processes = [{ pid: 7, name, memory_bytes: bytes }];
    heartbeat(cluster, [testGpu(0, { memory_free_bytes: 8 * gib - usedBytes, processes })]);
  };
  use(3 * gib, 'ollama', 3 * gib);
  const id = cluster.add(oneGpu);
  const why = () =>
    cluster.dispatcher.view.explain(cluster.at.wallMs, cluster.task(id).spec).summary;
  assert.match(why(), /outside Muster: ollama \(pid 7, 3072 MiB\)/);
  for (let round = 0; round < 20; round++) {
    cluster.advance(5000);
    use(3 * gib, 'ollama', 3 * gib);
  }
  assert.equal(cluster.state(cluster.add()), 'assigned', 'the waiting task reserves no node');
  use(7 * gib, 'kwin_wayland', gib / 4);
  assert.match(why(), /programs that the driver does not list/);
  assert.equal(cluster.state(id), 'queued');
  use(2.5 * gib, 'kwin_wayland', gib / 4);
  assert.equal(cluster.state(id), 'assigned');
});

const integrated = testGpu(9, { vendor: 'amd', model: 'Radeon 780M', is_memory_unified: true });

test('an integrated GPU is assigned only on request, or if the cluster has no other', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  heartbeat(cluster, [integrated]);
  const getsIntegrated = (node?: string) => {
    const id = cluster.add({ ...oneGpu, ...(node && { requirements: { node } }) });
    const isAssigned = heldBy(cluster, id)?.includes('GPU-9') === true;
    if (isAssigned) cluster.end(id);
    return isAssigned;
  };
  assert.equal(getsIntegrated(), true);
  cluster.join('b', { gpus: 1 });
  for (const selector of [undefined, undefined, 'vram>4g'])
    assert.equal(getsIntegrated(selector), false, selector);
  for (const selector of ['vendor:amd', 'model:"Radeon 780M"', 'name-a'])
    assert.equal(getsIntegrated(selector), true, selector);
  heartbeat(cluster, [
    testGpu(0, { vendor: 'nvidia', state: 'no_driver' }),
    integrated,
    testGpu(1, { state: 'lost' }),
  ]);
  assert.equal(getsIntegrated('name-a'), false);
});

test('the explanation names the offline discrete GPU that keeps a task off an integrated one', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  heartbeat(cluster, [integrated]);
  cluster.join('b', { gpus: 1 });
  cluster.disconnect('b');
  const { spec } = cluster.task(cluster.add(oneGpu));
  const why = cluster.dispatcher.view.explain(cluster.at.wallMs, spec);
  assert.equal(why.summary, 'name-b is offline');
  assert.match(
    JSON.stringify(why),
    /GPU 9 is integrated, and the offline node name-b has a discrete GPU/,
  );
});

test('after a restart, an integrated GPU waits until the other nodes have had time to register', () => {
  const cluster = new TestCluster();
  cluster.join('a');
  cluster.join('b', { gpus: 1 });
  cluster.restart();
  cluster.register('a');
  heartbeat(cluster, [integrated]);
  const id = cluster.add(oneGpu);
  assert.equal(cluster.state(id), 'queued');
  for (let seconds = 0; seconds < 120 && cluster.state(id) === 'queued'; seconds++) {
    cluster.advance(1000);
    heartbeat(cluster, [integrated]);
  }
  assert.equal(cluster.state(id), 'assigned');
});

test('shared requests without a size are spread over the GPUs', () => {
  const cluster = new TestCluster();
  cluster.join('a', { gpus: 2 });
  const ids = [1, 2].map(() => cluster.add({ resources: { gpus: 1, gpu_memory_bytes: 0 } }));
  assert.deepEqual(
    ids.flatMap((id) => heldBy(cluster, id)),
    ['GPU-0', 'GPU-1'],
  );
});
