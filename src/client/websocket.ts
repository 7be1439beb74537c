import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { WebSocket } from 'ws';
import { CookieRedactor } from '../gateway/model/cookie-redactor.ts';
import { MusterError } from '../lib/errors.ts';
import { endOfBytes } from '../tasks/terminals/model/control.ts';
import { wholeText } from './http-connections.ts';
import { apiPath, type Transport } from './transport.ts';

/**
 * Resolves once it is open; until then nothing of what it says is lost to who listens already. Rejects as
 * every call does.
 */
export async function opened(transport: Transport, socket: WebSocket): Promise<WebSocket> {
  const { promise, resolve, reject } = Promise.withResolvers<WebSocket>();
  socket.once('open', () => resolve(socket));
  socket.once('error', (error) => reject(transport.failure(error)));
  socket.once('unexpected-response', (_request: ClientRequest, response: IncomingMessage) => {
    void wholeText(response).then(
      (body) => reject(transport.refusal(response.statusCode ?? 0, body)),
      reject,
    );
  });
  return await promise;
}

/**
 * Carries a connection to a port of a running task, until both sides have ended it. Rejects with
 * UNAVAILABLE when there is none.
 * @param port its name in the spec; absent: the first
 */
export async function carryTo(
  transport: Transport,
  taskId: string,
  port: string | undefined,
  connection: Duplex,
): Promise<void> {
  const path = apiPath('tasks', taskId, 'connect');
  const socket = await transport.webSocket(path, port === undefined ? {} : { port });
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  socket.on('message', (data: Buffer, isBinary: boolean) => {
    if (isBinary) {
      socket.pause();
      return void connection.write(data, () => socket.resume());
    }
    const said = data.toString('utf8');
    if (said === endOfBytes) return void connection.end();
    reject(new MusterError('UNAVAILABLE', 'there is no connection', { details: said }));
  });
  socket.on('close', () => resolve());
  connection.on('error', () => socket.close());
  connection.on('close', () => socket.close());
  await opened(transport, socket);
  const send = (message: Buffer | string) =>
    new Promise<void>((sent) => {
      socket.send(message, { binary: typeof message !== 'string' }, () => sent());
    });
  // A browser may be at the other end.
  const hider = new CookieRedactor();
  try {
    // A socket without an encoding yields buffers.
    for await (const bytes of connection as AsyncIterable<Buffer>) {
      hider.hide(bytes);
      await send(bytes);
    }
    await send(endOfBytes);
  } catch {
    // Whoever was here is gone.
  }
  await promise;
}
