import type { Socket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';
import { isSignedBy, pemsIn } from '../../cluster/identity/node/membership.ts';
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import { checkNodeIdentity, readPeerCertificate } from '../../cluster/pki/model/certificates.ts';
import { limits } from '../../lib/limits.ts';
import type { ServiceReplica } from '../model/routes.ts';
import { opened } from './connection-pool.ts';
import type { LoadBalancer } from './load-balancer.ts';
import { splice } from './splice.ts';

/**
 * What gateways speak with each other, agreed upon by ALPN on the port that visitors use. Who opens the
 * connection says the id of a replica in a line; the other end answers with a line once it is connected with
 * it, or hangs up. From then on the connection is one to the replica.
 */
export const tunnelProtocol = 'muster-tunnel/1';
const isOpen = '+\n';
/** A line longer than any id. */
const lineBytesMax = 80;

/** The tunnels of a gateway. Each ends when the node at its other end is no member any more. */
export class Tunnels {
  readonly #open = new Set<TLSSocket>();
  #credentials: TlsCredentials;

  constructor(credentials: TlsCredentials) {
    this.#credentials = credentials;
  }

  /** What this node shows, or whom it trusts, is different. */
  useCredentials(credentials: TlsCredentials): void {
    const isOtherCa = credentials.caPem !== this.#credentials.caPem;
    this.#credentials = credentials;
    const cas = pemsIn(credentials.caPem);
    for (const socket of this.#open) {
      const certificate = socket.getPeerX509Certificate();
      const isVoid = isOtherCa && certificate !== undefined && !isSignedBy(certificate, cas);
      if (isVoid || !this.#isMember(socket)) socket.destroy();
    }
  }

  /** Rejects when gateway or replica cannot be reached in time. */
  async open(replica: ServiceReplica, timeoutMs: number): Promise<Socket> {
    const socket = await openTunnel(replica, this.#credentials, timeoutMs);
    if (this.#keep(socket)) return socket;
    throw new Error('its node is no member any more');
  }

  /** The other end of one. */
  async serve(socket: TLSSocket, replicas: LoadBalancer): Promise<void> {
    if (this.#keep(socket)) await serveTunnel(socket, replicas);
  }

  /** False: it is closed, because nobody is there who may have it. */
  #keep(socket: TLSSocket): boolean {
    if (!socket.authorized || !this.#isMember(socket)) {
      socket.destroy();
      return false;
    }
    this.#open.add(socket);
    socket.once('close', () => this.#open.delete(socket));
    return true;
  }

  #isMember(socket: TLSSocket): boolean {
    const peer = readPeerCertificate(socket.getPeerCertificate());
    return peer.ok && this.#credentials.removedNodes?.includes(peer.value.nodeId) !== true;
  }
}

async function openTunnel(
  { id, node_id: nodeId, gateway = '' }: ServiceReplica,
  { keyPem, certificatePem, caPem }: TlsCredentials,
  timeoutMs: number,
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
    rejectUnauthorized: true,
    checkServerIdentity: checkNodeIdentity(nodeId),
  });
  socket.setNoDelay(true);
  await opened(socket, 'secureConnect', timeoutMs);
  socket.write(`${id}\n`);
  const answer = await firstLine(socket, timeoutMs);
  if (answer?.line !== isOpen) {
    socket.destroy();
    throw new Error('the other gateway does not reach it');
  }
  // Servers of HTTP/2 speak first.
  if (answer.rest.length > 0) socket.unshift(answer.rest);
  return socket;
}

async function serveTunnel(socket: TLSSocket, replicas: LoadBalancer): Promise<void> {
  const asked = await firstLine(socket, limits.gatewayHeadMsMax);
  const replica = asked === null ? undefined : replicas.here(asked.line.trimEnd());
  if (replica === undefined || asked === null) return void socket.destroy();
  try {
    const inner = await replicas.connections.openSocket(replica);
    if (socket.destroyed) return void inner.destroy();
    socket.write(isOpen);
    if (asked.rest.length > 0) inner.write(asked.rest);
    splice(socket, inner);
  } catch {
    socket.destroy();
  }
}

/** Null: none came. The socket is paused then, so that nothing is missed. */
async function firstLine(
  socket: Socket,
  timeoutMs: number,
): Promise<{ readonly line: string; readonly rest: Buffer } | null> {
  const { promise, resolve } = Promise.withResolvers<void>();
  let said = Buffer.alloc(0);
  const listen = (bytes: Buffer) => {
    said = Buffer.concat([said, bytes]);
    if (said.includes(10) || said.length > lineBytesMax) resolve();
  };
  socket.on('data', listen).once('close', resolve);
  socket.setTimeout(timeoutMs, resolve);
  await promise;
  socket.setTimeout(0);
  socket.pause();
  socket.off('data', listen).off('close', resolve).off('timeout', resolve);
  const end = said.indexOf(10) + 1;
  return end === 0 ? null : { line: said.toString('latin1', 0, end), rest: said.subarray(end) };
}
