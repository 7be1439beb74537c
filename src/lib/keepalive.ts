/**
 * The settings with which the servers and the TypeScript client detect a silent peer. `README.md` lists
 * the connections. After the idle time of a socket, the runtime sends ten keepalive probes, one each second.
 */

/** How long a connection is idle before the first probe. */
export const keepaliveIdleMs = 30_000;

/** Options for a server's sockets, and for a plain connection. */
export const tcpOptions = {
  noDelay: true,
  keepAlive: true,
  keepAliveInitialDelay: keepaliveIdleMs,
} as const;

interface TcpSocket {
  setNoDelay(isOn: boolean): this;
  setKeepAlive(isOn: boolean, idleMs: number): this;
}

/** Applies `tcpOptions` to a socket that cannot be created with them. */
export function withKeepalive<Socket extends TcpSocket>(socket: Socket): Socket {
  return socket.setNoDelay(true).setKeepAlive(true, keepaliveIdleMs);
}

/** Options for a node's connections to a controller. They are probed early, to shorten a failover. */
export const controllerAgentOptions = { keepAlive: true, keepAliveMsecs: 1000 } as const;

/** Both ends of a WebSocket send pings at this interval. */
export const pingMs = 10_000;
/** A peer that has sent nothing during this many pings is disconnected. */
export const silentPingsMax = 3;
