/**
 * An RPC channel that can also pass open files, so that their content does not travel as messages.
 *
 * The two processes share one Unix socket for descriptors. Its first message carries a second socket, for
 * the calls. A call or a result refers to a descriptor by its number in the order of sending.
 */
import { closeSync } from 'node:fs';
import { Socket } from 'node:net';
import { type Descriptor, descriptor } from '../linux/mount-api.ts';
import {
  createSocketPair,
  receiveMessage,
  sendMessage,
  tooManyFiles,
} from '../system/descriptor-passing.ts';
import { RpcChannel } from './channel.ts';
import type { Operations } from './operations.ts';

/** Passes descriptors to and from one peer. */
export interface Descriptors {
  /** Disposes of the file and returns its number, or returns undefined if the peer must `receive` first. */
  send(file: Descriptor): number | undefined;
  /** Makes room for the peer to send more. */
  receive(): void;
  /** Returns a descriptor that the peer has sent. Throws if there is none with this number. */
  take(number: number): Descriptor;
}

export interface DescriptorChannel<Remote extends Operations> {
  readonly channel: RpcChannel<Remote>;
  readonly descriptors: Descriptors;
}

/** Limits the descriptors with which a compromised peer can fill this process's table. */
const untakenMax = 512;

/** Holds the descriptors that have arrived. By itself, it connects two ends in the same process. */
export class HeldDescriptors implements Descriptors {
  protected readonly held = new Map<number, Descriptor>();
  protected sentCount = 0;

  send(file: Descriptor): number | undefined {
    this.held.set(++this.sentCount, file);
    return this.sentCount;
  }

  receive(): void {
    // `send` has delivered everything.
  }

  take(number: number): Descriptor {
    this.receive();
    const file = this.held.get(number);
    this.held.delete(number);
    if (file) return file;
    throw tooManyFiles();
  }
}

class SocketDescriptors extends HeldDescriptors {
  #socket: number | undefined;
  #receivedCount = 0;

  constructor(socket: number) {
    super();
    this.#socket = socket;
  }

  override send(file: Descriptor): number | undefined {
    if (this.#socket === undefined || !sendMessage(this.#socket, { byte: 0, fd: file.fd }))
      return undefined;
    file[Symbol.dispose]();
    return ++this.sentCount;
  }

  override receive(): void {
    for (let left = untakenMax - this.held.size; left > 0 && this.#socket !== undefined; left--) {
      const message = receiveMessage(this.#socket);
      if (typeof message !== 'object') return;
      this.#receivedCount += 1;
      if (message.fd !== undefined) this.held.set(this.#receivedCount, descriptor(message.fd));
    }
  }

  close(): void {
    if (this.#socket !== undefined) closeSync(this.#socket);
    this.#socket = undefined;
    for (const file of this.held.values()) file[Symbol.dispose]();
    this.held.clear();
  }
}

/**
 * Opens the caller's end.
 * @param start Gives the socket to the peer. The socket is closed when the promise settles.
 */
export async function connectWithDescriptors<Remote extends Operations, Started>(
  peer: string,
  start: (socket: number) => Promise<Started>,
): Promise<DescriptorChannel<Remote> & { readonly started: Started }> {
  using theirs = new DisposableStack();
  using ours = new DisposableStack();
  const pair = () => {
    const sockets = createSocketPair();
    if (!sockets) throw tooManyFiles();
    return [ours.adopt(sockets[0], closeSync), theirs.adopt(sockets[1], closeSync)] as const;
  };
  const [files, theirFiles] = pair();
  const [calls, theirCalls] = pair();
  if (!sendMessage(files, { byte: 0, fd: theirCalls })) throw tooManyFiles();
  const started = await start(theirFiles);
  ours.move();
  const socket = new Socket({ fd: calls, readable: true, writable: true });
  const channel = new RpcChannel<Remote>({ input: socket, output: socket, peer });
  const descriptors = new SocketDescriptors(files);
  void channel.closed.then(() => descriptors.close());
  return { channel, descriptors, started };
}

/** Opens the peer's end, from the socket that `connectWithDescriptors` passed to `start`. */
export function acceptWithDescriptors(fd: number): { socket: Socket; descriptors: Descriptors } {
  const first = receiveMessage(fd);
  if (typeof first !== 'object' || first.fd === undefined) throw tooManyFiles();
  const socket = new Socket({ fd: first.fd, readable: true, writable: true });
  return { socket, descriptors: new SocketDescriptors(fd) };
}
