/**
 * Tests the reverse proxy over real sockets: HTTP/1.1, HTTP/2, gRPC, WebSockets, tunnels and
 * published ports.
 */
import assert from 'node:assert/strict';
import { randomBytes, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request as plainRequest } from 'node:http';
import {
  connect as connectHttp2,
  constants,
  createServer as createHttp2Server,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2';
import { type RequestOptions, request } from 'node:https';
import { type AddressInfo, connect as connectTcp, createServer as createTcpServer } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { connect as connectTls, createServer as createTlsServer } from 'node:tls';
import { WebSocket, WebSocketServer } from 'ws';
import { until } from '../../../../tests/support/until.ts';
import { ManualClock } from '../../../cluster/membership/enrolment/testing.ts';
import { freePort } from '../../../execution/network/free-port.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { matches } from '../../../lib/validate.ts';
import { frameTypes, RawHttp2 } from '../../../platform/http/testing/http2.ts';
import { gatewayLimits } from '../limits.ts';
import { GatewayReport } from '../model/access-log.ts';
import {
  connectToGateway,
  openTo,
  readUntilClose,
  replica,
  testCertificates,
  testGateways,
  testServer,
} from '../testing/gateways.ts';
import type { Gateway } from './gateway.ts';
import { PublishedPorts } from './published-ports.ts';

/** Starts a gateway with a service `web`, which responds with a JSON description of the request. */
async function withService(context: TestContext, clock?: Clock) {
  const { gateway: create, caPem } = await testGateways(context, clock);
  const { gateway, nodeId } = await create();
  const server = await testServer(context, (req, res) => {
    void buffer(req).then((body) => {
      const { method, url, headers } = req;
      res.setHeader('content-type', 'application/json');
      res.end(JSON.stringify({ method, url, headers, bytes: body.length }));
    });
  });
  gateway.setRoutes({ services: [{ name: 'web', replicas: [replica(nodeId, server.port)] }] });
  const send = (options: RequestOptions, body?: Buffer) =>
    sendRequest({ port: gateway.port, ca: caPem, servername: 'web.local', ...options }, body);
  return { gateway, nodeId, server, caPem, ask: send };
}

const at = (port: number) => ({ host: '127.0.0.1', port });

async function sendRequest(options: RequestOptions, body?: Buffer): Promise<IncomingMessage> {
  const host = { host: String(options.servername) };
  const req = request({ host: '127.0.0.1', headers: host, agent: false, ...options });
  req.end(body);
  const [res] = await once(req, 'response');
  // The `response` event of a client request carries an IncomingMessage.
  return res as IncomingMessage;
}

test('a service is reachable by its host names and has its own certificate', async (context) => {
  const { ask: send } = await withService(context);
  for (const servername of ['web.local', 'web.localhost', 'WEB.local']) {
    const res = await send({ servername, path: '/a?b=c' });
    const { method, url } = JSON.parse(await text(res));
    assert.deepEqual([res.statusCode, method, url], [200, 'GET', '/a?b=c']);
  }
});

test('clients cannot spoof forwarding headers, and the session cookie is removed', async (context) => {
  const { ask: send } = await withService(context);
  const headers = {
    host: 'web.local',
    cookie: 'a=1; __Host-muster_session=secret; b=2',
    'x-forwarded-for': '6.6.6.6',
    'x-real-ip': '6.6.6.6',
    x_forwarded_for: '6.6.6.6',
    content_length: '6',
    forwarded: 'for=6.6.6.6',
    'X-Forwarded-Prefix': '/admin',
    'x-forwarded-user': 'root',
    x_forwarded_email: 'root@example.org',
    proxy: 'http://6.6.6.6',
    connection: 'keep-alive, x-private',
    'x-private': 'for the gateway',
  };
  const received = JSON.parse(await text(await send({ headers }))).headers;
  assert.equal(received.cookie, 'a=1; b=2');
  assert.equal(received['x-forwarded-for'], '127.0.0.1');
  assert.equal(received['x-forwarded-proto'], 'https');
  assert.equal(received['x-forwarded-host'], 'web.local');
  assert.equal(received['x-real-ip'], '127.0.0.1');
  const left = ['forwarded', 'x-private', 'x_forwarded_for', 'content_length'];
  const spoofed = ['x-forwarded-prefix', 'x-forwarded-user', 'x_forwarded_email', 'proxy'];
  for (const name of [...left, ...spoofed]) assert.equal(received[name], undefined, name);
});

test('an upstream that sends endless 1xx responses causes status 502', async (context) => {
  const { gateway: create, caPem: ca } = await testGateways(context);
  const { gateway, nodeId } = await create();
  const early = 'HTTP/1.1 100 Continue\r\n\r\n'.repeat(20_000);
  const { port } = await testServer(context, ({ socket }) => void socket.write(early));
  gateway.setRoutes({ services: [{ name: 'web', replicas: [replica(nodeId, port)] }] });
  const res = await sendRequest({ port: gateway.port, ca, servername: 'web.local' });
  assert.equal(res.statusCode, 502);
});

test('large uploads and downloads arrive intact', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const local = await create();
  const remote = await create();
  const server = await testServer(context, (req, res) => void req.pipe(res));
  const there = replica(remote.nodeId, server.port, { gateway: remote.address });
  for (const { gateway } of [local, remote]) {
    gateway.setRoutes({ ...openTo(local), services: [{ name: 'echo', replicas: [there] }] });
  }
  const body = randomBytes(5 << 20);
  for (const { gateway } of [local, remote]) {
    for (const length of [{ 'content-length': body.length }, { 'transfer-encoding': 'chunked' }]) {
      const headers = { host: 'echo.local', ...length };
      const servername = 'echo.local';
      const options = { port: gateway.port, ca: caPem, servername, method: 'POST', headers };
      const res = await buffer(await sendRequest(options, body));
      assert.ok(res.equals(body));
    }
  }
});

