/** Tests that a client which sends requests and never reads cannot make the gateway buffer without bound. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { until } from '../../../../tests/support/until.ts';
import { freePort } from '../../../execution/network/free-port.ts';
import { RawHttp2 } from '../../../platform/http/testing/http2.ts';
import { gatewayLimits } from '../limits.ts';
import { connectToGateway, replica, testGateways, testServer } from '../testing/gateways.ts';

const host = '127.0.0.1';
const responseBytes = 8000;
/** The responses add up to 48 MB, several times the size of the kernel's socket buffers. */
const requestCount = 6000;

/** Starts a gateway whose redirects and proxied responses both have at least `responseBytes`. */
async function startGateway(context: TestContext) {
  const { gateway: create, caPem: ca } = await testGateways(context);
  const { gateway, nodeId } = await create();
  const server = await testServer(context, (_request, response) => {
    response.setHeader('x-padding', '~'.repeat(responseBytes)).end();
  });
  gateway.setRoutes({ services: [{ name: 'web', replicas: [replica(nodeId, server.port)] }] });
  const plainPort = await freePort(host);
  await gateway.listenPlain(host, plainPort);
  const handled = () => gateway.accessLog.counts['web']?.answers.reduce((a, b) => a + b) ?? 0;
  const own = <Kind extends Socket>(socket: Kind) => {
    context.after(() => socket.destroy());
    return socket.on('error', () => {});
  };
  return {
    handled,
    async plain() {
      const socket = own(connect(plainPort, host));
      await once(socket, 'connect');
      return socket;
    },
    secure: async (protocol = 'http/1.1') =>
      own(
        await connectToGateway(gateway, { ca, servername: 'web.local', ALPNProtocols: [protocol] }),
      ),
    /** Resolves with the number of handled requests once that number has stopped growing. */
    async settled() {
      const history: number[] = [];
      return await until('the gateway stops handling requests', () => {
        history.push(handled());
        return handled() > 0 && history.at(-6) === handled() && handled();
      });
    },
  };
}

function request(path: string): string {
  return `GET ${path} HTTP/1.1\r\nhost: web.local\r\n\r\n`;
}

for (const [kind, transport, path] of [
  ['redirects', 'plain', `/${'x'.repeat(responseBytes)}`],
  ['proxied responses', 'secure', '/'],
] as const) {
  test(`pipelined requests wait while the client does not read ${kind}`, async (context) => {
    const running = await startGateway(context);
    const socket = await running[transport]();
    socket.pause().write(request(path).repeat(requestCount));
    const count = await running.settled();
    assert.ok(count < requestCount / 2, `${count} responses were sent or buffered`);
    socket.resume();
    await until('every request is handled', () => running.handled() === requestCount);
  });
}

test('the gateway yields to the event loop between pipelined requests', async (context) => {
  const { plain, handled } = await startGateway(context);
  (await plain()).resume().write(request('/').repeat(500));
  let mostPerTurn = 0;
  for (let before = 0; before < 500; before = handled()) {
    await nextTurn();
    mostPerTurn = Math.max(mostPerTurn, handled() - before);
  }
  assert.ok(mostPerTurn < 10, `${mostPerTurn} requests were handled in one turn`);
});

test('an HTTP/2 client that does not read stops receiving responses', async (context) => {
  const { secure, settled } = await startGateway(context);
  const client = new RawHttp2(await secure('h2'));
  client.socket.pause();
  // These responses have no body, so HTTP/2 flow control does not apply to them.
  let sent = 0;
  do {
    assert.ok(sent < requestCount / 2, `${sent} responses were sent or buffered`);
    for (const end = sent + 100; sent < end; sent++) {
      client.request(2 * sent + 1, { ':path': '/', ':authority': 'web.local' });
    }
  } while ((await settled()) === sent);
});

test('requests that wait for a sleeping service are evicted before they exhaust the memory', async (context) => {
  const { gateway: create, caPem: ca } = await testGateways(context);
  const { gateway } = await create();
  const idle = [{ name: 'web', timeout_ms: 60_000 }];
  gateway.setRoutes({ services: [{ name: 'web', replicas: [] }], idle });
  const heldMax = gatewayLimits.gatewayRequestBytesMax / (256 << 10);
  const perSession = 64;
  let closedCount = 0;
  for (let sent = 0; sent <= heldMax; sent += perSession) {
    const session = connectHttp2(`https://${host}:${gateway.port}`, {
      ca,
      servername: 'web.local',
    });
    context.after(() => session.destroy());
    for (let count = 0; count < perSession; count++) {
      const stream = session.request({ ':method': 'POST', ':authority': 'web.local' });
      stream.on('error', () => {}).once('close', () => (closedCount += 1));
    }
  }
  await until('the excess is aborted', () => closedCount === perSession);
});
