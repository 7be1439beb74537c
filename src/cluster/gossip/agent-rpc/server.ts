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
  /** 0: any free one. */
  readonly port: number;
  /** Secret. */
  readonly authKey: string;
}

/** For whoever is on this machine and may read the key: it steers the membership of this node. */
export async function openAgentServer(
  options: Omit<AgentServerOptions, 'host'>,
): Promise<AgentRpcServer> {
  const host = '127.0.0.1';
  const door = new AgentRpcServer({ ...options, host });
  await door.start();
  options.log.info('the agent RPC is open', { host, port: door.port });
  return door;
}

/** Serf's agent RPC: `serf members`, `serf event` … work against this node. See docs/wire.md. */
export class AgentRpcServer {
  readonly #options: AgentServerOptions;
  readonly #sockets = new Set<Socket>();
  #server: Server | null = null;

  constructor(options: AgentServerOptions) {
    this.#options = options;
  }

  /** The port it listens on; 0 before it does. */
  get port(): number {
    const address = this.#server?.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /** Rejects with INVALID_CONFIG when the address cannot be had. */
  async start(): Promise<void> {
    const { host, port, log } = this.#options;
    const server = createServer((socket) => {
      this.#serve(socket).catch((error: unknown) => {
        const problem = toMusterError(error).message;
        log.debug('a connection to the agent RPC ended', { problem });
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

  /** Closes every connection. Idempotent; legal before start. */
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
        log.warn('a client of the agent RPC reads too slowly and was cut off');
      },
    });
    const cancelDeadline = clock.after(rpcLimits.authenticateMs, () => {
      if (!session.isAuthenticated) socket.destroy();
    });
    try {
      await this.#converse(socket, session);
      await this.#letClientClose(socket);
      socket.end();
    } finally {
      cancelDeadline();
      session.close();
      this.#sockets.delete(socket);
      if (!socket.writableEnded) socket.destroy();
    }
  }

  /** Serf's own client forgets the last answer when the connection ends right behind it. */
  async #letClientClose(socket: Socket): Promise<void> {
    if (socket.readableEnded || socket.destroyed) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#options.clock.after(rpcLimits.goodbyeMs, resolve);
    socket.once('end', resolve).once('close', resolve).resume();
    await promise;
    cancel();
  }

  /** Answers one request after the other until the client goes or sends something unreadable. */
  async #converse(socket: Socket, session: Session): Promise<void> {
    const { log } = this.#options;
    const decoder = new RequestDecoder();
    // A socket without an encoding gives bytes.
    const chunks: AsyncIterable<Uint8Array> = socket.iterator({ destroyOnReturn: false });
    for await (const chunk of chunks) {
      decoder.push(chunk);
      for (;;) {
        const next = decoder.next(
          session.isAuthenticated ? rpcLimits.requestBytesMax : rpcLimits.strangersRequestBytesMax,
        );
        if (next === undefined) break;
        if (next.type === 'request') {
          if (await session.handle(next.request)) continue;
        } else if (next.type === 'unknown') {
          session.refuse(next.seq, 'Unsupported command');
        } else {
          log.warn('a client of the agent RPC is not understood', { problem: next.problem });
        }
        return;
      }
    }
  }
}
