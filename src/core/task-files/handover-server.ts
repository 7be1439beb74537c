/** The controller's end of model/handover.ts. A command connects before its request, so no call waits. */
import { closeSync, fstatSync, readSync, rmSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import { portableSystem } from '../../lib/operating-system.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import {
  acceptUnixSocket,
  listenUnixSocket,
  receiveMessage,
  sendMessage,
} from '../../lib/system/descriptor-passing.ts';
import { handoverPathOf, handoverTokenBytes } from './model/handover.ts';
import type { FileHandover } from './ports/blobs.ts';
import { streamOf } from './read-descriptors.ts';

/** Further connections are closed, and their commands send the content instead. */
const waitingMax = 64;
/** A connection without a request is closed after one to two of these intervals, which releases its file. */
const sweepMs = 30_000;

class Connection implements Disposable {
  readonly socket: number;
  file: number | undefined;
  #hasMessage = false;
  #token = '';

  constructor(socket: number) {
    this.socket = socket;
  }

  hasToken(token: string): boolean {
    if (!this.#hasMessage) {
      const message = receiveMessage(this.socket);
      if (typeof message !== 'object') return false;
      [this.#hasMessage, this.file] = [true, message.fd];
    }
    try {
      const bytes = Buffer.alloc(handoverTokenBytes);
      this.#token ||= bytes.toString('latin1', 0, readSync(this.socket, bytes));
      return this.#token === token;
    } catch {
      // The token has not arrived yet.
      return false;
    }
  }

  [Symbol.dispose](): void {
    closeSync(this.socket);
    if (this.file !== undefined) closeSync(this.file);
  }
}

export class HandoverServer implements FileHandover {
  readonly #path: string | undefined;
  readonly #clock: Clock;
  readonly #waiting = new Set<Connection>();
  #listener: number | undefined;
  #cancelSweep = () => {};

  constructor(apiSocketPath: string, clock: Clock) {
    this.#path = portableSystem === null ? handoverPathOf(apiSocketPath) : undefined;
    this.#clock = clock;
  }

  start(): void {
    if (this.#path === undefined) return;
    try {
      rmSync(this.#path, { force: true });
      this.#listener = listenUnixSocket(this.#path);
      this.#sweep([]);
    } catch {
      // Without the socket, commands send the content over HTTP.
    }
  }

  stop(): void {
    this.#cancelSweep();
    this.#close([...this.#waiting]);
    if (this.#listener === undefined || this.#path === undefined) return;
    closeSync(this.#listener);
    this.#listener = undefined;
    rmSync(this.#path, { force: true });
  }

  async receive<Result>(
    token: string,
    use: (content: Readable) => Promise<Result>,
  ): Promise<Result> {
    using connection = this.#take(token);
    const fd = connection?.file;
    if (!connection || fd === undefined || !fstatSync(fd).isFile())
      throw new MusterError('NOT_FOUND', 'no regular file was passed with this token');
    // The connection owns the descriptor.
    const open = async () => [{ fd, [Symbol.dispose]() {} }];
    const { body } = streamOf(
      { open },
      [{ path: 'an input', sizeBytes: fstatSync(fd).size, mode: 0 }],
      false,
    );
    body.on('copied', (bytes: number) => sendMessage(connection.socket, { byte: bytes >> 20 }));
    return await use(body).finally(() => body.destroy());
  }

  send(token: string, fd: number): boolean {
    using connection = this.#take(token);
    return connection !== undefined && sendMessage(connection.socket, { byte: 0, fd });
  }

  #take(token: string): Connection | undefined {
    this.#accept();
    const found = this.#waiting.values().find((connection) => connection.hasToken(token));
    if (found) this.#waiting.delete(found);
    return found;
  }

  #accept(): void {
    while (this.#listener !== undefined) {
      const socket = acceptUnixSocket(this.#listener);
      if (socket === undefined) return;
      if (this.#waiting.size < waitingMax) this.#waiting.add(new Connection(socket));
      else closeSync(socket);
    }
  }

  #sweep(expired: readonly Connection[]): void {
    this.#close(expired);
    this.#accept();
    const waiting = [...this.#waiting];
    this.#cancelSweep = this.#clock.after(sweepMs, () => this.#sweep(waiting));
  }

  #close(connections: readonly Connection[]): void {
    for (const connection of connections)
      if (this.#waiting.delete(connection)) connection[Symbol.dispose]();
  }
}
