import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import type { TlsCredentials } from '../../../cluster/identity/ports.ts';
import { type PeerIdentity, readPeerCertificate } from '../../../cluster/pki/model/certificates.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { addressGroup, FairShare } from '../../../lib/fair-share.ts';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LineConnection, LineHandlers, LineListener } from '../../../lib/ports/network.ts';
import { SourceRates } from '../../../lib/rate-limit.ts';
import { plainAddress, TlsConnection } from './connection.ts';

/** A handshake must be done by then, unless the options say otherwise. */
const timeoutMs = 10_000;

export interface TlsListenerOptions {
  readonly host: string;
  readonly port: number;
  readonly handshakeMs?: number;
  readonly clock: Clock;
  credentials(): TlsCredentials;
  /** Is it a member? Asked for every peer, after its chain was verified. */
  isAllowed(peer: PeerIdentity): boolean;
  /** A peer was refused: counted and logged by the caller. The address is null when the peer has gone. */
  refused(address: string | null, reason: string): void;
}

/** Accepts links by mutual TLS 1.3. */
export class TlsListener implements LineListener {
  readonly #options: TlsListenerOptions;
  /** Every connection, whatever has become of its handshake. */
  readonly #sockets = new Set<TLSSocket>();
  /** Of those that have not shown who they are, by address. */
  readonly #strangers = new FairShare<TLSSocket>(limits.linkHandshakesMax);
  /** Of members, by node. */
  readonly #members = new FairShare<TLSSocket>(limits.linksMax, limits.linksPerNodeMax);
  /** How long what members say has kept this process busy, by node. */
  readonly #reading = new SourceRates(
    limits.linkReadingMsPerSecond,
    limits.linkReadingBurstMs,
    limits.linksMax,
  );
  #server: Server | null = null;
  #port = 0;

  constructor(options: TlsListenerOptions) {
    this.#options = options;
  }

  get port(): number {
    return this.#port;
  }

  async start(accept: (connection: LineConnection) => LineHandlers): Promise<void> {
    const { host, port, refused, handshakeMs = timeoutMs } = this.#options;
    const server = createServer({
      ...contextOf(this.#options.credentials()),
      requestCert: true,
      rejectUnauthorized: true,
      minVersion: 'TLSv1.3',
      handshakeTimeout: handshakeMs,
    });
    // The type of the event says Socket: on a server for TLS they are of TLS from the start.
    server.on('connection', (socket) => this.#arrived(socket as TLSSocket));
    server.on('secureConnection', (socket) => this.#secured(socket, accept));
    server.on('tlsClientError', (error, socket) => {
      const isGone = 'code' in error && error.code === 'ECONNRESET';
      if (isGone) refused(null, 'it hung up during the handshake');
      else refused(plainAddress(socket), reasonOf(error));
      // Nobody else would: also not when its time is over.
      socket.destroy();
    });
    server.listen(port, host);
    try {
      await once(server, 'listening');
    } catch (error) {
      throw toMusterError(error);
    }
    this.#server = server;
    const address = server.address();
    this.#port = typeof address === 'object' && address !== null ? address.port : port;
  }

  /**
   * The credentials are others now: handshakes use them, and links are cut that were opened with a
   * certificate that counts no more.
   */
  credentialsChanged(isTrusted: (certificate: X509Certificate) => boolean): void {
    this.#server?.setSecureContext(contextOf(this.#options.credentials()));
    for (const socket of this.#sockets) {
      const certificate = socket.getPeerX509Certificate();
      if (certificate && !isTrusted(certificate)) socket.destroy();
    }
  }

  async stop(): Promise<void> {
    const server = this.#server;
    if (!server) return;
    this.#server = null;
    const closed = once(server, 'close');
    server.close();
    for (const socket of this.#sockets) socket.destroy();
    await closed;
  }

  #arrived(socket: TLSSocket): void {
    this.#sockets.add(socket);
    // Told by tlsClientError, or by the connection that it becomes.
    socket.on('error', () => {});
    socket.on('close', () => {
      this.#sockets.delete(socket);
      this.#strangers.giveBack(socket);
      this.#members.giveBack(socket);
    });
    const excess = this.#strangers.take(addressGroup(plainAddress(socket)), socket);
    for (const stranger of excess) stranger.destroy();
  }

  /** Lets a member who keeps this process busy wait, by not reading: what it says is late, not lost. */
  #inTurn(nodeId: string, socket: TLSSocket, read: () => void): void {
    const { clock } = this.#options;
    const startMs = clock.now();
    read();
    const nowMs = clock.now();
    const restMs = this.#reading.of(nowMs, nodeId).spend(nowMs, nowMs - startMs);
    if (restMs === 0) return;
    socket.pause();
    clock.after(restMs, () => socket.resume());
  }

  #secured(socket: TLSSocket, accept: (connection: LineConnection) => LineHandlers): void {
    this.#strangers.giveBack(socket);
    const peer = readPeerCertificate(socket.getPeerCertificate());
    const isAllowed = peer.ok && this.#options.isAllowed(peer.value);
    if (!isAllowed) {
      const reason = peer.ok ? `node ${peer.value.nodeId} is not a member` : peer.problem;
      this.#options.refused(plainAddress(socket), reason);
      socket.destroy();
      return;
    }
    const { nodeId } = peer.value;
    for (const excess of this.#members.take(nodeId, socket)) excess.destroy();
    if (socket.destroyed) return;
    const connection = new TlsConnection(socket, nodeId);
    connection.listen(accept(connection), (read) => this.#inTurn(nodeId, socket, read));
  }
}

/** OpenSSL's own words, without the line of its source that said them. */
function reasonOf(error: Error): string {
  const { reason } = error as { reason?: unknown }; // What TLS itself calls it: HTTP_REQUEST.
  return typeof reason === 'string' ? reason.replaceAll('_', ' ').toLowerCase() : error.message;
}

function contextOf({ keyPem, certificatePem, caPem }: TlsCredentials) {
  return { key: keyPem, cert: certificatePem, ca: caPem };
}
