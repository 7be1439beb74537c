/** Tests the limits of HTTP requests against a server that misbehaves. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { type HttpRequest, sendRequest } from './http-request.ts';

async function send(t: TestContext, respond: RequestListener, changes: Partial<HttpRequest> = {}) {
  const server = createServer(respond).listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  // The server listens on TCP.
  const { port } = server.address() as AddressInfo;
  const limits = { timeoutMs: 60_000, responseBytesMax: 1024 };
  return await sendRequest({
    protocol: 'http:',
    host: '127.0.0.1',
    port,
    agent: false,
    ...limits,
    ...changes,
  });
}

test('the status and body of any response are returned', async (t) => {
  const echo: RequestListener = (request, response) => request.pipe(response.writeHead(404));
  const { status, body } = await send(t, echo, { method: 'POST', body: 'hello' });
  assert.deepEqual([status, String(body)], [404, 'hello']);
});

test('the time limit covers the head and the body', async (t) => {
  await assert.rejects(
    send(t, () => {}, { timeoutMs: 50 }),
    { code: 'TIMEOUT' },
  );
  await assert.rejects(
    send(t, (_, response) => response.write('a'), { timeoutMs: 50 }),
    { code: 'TIMEOUT' },
  );
});

test('a response that is too large or is cut short is an error', async (t) => {
  await assert.rejects(
    send(t, (_, response) => response.write('a'.repeat(1025))),
    { code: 'PAYLOAD_TOO_LARGE' },
  );
  const truncate: RequestListener = (_, response) =>
    response.writeHead(200, { 'content-length': 10 }).write('a', () => response.destroy());
  await assert.rejects(send(t, truncate), { code: 'ECONNRESET' });
});
