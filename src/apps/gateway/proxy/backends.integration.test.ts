/** Tests that the gateway forwards what real applications send, over HTTP/1.1 and HTTP/2. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { IncomingMessage, RequestListener } from 'node:http';
import {
  connect as connectHttp2,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
} from 'node:http2';
import { createServer as createHttpsServer, type RequestOptions, request } from 'node:https';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import {
  openTo,
  replica,
  testCertificates,
  testGateways,
  testServer,
} from '../testing/gateways.ts';

type Options = Pick<RequestOptions, 'method' | 'path'> & {
  readonly headers?: Record<string, string>;
};

/** Starts a gateway with the service `web`, and a second one that reaches it through a tunnel. */
async function serve(context: TestContext, ports: readonly number[], more = {}) {
  const { caPem: ca, gateway: start } = await testGateways(context);
  const near = await start();
  const far = await start();
  const replicas = ports.map((port) => replica(near.nodeId, port, { gateway: near.address }));
  for (const { gateway } of [near, far])
    gateway.setRoutes({ ...openTo(far), services: [{ name: 'web', replicas, ...more }] });
  const tls = { ca, servername: 'web.local' };
  const begin = (options: Options = {}, { gateway } = near) =>
    request({
      ...tls,
      host: '127.0.0.1',
      port: gateway.port,
      agent: false,
      ...options,
      headers: { host: 'web.local:8443', ...options.headers },
    });
  return {
    near,
    far,
    begin,
    async get(options: Options = {}, via = near, body?: string): Promise<IncomingMessage> {
      return (await once(begin(options, via).end(body), 'response'))[0];
    },
    stream(headers: OutgoingHttpHeaders = {}, options = {}) {
      const session = connectHttp2(`https://127.0.0.1:${near.gateway.port}`, tls);
      context.after(() => session.destroy());
      session.on('error', () => {});
      return session.request({ ':authority': 'web.local', ...headers }, options);
    },
  };
}

