/**
 * Seed corpora for the fuzz targets: small, valid inputs for each parser. Regression inputs are in
 * `regressionInputs`.
 */
import { formatApiKey } from '../../src/cluster/accounts/model/api-key.ts';
import { encodeJoinCode } from '../../src/domain/cluster/join-code-text.ts';
import { tarEnd, tarHeader } from '../../src/lib/tar.ts';

const envelope = {
  sender_id: 'node-1',
  target_id: 'controller',
  message_id: 'm-1',
  timestamp: '2026-01-01T00:00:00.000Z',
};
const ref = { task_id: '01kdvdn9000000000000', attempt: 3 };
const line = (message_type: string, data: object) =>
  JSON.stringify({ message_type, ...envelope, data });

export const specs: readonly string[] = [
  { command: ['true'] },
  {
    name: 'job',
    driver: 'exec',
    command: ['python3', 'job.py', '', 'a b', '$(x)'],
    env: { A: '1', _B: '' },
    stdin: 'stream',
    inputs: [
      { path: 'data/in.csv', sha256: 'a'.repeat(64), size_bytes: 12, mode: 420 },
      { path: 'b', sha256: '0'.repeat(64), size_bytes: 0 },
    ],
    outputs: ['out/*', '**/*.txt', 'a..b'],
    resources: { cpus: 0.5, memory_bytes: 1 << 30, disk_bytes: 0, gpus: 1 },
    limits: { pids: 10, file_size_bytes: 1, output_bytes: 0 },
    requirements: { node: 'nas', platform: 'linux', architecture: 'x64', tags: ['fast'] },
    isolation: 'sandbox',
    network: true,
    priority: 'high',
    timeout_ms: 60_000,
    grace_ms: 60_000,
    max_retries: 3,
    retry_on: ['failed'],
    retry_delay_ms: 10,
    on_oom: 'continue',
    on_disconnect: 'reschedule',
    replace_after_ms: 1000,
    queue_if_unsatisfiable: true,
  },
].map((spec) => JSON.stringify(spec));

const result = {
  exit_code: 0,
  execution_ms: 1.5,
  reason: 'x',
  stdout: { size_bytes: 2, tail_base64: 'aGk=' },
};

