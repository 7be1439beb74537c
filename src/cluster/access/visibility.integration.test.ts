/**
 * Tests what each kind of caller sees of another account's work. The requests are generated from the OpenAPI
 * document and the list of MCP tools, so a new operation is covered without a change here.
 */
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { startCluster } from '../../daemon/testing/setup.ts';
import { forServices, outputTail, TestWorker } from '../../daemon/testing/worker.ts';
import type { ApiRole } from '../../domain/roles.ts';
import { type TestCall } from '../../platform/http/testing/client.ts';
import { documentedRoutes } from '../../platform/http/testing/routes.ts';
import { commitWith } from '../../platform/store/controller/collection.ts';

const { cluster, client } = await startCluster();
const worker = new TestWorker(cluster, await cluster.join('nas'), {
  ...forServices,
  heartbeat_ms: 600_000,
});
after(() => worker.http.close());

async function newKey(name: string, role: ApiRole, fields: object = {}): Promise<string> {
  const request = { name, role, expiresInMs: null, ...fields };
  return (await cluster.modules.accounts.keys.create(request, commitWith())).key;
}

async function create(key: string, path: string, json: object): Promise<string> {
  const response = await client.call('POST', `/api/v1/${path}`, { key, json });
  assert.ok(response.status < 300, response.text);
  const { id }: { id: string } = response.json.data;
  return id;
}

/** Appears in every confidential part of the owner's work. Output is also searched for in base64. */
const canary = 's3cret';
const revealed = new RegExp(`${canary}|${outputTail(canary).tail_base64}`);
const plain = { command: ['echo', canary], env: { TOKEN: canary }, queue_if_unsatisfiable: true };
const spec = { ...plain, outputs: [canary] };
const waiting = { ...plain, requirements: { tags: [canary] } };

const owner = await newKey('owner', 'submitter');
const output = { exit_code: 1, stdout: outputTail(canary), stderr: outputTail(canary) };
const task = await create(owner, 'tasks', spec);
worker.end(await worker.run(), output, 'failed');
const array = await create(owner, 'arrays', { spec, array: { first: 1, last: 1 } });
worker.end(await worker.run(), output, 'failed');
await client.call('GET', `/api/v1/arrays/${array}/wait`, { key: owner });
const files = {
  'compose.yaml': `services: { app: { image: '127.0.0.1:9/app', command: ${canary} } }`,
};
await create(owner, 'projects', { name: 'shop', files });
await create(owner, 'slurm/jobs', {
  spec: { ...waiting, env: { MUSTER_SLURM_COMMENT: canary } },
  user: 'ann',
  host: 'h',
  paths: [],
  idempotency_key: 'a',
});
// The operations that query a node would wait for this one to respond.
worker.disconnect();
const schedule = await create(owner, 'schedules', { spec, cron: '0 0 1 1 *' });
await create(owner, 'services', { name: 'web', spec: waiting });
const replica = await until('the service has a replica', () =>
  [...cluster.queue.dispatcher.activeTasks()].find(({ spec: { name } }) => name === 'web'),
);

const idsByCollection: Readonly<Record<string, readonly string[]>> = {
  tasks: [task, replica.id],
  arrays: [array],
  services: ['web'],
  projects: ['shop'],
  nodes: ['nas'],
};

/** Reads a response. Of a stream, it reads the first frame, or the events that the controller has kept. */
async function read(path: string, options: TestCall, via = client): Promise<string> {
  const isEvents = path === '/stream/events';
  const limit = path.startsWith('/stream/') ? `?limit=${isEvents ? 3 : 1}` : '';
  const query = path.endsWith('/wait') ? '?timeout_ms=0' : limit;
  const headers = { ...options.headers, ...(isEvents && { 'last-event-id': '0-0' }) };
  return (await via.call('GET', path + query, { ...options, headers })).text;
}

const documented = await documentedRoutes(client, owner);
const compatible = ['status', 'result'].map((part) => `/api/v1/tasks/{id}/${part}`);
const paths = [
  ...documented.filter(({ method }) => method === 'GET').map(({ path }) => path),
  ...compatible,
]
  // These streams send nothing until a node does.
  .filter((path) => !/^\/stream\/(logs|devices)$/.test(path))
  .flatMap((path) => {
    const ids = idsByCollection[/(\w+)\/\{/.exec(path)?.[1] ?? ''] ?? ['none'];
    return ids.map((id) => path.replace(/\{[^}]+\}/, id).replace(/\{[^}]+\}/, 'file'));
  });

async function revealingPaths(key: string): Promise<readonly string[]> {
  const found: string[] = [];
  for (const path of paths) if (revealed.test(await read(path, { key }))) found.push(path);
  return found;
}

test("no operation reveals an account's specs or output to another account", async () => {
  for (const role of ['guest', 'viewer', 'submitter'] as const)
    assert.deepEqual(await revealingPaths(await newKey(`other-${role}`, role)), [], role);
  const own = await revealingPaths(owner);
  const parts = [
    'tasks',
    `tasks/${task}/logs`,
    `arrays/${array}/results`,
    'schedules',
    'slurm/jobs',
    'services/web',
    'events',
  ];
  for (const path of [...parts.map((part) => `/api/v1/${part}`), '/stream/tasks', '/stream/jobs'])
    assert.ok(own.includes(path), `${path} is not in ${own.join(' ')}`);
});

test('a grant on a service reveals that service and its replicas, and nothing else', async () => {
  const key = await newKey('grantee', 'viewer');
  const granter = await newKey('granter', 'admin');
  await create(granter, 'grants', { kind: 'service', name: 'web', grantee: 'key:grantee' });
  const sees = async (path: string) => revealed.test(await read(`/api/v1/${path}`, { key }));
  const seen = ['services/web', `tasks/${replica.id}`, `tasks/${task}`, 'arrays'].map(sees);
  assert.deepEqual(await Promise.all(seen), [true, true, false, false]);
});

