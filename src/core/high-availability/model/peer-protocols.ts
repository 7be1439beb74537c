/** The ALPN names of the protocols that controllers use among themselves, on the API port. */

export const peerProtocols = {
  /** The RPC operations in `../peer-operations.ts`. */
  rpc: 'muster-controller/1',
  /** etcd's peer traffic, relayed unchanged. */
  etcd: 'muster-etcd/1',
  /** The server sends its controller set as JSON (`ProvedSet`) and closes the connection. */
  controllerSet: 'muster-controller-set/1',
} as const;

export type PeerProtocol = (typeof peerProtocols)[keyof typeof peerProtocols];
