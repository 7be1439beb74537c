/**
 * Passes a socket from the daemon to the privileged process, which gives it to a process that it starts.
 *
 * The daemon connects, sends the socket with a tag, and then makes the call that names the tag. Connections
 * and calls arrive in the same order, so the handler finds the socket without waiting.
 */
import { closeSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { Directory } from '../lib/linux/directory.ts';
import { type Descriptor, descriptor } from '../lib/linux/mount-api.ts';
import {
  acceptUnixSocket,
  connectUnixSocket,
  listenUnixSocket,
  receiveMessage,
  sendMessage,
  tooManyFiles,
} from '../lib/system/descriptor-passing.ts';
import { serviceUids } from '../lib/system/service-users.ts';
import { handoverSocketPath } from './paths.ts';

let lastTag = 0;

/** Returns the tag. The caller must make its call before it next waits. */
export function offerSocket(home: string, fd: number): number {
  const connection = connectUnixSocket(handoverSocketPath(home));
  if (connection === undefined) throw tooManyFiles();
  lastTag = (lastTag + 1) % 256;
  const isSent = sendMessage(connection, { byte: lastTag, fd });
  closeSync(connection);
  if (!isSent) throw tooManyFiles();
  return lastTag;
}

/** The privileged process's end, for one session. */
export class OfferedSockets {
  readonly #path: string;
  #listener: number | undefined;

  constructor(home: string) {
    this.#path = handoverSocketPath(home);
  }

  async listen(): Promise<void> {
    using run = Directory.open(dirname(this.#path));
    await run.remove(basename(this.#path));
    this.close();
    this.#listener = listenUnixSocket(this.#path, serviceUids.daemon);
  }

  /** Discards the earlier offers, whose calls were rejected before they reached a handler. */
  take(tag: number): Descriptor {
    for (;;) {
      const connection =
        this.#listener === undefined ? undefined : acceptUnixSocket(this.#listener);
      if (connection === undefined) throw tooManyFiles();
      const message = receiveMessage(connection);
      closeSync(connection);
      if (typeof message !== 'object' || message.fd === undefined) continue;
      if (message.byte === tag) return descriptor(message.fd);
      closeSync(message.fd);
    }
  }

  close(): void {
    if (this.#listener !== undefined) closeSync(this.#listener);
    this.#listener = undefined;
  }
}
