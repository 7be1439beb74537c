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
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import {
  type TestCluster,
  testCluster,
  testForwardingServer,
} from '../../daemon/testing/cluster.ts';
import { untilStdinComes } from '../../daemon/testing/setup.ts';
import { limits } from '../../lib/limits.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import type { TaskView } from '../../tasks/api/tasks.ts';
import { Http2Sessions } from './http2-sessions.ts';
import { type ApiServer, serverTiming } from './server.ts';
import { frameTypes, packed, RawHttp2 } from './testing/http2.ts';

/** For those who are to be cut off; on a busy machine, anybody may be so slow. */
const impatient = { ...serverTiming, headMs: 1000, bodyMs: 1000, idleMs: 2000, checkMs: 50 };
const parked = {
  command: ['x'],
  stdin: 'stream',
  queue_if_unsatisfiable: true,
  requirements: { node: 'none' },
};

let cluster: TestCluster;
let hasty: TestCluster;
let forwarding: ApiServer;
let key: string;
const sessions: ClientHttp2Session[] = [];

before(async () => {
  [cluster, hasty] = await Promise.all([testCluster(), testCluster({ timing: impatient })]);
  key = await cluster.key('operator');
  ({ door: forwarding } = await testForwardingServer(cluster, await cluster.join('pi')));
});
after(async () => {
  for (const session of sessions) session.destroy();
  await forwarding.stop();
  await Promise.all([cluster.stop(), hasty.stop()]);
});

async function open(door = cluster.door, credentials?: TlsCredentials) {
  const session = connect(`https://127.0.0.1:${door.port}`, {
    rejectUnauthorized: false,
    ...(credentials && { key: credentials.keyPem, cert: credentials.certificatePem }),
  });
  sessions.push(session);
  session.on('error', () => undefined);
  await once(session, 'remoteSettings');
  return session;
}

function ask(session: ClientHttp2Session, path: string, headers: OutgoingHttpHeaders = {}) {
  const stream = session.request({ ':path': path, authorization: `Bearer ${key}`, ...headers });
  stream.on('error', () => undefined);
  return stream;
}

async function answerOf(stream: ClientHttp2Stream) {
  const ended = once(stream, 'close').then(() => assert.fail('closed without an answer'));
  ended.catch(() => undefined);
  const [headers] = (await Promise.race([once(stream, 'response'), ended])) as [
    IncomingHttpHeaders,
  ];
  return { status: Number(headers[':status']), headers, text: await text(stream) };
}

async function post(session: ClientHttp2Session, path: string, json: unknown, more = {}) {
  const type = { ':method': 'POST', 'content-type': 'application/json', ...more };
  const stream = ask(session, path, type);
  stream.end(JSON.stringify(json));
  const { status, text: body } = await answerOf(stream);
  return { status, data: JSON.parse(body).data as TaskView };
}

test('one connection carries more live streams than a browser has connections', async () => {
  for (const door of [cluster.door, forwarding]) {
    const session = await open(door);
    const live = Array.from({ length: 20 }, () => ask(session, '/stream/events'));
    const begun = await Promise.all(live.map((stream) => once(stream, 'response')));
    for (const [headers] of begun) assert.equal(headers[':status'], 200);
    assert.equal((await answerOf(ask(session, '/api/v1/status'))).status, 200);
    session.destroy();
  }
});

test('who calls is known by key, certificate or not at all', async () => {
  const session = await open();
  assert.equal((await post(session, '/api/v1/tasks', parked)).status, 201);
  const nameless = { authorization: undefined };
  assert.equal((await answerOf(ask(session, '/api/v1/status', nameless))).status, 401);
  const node = await open(cluster.door, cluster.credentials);
  const internal = '/internal/tasks/none/stdin?attempt=1';
  assert.equal((await answerOf(ask(node, internal, nameless))).status, 404);
  assert.equal((await answerOf(ask(session, internal, nameless))).status, 401);
});

test('a node whose certificate counts no more is cut off, others stay', async () => {
  const node = await open(cluster.door, cluster.credentials);
  const other = await open();
  const closed = once(node, 'close');
  cluster.door.replaceCredentials(cluster.credentials, () => false);
  await closed;
  assert.equal((await answerOf(ask(other, '/api/v1/status'))).status, 200);
});

