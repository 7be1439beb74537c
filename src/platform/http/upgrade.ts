/** Routes WebSocket upgrade requests through the app and hands their connections to handlers. */
import { type IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { MusterError } from '../../lib/errors.ts';
import type { Channel, ChannelAcceptor } from '../../lib/ports/network.ts';
import type { App } from './app-types.ts';
import { watchPermissions } from './streams.ts';

/** A connection whose client has requested a protocol upgrade. */
export interface Upgrade {
  readonly socket: Duplex;
  /** Bytes that were already read after the request headers. */
  readonly head: Buffer;
}

const upgrades = new WeakMap<IncomingMessage, Upgrade>();

export function isWebSocket({ headers }: IncomingMessage): boolean {
  return headers.upgrade?.toLowerCase() === 'websocket';
}

/**
 * Runs an upgrade request through the normal hooks and routes, so that it gets the same checks and
 * error responses. A handler takes over the connection with `upgradeOf`.
 */
export function routeUpgrade(
  app: Pick<App, 'routing'>,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): void {
  socket.on('error', () => socket.destroy());
  upgrades.set(request, { socket, head });
  const response = new ServerResponse(request);
  response.shouldKeepAlive = false;
  // The upgraded socket is always one of the HTTP server's own connections.
  response.assignSocket(socket as typeof request.socket);
  response.once('finish', () => socket.end());
  app.routing(request, response);
}

/** Detaches the connection from HTTP. Throws INVALID_ARGUMENT if this is not an upgrade request. */
export function upgradeOf({ raw }: FastifyRequest, reply: FastifyReply): Upgrade {
  const upgrade = upgrades.get(raw);
  if (upgrade === undefined) {
    throw new MusterError('INVALID_ARGUMENT', 'this endpoint requires a WebSocket connection', {
      suggestion: 'from a terminal, use muster exec TASK or muster shell NODE',
    });
  }
  upgrades.delete(raw);
  reply.hijack();
  reply.raw.detachSocket(raw.socket);
  return upgrade;
}

/** Returns whether this is a WebSocket request whose connection has not been taken over yet. */
export function isUpgrade({ raw }: FastifyRequest): boolean {
  return upgrades.has(raw);
}

/**
 * Completes the handshake. The channel closes when the server stops or the caller loses permission.
 */
export async function acceptChannel(
  channels: ChannelAcceptor,
  request: FastifyRequest,
  reply: FastifyReply,
  stopping: AbortSignal,
): Promise<Channel> {
  const { socket, head } = upgradeOf(request, reply);
  const channel = await channels.accept(request.raw, socket, head);
  const close = () => channel.close();
  stopping.addEventListener('abort', close, { once: true });
  const stopWatching = watchPermissions(request, close);
  void channel.closed.then(() => {
    stopWatching();
    stopping.removeEventListener('abort', close);
  });
  if (stopping.aborted) close();
  return channel;
}
