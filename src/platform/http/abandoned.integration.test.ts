/**
 * Tests of pipelined requests, requests whose client has disconnected, and the forwarder's limits.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { IncomingMessage, type ServerResponse } from 'node:http';
import { createServer } from 'node:https';
import { type AddressInfo, connect as connectPlain, Socket } from 'node:net';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { after, before, type TestContext, test } from 'node:test';
import { connect } from 'node:tls';
import type { FastifyReply } from 'fastify';
import { until } from '../../../tests/support/until.ts';
import { type TestCluster, testCluster } from '../../daemon/testing/cluster.ts';
import { toMusterError } from '../../lib/errors.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { platformLimits } from '../limits.ts';
import { Forwarder } from './forwarder.ts';
import { ApiServer } from './server.ts';
import { serverTiming } from './server-timing.ts';
import { clientClosedSignal } from './streams.ts';
import { openApp } from './testing/app.ts';
import { RawHttp2 } from './testing/http2.ts';

let cluster: TestCluster;
before(async () => {
  cluster = await testCluster();
});
after(() => cluster.stop());

/** Starts a server whose requests stay pending until the test responds to them. */
async function waitingServer(t: TestContext) {
  const pending: ServerResponse[] = [];
  const socketPath = join(cluster.home, 'waiting.sock');
  const apiServer = new ApiServer({
    makeApp: async () => ({ routing: (_, response) => void pending.push(response) }),
    isLazy: false,
    clock: createSystemClock(),
    host: '127.0.0.1',
    port: 0,
    socketPath,
    credentials: cluster.credentials,
    timing: { ...serverTiming, stopMs: 1 },
    stopping: new AbortController(),
    close: async () => {},
  });
  await apiServer.start();
  t.after(() => apiServer.stop());
  const transports = {
    TLS: () => connect({ port: apiServer.port, host: '127.0.0.1', rejectUnauthorized: false }),
    'the local socket': () => connectPlain(socketPath),
  };
  return { apiServer, pending, transports };
}

const get = (n: number) => `GET /${n} HTTP/1.1\r\nhost: x\r\n\r\n`;
const gets = (length: number) => Array.from({ length }, (_, n) => get(n)).join('');

for (const transport of ['TLS', 'the local socket'] as const) {
  test(`pipelined requests over ${transport} are handled one at a time`, async (t) => {
    const { pending, transports } = await waitingServer(t);
    const count = 1 + platformLimits.pipelinedRequestsMax;
    const socket = transports[transport]();
    let received = '';
    socket.on('data', (bytes) => (received += bytes));
    for (const round of [1, 2]) {
      socket.write(gets(count));
      for (let n = 0; n < count; n++) {
        await until(`request ${n} of round ${round}`, () => pending.length > 0);
        const started = pending.splice(0);
        assert.deepEqual(
          started.map(({ req }) => req.url),
          [`/${n}`],
        );
        started[0]?.end(`[${round}.${n}]`);
      }
      await until('the last response', () => received.endsWith(`[${round}.${count - 1}]`));
    }
    socket.destroy();
  });

  test(`exceeding the pipelining limit over ${transport} drops the connection and its queue`, async (t) => {
    const { pending, transports } = await waitingServer(t);
    const socket = transports[transport]()
      .on('error', () => {})
      .resume();
    socket.write(gets(2 + platformLimits.pipelinedRequestsMax));
    await until('the end of the connection', () => socket.closed);
    assert.ok(pending.length <= 1, `${pending.length} were started`);
  });
}

for (const version of ['1.1', '2']) {
  test(`work for an HTTP/${version} client that has already disconnected is aborted`, async (t) => {
    const { apiServer, pending, transports } = await waitingServer(t);
    const http2 = version === '2' ? await RawHttp2.open(apiServer) : null;
    const socket = http2?.socket ?? transports.TLS();
    if (http2) http2.request(1, { ':path': '/' });
    else socket.write(get(0));
    await until('the request', () => pending.length > 0);
    const [raw = assert.fail()] = pending;
    if (http2) http2.reset(1);
    else socket.destroy();
    await once(raw, 'close');
    const app = openApp();
    const routed = Promise.withResolvers<{ readonly reply: FastifyReply }>();
    app.get('/*', { config: { open: true } }, (_, reply) => routed.resolve({ reply }));
    await app.ready();
    app.routing(raw.req, raw);
    const { reply } = await routed.promise;
    assert.ok(clientClosedSignal(reply).aborted);
    const file = new PassThrough();
    reply.send(file);
    assert.ok(file.destroyed);
    socket.destroy();
  });
}

/**
 * Creates a forwarder and a fake controller whose requests stay pending until the test responds.
 */
async function forwarding(t: TestContext, id: string) {
  const { keyPem: key, certificatePem: cert } = cluster.credentials;
  const pending: ServerResponse[] = [];
  const server = createServer({ key, cert }, (_, response) => void pending.push(response));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  // A TCP server's address is an AddressInfo.
  const https = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const forwarder = new Forwarder({
    credentials: () => cluster.credentials,
    controllers: () => [{ id, https }],
    callsMax: 3,
  });
  t.after(() => {
    forwarder.stop();
    server.close().closeAllConnections();
  });
  const send = (source: string, lifetime = new AbortController()) => {
    const request = Object.assign(new IncomingMessage(new Socket()), {
      method: 'GET',
      url: '/',
      rawHeaders: ['host', 'x'],
    });
    return forwarder
      .send(request, source, [], lifetime.signal)
      .then(text, (error: unknown) => toMusterError(error).code);
  };
  return { pending, send };
}

test('the forwarder evicts the oldest unfinished request of the busiest client', async (t) => {
  const { pending, send } = await forwarding(t, cluster.controller.id);
  const finished = new AbortController();
  const calls = [send('10.0.1.1'), send('10.0.2.1'), send('10.0.2.1', finished)];
  await until('three calls', () => pending.length === 3);
  finished.abort();
  calls.push(send('10.0.2.1'));
  await until('a request that uses the freed slot', () => pending.length === 4);
  calls.push(send('10.0.2.1'));
  await until('one call too many', () => pending.length === 5);
  for (const response of pending) response.end('done');
  const [other, oldest, , ...newer] = await Promise.all(calls);
  assert.deepEqual([other, oldest, ...newer], ['done', 'RESOURCE_EXHAUSTED', 'done', 'done']);
});

test('another node cannot impersonate the controller, even with TLS verification disabled', async (t) => {
  process.env['NODE_TLS_REJECT_UNAUTHORIZED'] = '0';
  t.after(() => delete process.env['NODE_TLS_REJECT_UNAUTHORIZED']);
  const { pending, send } = await forwarding(t, 'f'.repeat(32));
  let errorCode = '';
  void send('local').then((code) => (errorCode = code));
  await until('an error or the forwarded request', () => errorCode !== '' || pending.length > 0);
  assert.equal(errorCode, 'UNAVAILABLE');
});
