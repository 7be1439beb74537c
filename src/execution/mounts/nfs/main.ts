/** Entry point of the share helper, which client.sh and flusher.sh run without privileges. */
import { once } from 'node:events';
import { existsSync, readFileSync, writeSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { createSystemClock, pause } from '../../../lib/system/clock.ts';
import { openCLibrary } from '../../../lib/system/libc.ts';
import { nfsLeaseMs, relaySocketName, writeErrorStatus } from '../model.ts';
import { createRefuser } from './refusals.ts';
import { Relay } from './relay.ts';

const address = { host: '127.0.0.1', port: 2049 };
/** The node's `run` directory for a relay, and the mount for a flush. */
const directoryFd = 3;
/** A writer stops before the server can give its locks to another node. A reader waits through a reboot. */
const silenceMsMax = { writer: nfsLeaseMs - 20_000, reader: 600_000 };
/** A shorter outage is the restart of a gateway, for which a killed attempt can wait. */
const outageMsMin = 5000;
/** A server can hang behind a working tunnel. One that works replies to client.sh every 20 seconds. */
const hangMsMin = 45_000;
/** How long the kernel may take to reconnect in order to end its session. */
const reconnectMsMax = 15_000;
const releasePollMs = 500;

/** @param args `relay ro|rw TARGET`, `refuse` or `flush`. */
export async function main(args: readonly string[]): Promise<number> {
  const [action, mode, target = ''] = args;
  if (action === 'flush') return flush();
  await (action === 'relay' ? runRelay(mode === 'rw', target) : refuseUntilReleased());
  return 0;
}

function flush(): number {
  const { syncfs } = openCLibrary({ syncfs: { args: ['int'], returns: 'int' } });
  // The second call waits for the COMMIT of the writes that the first one sent.
  const results = [syncfs(directoryFd), syncfs(directoryFd)];
  return results.every((it) => it === 0) ? 0 : writeErrorStatus;
}

async function listen(listener: Server): Promise<void> {
  // Only the kernel can connect in this namespace, and it uses one connection at a time.
  listener.maxConnections = 16;
  await once(listener.listen(address), 'listening');
}

async function runRelay(isWritable: boolean, target: string): Promise<void> {
  const listener = createServer({ pauseOnConnect: true });
  await listen(listener);
  const relay = new Relay({
    clock: createSystemClock(),
    listener,
    target,
    gatewayPath: `/proc/self/fd/${directoryFd}/${relaySocketName}`,
    silenceMsMax: isWritable ? silenceMsMax.writer : silenceMsMax.reader,
  });
  process.on('SIGHUP', () => {
    if (relay.outageMs >= outageMsMin || relay.silenceMs >= hangMsMin) relay.end();
  });
  writeSync(1, `${process.pid}\n`);
  await relay.run();
}

async function refuseUntilReleased(): Promise<void> {
  // A shutdown needs the refusals.
  process.on('SIGTERM', () => {});
  const clock = createSystemClock();
  const kernel = { connections: 0, expectedUntilMs: clock.now() + reconnectMsMax };
  const listener = createServer((socket) => {
    const refuse = createRefuser();
    kernel.connections += 1;
    kernel.expectedUntilMs = 0;
    socket
      .on('data', (bytes: Buffer) => socket.write(refuse(bytes)))
      .on('error', () => {})
      .once('close', () => (kernel.connections -= 1));
  });
  await listen(listener);
  const hasClient = () =>
    existsSync('/proc/net/nfsfs/servers') &&
    /^v4/m.test(readFileSync('/proc/net/nfsfs/servers', 'latin1'));
  // The kernel removes a client from that list before it sends the last calls.
  while (hasClient() || kernel.connections > 0 || clock.now() < kernel.expectedUntilMs)
    await pause(clock, releasePollMs);
}
