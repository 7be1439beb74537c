/** Finds free TCP ports, and checks whether ports can be bound. */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import type { Protocol } from '../../domain/runtimes/network-mode.ts';
import { toMusterError } from '../../lib/errors.ts';
import { listenOn, socketAddressOf } from '../../lib/net/listen-address.ts';
import { socketsAt } from './listening-sockets.ts';

/**
 * Returns an unused TCP port on `host`, for protocols that must know their port before they bind.
 */
export async function freePort(host: string): Promise<number> {
  const server = createServer();
  listenOn(server, { host, port: 0 });
  await once(server, 'listening');
  const address = server.address();
  server.close();
  await once(server, 'close');
  return typeof address === 'object' && address !== null ? address.port : 0;
}

/** Checks that these ports can be bound. Rejects with UNAVAILABLE. */
export async function checkPorts(host: string, ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    const server = createServer();
    listenOn(server, { host, port });
    try {
      await once(server, 'listening');
    } catch (error) {
      throw toMusterError(error);
    }
    server.close();
    await once(server, 'close');
  }
}

/** Whether the port is already in use. */
export async function isPortTaken(
  host: string,
  port: number,
  protocol: Protocol = 'tcp',
): Promise<boolean> {
  if (protocol === 'udp') return await isUdpPortTaken(socketAddressOf(host), port);
  const server = createServer();
  try {
    listenOn(server, { host, port, exclusive: true });
    await once(server, 'listening');
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    // An unprivileged process cannot bind ports below 1024, whether or not they are in use.
    return code === 'EACCES' ? (await socketsAt([port])).length > 0 : code === 'EADDRINUSE';
  }
  server.close();
  await once(server, 'close');
  return false;
}

async function isUdpPortTaken(address: string, port: number): Promise<boolean> {
  const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4');
  const code = await once(socket.bind({ address, port, exclusive: true }), 'listening').then(
    () => undefined,
    (error: unknown) => (error instanceof Error && 'code' in error ? error.code : undefined),
  );
  await once(socket.close(), 'close');
  return code === 'EADDRINUSE';
}
