/** The TCP server for Serf's agent RPC protocol. */
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { toMusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log, LogTap } from '../../../lib/ports/log.ts';
import { RequestDecoder, rpcLimits } from '../model/agent-rpc/messages.ts';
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
  #server: Server | null = null;

  constructor(options: AgentServerOptions) {
    this.#options = options;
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
    server.maxConnections = rpcLimits.connectionsMax;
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
    const session = new Session({
      agent,
      log,
      authKey,
      send: (bytes) => {
        if (socket.destroyed) return;
        socket.write(bytes);
        if (socket.writableLength <= rpcLimits.backlogBytesMax) return;
        socket.destroy();
        log.warn('agent RPC client disconnected: it reads too slowly');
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

  /** Handles requests in order until the client disconnects or sends an invalid request. */
  async #handleRequests(socket: Socket, session: Session): Promise<void> {
    const { log } = this.#options;
    const decoder = new RequestDecoder();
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
        if (next === undefined) break;
        if (next.type === 'request') {
          if (await session.handle(next.request)) continue;
        } else if (next.type === 'unknown') {
          session.sendError(next.seq, 'Unsupported command');
        } else {
          log.warn('malformed agent RPC request', { problem: next.problem });
        }
        return;
      }
    }
  }
}
