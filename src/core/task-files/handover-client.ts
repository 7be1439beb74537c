/** A command's end of model/handover.ts. */
import { randomUUID } from 'node:crypto';
import { closeSync, writeSync } from 'node:fs';
import { portableSystem } from '../../lib/operating-system.ts';
import {
  connectUnixSocket,
  receiveMessage,
  sendMessage,
} from '../../lib/system/descriptor-passing.ts';
import { type Handover, handoverPathOf } from './model/handover.ts';

/** See `OpenHandover`. */
export function openHandover(apiSocketPath: string, fd?: number): Handover | undefined {
  const path = handoverPathOf(apiSocketPath);
  if (portableSystem !== null || path === undefined) return undefined;
  const token = randomUUID();
  using held = new DisposableStack();
  try {
    const socket = connectUnixSocket(path);
    if (socket === undefined) return undefined;
    held.adopt(socket, closeSync);
    if (!sendMessage(socket, { byte: 0, ...(fd !== undefined && { fd }) })) return undefined;
    writeSync(socket, token);
    held.move();
    return handoverOn(socket, token);
  } catch {
    // The C library cannot be loaded, or the controller has just stopped.
    return undefined;
  }
}

function handoverOn(socket: number, token: string): Handover {
  const next = () => {
    const message = receiveMessage(socket);
    return message === 'closed' ? undefined : message;
  };
  return {
    token,
    takeProgress() {
      let bytes = 0;
      for (let message = next(); message; message = next()) bytes += message.byte << 20;
      return bytes;
    },
    takeFile: () => next()?.fd,
    [Symbol.dispose]: () => closeSync(socket),
  };
}
