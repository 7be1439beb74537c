/** The TCP server for Serf's agent RPC protocol. */
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { toMusterError } from '../../../lib/errors.ts';
import { AuthThrottle, ConnectionLimit } from '../../../lib/net/listeners.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log, LogTap } from '../../../lib/ports/log.ts';
import { RequestDecoder, type RpcRequest, rpcLimits } from '../model/agent-rpc/messages.ts';
import type { AgentOperations } from '../node/agent.ts';
import { Session } from './session.ts';

export interface AgentServerOptions {
  readonly agent: AgentOperations;
  readonly clock: Clock;
  readonly log: Log & LogTap;
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  /** The secret that clients must present. */
  readonly authKey: string;
  /** Called when the client at this address presents a wrong key. */
  authFailed?(address: string): void;
}

/**
 * Starts the server on loopback. Any local user who can read the auth key can control this node's
 * gossip.
 */
export async function openAgentServer(
  options: Omit<AgentServerOptions, 'host'>,
): Promise<AgentRpcServer> {
  const host = '127.0.0.1';
  const rpcServer = new AgentRpcServer({ ...options, host });
  await rpcServer.start();
  options.log.info('agent RPC listening', { host, port: rpcServer.port });
  return rpcServer;
}

/** Serves commands such as `serf members` and `serf event`. See docs/reference/wire.md. */
export class AgentRpcServer {
  readonly #options: AgentServerOptions;
  readonly #sockets = new Set<Socket>();
  /**
   * Unauthenticated and authenticated connections have separate limits, so that a flood of new
   * connections cannot evict an authenticated client.
   */
  readonly #unauthenticated = new ConnectionLimit(rpcLimits.connectionsMax);
  readonly #authenticated = new ConnectionLimit(rpcLimits.connectionsMax);
  readonly #authThrottle: AuthThrottle;
  #server: Server | null = null;

  constructor(options: AgentServerOptions) {
    this.#options = options;
    this.#authThrottle = new AuthThrottle(options.clock);
  }

  /** The listening port, or 0 if the server is not listening. */
  get port(): number {
    const address = this.#server?.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /** Rejects with INVALID_CONFIG if the address cannot be bound. */
  async start(): Promise<void> {
    const { host, port, log } = this.#options;
    const server = createServer((socket) => {
      this.#serve(socket).catch((error: unknown) => {
        const problem = toMusterError(error).message;
        log.debug('agent RPC connection failed', { problem });
      });
    });
    try {
      server.listen({ host, port });
      await once(server, 'listening');
    } catch (error) {
      throw toMusterError(error);
    }
    this.#server = server;
  }

  /** Closes all connections. Idempotent, and safe to call before `start`. */
  async stop(): Promise<void> {
    const server = this.#server;
    this.#server = null;
    for (const socket of this.#sockets) socket.destroy();
    if (server === null) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    server.close(() => resolve());
    await promise;
  }

  async #serve(socket: Socket): Promise<void> {
    const { agent, clock, log, authKey } = this.#options;
    this.#sockets.add(socket);
    this.#unauthenticated.add(socket);
    const session: Session = new Session({
      agent,
      log,
      authKey,
      send: (bytes) => {
        if (socket.destroyed) return;
        socket.write(bytes);
        if (socket.writableLength <= rpcLimits.backlogBytesMax) return;
        socket.destroy();
        if (session.isAuthenticated) log.warn('agent RPC client disconnected: it reads too slowly');
      },
    });
    const cancelDeadline = clock.after(rpcLimits.authenticateMs, () => {
      if (!session.isAuthenticated) socket.destroy();
    });
    try {
      await this.#handleRequests(socket, session);
      await this.#waitForClientClose(socket);
      socket.end();
    } finally {
      cancelDeadline();
      session.close();
      this.#sockets.delete(socket);
      if (!socket.writableEnded) socket.destroy();
    }
  }

  /**
   * Waits for the client to close the connection. Serf's client drops the last response if the
   * server closes the connection immediately after sending it.
   */
  async #waitForClientClose(socket: Socket): Promise<void> {
    if (socket.readableEnded || socket.destroyed) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#options.clock.after(rpcLimits.goodbyeMs, resolve);
    socket.once('end', resolve).once('close', resolve).resume();
    await promise;
    cancel();
  }

  /** Executes one request. Returns false if the connection must be closed. */
  async #handle(socket: Socket, session: Session, request: RpcRequest): Promise<boolean> {
    if (request.command !== 'auth' || session.isAuthenticated) return await session.handle(request);
    const address = socket.remoteAddress ?? '';
    const turn = Promise.withResolvers<((isRejected: boolean) => void) | null>();
    const cancel = this.#authThrottle.run(address, turn.resolve);
    socket.once('close', () => {
      cancel();
      turn.resolve(null);
    });
    const finish = await turn.promise;
    if (finish === null) return false;
    const isAccepted = await session.handle(request);
    finish(!isAccepted);
    if (!isAccepted) this.#options.authFailed?.(address);
    else if (!socket.destroyed) {
      this.#unauthenticated.delete(socket);
      this.#authenticated.add(socket);
    }
    return isAccepted;
  }

  /** Handles requests in order until the client disconnects or sends an invalid request. */
  async #handleRequests(socket: Socket, session: Session): Promise<void> {
    const { log } = this.#options;
    const decoder = new RequestDecoder();
    let requests = 0;
    // A socket without an encoding yields byte chunks.
    const chunks: AsyncIterable<Uint8Array> = socket.iterator({ destroyOnReturn: false });
    for await (const chunk of chunks) {
      decoder.push(chunk);
      for (;;) {
        const next = decoder.next(
          session.isAuthenticated
            ? rpcLimits.requestBytesMax
            : rpcLimits.unauthenticatedRequestBytesMax,
        );
        if (next === undefined || socket.destroyed) break;
        requests += 1;
        if (!session.isAuthenticated && requests > rpcLimits.unauthenticatedRequestsMax) return;
        if (next.type === 'request') {
          if (await this.#handle(socket, session, next.request)) continue;
        } else if (next.type === 'unknown') {
          session.sendError(next.seq, 'Unsupported command');
        } else if (session.isAuthenticated) {
          log.warn('malformed agent RPC request', { problem: next.problem });
        }
        return;
      }
    }
  }
}
