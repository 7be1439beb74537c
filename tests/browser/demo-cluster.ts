/** A small cluster for the README's screenshot and the layout tests. Its nodes are simulated. */
import assert from 'node:assert/strict';
import { audit } from '../../src/cluster/membership/enrolment/testing.ts';
import { features } from '../../src/core/scheduler/placement/demand.ts';
import { testCluster } from '../../src/daemon/testing/cluster.ts';
import { outputTail, TestWorker } from '../../src/daemon/testing/worker.ts';
import { TestClient } from '../../src/platform/http/testing/client.ts';

const gibibyte = 2 ** 30;

interface DemoNode {
  readonly name: string;
  readonly cpus: number;
  readonly memoryGib: number;
  readonly speed: number;
  readonly gpus?: readonly DemoGpu[];
  /** CPU, memory and disk usage in percent, and the temperature in °C. */
  readonly usage: readonly [cpu: number, memory: number, disk: number, temperature: number];
  readonly task?: Task;
  readonly services?: readonly string[];
}

interface DemoGpu {
  readonly model: string;
  readonly memoryGib: number;
  readonly usedGib: number;
  readonly utilization: number;
  readonly temperature: number;
}

interface Task {
  readonly name: string;
  readonly owner: string;
  readonly cpus: number;
  readonly memoryGib: number;
  readonly gpus: number;
}

const rtx4090 = { model: 'NVIDIA GeForce RTX 4090', memoryGib: 24 };
const rtx3060 = { model: 'NVIDIA GeForce RTX 3060', memoryGib: 12 };
/** The first machine is the controller. */
const machines: readonly DemoNode[] = [
  {
    name: 'nas',
    cpus: 4,
    speed: 0.6,
    memoryGib: 16,
    usage: [52, 31, 78, 44],
    services: ['photos'],
    task: { name: 'thumbnails', owner: 'photos', cpus: 2, memoryGib: 2, gpus: 0 },
  },
  {
    name: 'rig',
    cpus: 32,
    speed: 1.8,
    memoryGib: 128,
    gpus: [
      { ...rtx4090, usedGib: 21, utilization: 98, temperature: 71 },
      { ...rtx4090, usedGib: 0, utilization: 0, temperature: 38 },
    ],
    usage: [27, 44, 35, 58],
    task: { name: 'train llama', owner: 'anna', cpus: 8, memoryGib: 48, gpus: 1 },
  },
  {
    name: 'desktop',
    cpus: 16,
    speed: 1.3,
    memoryGib: 64,
    gpus: [{ ...rtx3060, usedGib: 9, utilization: 86, temperature: 66 }],
    usage: [41, 37, 52, 61],
    task: { name: 'render shots', owner: 'ben', cpus: 6, memoryGib: 16, gpus: 1 },
  },
  {
    name: 'old-laptop',
    cpus: 4,
    speed: 0.5,
    memoryGib: 8,
    usage: [3, 22, 64, 49],
    services: ['recipes'],
  },
  {
    name: 'raspberrypi',
    cpus: 4,
    speed: 0.25,
    memoryGib: 4,
    usage: [8, 35, 41, 52],
    services: ['home'],
  },
];

/** Starts a real controller, and runs three tasks and three services. */
export async function startDemoCluster() {
  const cluster = await testCluster();
  const client = new TestClient(cluster.apiServer);
  const key = await cluster.key('admin');
  const post = async (path: string, json: object, by = key) => {
    const response = await client.call('POST', `/api/v1${path}`, { key: by, json });
    assert.ok(response.status < 300, response.text);
    return response.json.data;
  };
  const apps: { key: string } = await post('/keys', { name: 'apps', role: 'admin' });
  for (const { name, cpus, speed, memoryGib, gpus = [], usage, task, services = [] } of machines) {
    const gpuMetrics = gpus.map((gpu, id) => ({
      id,
      model: gpu.model,
      uuid: `GPU-${name}-${id}`,
      memory_total_bytes: gpu.memoryGib * gibibyte,
      memory_used_bytes: gpu.usedGib * gibibyte,
      memory_free_bytes: (gpu.memoryGib - gpu.usedGib) * gibibyte,
      utilization: gpu.utilization,
      temperature: gpu.temperature,
    }));
    const isFirst = name === machines[0]?.name;
    const joined = isFirst ? cluster.joined : await cluster.join(name);
    if (isFirst) await post('/nodes/first/name', { name });
    const worker = new TestWorker(cluster, joined, {
      heartbeat_ms: 600_000,
      features: [...features],
      gateway_port: 443,
      hardware_specs: {
        cpu_cores: cpus,
        memory_total: memoryGib * gibibyte,
        disk_space: 2 ** 40,
        network_interfaces: [],
        // Report identical, idle GPUs at first, so that the scheduler assigns them in index order.
        gpus: gpuMetrics.map(({ id, model, uuid, memory_total_bytes }) => {
          const memory = { memory_total_bytes, memory_free_bytes: memory_total_bytes };
          return { id, model, uuid, memory_used_bytes: 0, ...memory };
        }),
      },
    });
    void lendMemory(worker);
    if (task) {
      const memory_bytes = task.memoryGib * gibibyte;
      const resources = { cpus: task.cpus, gpus: task.gpus, memory_bytes };
      const json = {
        name: task.name,
        command: ['./work'],
        resources,
        requirements: { node: name },
      };
      const created: { key: string } = await post('/keys', { name: task.owner, role: 'submitter' });
      await post('/tasks', json, created.key);
      await worker.run();
    }
    for (const service of services) {
      const spec = { command: ['./serve'], ports: { http: {} }, requirements: { node: name } };
      await post('/services', { name: service, spec, auth: { role: 'viewer' } }, apps.key);
      await worker.run({ is_ready: true, ports: { http: 8000 } });
    }
    const [cpu_usage, memory_usage, disk_usage, temperature] = usage;
    const system_metrics = { cpu_usage, memory_usage, disk_usage, temperature };
    const sample = { system_metrics, gpus: gpuMetrics, speed: { value: speed, is_measured: true } };
    worker.reportMetrics(sample);
    cluster.metrics.record(joined.nodeId, sample);
  }
  return {
    cluster,
    post,
    /** Signs in as the cluster's owner, or as a new user with this role. */
    async signinLink(role?: 'viewer') {
      if (role) await post('/users', { name: 'vera', role, password: 'a long password' });
      const { secret } = await cluster.sessions.createLink(
        { user: role ? 'vera' : 'owner' },
        audit,
      );
      return `https://127.0.0.1:${cluster.apiServer.port}/signin?token=${secret}`;
    },
    async stop() {
      await client.close();
      await cluster.stop();
    },
  };
}

