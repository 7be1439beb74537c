import { createConnection, createServer, type Server, type Socket } from 'node:net';
import { MusterError, toMusterError } from '../errors.ts';
import { addressGroup, FairShare } from '../fair-share.ts';
import { limits } from '../limits.ts';
import type { ByteStream, ByteStreamHandlers, Endpoint, Streams } from '../ports/network.ts';

/** TCP on one address and port, both ways. */
export class TcpStreams implements Streams {
  readonly #bind: Endpoint;
  readonly #timeoutMs: number;
  readonly #sockets = new Set<Socket>();
  /** Streams from others. */
  readonly #accepted = new FairShare<Socket>(limits.gossipStreamsMax);
  /** Bytes that came on them: only what has come to its end can be decrypted, and shows who sent it. */
  readonly #unread = new FairShare<Socket>(limits.gossipUnreadBytesMax);
  #server: Server | undefined;

  /** @param timeoutMs a stream from another node closes after it */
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
      if (remoteAddress === undefined || remotePort === undefined) {
        socket.destroy();
        return;
      }
      const stream = toByteStream(socket);
      this.#attend(
        socket,
        this.#timeoutMs,
        accept(stream, { host: remoteAddress, port: remotePort }),
      );
      this.#bound(socket, addressGroup(remoteAddress));
    });
    try {
      await new Promise<void>((resolve, reject) => {
        server.once('error', reject);
        server.listen({ host: this.#bind.host, port: this.#bind.port, exclusive: true }, resolve);
      });
    } catch (error) {
      throw toMusterError(error);
    }
    this.#server = server;
  }

  #bound(socket: Socket, from: string): void {
    const cut = (excess: readonly Socket[]) => {
      for (const surplus of excess) surplus.destroy();
    };
    socket.on('data', (chunk) => cut(this.#unread.take(from, socket, chunk.length)));
    socket.on('close', () => {
      this.#accepted.giveBack(socket);
      this.#unread.giveBack(socket);
    });
    cut(this.#accepted.take(from, socket));
  }

  dial(to: Endpoint, timeoutMs: number, handlers: ByteStreamHandlers): ByteStream {
    const socket = createConnection({ host: to.host, port: to.port });
    this.#attend(socket, timeoutMs, handlers);
    return toByteStream(socket);
  }

  #attend(socket: Socket, timeoutMs: number, handlers: ByteStreamHandlers): void {
    this.#sockets.add(socket);
    let problem: MusterError | null = null;
    // oxlint-disable-next-line eslint/no-restricted-globals -- bounds one socket, nothing simulated
    const timer = setTimeout(() => {
      problem = new MusterError('TIMEOUT', 'the stream took too long', {
        details: `${timeoutMs} ms`,
        suggestion: 'check the network and the firewall',
      });
      socket.destroy();
    }, timeoutMs);
    socket.on('data', (chunk) => handlers.data(chunk));
    socket.on('error', (error) => {
      problem = toMusterError(error);
    });
    socket.on('close', () => {
      clearTimeout(timer);
      this.#sockets.delete(socket);
      handlers.closed(problem);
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
