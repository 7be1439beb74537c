/** Tests of running CLI commands through `POST /commands`. */
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { readSse } from '../../../client/sse.ts';
import type { AuditView } from '../../../cluster/accounts/api/audit.ts';
import type { KeyView } from '../../../cluster/accounts/api/keys.ts';
import type { TaskView } from '../../../core/tasks/api/tasks.ts';
import {
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../../daemon/testing/cluster.ts';
import { TestWorker } from '../../../daemon/testing/worker.ts';
import type { ApiServer } from '../../../platform/http/server.ts';
import { TestClient } from '../../../platform/http/testing/client.ts';

let cluster: TestCluster;
let client: TestClient;
let worker: TestWorker;
let forwarding: ApiServer;
let admin: string;
let submitter: string;
let viewer: string;

before(async () => {
  cluster = await testCluster();
  client = new TestClient(cluster.apiServer);
  const joined = await cluster.joinStandby('pi');
  worker = new TestWorker(cluster, joined);
  forwarding = (await testForwardingServer(cluster, joined)).apiServer;
  admin = await cluster.key('admin');
  submitter = await cluster.key('submitter');
  viewer = await cluster.key('viewer');
});
after(async () => {
  for (const one of [client, worker.http]) await one.close();
  await forwarding.stop();
  await cluster.stop();
});

interface Result {
  readonly exit_code: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function muster(key: string, ...argv: readonly string[]): Promise<Result> {
  const { status, json, text } = await client.call('POST', '/api/v1/commands', {
    key,
    json: { argv },
  });
  assert.equal(status, 200, text);
  return json.data;
}

test('a command prints the same data as the API returns', async () => {
  const { stdout, exit_code: exitCode } = await muster(viewer, 'nodes', 'list', '--format', 'json');
  assert.equal(exitCode, 0);
  const { json } = await client.call('GET', '/api/v1/nodes', { key: viewer });
  assert.deepEqual(JSON.parse(stdout), json.data);
  const table = await muster(viewer, 'nodes', 'list');
  assert.match(table.stdout, /NAME[^]*first[^]*pi/);
});

test('a command runs with the permissions and identity of the caller', async () => {
  const rejected = await muster(viewer, 'keys', 'create', '--role', 'admin', '--name', 'mine');
  assert.equal(rejected.exit_code, 7);
  assert.match(rejected.stderr, /requires the admin role/);
  const { exit_code: exitCode } = await muster(
    admin,
    'keys',
    'create',
    '--role',
    'viewer',
    '--name',
    'made-here',
  );
  assert.equal(exitCode, 0);
  const { json } = await client.call('GET', '/api/v1/audit', { key: admin });
  const lines: readonly AuditView[] = json.data;
  const created = lines.find(({ action, result }) => action === 'key.create' && result === 'ok');
  const denied = lines.find(({ action, result }) => action === 'key.create' && result === 'denied');
  assert.match(created?.actor ?? '', /^key:admin-/);
  assert.match(denied?.actor ?? '', /^key:viewer-/);
  assert.equal(created?.source, '127.0.0.1');
  const keys: readonly KeyView[] = (await client.call('GET', '/api/v1/keys', { key: admin })).json
    .data;
  assert.ok(keys.some(({ name }) => name === 'made-here'));
  assert.ok(!keys.some(({ name }) => name === 'mine'));
});

test('commands and options that use the host, its files or a keyboard are unavailable remotely', async () => {
  for (const argv of [
    ['up'],
    ['down'],
    ['join'],
    ['leave'],
    ['lab'],
    ['setup', '--dry-run'],
    ['daemon', 'install'],
    ['admin', 'backup', '/tmp/x'],
    ['admin', 'restore', '/tmp/x'],
    ['store', 'migrate', 'sqlite'],
    ['config', 'show'],
    ['doctor'],
    ['completion', 'bash'],
    ['mcp'],
    ['ca', 'trust'],
    ['users', 'create', 'eve', '--role', 'admin'],
    ['tasks', 'submit', '/etc/shadow'],
    ['tasks', 'outputs', 'x'],
    ['attach', 'x'],
    ['shell', 'first'],
    ['run', '--input', '/etc/shadow', '--', 'x'],
    ['run', '--env-from', '/etc/shadow', '--', 'x'],
    ['run', '--output', '*', '--output-dir', '/etc', '--', 'x'],
    ['run', '--stdin', '--', 'x'],
    ['map', 'echo', '::::', '/etc/passwd'],
    ['map', 'echo', ':::', 'a', '::::+', '/etc/passwd'],
    ['map', '--colsep', ',', 'echo', ':::', 'a'],
    ['map', 'echo', ...Array.from({ length: 17 }, () => [':::', 'a', 'b']).flat()],
  ]) {
    const { exit_code: exitCode, stdout } = await muster(admin, ...argv);
    assert.equal(exitCode, 2, `${argv.join(' ')}: ${stdout}`);
    assert.equal(stdout, '', argv.join(' '));
  }
  for (const argv of [
    ['run', '--detach', '--image', '/etc/shadow'],
    ['map', '--image', '/etc/shadow', 'x {}', ':::', '1'],
    ['deploy', 'x', '--detach', '--image', '/etc/shadow'],
    ['services', 'update', 'x', '--image', './package.json'],
  ]) {
    const { stderr } = await muster(admin, ...argv);
    assert.match(stderr, /local files cannot be uploaded|no such service/, argv.join(' '));
  }
  assert.match((await muster(admin, 'shell', 'first')).stderr, /unknown command 'shell'/);
  assert.doesNotMatch(
    (await muster(admin, '--help')).stdout,
    /\bdown\b|^  (backup|recovery-key|service) /m,
  );
  assert.doesNotMatch(
    (await muster(admin, 'run', '--help')).stdout,
    /^  (-., )?--(input|env-from)/m,
  );
});

test('items that pairing drops do not hide the size of the combinations', async () => {
  const padded = [':::', 'x'.repeat(4000), '\n'.repeat(4000), ':::+', 'a'];
  const { stderr } = await muster(viewer, 'map', 'echo', ...padded, ':::', 'b\n'.repeat(2000));
  assert.match(stderr, /the lists have 2001 combinations/);
});

test('node logs are read through the API, never from a local file', async () => {
  const { stderr, exit_code: exitCode } = await muster(viewer, 'logs', '--node', 'nowhere');
  assert.notEqual(exitCode, 0);
  assert.match(stderr, /no such node|requires the \w+ role/);
});

test('remote commands cannot read the environment variables of the daemon', async () => {
  process.env['MUSTER_SECRET_TEST'] = 'hush';
  const argv = ['run', '--detach', '--env', 'MUSTER_SECRET_TEST', '--', 'x'];
  const { exit_code: exitCode, stderr } = await muster(submitter, ...argv);
  assert.equal(exitCode, 2);
  assert.match(stderr, /MUSTER_SECRET_TEST/);
  assert.doesNotMatch(stderr, /hush/);
});

test('unauthenticated clients, nodes and invalid bodies are rejected', async () => {
  const json = { argv: ['status'] };
  assert.equal((await client.call('POST', '/api/v1/commands', { json })).status, 401);
  assert.equal((await worker.http.call('POST', '/api/v1/commands', { json })).status, 403);
  for (const bad of [
    {},
    { argv: 'status' },
    { argv: [1] },
    { argv: Array(300).fill('x') },
    { argv: [], evil: 1 },
  ]) {
    assert.equal(
      (await client.call('POST', '/api/v1/commands', { key: viewer, json: bad })).status,
      400,
    );
  }
});

test('a non-controller node forwards the command', async () => {
  const other = new TestClient(forwarding);
  const json = { argv: ['status', '-q'] };
  const response = await other.call('POST', '/api/v1/commands', { key: viewer, json });
  assert.equal(response.status, 200);
  await other.close();
});

test('completion offers only remotely available commands, and names from the cluster', async () => {
  const { stdout } = await muster(viewer, '__complete', '--', 'nodes', 'show', '');
  assert.match(stdout, /^pi\t/m);
  const top = await muster(viewer, '__complete', '--', '');
  assert.match(top.stdout, /^nodes\t/m);
  assert.doesNotMatch(top.stdout, /^down\t/m);
});

/** Starts a command and returns its event stream. */
async function follow(key: string, argv: readonly string[], signal?: AbortSignal) {
  const { body, statusCode } = await client.open('POST', '/api/v1/commands', {
    key,
    json: { argv, columns: 100 },
    headers: { accept: 'text/event-stream' },
    ...(signal && { signal }),
  });
  assert.equal(statusCode, 200);
  return readSse(body);
}

test('output is streamed, followed by the exit code', async () => {
  const events = await follow(submitter, ['run', '--', 'x']);
  const key = await worker.run();
  worker.end(key, { exit_code: 3 }, 'failed');
  const seen: string[] = [];
  for await (const { event, data } of events) seen.push(`${event} ${data}`);
  assert.equal(seen.at(-1), 'exit {"exit_code":3}');
});

test('disconnecting acts like Ctrl-C and cancels a followed task', async () => {
  const disconnect = new AbortController();
  await follow(submitter, ['run', '--name', 'long', '--', 'x'], disconnect.signal);
  await worker.run();
  disconnect.abort();
  await worker.next('task_cancel');
  const { json } = await client.call('GET', '/api/v1/tasks?name=long', { key: submitter });
  const tasks: readonly TaskView[] = json.data;
  assert.equal(tasks.length, 1);
});

test('the number of concurrent commands per caller is limited', async () => {
  const disconnect = new AbortController();
  const open = await Promise.all(
    Array.from({ length: 8 }, () => follow(viewer, ['events', '--follow'], disconnect.signal)),
  );
  const json = { argv: ['status'] };
  const response = await client.call('POST', '/api/v1/commands', { key: viewer, json });
  assert.equal(response.status, 429);
  assert.equal((await muster(submitter, 'status')).exit_code, 0);
  disconnect.abort();
  for (const events of open) await events.next().catch(() => undefined);
});

test('stopping the server reports that a followed task keeps running, and does not cancel it', async () => {
  const events = await follow(submitter, ['run', '--name', 'goes-on', '--', 'x']);
  const { task_id: id } = await worker.run();
  const stopped = cluster.apiServer.stop();
  let printed = '';
  for await (const { data } of events) printed += data;
  await stopped;
  assert.match(printed, /this node is stopping.*a task that you were following keeps running/);
  assert.equal((await cluster.store.task(id))?.cancelReason, null);
});
