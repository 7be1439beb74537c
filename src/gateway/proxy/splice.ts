import type { Socket } from 'node:net';

/**
 * Passes on what either end says, no faster than the other takes it. Both end together. Returns what parts
 * them again, so that neither ends with the other.
 * @param look sees first what `one` says, and may change it in place. False: it is not for `other`
 */
export function splice(
  one: Socket,
  other: Socket,
  look: (bytes: Buffer) => boolean = () => true,
): () => void {
  for (const socket of [one, other]) socket.removeAllListeners('data').removeAllListeners('drain');
  const partings = [passOn(one, other, look), passOn(other, one, () => true)];
  return () => {
    for (const part of partings) part();
  };
}

function passOn(from: Socket, to: Socket, look: (bytes: Buffer) => boolean): () => void {
  const data = (bytes: Buffer) => {
    if (look(bytes) && !to.write(bytes)) from.pause();
  };
  const drain = () => from.resume();
  const end = () => to.end();
  const close = () => {
    // What was said last is still on its way.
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
