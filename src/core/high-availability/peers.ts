/**
 * Connections between controllers. They use mutual TLS on the API port and are selected by ALPN, so
 * several controllers need no additional port and no second CA. The client and then the server send
 * an identity proof before anything else.
 */
import { once } from 'node:events';
import { connect, type TLSSocket } from 'node:tls';
import { checkNodeIdentity, readPeerCertificate } from '../../domain/cluster/certificates.ts';
import type { NodeIdentity, TlsCredentials } from '../../domain/cluster/credentials.ts';
import type { ControllerAddress } from '../../domain/cluster/join-messages.ts';
import { MusterError } from '../../lib/errors.ts';
import { splitHostPort } from '../../lib/ip-address.ts';
import { withKeepalive } from '../../lib/keepalive.ts';
import { RpcChannel } from '../../lib/rpc/channel.ts';
import { identityProof, receiveProof } from './identity-proof.ts';
import { type PeerProtocol, peerProtocols } from './model/peer-protocols.ts';
import type { PeerOperations } from './peer-operations.ts';

const connectTimeoutMs = 2000;
const proofTimeoutMs = 5000;
/** The limit on connections per peer. It is far above what etcd and one controller keep open. */
const socketsPerPeerMax = 128;

export interface PeersDeps {
  readonly identity: NodeIdentity;
  credentials(): TlsCredentials;
  /** The candidate addresses of all current controllers. */
  controllers(): readonly ControllerAddress[];
}

/** Opens and authorises the connections to other controllers. */
export class Peers {
  readonly #deps: PeersDeps;
  /** The open connections, with the node id of their peer. */
  readonly #sockets = new Map<TLSSocket, string>();
  #isClosed = false;

  constructor(deps: PeersDeps) {
    this.#deps = deps;
  }

  get #proof(): Buffer {
    return identityProof(this.#deps.identity, this.#deps.credentials().keyPem);
  }

  /** Tries all known addresses of the controller at once. Rejects with UNAVAILABLE. */
  async dial(nodeId: string, protocol: PeerProtocol): Promise<TLSSocket> {
    const addresses = this.#isClosed ? [] : this.#addressesOf(nodeId);
    const sockets = addresses.flatMap((address) => this.#connect(nodeId, address, protocol) ?? []);
    const handshakes = sockets.map(async (socket) => {
      await once(socket, 'secureConnect');
      if (socket.alpnProtocol !== protocol) throw new Error('the node rejected the protocol');
      socket.setTimeout(proofTimeoutMs).write(this.#proof);
      if (!(await receiveProof(socket, nodeId))) throw new Error('the identity proof failed');
      return socket.setTimeout(0);
    });
    const connected = await Promise.any(handshakes).catch(() => null);
    for (const socket of sockets) if (socket !== connected) socket.destroy();
    if (connected) return connected;
    throw new MusterError('UNAVAILABLE', 'the other controller is unreachable', {
      details: addresses.join(', '),
    });
  }

  /** Opens an RPC channel that closes after `idleMs` without traffic. Rejects with UNAVAILABLE. */
  async connect(nodeId: string, idleMs: number): Promise<RpcChannel<PeerOperations>> {
    const socket = (await this.dial(nodeId, peerProtocols.rpc)).setTimeout(idleMs);
    return new RpcChannel({ input: socket, output: socket, peer: 'the other controller' });
  }

  /**
   * Authorises an incoming connection, and returns false if it must be closed. Any member may read
   * the controller set. The other protocols are for controllers only.
   * @param serve Called with the peer's node id once the peer has proved it.
   */
  admit(socket: TLSSocket, serve: (nodeId: string) => void): boolean {
    const peer = readPeerCertificate(socket.getPeerCertificate());
    if (this.#isClosed || !socket.authorized || !peer.ok) return false;
    const { nodeId } = peer.value;
    if (this.#deps.credentials().removedNodes?.includes(nodeId)) return false;
    const isOpenToMembers = socket.alpnProtocol === peerProtocols.controllerSet;
    if (!isOpenToMembers && !this.#mayConnect(nodeId)) return false;
    const expire = () => socket.destroy();
    socket.setTimeout(proofTimeoutMs).once('timeout', expire);
    void receiveProof(socket, nodeId).then((isProved) => {
      // The set may have changed while the proof was in transit.
      if (!isProved || (!isOpenToMembers && !this.#mayConnect(nodeId)))
        return void socket.destroy();
      if (!isOpenToMembers) this.#track(socket.off('timeout', expire), nodeId);
      socket.write(this.#proof);
      return serve(nodeId);
    });
    return true;
  }

  #mayConnect(nodeId: string): boolean {
    const openCount = [...this.#sockets.values()].filter((id) => id === nodeId).length;
    return !this.#isClosed && this.#addressesOf(nodeId).length > 0 && openCount < socketsPerPeerMax;
  }

  /** Closes the connections of nodes that are no longer controllers. */
  closeFormerControllers(): void {
    for (const [socket, nodeId] of this.#sockets)
      if (this.#addressesOf(nodeId).length === 0) socket.destroy();
  }

  /** Closes the connections to a controller, which TCP's backoff would stall long after an outage. */
  disconnect(nodeId: string): void {
    for (const [socket, id] of this.#sockets)
      if (id === nodeId) socket.destroy(new Error('the other controller is unreachable'));
  }

  close(): void {
    this.#isClosed = true;
    for (const socket of this.#sockets.keys()) socket.destroy(new Error('this node is stopping'));
  }

  #addressesOf(nodeId: string): readonly string[] {
    const candidates = this.#deps.controllers().filter(({ node_id: id }) => id === nodeId);
    return [...new Set(candidates.map(({ https }) => https))];
  }

  #connect(nodeId: string, address: string, protocol: PeerProtocol): TLSSocket | undefined {
    const endpoint = splitHostPort(address);
    if (!endpoint) return undefined;
    const { keyPem: key, certificatePem: cert, caPem: ca } = this.#deps.credentials();
    const socket = connect({
      ...endpoint,
      key,
      cert,
      ca,
      minVersion: 'TLSv1.3',
      ALPNProtocols: [protocol],
      rejectUnauthorized: true,
      checkServerIdentity: checkNodeIdentity(nodeId),
    });
    withKeepalive(socket).setTimeout(connectTimeoutMs);
    this.#track(socket, nodeId);
    return socket;
  }

  #track(socket: TLSSocket, nodeId: string): void {
    this.#sockets.set(socket, nodeId);
    socket.on('error', () => {});
    socket.on('timeout', () => socket.destroy(new Error('the connection timed out')));
    socket.once('close', () => this.#sockets.delete(socket));
  }
}
