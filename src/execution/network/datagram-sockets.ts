/** UDP sockets that are made from descriptors. */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { writeSync } from 'node:fs';
import type { Flow, FlowHandlers } from '../../lib/ports/network.ts';

/** Takes ownership of the descriptor of a bound IPv4 socket. */
export async function udpSocketOf(fd: number): Promise<Socket> {
  const socket = createSocket('udp4').on('error', () => undefined);
  await once(socket.bind({ fd }), 'listening');
  return socket;
}

/** Takes ownership of the descriptor of a connected socket. */
export async function flowOf(fd: number, handlers: FlowHandlers): Promise<Flow> {
  const socket = await udpSocketOf(fd);
  socket.on('message', (bytes) => handlers.received(bytes)).on('error', () => handlers.failed());
  let isOpen = true;
  return {
    send(bytes) {
      try {
        if (isOpen) writeSync(fd, bytes);
      } catch (error) {
        if (error instanceof Error && 'code' in error && error.code === 'ECONNREFUSED')
          handlers.failed();
      }
    },
    close() {
      if (isOpen) socket.close();
      isOpen = false;
    },
  };
}

/** Sends a datagram, or drops it if the socket is closed, its buffer is full or the peer is invalid. */
export function sendTo(
  socket: Socket,
  { address, port }: { readonly address: string; readonly port: number },
  bytes: Uint8Array,
): void {
  try {
    if (socket.getSendQueueSize() < sendQueueBytesMax) socket.send(bytes, port, address, () => {});
  } catch {
    // Datagrams may be lost.
  }
}

const sendQueueBytesMax = 1 << 20;
