/** Line-based connections over mutual TLS, and the dialler that opens them. */
import { once } from 'node:events';
import { connect, type TLSSocket } from 'node:tls';
import type { TlsCredentials } from '../../../cluster/identity/ports.ts';
import { checkNodeIdentity, readPeerCertificate } from '../../../cluster/pki/model/certificates.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import type {
  DialLine,
  Endpoint,
  LineConnection,
  LineHandlers,
} from '../../../lib/ports/network.ts';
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
  readonly #socket: TLSSocket;
  readonly #splitter = new LineSplitter();
  #pending = '';
  #problem: MusterError | null = null;
  #isClosing = false;

  constructor(socket: TLSSocket, peerNodeId: string) {
    this.#socket = socket;
    this.peerNodeId = peerNodeId;
    this.address = plainAddress(socket);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, 15_000);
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

/** Timeout for connecting and completing the TLS handshake. */
const dialTimeoutMs = 10_000;

/**
 * Opens links over mutual TLS 1.3. Calls `credentials` for each dial, because certificates are
 * renewed.
 */
export function createTlsDialer(credentials: () => TlsCredentials): DialLine {
  return async (target, handlers) => {
    const { keyPem, certificatePem, caPem } = credentials();
    const socket = connect({
      host: target.host,
      port: target.port,
      key: keyPem,
      cert: certificatePem,
      ca: caPem,
      minVersion: 'TLSv1.3',
      rejectUnauthorized: true,
      // Verify the node id instead of the host name, because a node's address can change.
      checkServerIdentity:
        target.nodeId === null ? () => undefined : checkNodeIdentity(target.nodeId),
    });
    await awaitHandshake(socket, `${target.host}:${target.port}`);
    const peer = readPeerCertificate(socket.getPeerCertificate());
    if (!peer.ok) {
      socket.destroy();
      throw new MusterError('UNAUTHENTICATED', peer.problem, { details: target.host });
    }
    const connection = new TlsConnection(socket, peer.value.nodeId);
    connection.listen(handlers);
    return connection;
  };
}

async function awaitHandshake(socket: TLSSocket, address: string): Promise<void> {
  socket.setTimeout(dialTimeoutMs, () => {
    socket.destroy(new MusterError('TIMEOUT', 'the connection timed out', { details: address }));
  });
  try {
    await once(socket, 'secureConnect');
  } catch (error) {
    socket.destroy();
    throw tlsError(error) ?? toMusterError(error);
  }
  socket.setTimeout(0);
  socket.removeAllListeners('timeout');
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
