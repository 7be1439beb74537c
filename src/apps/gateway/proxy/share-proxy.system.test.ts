/** Tests the path from a mount's relay through the gateway, with an echo server in place of nfsd. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect, createServer, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { localNode } from '../../../execution/mounts/model.ts';
import { Relay } from '../../../execution/mounts/nfs/relay.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { createSocketPair, listenUnixSocket } from '../../../lib/system/descriptor-passing.ts';
import { ShareProxy } from './share-proxy.ts';

const skip = process.platform !== 'linux';

function connectToEcho(): number {
  const [near, far] = createSocketPair() ?? assert.fail('no sockets');
  const server = new Socket({ fd: far, readable: true, writable: true }).on('error', () => {});
  server.pipe(server);
  return near;
}

async function startRelay(t: TestContext, silenceMsMax: number) {
  const directory = await mkdtemp(join(tmpdir(), 'muster-share-'));
  const gatewayPath = join(directory, 'gateway');
  const relayPath = join(directory, 'relay');
  const clock = createSystemClock();
  const state = { isRevoked: false };
  const proxy = new ShareProxy({
    clock,
    tunnels: { open: () => assert.fail('a local export needs no tunnel') },
    sockets: {
      listenForRelays: async () => listenUnixSocket(gatewayPath) ?? assert.fail('no listener'),
      connectToExport: async () => (state.isRevoked ? 'revoked' : connectToEcho()),
    },
    trackConnection() {},
  });
  const listener = createServer({ pauseOnConnect: true });
  await once(listener.listen(relayPath), 'listening');
  const target = `${'0'.repeat(32)} ${localNode} ${localNode}`;
  const relay = new Relay({ clock, listener, gatewayPath, target, silenceMsMax });
  t.after(async () => {
    relay.end();
    proxy.close();
    listener.close();
    await rm(directory, { recursive: true });
  });
  return { proxy, state, relayPath, ended: relay.run() };
}

test('a relay waits for its gateway, and reconnects until its export is revoked', {
  skip,
}, async (t) => {
  const { proxy, state, relayPath, ended } = await startRelay(t, Number.POSITIVE_INFINITY);
  for (const call of ['first', 'second']) {
    const kernel = connect(relayPath);
    kernel.write(call);
    if (call === 'first') await proxy.listen();
    assert.equal(String(await once(kernel, 'data')), call);
    state.isRevoked = call === 'second';
    proxy.keepExports([]);
    await once(kernel.resume(), 'close');
  }
  await ended;
});

test('a relay ends when its server stays silent', { skip }, async (t) => {
  const { relayPath, ended } = await startRelay(t, 1);
  await Promise.all([ended, once(connect(relayPath).resume(), 'close')]);
});
