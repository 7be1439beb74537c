/** Tests the timeouts of bulk transfers to a controller. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { PassThrough, Readable } from 'node:stream';
import { test } from 'node:test';
import { createThrowawayAuthority } from '../../../tests/support/throwaway-authority.ts';
import { createSystemClock } from '../../lib/system/clock.ts';
import { FileBlobs } from '../../tasks/files/blob-store.ts';
import { HttpsControllerFiles } from './controller-client.ts';

test('requests time out when the controller accepts the connection and then stalls', async (t) => {
  const { credentials } = await (await createThrowawayAuthority()).certify('worker');
  const open = new Set<Socket>();
  const frozen = createServer((socket) => open.add(socket)).listen(0, '127.0.0.1');
  t.after(() => {
    for (const socket of open) socket.destroy();
    frozen.close();
  });
  await once(frozen, 'listening');
  // The address of a listening TCP server is an AddressInfo.
  const { port } = frozen.address() as AddressInfo;
  const clock = createSystemClock();
  const files = new HttpsControllerFiles({
    clock,
    credentials: () => credentials,
    target: () => ({ nodeId: 'controller', host: '127.0.0.1', port }),
    cache: new FileBlobs('/nowhere', clock),
    responseTimeoutMs: 50,
  });
  t.after(() => files.stop());
  const timedOut = { code: 'TIMEOUT' };
  await assert.rejects(files.openStdin('task', 1), timedOut);
  await assert.rejects(files.sendOutput('stream', Readable.from(['output']), 0), timedOut);
  await assert.rejects(files.sendOutput('stream', new PassThrough(), 0), timedOut);
});
