/** Tests of terminals over WebSockets: permissions, forwarding, auditing and limits. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { after, before, test } from 'node:test';
import { WebSocket } from 'ws';
import type { AuditView } from '../../cluster/accounts/api/audit.ts';
import {
  type JoinedNode,
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../daemon/testing/cluster.ts';
import { TestWorker } from '../../daemon/testing/worker.ts';
import type { ApiRole } from '../../domain/roles.ts';
import { taskLimits } from '../../domain/tasks/limits.ts';
import { HelperPtys } from '../../execution/pty/helper-pty.ts';
import { HostTerminals } from '../../execution/pty/host-terminals.ts';
import { MusterError } from '../../lib/errors.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import type { ApiServer } from '../../platform/http/server.ts';
import { TestClient } from '../../platform/http/testing/client.ts';
import { dialWebSocket } from '../../platform/link/websocket-channel.ts';
import { NodeTerminals } from './node/terminals.ts';

const clock = createSystemClock();
let cluster: TestCluster;
let joined: JoinedNode;
let worker: TestWorker;
let terminals: NodeTerminals;
let client: TestClient;
let forwarding: ApiServer;
let admin: string;
/** The ID of a running task. */
let taskId: string;
/** Whether the node allows shell access. */
let isAllowed = true;
let marks = 0;

before(async () => {
  cluster = await testCluster();
  client = new TestClient(cluster.apiServer);
  admin = await cluster.key('admin');
  joined = await cluster.joinStandby('pi');
  worker = new TestWorker(cluster, joined);
  forwarding = (await testForwardingServer(cluster, joined)).apiServer;
  const command = { env: { PATH: '/usr/bin:/bin' }, directory: '/' };
  const host = new HostTerminals({
    ptys: new HelperPtys({ clock, newMark: () => `terminals-test-${process.pid}-${++marks}` }),
    driver: {
      enter: async ({ taskId: id }, words) => {
        if (id !== taskId) throw new MusterError('NOT_FOUND', 'it does not run');
        return { ...command, argv: ['/bin/sh', ...words] };
      },
    },
    nodeCommand: (words) => (isAllowed ? { ...command, argv: ['/bin/sh', ...words] } : null),
  });
  terminals = new NodeTerminals({
    terminals: host,
    driver: { stdin: () => Promise.reject(new Error('no task here is for a terminal')) },
    dial: (id) => {
      const url = `wss://127.0.0.1:${cluster.apiServer.port}/internal/terminals/${id}`;
      return dialWebSocket(url, cluster.controller.id, joined.credentials, clock);
    },
    offersShell: () => isAllowed,
    log: cluster.log,
  });
  void serveAll();
  const json = { command: ['x'] };
  const submitted = await client.call('POST', '/api/v1/tasks', { key: admin, json });
  taskId = (submitted.json.data as { id: string }).id;
  await worker.run();
});
after(async () => {
  await terminals.stop();
  await forwarding.stop();
  for (const one of [client, worker.http]) await one.close();
  await cluster.stop();
});

async function serveAll(): Promise<never> {
  for (;;) terminals.serve((await worker.next('terminal_request')).data);
}

interface Call {
  readonly query: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly apiServer?: ApiServer;
}

function open({ query, headers = {}, apiServer = cluster.apiServer }: Call): WebSocket {
  const url = `wss://127.0.0.1:${apiServer.port}/api/v1/attach?${query}`;
  return new WebSocket(url, { headers, rejectUnauthorized: false });
}

/** Returns the HTTP status of a rejected WebSocket handshake. */
async function rejectionStatus(call: Call): Promise<number> {
  const socket = open(call);
  // Ignore the error that follows a rejected handshake.
  socket.on('error', () => {});
  const [, response] = (await once(socket, 'unexpected-response')) as [unknown, IncomingMessage];
  socket.terminate();
  return response.statusCode ?? 0;
}