test('a remote replica is reachable through its gateway, but only for cluster nodes', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const local = await create();
  const remote = await create();
  const server = await testServer(context, (_req, res) => void res.end('from afar'));
  const there = replica(remote.nodeId, server.port, { gateway: remote.address });
  local.gateway.setRoutes({ services: [{ name: 'web', replicas: [there] }] });
  const options = { port: local.gateway.port, ca: caPem, servername: 'web.local' };
  // The remote gateway has no route for this replica yet.
  assert.equal((await sendRequest(options)).statusCode, 502);
  remote.gateway.setRoutes({ ...openTo(local), services: [{ name: 'web', replicas: [there] }] });
  assert.equal(await text(await sendRequest(options)), 'from afar');
  const outsider = await connectToGateway(remote.gateway, {
    ca: caPem,
    servername: 'web.local',
    ALPNProtocols: ['muster-tunnel/1'],
  });
  outsider.on('error', () => {});
  outsider.write(`${there.id}\n`);
  assert.equal(await readUntilClose(outsider), '');
});

test('a removed node cannot open tunnels, and its open tunnels are closed', async (context) => {
  const { gateway: create } = await testGateways(context);
  const local = await create();
  const remote = await create();
  const server = await testServer(context, (_req, res) => void res.end('secret'));
  const there = replica(remote.nodeId, server.port);
  remote.gateway.setRoutes({ ...openTo(local), services: [{ name: 'db', replicas: [there] }] });
  const tunnel = async () => {
    const { keyPem: key, certificatePem: cert, caPem: ca } = local.credentials;
    const socket = connectTls({
      host: '127.0.0.1',
      port: remote.gateway.port,
      key,
      cert,
      ca,
      checkServerIdentity: () => undefined,
      ALPNProtocols: ['muster-tunnel/1'],
    });
    socket.on('error', () => {});
    socket.write(`${there.id}\n`);
    return socket;
  };
  const open = await tunnel();
  assert.equal(String((await once(open, 'data'))[0]), '+\n');
  const cut = once(open, 'close');
  remote.gateway.useCredentials({ ...remote.credentials, removedNodes: [local.nodeId] });
  await cut;
  assert.equal(await readUntilClose(await tunnel()), '');
  // Tunnels to the removed node are also rejected.
  const back = replica(local.nodeId, server.port, { gateway: local.address });
  local.gateway.setRoutes({ ...openTo(remote), services: [{ name: 'db', replicas: [back] }] });
  await assert.rejects(remote.gateway.replicas.connections.open(back));
});

test('requests fail over to another replica', async (context) => {
  const { gateway, nodeId, server, ask: send } = await withService(context);
  const other = await testServer(context, (_req, res) => void res.end('other'));
  const replicas = [replica(nodeId, server.port), replica(nodeId, other.port)];
  gateway.setRoutes({ services: [{ name: 'web', replicas }] });
  await text(await send({}));
  server.close();
  server.closeAllConnections();
  for (const method of ['GET', 'POST', 'GET', 'POST']) {
    assert.equal(await text(await send({ method })), 'other');
  }
});

test('unready, stopped and unknown services get different errors', async (context) => {
  const { gateway, ask: send } = await withService(context);
  gateway.setRoutes({ services: [{ name: 'web', replicas: [] }] });
  const waiting = await send({});
  assert.equal(waiting.statusCode, 503);
  assert.ok(Number(waiting.headers['retry-after']) > 0);
  gateway.setRoutes({ services: [{ name: 'web', replicas: [], is_stopped: true }] });
  const stopped = await send({});
  assert.equal(stopped.statusCode, 503);
  assert.match(await text(stopped), /^Service web is stopped\n.*muster services start web/);
  const unknown = await send({ headers: { host: 'other.local', accept: 'text/html' } });
  assert.equal(unknown.statusCode, 404);
  assert.match(await text(unknown), /<h1>Service other not found<\/h1>/);
});

