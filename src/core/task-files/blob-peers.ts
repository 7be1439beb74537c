/**
 * Sends blobs from this node's cache to other nodes, and downloads blobs from theirs.
 *
 * A download is one mutual TLS connection to the API port. The receiver sends a ticket. The sender sends a
 * `wait` byte every few seconds for as long as it is still downloading the blob itself, then a `content`
 * byte and the blob. It reports every failure by closing the connection.
 */
import { randomBytes } from 'node:crypto';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { connect, type TLSSocket } from 'node:tls';
import { checkNodeIdentity, readPeerCertificate } from '../../domain/cluster/certificates.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import type { BlobSource } from '../../domain/tasks/blob-source.ts';
import { MusterError, succeeds } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { blobProtocol } from './model/link-messages.ts';
import type { BlobSender, Blobs } from './ports/blobs.ts';

interface BlobPeersDeps {
  readonly clock: Clock;
  readonly cache: Pick<Blobs, 'stat' | 'get'>;
  credentials(): TlsCredentials;
}

interface Grant {
  readonly sha256: string;
  readonly nodeId: string;
  readonly expiresMs: number;
}

const signals = { wait: 0, content: 1 } as const;
const ticketLength = 64;
const ticketLifetimeMs = 30_000;
/** Short, because the controller can send the blob instead. */
const connectTimeoutMs = 2000;
const idleTimeoutMs = 15_000;
const waitIntervalMs = 4000;
/** Ends the wait of two nodes that were each directed to the other. */
const waitMsMax = 600_000;

export class BlobPeers implements BlobSender {
  readonly #deps: BlobPeersDeps;
  /** The unused tickets, oldest first. */
  readonly #grants = new Map<string, Grant>();
  /** The downloads of this node that are in progress, by hash. */
  readonly #arriving = new Map<string, Promise<unknown>>();

  constructor(deps: BlobPeersDeps) {
    this.#deps = deps;
  }

  /** Lets other nodes wait for a blob that is on its way into the cache. */
  expect(sha256: string, download: Promise<unknown>): void {
    const settled: Promise<unknown> = succeeds(download).then(
      () => this.#arriving.get(sha256) === settled && this.#arriving.delete(sha256),
    );
    this.#arriving.set(sha256, settled);
  }

  async issueTicket(sha256: string, nodeId: string): Promise<string> {
    const { cache, clock } = this.#deps;
    if (!this.#arriving.has(sha256) && (await cache.stat(sha256)) === undefined)
      throw new MusterError('NOT_FOUND', 'the file is not in the cache of this node');
    for (const [ticket, { expiresMs }] of this.#grants) {
      if (expiresMs > clock.now()) break;
      this.#grants.delete(ticket);
    }
    const ticket = randomBytes(ticketLength / 2).toString('hex');
    this.#grants.set(ticket, { sha256, nodeId, expiresMs: clock.now() + ticketLifetimeMs });
    return ticket;
  }

  accept(socket: TLSSocket): boolean {
    const peer = readPeerCertificate(socket.getPeerCertificate());
    if (!socket.authorized || !peer.ok) return false;
    const { nodeId } = peer.value;
    if (!this.#grants.values().some((grant) => grant.nodeId === nodeId)) return false;
    socket.on('error', () => {}).setTimeout(idleTimeoutMs, () => socket.destroy());
    this.#serve(socket, nodeId).catch(() => void socket.destroy());
    return true;
  }

  async #serve(socket: TLSSocket, nodeId: string): Promise<void> {
    const { cache, clock } = this.#deps;
    const ticket = String(await readBytes(socket, ticketLength));
    const grant = this.#grants.get(ticket);
    if (grant?.nodeId !== nodeId || grant.expiresMs <= clock.now()) return void socket.destroy();
    this.#grants.delete(ticket);
    // Keep reading, in order to notice that the receiver has closed the connection.
    socket.resume();
    const endMs = clock.now() + waitMsMax;
    const signalWait = () => {
      if (socket.destroyed || clock.now() >= endMs) return void socket.destroy();
      socket.write(Buffer.of(signals.wait));
      cancel = clock.after(waitIntervalMs, signalWait);
    };
    let cancel = clock.after(waitIntervalMs, signalWait);
    await this.#arriving.get(grant.sha256);
    cancel();
    const blob = await cache.get(grant.sha256);
    if (blob === undefined) return void socket.destroy();
    socket.write(Buffer.of(signals.content));
    await pipeline(blob.stream, socket);
  }

  /** Resolves with the content, which the caller must verify and then destroy. */
  async open({ node_id: nodeId, host, port, ticket }: BlobSource): Promise<Readable> {
    const { keyPem: key, certificatePem: cert, caPem: ca } = this.#deps.credentials();
    const socket = connect({
      host,
      port,
      key,
      cert,
      ca,
      rejectUnauthorized: true,
      checkServerIdentity: checkNodeIdentity(nodeId),
      ALPNProtocols: [blobProtocol],
    });
    socket.on('error', () => {}).setTimeout(connectTimeoutMs, () => socket.destroy());
    socket.once('secureConnect', () => socket.setTimeout(idleTimeoutMs).write(ticket));
    while ((await readBytes(socket, 1))[0] === signals.wait);
    return socket;
  }
}

/** Reads exactly `count` bytes. Destroys the socket and rejects if it ends before that. */
async function readBytes(socket: TLSSocket, count: number): Promise<Buffer> {
  for (;;) {
    const bytes: unknown = socket.read(count);
    if (Buffer.isBuffer(bytes) && bytes.length === count) return bytes;
    if (bytes !== null || socket.destroyed || socket.readableEnded) {
      socket.destroy();
      throw new MusterError('UNAVAILABLE', 'the other node closed the connection');
    }
    const { promise, resolve } = Promise.withResolvers<void>();
    const events = ['readable', 'end', 'close'];
    for (const event of events) socket.on(event, resolve);
    await promise;
    for (const event of events) socket.off(event, resolve);
  }
}
