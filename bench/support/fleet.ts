import { fork } from 'node:child_process';
import { once } from 'node:events';
import { audit } from '../../src/cluster/enrolment/testing/cluster.ts';
import type { Gpu } from '../../src/cluster/inventory/model/schemas.ts';
import { type TestCluster, testCluster } from '../../src/daemon/testing/cluster.ts';
import type { DataOf, LinkMessage } from '../../src/platform/link/model/messages.ts';

/** Machines that a controller believes to have. Each of them measures itself anew every second. */
export interface FleetSize {
  readonly nodes: number;
  readonly gpusPerNode: number;
}

/** What a controller of its own process used, since the start of that process. */
export interface FleetUsage {
  readonly cpuMs: number;
  readonly residentBytes: number;
}

/** A controller with such a fleet, in a process of its own: real but for the links to the machines. */
export interface Fleet {
  readonly port: number;
  readonly pid: number;
  /** An API key of a viewer. */
  readonly key: string;
  /** Signs a browser in, once. */
  readonly signinPath: string;
  usage(): Promise<FleetUsage>;
  stop(): Promise<void>;
}

type Ready = Pick<Fleet, 'port' | 'key' | 'signinPath'>;

export async function startFleet(size: FleetSize): Promise<Fleet> {
  const child = fork(import.meta.filename);
  const ask = async (message: FleetSize | 'usage') => {
    child.send(message);
    const [answer] = await once(child, 'message');
    return answer;
  };
  // The child below answers so.
  const ready = (await ask(size)) as Ready;
  return {
    ...ready,
    pid: child.pid ?? 0,
    usage: async () => (await ask('usage')) as FleetUsage,
    stop: async () => {
      child.kill();
      await once(child, 'exit');
    },
  };
}

async function serve(size: FleetSize): Promise<Ready> {
  const cluster = await testCluster();
  for (let at = 0; at < size.nodes; at += 1) startNode(cluster, at, size.gpusPerNode);
  const holder = { name: 'bench', user: null, role: 'admin' } as const;
  const { secret } = await cluster.sessions.createLink(holder, audit);
  return {
    port: cluster.door.port,
    key: await cluster.key('viewer'),
    signinPath: `/signin?token=${secret}`,
  };
}

function startNode({ queue, controller }: TestCluster, at: number, gpuCount: number): void {
  const id = at.toString(16).padStart(32, '0');
  const session = { id: at + 1, address: `10.0.${at >> 8}.${at & 255}`, send() {}, close() {} };
  queue.memberChanged({
    id,
    name: `node-${at}`,
    roles: ['worker', 'memory'],
    state: 'active',
    identityPublicKey: '',
    certificateSerial: '',
    certificateNotAfter: Date.now() + 1e9,
    addresses: [session.address],
    joinedAt: Date.now(),
    removedAt: null,
    draining: false,
    localRole: 'operator',
  });
  queue.register(id, session, registration(id, gpuCount));
  const tell = () => {
    const envelope = { sender_id: id, target_id: controller.id, message_id: '', timestamp: '' };
    const data = {
      ...measurement(id, gpuCount),
      status: 'online',
      active_tasks: 0,
      last_activity: null,
    } as const;
    // A draft with its envelope is a message.
    const message = { ...envelope, message_type: 'heartbeat', data } as LinkMessage;
    queue.message(id, session.id, message);
  };
  // Not all at once: real machines do not agree upon when a second begins.
  setTimeout(() => setInterval(tell, 1000), (at * 37) % 1000);
}

function registration(id: string, gpuCount: number): DataOf<'register'> {
  return {
    device_info: {
      hostname: id,
      platform: 'linux',
      architecture: 'x64',
      role: 'worker',
      version: '1',
    },
    hardware_specs: {
      cpu_cores: 16,
      memory_total: 2 ** 36,
      disk_space: 2 ** 40,
      network_interfaces: [],
      gpus: gpusOf(id, gpuCount),
    },
    capabilities: ['linux', 'x64', 'gpu'],
    drivers: ['exec'],
    isolation_levels: [0, 1, 2],
    attempts: [],
    heartbeat_ms: 5000,
    addresses: [],
    https_port: 7443,
  };
}

function measurement(id: string, gpuCount: number): DataOf<'metrics'> {
  return {
    system_metrics: {
      cpu_usage: 100 * Math.random(),
      memory_usage: 100 * Math.random(),
      muster: {
        cpu_percent: 0.3,
        memory_bytes: 9e7,
        network_bytes_per_s: Math.round(1e4 * Math.random()),
      },
    },
    gpus: gpusOf(id, gpuCount),
  };
}

/** Every figure of every GPU is another each time. */
function gpusOf(id: string, count: number): Gpu[] {
  return Array.from({ length: count }, (_, index) => ({
    id: index,
    model: 'NVIDIA GeForce RTX 4090',
    uuid: `GPU-${id}-${index}`,
    memory_total_bytes: 24 * 2 ** 30,
    memory_used_bytes: Math.round(24 * 2 ** 30 * Math.random()),
    utilization: Math.round(100 * Math.random()),
    temperature: 40 + Math.round(50 * Math.random()),
    power_watts: Math.round(450 * Math.random()),
    pcie: { max: '4.0 x 16', current: '4.0 x 16', bottleneck: '4.0 x 16' },
  }));
}

if (import.meta.main && process.send !== undefined) {
  process.on('message', (message: FleetSize | 'usage') => {
    if (message === 'usage') {
      const { user, system } = process.cpuUsage();
      const residentBytes = process.memoryUsage.rss();
      process.send?.({ cpuMs: (user + system) / 1000, residentBytes } satisfies FleetUsage);
    } else void serve(message).then((ready) => process.send?.(ready));
  });
}
