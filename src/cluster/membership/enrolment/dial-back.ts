/**
 * The dial-back test, which finds out whether a joining machine accepts connections.
 *
 * The machine listens on its gossip port. The controller connects from its own gossip address and sends
 * nothing. The machine replies with a token from its join request and the address that it saw, so the test
 * also fails if NAT rewrites the controller's address.
 */

import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { toMusterError } from '../../../lib/errors.ts';
import { canonicalAddress } from '../../../lib/ip-address.ts';
import { listenOn } from '../../../lib/net/listen-address.ts';
import { ConnectionLimit } from '../../../lib/net/listeners.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { DialBackListener, Endpoint } from '../../../lib/ports/network.ts';

/** Allows for two retransmissions of the first packet, and for a busy machine. */
const timeoutMs = 5000;
const connectionsMax = 16;

/** Starts the joining machine's side. Port 0 selects a free port. */
export async function listenForDialBack(at: Endpoint, token: string): Promise<DialBackListener> {
  const open = new ConnectionLimit(connectionsMax);
  const server = createServer((socket) => {
    open.add(socket);
    socket.on('error', () => {});
    socket.end(`${token} ${canonicalAddress(socket.remoteAddress ?? '')}\n`, () =>
      socket.destroy(),
    );
  });
  listenOn(server, at);
  await once(server, 'listening').catch((error: unknown) => {
    throw toMusterError(error);
  });
  const address = server.address();
  return {
    port: typeof address === 'object' && address !== null ? address.port : at.port,
    close: () => new Promise((resolve) => void server.close(() => resolve())),
  };
}

/** Whether the listener with this token receives connections from the local address `from`. Never rejects. */
export async function dialBack(
  from: string,
  to: Endpoint,
  token: string,
  clock: Clock,
): Promise<boolean> {
  if (from.includes(':') !== to.host.includes(':')) return false;
  const expected = `${token} ${canonicalAddress(from)}\n`;
  const { promise, resolve } = Promise.withResolvers<void>();
  const cancel = clock.after(timeoutMs, resolve);
  const socket = connect({ ...to, localAddress: from });
  let received = '';
  socket.on('data', (bytes: Buffer) => {
    received += bytes.toString('latin1');
    if (received.length >= expected.length) resolve();
  });
  socket.on('error', () => {}).once('close', () => resolve());
  await promise;
  cancel();
  socket.destroy();
  return received === expected;
}
