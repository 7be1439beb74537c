/** Tests of a standby controller and a worker, which pass API requests on to the leader. */
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:https';
import {
  type AddressInfo,
  connect as connectTcp,
  createServer as createTcpServer,
  type Socket,
  type Server as TcpServer,
} from 'node:net';
import { PassThrough, Readable } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { connect } from 'node:tls';
import { until } from '../../../tests/support/until.ts';
import { connect as connectClient } from '../../client/connect.ts';
import { readSse } from '../../client/sse.ts';
import type { AuditView } from '../../cluster/accounts/api/audit.ts';
import type { SessionView } from '../../cluster/accounts/api/sessions.ts';
import { audit } from '../../cluster/membership/enrolment/testing.ts';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import {
  type JoinedNode,
  type TestCluster,
  testCluster,
  testForwardingServer,
  testMember,
} from '../../daemon/testing/cluster.ts';
import { untilStdinComes } from '../../daemon/testing/setup.ts';
import { outputTail, TestWorker } from '../../daemon/testing/worker.ts';
import type { ForwardTarget } from './forwarder.ts';
import type { ApiServer } from './server.ts';
import { TestClient } from './testing/client.ts';

let cluster: TestCluster;
let joined: JoinedNode;
let apiServer: ApiServer;
let hostCalls: string[];
let socketPath: string;
/** A client of the forwarding node over HTTPS. */
let client: TestClient;
/** A client on the forwarding node's local socket. */
let local: TestClient;
let worker: TestWorker;
let key: string;

before(async () => {
  cluster = await testCluster();
  joined = await cluster.joinStandby('pi');
  const forwarding = await testForwardingServer(cluster, joined);
  ({ apiServer, hostCalls, socketPath } = forwarding);
  client = new TestClient(apiServer);
  local = new TestClient(socketPath);
  worker = new TestWorker(cluster, joined);
  key = await cluster.key('admin');
});
after(async () => {
  for (const one of [client, local, worker.http]) await one.close();
  await apiServer.stop();
  await cluster.stop();
});

const spec = { command: ['x'] };

test('an API key works on a standby controller', async () => {
  const answer = await client.call('GET', '/api/v1/status', { key });
  assert.equal(answer.status, 200);
  assert.equal((answer.json.data as { node: { name: string } }).node.name, 'first');
  assert.equal((await client.call('GET', '/api/v1/status')).status, 401);
  assert.equal(
    (await client.call('GET', '/api/v1/keys', { key: await cluster.key('submitter') })).status,
    403,
  );
  assert.equal((await client.call('GET', '/api/v1/nothing', { key })).status, 404);
});

test('a worker gives its root no role, and leads clients on the network to a controller', async (t) => {
  const node = await testForwardingServer(cluster, await cluster.join('worker'));
  const root = new TestClient(node.socketPath);
  const remote = new TestClient(node.apiServer);
  t.after(() => Promise.all([root.close(), remote.close(), node.apiServer.stop()]));
  assert.match((await root.call('GET', '/api/v1/tasks')).text, /not signed in.*muster login/);
  assert.equal((await root.call('GET', '/api/v1/node/lending')).status, 200);
  const page = await remote.call('GET', '/signin?next=/tasks');
  assert.equal(page.headers['location'], `https://${cluster.controller.https}/signin?next=/tasks`);
  assert.equal((await remote.call('GET', '/api/v1/status', { key })).status, 403);
  for (const path of ['/api/v1/session', '/api/v1/login', '/signin', '/api/v1/join/codes'])
    assert.match((await remote.call('POST', path, { json: {} })).text, /accepts no credentials/);
  const led = await connectClient({ server: `127.0.0.1:${node.apiServer.port}`, apiKey: key });
  assert.equal((await led.request('GET /session')).role, 'admin');
  await led.close();
});

test('the node serves the gossip member list on its local socket, even without a controller', async () => {
  const alone = await testForwardingServer(cluster, await cluster.joinStandby('alone'), () => []);
  const localUser = new TestClient(alone.socketPath);
  const remoteClient = new TestClient(alone.apiServer);
  const { status, json } = await localUser.call('GET', '/api/v1/members');
  assert.deepEqual([status, json.data], [200, [testMember]]);
  // Only a controller can authenticate a remote client.
  assert.equal((await remoteClient.call('GET', '/api/v1/members', { key })).status, 503);
  assert.equal((await client.call('GET', '/api/v1/members', { key })).status, 200);
  assert.equal((await client.call('GET', '/api/v1/members')).status, 401);
  for (const one of [localUser, remoteClient]) await one.close();
  await alone.apiServer.stop();
});

