/**
 * Passes descriptors from the daemon to the privileged process: a socket for a process that it starts, or
 * the inputs of an item.
 *
 * The daemon connects, sends the descriptors with a tag, and then makes the call that names the tag.
 * Connections and calls arrive in the same order, so the handler finds them without waiting.
 */
import { closeSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { taskLimits } from '../domain/tasks/limits.ts';
import { Directory } from '../lib/linux/directory.ts';
import { type Descriptor, descriptor } from '../lib/linux/mount-api.ts';
import type { Clock } from '../lib/ports/clock.ts';
import { pause } from '../lib/system/clock.ts';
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

const offerRetryMs = 20;
const offerTriesMax = 250;

let lastTag = 0;

/** Returns the tag. The caller must make its call before it next waits. */
export function offerSocket(home: string, fd: number): number {
  return offer(home, [fd]) ?? throwTooManyFiles();
}

/** Offers the descriptors and makes the call. It waits while a burst of offers fills the socket's backlog. */
export async function callWithDescriptors<Result>(
  home: string,
  clock: Clock,
  fds: readonly number[],
  call: (tag: number) => Promise<Result>,
): Promise<Result> {
  for (let tries = 0; tries < offerTriesMax; tries++) {
    const tag = offer(home, fds);
    if (tag !== undefined) return await call(tag);
    await pause(clock, offerRetryMs);
  }
  throw tooManyFiles();
}

function offer(home: string, fds: readonly number[]): number | undefined {
  const connection = connectUnixSocket(handoverSocketPath(home));
  if (connection === undefined) return undefined;
  lastTag = (lastTag + 1) % 256;
  const isSent = fds.every((fd) => sendMessage(connection, { byte: lastTag, fd }));
  closeSync(connection);
  return isSent ? lastTag : throwTooManyFiles();
}

function throwTooManyFiles(): never {
  throw tooManyFiles();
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

  take(tag: number): Descriptor {
    const [first = throwTooManyFiles(), ...others] = this.takeAll(tag);
    for (const other of others) other[Symbol.dispose]();
    return first;
  }

  /** Discards the earlier offers, whose calls were rejected before they reached a handler. */
  takeAll(tag: number): readonly Descriptor[] {
    for (;;) {
      const connection =
        this.#listener === undefined ? undefined : acceptUnixSocket(this.#listener);
      if (connection === undefined) throw tooManyFiles();
      const taken: Descriptor[] = [];
      let isWanted = false;
      while (taken.length < taskLimits.smallFilesMax) {
        const message = receiveMessage(connection);
        if (typeof message !== 'object') break;
        isWanted = message.byte === tag;
        if (message.fd === undefined) break;
        taken.push(descriptor(message.fd));
      }
      closeSync(connection);
      if (isWanted) return taken;
      for (const each of taken) each[Symbol.dispose]();
    }
  }

  close(): void {
    if (this.#listener !== undefined) closeSync(this.#listener);
    this.#listener = undefined;
  }
}