test('who called is still known when the call was given up', async () => {
  const called = Promise.withResolvers<unknown>();
  const clock = createSystemClock();
  const http2 = new Http2Sessions(
    { clock, headBytesMax: 1024, idleMs: 1000 },
    (request, response) => {
      // Calls without TLS are those of this machine's user.
      response.once('close', () => called.resolve(request.socket));
    },
  );
  const { keyPem, certificatePem } = cluster.credentials;
  const tls = { key: keyPem, cert: certificatePem, ALPNProtocols: ['h2'] };
  const server = createServer(tls, (socket) => http2.accept(socket));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  // It listens on a port.
  const client = await RawHttp2.open(server.address() as AddressInfo);
  client.request(1, { ':path': '/' }, true);
  client.reset(1);
  assert.ok((await called.promise) instanceof TLSSocket);
  client.socket.destroy();
  server.close();
});

test('half a body is not taken for a whole one', async () => {
  for (const door of [cluster.door, forwarding]) {
    const session = await open(door);
    const { data } = await post(session, '/api/v1/tasks', parked);
    const client = await RawHttp2.open(door);
    const path = `/api/v1/tasks/${data.id}/stdin`;
    client.request(1, { ':method': 'PUT', ':path': path, authorization: `Bearer ${key}` }, true);
    client.frame(frameTypes.data, 0, 1, Buffer.from('half'));
    await untilStdinComes(cluster, data.id);
    client.reset(1);
    const waited = await answerOf(ask(session, `/api/v1/tasks/${data.id}/wait`));
    assert.match(waited.text, /"state":"cancelled"/);
    client.socket.destroy();
  }
});

test('what is sent slowly is cut off', async () => {
  const silent = await RawHttp2.open(hasty.door);
  const slow = await RawHttp2.open(hasty.door);
  // A head that never ends, in pieces of one byte.
  slow.frame(frameTypes.headers, 0, 1, packed({ ':method': 'GET' }));
  const drip = setInterval(() => slow.frame(9, 0, 1, Buffer.from([0])), 40);
  await Promise.all([silent.closed(), slow.closed()]);
  clearInterval(drip);
});

test('a body that is sent slowly ends its request, not the connection', async () => {
  const session = await open(hasty.door);
  const known = { authorization: `Bearer ${await hasty.key('operator')}` };
  const json = { ...known, ':method': 'POST', 'content-type': 'application/json' };
  const stream = ask(session, '/api/v1/tasks', json);
  const drip = setInterval(() => stream.write(' '), 40);
  const live = ask(session, '/stream/events', known);
  await once(stream, 'close');
  clearInterval(drip);
  assert.equal((await answerOf(ask(session, '/api/v1/status', known))).status, 200);
  assert.ok(!live.destroyed);
});

test('a head that is too large is refused', async () => {
  const session = await open();
  const stream = ask(session, '/api/v1/status', { 'x-long': 'x'.repeat(20 << 10) });
  await assert.rejects(once(stream, 'close'), /ENHANCE_YOUR_CALM/);
  assert.equal((await answerOf(ask(session, '/api/v1/status'))).status, 200);
});

test('a browser is told how many requests it may have under way', async () => {
  const session = await open();
  assert.equal(session.remoteSettings.maxConcurrentStreams, limits.http2StreamsMax);
});

test('who asks and gives up all the time is cut off', async () => {
  const client = await RawHttp2.open(cluster.door);
  for (let id = 1; id < 10_000; id += 2) {
    client.request(id, { ':path': '/health' });
    client.reset(id);
  }
  await client.closed();
});

test('who wants answers without end to frames that cost nothing is cut off', async () => {
  const session = await open();
  for (const [type, payload] of [
    [frameTypes.ping, Buffer.alloc(8)],
    [frameTypes.settings, Buffer.alloc(0)],
  ] as const) {
    const client = await RawHttp2.open(cluster.door);
    // Its answers pile up at the server.
    client.socket.pause();
    for (let count = 0; count < 20_000; count++) client.frame(type, 0, 0, payload);
    client.socket.resume();
    await client.closed();
    assert.ok(client.seen.length < 20_000, 'all of them were answered');
  }
  assert.equal((await answerOf(ask(session, '/api/v1/status'))).status, 200);
});

test('stopping lets what is under way end', async () => {
  const other = await testCluster({ timing: { ...serverTiming, stopMs: 600_000 } });
  const session = connect(`https://127.0.0.1:${other.door.port}`, { rejectUnauthorized: false });
  const headers = { authorization: `Bearer ${await other.key('operator')}` };
  const { data } = await post(session, '/api/v1/tasks', parked, headers);
  const waiting = answerOf(ask(session, `/api/v1/tasks/${data.id}/wait`, headers));
  await answerOf(ask(session, '/health'));
  const idle = await RawHttp2.open(other.door);
  await other.stop();
  assert.match((await waiting).text, /"state":"queued"/);
  await idle.closed();
});
