/** Mutual TLS tunnels between gateways, through which a gateway reaches replicas on other nodes. */

import type { Socket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';
import {
  isClientOnly,
  isSignedBy,
  pemsIn,
  validityOf,
} from '../../cluster/identity/node/membership.ts';
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import {
  checkNodeIdentity,
  isValidAt,
  readPeerCertificate,
} from '../../cluster/pki/model/certificates.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { gatewayLimits } from '../limits.ts';
import type { ServiceReplica } from '../model/routes.ts';
import { opened } from './connection-pool.ts';
import type { LoadBalancer } from './load-balancer.ts';
import { splice } from './splice.ts';

/**
 * ALPN name of the tunnel protocol, which shares the HTTPS port. The initiator sends a replica id
 * on one line. The peer replies with `+\n` once it has connected to that replica, or closes the
 * connection. From then on the tunnel carries raw bytes to and from the replica. If the line
 * is `KIND TARGET`, the tunnel carries datagrams instead; see `datagram-tunnel.ts`.
 */
export const tunnelProtocol = 'muster-tunnel/1';
const connectedLine = '+\n';
/** Size limit for the first line of a tunnel. It is longer than any replica id or project name. */
const lineBytesMax = 300;

/** The node to connect to, and the tunnel's first line in `id`. */
export type TunnelTarget = Pick<ServiceReplica, 'id' | 'node_id' | 'gateway'>;

/** Returns a function that takes over a datagram tunnel, or undefined if the target is unknown. */
export type DatagramTargets = (
  kind: string,
  target: string,
) => ((socket: Socket) => void) | undefined;

/**
 * The tunnels of one gateway. A tunnel may lead to any member, but only a trusted node may open one.
 * A tunnel is closed as soon as its peer no longer qualifies.
 */
export class Tunnels {
  readonly #open = new Set<TLSSocket>();
  readonly #incoming = new WeakSet<TLSSocket>();
  readonly #clock: Clock;
  #credentials: TlsCredentials;

  constructor(credentials: TlsCredentials, clock: Clock) {
    this.#clock = clock;
    this.#credentials = credentials;
  }

  /** Updates this node's credentials, and closes tunnels to peers that are no longer trusted. */
  useCredentials(credentials: TlsCredentials): void {
    const isOtherCa = credentials.caPem !== this.#credentials.caPem;
    this.#credentials = credentials;
    const cas = pemsIn(credentials.caPem);
    for (const socket of this.#open) {
      const certificate = socket.getPeerX509Certificate();
      const isOfOldCa = isOtherCa && certificate !== undefined && !isSignedBy(certificate, cas);
      if (isOfOldCa || !this.#isAllowed(socket)) socket.destroy();
    }
  }

  /**
   * Opens a tunnel to a replica. Rejects if its gateway or the replica cannot be reached in time.
   */
  async open(replica: TunnelTarget, timeoutMs: number): Promise<Socket> {
    const socket = await openTunnel(replica, this.#credentials, timeoutMs, this.#clock);
    if (this.#admit(socket)) return socket;
    throw new Error("the replica's node is no longer a cluster member");
  }

  /** Serves an incoming tunnel. Returns false if the peer may not open one. */
  serve(socket: TLSSocket, replicas: LoadBalancer, datagrams: DatagramTargets): boolean {
    this.#incoming.add(socket);
    if (!socket.authorized || !this.#admit(socket)) return false;
    void serveTunnel(socket, replicas, datagrams);
    return true;
  }

  /** Tracks the tunnel if its verified peer is allowed. Otherwise closes it and returns false. */
  #admit(socket: TLSSocket): boolean {
    if (!this.#isAllowed(socket)) {
      socket.destroy();
      return false;
    }
    this.#open.add(socket);
    socket.once('close', () => this.#open.delete(socket));
    return true;
  }

  #isAllowed(socket: TLSSocket): boolean {
    const peer = readPeerCertificate(socket.getPeerCertificate());
    const { removedNodes = [], untrustedNodes = [] } = this.#credentials;
    if (!peer.ok || removedNodes.includes(peer.value.nodeId)) return false;
    if (!this.#incoming.has(socket)) return true;
    // The certificate covers a node that joined while this node was disconnected from the controller.
    const certificate = socket.getPeerX509Certificate();
    return (
      certificate !== undefined &&
      !isClientOnly(certificate) &&
      !untrustedNodes.includes(peer.value.nodeId)
    );
  }
}

/**
 * Whether the server is the given node. TLS rejects the client-only certificate of an untrusted node,
 * so the issuer and validity of such a certificate are verified here.
 */
function isNode(socket: TLSSocket, nodeId: string, caPem: string, wallMs: number): boolean {
  if (checkNodeIdentity(nodeId)('', socket.getPeerCertificate()) !== undefined) return false;
  if (socket.authorized) return true;
  const certificate = socket.getPeerX509Certificate();
  if (certificate === undefined || !isSignedBy(certificate, pemsIn(caPem))) return false;
  return isValidAt(validityOf(certificate.toString()), wallMs);
}

async function openTunnel(
  { id, node_id: nodeId, gateway = '' }: TunnelTarget,
  { keyPem, certificatePem, caPem }: TlsCredentials,
  timeoutMs: number,
  clock: Clock,
): Promise<TLSSocket> {
  const [, host = '', port] = /^\[?(.+?)\]?:(\d+)$/.exec(gateway) ?? [];
  const socket = connect({
    host,
    port: Number(port),
    key: keyPem,
    cert: certificatePem,
    ca: caPem,
    minVersion: 'TLSv1.3',
    ALPNProtocols: [tunnelProtocol],
    // `isNode` verifies the server before any data is sent.
    rejectUnauthorized: false,
    checkServerIdentity: checkNodeIdentity(nodeId),
  });
  socket.setNoDelay(true);
  await opened(socket, 'secureConnect', timeoutMs);
  if (!isNode(socket, nodeId, caPem, clock.wallNow())) {
    socket.destroy();
    throw new Error(`the gateway at ${gateway} has no valid certificate for node ${nodeId}`);
  }
  socket.write(`${id}\n`);
  const reply = await firstLine(socket, timeoutMs);
  if (reply?.line !== connectedLine) {
    socket.destroy();
    throw new Error('the remote gateway cannot reach the replica');
  }
  // Put back any bytes after the confirmation line. An HTTP/2 server sends data first, so some may
  // already have arrived.
  if (reply.rest.length > 0) socket.unshift(reply.rest);
  return socket;
}

/** Connects an admitted tunnel to the replica that it names. Never rejects. */
async function serveTunnel(
  socket: TLSSocket,
  replicas: LoadBalancer,
  datagrams: DatagramTargets,
): Promise<void> {
  const greeting = await firstLine(socket, gatewayLimits.gatewayHeadMsMax);
  const [kind = '', target] = greeting?.line.trimEnd().split(' ') ?? [];
  const takeOver = target === undefined || socket.destroyed ? undefined : datagrams(kind, target);
  if (takeOver !== undefined) {
    socket.write(connectedLine);
    return takeOver(socket);
  }
  const replica = greeting === null ? undefined : replicas.localReplica(greeting.line.trimEnd());
  if (replica === undefined || greeting === null) return void socket.destroy();
  try {
    const upstream = await replicas.connections.openSocket(replica);
    if (socket.destroyed) return void upstream.destroy();
    socket.write(connectedLine);
    if (greeting.rest.length > 0) upstream.write(greeting.rest);
    splice(socket, upstream);
  } catch {
    socket.destroy();
  }
}

/**
 * Reads one line, or returns null if none arrives. Leaves the socket paused, so that no data is
 * lost.
 */
async function firstLine(
  socket: Socket,
  timeoutMs: number,
): Promise<{ readonly line: string; readonly rest: Buffer } | null> {
  const { promise, resolve } = Promise.withResolvers<void>();
  let received = Buffer.alloc(0);
  const onData = (bytes: Buffer) => {
    received = Buffer.concat([received, bytes]);
    if (received.includes(10) || received.length > lineBytesMax) resolve();
  };
  socket.on('data', onData).once('close', resolve);
  socket.setTimeout(timeoutMs, resolve);
  await promise;
  socket.setTimeout(0);
  socket.pause();
  socket.off('data', onData).off('close', resolve).off('timeout', resolve);
  const end = received.indexOf(10) + 1;
  return end === 0
    ? null
    : { line: received.toString('latin1', 0, end), rest: received.subarray(end) };
}
