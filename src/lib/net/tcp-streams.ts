/** The TCP implementation of `Streams`, used for gossip. */

import { createConnection, createServer, type Server, type Socket } from 'node:net';
import { MusterError, toMusterError } from '../errors.ts';
import { addressGroup, FairShare } from '../fair-share.ts';
import { limits } from '../limits.ts';
import type { ByteStream, ByteStreamHandlers, Endpoint, Streams } from '../ports/network.ts';
import { listenOn, unmapped } from './listen-address.ts';
import { ConnectionLimit } from './listeners.ts';

/** Accepts TCP streams on one address and port, and dials peers. */
export class TcpStreams implements Streams {
  readonly #bind: Endpoint;
  readonly #timeoutMs: number;
  readonly #sockets = new Set<Socket>();
  /** Inbound streams. */
  readonly #accepted = new ConnectionLimit(limits.gossipStreamsMax);
  /**
   * Bytes buffered on inbound streams. They must be limited, because a sender is authenticated only
   * once a whole message has been decrypted.
   */
  readonly #unread = new FairShare<Socket>(limits.gossipUnreadBytesMax);
  #server: Server | undefined;

  /** @param timeoutMs Maximum lifetime of an inbound stream. */
  constructor(bind: Endpoint, timeoutMs: number) {
    this.#bind = bind;
    this.#timeoutMs = timeoutMs;
  }

  get port(): number {
    const address = this.#server?.address();
    return typeof address === 'object' && address !== null ? address.port : this.#bind.port;
  }

  async start(accept: (stream: ByteStream, from: Endpoint) => ByteStreamHandlers): Promise<void> {
    const server = createServer((socket) => {
      const { remoteAddress, remotePort } = socket;
      if (socket.destroyed || remoteAddress === undefined || remotePort === undefined) {
        socket.destroy();
        return;
      }
      const stream = toByteStream(socket);
      this.#track(
        socket,
        this.#timeoutMs,
        accept(stream, { host: unmapped(remoteAddress), port: remotePort }),
      );
      this.#enforceLimits(socket, addressGroup(remoteAddress));
    });
    try {
      await new Promise<void>((resolve, reject) => {
        server.once('error', reject);
        listenOn(server.once('listening', resolve), { ...this.#bind, exclusive: true });
      });
    } catch (error) {
      throw toMusterError(error);
    }
    this.#server = server;
  }

  #enforceLimits(socket: Socket, from: string): void {
    socket.on('data', (chunk) => {
      for (const evicted of this.#unread.take(from, socket, chunk.length)) evicted.destroy();
    });
    socket.on('close', () => this.#unread.release(socket));
    this.#accepted.add(socket);
  }

  dial(to: Endpoint, timeoutMs: number, handlers: ByteStreamHandlers): ByteStream {
    const socket = createConnection({ host: to.host, port: to.port });
    this.#track(socket, timeoutMs, handlers);
    return toByteStream(socket);
  }

  #track(socket: Socket, timeoutMs: number, handlers: ByteStreamHandlers): void {
    this.#sockets.add(socket);
    let failure: MusterError | null = null;
    // oxlint-disable-next-line eslint/no-restricted-globals -- a real socket's timeout, never simulated
    const timer = setTimeout(() => {
      failure = new MusterError('TIMEOUT', 'the stream timed out', {
        details: `${timeoutMs} ms`,
        suggestion: 'check the network and the firewall',
      });
      socket.destroy();
    }, timeoutMs);
    socket.on('data', (chunk: Buffer) => handlers.data(chunk));
    socket.on('error', (error) => {
      failure = toMusterError(error);
    });
    socket.on('close', () => {
      clearTimeout(timer);
      this.#sockets.delete(socket);
      handlers.closed(failure);
    });
  }

  async stop(): Promise<void> {
    const server = this.#server;
    this.#server = undefined;
    const isClosed = new Promise<void>((resolve) => {
      if (server === undefined) resolve();
      else server.close(() => resolve());
    });
    for (const socket of this.#sockets) socket.destroy();
    await isClosed;
  }
}

function toByteStream(socket: Socket): ByteStream {
  return {
    write(bytes, end) {
      if (end) socket.end(bytes);
      else socket.write(bytes);
    },
    destroy: () => {
      socket.destroy();
    },
  };
}