test('WebSockets are proxied to local and remote replicas', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const local = await create();
  const remote = await create();
  const server = await testServer(context, () => {});
  const sockets = new WebSocketServer({ server });
  sockets.on('connection', (socket) => {
    socket.on('message', (message) => socket.send(message));
  });
  const there = replica(remote.nodeId, server.port, { gateway: remote.address });
  for (const { gateway } of [local, remote]) {
    gateway.setRoutes({ ...openTo(local), services: [{ name: 'chat', replicas: [there] }] });
    const options = { ca: caPem, servername: 'chat.local', headers: { host: 'chat.local' } };
    const client = new WebSocket(`wss://127.0.0.1:${gateway.port}/`, options);
    if (gateway === local.gateway) {
      remote.gateway.setRoutes({
        ...openTo(local),
        services: [{ name: 'chat', replicas: [there] }],
      });
    }
    await once(client, 'open');
    client.send('hello');
    const [message] = await once(client, 'message');
    assert.equal(String(message), 'hello');
    client.close();
    await once(client, 'close');
  }
  sockets.close();
});

test('ambiguous or malformed requests are rejected and the connection is closed', async (context) => {
  const { gateway, caPem } = await withService(context);
  const head = 'POST / HTTP/1.1\r\nhost: web.local\r\n';
  const smuggled = 'GET /smuggled HTTP/1.1\r\nhost: web.local\r\n\r\n';
  const cases: Readonly<Record<string, number>> = {
    [`${head}content-length: 4\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n${smuggled}`]: 400,
    [`${head}transfer-encoding: chunked\r\n transfer-encoding: x\r\n\r\n0\r\n\r\n`]: 400,
    [`${head}transfer-encoding: chunked\r\n\r\n5 \r\nhello\r\n0\r\n\r\n`]: 400,
    [`${head}transfer-encoding: xchunked\r\n\r\n0\r\n\r\n`]: 501,
    [`${head}content-length: 1\r\ncontent-length: 1\r\n\r\n1`]: 400,
    [`${head}content-length : 1\r\n\r\n1`]: 400,
    [`GET / HTTP/1.1\r\nhost: web.local\r\nhost: other.local\r\n\r\n`]: 400,
    [`GET / HTTP/1.1\r\n\r\n`]: 400,
    [`GET / HTTP/1.1\nhost: web.local\n\n\r\n\r\n`]: 400,
    [`GET / HTTP/1.1\r\nhost: web.local\r\nx: ${'y'.repeat(40_000)}`]: 431,
    'PRI * HTTP/2.0\r\n\r\n': 505,
    '\u0000\u0001\r\n\r\n': 400,
  };
  for (const [bytes, status] of Object.entries(cases)) {
    const socket = await connectToGateway(gateway, { ca: caPem, servername: 'web.local' });
    socket.write(bytes, 'latin1');
    const res = await readUntilClose(socket);
    assert.match(res, new RegExp(`^HTTP/1.1 ${status} `), bytes.slice(0, 200));
    assert.doesNotMatch(res, /smuggled/);
  }
});

test('pipelined requests get their responses in order', async (context) => {
  const { gateway, caPem } = await withService(context);
  const socket = await connectToGateway(gateway, { ca: caPem, servername: 'web.local' });
  const send = (path: string, more = '') =>
    `GET ${path} HTTP/1.1\r\nhost: web.local\r\n${more}\r\n`;
  socket.write(send('/1') + send('/2') + send('/3', 'connection: close\r\n'));
  const paths = [...(await readUntilClose(socket)).matchAll(/"url":"([^"]+)"/g)].map(
    ([, url]) => url,
  );
  assert.deepEqual(paths, ['/1', '/2', '/3']);
});

test('a slow client applies backpressure to the upstream', async (context) => {
  const { gateway, nodeId, caPem } = await withService(context);
  let sent = 0;
  const server = await testServer(context, (_req, res) => {
    const chunk = Buffer.alloc(1 << 20);
    const more = () => {
      while (sent < 64) {
        sent += 1;
        if (!res.write(chunk)) return void res.once('drain', more);
      }
      res.end();
    };
    more();
  });
  gateway.setRoutes({ services: [{ name: 'web', replicas: [replica(nodeId, server.port)] }] });
  const options = { port: gateway.port, ca: caPem, servername: 'web.local' };
  const res = await sendRequest(options);
  let before = -1;
  await until('the upstream stops sending', () => {
    const isStill = before === sent;
    before = sent;
    return isStill;
  });
  assert.ok(sent < 32, `${sent} MiB were sent to a client that is not reading`);
  assert.equal((await buffer(res)).length, 64 << 20);
});

