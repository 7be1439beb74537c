import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, type RequestListener, type Server } from 'node:http';
import { type AddressInfo, createServer as createTcpServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { type HttpCall, HttpConnections } from './http-connections.ts';

const get: HttpCall = { method: 'GET', path: '/', headers: {}, answerMs: 0, pauseMs: 0 };
/** Short, for what is expected to take longer than this for ever. */
const soonMs = 20;

async function serve(t: TestContext, listener: RequestListener): Promise<HttpConnections> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  // A listening TCP server has such an address.
  const { port } = server.address() as AddressInfo;
  const connections = new HttpConnections({ origin: `http://127.0.0.1:${port}` });
  t.after(() => {
    connections.close();
    server.closeAllConnections();
    server.close();
  });
  return connections;
}

/** What most commands of a node's own machine do. */
async function serveSocket(
  t: TestContext,
  listener: RequestListener,
): Promise<{ connections: HttpConnections; server: Server }> {
  const directory = await mkdtemp(join(tmpdir(), 'http-'));
  const socketPath = join(directory, 'socket');
  const server = createServer(listener).listen(socketPath);
  await once(server, 'listening');
  const connections = new HttpConnections({ origin: 'http://localhost', socketPath });
  t.after(async () => {
    connections.close();
    server.closeAllConnections();
    server.close();
    await rm(directory, { recursive: true });
  });
  return { connections, server };
}

test('one connection serves one request after the other', async (t) => {
  const ports = new Set<number | undefined>();
  const connections = await serve(t, (request, response) => {
    ports.add(request.socket.remotePort);
    response.end(request.url);
  });
  for (const path of ['/a', '/b', '/c']) {
    assert.equal(await text(await connections.request({ ...get, path })), path);
  }
  assert.equal(ports.size, 1);
});

test('a server that does not answer, and one that stops in the middle, are given up', async (t) => {
  const connections = await serve(t, (request, response) => {
    if (request.url === '/half') response.write('half');
  });
  await assert.rejects(connections.request({ ...get, answerMs: soonMs }), {
    code: 'ANSWER_TIMEOUT',
  });
  const half = await connections.request({ ...get, path: '/half', pauseMs: soonMs });
  await assert.rejects(text(half), { code: 'PAUSE_TIMEOUT' });
});

test('a server that takes the connection and never finishes TLS is given up, whatever it is asked', async (t) => {
  const open = new Set<Socket>();
  const frozen = createTcpServer((socket) => open.add(socket)).listen(0, '127.0.0.1');
  await once(frozen, 'listening');
  // A listening TCP server has such an address.
  const { port } = frozen.address() as AddressInfo;
  const connections = new HttpConnections({
    origin: `https://127.0.0.1:${port}`,
    connectMs: soonMs,
  });
  t.after(() => {
    connections.close();
    for (const socket of open) socket.destroy();
    frozen.close();
  });
  await assert.rejects(connections.request(get), { code: 'CONNECT_TIMEOUT' });
});

test('a reader may take longer than the server', async (t) => {
  const connections = await serve(t, (_, response) => response.end('all of it'));
  const answer = await connections.request({ ...get, pauseMs: 1 });
  await once(answer.socket, 'timeout');
  assert.equal(await text(answer), 'all of it');
});

test('a body that says nothing yet is announced, and left when the answer comes first', async (t) => {
  const connections = await serve(t, (_, response) => response.writeHead(409).end('not now'));
  const body = new PassThrough();
  const answer = await connections.request({ ...get, method: 'PUT', body });
  assert.equal(answer.statusCode, 409);
  assert.equal(await text(answer), 'not now');
  assert.equal(body.writable, true, 'it belongs to the caller');
});

test('an abort ends the request, and the answer that is being read, with its reason', async (t) => {
  const connections = await serve(t, (request, response) => {
    if (request.url === '/half') response.write('half');
  });
  for (const path of ['/', '/half']) {
    const caller = new AbortController();
    const reading = connections.request({ ...get, path, signal: caller.signal }).then(text);
    const refused = assert.rejects(reading, { name: 'AbortError' }, path);
    setImmediate(() => caller.abort());
    await refused;
  }
  await assert.rejects(connections.request({ ...get, signal: AbortSignal.abort() }), {
    name: 'AbortError',
  });
});

test('closing ends what is under way, and refuses the next request', async (t) => {
  const connections = await serve(t, (_, response) => response.write('half'));
  const answer = await connections.request(get);
  connections.close();
  await assert.rejects(text(answer), { code: 'CLIENT_CLOSED' });
  await assert.rejects(connections.request(get), { code: 'CLIENT_CLOSED' });
});

test('over a socket, a short exchange says and gives what a request does', async (t) => {
  const { connections } = await serveSocket(t, async (request, response) => {
    const { method, url, headers } = request;
    const seen = [method, url, headers['x-own'], await text(request)];
    // Not followed: nobody but the node is to see what it is asked.
    response.writeHead(302, { location: 'http://127.0.0.1:1/' }).end(seen.join(' '));
  });
  const call = { ...get, path: '/a?b=ü', headers: { 'x-own': 'yes' } };
  assert.deepEqual(await connections.exchange({ ...call, method: 'POST', body: 'ö' }), {
    status: 302,
    text: 'POST /a?b=%C3%BC yes ö',
  });
});

test('over a socket, silence, an abort and a cut end a short exchange as they end a request', async (t) => {
  const { connections, server } = await serveSocket(t, (request, response) => {
    if (request.url === '/half') response.write('half');
    if (request.url === '/cut') request.socket.destroy();
  });
  const of = (path: string, more: Partial<HttpCall> = {}) =>
    connections.exchange({ ...get, path, ...more });
  await assert.rejects(of('/', { answerMs: soonMs }), { code: 'ANSWER_TIMEOUT' });
  await assert.rejects(of('/half', { pauseMs: soonMs }), { code: 'PAUSE_TIMEOUT' });
  await assert.rejects(of('/cut'), { code: 'ECONNRESET' });
  await assert.rejects(of('/', { signal: AbortSignal.abort() }), { name: 'AbortError' });
  for (const path of ['/', '/half']) {
    const caller = new AbortController();
    server.once('request', () => caller.abort());
    await assert.rejects(of(path, { signal: caller.signal }), { name: 'AbortError' });
  }
  server.once('request', () => connections.close());
  await assert.rejects(of('/half'), { code: 'CLIENT_CLOSED' });
  await assert.rejects(of('/'), { code: 'CLIENT_CLOSED' });
});
