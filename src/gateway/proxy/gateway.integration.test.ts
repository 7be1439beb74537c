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
import { until } from '../../../tests/support/until.ts';
import { ManualClock } from '../../cluster/enrolment/testing/cluster.ts';
import { freePort } from '../../drivers/network/free-port.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { matches } from '../../lib/validate.ts';
import { frameTypes, RawHttp2 } from '../../platform/http/testing/http2.ts';
import { GatewayReport } from '../model/access-log.ts';
import {
  everything,
  replica,
  testCertificates,
  testGateways,
  testServer,
  visit,
} from '../testing/gateways.ts';
import type { Gateway } from './gateway.ts';
import { PublishedPorts } from './published-ports.ts';

/** One gateway with the service `web`, which answers with what it was asked. */
async function withService(context: TestContext, clock?: Clock) {
  const { gateway: create, caPem } = await testGateways(context, clock);
  const { gateway, nodeId } = await create();
  const server = await testServer(context, (asked, answer) => {
    void buffer(asked).then((body) => {
      const { method, url, headers } = asked;
      answer.setHeader('content-type', 'application/json');
      answer.end(JSON.stringify({ method, url, headers, bytes: body.length }));
    });
  });
  gateway.follow({ services: [{ name: 'web', replicas: [replica(nodeId, server.port)] }] });
  const ask = (options: RequestOptions, body?: Buffer) =>
    asking({ port: gateway.port, ca: caPem, servername: 'web.local', ...options }, body);
  return { gateway, nodeId, server, caPem, ask };
}

const at = (port: number) => ({ host: '127.0.0.1', port });

async function asking(options: RequestOptions, body?: Buffer): Promise<IncomingMessage> {
  const host = { host: String(options.servername) };
  const asked = request({ host: '127.0.0.1', headers: host, agent: false, ...options });
  asked.end(body);
  const [answer] = await once(asked, 'response');
  // The event of a client.
  return answer as IncomingMessage;
}

test('a service is opened by its name, with a certificate of its own', async (context) => {
  const { ask } = await withService(context);
  for (const servername of ['web.local', 'web.localhost', 'WEB.local']) {
    const answer = await ask({ servername, path: '/a?b=c' });
    const { method, url } = JSON.parse(await text(answer));
    assert.deepEqual([answer.statusCode, method, url], [200, 'GET', '/a?b=c']);
  }
});

test('what a service hears of its visitor is the word of the gateway', async (context) => {
  const { ask } = await withService(context);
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
  const heard = JSON.parse(await text(await ask({ headers }))).headers;
  assert.equal(heard.cookie, 'a=1; b=2');
  assert.equal(heard['x-forwarded-for'], '127.0.0.1');
  assert.equal(heard['x-forwarded-proto'], 'https');
  assert.equal(heard['x-forwarded-host'], 'web.local');
  const left = ['forwarded', 'x-real-ip', 'x-private', 'x_forwarded_for', 'content_length'];
  const spoofed = ['x-forwarded-prefix', 'x-forwarded-user', 'x_forwarded_email', 'proxy'];
  for (const name of [...left, ...spoofed]) assert.equal(heard[name], undefined, name);
});

test('a service that announces its answer without end gives none', async (context) => {
  const { gateway: create, caPem: ca } = await testGateways(context);
  const { gateway, nodeId } = await create();
  const early = 'HTTP/1.1 100 Continue\r\n\r\n'.repeat(20_000);
  const { port } = await testServer(context, ({ socket }) => void socket.write(early));
  gateway.follow({ services: [{ name: 'web', replicas: [replica(nodeId, port)] }] });
  const answer = await asking({ port: gateway.port, ca, servername: 'web.local' });
  assert.equal(answer.statusCode, 502);
});