export const lines: readonly string[] = [
  line('register', {
    device_info: {
      hostname: 'nas',
      platform: 'linux',
      architecture: 'x64',
      role: 'worker',
      version: '0.1.0',
    },
    hardware_specs: {
      cpu_cores: 4,
      memory_total: 1,
      disk_space: 1,
      network_interfaces: [{ name: 'eth0', address: '10.0.0.1' }],
      gpus: [{ id: 0, model: 'x' }],
    },
    capabilities: ['fast'],
    drivers: ['exec'],
    isolation_levels: [0, 1, 2],
    attempts: [{ ...ref, state: 'running' }],
    heartbeat_ms: 5000,
    addresses: ['10.0.0.1'],
    https_port: 7443,
  }),
  line('heartbeat', {
    system_metrics: { cpu_usage: 0.5, load_average: [1, 2, 3], disk_free_bytes: 5 },
    status: 'online',
    active_tasks: 1,
    last_activity: null,
  }),
  line('task_assign', {
    task: {
      ...ref,
      task_type: 'exec',
      priority: 2,
      timeout: null,
      payload: { command: ['true'] },
      requirements: {},
      environment: { A: '1' },
      lease_ms: 30_000,
    },
  }),
  line('metrics_request', { interval_ms: 1000, for_ms: 15_000 }),
  line('metrics', {
    system_metrics: { pressure: { cpu: 1.5 }, muster: { cpu_percent: 0.1, memory_bytes: 9 } },
    gpus: [{ id: 0, model: 'x', uuid: 'GPU-1', processes: [{ pid: 1, name: 'y' }] }],
    attempts: [{ ...ref, cpu_percent: 150 }],
  }),
  line('task_accepted', ref),
  line('task_rejected', { ...ref, reason: 'no' }),
  line('task_progress', { ...ref, started_at: 5, percent: 50, metrics: { cpu_time: 1 } }),
  line('task_result', { ...ref, status: 'completed', execution_time: 1, result }),
  line('task_preempt', { ...ref, reason: 'preempted' }),
  line('task_recall', { ...ref, reason: 'moved' }),
  line('builds_cancel', { account: 'user:ada' }),
  line('task_cancel', { ...ref, signal: 'SIGTERM', stale: true }),
  line('log_request', { ...ref, stream_id: 's', stream: 'stdout', offset_bytes: 0, follow: true }),
  line('retained_list_request', { ...ref, path: 'out/*', packed: true }),
  line('retained_files_request', { ...ref, path: 'a', packed: false, stream_id: 's' }),
  line('attempt_deleted', ref),
  line('attempt_list_request', {}),
  line('blob_ticket_request', { sha256: 'a'.repeat(64), node_id: 'n' }),
  line('package_lock_request', { ...ref, platform: 'linux-64', needs_conda: true }),
  line('package_lock_offer', {
    key: 'k',
    account: 'a',
    lock: { conda: ['c/noarch/a#0'], pip: ['a==1'] },
  }),
  line('package_solve_request', {
    installation: { packages: { names: ['jq'] }, env: {} },
    platform: 'linux-64',
    account: 'a',
    role: 'admin',
  }),
  line('ping_request', {}),
  line('software_request', {}),
  line('state_request', { nonce: 'n' }),
  line('node_log_request', { stream_id: 's', level: 'info', lines: 10, follow: true, since_ms: 5 }),
  line('renew', { csr_pem: 'x', signature: `${'A'.repeat(86)}==` }),
  line('lending_request', {
    change: { is_on: false, off_for_ms: 60_000, battery_min: 50 },
    actor: 'alice',
    source: '10.0.0.1',
  }),
  line('sleep_request', { interfaces: [{ mac: 1, cidr: '10.0.0.2/24' }] }),
  line('restricted_nodes_changed', {
    removed_nodes: { added: ['a'], deleted: [] },
    untrusted_nodes: { added: [], deleted: ['a'] },
  }),
  line('wake_neighbour', { mac: 1, cidr: '10.0.0.2/24' }),
  line('ack', { original_message_id: 'm', result: { lease_ms: 1 } }),
  line('error', { code: 'BAD_JSON', message: 'x', detail: 'y' }),
];

/** nvidia-smi output lines for GPUs and their processes. */
export const gpuLines: readonly string[] = [
  '0, GPU-00000000-0000-0000-0000-000000000000, NVIDIA L40S, 00000000:01:00.0, 595.80, 46068, 1235, 44225, ' +
    '9, 54, 110.23, 350.00, 2520, 2520, 9001, 8.9, [N/A], Default',
  'GPU-00000000-0000-0000-0000-000000000000, 20037, 538',
];

export const streams: readonly string[] = [
  '{"a":1}\n{"b":2}\r\n\n',
  'ä€😀\nx\n\ufeffy\n',
  `${'a'.repeat(64)}\nb\n`,
];

const bytes = (length: number, value: number) => new Uint8Array(length).fill(value);

export const joinCodes: readonly string[] = [
  ['10.0.0.1:7443'],
  ['nas.local:7443', '[fe80::1]:7000', 'a:1', '255.255.255.255:65535'],
].map((addresses, index) =>
  encodeJoinCode({
    caFingerprint: bytes(16, index),
    codeId: bytes(5, 200),
    secret: bytes(12, 255),
    addresses,
  }),
);

export const apiKeys: readonly string[] = [0, 255].map((value) =>
  formatApiKey({ caFingerprint: bytes(16, value), keyId: '0123abcd', secret: bytes(20, 7) }),
);

export const configs: readonly string[] = [
  '',
  'name = "nas"\nbind = "127.0.0.1"\n',
  '# a comment\n[ports]\nhttps = 7443\nlink = 7947\n',
  'ports.https = 1\n"ports".link = 2\n',
];

