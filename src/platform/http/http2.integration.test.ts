/** Tests of the API server over HTTP/2, including slow and abusive clients. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
} from 'node:http2';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { after, before, test } from 'node:test';
import { createServer, TLSSocket } from 'node:tls';
import type { TaskView } from '../../core/tasks/api/tasks.ts';
import {
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../daemon/testing/cluster.ts';
import { untilStdinComes } from '../../daemon/testing/setup.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { platformLimits } from '../limits.ts';
import { Http2Sessions } from './http2-sessions.ts';
import type { ApiServer } from './server.ts';
import { serverTiming } from './server-timing.ts';
import { encodeHpackHeaders, frameTypes, RawHttp2 } from './testing/http2.ts';

/** Only for the timeout tests. On a busy machine, well-behaved clients could hit these too. */
const shortTimeouts = { ...serverTiming, headMs: 1000, bodyMs: 1000, idleMs: 2000, checkMs: 50 };
const parked = {
  command: ['x'],
  stdin: 'stream',
  queue_if_unsatisfiable: true,
  requirements: { node: 'none' },
};

let cluster: TestCluster;
let strictCluster: TestCluster;
let forwarding: ApiServer;
let key: string;
const sessions: ClientHttp2Session[] = [];

before(async () => {
  [cluster, strictCluster] = await Promise.all([
    testCluster(),
    testCluster({ timing: shortTimeouts }),
  ]);
  key = await cluster.key('admin');
  ({ apiServer: forwarding } = await testForwardingServer(
    cluster,
    await cluster.joinStandby('pi'),
  ));
});
after(async () => {
  for (const session of sessions) session.destroy();
  await forwarding.stop();
  await Promise.all([cluster.stop(), strictCluster.stop()]);
});

async function open(apiServer = cluster.apiServer, credentials?: TlsCredentials) {
  const session = connect(`https://127.0.0.1:${apiServer.port}`, {
    rejectUnauthorized: false,
    ...(credentials && { key: credentials.keyPem, cert: credentials.certificatePem }),
  });
  sessions.push(session);
  session.on('error', () => undefined);
  await once(session, 'remoteSettings');
  return session;
}

function sendRequest(session: ClientHttp2Session, path: string, headers: OutgoingHttpHeaders = {}) {
  const stream = session.request({ ':path': path, authorization: `Bearer ${key}`, ...headers });
  stream.on('error', () => undefined);
  return stream;
}

async function responseOf(stream: ClientHttp2Stream) {
  const ended = once(stream, 'close').then(() => assert.fail('closed without a response'));
  ended.catch(() => undefined);
  const [headers] = (await Promise.race([once(stream, 'response'), ended])) as [
    IncomingHttpHeaders,
  ];
  return { status: Number(headers[':status']), headers, text: await text(stream) };
}

async function post(session: ClientHttp2Session, path: string, json: unknown, extraHeaders = {}) {
  const type = { ':method': 'POST', 'content-type': 'application/json', ...extraHeaders };
  const stream = sendRequest(session, path, type);
  stream.end(JSON.stringify(json));
  const { status, text: body } = await responseOf(stream);
  return { status, data: JSON.parse(body).data as TaskView };
}

test('one connection carries more live streams than the HTTP/1.1 connection limit of a browser', async () => {
  for (const apiServer of [cluster.apiServer, forwarding]) {
    const session = await open(apiServer);
    const live = Array.from({ length: 20 }, () => sendRequest(session, '/stream/events'));
    const started = await Promise.all(live.map((stream) => once(stream, 'response')));
    for (const [headers] of started) assert.equal(headers[':status'], 200);
    assert.equal((await responseOf(sendRequest(session, '/api/v1/status'))).status, 200);
    session.destroy();
  }
});

test('requests are authenticated by API key or client certificate', async () => {
  const session = await open();
  assert.equal((await post(session, '/api/v1/tasks', parked)).status, 201);
  const noKey = { authorization: undefined };
  assert.equal((await responseOf(sendRequest(session, '/api/v1/status', noKey))).status, 401);
  const node = await open(cluster.apiServer, cluster.credentials);
  const internal = '/internal/tasks/none/stdin?attempt=1';
  assert.equal((await responseOf(sendRequest(node, internal, noKey))).status, 404);
  assert.equal((await responseOf(sendRequest(session, internal, noKey))).status, 401);
});

test('a connection with a no longer trusted certificate is closed, and others stay open', async () => {
  const node = await open(cluster.apiServer, cluster.credentials);
  const other = await open();
  const closed = once(node, 'close');
  cluster.apiServer.replaceCredentials(cluster.credentials, () => false);
  await closed;
  assert.equal((await responseOf(sendRequest(other, '/api/v1/status'))).status, 200);
});

