/**
 * The TLS listener for control links, with limits on handshakes, connections and processing time
 * per node.
 */

import type { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import type { Server, TLSSocket } from 'node:tls';
import { type PeerIdentity, readPeerCertificate } from '../../../domain/cluster/certificates.ts';
import type { TlsCredentials } from '../../../domain/cluster/credentials.ts';
import { toMusterError } from '../../../lib/errors.ts';
import { FairShare } from '../../../lib/fair-share.ts';
import { listenOn } from '../../../lib/net/listen-address.ts';
import { createTlsServer, tlsServerOptions } from '../../../lib/net/listeners.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { LineConnection, LineHandlers, LineListener } from '../../../lib/ports/network.ts';
import { SourceRates } from '../../../lib/rate-limit.ts';
import { platformLimits } from '../../limits.ts';
import { plainAddress, TlsConnection } from './connection.ts';

/** Only Muster connects to this port, so it does not need TLS 1.2. */
const minVersion = 'TLSv1.3';

export interface TlsListenerOptions {
  readonly host: string;
  readonly port: number;
  readonly handshakeMs?: number;
  readonly clock: Clock;
  credentials(): TlsCredentials;
  /**
   * Whether the peer is a member. Called for every peer after its certificate chain has been
   * verified.
   */
  isAllowed(peer: PeerIdentity): boolean;
  /** Called when a peer is rejected. The address is null if the peer has already disconnected. */
  refused(address: string | null, reason: string): void;
}

/** Accepts control links over mutual TLS 1.3. */
export class TlsListener implements LineListener {
  readonly #options: TlsListenerOptions;
  /** All connections, whatever the state of their handshake. */
  readonly #sockets = new Set<TLSSocket>();
  /** Authenticated connections, by node. */
  readonly #nodeSockets = new FairShare<TLSSocket>(
    platformLimits.linksMax,
    platformLimits.linksPerNodeMax,
  );
  /** Rate-limits the time spent on processing each node's messages. */
  readonly #readTime = new SourceRates(
    platformLimits.linkProcessingMsPerSecond,
    platformLimits.linkProcessingBurstMs,
    platformLimits.linksMax,
  );
  #server: Server | null = null;
  #port = 0;
  #accept: ((connection: LineConnection) => LineHandlers) | null = null;

  constructor(options: TlsListenerOptions) {
    this.#options = options;
  }

  get port(): number {
    return this.#port;
  }

  async start(accept: (connection: LineConnection) => LineHandlers): Promise<void> {
    const { host, port, clock, refused, handshakeMs } = this.#options;
    const server = createTlsServer({
      clock,
      credentials: this.#options.credentials(),
      requiresCertificate: true,
      minVersion,
      handshakeMs,
      accept: (socket) => this.#onSecureConnection(socket, accept),
      failed(error, socket) {
        const isDisconnected = 'code' in error && error.code === 'ECONNRESET';
        if (isDisconnected) refused(null, 'the peer disconnected during the handshake');
        else refused(plainAddress(socket), reasonOf(error));
      },
    });
    // The event is typed as Socket, but a TLS server's sockets are TLSSockets from the start.
    server.on('connection', (socket) => this.#onConnection(socket as TLSSocket));
    listenOn(server, { host, port });
    try {
      await once(server, 'listening');
    } catch (error) {
      throw toMusterError(error);
    }
    this.#server = server;
    this.#accept = accept;
    const address = server.address();
    this.#port = typeof address === 'object' && address !== null ? address.port : port;
  }

  /** Takes over a connection to the HTTPS port. Returns false if the caller must close it. */
  adopt(socket: TLSSocket): boolean {
    if (!this.#server || !this.#accept) return false;
    if (!socket.authorized || socket.getProtocol() !== minVersion) {
      this.#options.refused(plainAddress(socket), 'no valid node certificate over TLS 1.3');
      return false;
    }
    this.#onConnection(socket);
    if (!this.#onSecureConnection(socket, this.#accept)) return false;
    socket.write('\n');
    return true;
  }

  /**
   * Uses the current credentials for new handshakes, and closes links whose peer certificate is no
   * longer trusted.
   */
  credentialsChanged(isTrusted: (certificate: X509Certificate) => boolean): void {
    this.#server?.setSecureContext(tlsServerOptions(this.#options.credentials(), minVersion));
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

  #onConnection(socket: TLSSocket): void {
    this.#sockets.add(socket);
    socket.on('close', () => {
      this.#sockets.delete(socket);
      this.#nodeSockets.release(socket);
    });
  }

  /**
   * Runs `read`, then pauses the socket if the node's messages have used too much processing time.
   * The messages are delayed, not lost.
   */
  #readThrottled(nodeId: string, socket: TLSSocket, read: () => void): void {
    const { clock } = this.#options;
    const startMs = clock.now();
    read();
    const nowMs = clock.now();
    const pauseMs = this.#readTime.of(nowMs, nodeId).spend(nowMs, nowMs - startMs);
    if (pauseMs === 0) return;
    socket.pause();
    clock.after(pauseMs, () => socket.resume());
  }

  #onSecureConnection(
    socket: TLSSocket,
    accept: (connection: LineConnection) => LineHandlers,
  ): boolean {
    const peer = readPeerCertificate(socket.getPeerCertificate());
    const isAllowed = peer.ok && this.#options.isAllowed(peer.value);
    if (!isAllowed) {
      const reason = peer.ok ? `node ${peer.value.nodeId} is not a member` : peer.problem;
      this.#options.refused(plainAddress(socket), reason);
      return false;
    }
    const { nodeId } = peer.value;
    for (const excess of this.#nodeSockets.take(nodeId, socket)) excess.destroy();
    if (socket.destroyed) return false;
    const connection = new TlsConnection(socket, nodeId);
    connection.listen(accept(connection), (read) => this.#readThrottled(nodeId, socket, read));
    return true;
  }
}

/** Returns OpenSSL's reason without the source location that its error message includes. */
function reasonOf(error: Error): string {
  const { reason } = error as { reason?: unknown }; // For example, HTTP_REQUEST.
  return typeof reason === 'string' ? reason.replaceAll('_', ' ').toLowerCase() : error.message;
}