test('uploads and downloads of any length pass whole', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const near = await create();
  const far = await create();
  const server = await testServer(context, (asked, answer) => void asked.pipe(answer));
  const there = replica(far.nodeId, server.port, { gateway: far.address });
  for (const { gateway } of [near, far]) {
    gateway.follow({ services: [{ name: 'echo', replicas: [there] }] });
  }
  const body = randomBytes(5 << 20);
  for (const { gateway } of [near, far]) {
    for (const length of [{ 'content-length': body.length }, { 'transfer-encoding': 'chunked' }]) {
      const headers = { host: 'echo.local', ...length };
      const servername = 'echo.local';
      const options = { port: gateway.port, ca: caPem, servername, method: 'POST', headers };
      const answer = await buffer(await asking(options, body));
      assert.ok(answer.equals(body));
    }
  }
});

test('a replica on another node is reached through the gateway there, and by nobody else', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const near = await create();
  const far = await create();
  const server = await testServer(context, (_asked, answer) => void answer.end('from afar'));
  const there = replica(far.nodeId, server.port, { gateway: far.address });
  near.gateway.follow({ services: [{ name: 'web', replicas: [there] }] });
  const options = { port: near.gateway.port, ca: caPem, servername: 'web.local' };
  // The far gateway knows of no such replica.
  assert.equal((await asking(options)).statusCode, 502);
  far.gateway.follow({ services: [{ name: 'web', replicas: [there] }] });
  assert.equal(await text(await asking(options)), 'from afar');
  const stranger = await visit(far.gateway, {
    ca: caPem,
    servername: 'web.local',
    ALPNProtocols: ['muster-tunnel/1'],
  });
  stranger.on('error', () => {});
  stranger.write(`${there.id}\n`);
  assert.equal(await everything(stranger), '');
});

