/** The node's side of port forwarding: connects a TCP socket to a channel to the controller. */
import type { Duplex } from 'node:stream';
import { finished } from 'node:stream/promises';
import { toMusterError } from '../../../lib/errors.ts';
import type { Channel } from '../../../lib/ports/network.ts';
import { endOfBytes } from '../model/control.ts';

/**
 * Relays a socket over a channel, with half-close, until both directions end or the channel closes.
 * Never rejects.
 */
async function relayConnection(socket: Duplex, channel: Channel): Promise<void> {
  channel.receive(async (message) => {
    // A text message signals EOF.
    if (typeof message === 'string') return void socket.end();
    await new Promise<void>((resolve) => socket.write(message, () => resolve()));
  });
  const sent = (async () => {
    // A socket without an encoding yields buffers.
    for await (const bytes of socket as AsyncIterable<Buffer>) await channel.send(bytes);
    await channel.send(endOfBytes);
  })().catch(() => undefined);
  const done = Promise.all([sent, finished(socket).catch(() => undefined)]);
  await Promise.race([done, channel.closed]);
  socket.destroy();
  channel.close();
}

/** Handles a `connection_request`. Errors are sent to the client as a text message. */
export async function serveConnection(
  dial: () => Promise<Channel>,
  connect: () => Promise<Duplex>,
): Promise<void> {
  const channel = await dial();
  try {
    await relayConnection(await connect(), channel);
  } catch (error) {
    await channel.send(toMusterError(error).message);
    channel.close();
  }
}
