/** Reads the greeting at the start of a connection. */
import type { Socket } from 'node:net';

/**
 * Reads up to and including `end`, or returns null if that does not arrive. Leaves the socket paused, so
 * that no data is lost. `rest` has the bytes that arrived after `end`.
 */
export async function readHead(
  socket: Socket,
  end: string,
  bytesMax: number,
  timeoutMs: number,
): Promise<{ readonly text: string; readonly rest: Buffer } | null> {
  const { promise, resolve } = Promise.withResolvers<void>();
  let received = Buffer.alloc(0);
  const onData = (bytes: Buffer) => {
    received = Buffer.concat([received, bytes]);
    if (received.includes(end) || received.length > bytesMax) resolve();
  };
  socket.on('data', onData).once('close', resolve);
  socket.setTimeout(timeoutMs, resolve);
  if (!socket.destroyed) await promise;
  socket.setTimeout(0);
  socket.pause();
  socket.off('data', onData).off('close', resolve).off('timeout', resolve);
  const length = received.indexOf(end) + end.length;
  return length < end.length
    ? null
    : { text: received.toString('latin1', 0, length), rest: received.subarray(length) };
}