/** Sends input and reads until the socket closes. Returns the output and the last text message. */
async function session(call: Call, typed: string) {
  const socket = open(call);
  let shown = '';
  let last: Record<string, unknown> = {};
  socket.on('message', (data: Buffer, isBinary: boolean) => {
    if (isBinary) shown += data.toString();
    // Text messages from the server are JSON objects.
    else last = JSON.parse(data.toString()) as Record<string, unknown>;
  });
  await once(socket, 'open');
  socket.send(JSON.stringify({ type: 'resize', columns: 111, rows: 22 }));
  socket.send(Buffer.from(typed));
  await once(socket, 'close');
  return { shown, last };
}

const bearer = (key: string) => ({ authorization: `Bearer ${key}` });

async function cookieOf(role: ApiRole): Promise<string> {
  const created = await client.call('POST', '/api/v1/signin-links', {
    key: await cluster.login(role, role),
  });
  const { pathname, search } = new URL((created.json.data as { url: string }).url);
  const result = await client.call('GET', pathname + search);
  return String(result.headers['set-cookie']).split(';')[0] ?? '';
}

async function audit(): Promise<readonly AuditView[]> {
  const { json } = await client.call('GET', '/api/v1/audit', { key: admin });
  return json.data;
}

const sameOrigin = () => ({ origin: `https://127.0.0.1:${cluster.apiServer.port}` });
const script = 'stty size; echo done$((1+1)); exit 3\r';

test('an admin attaches to a running attempt, and the session is audited', async () => {
  const headers = bearer(await cluster.key('admin'));
  const { shown, last } = await session({ query: `task=${taskId}`, headers }, script);
  assert.match(shown, /22 111[^]*done2/);
  assert.deepEqual(last, { type: 'exit', exit_code: 3, signal: null });
  const [close, begin] = await audit();
  assert.match(`${close?.action} ${close?.details}`, /terminal.close closed, after/);
  assert.match(
    `${begin?.actor} ${begin?.action} ${begin?.subject}`,
    /^key:admin-\w+ terminal.open task/,
  );
  assert.equal(begin?.source, '127.0.0.1');
  assert.doesNotMatch(JSON.stringify([close, begin]), /stty/);
});

test('an admin can open a shell on a node only if the node allows it', async () => {
  const headers = bearer(admin);
  const { last } = await session({ query: 'node=pi', headers }, script);
  assert.equal(last['exit_code'], 3);
  isAllowed = false;
  const rejected = await session({ query: 'node=pi', headers }, script);
  isAllowed = true;
  assert.equal(rejected.last['error_code'], 'PERMISSION_DENIED');
  assert.match(String(rejected.last['message']), /a lent machine offers no shell/);
  assert.match(String((await audit())[0]?.details), /PERMISSION_DENIED/);
});

test('a signed-in browser can attach from the same origin', async () => {
  const headers = { cookie: await cookieOf('admin'), ...sameOrigin() };
  const { last } = await session({ query: `task=${taskId}`, headers }, script);
  assert.equal(last['exit_code'], 3);
});

test('a non-controller node forwards the terminal and identifies the caller', async () => {
  const headers = bearer(await cluster.key('admin'));
  const { shown, last } = await session(
    { query: `task=${taskId}`, headers, apiServer: forwarding },
    script,
  );
  assert.match(shown, /22 111/);
  assert.equal(last['exit_code'], 3);
  assert.equal((await audit())[0]?.source, '127.0.0.1 via pi');
  assert.equal(await rejectionStatus({ query: `task=${taskId}`, apiServer: forwarding }), 401);
});

test('cross-site WebSockets are rejected and audited, whatever their credentials', async () => {
  const cookie = await cookieOf('admin');
  for (const headers of [
    { cookie, origin: 'https://evil.example' },
    { cookie, origin: 'null' },
    { cookie },
    { cookie, ...sameOrigin(), 'sec-fetch-site': 'cross-site' },
    { ...bearer(admin), origin: 'https://evil.example' },
  ]) {
    assert.equal(
      await rejectionStatus({ query: 'node=pi', headers }),
      403,
      JSON.stringify(headers),
    );
    const [line] = await audit();
    assert.deepEqual(
      [line?.action, line?.subject, line?.result],
      ['terminal.open', 'node pi', 'denied'],
    );
  }
});