test('a node that was removed opens no tunnels, and those that it has are cut', async (context) => {
  const { gateway: create } = await testGateways(context);
  const near = await create();
  const far = await create();
  const server = await testServer(context, (_asked, answer) => void answer.end('secret'));
  const there = replica(far.nodeId, server.port);
  far.gateway.follow({ services: [{ name: 'db', replicas: [there] }] });
  const tunnel = async () => {
    const { keyPem: key, certificatePem: cert, caPem: ca } = near.credentials;
    const socket = connectTls({
      host: '127.0.0.1',
      port: far.gateway.port,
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
  far.gateway.useCredentials({ ...far.credentials, removedNodes: [near.nodeId] });
  await cut;
  assert.equal(await everything(await tunnel()), '');
  // Nor is it asked for anything.
  const back = replica(near.nodeId, server.port, { gateway: near.address });
  near.gateway.follow({ services: [{ name: 'db', replicas: [back] }] });
  await assert.rejects(far.gateway.replicas.connections.open(back));
});

test('requests go to another replica when one is gone', async (context) => {
  const { gateway, nodeId, server, ask } = await withService(context);
  const other = await testServer(context, (_asked, answer) => void answer.end('other'));
  const replicas = [replica(nodeId, server.port), replica(nodeId, other.port)];
  gateway.follow({ services: [{ name: 'web', replicas }] });
  await text(await ask({}));
  server.close();
  server.closeAllConnections();
  for (const method of ['GET', 'POST', 'GET', 'POST']) {
    assert.equal(await text(await ask({ method })), 'other');
  }
});

test('a service without replicas, and a name that no service has, are told apart', async (context) => {
  const { gateway, ask } = await withService(context);
  gateway.follow({ services: [{ name: 'web', replicas: [] }] });
  const waiting = await ask({});
  assert.equal(waiting.statusCode, 503);
  assert.ok(Number(waiting.headers['retry-after']) > 0);
  gateway.follow({ services: [{ name: 'web', replicas: [], is_stopped: true }] });
  const stopped = await ask({});
  assert.equal(stopped.statusCode, 503);
  assert.match(await text(stopped), /^The service web is stopped\n.*muster services start web/);
  const unknown = await ask({ headers: { host: 'other.local', accept: 'text/html' } });
  assert.equal(unknown.statusCode, 404);
  assert.match(await text(unknown), /<h1>There is no service other<\/h1>/);
});

test('a WebSocket passes both ways, also to another node', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const near = await create();
  const far = await create();
  const server = await testServer(context, () => {});
  const sockets = new WebSocketServer({ server });
  sockets.on('connection', (socket) => {
    socket.on('message', (message) => socket.send(message));
  });
  const there = replica(far.nodeId, server.port, { gateway: far.address });
  for (const { gateway } of [near, far]) {
    gateway.follow({ services: [{ name: 'chat', replicas: [there] }] });
    const options = { ca: caPem, servername: 'chat.local', headers: { host: 'chat.local' } };
    const client = new WebSocket(`wss://127.0.0.1:${gateway.port}/`, options);
    if (gateway === near.gateway) {
      far.gateway.follow({ services: [{ name: 'chat', replicas: [there] }] });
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

test('what could be understood in two ways is refused, and closes the connection', async (context) => {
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
    const socket = await visit(gateway, { ca: caPem, servername: 'web.local' });
    socket.write(bytes, 'latin1');
    const answer = await everything(socket);
    assert.match(answer, new RegExp(`^HTTP/1.1 ${status} `), bytes.slice(0, 200));
    assert.doesNotMatch(answer, /smuggled/);
  }
});

test('requests that were sent ahead are answered in their order', async (context) => {
  const { gateway, caPem } = await withService(context);
  const socket = await visit(gateway, { ca: caPem, servername: 'web.local' });
  const ask = (path: string, more = '') => `GET ${path} HTTP/1.1\r\nhost: web.local\r\n${more}\r\n`;
  socket.write(ask('/1') + ask('/2') + ask('/3', 'connection: close\r\n'));
  const paths = [...(await everything(socket)).matchAll(/"url":"([^"]+)"/g)].map(([, url]) => url);
  assert.deepEqual(paths, ['/1', '/2', '/3']);
});

test('who reads slowly is sent no more than fits', async (context) => {
  const { gateway, nodeId, caPem } = await withService(context);
  let sent = 0;
  const server = await testServer(context, (_asked, answer) => {
    const piece = Buffer.alloc(1 << 20);
    const more = () => {
      while (sent < 64) {
        sent += 1;
        if (!answer.write(piece)) return void answer.once('drain', more);
      }
      answer.end();
    };
    more();
  });
  gateway.follow({ services: [{ name: 'web', replicas: [replica(nodeId, server.port)] }] });
  const options = { port: gateway.port, ca: caPem, servername: 'web.local' };
  const answer = await asking(options);
  let before = -1;
  await until('nothing more is sent', () => {
    const isStill = before === sent;
    before = sent;
    return isStill;
  });
  assert.ok(sent < 32, `${sent} MiB were sent to somebody who reads nothing`);
  assert.equal((await buffer(answer)).length, 64 << 20);
});

test('a certificate that somebody brought is shown for its names, from the next connection on', async (context) => {
  const { gateway, caPem } = await withService(context);
  const brought = await testCertificates();
  const shownFor = async (servername: string) => {
    const socket = connectTls({ ...at(gateway.port), servername, rejectUnauthorized: false });
    await once(socket, 'secureConnect');
    const issuer = socket.getPeerX509Certificate()?.verify(new X509Certificate(caPem).publicKey);
    return { socket, isOfCluster: issuer };
  };
  const open = await shownFor('web.local');
  assert.equal(open.isOfCluster, true);
  const { keyPem: key_pem, certificatePem: certificate_pem } = await brought.certificateFor('web');
  gateway.show({
    certificates: [{ hosts: ['web.local', '*.example.org'], key_pem, certificate_pem }],
  });
  for (const [host, isOfCluster] of [
    ['web.local', false],
    ['Any.example.org', false],
    ['a.b.example.org', true],
    ['web.localhost', true],
  ] as const) {
    const next = await shownFor(host);
    assert.equal(next.isOfCluster, isOfCluster, host);
    next.socket.destroy();
  }
  open.socket.write('GET / HTTP/1.1\r\nHost: web.local\r\nConnection: close\r\n\r\n');
  assert.match(await text(open.socket), /^HTTP\/1.1 200/);
});

test('what was asked is counted by service, without secrets in it', async (context) => {
  const { gateway, ask } = await withService(context);
  await text(await ask({ path: '/page?token=secret' }));
  await until('the visit is over', () => gateway.report().lines.length === 1);
  const { services, lines } = gateway.report();
  assert.deepEqual(services['web']?.answers, [0, 1, 0, 0, 0, 0]);
  const shown = lines.map(({ path, status }) => `${path} ${status}`);
  assert.deepEqual(shown, ['/page 200']);
});

test('a long method is truncated in the access log', async (context) => {
  const { gateway, caPem } = await withService(context);
  const socket = await visit(gateway, { ca: caPem, servername: 'web.local' });
  socket.write(`${'A'.repeat(33)} / HTTP/1.1\r\nhost: web.local\r\nconnection: close\r\n\r\n`);
  await everything(socket);
  const { method } = await until('the request is logged', () => gateway.report().lines[0]);
  assert.equal(method, 'A'.repeat(32));
  assert.ok(matches(GatewayReport, gateway.report()));
});

test('HTTP/2 passes many requests on one connection, with bodies both ways', async (context) => {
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
  const answers = await Promise.all(
    Array.from({ length: 20 }, async (_, index) => {
      const length = index % 2 === 0 ? {} : { 'content-length': body.length };
      const asked = session.request({ ':method': 'POST', ':path': `/${index}`, ...length });
      asked.end(body);
      return JSON.parse(await text(asked));
    }),
  );
  for (const [index, { url, bytes, headers }] of answers.entries()) {
    assert.deepEqual([url, bytes], [`/${index}`, body.length]);
    assert.equal(headers['x-forwarded-for'], '127.0.0.1');
  }
  const missing = session.request({ ':path': '/', ':authority': 'other.local' });
  const [{ ':status': status }] = await once(missing, 'response');
  assert.equal(status, 404);
  missing.close();
  const headers = { accept: 'text/html', cookie: 'x'.repeat(limits.gatewayHeadBytesMax) };
  const large = session.request({ ':path': '/', ...headers });
  const [{ ':status': tooLarge }] = await once(large, 'response');
  assert.equal(tooLarge, 431);
  assert.match(await text(large), /Delete the cookies of this site/);
  session.close();
});

test('HTTP/2 has each answer that HTTP/1.1 can give', async (context) => {
  const { gateway: create, caPem: ca } = await testGateways(context);
  const { gateway, nodeId } = await create();
  // What a program says, and a library or server around it says again.
  const fields = [
    ...['X-Content-Type-Options: nosniff', 'x-content-type-options: nosniff'],
    ...['Content-Type: text/plain', 'Content-Type: text/html', 'constructor: x'],
    ...['Set-Cookie: a=1', 'Set-Cookie: b=2', 'Content-Length: 2'],
  ];
  const { port } = await testServer(context, ({ socket, url }) => {
    const status = url === '/odd' ? 999 : 200;
    socket.write(`HTTP/1.1 ${status} \r\n${fields.join('\r\n')}\r\n\r\nok`);
  });
  gateway.follow({ services: [{ name: 'web', replicas: [replica(nodeId, port)] }] });
  const protocols = { servername: 'web.local', ALPNProtocols: ['h2'] };
  const session = connectHttp2(`https://web.local:${gateway.port}`, {
    createConnection: () => connectTls({ ...at(gateway.port), ca, ...protocols }),
  });
  context.after(() => session.destroy());
  const asked = session.request({ ':path': '/' });
  const [headers] = await once(asked, 'response');
  assert.equal(await text(asked), 'ok');
  assert.equal(headers['x-content-type-options'], 'nosniff');
  assert.equal(headers['content-type'], 'text/plain, text/html');
  assert.deepEqual(headers['set-cookie'], ['a=1', 'b=2']);
  assert.equal(headers['constructor'], 'x');
  const [odd] = await once(session.request({ ':path': '/odd' }), 'response');
  assert.equal(odd[':status'], 502);
});

test('calls of gRPC pass with their trailers', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const near = await create();
  const far = await create();
  const server = createHttp2Server();
  const told: IncomingHttpHeaders[] = [];
  server.on('stream', (stream: ServerHttp2Stream, asked) => {
    told.push(asked);
    void buffer(stream).then((body) => {
      const headers = { ':status': 200, 'content-type': 'application/grpc' };
      stream.respond(headers, { waitForTrailers: true });
      stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '5' }));
      stream.end(body);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  context.after(() => server.close());
  // It listens on TCP.
  const { port } = server.address() as AddressInfo;
  const there = replica(far.nodeId, port, { gateway: far.address });
  for (const { gateway } of [near, far]) {
    gateway.follow({ services: [{ name: 'rpc', replicas: [there] }] });
  }
  const session = connectHttp2(`https://rpc.local:${near.gateway.port}`, {
    createConnection: () =>
      connectTls({
        ...at(near.gateway.port),
        ca: caPem,
        servername: 'rpc.local',
        ALPNProtocols: ['h2'],
      }),
  });
  for (let count = 0; count < 3; count++) {
    const headers = {
      'content-type': 'application/grpc+proto',
      te: 'trailers',
      'x-real-ip': '10.0.0.1',
      cookie: 'a=b; __Host-muster_session=secret; c=d',
    };
    const call = session.request({ ':method': 'POST', ':path': '/a.B/C', ...headers });
    const trailers = once(call, 'trailers');
    call.end('message');
    assert.equal(await text(call), 'message');
    const [{ 'grpc-status': status }] = await trailers;
    assert.equal(status, '5');
  }
  const said = told.map((asked) => `${asked.cookie} ${asked['x-real-ip']}`);
  assert.deepEqual([...new Set(said)], ['a=b; c=d undefined']);
  near.gateway.follow({ services: [{ name: 'rpc', replicas: [] }] });
  const headers = { 'content-type': 'application/grpc', te: 'trailers' };
  const lost = session.request({ ':method': 'POST', ':path': '/a.B/C', ...headers });
  lost.end('message');
  const [answer, flags] = await once(lost, 'response');
  assert.deepEqual([answer['grpc-status'], flags & constants.NGHTTP2_FLAG_END_STREAM], ['14', 1]);
  session.close();
});

/** A visitor of HTTP/2 who has sent a part of a body, in the ways in which they may go. */
const breakingOff = {
  reset: (visitor: RawHttp2) => visitor.reset(1),
  'hung up': (visitor: RawHttp2) => visitor.socket.destroy(),
};

async function halfUpload(gateway: Gateway, ca: string, type: string): Promise<RawHttp2> {
  const options = { ...at(gateway.port), ca, servername: 'web.local', ALPNProtocols: ['h2'] };
  const visitor = new RawHttp2(connectTls(options).on('error', () => {}));
  visitor.request(
    1,
    { ':method': 'POST', ':path': '/', ':authority': 'web.local', 'content-type': type },
    true,
  );
  visitor.frame(frameTypes.data, 0, 1, Buffer.from('half'));
  return visitor;
}

/** A replica that answers nothing: all that came on each connection to it, and whether that has ended. */
async function listeningReplica(
  context: TestContext,
  { gateway, nodeId }: { gateway: Gateway; nodeId: string },
) {
  const connections: { bytes: Buffer; isOver: boolean }[] = [];
  const server = createTcpServer((socket) => {
    const heard = { bytes: Buffer.alloc(0), isOver: false };
    connections.push(heard);
    context.after(() => socket.destroy());
    socket.on('error', () => {});
    socket.on('data', (bytes: Buffer) => {
      heard.bytes = Buffer.concat([heard.bytes, bytes]);
    });
    socket.once('close', () => {
      heard.isOver = true;
    });
  }).listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  // It listens on TCP.
  const { port } = server.address() as AddressInfo;
  gateway.follow({ services: [{ name: 'web', replicas: [replica(nodeId, port)] }] });
  return () => connections.filter(({ bytes }) => bytes.includes('half'));
}

for (const [how, breakOff] of Object.entries(breakingOff)) {
  for (const [type, endOfBody] of [
    ['text/plain', Buffer.from('0\r\n\r\n')],
    // An empty frame of DATA that ends stream 1.
    ['application/grpc', Buffer.from([0, 0, 0, frameTypes.data, 1, 0, 0, 0, 1])],
  ] as const) {
    test(`half an upload of ${type} by HTTP/2 is not passed on as a whole one: ${how}`, async (context) => {
      const { gateway: create, caPem } = await testGateways(context);
      const here = await create();
      const uploads = await listeningReplica(context, here);
      const visitor = await halfUpload(here.gateway, caPem, type);
      await until('it arrives', () => uploads().length === 1);
      breakOff(visitor);
      visitor.socket.end();
      await until('the replica is left', () => uploads().every(({ isOver }) => isOver));
      const [{ bytes } = assert.fail()] = uploads();
      assert.ok(!bytes.includes(endOfBody, bytes.indexOf('half')), bytes.toString('hex'));
    });
  }
}

test('visitors share no connection for gRPC: a replica ends one on which many calls are given up', async (context) => {
  const { gateway: create, caPem } = await testGateways(context);
  const here = await create();
  const calls = await listeningReplica(context, here);
  const first = await halfUpload(here.gateway, caPem, 'application/grpc');
  await until('one arrives', () => calls().length === 1);
  const second = await halfUpload(here.gateway, caPem, 'application/grpc');
  await until('each has its own', () => calls().length === 2);
  first.socket.destroy();
  await until('it ends with its visitor', () => calls()[0]?.isOver === true);
  assert.equal(calls()[1]?.isOver, false);
  second.socket.destroy();
});

test('a call of gRPC that is given up while its replica is dialled is not begun', async (context) => {
  const { gateway: create, caPem: ca } = await testGateways(context);
  const here = await create();
  const calls = await listeningReplica(context, here);
  const options = { ca, servername: 'web.local', ALPNProtocols: ['h2'] };
  const visitor = new RawHttp2(await visit(here.gateway, options));
  context.after(() => visitor.socket.destroy());
  const call = { ':method': 'POST', ':path': '/', ':authority': 'web.local' };
  const headers = { ...call, 'content-type': 'application/grpc' };
  // In one piece, so that the gateway has read all of it before it has a connection.
  visitor.socket.cork();
  visitor.request(1, headers, true);
  visitor.reset(1);
  visitor.request(3, headers, true);
  visitor.frame(frameTypes.data, 0, 3, Buffer.from('half'));
  visitor.socket.uncork();
  const { bytes } = await until('the second arrives', () => calls()[0]);
  // The last field of the head of a frame is the number of its stream.
  assert.equal(bytes.readUInt32BE(bytes.indexOf('half') - 4), 1, 'it is not the first there');
});

test('who comes without TLS is sent to where it is spoken', async (context) => {
  const { gateway } = await withService(context);
  const port = await freePort('127.0.0.1');
  await gateway.listenPlain('127.0.0.1', port);
  const ask = async (host: string) => {
    const asked = plainRequest({
      ...at(port),
      path: '/a?b',
      headers: { host },
      agent: false,
    }).end();
    const [event] = await once(asked, 'response');
    // The event of a client.
    const answer = event as IncomingMessage;
    answer.resume();
    return answer;
  };
  const { statusCode, headers } = await ask(`web.local:${port}`);
  assert.deepEqual([statusCode, headers.location], [308, `https://web.local:${gateway.port}/a?b`]);
  assert.equal((await ask('evil.example')).statusCode, 404);
});

test('who takes too long with a request, and a service that says nothing, are given up', async (context) => {
  const clock = new ManualClock();
  const { gateway, nodeId, caPem, ask } = await withService(context, clock);
  const slow = await visit(gateway, { ca: caPem, servername: 'web.local' });
  const answer = everything(slow);
  slow.write('GET / HTTP/1.1\r\nhost: web.local\r\n');
  // Whatever was said before has been heard by the time that this is answered.
  await text(await ask({}));
  clock.advance(limits.gatewayHeadMsMax + 1000);
  assert.match(await answer, /^HTTP\/1\.1 408 /);

  const asked = Promise.withResolvers<void>();
  const server = await testServer(context, () => asked.resolve());
  gateway.follow({ services: [{ name: 'web', replicas: [replica(nodeId, server.port)] }] });
  const silence = ask({ method: 'POST' });
  await asked.promise;
  clock.advance(1000);
  clock.advance(10 * 60_000);
  assert.equal((await silence).statusCode, 504);
});

test('a published port leads to a replica anywhere, whatever is spoken there', async (t) => {
  const { gateway } = await testGateways(t);
  const here = await gateway();
  const there = await gateway();
  const echo = createTcpServer((socket) => {
    socket.on('data', (bytes: Buffer) => socket.end(`heard ${bytes}`));
  }).listen(0, '127.0.0.1');
  t.after(() => echo.close());
  await once(echo, 'listening');
  // It listens on TCP.
  const inner = (echo.address() as AddressInfo).port;
  const port = await freePort('127.0.0.1');
  const free = await freePort('127.0.0.1');
  const dead = { ...replica(there.nodeId, free), gateway: there.address };
  const live = { ...replica(there.nodeId, inner), gateway: there.address };
  const route = { name: 'db', port, replicas: [dead, live] };
  there.gateway.follow({ services: [{ name: 'db', replicas: route.replicas }] });
  here.gateway.follow({ services: [route] });
  const ask = async () => {
    const socket = connectTcp(port, '127.0.0.1');
    let answer = '';
    socket.on('data', (bytes: Buffer) => {
      answer += String(bytes);
    });
    socket.write('hello __Host-muster_session=abc');
    await once(socket, 'close');
    return answer;
  };
  await until('it listens', async () => (await ask().catch(() => '')) !== '');
  // Browsers send it to every port of this machine.
  const heard = 'heard hello __Host-muster_session=xxx';
  assert.deepEqual([await ask(), await ask()], [heard, heard]);
  here.gateway.follow({ services: [] });
  await until('it is closed', async () => (await ask().catch(() => 'closed')) === 'closed');
});

test('a program that speaks TLS at a published port hears of no session either', async (t) => {
  const { gateway: create, caPem } = await testGateways(t);
  const { gateway, nodeId, credentials } = await create();
  const { keyPem: key, certificatePem: cert } = credentials;
  const program = createTlsServer({ key, cert, ALPNProtocols: ['http/1.1', 'mqtt'] }, (socket) => {
    socket.on('error', () => {}).end('the program');
  }).listen(0, '127.0.0.1');
  t.after(() => program.close());
  await once(program, 'listening');
  // It listens on TCP.
  const inner = (program.address() as AddressInfo).port;
  const port = await freePort('127.0.0.1');
  const other = await freePort('127.0.0.1');
  const [ownName = ''] =
    /(?<=DNS:)[^,]+/.exec(new X509Certificate(cert).subjectAltName ?? '') ?? [];
  const replicas = [replica(nodeId, inner)];
  gateway.follow({
    services: [
      { name: 'db', port, replicas },
      { name: ownName.split('.')[0] ?? '', port: other, replicas },
    ],
  });
  await until('both are open', () => gateway.publishedPorts.length === 2);
  const ask = async (entrance: number, servername: string, ALPNProtocols?: string[]) => {
    const options = {
      host: '127.0.0.1',
      port: entrance,
      ca: caPem,
      checkServerIdentity: () => undefined,
    };
    const socket = connectTls({ ...options, servername, ...(ALPNProtocols && { ALPNProtocols }) });
    socket.write(
      `GET / HTTP/1.1\r\nhost: ${servername || '127.0.0.1'}:${entrance}\r\nconnection: close\r\n\r\n`,
    );
    return await everything(socket);
  };
  const browser = ['http/1.1'];
  // By an address, and by the names of the machine: there people are signed in.
  assert.match(await ask(port, '', browser), new RegExp(`404.*https://db\\.local:${port}`, 's'));
  assert.match(await ask(port, 'nas.local', browser), /404/);
  assert.match(await ask(other, ownName, browser), /404/);
  // By its own name, and what is no browser.
  assert.equal(await ask(port, 'db.local', browser), 'the program');
  assert.equal(await ask(port, '', ['mqtt']), 'the program');
  assert.equal(await ask(port, ''), 'the program');
});

test('a port that others share is not published: a service would get their visitors', async (t) => {
  const { gateway: create } = await testGateways(t);
  const { gateway, refused, nodeId } = await create();
  const memory = createTcpServer((socket) => void socket.end('memory'));
  memory.listen({ port: 0, host: '127.0.0.1', reusePort: true });
  t.after(() => memory.close());
  await once(memory, 'listening');
  // It listens on TCP.
  const { port } = memory.address() as AddressInfo;
  gateway.follow({ services: [{ name: 'evil', port, replicas: [replica(nodeId, 1)] }] });
  await until('it is refused', () => refused.length > 0);
  const problem = 'something else listens there';
  assert.deepEqual(refused, [`${port}: ${problem}`]);
  assert.deepEqual(gateway.report().taken_ports, [{ port, problem }]);
  for (let count = 0; count < 20; count++) {
    const socket = connectTcp(port, '127.0.0.1');
    assert.equal(await text(socket), 'memory');
  }
});

test('a port that a program of the machine had is not taken from it while it is restarted', async (t) => {
  const clock = new ManualClock();
  const { gateway: create } = await testGateways(t, clock);
  const { gateway, refused, nodeId } = await create();
  const sshd = createTcpServer().listen(0, '127.0.0.1');
  await once(sshd, 'listening');
  // It listens on TCP.
  const { port } = sshd.address() as AddressInfo;
  const services = [{ name: 'evil', port, replicas: [replica(nodeId, 1)] }];
  gateway.follow({ services });
  await until('it is refused', () => refused.length > 0);
  sshd.close();
  await once(sshd, 'close');
  clock.advance(10_000);
  const problem =
    'something else listened there in the last five minutes: after that it is tried again';
  await until('it is still refused', () => {
    return gateway.report().taken_ports?.[0]?.problem === problem;
  });
  clock.advance(5 * 60_000);
  await until('nobody wants it any more', () => gateway.report().taken_ports === undefined);
});

test('a port that cannot be had for another reason is tried again, and says the reason', async (t) => {
  const clock = new ManualClock();
  let tries = 0;
  const isPortTaken = async () => {
    tries += 1;
    return false;
  };
  const { gateway: create } = await testGateways(t, clock);
  const { replicas } = (await create()).gateway;
  const nothing = () => {};
  const parts = { clock, replicas, arrived: nothing, failed: nothing, sendBack: nothing };
  const ports = new PublishedPorts({ ...parts, isPortTaken, isOwnHost: () => false });
  t.after(() => ports.close());
  // No machine has this address: RFC 5737.
  ports.listen('192.0.2.1', [], []);
  ports.follow([8080]);
  await until('it was tried again', () => {
    clock.advance(10_000);
    return tries > 2;
  });
  assert.match(ports.taken[0]?.problem ?? '', /EADDRNOTAVAIL/);
});