test('a custom certificate is served for its host names on new connections', async (context) => {
  const { gateway, caPem } = await withService(context);
  const custom = await testCertificates();
  const connectTo = async (servername: string) => {
    const socket = connectTls({ ...at(gateway.port), servername, rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    const issuer = socket.getPeerX509Certificate()?.verify(new X509Certificate(caPem).publicKey);
    return { socket, isOfCluster: issuer };
  };
  const open = await connectTo('web.local');
  assert.equal(open.isOfCluster, true);
  const { keyPem: key_pem, certificatePem: certificate_pem } = await custom.certificateFor('web');
  gateway.setCustomCertificates({
    certificates: [{ hosts: ['web.local', '*.example.org'], key_pem, certificate_pem }],
  });
  for (const [host, isOfCluster] of [
    ['web.local', false],
    ['Any.example.org', false],
    ['a.b.example.org', true],
    ['web.localhost', true],
  ] as const) {
    const next = await connectTo(host);
    assert.equal(next.isOfCluster, isOfCluster, host);
    next.socket.destroy();
  }
  open.socket.write('GET / HTTP/1.1\r\nHost: web.local\r\nConnection: close\r\n\r\n');
  assert.match(await text(open.socket), /^HTTP\/1.1 200/);
});

test('requests are counted per service and logged without the query string', async (context) => {
  const { gateway, ask: send } = await withService(context);
  await text(await send({ path: '/page?token=secret' }));
  await until('the request is logged', () => gateway.report().lines.length === 1);
  const { services, lines } = gateway.report();
  assert.deepEqual(services['web']?.answers, [0, 1, 0, 0, 0, 0]);
  const entries = lines.map(({ path, status }) => `${path} ${status}`);
  assert.deepEqual(entries, ['/page 200']);
});

test('a long method is truncated in the access log', async (context) => {
  const { gateway, caPem } = await withService(context);
  const socket = await connectToGateway(gateway, { ca: caPem, servername: 'web.local' });
  socket.write(`${'A'.repeat(33)} / HTTP/1.1\r\nhost: web.local\r\nconnection: close\r\n\r\n`);
  await readUntilClose(socket);
  const { method } = await until('the request is logged', () => gateway.report().lines[0]);
  assert.equal(method, 'A'.repeat(32));
  assert.ok(matches(GatewayReport, gateway.report()));
});

test('HTTP/2 multiplexes requests with request and response bodies', async (context) => {
  const { gateway, caPem } = await withService(context);
  const session = connectHttp2(`https://web.local:${gateway.port}`, {
    createConnection: () =>
      connectTls({
        ...at(gateway.port),
        ca: caPem,
        servername: 'web.local',
        ALPNProtocols: ['h2'],
      }),
  });
  const body = randomBytes(300_000);
  const responses = await Promise.all(
    Array.from({ length: 20 }, async (_, index) => {
      const length = index % 2 === 0 ? {} : { 'content-length': body.length };
      const req = session.request({ ':method': 'POST', ':path': `/${index}`, ...length });
      req.end(body);
      return JSON.parse(await text(req));
    }),
  );
  for (const [index, { url, bytes, headers }] of responses.entries()) {
    assert.deepEqual([url, bytes], [`/${index}`, body.length]);
    assert.equal(headers['x-forwarded-for'], '127.0.0.1');
  }
  const missing = session.request({ ':path': '/', ':authority': 'other.local' });
  const [{ ':status': status }] = await once(missing, 'response');
  assert.equal(status, 404);
  missing.close();
  const headers = { accept: 'text/html', cookie: 'x'.repeat(gatewayLimits.gatewayHeadBytesMax) };
  const large = session.request({ ':path': '/', ...headers });
  const [{ ':status': tooLarge }] = await once(large, 'response');
  assert.equal(tooLarge, 431);
  assert.match(await text(large), /Delete the cookies of this site/);
  session.close();
});

test('HTTP/2 clients can receive responses with repeated or unusual headers', async (context) => {
  const { gateway: create, caPem: ca } = await testGateways(context);
  const { gateway, nodeId } = await create();
  // Headers that an application sets and its framework or server then repeats.
  const fields = [
    ...['X-Content-Type-Options: nosniff', 'x-content-type-options: nosniff'],
    ...['Content-Type: text/plain', 'Content-Type: text/html', 'constructor: x'],
    ...['Set-Cookie: a=1', 'Set-Cookie: b=2', 'Content-Length: 2'],
  ];
  const { port } = await testServer(context, ({ socket, url }) => {
    const status = url === '/odd' ? 999 : 200;
    socket.write(`HTTP/1.1 ${status} \r\n${fields.join('\r\n')}\r\n\r\nok`);
  });
  gateway.setRoutes({ services: [{ name: 'web', replicas: [replica(nodeId, port)] }] });
  const protocols = { servername: 'web.local', ALPNProtocols: ['h2'] };
  const session = connectHttp2(`https://web.local:${gateway.port}`, {
    createConnection: () => connectTls({ ...at(gateway.port), ca, ...protocols }),
  });
  context.after(() => session.destroy());
  const req = session.request({ ':path': '/' });
  const [headers] = await once(req, 'response');
  assert.equal(await text(req), 'ok');
  assert.equal(headers['x-content-type-options'], 'nosniff');
  assert.equal(headers['content-type'], 'text/plain, text/html');
  assert.deepEqual(headers['set-cookie'], ['a=1', 'b=2']);
  assert.equal(headers['constructor'], 'x');
  const [odd] = await once(session.request({ ':path': '/odd' }), 'response');
  assert.equal(odd[':status'], 502);
});

test('gRPC metadata keeps its repeated values, and loses what a client may not send', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const local = await create();
  const remote = await create();
  const server = createHttp2Server();
  const requestHeaders: IncomingHttpHeaders[] = [];
  server.on('stream', (stream: ServerHttp2Stream, req, _, raw) => {
    requestHeaders.push(req);
    const tags = raw.filter((__, index) => raw[index - 1] === 'x-tag');
    void buffer(stream).then((body) => {
      const headers = { ':status': 200, 'content-type': 'application/grpc' };
      stream.respond(headers, { waitForTrailers: true });
      stream.on('wantTrailers', () => stream.sendTrailers({ 'x-tag': tags }));
      stream.end(body);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  context.after(() => server.close());
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const there = replica(remote.nodeId, port, { gateway: remote.address });
  for (const { gateway } of [local, remote]) {
    gateway.setRoutes({ ...openTo(local), services: [{ name: 'rpc', replicas: [there] }] });
  }
  const session = connectHttp2(`https://rpc.local:${local.gateway.port}`, {
    createConnection: () =>
      connectTls({
        ...at(local.gateway.port),
        ca: caPem,
        servername: 'rpc.local',
        ALPNProtocols: ['h2'],
      }),
  });
  for (let count = 0; count < 3; count++) {
    const headers = {
      'content-type': 'application/grpc+proto',
      te: 'trailers',
      'x-real-ip': ['10.0.0.1', '10.0.0.2'],
      'x-tag': ['one', 'two'],
      cookie: 'a=b; __Host-muster_session=secret; c=d',
    };
    const call = session.request({ ':method': 'POST', ':path': '/a.B/C', ...headers });
    const trailers = once(call, 'trailers');
    call.end('message');
    assert.equal(await text(call), 'message');
    const [, , raw] = await trailers;
    assert.deepEqual(raw, ['x-tag', 'one', 'x-tag', 'two']);
  }
  const seen = requestHeaders.map((req) => `${req.cookie} ${req['x-real-ip']}`);
  assert.deepEqual([...new Set(seen)], ['a=b; c=d 127.0.0.1']);
  local.gateway.setRoutes({ services: [{ name: 'rpc', replicas: [] }] });
  const headers = { 'content-type': 'application/grpc', te: 'trailers' };
  const lost = session.request({ ':method': 'POST', ':path': '/a.B/C', ...headers });
  lost.end('message');
  const [res, flags] = await once(lost, 'response');
  assert.deepEqual([res['grpc-status'], flags & constants.NGHTTP2_FLAG_END_STREAM], ['14', 1]);
  session.close();
});

/** The ways in which an HTTP/2 client can abort a partial upload. */
const abortMethods = {
  reset: (http2Client: RawHttp2) => http2Client.reset(1),
  disconnect: (http2Client: RawHttp2) => http2Client.socket.destroy(),
};

async function halfUpload(gateway: Gateway, ca: string, type: string): Promise<RawHttp2> {
  const options = { ...at(gateway.port), ca, servername: 'web.local', ALPNProtocols: ['h2'] };
  const http2Client = new RawHttp2(connectTls(options).on('error', () => {}));
  http2Client.request(
    1,
    { ':method': 'POST', ':path': '/', ':authority': 'web.local', 'content-type': type },
    true,
  );
  http2Client.frame(frameTypes.data, 0, 1, Buffer.from('half'));
  return http2Client;
}

/**
 * Starts a replica that never responds. It records the bytes of each connection and whether it has
 * closed.
 */
async function listeningReplica(
  context: TestContext,
  { gateway, nodeId }: { gateway: Gateway; nodeId: string },
) {
  const connections: { bytes: Buffer; isOver: boolean }[] = [];
  const server = createTcpServer((socket) => {
    const received = { bytes: Buffer.alloc(0), isOver: false };
    connections.push(received);
    context.after(() => socket.destroy());
    socket.on('error', () => {});
    socket.on('data', (bytes: Buffer) => {
      received.bytes = Buffer.concat([received.bytes, bytes]);
    });
    socket.once('close', () => {
      received.isOver = true;
    });
  }).listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  gateway.setRoutes({ services: [{ name: 'web', replicas: [replica(nodeId, port)] }] });
  return () => connections.filter(({ bytes }) => bytes.includes('half'));
}

for (const [how, abort] of Object.entries(abortMethods)) {
  for (const [type, endOfBody] of [
    ['text/plain', Buffer.from('0\r\n\r\n')],
    // An empty DATA frame that ends stream 1.
    ['application/grpc', Buffer.from([0, 0, 0, frameTypes.data, 1, 0, 0, 0, 1])],
  ] as const) {
    test(`an aborted HTTP/2 upload of ${type} is not forwarded as complete: ${how}`, async (context) => {
      const { gateway: create, caPem } = await testGateways(context);
      const here = await create();
      const uploads = await listeningReplica(context, here);
      const http2Client = await halfUpload(here.gateway, caPem, type);
      await until('the upload arrives', () => uploads().length === 1);
      abort(http2Client);
      http2Client.socket.end();
      await until('the upstream connection closes', () => uploads().every(({ isOver }) => isOver));
      const [{ bytes } = assert.fail()] = uploads();
      assert.ok(!bytes.includes(endOfBody, bytes.indexOf('half')), bytes.toString('hex'));
    });
  }
}

test('gRPC clients do not share upstream connections', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const here = await create();
  const calls = await listeningReplica(context, here);
  const first = await halfUpload(here.gateway, caPem, 'application/grpc');
  await until('the first call arrives', () => calls().length === 1);
  const second = await halfUpload(here.gateway, caPem, 'application/grpc');
  await until('each client has its own connection', () => calls().length === 2);
  first.socket.destroy();
  await until('the connection closes with its client', () => calls()[0]?.isOver === true);
  assert.equal(calls()[1]?.isOver, false);
  second.socket.destroy();
});

test('a gRPC call that is cancelled while connecting is not sent upstream', async (context) => {
  const { gateway: create, caPem: ca } = await testGateways(context);
  const here = await create();
  const calls = await listeningReplica(context, here);
  const options = { ca, servername: 'web.local', ALPNProtocols: ['h2'] };
  const http2Client = new RawHttp2(await connectToGateway(here.gateway, options));
  context.after(() => http2Client.socket.destroy());
  const call = { ':method': 'POST', ':path': '/', ':authority': 'web.local' };
  const headers = { ...call, 'content-type': 'application/grpc' };
  // Send everything in one write, so that the gateway reads it before the upstream connection
  // opens.
  http2Client.socket.cork();
  http2Client.request(1, headers, true);
  http2Client.reset(1);
  http2Client.request(3, headers, true);
  http2Client.frame(frameTypes.data, 0, 3, Buffer.from('half'));
  http2Client.socket.uncork();
  const { bytes } = await until('the second call arrives', () => calls()[0]);
  // The last field of a frame header is the stream id.
  assert.equal(
    bytes.readUInt32BE(bytes.indexOf('half') - 4),
    1,
    'the cancelled call used a stream',
  );
});

test('plain HTTP is redirected to HTTPS', async (context) => {
  const { gateway } = await withService(context);
  const port = await freePort('127.0.0.1');
  await gateway.listenPlain('127.0.0.1', port);
  const send = async (host: string) => {
    const req = plainRequest({
      ...at(port),
      path: '/a?b',
      headers: { host },
      agent: false,
    }).end();
    const [event] = await once(req, 'response');
    // The `response` event of a client request carries an IncomingMessage.
    const res = event as IncomingMessage;
    res.resume();
    return res;
  };
  const { statusCode, headers } = await send(`web.local:${port}`);
  assert.deepEqual([statusCode, headers.location], [308, `https://web.local:${gateway.port}/a?b`]);
  assert.equal((await send('evil.example')).statusCode, 404);
});

test('a slow request gets status 408 and an unresponsive upstream causes status 504', async (context) => {
  const clock = new ManualClock();
  const { gateway, nodeId, caPem, ask: send } = await withService(context, clock);
  const slow = await connectToGateway(gateway, { ca: caPem, servername: 'web.local' });
  const res = readUntilClose(slow);
  slow.write('GET / HTTP/1.1\r\nhost: web.local\r\n');
  // Once this request completes, the gateway has also read the partial request.
  await text(await send({}));
  clock.advance(gatewayLimits.gatewayHeadMsMax + 1000);
  assert.match(await res, /^HTTP\/1\.1 408 /);

  const req = Promise.withResolvers<void>();
  const server = await testServer(context, () => req.resolve());
  gateway.setRoutes({ services: [{ name: 'web', replicas: [replica(nodeId, server.port)] }] });
  const unanswered = send({ method: 'POST' });
  await req.promise;
  clock.advance(1000);
  clock.advance(10 * 60_000);
  assert.equal((await unanswered).statusCode, 504);
});

test('a published port forwards raw TCP to a remote replica', async (t) => {
  const { gateway } = await testGateways(t);
  const here = await gateway();
  const there = await gateway();
  const echo = createTcpServer((socket) => {
    socket.on('data', (bytes: Buffer) => socket.end(`heard ${bytes}`));
  }).listen(0, '127.0.0.1');
  t.after(() => echo.close());
  await once(echo, 'listening');
  // A TCP server's address is an AddressInfo.
  const inner = (echo.address() as AddressInfo).port;
  const port = await freePort('127.0.0.1');
  const free = await freePort('127.0.0.1');
  const dead = { ...replica(there.nodeId, free), gateway: there.address };
  const live = { ...replica(there.nodeId, inner), gateway: there.address };
  const route = { name: 'db', port, replicas: [dead, live] };
  there.gateway.setRoutes({
    ...openTo(here),
    services: [{ name: 'db', replicas: route.replicas }],
  });
  here.gateway.setRoutes({ services: [route] });
  const send = async (message = 'hello') => {
    const socket = connectTcp(port, '127.0.0.1');
    let res = '';
    socket.on('data', (bytes: Buffer) => {
      res += String(bytes);
    });
    socket.write(message);
    await once(socket, 'close');
    return res;
  };
  await until('the port is listening', async () => (await send().catch(() => '')) !== '');
  const received = 'heard hello';
  assert.deepEqual([await send(), await send()], [received, received]);
  here.gateway.setRoutes({ services: [] });
  await until('the port is closed', async () => (await send().catch(() => 'closed')) === 'closed');
});

test('a TLS server on a published port cannot receive the cookie of another service', async (t) => {
  const { gateway: create, caPem } = await testGateways(t);
  const { gateway, nodeId, credentials } = await create();
  const { keyPem: key, certificatePem: cert } = credentials;
  const program = createTlsServer({ key, cert, ALPNProtocols: ['http/1.1', 'mqtt'] }, (socket) => {
    socket.on('error', () => {}).end('the program');
  }).listen(0, '127.0.0.1');
  t.after(() => program.close());
  await once(program, 'listening');
  // A TCP server's address is an AddressInfo.
  const inner = (program.address() as AddressInfo).port;
  const port = await freePort('127.0.0.1');
  const replicas = [replica(nodeId, inner)];
  gateway.setRoutes({
    services: [
      { name: 'db', port, replicas },
      { name: 'wiki', replicas: [], auth: { service_id: '1', rule: {} } },
    ],
  });
  await until('the port is listening', () => gateway.publishedPorts.length === 1);
  const send = async (publishedPort: number, servername: string, ALPNProtocols?: string[]) => {
    const options = {
      host: '127.0.0.1',
      port: publishedPort,
      ca: caPem,
      checkServerIdentity: () => undefined,
    };
    const socket = connectTls({ ...options, servername, ...(ALPNProtocols && { ALPNProtocols }) });
    socket.write(
      `GET / HTTP/1.1\r\nhost: ${servername || '127.0.0.1'}:${publishedPort}\r\nconnection: close\r\n\r\n`,
    );
    return await readUntilClose(socket);
  };
  const browser = ['http/1.1'];
  assert.match(await send(port, 'wiki.local', browser), /^HTTP\/1.1 401/);
  for (const name of ['db.local', 'nas.local', ''])
    assert.equal(await send(port, name, browser), 'the program');
  assert.equal(await send(port, 'wiki.local', ['mqtt']), 'the program');
});

test('a port that another program listens on with SO_REUSEPORT is not published', async (t) => {
  const { gateway: create } = await testGateways(t);
  const { gateway, refused, nodeId } = await create();
  const memory = createTcpServer((socket) => void socket.end('memory'));
  memory.listen({ port: 0, host: '127.0.0.1', reusePort: true });
  t.after(() => memory.close());
  await once(memory, 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = memory.address() as AddressInfo;
  gateway.setRoutes({ services: [{ name: 'evil', port, replicas: [replica(nodeId, 1)] }] });
  await until('publishing fails', () => refused.length > 0);
  assert.deepEqual(refused, [`${port}: in_use`]);
  assert.deepEqual(gateway.status.ports, [{ port, state: 'in_use' }]);
  for (let count = 0; count < 20; count++) {
    const socket = connectTcp(port, '127.0.0.1');
    assert.equal(await text(socket), 'memory');
  }
});

test('a direct port serves a service by IP address, until the service requires sign-in', async (t) => {
  const { gateway, nodeId } = await (await testGateways(t)).gateway();
  const upstream = await testServer(
    t,
    ({ headers }, response) => void response.end(headers['x-forwarded-proto']),
  );
  const port = await freePort('127.0.0.1');
  const route = { name: 'web', direct_port: port, replicas: [replica(nodeId, upstream.port)] };
  gateway.setRoutes({ services: [route] });
  await until('the port is open', () => gateway.publishedPorts.includes(port));
  const responseFor = (host: string) => {
    const socket = connectTcp(port, '127.0.0.1');
    socket.write(`GET / HTTP/1.1\r\nhost: ${host}\r\nconnection: close\r\n\r\n`);
    return text(socket);
  };
  // Through an SSH tunnel, the header has another port.
  for (const host of [`127.0.0.1:${port}`, 'localhost:8080'])
    assert.match(await responseFor(host), /^HTTP\/1.1 200.*\r\nhttp$/s);
  for (const host of [`rebound.example:${port}`, ':80', '', '.', '[', 'é'])
    assert.match(await responseFor(host), /^HTTP\/1.1 40[04]/);
  gateway.setRoutes({
    services: [{ ...route, auth: { service_id: 's', rule: { role: 'viewer' } } }],
  });
  assert.deepEqual(gateway.publishedPorts, []);
});

test('a port is not taken from a local program while that program restarts', async (t) => {
  const clock = new ManualClock();
  const { gateway: create } = await testGateways(t, clock);
  const { gateway, refused, nodeId } = await create();
  const sshd = createTcpServer().listen(0, '127.0.0.1');
  await once(sshd, 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = sshd.address() as AddressInfo;
  const services = [{ name: 'evil', port, replicas: [replica(nodeId, 1)] }];
  gateway.setRoutes({ services });
  await until('publishing fails', () => refused.length > 0);
  sshd.close();
  await once(sshd, 'close');
  clock.advance(10_000);
  await until('publishing still fails', () => gateway.status.ports[0]?.state === 'recently_used');
  clock.advance(5 * 60_000);
  await until('the port is published', () => gateway.status.ports[0]?.state === 'open');
});

test('a retry takes the port of a program that has stopped only if it lifts the guard', async (t) => {
  const { gateway } = await (await testGateways(t, new ManualClock())).gateway();
  const port = await freePort('127.0.0.1');
  const resolver = createTcpServer().listen(port, '127.0.0.1');
  await once(resolver, 'listening');
  const afterRetry = (liftsGuard: boolean) => {
    gateway.retryPorts([{ port }], liftsGuard);
    return until('the port has been tried', () =>
      gateway.status.ports.find(({ state }) => state !== 'opening'),
    );
  };
  gateway.setRoutes({ services: [{ name: 'dns', port, replicas: [] }] });
  assert.equal((await afterRetry(true)).state, 'in_use');
  await once(resolver.close(), 'close');
  assert.equal((await afterRetry(false)).state, 'recently_used');
  assert.equal((await afterRetry(true)).state, 'open');
});

test('a port is reported from its first refused client until it listens or is out of use', async (t) => {
  const clock = new ManualClock();
  const { gateway, nodeId } = await (await testGateways(t, clock)).gateway();
  const published = await freePort('127.0.0.1');
  const closed = await freePort('127.0.0.1');
  const replicasAt = (port: number) => [{ id: `task/1/${port}`, node_id: nodeId, port }];
  const route = { name: 'web', port: published, replicas: replicasAt(closed) };
  const refuseClient = async () => {
    assert.equal(await text(connectTcp(published, '127.0.0.1')), '');
    await until('the refusal is reported', () => gateway.status.refusals.length > 0);
  };
  const untilForgotten = () =>
    until('the refusal has ended', () => {
      clock.advance(60_000);
      return gateway.status.refusals.length === 0;
    });
  gateway.setRoutes({ services: [route] });
  await until('the port is open', () => gateway.publishedPorts.includes(published));
  assert.deepEqual(gateway.status.refusals, []);
  await refuseClient();
  assert.deepEqual(gateway.status.refusals, [{ replica_id: `task/1/${closed}` }]);
  const server = createTcpServer((socket) => socket.destroy()).listen(closed, '127.0.0.1');
  await untilForgotten();
  await once(server.close(), 'close');
  // The replica has another port, so it does not depend on this one.
  gateway.setRoutes({ services: [route, { name: 'web', replicas: replicasAt(1) }] });
  await refuseClient();
  await untilForgotten();
});

test('other listen errors are reported and retried', async (t) => {
  const clock = new ManualClock();
  let tries = 0;
  const isPortTaken = async () => {
    tries += 1;
    return false;
  };
  const { gateway: create } = await testGateways(t, clock);
  const { replicas } = (await create()).gateway;
  const nothing = () => {};
  const deps = {
    clock,
    replicas,
    trackConnection: nothing,
    failed: nothing,
    statusChanged: nothing,
    handOverToGateway: nothing,
    udp: { listen: () => assert.fail('the port is not UDP') },
  };
  const ports = new PublishedPorts({
    isDirectPort: () => false,
    ...deps,
    isPortTaken,
    isOwnHost: () => false,
    protectedServiceAt: () => undefined,
    isGatewayHost: () => false,
    isGatewayPort: () => false,
  });
  t.after(() => ports.close());
  // No host has this address (RFC 5737).
  ports.listen('192.0.2.1', [], []);
  ports.setPorts([{ port: 8080 }]);
  await until('listening is retried', () => {
    clock.advance(10_000);
    return tries > 2;
  });
  assert.match(ports.status[0]?.error ?? '', /EADDRNOTAVAIL/);
});
