/** Pipes two sockets into each other. */

import type { Socket } from 'node:net';
import { closeOnError } from './close-on-error.ts';

/**
 * Forwards data in both directions with backpressure. When one socket closes, so does the other.
 * Returns a function that detaches the sockets from each other without closing them.
 * @param inspect Inspects data from `one` first. Returns false to drop it.
 */
export function splice(
  one: Socket,
  other: Socket,
  inspect: (bytes: Buffer) => boolean = () => true,
): () => void {
  for (const socket of [one, other]) socket.removeAllListeners('data').removeAllListeners('drain');
  const detachers = [forward(one, other, inspect), forward(other, one, () => true)];
  return () => {
    for (const detach of detachers) detach();
  };
}

function forward(from: Socket, to: Socket, inspect: (bytes: Buffer) => boolean): () => void {
  const data = closeOnError(from, (bytes) => {
    if (inspect(bytes) && !to.write(bytes)) from.pause();
  });
  const drain = () => from.resume();
  const end = () => to.end();
  const close = () => {
    // Flush pending writes before closing.
    if (to.writableLength === 0) to.destroy();
    else to.end();
  };
  to.on('drain', drain);
  from.on('data', data).on('end', end).once('close', close).resume();
  return () => {
    to.off('drain', drain);
    from.off('data', data).off('end', end).off('close', close);
  };
}
