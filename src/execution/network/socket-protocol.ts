/**
 * The protocol with which the daemon and the gateway obtain sockets in attempts' network namespaces.
 *
 * The client sends one line per request: `connect PORT [udp] [CLIENT]`, `listen NETWORK SERVICE`,
 * `project KIND ID`, `relays` or `export ID NODE`. The daemon may send only `connect PORT`. The server
 * replies in order, with a status byte and, on success, the socket's descriptor.
 *
 * The runtime discards descriptors when it reads from a socket, and cannot wait for a socket without
 * reading. The server's first message therefore carries a second socket, the notification socket, to which
 * it writes a byte after replying. The client's event loop waits on that socket only.
 */
import { join } from 'node:path';

export type SocketClientRole = 'daemon' | 'gateway';

export const replyStatus = {
  ok: 0,
  /** The port belongs to the host network. */
  notMapped: 1,
  /** Nothing listens on the port, or the listening socket for a linked service cannot be opened. */
  failed: 2,
  /** The node has no such export, and never will again. */
  revoked: 3,
} as const;

/**
 * Maximum number of unanswered requests per connection. Their replies fit in the default send
 * buffer of a Unix socket.
 */
export const requestsInFlightMax = 64;

/**
 * Returns the path of the server's socket for a role. The path is no longer than that of
 * `muster.sock`, which has been checked against the length limit for Unix socket paths.
 */
export function networkSocketPath(home: string, role: SocketClientRole): string {
  return join(home, 'run', role === 'daemon' ? 'net-d' : 'net-gw');
}
