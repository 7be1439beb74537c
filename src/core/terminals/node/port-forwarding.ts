/** The node's side of port forwarding: connects a task's port to the controller, or to the client. */
import type { Duplex } from 'node:stream';
import { finished } from 'node:stream/promises';
import { errorText } from '../../../lib/errors.ts';
import type { Channel } from '../../../lib/ports/network.ts';
import { connectedMessage, endOfBytes, messagesOf } from '../model/control.ts';
import type { TicketListener } from '../ports.ts';

/**
 * Relays a socket over a channel, with half-close, until the socket fails or the channel closes. The client
 * closes the channel, because only it knows when the last data has arrived. Never rejects.
 */
async function relayConnection(socket: Duplex, channel: Channel): Promise<void> {
  channel.receive(async (message) => {
    // A text message signals EOF.
    if (typeof message === 'string') return void socket.end();
    await new Promise<void>((resolve) => socket.write(message, () => resolve()));
  });
  const sendAll = async () => {
    // A socket without an encoding yields buffers.
    for await (const bytes of socket.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>)
      for (const message of messagesOf(bytes)) await channel.send(message);
    await channel.send(endOfBytes);
    await finished(socket);
    await channel.closed;
  };
  socket.on('error', () => {});
  await Promise.race([sendAll().catch(() => undefined), channel.closed]);
  socket.destroy();
}

/**
 * Connects the holder of the ticket to the port. The connection ends with the channel, so the
 * controller's permission checks and quotas apply to it too. Never rejects.
 */
async function serveDirectly(
  { accepted }: TicketListener,
  connect: () => Promise<Duplex>,
  channel: Channel,
): Promise<void> {
  const client = await accepted;
  if (client === null) return;
  const ended = finished(client).catch(() => undefined);
  const socket = await connect().catch(() => null);
  if (socket !== null) {
    socket.on('error', () => client.end());
    client.pipe(socket).pipe(client);
    await Promise.race([ended, channel.closed]);
    socket.destroy();
  }
  client.destroy();
}

/** How to offer a direct connection. */
export interface DirectAccess {
  /** The address at which clients reach this node. */
  readonly host: string;
  listen(): Promise<TicketListener>;
}

/** Handles a `connection_request`. Errors are sent to the client as a text message. */
export async function serveConnection(
  dial: () => Promise<Channel>,
  connect: () => Promise<Duplex>,
  direct: DirectAccess | null,
  confirms = false,
): Promise<void> {
  const channel = await dial();
  // Without a listener, the client uses the relay.
  const listener = await direct?.listen().catch(() => undefined);
  const served = listener && serveDirectly(listener, connect, channel);
  try {
    if (listener) await channel.send(JSON.stringify({ host: direct?.host, ...listener.offer }));
    const socket = await connect();
    if (confirms) void channel.send(connectedMessage);
    await relayConnection(socket, channel);
  } catch (error) {
    await channel.send(errorText(error));
  }
  listener?.close();
  // The direct connection may still be delivering the last output of a task that has exited.
  await served;
  channel.close();
}
