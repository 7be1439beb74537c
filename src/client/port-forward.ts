/** Tunnels connections to the ports of tasks. */
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { connectedMessage, endOfBytes, messagesOf } from '../core/terminals/model/control.ts';
import { MusterError } from '../lib/errors.ts';
import { apiPath, type Transport } from './transport.ts';
import { keepAlive, waitUntilOpen } from './websocket.ts';

export interface ForwardOptions {
  /** Called when the port has accepted the connection. */
  onConnect?(this: void): void;
}

/**
 * Tunnels a connection to a port of a running task until both sides close. Rejects with UNAVAILABLE
 * if the port cannot be reached.
 * @param port A name from the task spec, or any number. Defaults to the first declared port.
 */
export async function forwardToTaskPort(
  transport: Transport,
  taskId: string,
  port: string | undefined,
  connection: Duplex,
  { onConnect }: ForwardOptions = {},
): Promise<void> {
  const path = apiPath('tasks', taskId, 'connect');
  const socket = await transport.webSocket(path, {
    ...(port !== undefined && { port }),
    ...(onConnect && { confirm: true }),
  });
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  // A reset keeps the local peer from taking a truncated stream for a complete one.
  promise.catch(() =>
    connection instanceof Socket ? connection.resetAndDestroy() : connection.destroy(),
  );
  socket.on('message', (data: Buffer, isBinary: boolean) => {
    if (isBinary) {
      if (!connection.destroyed && !connection.write(data)) socket.pause();
      return;
    }
    const text = data.toString('utf8');
    if (text === connectedMessage) return onConnect?.();
    if (text === endOfBytes) return void connection.end(() => socket.resume());
    reject(new MusterError('UNAVAILABLE', 'cannot connect to the task port', { details: text }));
  });
  socket.on('close', () => {
    if (connection.writableEnded) connection.end(() => connection.destroy());
    else reject(new MusterError('UNAVAILABLE', 'the connection to the task port was lost'));
  });
  connection.on('error', () => {}).on('close', () => resolve());
  connection.on('drain', () => socket.resume());
  if (connection.destroyed) resolve();
  keepAlive(await waitUntilOpen(transport, socket));
  const send = (message: Uint8Array | string) =>
    new Promise<void>((sent) => {
      socket.send(message, { binary: typeof message !== 'string' }, () => sent());
    });
  try {
    // A socket without an encoding yields buffers.
    for await (const bytes of connection.iterator({
      destroyOnReturn: false,
    }) as AsyncIterable<Buffer>) {
      for (const message of messagesOf(bytes)) await send(message);
    }
    await send(endOfBytes);
  } catch {
    // The local peer has disconnected.
  }
  await promise.finally(() => {
    socket.resume();
    socket.close();
  });
}
