import { type IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { MusterError } from '../../lib/errors.ts';
import type { Channel, ChannelAcceptor } from '../../lib/ports/network.ts';
import type { App } from './app-types.ts';
import { watchRights } from './streams.ts';

/** A connection that its client wants to use for something else than HTTP. */
export interface Upgrade {
  readonly socket: Duplex;
  /** What has already been read of it. */
  readonly head: Buffer;
}

const upgrades = new WeakMap<IncomingMessage, Upgrade>();

export function isWebSocket({ headers }: IncomingMessage): boolean {
  return headers.upgrade?.toLowerCase() === 'websocket';
}

/**
 * Sends the request through the same hooks, checks and routes as any other, so that it is refused with the
 * same answers. A route that wants the connection takes it with `upgradeOf`.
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
  // An HTTP server upgrades the sockets of its own connections.
  response.assignSocket(socket as typeof request.socket);
  response.once('finish', () => socket.end());
  app.routing(request, response);
}

/** Takes the connection from HTTP. Throws INVALID_ARGUMENT when the client did not offer it. */
export function upgradeOf({ raw }: FastifyRequest, reply: FastifyReply): Upgrade {
  const upgrade = upgrades.get(raw);
  if (upgrade === undefined) {
    throw new MusterError('INVALID_ARGUMENT', 'this is for WebSockets only', {
      suggestion: 'at a terminal: muster attach TASK, or muster shell NODE',
    });
  }
  upgrades.delete(raw);
  reply.hijack();
  reply.raw.detachSocket(raw.socket);
  return upgrade;
}

/** Did the client ask for a WebSocket, and is the connection still to be taken? */
export function isUpgrade({ raw }: FastifyRequest): boolean {
  return upgrades.has(raw);
}

/** Completes the handshake. The channel is closed when the door stops. */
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
  const stopWatching = watchRights(request, close);
  void channel.closed.then(() => {
    stopWatching();
    stopping.removeEventListener('abort', close);
  });
  if (stopping.aborted) close();
  return channel;
}