test('a cancelled request keeps its TLS socket', async () => {
  const called = Promise.withResolvers<unknown>();
  const clock = createSystemClock();
  const http2 = new Http2Sessions(
    { clock, headBytesMax: 1024, idleMs: 1000 },
    (request, response) => {
      // A request without a TLS socket would be treated as coming from the local user.
      response.once('close', () => called.resolve(request.socket));
    },
  );
  const { keyPem, certificatePem } = cluster.credentials;
  const tls = { key: keyPem, cert: certificatePem, ALPNProtocols: ['h2'] };
  const server = createServer(tls, (socket) => http2.accept(socket));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  // A TCP server's address is an AddressInfo.
  const client = await RawHttp2.open(server.address() as AddressInfo);
  client.request(1, { ':path': '/' }, true);
  client.reset(1);
  assert.ok((await called.promise) instanceof TLSSocket);
  client.socket.destroy();
  server.close();
});

test('a truncated body is not treated as complete', async () => {
  for (const apiServer of [cluster.apiServer, forwarding]) {
    const session = await open(apiServer);
    const { data } = await post(session, '/api/v1/tasks', parked);
    const client = await RawHttp2.open(apiServer);
    const path = `/api/v1/tasks/${data.id}/stdin`;
    client.request(1, { ':method': 'PUT', ':path': path, authorization: `Bearer ${key}` }, true);
    client.frame(frameTypes.data, 0, 1, Buffer.from('half'));
    await untilStdinComes(cluster, data.id);
    client.reset(1);
    const waited = await responseOf(sendRequest(session, `/api/v1/tasks/${data.id}/wait`));
    assert.match(waited.text, /"state":"cancelled"/);
    client.socket.destroy();
  }
});

test('idle connections and slow headers time out', async () => {
  const silent = await RawHttp2.open(strictCluster.apiServer);
  const slow = await RawHttp2.open(strictCluster.apiServer);
  // Send a header block that never ends, one byte at a time.
  slow.frame(frameTypes.headers, 0, 1, encodeHpackHeaders({ ':method': 'GET' }));
  const drip = setInterval(() => slow.frame(9, 0, 1, Buffer.from([0])), 40);
  await Promise.all([silent.closed(), slow.closed()]);
  clearInterval(drip);
});

test('a slow body aborts its request, but not the connection', async () => {
  const session = await open(strictCluster.apiServer);
  const authHeaders = { authorization: `Bearer ${await strictCluster.key('admin')}` };
  const json = { ...authHeaders, ':method': 'POST', 'content-type': 'application/json' };
  const stream = sendRequest(session, '/api/v1/tasks', json);
  const drip = setInterval(() => stream.write(' '), 40);
  const live = sendRequest(session, '/stream/events', authHeaders);
  await once(stream, 'close');
  clearInterval(drip);
  assert.equal((await responseOf(sendRequest(session, '/api/v1/status', authHeaders))).status, 200);
  assert.ok(!live.destroyed);
});

test('oversized headers are rejected', async () => {
  const session = await open();
  const stream = sendRequest(session, '/api/v1/status', { 'x-long': 'x'.repeat(20 << 10) });
  await assert.rejects(once(stream, 'close'), /ENHANCE_YOUR_CALM/);
  assert.equal((await responseOf(sendRequest(session, '/api/v1/status'))).status, 200);
});

test('the server advertises its limit on concurrent streams', async () => {
  const session = await open();
  assert.equal(session.remoteSettings.maxConcurrentStreams, platformLimits.http2StreamsMax);
});

test('a rapid reset attack closes the connection', async () => {
  const client = await RawHttp2.open(cluster.apiServer);
  for (let id = 1; id < 10_000; id += 2) {
    client.request(id, { ':path': '/health' });
    client.reset(id);
  }
  await client.closed();
});

test('a PING or SETTINGS flood closes the connection', async () => {
  const session = await open();
  for (const [type, payload] of [
    [frameTypes.ping, Buffer.alloc(8)],
    [frameTypes.settings, Buffer.alloc(0)],
  ] as const) {
    const client = await RawHttp2.open(cluster.apiServer);
    // Stop reading, so that the acknowledgements queue up on the server.
    client.socket.pause();
    for (let count = 0; count < 20_000; count++) client.frame(type, 0, 0, payload);
    client.socket.resume();
    await client.closed();
    assert.ok(client.seen.length < 20_000, 'the server acknowledged every frame');
  }
  assert.equal((await responseOf(sendRequest(session, '/api/v1/status'))).status, 200);
});

test('stopping the server lets requests in progress finish', async () => {
  const other = await testCluster({ timing: { ...serverTiming, stopMs: 600_000 } });
  const session = connect(`https://127.0.0.1:${other.apiServer.port}`, {
    rejectUnauthorized: false,
  });
  const headers = { authorization: `Bearer ${await other.key('admin')}` };
  const { data } = await post(session, '/api/v1/tasks', parked, headers);
  const waiting = responseOf(sendRequest(session, `/api/v1/tasks/${data.id}/wait`, headers));
  await responseOf(sendRequest(session, '/health'));
  const idle = await RawHttp2.open(other.apiServer);
  await other.stop();
  assert.match((await waiting).text, /"state":"queued"/);
  await idle.closed();
});
