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
import { limits } from '../../lib/limits.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { Forwarder } from './forwarder.ts';
import { ApiServer, serverTiming } from './server.ts';
import { clientLife } from './streams.ts';
import { openApp } from './testing/app.ts';
import { RawHttp2 } from './testing/http2.ts';

let cluster: TestCluster;
before(async () => {
  cluster = await testCluster();
});
after(() => cluster.stop());

/** A door whose requests wait until the test answers them. */
async function waitingServer(t: TestContext) {
  const asked: ServerResponse[] = [];
  const socketPath = join(cluster.home, 'waiting.sock');
  const door = new ApiServer({
    makeApp: async () => ({ routing: (_, response) => void asked.push(response) }),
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
  await door.start();
  t.after(() => door.stop());
  const ways = {
    TLS: () => connect({ port: door.port, host: '127.0.0.1', rejectUnauthorized: false }),
    'the local socket': () => connectPlain(socketPath),
  };
  return { door, asked, ways };
}

const get = (n: number) => `GET /${n} HTTP/1.1\r\nhost: x\r\n\r\n`;
const gets = (length: number) => Array.from({ length }, (_, n) => get(n)).join('');

for (const way of ['TLS', 'the local socket'] as const) {
  test(`requests that come in one piece by ${way} are begun one after the other`, async (t) => {
    const { asked, ways } = await waitingServer(t);
    const count = 1 + limits.pipelinedRequestsMax;
    const socket = ways[way]();
    let heard = '';
    socket.on('data', (bytes) => (heard += bytes));
    for (const round of [1, 2]) {
      socket.write(gets(count));
      for (let n = 0; n < count; n++) {
        await until(`request ${n} of round ${round}`, () => asked.length > 0);
        const begun = asked.splice(0);
        assert.deepEqual(
          begun.map(({ req }) => req.url),
          [`/${n}`],
        );
        begun[0]?.end(`[${round}.${n}]`);
      }
      await until('the last answer', () => heard.endsWith(`[${round}.${count - 1}]`));
    }
    socket.destroy();
  });

  test(`one more than may wait ends the connection by ${way}, and none of them is begun`, async (t) => {
    const { asked, ways } = await waitingServer(t);
    const socket = ways[way]()
      .on('error', () => {})
      .resume();
    socket.write(gets(2 + limits.pipelinedRequestsMax));
    await until('the end of the connection', () => socket.closed);
    assert.ok(asked.length <= 1, `${asked.length} were begun`);
  });
}

for (const version of ['1.1', '2']) {
  test(`what is begun for a client of HTTP/${version} that has gone meanwhile is ended`, async (t) => {
    const { door, asked, ways } = await waitingServer(t);
    const http2 = version === '2' ? await RawHttp2.open(door) : null;
    const socket = http2?.socket ?? ways.TLS();
    if (http2) http2.request(1, { ':path': '/' });
    else socket.write(get(0));
    await until('the request', () => asked.length > 0);
    const [raw = assert.fail()] = asked;
    if (http2) http2.reset(1);
    else socket.destroy();
    await once(raw, 'close');
    const app = openApp();
    const routed = Promise.withResolvers<{ readonly reply: FastifyReply }>();
    app.get('/*', { config: { open: true } }, (_, reply) => routed.resolve({ reply }));
    await app.ready();
    app.routing(raw.req, raw);
    const { reply } = await routed.promise;
    assert.ok(clientLife(reply).aborted);
    const file = new PassThrough();
    reply.send(file);
    assert.ok(file.destroyed);
    socket.destroy();
  });
}

/** A forwarder, before a server with the certificate of the controller that answers when the test does. */
async function forwarding(t: TestContext, id: string) {
  const { keyPem: key, certificatePem: cert } = cluster.credentials;
  const asked: ServerResponse[] = [];
  const server = createServer({ key, cert }, (_, response) => void asked.push(response));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  // It listens on a port.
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
  const send = (source: string, life = new AbortController()) => {
    const request = Object.assign(new IncomingMessage(new Socket()), {
      method: 'GET',
      url: '/',
      rawHeaders: ['host', 'x'],
    });
    return forwarder
      .send(request, source, [], life.signal)
      .then(text, (error: unknown) => toMusterError(error).code);
  };
  return { asked, send };
}

test('who has a node pass on most calls loses the oldest, and calls that are over count no more', async (t) => {
  const { asked, send } = await forwarding(t, cluster.controller.id);
  const over = new AbortController();
  const calls = [send('10.0.1.1'), send('10.0.2.1'), send('10.0.2.1', over)];
  await until('three calls', () => asked.length === 3);
  over.abort();
  calls.push(send('10.0.2.1'));
  await until('a call in the place of the one that is over', () => asked.length === 4);
  calls.push(send('10.0.2.1'));
  await until('one call too many', () => asked.length === 5);
  for (const response of asked) response.end('done');
  const [other, oldest, , ...newer] = await Promise.all(calls);
  assert.deepEqual([other, oldest, ...newer], ['done', 'RESOURCE_EXHAUSTED', 'done', 'done']);
});

test('another node cannot answer as the controller, whatever the environment says', async (t) => {
  process.env['NODE_TLS_REJECT_UNAUTHORIZED'] = '0';
  t.after(() => delete process.env['NODE_TLS_REJECT_UNAUTHORIZED']);
  const { asked, send } = await forwarding(t, 'f'.repeat(32));
  let said = '';
  void send('local').then((code) => (said = code));
  await until('a refusal, or the call', () => said !== '' || asked.length > 0);
  assert.equal(said, 'UNAVAILABLE');
});
