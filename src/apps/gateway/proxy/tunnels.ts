/** Mutual TLS tunnels between gateways, through which a gateway reaches replicas on other nodes. */

import type { Socket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';
import {
  isClientOnly,
  isSignedBy,
  pemsIn,
  validityOf,
} from '../../../cluster/membership/identity/node/membership.ts';
import {
  checkNodeIdentity,
  isValidAt,
  readPeerCertificate,
} from '../../../domain/cluster/certificates.ts';
import type { TlsCredentials } from '../../../domain/cluster/credentials.ts';
import { withKeepalive } from '../../../lib/keepalive.ts';
import { readHead } from '../../../lib/net/read-head.ts';
import { splice } from '../../../lib/net/splice.ts';
import { Notifier } from '../../../lib/notifier.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { gatewayLimits } from '../limits.ts';
import { relayedGateway, relayTimeoutMs } from '../model/relay.ts';
import type { ServiceReplica, ServiceRoutes } from '../model/routes.ts';
import { mayReach } from '../model/tunnel-access.ts';
import type { RelayRoute } from '../ports.ts';
import { dialRelay } from '../relay-client.ts';
import { opened } from './connection-pool.ts';
import { type LoadBalancer, ReplicaRefused, routeWaitMs } from './load-balancer.ts';

/**
 * ALPN name of the tunnel protocol, which shares the HTTPS port. The initiator sends a replica id
 * on one line. The peer replies with `+\n` once it has connected to that replica, or closes the
 * connection. From then on the tunnel carries raw bytes to and from the replica. If the line
 * is `KIND TARGET`, the tunnel carries datagrams instead; see `datagram-tunnel.ts`.
 */
export const tunnelProtocol = 'muster-tunnel/1';
/** The `KIND` of a tunnel that carries NFS. Its target is an export; see `share-proxy.ts`. */
export const shareTunnelKind = 'share';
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

/** Takes over the tunnel of a node to an export. Never rejects. */
type ServeShare = (id: string, nodeId: string) => Promise<void>;

/**
 * The tunnels of one gateway. A tunnel may lead to any member, but only a trusted node may open one,
 * and only to the targets that `mayReach` allows. A tunnel is closed as soon as its peer no longer qualifies.
 */
export class Tunnels {
  readonly #open = new Set<TLSSocket>();
  readonly #incoming = new WeakSet<TLSSocket>();
  /** The initiator and target of each incoming tunnel that is established. */
  readonly #targets = new WeakMap<TLSSocket, readonly [peerId: string, target: string]>();
  readonly #routesChanged = new Notifier();
  #routes: ServiceRoutes = { services: [] };
  readonly #clock: Clock;
  readonly #relay: (() => RelayRoute | undefined) | undefined;
  #credentials: TlsCredentials;

  constructor(credentials: TlsCredentials, clock: Clock, relay?: () => RelayRoute | undefined) {
    this.#relay = relay;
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

  /** Closes the tunnels that the table forbids. A replica that has left the table may finish its requests. */
  setRoutes(routes: ServiceRoutes): void {
    this.#routes = routes;
    this.#routesChanged.notify();
    for (const socket of this.#open) {
      const tunnel = this.#targets.get(socket);
      if (tunnel && mayReach(routes, ...tunnel) === false) socket.destroy();
    }
  }

  /**
   * Opens a tunnel to a replica. Rejects if its gateway or the replica cannot be reached in time.
   */
  async open(replica: TunnelTarget, timeoutMs: number): Promise<Socket> {
    const relayed = await this.#dialRelay(replica);
    const stepMs = relayed ? relayTimeoutMs : timeoutMs;
    const opening = openTunnel(replica, this.#credentials, stepMs, this.#clock, relayed);
    const socket = await opening.catch((error: unknown) => {
      relayed?.destroy();
      throw error;
    });
    if (relayed) socket.once('close', () => relayed.destroy());
    if (this.#admit(socket)) return socket;
    throw new Error("the replica's node is no longer a cluster member");
  }

  /** Connects to the other gateway through the leader if either node is outbound-only. */
  async #dialRelay({ node_id: nodeId, gateway }: TunnelTarget): Promise<Socket | undefined> {
    const relay = this.#relay?.();
    if (gateway !== relayedGateway && !relay?.isOutbound) return undefined;
    if (relay === undefined) throw new Error('this node is not connected to a controller');
    return await dialRelay(relay.leader, this.#credentials, `to ${nodeId}`);
  }

  /** Serves an incoming tunnel. Returns false if the peer may not open one. */
  serve(
    socket: TLSSocket,
    replicas: LoadBalancer,
    datagrams: DatagramTargets,
    serveShare: ServeShare,
  ): boolean {
    this.#incoming.add(socket);
    if (!socket.authorized || !this.#admit(socket)) return false;
    void serveTunnel(socket, replicas, datagrams, serveShare, (target) =>
      this.#authorise(socket, target),
    );
    return true;
  }

  /** Waits briefly for permission, because a workload can start before the table with its link arrives. */
  async #authorise(socket: TLSSocket, target: string): Promise<boolean> {
    const peer = readPeerCertificate(socket.getPeerCertificate(), ['gateway']);
    if (!peer.ok) return false;
    const tunnel = [peer.value.nodeId, target] as const;
    const isAllowed = () => mayReach(this.#routes, ...tunnel) === true;
    if (!isAllowed()) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancelTimer = this.#clock.after(routeWaitMs, resolve);
      const unsubscribe = this.#routesChanged.subscribe(() => {
        if (isAllowed()) resolve();
      });
      await promise;
      cancelTimer();
      unsubscribe();
    }
    this.#targets.set(socket, tunnel);
    return isAllowed() && !socket.destroyed;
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
    const peer = readPeerCertificate(socket.getPeerCertificate(), ['gateway']);
    const { removedNodes = [], untrustedNodes = [] } = this.#credentials;
    if (!peer.ok || removedNodes.includes(peer.value.nodeId)) return false;
    if (!this.#incoming.has(socket)) return true;
    // Check the certificate as well as the list of untrusted nodes. The list lacks any node that joined
    // while this node was disconnected from the controller.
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
  if (checkNodeIdentity(nodeId, 'gateway')('', socket.getPeerCertificate()) !== undefined)
    return false;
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
  relayed: Socket | undefined,
): Promise<TLSSocket> {
  const [, host = '', port] = /^\[?(.+?)\]?:(\d+)$/.exec(gateway) ?? [];
  const socket = connect({
    ...(relayed ? { socket: relayed } : { host, port: Number(port) }),
    key: keyPem,
    cert: certificatePem,
    ca: caPem,
    minVersion: 'TLSv1.3',
    ALPNProtocols: [tunnelProtocol],
    // `isNode` verifies the server before any data is sent.
    rejectUnauthorized: false,
    checkServerIdentity: checkNodeIdentity(nodeId, 'gateway'),
  });
  withKeepalive(socket);
  await opened(socket, 'secureConnect', timeoutMs);
  if (!isNode(socket, nodeId, caPem, clock.wallNow())) {
    socket.destroy();
    throw new Error(`the gateway at ${gateway} has no valid certificate for node ${nodeId}`);
  }
  socket.write(`${id}\n`);
  const reply = await readHead(socket, '\n', lineBytesMax, timeoutMs);
  if (reply?.text !== connectedLine) {
    socket.destroy();
    throw new ReplicaRefused('the remote gateway cannot reach the replica');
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
  serveShare: ServeShare,
  authorise: (target: string) => Promise<boolean>,
): Promise<void> {
  const greeting = await readHead(socket, '\n', lineBytesMax, gatewayLimits.gatewayHeadMsMax);
  const [kind = '', target] = greeting?.text.trimEnd().split(' ') ?? [];
  if (kind === shareTunnelKind && target !== undefined && !socket.destroyed) {
    const peer = readPeerCertificate(socket.getPeerCertificate(), ['gateway']);
    if (!peer.ok) return void socket.destroy();
    socket.write(connectedLine);
    return await serveShare(target, peer.value.nodeId);
  }
  const takeOver = target === undefined || socket.destroyed ? undefined : datagrams(kind, target);
  if (target !== undefined && takeOver !== undefined && (await authorise(target))) {
    socket.write(connectedLine);
    return takeOver(socket);
  }
  if (greeting === null || target !== undefined) return void socket.destroy();
  const replica = await replicas.awaitLocalReplica(greeting.text.trimEnd());
  if (replica === undefined || !(await authorise(replica.id))) return void socket.destroy();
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