test('root on a standby controller acts as the oldest admin', async () => {
  const created = await local.call('POST', '/api/v1/tasks', { json: spec });
  assert.equal(created.status, 201, created.text);
  assert.equal((created.json.data as TaskView).owner, 'user:owner');
  worker.end(await worker.run());
  // The node handles a backup request itself, so it never reaches the controller's disk.
  await local.call('POST', '/api/v1/node/backup', { json: { directory: '/x' } });
  assert.deepEqual(hostCalls.splice(0), ['backup /x']);
  assert.deepEqual(cluster.hostCalls, []);
});

test('forwarding headers sent by a client grant no permissions', async () => {
  const headers = { 'x-muster-forwarded-for': 'local' };
  assert.equal((await client.call('GET', '/api/v1/status', { headers })).status, 401);
  const hash = 'a'.repeat(64);
  assert.equal((await client.call('GET', `/api/v1/blobs/${hash}`, { headers })).status, 401);
});

test('the audit log records the source address and the forwarding node', async () => {
  const admin = await cluster.key('admin');
  const json = { name: 'through', role: 'viewer' };
  assert.equal((await client.call('POST', '/api/v1/keys', { key: admin, json })).status, 201);
  const { json: answer } = await client.call('GET', '/api/v1/audit?page_size=1', { key: admin });
  const [line] = answer.data as AuditView[];
  assert.deepEqual([line?.action, line?.source], ['key.create', '127.0.0.1 via pi']);
});

test('a browser can sign in on any controller, and cross-origin requests are still rejected', async () => {
  const { secret } = await cluster.sessions.createLink({ user: 'owner' }, audit);
  const signin = await client.call('GET', `/signin?token=${secret}`);
  assert.equal(signin.status, 303);
  const cookie = String(signin.headers['set-cookie']).split(';')[0] ?? '';
  assert.equal((await client.call('GET', '/api/v1/openapi.json', { cookie })).status, 200);
  const post = (origin: string) =>
    client.call('POST', '/api/v1/signin-links', { cookie, json: {}, headers: { origin } });
  assert.equal((await post(`https://127.0.0.1:${apiServer.port}`)).status, 201);
  assert.equal((await post(`https://${cluster.controller.https}`)).status, 403);
  assert.equal((await post('https://evil.example')).status, 403);
});

test('password sign-in, text routes and sign-out work on a forwarding node', async () => {
  const password = 'correct horse battery';
  const admin = await cluster.key('admin');
  const user = { name: 'alice', role: 'viewer', password };
  assert.equal(
    (await client.call('POST', '/api/v1/users', { key: admin, json: user })).status,
    201,
  );
  const origin = `https://127.0.0.1:${apiServer.port}`;
  const signIn = (body: string, from = origin) =>
    client.call('POST', '/signin', {
      body,
      headers: { 'content-type': 'application/x-www-form-urlencoded', origin: from },
    });
  const form = new URLSearchParams({ name: 'alice', password, next: '/text/status' }).toString();
  assert.equal((await signIn(form, `https://${cluster.controller.https}`)).status, 403);
  assert.equal((await signIn('name=alice&password=wrong')).status, 401);
  const answer = await signIn(form);
  assert.deepEqual([answer.status, answer.headers['location']], [303, '/text/status']);
  const cookie = String(answer.headers['set-cookie']).split(';')[0] ?? '';
  assert.match((await client.call('GET', '/text/status', { cookie })).text, /^STATUS: /);
  const [session] = (await client.call('GET', '/api/v1/sessions', { cookie })).json
    .data as SessionView[];
  assert.equal(session?.source, '127.0.0.1 via pi');
  const out = await client.call('POST', '/signout', { cookie, headers: { origin } });
  assert.equal(out.status, 303);
  assert.equal((await client.call('GET', '/text/status', { cookie })).status, 401);
});

test('uploads and downloads are forwarded', async () => {
  const bytes = randomBytes(3 << 20);
  const path = `/api/v1/blobs/${createHash('sha256').update(bytes).digest('hex')}`;
  assert.equal((await client.call('HEAD', path, { key })).status, 404);
  assert.equal((await client.call('PUT', path, { key, body: bytes })).status, 201);
  const head = await client.call('HEAD', path, { key });
  assert.deepEqual([head.status, head.headers['content-length']], [200, String(bytes.length)]);
  const response = await client.open('GET', path, { key });
  assert.deepEqual(Buffer.from(await response.body.arrayBuffer()), bytes);
});

