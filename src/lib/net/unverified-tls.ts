/** TLS to a workload that serves HTTPS with its own certificate. */
import type { Socket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';

/**
 * Starts TLS on a connection to a workload. The certificate is not verified: it is usually self-signed,
 * and the connection already leads into the workload's own network, directly or through mutual TLS.
 */
export function startUnverifiedTls(socket: Socket, servername: string): TLSSocket {
  const secured = connect({
    socket,
    servername,
    rejectUnauthorized: false,
    ALPNProtocols: ['http/1.1'],
  });
  socket.on('error', (error) => secured.destroy(error));
  return secured.once('close', () => socket.destroy());
}