test('missing credentials, forged credentials and insufficient roles are rejected', async () => {
  assert.equal(await rejectionStatus({ query: 'node=pi' }), 401);
  const forged = { cookie: `__Host-muster_session=${'x'.repeat(43)}`, ...sameOrigin() };
  assert.equal(await rejectionStatus({ query: 'node=pi', headers: forged }), 401);
  assert.equal(await rejectionStatus({ query: 'node=pi', headers: bearer('mk1_no') }), 401);
  const viewer = bearer(await cluster.key('viewer'));
  assert.equal(await rejectionStatus({ query: `task=${taskId}`, headers: viewer }), 403);
  assert.match(
    `${(await audit())[0]?.actor} ${(await audit())[0]?.result}`,
    /^key:viewer-\w+ denied$/,
  );
  const submitter = { cookie: await cookieOf('submitter'), ...sameOrigin() };
  assert.equal(await rejectionStatus({ query: 'node=pi', headers: submitter }), 403);
});

test('neither a client nor another node can deliver a terminal', async () => {
  const other = new TestClient(cluster.apiServer, (await cluster.join('other')).credentials);
  const result = await other.call('GET', '/internal/terminals/some-id');
  assert.equal(result.status, 404);
  await other.close();
  assert.equal((await client.call('GET', '/internal/terminals/x', { key: admin })).status, 403);
});

test('invalid requests are rejected with an error', async () => {
  const headers = bearer(admin);
  for (const query of [
    '',
    'node=pi&task=x',
    'node=pi&columns=0',
    'node=pi&rows=1e9',
    'node=pi&command=[1]',
    'node=pi&command=x',
    'node=pi&evil=1',
  ]) {
    assert.equal(await rejectionStatus({ query, headers }), 400, query);
  }
  const { last } = await session({ query: 'node=nowhere', headers }, '');
  assert.equal(last['error_code'], 'NOT_FOUND');
  const plain = await client.call('GET', '/api/v1/attach?node=pi', { key: admin });
  assert.equal(plain.status, 400);
  assert.match(plain.text, /requires a WebSocket connection/);
});

test('one caller can use at most half of the terminals of a node', async () => {
  const greedy = { query: 'node=pi', headers: bearer(admin) };
  const sockets = Array.from({ length: taskLimits.terminalsPerNodeMax / 2 }, () => open(greedy));
  await Promise.all(sockets.map((socket) => once(socket, 'message')));
  const { last } = await session(greedy, script);
  assert.equal(last['error_code'], 'RESOURCE_EXHAUSTED');
  const headers = bearer(await cluster.key('admin'));
  assert.equal((await session({ query: 'node=pi', headers }, script)).last['exit_code'], 3);
  const closed = Promise.all(sockets.map((socket) => once(socket, 'close')));
  for (const socket of sockets) socket.close();
  await closed;
});

test('an oversized message closes the connection', async () => {
  const socket = open({ query: 'node=pi', headers: bearer(admin) });
  await once(socket, 'open');
  socket.send(Buffer.alloc((1 << 20) + 1));
  const [code] = (await once(socket, 'close')) as [number];
  assert.equal(code, 1009);
});

test('attaching to a task that is not running fails with CONFLICT', async () => {
  const json = { command: ['y'], queue_if_unsatisfiable: true, requirements: { node: 'none' } };
  const created = await client.call('POST', '/api/v1/tasks', { key: admin, json });
  const { id } = created.json.data as { id: string };
  const { last } = await session({ query: `task=${id}`, headers: bearer(admin) }, '');
  assert.equal(last['error_code'], 'CONFLICT');
});

test('stopping the server closes its terminals', async () => {
  const socket = open({ query: `task=${taskId}`, headers: bearer(admin), apiServer: forwarding });
  await once(socket, 'message');
  const closed = once(socket, 'close');
  await forwarding.stop();
  await closed;
});