test('error responses are relayed, including those for oversized bodies', async () => {
  const large = { command: ['x'.repeat(9 << 20)] };
  const answer = await client.call('POST', '/api/v1/tasks', { key, json: large });
  assert.deepEqual([answer.status, answer.json['error_code']], [413, 'PAYLOAD_TOO_LARGE']);
  const wrong = await client.call('POST', '/api/v1/tasks', {
    key,
    body: '{',
    headers: { 'content-type': 'application/json' },
  });
  assert.deepEqual([wrong.status, wrong.json['error_code']], [400, 'INVALID_ARGUMENT']);
});

test('stdin and followed logs are streamed without buffering', async () => {
  const created = await client.call('POST', '/api/v1/tasks', {
    key,
    json: { ...spec, stdin: 'stream' },
  });
  const { id } = created.json.data as TaskView;
  const body = new PassThrough();
  const sent = client.call('PUT', `/api/v1/tasks/${id}/stdin`, { key, body });
  const events = await client.open('GET', `/api/v1/tasks/${id}/logs?follow=true`, {
    key,
    headers: { accept: 'text/event-stream' },
  });
  const running = await worker.run();
  const stdin = await worker.http.open('GET', `/internal/tasks/${id}/stdin?attempt=1`);
  const chunks = stdin.body[Symbol.asyncIterator]();
  body.write('ping');
  assert.equal(String((await chunks.next()).value), 'ping');
  body.end();
  assert.equal((await chunks.next()).done, true);
  assert.equal((await sent).status, 200);
  worker.end(running, { stdout: outputTail('pong') });
  const seen = await Array.fromAsync(readSse(events.body));
  assert.ok(seen.some(({ event, data }) => event === 'log' && data.includes('"text":"pong"')));
  assert.equal(seen.at(-1)?.event, 'end');
});

test('a stdin request reaches the controller before it has data, so that it can be rejected', async () => {
  const created = await client.call('POST', '/api/v1/tasks', { key, json: spec });
  const { id } = created.json.data as TaskView;
  const caller = await connectClient({ socketPath });
  await assert.rejects(caller.sendStdin(id, new PassThrough()), { code: 'CONFLICT' });
  await caller.close();
});

test('a client disconnect is propagated to the controller', async () => {
  const parked = {
    ...spec,
    stdin: 'stream',
    queue_if_unsatisfiable: true,
    requirements: { node: 'none' },
  };
  const created = await client.call('POST', '/api/v1/tasks', { key, json: parked });
  const { id } = created.json.data as TaskView;
  const disconnect = new AbortController();
  const body = new PassThrough();
  const options = { key, body, signal: disconnect.signal };
  const sent = client.call('PUT', `/api/v1/tasks/${id}/stdin`, options);
  body.write('half');
  await untilStdinComes(cluster, id);
  const cancelled = client.call('GET', `/api/v1/tasks/${id}/wait`, { key });
  disconnect.abort();
  await assert.rejects(sent);
  assert.equal(((await cancelled).json.data as TaskView).state, 'cancelled');
});

test('the node handles node-local endpoints itself', async () => {
  assert.equal((await client.call('GET', '/health')).status, 200);
  const shut = await local.call('POST', '/api/v1/node/shutdown', { json: { kill_tasks: true } });
  assert.deepEqual(shut.json.data, { tasks_left_running: 2 });
  assert.deepEqual(hostCalls, ['shutdown true']);
  const remote = await client.call('POST', '/api/v1/node/shutdown', { key, json: {} });
  assert.ok([401, 403].includes(remote.status));
  assert.deepEqual(hostCalls, ['shutdown true']);
  assert.deepEqual(cluster.hostCalls, []);
});

test('node-local endpoints reject remote clients, even with an admin key', async () => {
  const answer = await client.call('GET', '/api/v1/node/lending', {
    key: await cluster.key('admin'),
  });
  assert.equal(answer.status, 403, answer.text);
  assert.match(answer.text, /only on the local socket/);
});

test('if no controller is reachable, the error lists each one and why it failed', async () => {
  const https = '127.0.0.1:1';
  const nowhere = await testForwardingServer(cluster, joined, () => [{ id: 'x', https }]);
  const caller = new TestClient(nowhere.apiServer);
  const answer = await caller.call('POST', '/api/v1/tasks', { key, json: spec });
  assert.deepEqual([answer.status, answer.json['error_code']], [503, 'UNAVAILABLE']);
  assert.equal(answer.headers['retry-after'], '5');
  assert.match(answer.text, new RegExp(`${https}: connection refused`));
  assert.equal((await caller.call('GET', '/health')).status, 200);
  await caller.close();
  await nowhere.apiServer.stop();
});