async function listen(context: TestContext, server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  context.after(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** Starts a server that calls `respond` with the first bytes of each connection. */
function rawServer(context: TestContext, respond: (socket: Socket, received: string) => void) {
  const server = createServer((socket) =>
    socket.on('error', () => {}).once('data', (bytes) => respond(socket, bytes.toString('latin1'))),
  );
  return listen(context, server);
}

test('the headers of an idle stream are forwarded before its first byte', async (context) => {
  const { port } = await testServer(context, (_, response) => response.flushHeaders());
  const { get, stream } = await serve(context, [port]);
  const response = await get();
  assert.equal(response.statusCode, 200);
  response.on('error', () => {}).destroy();
  assert.equal((await once(stream(), 'response'))[0][':status'], 200);
});

const imperfect = {
  'bare LF': 'HTTP/1.1 200 OK\nX-A: 1 2\nContent-Length: 2\n\nok',
  'bare LF only in the empty line': 'HTTP/1.1 200 OK\r\nX-A: 1 2\r\nContent-Length: 2\r\n\nok',
  'bare LF in chunks': 'HTTP/1.1 200 OK\nX-A: 1 2\nTransfer-Encoding: chunked\n\n1\no\n1\nk\n0\n\n',
  'a repeated length':
    'HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX-A: 1 2\r\nContent-Length: 2\r\n\r\nok',
  'a folded line': 'HTTP/1.1 200 OK\r\nX-A: 1\r\n\t2\r\nContent-Length: 2\r\n\r\nok',
  'a space before a colon': 'HTTP/1.1 200 OK\r\nX-A : 1 2\r\nContent-Length : 2\r\n\r\nok',
  'a length and chunks':
    'HTTP/1.1 200 OK\r\nX-A: 1 2\r\nContent-Length: 9\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n',
  'the identity encoding': 'HTTP/1.0 200 OK\r\nX-A: 1 2\r\nTransfer-Encoding: identity\r\n\r\nok',
};

test('imperfect responses are repaired, and ambiguous ones are rejected', async (context) => {
  let sent = '';
  const { get, stream } = await serve(context, [
    await rawServer(context, (socket) => socket.end(sent)),
  ]);
  for (const [name, response] of Object.entries(imperfect)) {
    sent = response;
    const first = await get();
    assert.deepEqual([first.headers['x-a'], await text(first)], ['1 2', 'ok'], name);
    assert.equal(await text(stream()), 'ok', name);
  }
  sent = 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\nok';
  assert.equal((await get()).statusCode, 502);
});

test('a redirect to plain HTTP on the same host becomes a redirect to HTTPS', async (context) => {
  const { port } = await testServer(context, ({ url = '' }, response) =>
    response.writeHead(302, { location: `http:/${url}` }).end(),
  );
  const { get } = await serve(context, [port]);
  const locationOf = async (path: string) => (await get({ path })).headers.location;
  assert.equal(await locationOf('/web.local:8443/a?b'), 'https://web.local:8443/a?b');
  assert.equal(await locationOf('/other.local/a'), 'http://other.local/a');
});

test('any protocol can be upgraded to, except those that would bypass the gateway', async (context) => {
  const port = await rawServer(context, (socket, received) => {
    const [, protocol] = /\r\nupgrade: (.*)\r/.exec(received) ?? [];
    if (protocol === undefined) return void socket.end('HTTP/1.1 204 No Content\r\n\r\n');
    socket.write(
      `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${protocol}\r\n\r\n`,
    );
    socket.pipe(socket);
  });
  const { begin, get, far } = await serve(context, [port]);
  const asking = (upgrade: string) => ({
    method: 'POST',
    headers: { connection: 'Upgrade', upgrade },
  });
  const upgraded = await once(begin(asking('SPDY/3.1'), far).end(), 'upgrade');
  const [response, socket] = upgraded as [IncomingMessage, Socket];
  assert.equal(response.headers.upgrade, 'SPDY/3.1');
  socket.write('ping');
  assert.equal(String((await once(socket, 'data'))[0]), 'ping');
  socket.destroy();
  for (const protocol of ['h2c', 'websocket, H2C', 'TLS/1.2', 'HTTP/2.0'])
    assert.equal((await get(asking(protocol))).statusCode, 204, protocol);
});

test('100 Continue and trailers in both directions pass through HTTP/2', async (context) => {
  let received = '';
  const port = await rawServer(context, (socket, head) => {
    received = head;
    socket.write('HTTP/1.1 100 Continue\r\n\r\n');
    socket.on('data', (bytes) => {
      received += String(bytes);
      if (/\r\n0\r\n.*\r\n\r\n$/s.test(received))
        socket.end(
          'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\nX-Sum: 7\r\n\r\n',
        );
    });
  });
  const headers = { ':method': 'POST', expect: '100-continue', te: 'trailers' };
  const stream = (await serve(context, [port])).stream(headers, { waitForTrailers: true });
  stream.on('wantTrailers', () =>
    stream.sendTrailers({ 'x-hash': 'abc', 'x-forwarded-for': 'forged' }),
  );
  const trailers = new Promise<IncomingHttpHeaders>((resolve) => stream.once('trailers', resolve));
  await once(stream, 'continue');
  assert.equal(await text(stream.end('body')), 'ok');
  assert.equal((await trailers)['x-sum'], '7');
  assert.match(received, /\r\nte: trailers\r\n[^]*body\r\n0\r\nx-hash: abc\r\n\r\n$/);
});

test('a replica that serves only HTTPS is reached, also through a tunnel', async (context) => {
  const { keyPem: key, certificatePem: cert } = await (await testCertificates()).certificateFor(
    'own',
  );
  const echo: RequestListener = (incoming, response) =>
    void incoming.pipe(response.setHeader('x-tls', 'yes'));
  const port = await listen(context, createHttpsServer({ key, cert }, echo));
  const { get, near, far } = await serve(context, [port]);
  for (const via of [near, far]) {
    assert.equal((await get({}, via)).headers['x-tls'], 'yes');
    assert.equal(await text(await get({ method: 'POST' }, via, 'hello')), 'hello');
  }
});

test('a 400 response that mentions HTTPS reaches the client if the replica serves plain HTTP', async (context) => {
  const { port } = await testServer(context, (_, response) =>
    response.writeHead(400).end('bad HTTPS URL'),
  );
  const response = await (await serve(context, [port])).get();
  assert.deepEqual([response.statusCode, await text(response)], [400, 'bad HTTPS URL']);
});

test('a sticky session stays on its replica at every gateway, and moves when the replica is gone', async (context) => {
  const servers = await Promise.all(
    ['a', 'b'].map((name) => testServer(context, (_, response) => response.end(name))),
  );
  const { get, near, far } = await serve(
    context,
    servers.map(({ port }) => port),
    { is_sticky: true },
  );
  const first = await get();
  const name = await text(first);
  const [cookie = ''] = first.headers['set-cookie']?.[0]?.split(';') ?? [];
  const returning = { headers: { cookie: `other=1; ${cookie}` } };
  for (const via of [near, near, far, far, near]) {
    const response = await get(returning, via);
    assert.deepEqual([await text(response), response.headers['set-cookie']], [name, undefined]);
  }
  servers[name === 'a' ? 0 : 1]?.close().closeAllConnections();
  const moved = await get(returning);
  assert.notEqual(await text(moved), name);
  assert.match(moved.headers['set-cookie']?.[0] ?? '', /^muster_replica=/);
});
