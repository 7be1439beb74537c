/** Line-based connections over mutual TLS, and the dialler that opens them. */

import { once } from 'node:events';
import { type ConnectionOptions, connect, type TLSSocket } from 'node:tls';
import { checkNodeIdentity, readPeerCertificate } from '../../../domain/cluster/certificates.ts';
import type { TlsCredentials } from '../../../domain/cluster/credentials.ts';
import { MusterError, reworded, toMusterError } from '../../../lib/errors.ts';
import { addressText } from '../../../lib/ip-address.ts';
import { withKeepalive } from '../../../lib/keepalive.ts';
import { dialTls } from '../../../lib/net/dial-tls.ts';
import { readHead } from '../../../lib/net/read-head.ts';
import type {
  DialLine,
  Endpoint,
  HttpsTarget,
  LineConnection,
  LineHandlers,
} from '../../../lib/ports/network.ts';
import { errorsOf, raceStaggered } from '../../../lib/race.ts';
import { createSystemClock } from '../../../lib/system/clock.ts';
import { tlsError } from '../../../lib/tls-errors.ts';
import { LineSplitter } from '../model/line-codec.ts';

/** Links carry heartbeats, so a peer that is idle for this long is considered dead. */
const idleTimeoutMs = 120_000;

/**
 * Buffered output is flushed at this length. Much larger writes are slower, because each one
 * allocates memory from the kernel.
 */
const flushLength = 65_536;