type Column = 'guest' | 'viewer' | 'submitter' | 'owner' | 'admin' | 'out of scope';

const everyone: readonly Column[] = ['viewer', 'submitter', 'owner', 'admin'];
const submitters: readonly Column[] = ['submitter', 'owner', 'admin'];
const owners: readonly Column[] = ['owner', 'admin'];
const queued = { command: ['true'], wait_seconds: 0 };

/** Every MCP tool, with the callers that it admits for the owner's work. */
const tools: Readonly<Record<string, readonly [admitted: readonly Column[], args?: object]>> = {
  cluster_status: [everyone],
  list_nodes: [everyone],
  show_node: [everyone, { node: 'nas' }],
  list_gpus: [everyone],
  node_metrics: [everyone, { node: 'nas' }],
  list_events: [everyone],
  list_tasks: [everyone],
  show_task: [everyone, { task }],
  wait_for_task: [everyone, { task, wait_seconds: 0 }],
  explain_task: [owners, { task }],
  task_output: [owners, { task }],
  read_output_file: [owners, { task, path: 'file' }],
  list_job_arrays: [everyone],
  job_array_results: [owners, { job_array: array, wait_seconds: 0 }],
  list_schedules: [everyone],
  list_services: [everyone],
  show_service: [everyone, { service: 'web' }],
  run_command: [submitters, queued],
  run_job_array: [submitters, { command: ['true'], items: ['a'], wait_seconds: 0 }],
  create_schedule: [submitters, { command: ['true'], schedule: { cron: '0 0 1 1 *' } }],
  cancel_task: [owners, { task }],
  retry_task: [owners, { task, wait_seconds: 0 }],
  control_job_array: [owners, { job_array: array, action: 'cancel' }],
  control_schedule: [owners, { schedule, action: 'pause' }],
  deploy_service: [owners, { service: 'web', command: ['true'] }],
  update_service: [owners, { service: 'web', dry_run: true }],
  project_source: [owners, { project: 'shop' }],
  deploy_project: [owners, { project: 'shop', files, dry_run: true }],
  exec_command: [owners, { name: task, command: ['true'] }],
  list_endpoints: [[...everyone, 'out of scope']],
  read_endpoint: [owners, { route: 'GET /tasks/:id/why', input: { id: task } }],
  call_endpoint: [owners, { route: 'POST /tasks/:id/cancel', input: { id: task } }],
  scale_service: [owners, { service: 'web', replicas: 1 }],
  control_service: [owners, { service: 'web', action: 'stop' }],
};

async function mcp(key: string, method: string, params: object = {}) {
  const json = { jsonrpc: '2.0', id: 1, method, params };
  const headers = { accept: 'application/json, text/event-stream' };
  return await client.call('POST', '/mcp?access=write', { key, json, headers });
}

test('every MCP tool admits exactly the expected callers, and reveals nothing to the others', async () => {
  const keys: Readonly<Record<Column, string>> = {
    guest: await newKey('mcp-guest', 'guest'),
    viewer: await newKey('mcp-viewer', 'viewer'),
    submitter: await newKey('mcp-submitter', 'submitter'),
    'out of scope': await newKey('mcp-scoped', 'admin', { scopes: ['gateway'] }),
    owner,
    admin: await newKey('mcp-admin', 'admin'),
  };
  const { text: list } = await mcp(keys.admin, 'tools/list');
  const listed = [...list.matchAll(/\{"name":"(\w+)"/g)].map(([, name]) => name);
  assert.deepEqual(new Set(listed), new Set(Object.keys(tools)));
  const unexpected: string[] = [];
  for (const [name, [admitted, args = {}]] of Object.entries(tools)) {
    for (const [column, key] of Object.entries(keys)) {
      const { text } = await mcp(key, 'tools/call', { name, arguments: args });
      const isRefused = /PERMISSION_DENIED|"code":-3260[12]/.test(text);
      const isLeak = !owners.some((one) => one === column) && revealed.test(text);
      const isInvalid = /validation error|INVALID_ARGUMENT/i.test(text);
      if (isLeak || isInvalid || isRefused === admitted.some((one) => one === column))
        unexpected.push(`${column} ${name}: ${text}`);
    }
  }
  assert.deepEqual(unexpected, []);
});

test('a guest is admitted to a service that requires only a sign-in', async () => {
  await newKey('friend', 'guest');
  const guarded = { command: ['true'], ports: { http: {} }, queue_if_unsatisfiable: true };
  await create(owner, 'services', { name: 'wiki', spec: guarded, auth: {} });
  const { credentials } = cluster.modules.gateway.access.currentTable();
  assert.equal(credentials.find(({ key }) => key === 'key:friend')?.role, 'guest');
});

test('the outputs of another account cannot become inputs', async () => {
  const key = await newKey('reader', 'submitter');
  for (const source of [task, array]) {
    // The name tests that the reference is not mistaken for one within the submission.
    const reader = { ...plain, name: source, task_inputs: [{ task: source }] };
    for (const [path, json, status] of [
      ['tasks', reader, 403],
      ['arrays', { spec: reader, array: { first: 1, last: 1 } }, 403],
      ['schedules', { spec: reader, cron: '0 0 1 1 *' }, 400],
      ['services', { name: 'reader', spec: reader }, 400],
    ] as const) {
      const response = await client.call('POST', `/api/v1/${path}`, { key, json });
      assert.equal(response.status, status, `${path}: ${response.text}`);
    }
  }
});