const nodeId = 'ab'.repeat(16);
export const certificates: readonly string[] = [
  JSON.stringify({
    cn: nodeId,
    alt: `URI:muster://node/${nodeId}, IP Address:10.0.0.1`,
    serial: '0A',
  }),
];

export const durations: readonly string[] = [
  '0',
  '500ms',
  '60s',
  '1h30m',
  '2d',
  '1.5h',
  '1d2h3m4s5ms',
];
export const sizes: readonly string[] = ['0', '512m', '1g', '1.5GiB', '500MB', '7b', '3P'];
export const events: readonly string[] = [
  'event: log\nid: 7\ndata: {"a":1}\ndata: b\n\n',
  ': comment\r\ndata: x\r\n\r\nretry: 5\ndata\n\n',
];
export const runnerFiles: readonly string[] = [
  'claim a\n0m0.0s 0m0.0s\n0m0.0s 0m0.0s\n',
  'claim a\n0m0.0s 0m0.0s\n0m0.0s 0m0.0s\n0m0.000000s 0m0.000000s\n0m0.010000s 0m0.000000s\nexit 0 1.50 idle\n',
  'claim a\n0m0.0s 0m0.0s\n0m0.0s 0m0.0s\nexpired\n1m2.5s 0m0.0s\n0m0.01s 3m0.0s\nexit 137 -\nclaim b\n',
];
export const requests: readonly string[] = [
  'GET / HTTP/1.1\r\nhost: web.local',
  'POST /a?b=c HTTP/1.1\r\nHost: web.local:8443\r\nContent-Length: 12\r\nCookie: a=b; c=d\r\nConnection: close, x-a\r\nX-A: b',
  'PUT /a HTTP/1.1\r\nhost: web\r\ntransfer-encoding: chunked\r\nexpect: 100-continue',
  'GET /chat HTTP/1.1\r\nhost: web\r\nconnection: upgrade\r\nupgrade: websocket\r\nsec-websocket-key: x',
];

export const chunks: readonly string[] = [
  '0\r\n\r\n',
  '5\r\nhello\r\n0\r\n\r\n',
  'a;b=c\r\n0123456789\r\n1\r\nx\r\n0\r\na: b\r\n\r\n',
];

/** An mDNS query for web.local. */
export const mdns: readonly string[] = ['\0\0\0\0\0\x01\0\0\0\0\0\0\x03web\x05local\0\0\x01\0\x01'];

/** A TLS ClientHello with the server name `db.lan` and the ALPN protocol HTTP/1.1. */
export const hellos: readonly string[] = [
  `\x16\x03\x01\0\x4d\x01\0\0\x49\x03\x03${'r'.repeat(32)}\0\0\x02\x13\x01\x01\0` +
    '\0\x1e\0\0\0\x0b\0\x09\0\0\x06db.lan\0\x10\0\x0b\0\x09\x08http/1.1',
];

/** A tar archive with two files. */
export const archives: readonly string[] = [
  [
    tarHeader({ name: Buffer.from('a'), sizeBytes: 2, mode: 0o644 }),
    Buffer.from('hi'.padEnd(512, '\0')),
    tarHeader({ name: Buffer.from('b/c'), sizeBytes: 0, mode: 0o755 }),
    tarEnd,
  ]
    .map((part) => Buffer.from(part).toString())
    .join(''),
];

export const texts: readonly string[] = ['nas', 'a b', 'ä€😀'];

/** Inputs that once exposed a bug, by target name. Each must be rejected. */
export const regressionInputs: readonly (readonly [target: string, input: string])[] = [
  ['task specs', JSON.stringify({ command: ['x'], outputs: ['a\n/../../etc/passwd'] })],
  ['control link messages', `{"message_type":${'['.repeat(50_000)}${']'.repeat(50_000)}}`],
  [
    'control link messages',
    line('task_progress', { ...ref, started_at: 7e99 }).replace('7e+99', '1e999'),
  ],
];
