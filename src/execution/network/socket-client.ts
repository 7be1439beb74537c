/**
 * Gives the daemon and the gateway access to attempts' network namespaces, which they cannot enter.
 *
 * The client is connecting or connected. Requests wait in a queue until there is a connection with room
 * for them. If the connection is lost, unanswered requests return to the queue, so callers do not notice
 * that the privileged process was replaced.
 */

import { closeSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { clearTimeout, setTimeout } from 'node:timers';
import type { Protocol } from '../../domain/runtimes/network-mode.ts';
import { MusterError } from '../../lib/errors.ts';
import type { LinkedNetwork } from '../../lib/ports/network.ts';
import {
  connectUnixSocket,
  type DescriptorMessage,
  receiveMessage,
} from '../../lib/system/descriptor-passing.ts';
import { presentableAddress } from './model.ts';
import {
  AttemptNetworks,
  type NetworkAccess,
  notListeningError,
  type ShareSockets,
} from './network-namespaces.ts';
import { noProjectSocket } from './projects/sockets.ts';
import {
  networkSocketPath,
  replyStatus,
  requestsInFlightMax,
  type SocketClientRole,
} from './socket-protocol.ts';

/** How long a request waits for its reply, including the time to replace the privileged process. */
const requestMsMax = 10_000;
const reconnectMs = 100;
/** Interval and number of the checks for the server's first message. */
const greetingPollMs = 5;
const greetingPollsMax = 1000;
const queuedMax = 16_384;

interface Request {
  readonly line: string;
  settle(reply: DescriptorMessage): void;
  isExpired: boolean;
}

/** Stays connected until it is closed, but keeps the process alive only while a request is pending. */
export class NetworkSocketClient implements NetworkAccess {
  readonly #path: string;
  /** Used only to read the recorded port mappings and links, which needs no privileges. */
  readonly #records: AttemptNetworks;
  #queued = new Set<Request>();
  #inFlight: Request[] = [];
  #connection: { readonly fd: number; readonly notifications: Socket } | null = null;
  #isClosed = false;

  readonly shares: ShareSockets = {
    listenForRelays: async () => shareSocketOf(await this.#request('relays')),
    connectToExport: async (id, nodeId) => {
      const reply = await this.#request(`export ${id} ${nodeId}`);
      return reply.byte === replyStatus.revoked ? 'revoked' : shareSocketOf(reply);
    },
  };

  constructor(home: string, role: SocketClientRole, path = networkSocketPath(home, role)) {
    this.#path = path;
    this.#records = new AttemptNetworks(home);
    this.#connect();
  }

  has(number: number): boolean {
    return this.#records.has(number);
  }

  targetOf(number: number) {
    return this.#records.targetOf(number);
  }

  linkedNetworks(): readonly LinkedNetwork[] {
    return this.#records.linkedNetworks();
  }

  watch(changed: () => void): void {
    this.#records.watch(changed);
  }

  get projects() {
    return this.#records.projects;
  }

  async openProjectSocket(kind: string, id: string): Promise<number> {
    const { fd } = await this.#request(`project ${kind} ${id}`);
    if (fd !== undefined) return fd;
    throw noProjectSocket(kind);
  }

  async connect(
    number: number,
    protocol: Protocol = 'tcp',
    client?: string,
  ): Promise<number | undefined> {
    const port = this.#records.targetOf(number)?.port;
    if (port === undefined) return undefined;
    const from = presentableAddress(client);
    const { byte, fd } = await this.#request(
      `connect ${number}${protocol === 'udp' ? ' udp' : ''}${from ? ` ${from}` : ''}`,
    );
    if (fd === undefined && byte !== replyStatus.notMapped) throw notListeningError(port);
    return fd;
  }

  async listen(network: string, service: string): Promise<number> {
    const { fd } = await this.#request(`listen ${network} ${service}`);
    if (fd !== undefined) return fd;
    throw new MusterError('UNAVAILABLE', `cannot listen for the linked service ${service}`);
  }

  close(): void {
    this.#isClosed = true;
    this.#connection?.notifications.destroy();
  }

  #request(line: string): Promise<DescriptorMessage> {
    if (this.#queued.size >= queuedMax) return Promise.reject(unavailableError());
    const { promise, resolve, reject } = Promise.withResolvers<DescriptorMessage>();
    const timer = setTimeout(() => {
      request.isExpired = true;
      this.#queued.delete(request);
      reject(unavailableError());
    }, requestMsMax);
    const request: Request = {
      line: `${line}\n`,
      isExpired: false,
      settle(reply) {
        clearTimeout(timer);
        resolve(reply);
      },
    };
    this.#queued.add(request);
    this.#sendQueued();
    return promise;
  }

  #sendQueued(): void {
    const connection = this.#connection;
    if (connection === null) return;
    let text = '';
    for (const request of this.#queued) {
      if (this.#inFlight.length === requestsInFlightMax) break;
      this.#queued.delete(request);
      this.#inFlight.push(request);
      text += request.line;
    }
    if (text !== '' && !tryWrite(connection.fd, text)) connection.notifications.destroy();
  }

  #connect(): void {
    if (this.#isClosed) return;
    const fd = connectUnixSocket(this.#path);
    if (fd === undefined) this.#reconnectLater();
    else this.#awaitGreeting(fd, greetingPollsMax);
  }

  #reconnectLater(): void {
    setTimeout(() => this.#connect(), reconnectMs).unref();
  }

  #awaitGreeting(fd: number, pollsLeft: number): void {
    const greeting = this.#isClosed ? 'closed' : receiveMessage(fd);
    if (greeting === undefined && pollsLeft > 0) {
      setTimeout(() => this.#awaitGreeting(fd, pollsLeft - 1), greetingPollMs).unref();
    } else if (typeof greeting === 'object' && greeting.fd !== undefined) {
      this.#useConnection(fd, new Socket({ fd: greeting.fd }));
    } else {
      closeSync(fd);
      this.#reconnectLater();
    }
  }

  #useConnection(fd: number, notifications: Socket): void {
    this.#connection = { fd, notifications };
    notifications
      .on('data', () => this.#readReplies(fd))
      .on('error', () => {})
      .once('close', () => {
        this.#connection = null;
        this.#readReplies(fd);
        closeSync(fd);
        const unanswered = this.#inFlight.filter(({ isExpired }) => !isExpired);
        this.#queued = new Set([...unanswered, ...this.#queued]);
        this.#inFlight = [];
        this.#reconnectLater();
      })
      .unref();
    this.#sendQueued();
  }

  #readReplies(fd: number): void {
    for (let reply = receiveMessage(fd); typeof reply === 'object'; reply = receiveMessage(fd)) {
      const request = this.#inFlight.shift();
      if (request?.isExpired === false) request.settle(reply);
      else if (reply.fd !== undefined) closeSync(reply.fd);
    }
    this.#sendQueued();
  }
}

/**
 * Returns whether the whole text was written. A short write counts as a failure, because the
 * requests in flight are far smaller than the socket's buffer.
 */
function tryWrite(fd: number, text: string): boolean {
  try {
    return writeSync(fd, text) === Buffer.byteLength(text);
  } catch {
    return false;
  }
}

function shareSocketOf({ fd }: DescriptorMessage): number {
  if (fd !== undefined) return fd;
  throw new MusterError('UNAVAILABLE', 'cannot open a socket for a served share');
}

function unavailableError(): MusterError {
  return new MusterError('UNAVAILABLE', 'the privileged process of this node does not respond', {
    suggestion: 'restart the node as root: muster system down, then muster system up',
  });
}
