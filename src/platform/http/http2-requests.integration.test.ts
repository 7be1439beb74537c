/** Tests of the limits on HTTP/2 requests and buffered bodies. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, constants, createServer, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import test from 'node:test';
import { until } from '../../../tests/support/until.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { platformLimits } from '../limits.ts';
import { Http2Requests, streamWindowBytes } from './http2-requests.ts';

test('unread bodies are bounded by resetting streams of the largest client', async (context) => {
  const requests = new Http2Requests(createSystemClock());
  const server = createServer({ settings: { initialWindowSize: streamWindowBytes } });
  const closedByPath = new Map<string, boolean>();
  server.on('session', (session) => {
    requests.watch(session, '10.0.0.1');
    session.on('error', () => {});
  });
  server.on('stream', (stream, { ':path': path = '' }) => {
    closedByPath.set(path, false);
    stream.on('error', () => {}).once('close', () => closedByPath.set(path, true));
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const perConnection = 15;
  const count = Math.ceil(
    platformLimits.http2BodyBytesPerAddressMax / (perConnection * streamWindowBytes),
  );
  const connections = Array.from({ length: count + 1 }, () => connect(`http://127.0.0.1:${port}`));
  context.after(() => {
    for (const session of connections) session.destroy();
    server.close();
  });
  for (const [at, session] of connections.entries()) {
    session.on('error', () => {});
    for (let number = 0; number < perConnection; number++) {
      const upload = session.request({ ':method': 'POST', ':path': `/${at}/${number}` });
      upload.on('error', () => {}).write(Buffer.alloc(streamWindowBytes));
    }
  }
  await until('a stream is reset', () => [...closedByPath.values()].includes(true));
  const left = [...closedByPath.values()].filter((isClosed) => !isClosed).length;
  assert.ok(left > closedByPath.size / 2, `${left} of ${closedByPath.size} are left`);
});

test('at the request limit, the oldest stream of the busiest client is reset', async (context) => {
  const requests = new Http2Requests(createSystemClock());
  const server = createServer();
  let sessionCount = 0;
  server.on('session', (session) => {
    requests.watch(session, sessionCount++ === 0 ? '10.0.0.1' : '10.0.1.1');
    session.on('error', () => {});
  });
  server.on('stream', (stream: ServerHttp2Stream) => stream.on('error', () => {}).respond());
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  context.after(() => server.close());
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const open = async (count: number) => {
    const session = connect(`http://127.0.0.1:${port}`).on('error', () => {});
    context.after(() => session.destroy());
    const streams = Array.from({ length: count }, () => session.request().on('error', () => {}));
    await Promise.all(streams.map((stream) => once(stream.resume(), 'response')));
    return streams;
  };
  const all = await open(1);
  while (all.length < platformLimits.http2RequestsMax) {
    all.push(
      ...(await open(
        Math.min(platformLimits.http2StreamsMax, platformLimits.http2RequestsMax - all.length),
      )),
    );
  }
  const ended = () => all.flatMap(({ closed, rstCode }, at) => (closed ? [[at, rstCode]] : []));
  assert.deepEqual(ended(), []);
  await open(1);
  await until('a stream is reset', () => ended().length > 0);
  assert.deepEqual(ended(), [[1, constants.NGHTTP2_INTERNAL_ERROR]]);
});
