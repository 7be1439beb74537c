/**
 * The controller's registry of open control links, and of the HTTPS connections (callbacks) that it
 * has requested nodes to open back to it.
 */

import { randomUUID } from 'node:crypto';
import { isGateway } from '../../../domain/nodes/node-record.ts';
import type { NodeRole } from '../../../domain/nodes/node-roles.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { platformLimits } from '../../limits.ts';
import { type DroppedEntries, PendingLinkRequests } from '../api.ts';
import type {
  DataOf,
  LinkMessage,
  LinkRequestType,
  LinkResponse,
  MessageType,
  OutgoingMessage,
} from '../model/messages.ts';
import { type LinkProtocol, requiresTrust } from '../model/protocol.ts';

/** How long a node may take to connect back to the controller after being requested to. */
const callbackTimeoutMs = 10_000;

/**
 * How long a node's old link stays open after a new one replaces it, for messages still in flight.
 */
const replacedLinkGraceMs = 2000;

/** An open control link to a node. */
export interface LinkSession {
  readonly id: number;
  readonly address: string;
  /** Queues a message. Messages queued in the same tick are sent in one write. */
  send(draft: OutgoingMessage): void;
  close(): void;
}

/** The node at the other end of a link. An absent flag means false. */
interface LinkPeer {
  readonly name: string;
  readonly isUntrusted?: boolean;
  readonly isLent?: boolean;
  readonly roles?: readonly NodeRole[];
}

/** Sends messages and requests to nodes. Each node has at most one current link. */
export class Links {
  readonly protocol: LinkProtocol;
  readonly #sessions = new Map<string, LinkSession>();
  /** Replaced links that are still open, with their node ids and close timers. */
  readonly #replaced = new Map<LinkSession, { readonly nodeId: string; cancelTimer(): void }>();
  /** Messages queued for disconnected nodes, oldest first. */
  #queued: { readonly nodeId: string; readonly draft: OutgoingMessage }[] = [];
  readonly #clock: Clock;
  readonly #peerOf: (nodeId: string) => LinkPeer | undefined;
  readonly #requests: PendingLinkRequests;

