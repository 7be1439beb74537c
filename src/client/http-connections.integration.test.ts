/**
 * Tests for `HttpConnections`: connection reuse, timeouts, aborts and the Unix socket fast path.
 */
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

const get: HttpCall = {
  method: 'GET',
  path: '/',
  headers: {},
  responseTimeoutMs: 0,
  bodyIdleTimeoutMs: 0,
};
/** A short timeout for operations that are expected to hang. */
const shortTimeoutMs = 20;

async function serve(t: TestContext, listener: RequestListener): Promise<HttpConnections> {
  const server = createServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  // `address()` returns an `AddressInfo` for a listening TCP server.
  const { port } = server.address() as AddressInfo;
  const connections = new HttpConnections({ origin: `http://127.0.0.1:${port}` });
  t.after(() => {
    connections.close();
    server.closeAllConnections();
    server.close();
  });
  return connections;
}

/** Serves on a Unix socket, as the local node does for most CLI commands. */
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

test('sequential requests reuse one connection', async (t) => {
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

test('a missing response and a stalled body both time out', async (t) => {
  const connections = await serve(t, (request, response) => {
    if (request.url === '/half') response.write('half');
  });
  await assert.rejects(connections.request({ ...get, responseTimeoutMs: shortTimeoutMs }), {
    code: 'ANSWER_TIMEOUT',
  });
  const half = await connections.request({
    ...get,
    path: '/half',
    bodyIdleTimeoutMs: shortTimeoutMs,
  });
  await assert.rejects(text(half), { code: 'PAUSE_TIMEOUT' });
});

test('a stalled TLS handshake times out even with no response timeout', async (t) => {
  const open = new Set<Socket>();
  const frozen = createTcpServer((socket) => open.add(socket)).listen(0, '127.0.0.1');
  await once(frozen, 'listening');
  // `address()` returns an `AddressInfo` for a listening TCP server.
  const { port } = frozen.address() as AddressInfo;
  const connections = new HttpConnections({
    origin: `https://127.0.0.1:${port}`,
    connectMs: shortTimeoutMs,
  });
  t.after(() => {
    connections.close();
    for (const socket of open) socket.destroy();
    frozen.close();
  });
  await assert.rejects(connections.request(get), { code: 'CONNECT_TIMEOUT' });
});

test('a slow reader does not trigger the idle timeout', async (t) => {
  const connections = await serve(t, (_, response) => response.end('all of it'));
  const reply = await connections.request({ ...get, bodyIdleTimeoutMs: 1 });
  await once(reply.socket, 'timeout');
  assert.equal(await text(reply), 'all of it');
});

test('headers are sent before an idle request body, which is dropped after an early response', async (t) => {
  const connections = await serve(t, (_, response) => response.writeHead(409).end('not now'));
  const body = new PassThrough();
  const reply = await connections.request({ ...get, method: 'PUT', body });
  assert.equal(reply.statusCode, 409);
  assert.equal(await text(reply), 'not now');
  assert.equal(body.writable, true, 'the caller still owns the body stream');
});

test('an abort rejects a pending request or a partly read response with its reason', async (t) => {
  const connections = await serve(t, (request, response) => {
    if (request.url === '/half') response.write('half');
  });
  for (const path of ['/', '/half']) {
    const caller = new AbortController();
    const reading = connections.request({ ...get, path, signal: caller.signal }).then(text);
    const rejected = assert.rejects(reading, { name: 'AbortError' }, path);
    setImmediate(() => caller.abort());
    await rejected;
  }
  await assert.rejects(connections.request({ ...get, signal: AbortSignal.abort() }), {
    name: 'AbortError',
  });
});

test('close aborts requests in progress and rejects new ones', async (t) => {
  const connections = await serve(t, (_, response) => response.write('half'));
  const reply = await connections.request(get);
  connections.close();
  await assert.rejects(text(reply), { code: 'CLIENT_CLOSED' });
  await assert.rejects(connections.request(get), { code: 'CLIENT_CLOSED' });
});

test('exchange over a Unix socket sends the request and returns the response unchanged', async (t) => {
  const { connections } = await serveSocket(t, async (request, response) => {
    const { method, url, headers } = request;
    const seen = [method, url, headers['x-own'], await text(request)];
    // The redirect must not be followed: only the node may see the request.
    response.writeHead(302, { location: 'http://127.0.0.1:1/' }).end(seen.join(' '));
  });
  const call = { ...get, path: '/a?b=ü', headers: { 'x-own': 'yes' } };
  const { headers, ...response } = await connections.exchange({
    ...call,
    method: 'POST',
    body: 'ö',
  });
  assert.equal(headers.location, 'http://127.0.0.1:1/');
  assert.deepEqual(response, {
    status: 302,
    text: 'POST /a?b=%C3%BC yes ö',
  });
});

test('exchange over a Unix socket fails like request on timeout, abort and reset', async (t) => {
  const { connections, server } = await serveSocket(t, (request, response) => {
    if (request.url === '/half') response.write('half');
    if (request.url === '/cut') request.socket.destroy();
  });
  const of = (path: string, more: Partial<HttpCall> = {}) =>
    connections.exchange({ ...get, path, ...more });
  await assert.rejects(of('/', { responseTimeoutMs: shortTimeoutMs }), { code: 'ANSWER_TIMEOUT' });
  await assert.rejects(of('/half', { bodyIdleTimeoutMs: shortTimeoutMs }), {
    code: 'PAUSE_TIMEOUT',
  });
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
