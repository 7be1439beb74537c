/** The WebSocket implementation of `Channel`, for both accepted and dialled connections. */

import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { WebSocket, WebSocketServer } from 'ws';
import { checkNodeIdentity } from '../../domain/cluster/certificates.ts';
import type { TlsCredentials } from '../../domain/cluster/credentials.ts';
import { MusterError } from '../../lib/errors.ts';
import { pingMs, silentPingsMax } from '../../lib/keepalive.ts';
import { limits } from '../../lib/limits.ts';
import { createAgent } from '../../lib/net/dial-tls.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type {
  Channel,
  ChannelAcceptor,
  ChannelMessage,
  ProxyChoice,
} from '../../lib/ports/network.ts';

/** Timeout for the closing handshake. */
const closeMs = 2000;

/** An open WebSocket. It stays paused until `receive` is called. */
export class WebSocketChannel implements Channel {
  readonly closed: Promise<void>;
  readonly #socket: WebSocket;
  readonly #clock: Clock;
  #stopTimer = () => {};
  #handled: Promise<void> = Promise.resolve();

  constructor(socket: WebSocket, clock: Clock) {
    this.#socket = socket;
    this.#clock = clock;
    // Malformed and oversized frames close the connection, so errors need no further handling.
    socket.on('error', () => {});
    socket.pause();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.closed = promise;
    socket.once('close', () => {
      this.#stopTimer();
      resolve();
    });
    this.#startPinging();
  }

  send(message: ChannelMessage): Promise<void> {
    return new Promise((resolve) => {
      if (this.#socket.readyState !== this.#socket.OPEN) return resolve();
      this.#socket.send(message, { binary: typeof message !== 'string' }, () => resolve());
    });
  }

  receive(handler: (message: ChannelMessage) => Promise<void>): void {
    let pendingCount = 0;
    this.#socket.on('message', (data: Buffer, isBinary: boolean) => {
      pendingCount += 1;
      this.#socket.pause();
      const message = isBinary ? data : data.toString('utf8');
      const handled = this.#handled.then(() => handler(message));
      // If the handler fails, terminate the connection.
      this.#handled = handled.catch(() => this.#socket.terminate());
      void this.#handled.then(() => --pendingCount === 0 && this.#socket.resume());
    });
    this.#socket.resume();
  }

  close(): void {
    this.#socket.close();
    this.#socket.resume();
    this.#stopTimer();
    this.#stopTimer = this.#clock.after(closeMs, () => this.#socket.terminate());
  }

  /** Sends pings to detect a peer that has disappeared without closing the connection. */
  #startPinging(): void {
    let silentCount = 0;
    // A peer that applies backpressure reads no pings, but it still sends its own.
    for (const event of ['ping', 'pong', 'message'])
      this.#socket.on(event, () => {
        silentCount = 0;
      });
    const ping = () => {
      // A paused socket cannot read the pong, so a missing pong counts only if the socket is not
      // paused.
      silentCount = this.#socket.isPaused ? 0 : silentCount + 1;
      if (silentCount > silentPingsMax) return this.#socket.terminate();
      this.#socket.ping();
      this.#stopTimer = this.#clock.after(pingMs, ping);
    };
    this.#stopTimer = this.#clock.after(pingMs, ping);
  }
}

/** Upgrades an HTTP server's connections to WebSockets. */
export class WebSocketAcceptor implements ChannelAcceptor {
  readonly #clock: Clock;
  #server: WebSocketServer | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async accept(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<Channel> {
    const server = await this.#load();
    const { promise, resolve, reject } = Promise.withResolvers<Channel>();
    const fail = () => reject(new MusterError('INVALID_ARGUMENT', 'not a WebSocket request'));
    socket.once('close', fail);
    server.handleUpgrade(request, socket, head, (webSocket) => {
      socket.off('close', fail);
      resolve(new WebSocketChannel(webSocket, this.#clock));
    });
    return await promise;
  }

  /** Imports `ws` on first use, because most nodes never open a terminal. */
  async #load(): Promise<WebSocketServer> {
    const ws = await import('ws');
    this.#server ??= new ws.WebSocketServer({
      noServer: true,
      maxPayload: limits.terminalMessageBytesMax,
      // No compression: terminal output is small and often secret (see the CRIME attack).
      perMessageDeflate: false,
      clientTracking: false,
    });
    return this.#server;
  }
}

const handshakeMs = 10_000;

/** Opens a WebSocket to another node. Rejects with UNAVAILABLE. */
export async function dialWebSocket(
  url: string,
  nodeId: string,
  { keyPem, certificatePem, caPem }: TlsCredentials,
  clock: Clock,
  proxy?: ProxyChoice,
): Promise<Channel> {
  const { WebSocket } = await import('ws');
  const agent = createAgent(
    {
      key: keyPem,
      cert: certificatePem,
      ca: caPem,
      rejectUnauthorized: true,
      checkServerIdentity: checkNodeIdentity(nodeId),
    },
    proxy,
  );
  const socket = new WebSocket(url, {
    agent,
    handshakeTimeout: handshakeMs,
    maxPayload: limits.terminalMessageBytesMax,
    perMessageDeflate: false,
  });
  const { promise, resolve, reject } = Promise.withResolvers<Channel>();
  const fail = (details: string) =>
    reject(new MusterError('UNAVAILABLE', 'the controller could not be reached', { details }));
  socket.once('open', () => resolve(new WebSocketChannel(socket, clock)));
  socket.on('error', (error) => fail(error.message));
  socket.once('unexpected-response', (request: ClientRequest, response: IncomingMessage) => {
    fail(`the server returned HTTP ${response.statusCode}`);
    request.destroy();
  });
  return await promise;
}
