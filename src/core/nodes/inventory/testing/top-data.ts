/** Fixtures for tests of `muster top`: nodes, GPUs, tasks and cluster status. */

import type { TopData } from '../../../../cli/inventory/top-frame.ts';
import type { StatusView } from '../../../../observability/status/api.ts';
import type { TaskView } from '../../../tasks/api/tasks.ts';
import type { GpuView, NodeView } from '../../api/nodes.ts';

const hostile = '\u001b[31m<b>\u202e漢字';

export function testNode(name: string, usage: number): NodeView {
  return {
    id: `id-${name}`,
    name,
    state: 'online',
    cause: 'control link is open',
    draining: false,
    lending: null,
    roles: ['worker'],
    address: null,
    gateway_port: null,
    transfer_bytes_per_second: null,
    mode: 'managed',
    trusted: true,
    outbound_only: false,
    ephemeral: false,
    version: null,
    platform: null,
    os: null,
    architecture: null,
    hostname: null,
    cpus: 8,
    memory_bytes: 2 ** 33,
    cpus_reserved: 2,
    memory_reserved_bytes: 0,
    gpu_count: 1,
    gpus_reserved: 0,
    cpu_usage: usage,
    memory_usage: 100 - usage,
    disk_usage: null,
    temperature: null,
    tasks_running: usage % 7,
    tags: [],
    drivers: [],
    isolation_levels: [],
    last_seen_at: null,
    uptime_s: null,
    joined_at: '',
    labels: {},
    price: null,
    nic_mbps: null,
    nic_max_mbps: null,
    clock_drift_s: null,
    network_bytes_per_s: null,
  };
}

function testGpu(node: string, usage: number): GpuView {
  return {
    id: 0,
    model: `RTX ${hostile}`,
    utilization: usage,
    memory_total_bytes: 2 ** 33,
    memory_used_bytes: usage * 2 ** 26,
    temperature: usage,
    node,
    node_id: `id-${node}`,
    node_state: 'online',
    reserved_by: [],
    nic_mbps: null,
    nic_max_mbps: null,
    clock_drift_s: null,
    network_bytes_per_s: null,
  };
}

/** Returns a running task. */
export function testTask(number: number): TaskView {
  return {
    id: `01hf3k${String(number).padStart(14, '0')}`,
    name: null,
    state: 'running',
    reason: null,
    owner: 'local',
    priority: 'normal',
    driver: 'exec',
    command: ['train', hostile, String(number)],
    node: 'n0',
    node_id: 'id-n0',
    attempt: 1,
    retries: 0,
    exit_code: null,
    signal: null,
    created_at: '2026-01-01T00:00:00.000Z',
    started_at: '2026-01-01T00:00:00.000Z',
    ended_at: null,
    execution_ms: null,
    isolation_level: null,
    outputs: [],
    outputs_missing: false,
    usage: null,
    array: null,
    index: null,
    stdout_bytes: 0,
    stderr_bytes: 0,
  };
}

const status: StatusView = {
  cluster: { id: 'c', name: `home${hostile}` },
  node: { id: 'id-n0', name: 'n0', roles: [], version: '1' },
  nodes: { total: 3, joining: 0, online: 3, suspect: 0, offline: 0, left: 0 },
  controllers: { total: 1, online: 1, survives_failure: false },
  services: { total: 0, up: 0, down: [], degraded: [], problems: [] },
  schedules: { total: 0, failing: [] },
  orphans: 0,
  jobs: { running: 5, waiting: 3, replicas_running: 0 },
  tasks: {
    pending: 1,
    queued: 2,
    assigned: 0,
    running: 5,
    completed: 0,
    failed: 0,
    cancelled: 0,
    timeout: 0,
  },
  resources: {
    cpus_total: 24,
    cpus_reserved: 6,
    memory_total_bytes: 0,
    memory_reserved_bytes: 0,
    gpus_total: 3,
    gpus_reserved: 0,
  },
  footprint: { cpu_percent: 0, memory_bytes: 0 },
  alerts: { firing: 2, open: 2 },
  backup: { state: 'off', summary: 'automatic backups are turned off' },
  files: { count: 0, bytes: 0, bytes_max: 0, account_bytes_max: 2 ** 30, is_disk_low: false },
  console_url: 'https://192.0.2.1:7443',
  uptime_ms: 0,
  store: { healthy: true, message: null },
};

/**
 * Returns a cluster with one GPU per node. Its names contain escape sequences and other hostile
 * text.
 */
export function testTopData(nodes: number, tasks: number): TopData {
  const names = Array.from({ length: nodes }, (_, at) => `n${at}`);
  return {
    status,
    nodes: names.map((name, at) => testNode(name, (at * 37) % 100)),
    gpus: names.map((name, at) => testGpu(name, (at * 53) % 100)),
    tasks: Array.from({ length: tasks }, (_, at) => testTask(at)),
    at: Date.parse('2026-01-01T00:01:00.000Z'),
    problem: null,
  };
}
