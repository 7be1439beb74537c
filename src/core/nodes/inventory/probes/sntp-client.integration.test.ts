/** Tests the SNTP client against a local UDP server. */
import assert from 'node:assert/strict';
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { afterEach, beforeEach, test } from 'node:test';
import { createSystemClock } from '../../../../lib/system/clock.ts';
import { createSystemRandom } from '../../../../lib/system/random.ts';
import { queryTimeServer } from './sntp-client.ts';

const host = '127.0.3.7';
const tools = { clock: createSystemClock(), random: createSystemRandom() };
const aheadMs = 5000;
let server: Socket;
let port = 0;

beforeEach(async () => {
  server = createSocket('udp4');
  server.bind(0, host);
  await once(server, 'listening');
  ({ port } = server.address());
});
afterEach(() => {
  server.close();
});

function timestamp(ms: number): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeUInt32BE(Math.floor(ms / 1000) + 2_208_988_800, 0);
  bytes.writeUInt32BE(Math.floor((ms % 1000) * 4_294_967.296), 4);
  return bytes;
}

test('measures the offset of a server whose clock is ahead', async () => {
  server.once('message', (request, from) => {
    const time = timestamp(Date.now() + aheadMs);
    const header = Buffer.concat([Buffer.from([0x24, 2]), Buffer.alloc(22)]);
    const reply = Buffer.concat([header, request.subarray(40), time, time]);
    server.send(reply, from.port, from.address);
  });
  const { offsetMs, roundTripMs } = await queryTimeServer(
    { host, port },
    { ...tools, timeoutMs: 60_000 },
  );
  // The server may have read its clock at any moment of the round trip.
  assert.ok(Math.abs(offsetMs - aheadMs) <= roundTripMs / 2 + 1, `${offsetMs} ms`);
});

test('an invalid reply fails with UNAVAILABLE, and no reply with TIMEOUT', async () => {
  server.once('message', (_, from) => server.send('hello', from.port, from.address));
  await assert.rejects(queryTimeServer({ host, port }, { ...tools, timeoutMs: 60_000 }), {
    code: 'UNAVAILABLE',
  });
  await assert.rejects(queryTimeServer({ host, port }, { ...tools, timeoutMs: 50 }), {
    code: 'TIMEOUT',
  });
});

test('an aborted query rejects immediately', async () => {
  const stopping = new AbortController();
  // 192.0.2.0/24 is reserved for documentation, so no server responds.
  const query = queryTimeServer(
    { host: '192.0.2.1' },
    { ...tools, timeoutMs: 60_000, signal: stopping.signal },
  );
  stopping.abort();
  await assert.rejects(query, { code: 'UNAVAILABLE' });
});