/** Returns the peer's address, converting an IPv4-mapped IPv6 address to plain IPv4. */
export function plainAddress(socket: TLSSocket): string {
  return (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
}

/** Sends and receives lines over a TLS socket. The caller must have verified the peer. */
export class TlsConnection implements LineConnection {
  readonly peerNodeId: string;
  readonly address: string;
  readonly via: HttpsTarget | undefined;
  readonly #socket: TLSSocket;
  readonly #splitter = new LineSplitter();
  #pending = '';
  #problem: MusterError | null = null;
  #isClosing = false;

  constructor(socket: TLSSocket, peerNodeId: string, via?: HttpsTarget) {
    this.via = via;
    this.#socket = socket;
    this.peerNodeId = peerNodeId;
    this.address = plainAddress(socket);
    withKeepalive(socket);
  }

  /**
   * Starts reading. Must be called in the same tick as the constructor, or data may be missed.
   * @param wrapRead Wraps the processing of each chunk, and must call `read` synchronously.
   */
  listen(handlers: LineHandlers, wrapRead = (read: () => void) => read()): void {
    const socket = this.#socket;
    socket.on('data', (chunk: Buffer) => wrapRead(() => this.#read(chunk, handlers)));
    socket.setTimeout(idleTimeoutMs, () => {
      this.#problem = new MusterError('TIMEOUT', 'the control link timed out', {
        details: `no data received for ${idleTimeoutMs / 1000} s`,
      });
      socket.destroy();
    });
    socket.on('error', (error) => {
      this.#problem = tlsError(error) ?? toMusterError(error);
    });
    socket.on('end', () => socket.end());
    socket.on('close', () => handlers.closed(this.#problem));
  }

  #read(chunk: Buffer, handlers: LineHandlers): void {
    if (this.#isClosing) return;
    const lines = this.#splitter.push(chunk);
    if (lines === null) {
      this.#socket.removeAllListeners('data');
      handlers.overflow();
    } else if (lines.length > 0) handlers.lines(lines);
  }

  get backlogBytes(): number {
    return this.#socket.writableLength + this.#pending.length;
  }

  write(line: string): void {
    if (this.#pending === '') setImmediate(() => this.#flush());
    this.#pending += line;
    if (this.#pending.length >= flushLength) this.#flush();
  }

  close(): void {
    if (this.#isClosing) return;
    this.#flush();
    this.#isClosing = true;
    this.#socket.end();
    // Destroy the socket if the peer does not close its side.
    this.#socket.setTimeout(1000, () => this.#socket.destroy());
  }

  #flush(): void {
    if (this.#pending === '' || this.#socket.destroyed || this.#socket.writableEnded) return;
    const text = this.#pending;
    this.#pending = '';
    this.#socket.write(text);
  }
}

/**
 * The ALPN name of a control link on the HTTPS port. Every node completes that handshake, so the leader
 * confirms the link with one empty line.
 */
export const linkProtocol = 'muster-link/1';
/** How long the link port is tried before the HTTPS port. */
const headStartMs = 1000;
const confirmationTimeoutMs = 10_000;

/**
 * Opens links over mutual TLS 1.3. Calls `credentials` for each dial, because certificates are
 * renewed.
 */
export function createTlsDialer(credentials: () => TlsCredentials): DialLine {
  const clock = createSystemClock();
  return async ({ nodeId, host, port, fallbacks = [] }, handlers) => {
    const options = nodeTlsOptions(credentials(), nodeId);
    const attempts = [
      async () => ({ socket: await dialTls({ ...options, host, port }), via: undefined }),
      ...fallbacks.map((via) => async () => ({ socket: await dialHttpsPort(options, via), via })),
    ];
    const { socket, via } = await raceStaggered<{
      socket: TLSSocket;
      via: HttpsTarget | undefined;
    }>(clock, attempts, headStartMs, (late) => late.socket.destroy()).catch((error: unknown) => {
      throw dialError(errorsOf(error), fallbacks);
    });
    const peer = readPeerCertificate(socket.getPeerCertificate());
    if (!peer.ok || socket.destroyed) {
      socket.destroy();
      if (peer.ok) throw new MusterError('UNAVAILABLE', 'the controller closed the connection');
      throw new MusterError('UNAUTHENTICATED', peer.problem, { details: host });
    }
    const connection = new TlsConnection(socket, peer.value.nodeId, via);
    connection.listen(handlers);
    socket.resume();
    return connection;
  };
}

/** The options for mutual TLS with a node, or with any node of the cluster if `nodeId` is null. */
export function nodeTlsOptions(
  { keyPem: key, certificatePem: cert, caPem: ca }: TlsCredentials,
  nodeId: string | null,
): ConnectionOptions {
  return {
    key,
    cert,
    ca,
    minVersion: 'TLSv1.3',
    rejectUnauthorized: true,
    // Verify the node id instead of the host name, because a node's address can change.
    checkServerIdentity: nodeId === null ? () => undefined : checkNodeIdentity(nodeId),
  };
}

async function dialHttpsPort(
  options: ConnectionOptions,
  { proxy, ...to }: HttpsTarget,
): Promise<TLSSocket> {
  const socket = await dialTls({ ...options, ...to, ALPNProtocols: [linkProtocol] }, proxy);
  const confirmation = await readHead(socket, '\n', 1, confirmationTimeoutMs);
  if (confirmation?.text === '\n') return socket;
  socket.destroy();
  throw new MusterError('UNAVAILABLE', 'the node is not the leader, or rejected this node');
}

/** Returns the error of the link port, with those of the other addresses as its details. */
function dialError([first, ...others]: readonly unknown[], fallbacks: readonly HttpsTarget[]) {
  if (fallbacks.length === 0) return toMusterError(first);
  const details = fallbacks
    .map((to, at) => `${addressText(to)}: ${toMusterError(others[at]).message}`)
    .join('; ');
  return reworded(first, { details });
}

const probeTimeoutMs = 2000;

/**
 * Whether the endpoint presents the certificate of node `nodeId`, signed by the given CA (PEM).
 * Never rejects.
 */
export async function isNodeAt(nodeId: string, to: Endpoint, caPem: string): Promise<boolean> {
  const socket = connect({
    ...to,
    ca: caPem,
    timeout: probeTimeoutMs,
    rejectUnauthorized: true,
    checkServerIdentity: checkNodeIdentity(nodeId),
  });
  socket.once('timeout', () => socket.destroy(new Error('connection timed out')));
  try {
    await once(socket, 'secureConnect');
    return socket.authorized;
  } catch {
    return false;
  } finally {
    socket.on('error', () => {});
    socket.destroy();
  }
}
