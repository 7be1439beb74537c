/** Runs a controller with a cluster of simulated nodes in a child process. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { audit } from '../../src/cluster/membership/enrolment/testing.ts';
import { type TestCluster, testCluster } from '../../src/daemon/testing/cluster.ts';
import type { Gpu } from '../../src/domain/nodes/inventory.ts';
import type { DataOf, LinkMessage } from '../../src/platform/link/model/messages.ts';

/** Size of the simulated cluster. Every node reports new metrics each second. */
export interface ClusterSize {
  readonly nodes: number;
  readonly gpusPerNode: number;
}

/** Resource usage of the controller process. CPU time is cumulative. */
export interface ControllerUsage {
  readonly cpuMs: number;
  readonly residentBytes: number;
}

/** A controller in a child process. Everything is real except the control links to the nodes. */
export interface SimulatedCluster {
  readonly port: number;
  readonly pid: number;
  /** An API key with the viewer role. */
  readonly key: string;
  /** A single-use sign-in URL path. */
  readonly signinPath: string;
  usage(): Promise<ControllerUsage>;
  stop(): Promise<void>;
}

type Ready = Pick<SimulatedCluster, 'port' | 'key' | 'signinPath'>;

export async function startSimulatedCluster(size: ClusterSize): Promise<SimulatedCluster> {
  const child = fork(import.meta.filename);
  const request = async (message: ClusterSize | 'usage') => {
    child.send(message);
    const [response] = await once(child, 'message');
    return response;
  };
  // The casts match what the child process (below) sends.
  const ready = (await request(size)) as Ready;
  return {
    ...ready,
    pid: child.pid ?? 0,
    usage: async () => (await request('usage')) as ControllerUsage,
    stop: async () => {
      child.kill();
      await once(child, 'exit');
    },
  };
}

async function serve(size: ClusterSize): Promise<Ready> {
  const cluster = await testCluster();
  for (let nodeIndex = 0; nodeIndex < size.nodes; nodeIndex += 1)
    startNode(cluster, nodeIndex, size.gpusPerNode);
  const holder = { user: 'owner', role: 'admin' } as const;
  const { secret } = await cluster.sessions.createLink(holder, audit);
  return {
    port: cluster.apiServer.port,
    key: await cluster.key('viewer'),
    signinPath: `/signin?token=${secret}`,
  };
}

function startNode(
  { nodeDirectory, controller }: TestCluster,
  nodeIndex: number,
  gpuCount: number,
): void {
  const id = nodeIndex.toString(16).padStart(32, '0');
  const session = {
    id: nodeIndex + 1,
    address: `10.0.${nodeIndex >> 8}.${nodeIndex & 255}`,
    send() {},
    close() {},
  };
  nodeDirectory.update({
    id,
    name: `node-${nodeIndex}`,
    roles: ['worker', 'memory'],
    state: 'active',
    identityPublicKey: '',
    certificateSerial: '',
    certificateNotAfter: Date.now() + 1e9,
    addresses: [session.address],
    joinedAt: Date.now(),
    removedAt: null,
    draining: false,
  });
  nodeDirectory.register(id, session, registration(id, gpuCount));
  const sendHeartbeat = () => {
    const envelope = { sender_id: id, target_id: controller.id, message_id: '', timestamp: '' };
    const data = {
      ...measurement(id, gpuCount),
      status: 'online',
      active_tasks: 0,
      last_activity: null,
    } as const;
    // A draft plus its envelope is a complete message.
    const message = { ...envelope, message_type: 'heartbeat', data } as LinkMessage;
    nodeDirectory.message(id, session.id, message);
  };
  // Stagger the heartbeats, because real nodes are not synchronised.
  setTimeout(() => setInterval(sendHeartbeat, 1000), (nodeIndex * 37) % 1000);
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
      },
    },
    gpus: gpusOf(id, gpuCount),
  };
}

/** Randomises every GPU metric, so that all of them change on each call. */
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
  process.on('message', (message: ClusterSize | 'usage') => {
    if (message === 'usage') {
      const { user, system } = process.cpuUsage();
      const residentBytes = process.memoryUsage.rss();
      process.send?.({ cpuMs: (user + system) / 1000, residentBytes } satisfies ControllerUsage);
    } else void serve(message).then((ready) => process.send?.(ready));
  });
}
