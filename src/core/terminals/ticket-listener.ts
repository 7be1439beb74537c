/** The TLS listener for one direct connection to a port of a task. */

import { createHash, randomBytes, timingSafeEqual, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { listenOn } from '../../lib/net/listen-address.ts';
import { ConnectionLimit, createTlsServer } from '../../lib/net/listeners.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { TicketListener } from './ports.ts';

const ticketMs = 10_000;
/** Limit on clients that have not sent the ticket. */
const connectionsMax = 16;

/** Listens on a free port of `host` until the ticket is used or expires. */
export async function listenForTicket(
  host: string,
  credentials: TlsCredentials,
  clock: Pick<Clock, 'now' | 'after'>,
): Promise<TicketListener> {
  const ticket = randomBytes(32).toString('hex');
  const { promise: accepted, resolve } = Promise.withResolvers<TLSSocket | null>();
  const waiting = new Set<TLSSocket>();
  const limit = new ConnectionLimit(connectionsMax);
  const accept = (socket: TLSSocket) => {
    if (!server.listening) return false;
    limit.add(socket);
    waiting.add(socket);
    socket.once('close', () => waiting.delete(socket));
    const check = () => {
      const sent: unknown = socket.read(ticket.length);
      if (!Buffer.isBuffer(sent)) return;
      socket.off('readable', check);
      if (sent.length !== ticket.length || !timingSafeEqual(sent, Buffer.from(ticket)))
        return void socket.destroy();
      waiting.delete(socket);
      resolve(socket);
      close();
    };
    socket.on('readable', check);
    return true;
  };
  const server = createTlsServer({
    clock,
    credentials,
    minVersion: 'TLSv1.3',
    requiresCertificate: false,
    accept,
  });
  await once(listenOn(server, { host, port: 0 }), 'listening');
  const close = () => {
    stopTimer();
    if (server.listening) server.close();
    for (const socket of waiting) socket.destroy();
    resolve(null);
  };
  const stopTimer = clock.after(ticketMs, close);
  server.on('error', close);
  // A TCP server's address is an AddressInfo.
  const { port } = server.address() as AddressInfo;
  const { raw } = new X509Certificate(credentials.certificatePem);
  const hash = createHash('sha256').update(raw).digest('hex');
  return { offer: { port, certificate_sha256: hash, ticket }, accepted, close };
}
