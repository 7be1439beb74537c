import type { ClientRequest, IncomingMessage } from 'node:http';
import { Agent } from 'node:https';
import type { Duplex } from 'node:stream';
import type { WebSocket, WebSocketServer } from 'ws';
import type { TlsCredentials } from '../../cluster/identity/ports.ts';
import { checkNodeIdentity } from '../../cluster/pki/model/certificates.ts';
import { MusterError } from '../errors.ts';
import { limits } from '../limits.ts';
import type { Clock } from '../ports/clock.ts';
import type { Channel, ChannelAcceptor, ChannelMessage } from '../ports/network.ts';

/** A peer that has not answered a ping by the next one is gone. */
const pingMs = 20_000;
/** How long the other side may take to agree to the end. */
const closeMs = 2000;

/** One WebSocket, open. It reads nothing before somebody takes what it reads. */
export class WebSocketChannel implements Channel {
  readonly closed: Promise<void>;
  readonly #socket: WebSocket;
  readonly #clock: Clock;
  #stopTimer = () => {};
  #taken: Promise<void> = Promise.resolve();

  constructor(socket: WebSocket, clock: Clock) {
    this.#socket = socket;
    this.#clock = clock;
    // Broken frames, and frames that are too large, close the connection.
    socket.on('error', () => {});
    socket.pause();
    const { promise, resolve } = Promise.withResolvers<void>();
    this.closed = promise;
    socket.once('close', () => {
      this.#stopTimer();
      resolve();
    });
    this.#watch();
  }

  send(message: ChannelMessage): Promise<void> {
    return new Promise((resolve) => {
      if (this.#socket.readyState !== this.#socket.OPEN) return resolve();
      this.#socket.send(message, { binary: typeof message !== 'string' }, () => resolve());
    });
  }

  receive(take: (message: ChannelMessage) => Promise<void>): void {
    this.#socket.on('message', (data: Buffer, isBinary: boolean) => {
      this.#socket.pause();
      const message = isBinary ? data : data.toString('utf8');
      const taken = this.#taken.then(() => take(message));
      // Whoever fails to take it is done with this channel.
      this.#taken = taken.catch(() => this.#socket.terminate());
      void this.#taken.then(() => this.#socket.resume());
    });
    this.#socket.resume();
  }

  close(): void {
    this.#socket.close();
    this.#socket.resume();
    this.#stopTimer();
    this.#stopTimer = this.#clock.after(closeMs, () => this.#socket.terminate());
  }

  /** A peer that vanished without a word is noticed. */
  #watch(): void {
    let isAlive = true;
    this.#socket.on('pong', () => {
      isAlive = true;
    });
    const ping = () => {
      // While nobody takes what it says, its answer is not read either.
      if (!isAlive && !this.#socket.isPaused) return this.#socket.terminate();
      isAlive = false;
      this.#socket.ping();
      this.#stopTimer = this.#clock.after(pingMs, ping);
    };
    this.#stopTimer = this.#clock.after(pingMs, ping);
  }
}

/** WebSockets over the connections of a door. */
export class WebSocketAcceptor implements ChannelAcceptor {
  readonly #clock: Clock;
  #server: WebSocketServer | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async accept(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<Channel> {
    const server = await this.#load();
    const { promise, resolve, reject } = Promise.withResolvers<Channel>();
    const refused = () => reject(new MusterError('INVALID_ARGUMENT', 'this is no WebSocket'));
    socket.once('close', refused);
    server.handleUpgrade(request, socket, head, (webSocket) => {
      socket.off('close', refused);
      resolve(new WebSocketChannel(webSocket, this.#clock));
    });
    return await promise;
  }

  /** Loaded with the first terminal: most nodes never have one. */
  async #load(): Promise<WebSocketServer> {
    const ws = await import('ws');
    this.#server ??= new ws.WebSocketServer({
      noServer: true,
      maxPayload: limits.terminalMessageBytesMax,
      // What is shown is small and often secret: neither to be compressed (CRIME).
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
): Promise<Channel> {
  const { WebSocket } = await import('ws');
  const agent = new Agent({
    key: keyPem,
    cert: certificatePem,
    ca: caPem,
    rejectUnauthorized: true,
    checkServerIdentity: checkNodeIdentity(nodeId),
  });
  const socket = new WebSocket(url, {
    agent,
    handshakeTimeout: handshakeMs,
    maxPayload: limits.terminalMessageBytesMax,
    perMessageDeflate: false,
  });
  const { promise, resolve, reject } = Promise.withResolvers<Channel>();
  const refused = (details: string) =>
    reject(new MusterError('UNAVAILABLE', 'the controller could not be reached', { details }));
  socket.once('open', () => resolve(new WebSocketChannel(socket, clock)));
  socket.on('error', (error) => refused(error.message));
  socket.once('unexpected-response', (request: ClientRequest, response: IncomingMessage) => {
    refused(`it answered ${response.statusCode}`);
    request.destroy();
  });
  return await promise;
}