/** Adds a node and one row to most tables, with long names. Returns the ids of some of the work. */
export async function addWorkloads({
  cluster,
  post,
}: Awaited<ReturnType<typeof startDemoCluster>>) {
  const node = 'workstation-in-the-second-floor-lab';
  const worker = new TestWorker(cluster, await cluster.join(node), {
    heartbeat_ms: 600_000,
    features: [...features],
  });
  void lendMemory(worker);
  const spec = {
    command: [
      './work',
      '--input',
      ...Array.from({ length: 12 }, (_, month) => `/photos/${month + 1}`),
    ],
    requirements: { node },
  };
  const parked = { ...spec, requirements: { node: 'nowhere' }, queue_if_unsatisfiable: true };
  const items = ['0.1', '0.01', 'a-very-long-value-'.repeat(4)].map((value) => ({
    values: [value],
  }));
  const sweep: { id: string } = await post('/arrays', {
    spec: { command: ['./train', '{}'], name: 'sweep', outputs: ['*'], requirements: { node } },
    items,
    max_running: 1,
  });
  const outputs = [
    { path: 'results/model-of-the-last-epoch.bin', sha256: '0'.repeat(64), size_bytes: 1 },
  ];
  worker.end(await worker.run(), { stdout: outputTail(`${'loss 0.25 '.repeat(30)}\n`), outputs });
  worker.end(await worker.run(), { exit_code: 1, stderr: outputTail('loss is nan\n') }, 'failed');
  worker.end(await worker.run(), {});
  await post('/tasks', { ...spec, name: 'prepare the training data of the second experiment' });
  const { task_id: running } = await worker.run();
  const report: { id: string } = await post('/tasks', {
    ...spec,
    name: 'report',
    after: { [running]: 'ok' },
  });
  const volumes = { 'photo-library-machine-learning-cache': '/data' };
  const ports = { http: {} };
  await post('/services', {
    name: 'photo-library-machine-learning',
    spec: { ...spec, ports, volumes },
  });
  const replica = { ...(await worker.run()), cpu_percent: 135, memory_bytes: 1.5 * gibibyte };
  worker.reportMetrics({ system_metrics: {}, attempts: [replica] });
  await post('/services', { name: 'wiki', spec: { ...parked, ports } });
  await post('/secrets', { name: 'PHOTO_LIBRARY_DATABASE_PASSWORD', value: 'secret' });
  await post('/arrays', {
    spec: { ...parked, name: 'learning rate sweep' },
    array: { first: 1, last: 3 },
  });
  await post('/schedules', { spec: parked, cron: '0 3 1 1 *' });
  return { running, waiting: report.id, sweep: sweep.id };
}

/** Responds to every request of the Memory page with one region. Never resolves. */
async function lendMemory(worker: TestWorker): Promise<never> {
  const region = {
    handle: '0'.repeat(16),
    owner: 'user:anna',
    label: 'model weights',
    size_bytes: gibibyte,
    lease: 'time',
    is_persistent: false,
    replicas: 1,
    replicas_in_sync: 1,
    is_backup: false,
    seconds: 3000,
  };
  const list = { lent_bytes: 2 * gibibyte, used_bytes: gibibyte, regions: [region] };
  for (;;) await worker.respond('region_list_request', list);
}