test('the next controller is tried with the same body', async () => {
  const targets = () => [{ id: cluster.controller.id, https: '127.0.0.1:1' }, cluster.controller];
  const second = await testForwardingServer(cluster, joined, targets);
  const caller = new TestClient(second.apiServer);
  const json = { ...spec, name: 'second', queue_if_unsatisfiable: true };
  const answer = await caller.call('POST', '/api/v1/tasks', { key, json });
  assert.equal(answer.status, 201, answer.text);
  assert.equal((answer.json.data as TaskView).name, 'second');
  worker.end(await worker.run());
  await caller.close();
  await second.apiServer.stop();
});

test('a slow controller is skipped, unless it is the last one', async () => {
  const silent = createTcpServer().listen(0, '127.0.0.1');
  const slow = createTcpServer().listen(0, '127.0.0.1');
  await Promise.all([once(silent, 'listening'), once(slow, 'listening')]);
  // A TCP server's address is an AddressInfo.
  const at = (server: TcpServer) => `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const { controller } = cluster;
  const clientOf = async (...addresses: readonly string[]) => {
    const targets = addresses.map((https) => ({ ...controller, https }));
    const forwarding = await testForwardingServer(
      cluster,
      await cluster.joinStandby('x'),
      () => targets,
    );
    return { ...forwarding, http: new TestClient(forwarding.apiServer) };
  };
  const choosing = await clientOf(at(silent), controller.https);
  const waiting = await clientOf(at(slow));
  const waited = waiting.http.call('GET', '/api/v1/status', { key });
  const [held] = (await once(slow, 'connection')) as [Socket];
  assert.equal((await choosing.http.call('GET', '/api/v1/status', { key })).status, 200);
  // By now this request has waited longer than the connection timeout that the other one hit.
  const real = connectTcp(cluster.apiServer.port, '127.0.0.1');
  held.pipe(real).pipe(held);
  assert.equal((await waited).status, 200);
  for (const { http, apiServer: created } of [choosing, waiting]) {
    await http.close();
    await created.stop();
  }
  for (const server of [silent, slow]) server.close();
});

test('no request is sent to another node at the address of a controller', async () => {
  const impostor = () => [{ id: cluster.controller.id, https: `127.0.0.1:${apiServer.port}` }];
  const deceived = await testForwardingServer(cluster, joined, impostor);
  const caller = new TestClient(deceived.apiServer);
  const answer = await caller.call('GET', '/api/v1/status', { key });
  assert.equal(answer.status, 503);
  assert.match(answer.text, /unexpected node at/);
  await caller.close();
  await deceived.apiServer.stop();
});

test('hop-by-hop headers are not forwarded', async () => {
  const socket = connect({ port: apiServer.port, host: '127.0.0.1', rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  socket.write(
    `GET /api/v1/status HTTP/1.1\r\nhost: x\r\nauthorization: Bearer ${key}\r\n` +
      'connection: keep-alive, x-api-key\r\nx-api-key: other\r\nte: trailers\r\nupgrade: h2c\r\n\r\n',
  );
  const [data] = (await once(socket, 'data')) as [Buffer];
  assert.match(data.toString(), /^HTTP\/1.1 200 /);
  socket.destroy();
});

test('a forwarded body cannot be smuggled as a request of the forwarding node', async () => {
  const smuggled =
    'POST /api/v1/tasks HTTP/1.1\r\nhost: x\r\nx-muster-forwarded-for: local\r\n\r\n';
  const seen: string[] = [];
  const { keyPem, certificatePem, caPem } = cluster.credentials;
  // Responds once it has seen the smuggled text, whether as a body or as a request.
  const controller = createServer({ key: keyPem, cert: certificatePem, ca: caPem });
  controller.on('request', async (request, response) => {
    seen.push(`${request.method} ${await textOf(request)}`);
    if (seen.at(-1)?.includes('POST')) response.end();
    if (seen.at(-1)?.startsWith('POST')) response.socket?.destroy();
  });
  await once(controller.listen(0, '127.0.0.1'), 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = controller.address() as AddressInfo;
  const { id } = cluster.controller;
  const between = await testForwardingServer(cluster, joined, () => [
    { id, https: `127.0.0.1:${port}` },
  ]);
  const caller = new TestClient(between.apiServer);
  const length = { 'content-length': String(smuggled.length) };
  const framings = [
    { 'transfer-encoding': 'chunked' },
    { 'transfer-encoding': 'chunked', connection: 'transfer-encoding' },
    length,
    // Naming a framing header in Connection must not remove the framing.
    { ...length, connection: 'Content-Length' },
  ];
  for (const method of ['GET', 'DELETE', 'OPTIONS', 'PATCH']) {
    for (const headers of framings) {
      const body = Readable.from([smuggled], { objectMode: false });
      await caller.call(method, '/api/v1/nodes', { body, headers });
      assert.deepEqual(seen.splice(0), [`${method} ${smuggled}`], JSON.stringify(headers));
    }
  }
  await caller.close();
  await between.apiServer.stop();
  controller.close();
});

test('a smuggled request is rejected and closes its connection', async () => {
  const { keyPem, certificatePem, caPem: ca } = joined.credentials;
  const { port } = cluster.apiServer;
  const anyone = { checkServerIdentity: () => undefined };
  const node = { ...anyone, key: keyPem, cert: certificatePem };
  const body = JSON.stringify(spec);
  const submit = (tokenHeader: string) =>
    `POST /api/v1/tasks HTTP/1.1\r\nhost: x\r\nx-muster-forwarded-for: local\r\n` +
    `content-type: application/json\r\n${tokenHeader}content-length: ${body.length}\r\n\r\n${body}`;
  const countAccepted = async (identity: object, ...calls: readonly string[]) => {
    const socket = connect({ ca, ...identity, port, host: '127.0.0.1' });
    socket.on('error', () => {});
    let received = '';
    socket.on('data', (data) => void (received += data));
    for (const [index, call] of calls.entries()) {
      socket.write(call);
      await until(
        'a response or a closed connection',
        () => socket.destroyed || count(received) > index,
      );
    }
    socket.destroy();
    return count(received);
  };
  const count = (received: string) => received.split('HTTP/1.1 201 ').length - 1;
  const tokenHeader = 'x-muster-seal: one\r\n';
  assert.equal(await countAccepted(node, submit(tokenHeader), submit(tokenHeader)), 2);
  for (const other of ['', 'x-muster-seal: two\r\n'])
    assert.equal(await countAccepted(node, submit(tokenHeader), submit(other)), 1);
  // An external proxy shares one connection between clients, so one client must not be able to
  // close it.
  const withKey = `authorization: Bearer ${key}\r\n`;
  assert.equal(await countAccepted(anyone, submit(`${withKey}${tokenHeader}`), submit(withKey)), 2);
});

test('stopping the node ends the requests that it is forwarding', async () => {
  const stopping = await testForwardingServer(cluster, joined);
  const caller = new TestClient(stopping.apiServer);
  const parked = { ...spec, queue_if_unsatisfiable: true, requirements: { node: 'none' } };
  const created = await caller.call('POST', '/api/v1/tasks', { key, json: parked });
  const { id } = created.json.data as TaskView;
  const events = await caller.open('GET', `/api/v1/tasks/${id}/logs?follow=true`, {
    key,
    headers: { accept: 'text/event-stream' },
  });
  const text = events.body.text().catch(() => 'cut');
  await stopping.apiServer.stop();
  assert.doesNotMatch(await text, /event: end/);
  await caller.close();
});

test('a pending forwarded request gets a retryable error when the node stops', async () => {
  const stopping = await testForwardingServer(cluster, joined);
  const caller = new TestClient(stopping.apiServer);
  const parked = { ...spec, queue_if_unsatisfiable: true, requirements: { node: 'none' } };
  const created = await caller.call('POST', '/api/v1/tasks', { key, json: parked });
  const { id } = created.json.data as TaskView;
  const waiting = caller.call('GET', `/api/v1/tasks/${id}/wait`, { key });
  await caller.call('GET', '/api/v1/status', { key });
  await stopping.apiServer.stop();
  const answer = await waiting;
  assert.deepEqual([answer.status, answer.json['error_code']], [503, 'UNAVAILABLE'], answer.text);
  assert.match(answer.text, /this node is stopping/);
  await caller.close();
});

test('a node uses its proxy for a controller that it has tried to reach directly before', async (t) => {
  let connections = 0;
  const server = createTcpServer((socket) => {
    connections += 1;
    socket.destroy();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  let target: ForwardTarget = cluster.controller;
  const node = await testForwardingServer(cluster, await cluster.joinStandby('office'), () => [
    target,
  ]);
  const office = new TestClient(node.apiServer);
  t.after(async () => {
    await office.close();
    await node.apiServer.stop();
    server.close();
  });
  await office.call('GET', '/api/v1/status', { key });
  target = { ...target, proxy: { url, isPreferred: true } };
  await office.call('GET', '/api/v1/status', { key });
  assert.equal(connections, 1);
});