  /** @param boot Distinguishes the request ids of this run of the controller from earlier ones. */
  constructor(deps: {
    readonly protocol: LinkProtocol;
    readonly clock: Clock;
    readonly boot: string;
    readonly peerOf: (nodeId: string) => LinkPeer | undefined;
    readonly onDropped?: ((dropped: DroppedEntries) => void) | undefined;
  }) {
    this.protocol = deps.protocol;
    this.#clock = deps.clock;
    this.#peerOf = deps.peerOf;
    this.#requests = new PendingLinkRequests(
      deps.protocol,
      (ms, run) => deps.clock.after(ms, run),
      deps.boot,
      deps.onDropped,
    );
  }

  get(nodeId: string): LinkSession | undefined {
    return this.#sessions.get(nodeId);
  }

  /** Whether the node is trusted enough to receive this type of message. */
  maySend(nodeId: string, kind: MessageType): boolean {
    const { roles = [], isUntrusted = false, isLent = false } = this.#peerOf(nodeId) ?? {};
    if (this.protocol.sentOnlyToGateways.has(kind)) return isGateway({ roles, isLent });
    return this.protocol.sentToUntrusted.has(kind) || !isUntrusted;
  }

  /** Whether the node is trusted enough to send this type of message. */
  mayAccept(nodeId: string, kind: MessageType): boolean {
    return this.protocol.acceptedFromUntrusted.has(kind) || !this.#peerOf(nodeId)?.isUntrusted;
  }

  /** The ids of the connected nodes. */
  get nodeIds(): readonly string[] {
    return [...this.#sessions.keys()];
  }

  /**
   * Makes this the node's current link and sends its queued messages. A previous link is closed
   * shortly.
   */
  add(nodeId: string, session: LinkSession): void {
    const older = this.#sessions.get(nodeId);
    this.#sessions.set(nodeId, session);
    if (older && older.id !== session.id) {
      const cancelTimer = this.#clock.after(replacedLinkGraceMs, () =>
        this.#closeReplacedLink(older),
      );
      this.#replaced.set(older, { nodeId, cancelTimer });
    }
    for (const { draft } of this.#queued.filter((one) => one.nodeId === nodeId))
      session.send(draft);
    this.#queued = this.#queued.filter((one) => one.nodeId !== nodeId);
  }

  #closeReplacedLink(session: LinkSession): void {
    this.#replaced.get(session)?.cancelTimer();
    if (this.#replaced.delete(session)) session.close();
  }

  /** Closes all replaced links now and cancels their timers. */
  closeReplaced(): void {
    for (const session of this.#replaced.keys()) this.#closeReplacedLink(session);
  }

  /** Unregisters a closed link. Does nothing if a newer link has replaced it. */
  forget(nodeId: string, sessionId: number): void {
    if (this.#sessions.get(nodeId)?.id !== sessionId) return;
    this.#sessions.delete(nodeId);
    this.#requests.closed(nodeId);
  }

  /** Closes all of the node's links, including replaced ones. */
  close(nodeId: string): void {
    for (const [link, owner] of this.#replaced)
      if (owner.nodeId === nodeId) this.#closeReplacedLink(link);
    const session = this.#sessions.get(nodeId);
    if (session === undefined) return;
    session.close();
    this.forget(nodeId, session.id);
  }

  /** Sends a message. Throws UNAVAILABLE if the node is not connected, or PERMISSION_DENIED. */
  sendTo(nodeId: string, draft: OutgoingMessage): void {
    if (!this.maySend(nodeId, draft.message_type)) throw requiresTrust(draft.message_type);
    const session = this.#sessions.get(nodeId);
    if (session === undefined) throw this.#notConnected(nodeId, draft.message_type);
    session.send(draft);
  }

  /**
   * Sends a message now, or when the node reconnects. The queue is bounded and lost on a restart.
   */
  sendOrQueue(nodeId: string, draft: OutgoingMessage): void {
    const session = this.#sessions.get(nodeId);
    if (session !== undefined) return session.send(draft);
    this.#queued.push({ nodeId, draft });
    if (this.#queued.length > platformLimits.offlineNodeMessagesMax) this.#queued.shift();
  }

  /** Sends a message to every connected node, without retries. */
  broadcast(draft: OutgoingMessage): void {
    for (const session of this.#sessions.values()) session.send(draft);
  }

  /** Rejects with the node's error, or with UNAVAILABLE if the node does not respond. */
  async request<Kind extends LinkRequestType>(
    nodeId: string,
    kind: Kind,
    data: DataOf<Kind>,
  ): Promise<LinkResponse<Kind>> {
    try {
      return await this.#requests.request(nodeId, kind, data, (draft) =>
        this.sendTo(nodeId, draft),
      );
    } catch (error) {
      // Do not pass on UNAUTHENTICATED from a node, because the client would take it to mean that its
      // own session has ended.
      if (!(error instanceof MusterError) || error.code !== 'UNAUTHENTICATED') throw error;
      const name = this.#peerOf(nodeId)?.name ?? 'the node';
      throw new MusterError('UNAVAILABLE', `${name} sent an invalid response`, { cause: error });
    }
  }

  /** Handles a message if it is the response to a pending request, and returns whether it was. */
  handleResponse(nodeId: string, message: LinkMessage): boolean {
    return this.#requests.acceptResponse(nodeId, message);
  }

  /** Creates a registry of pending callbacks from nodes. */
  calls<Payload>(): NodeCallbacks<Payload> {
    return new NodeCallbacks(this, this.#clock);
  }

  #notConnected(nodeId: string, kind: MessageType): MusterError {
    const name = this.#peerOf(nodeId)?.name ?? 'the node';
    return new MusterError('UNAVAILABLE', `${name} is not connected`, {
      suggestion:
        this.protocol.definitions[kind].offlineSuggestion ??
        'start Muster on that node and try again',
    });
  }
}

interface Pending<Payload> {
  readonly nodeId: string;
  onArrival(payload: Payload): void;
}

/**
 * Matches HTTPS callbacks from nodes, such as output streams and terminals, to their requests. The
 * controller never dials a worker: it sends a request with an id over the control link, and the
 * worker calls back with that id.
 */
export class NodeCallbacks<Payload> {
  readonly #links: Links;
  readonly #clock: Clock;
  readonly #pending = new Map<string, Pending<Payload>>();

  constructor(links: Links, clock: Clock) {
    this.#links = links;
    this.#clock = clock;
  }

  /**
   * Requests a callback and waits for it. Rejects with UNAVAILABLE if the node is not connected or
   * does not call back, or if the signal aborts.
   * @param requestFor Builds the request message from the callback's id.
   */
  async from(
    nodeId: string,
    requestFor: (callId: string) => OutgoingMessage,
    signal: AbortSignal,
    timeoutMs = callbackTimeoutMs,
  ): Promise<Payload> {
    const callId = randomUUID();
    const { promise, resolve, reject } = Promise.withResolvers<Payload>();
    const cancel = this.#clock.after(timeoutMs, () => reject(callbackTimeoutError(timeoutMs)));
    const abandon = () => reject(cancelledError());
    signal.addEventListener('abort', abandon, { once: true });
    this.#pending.set(callId, { nodeId, onArrival: resolve });
    try {
      signal.throwIfAborted();
      this.#links.sendTo(nodeId, requestFor(callId));
      return await promise;
    } finally {
      // Avoid an unhandled rejection if the promise is never awaited.
      promise.catch(() => undefined);
      cancel();
      signal.removeEventListener('abort', abandon);
      this.#pending.delete(callId);
    }
  }

  /** Throws NOT_FOUND unless this callback from this node is pending. */
  expect(callId: string, nodeId: string): void {
    if (this.#pending.get(callId)?.nodeId !== nodeId) throw unexpectedCallbackError();
  }

  /** Delivers a node's callback. Returns false if it is no longer pending. */
  deliver(callId: string, nodeId: string, payload: Payload): boolean {
    const pending = this.#pending.get(callId);
    if (pending?.nodeId !== nodeId) return false;
    this.#pending.delete(callId);
    pending.onArrival(payload);
    return true;
  }
}

function callbackTimeoutError(timeoutMs: number): MusterError {
  return new MusterError('UNAVAILABLE', 'the node did not connect back to the controller', {
    details: `no connection within ${timeoutMs / 1000} s`,
    suggestion:
      'check that the node can reach the controller over HTTPS and runs the same version of Muster',
  });
}

function cancelledError(): MusterError {
  return new MusterError('UNAVAILABLE', 'the request was cancelled');
}

export function unexpectedCallbackError(): MusterError {
  return new MusterError('NOT_FOUND', 'no pending request matches this callback');
}
