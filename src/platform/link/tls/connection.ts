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

/** A peer that says nothing at all for this long is gone: links carry heartbeats. */
const silenceMs = 120_000;

/** Written in one piece. Much longer text is slower: memory for it is asked of the system each time. */
const pieceLength = 65_536;

/** Of the peer; IPv4 as such, also on a socket for both. */
export function plainAddress(socket: TLSSocket): string {
  return (socket.remoteAddress ?? '').replace(/^::ffff:/, '');
}

/** Lines over one TLS socket, whose peer has been verified by the caller. */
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
   * Must be called in the same turn as the constructor, lest data be missed.
   * @param inTurn runs what reads a piece, at once
   */
  listen(handlers: LineHandlers, inTurn = (read: () => void) => read()): void {
    const socket = this.#socket;
    socket.on('data', (chunk: Buffer) => inTurn(() => this.#read(chunk, handlers)));
    socket.setTimeout(silenceMs, () => {
      this.#problem = new MusterError('TIMEOUT', 'the link fell silent', {
        details: `nothing was heard for ${silenceMs / 1000} s`,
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
    if (this.#pending.length >= pieceLength) this.#flush();
  }

  close(): void {
    if (this.#isClosing) return;
    this.#flush();
    this.#isClosing = true;
    this.#socket.end();
    // A peer that does not answer the end must not keep the socket.
    this.#socket.setTimeout(1000, () => this.#socket.destroy());
  }

  #flush(): void {
    if (this.#pending === '' || this.#socket.destroyed || this.#socket.writableEnded) return;
    const text = this.#pending;
    this.#pending = '';
    this.#socket.write(text);
  }
}

/** Connecting and shaking hands must be done by then. */
const dialMs = 10_000;

/** Opens links by mutual TLS 1.3. `credentials` is asked at every dial, since they are renewed. */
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
      // Nodes are known by their id, whatever address they have today.
      checkServerIdentity:
        target.nodeId === null ? () => undefined : checkNodeIdentity(target.nodeId),
    });
    await secured(socket, `${target.host}:${target.port}`);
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

async function secured(socket: TLSSocket, where: string): Promise<void> {
  socket.setTimeout(dialMs, () => {
    socket.destroy(new MusterError('TIMEOUT', 'no answer in time', { details: where }));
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

const answerMs = 2000;

/** Does a node of the cluster with this CA (PEM) show its certificate there? Never rejects. */
export async function isNodeAt(nodeId: string, to: Endpoint, caPem: string): Promise<boolean> {
  const socket = connect({
    ...to,
    ca: caPem,
    timeout: answerMs,
    rejectUnauthorized: true,
    checkServerIdentity: checkNodeIdentity(nodeId),
  });
  socket.once('timeout', () => socket.destroy(new Error('no answer')));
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
