/**
 * The controller's end of the control links: registration, validation and dispatch of messages from
 * nodes.
 */

import type { VersionProblem } from '../../../domain/nodes/liveness.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { LineConnection, LineHandlers, LineListener } from '../../../lib/ports/network.ts';
import { platformLimits } from '../../limits.ts';
import { errorResponse, handle, isLinkRequest, type LinkHandlers } from '../api.ts';
import { type Decoded, decodeLine, type LinkEnvelope } from '../model/line-codec.ts';
import {
  type DataOf,
  type LinkMessage,
  type OutgoingMessage,
  versionProblemOf,
} from '../model/messages.ts';
import { requiresTrust } from '../model/protocol.ts';
import type { LinkSession, Links } from './links.ts';

/** A peer must register within this time. */
const registerTimeoutMs = 10_000;
/** A peer is disconnected after this many rejected lines. */
const badLinesMax = 100;
/** How long messages wait for the leader lease. Closing the links would add handshakes to an overload. */
const holdMsMax = 3000;
const holdCheckMs = 50;

/** A controller needs about half of this for a handshake and a registration (`bench/large-cluster.ts`). */
const reconnectMsPerNode = 4;
/** The jitter of the ordinary backoff covers a smaller cluster. */
const reconnectSpreadMsMin = 1000;

/** Link errors since startup, by kind. */
const zeroCounters = {
  bad_json: 0,
  unknown_type: 0,
  bad_message: 0,
  wrong_sender: 0,
  line_too_long: 0,
  not_registered: 0,
  refused_peer: 0,
  slow_peer: 0,
  too_many_questions: 0,
  /** Daemons rejected because another daemon with the same identity is connected. */
  second_daemon: 0,
};
export type LinkCounters = typeof zeroCounters;

/** Receives the registrations and disconnections of nodes, and the messages that have no handler. */
export interface LinkPeers {
  /** The number of nodes in the cluster. */
  readonly size: number;
  /**
   * Detects a second live daemon with the identity of this node, and returns the address of the one
   * that is already connected, or null. Two such daemons would keep replacing each other's link,
   * and restart the node's tasks each time.
   * @param boot The boot id of the daemon that is opening a link.
   */
  duplicateDaemonAddress(nodeId: string, boot: string | undefined): string | null;
  /** Returns false if the link is rejected and should be closed. */
  register(nodeId: string, session: LinkSession, data: DataOf<'register'>): boolean;
  /** Called instead of `register` for a node with an incompatible version. */
  rejectVersion(nodeId: string, version: string, problem: VersionProblem): void;
  message(nodeId: string, sessionId: number, message: LinkMessage): void;
  disconnect(nodeId: string, sessionId: number): void;
}

export interface LinkServerDeps {
  readonly listener: LineListener;
  readonly links: Links;
  readonly peers: LinkPeers;
  readonly envelope: LinkEnvelope;
  readonly clock: Clock;
  readonly log: Log;
  /** See `LinkAdapters`. Default: always true. */
  readonly holdsLease?: () => boolean;
  /**
   * Handlers for messages that `peers` does not receive. They receive the node's id as context.
   */
  readonly handlers: LinkHandlers<string>;
  /** Called with each heartbeat or metrics message from a registered node. */
  onMetrics(nodeId: string, data: DataOf<'metrics'>): void;
  /** See `ControllerModule.beforeRegister`. */
  beforeRegister?(nodeId: string, message: LinkMessage, session: LinkSession): boolean;
  /** Called when a node has registered. Returns the initial messages to send to it. */
  registered(nodeId: string, data: DataOf<'register'>): readonly OutgoingMessage[];
}

/** Accepts control links, and passes the nodes' messages to `handlers` or `peers`. */
export class LinkServer {
  readonly counters: LinkCounters = { ...zeroCounters };
  readonly #deps: LinkServerDeps;
  /** The lines that wait for a late renewal of the leader lease. */
  readonly #held = new Map<LineConnection, string>();
  #cancelRelease = () => {};
  #sessionCount = 0;

  constructor(deps: LinkServerDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#deps.listener.start((connection) => this.#accept(connection));
  }

  async stop(): Promise<void> {
    await this.#deps.listener.stop();
    this.#cancelRelease();
  }

  #accept(connection: LineConnection): LineHandlers {
    const { links, peers, clock, log } = this.#deps;
    this.#sessionCount += 1;
    const { peerNodeId, address } = connection;
    const session: LinkSession = {
      id: this.#sessionCount,
      address,
      send: (outgoing) => this.#send(connection, outgoing),
      close: () => connection.close(),
    };
    let isRegistered = false;
    let badLines = 0;
    const cancelDeadline = clock.after(registerTimeoutMs, () => {
      this.counters.not_registered += 1;
      connection.close();
    });
    const reject = (kind: keyof LinkCounters, detail: string, messageId?: string) => {
      this.counters[kind] += 1;
      badLines += 1;
      log.warn('control link message rejected', { node: peerNodeId, address, kind, detail });
      this.#send(connection, rejection(kind, detail, messageId));
      if (badLines >= badLinesMax) connection.close();
    };
    const handled = this.#handler(peerNodeId, session, ({ message_id: id }) =>
      reject('too_many_questions', 'too many requests are pending on this link', id),
    );
    const onMessage = (message: LinkMessage) => {
      if (message.sender_id !== peerNodeId) {
        const detail = 'sender_id does not match the node id in the certificate';
        return reject('wrong_sender', detail, message.message_id);
      }
      if (!isRegistered && this.#deps.beforeRegister?.(peerNodeId, message, session)) return;
      if (message.message_type === 'register') {
        cancelDeadline();
        isRegistered =
          this.#isCompatible(connection, message.data) &&
          !this.#isDuplicate(connection, message.data) &&
          peers.register(peerNodeId, session, message.data);
        if (!isRegistered) return connection.close();
        const ack = {
          original_message_id: message.message_id,
          result: { registered: true, ...this.#reconnectSpread() },
        };
        session.send({ message_type: 'ack', reply_to: message.message_id, data: ack });
        return this.#deps.registered(peerNodeId, message.data).forEach(session.send);
      }
      if (!isRegistered) return reject('not_registered', 'register first', message.message_id);
      if (message.message_type === 'heartbeat' || message.message_type === 'metrics') {
        this.#deps.onMetrics(peerNodeId, message.data);
      }
      if (links.handleResponse(peerNodeId, message)) return;
      if (handled(message)) return;
      peers.message(peerNodeId, session.id, message);
    };
    return {
      lines: (lines) => {
        for (const line of lines) {
          const decoded = decodeLine(this.#deps.links.protocol, line);
          if (decoded.ok) onMessage(decoded.message);
          else reject(decoded.problem, decoded.detail, decoded.messageId);
        }
      },
      overflow: () => {
        reject('line_too_long', `a line is longer than ${taskLimits.linkLineBytesMax} bytes`);
        connection.close();
      },
      closed: (problem) => {
        cancelDeadline();
        if (!isRegistered) return;
        log.info('control link closed', { node: peerNodeId, address, problem: problem?.message });
        peers.disconnect(peerNodeId, session.id);
      },
    };
  }

  /**
   * Returns a function that dispatches a message to `handlers` and returns whether one handled it.
   */
  #handler(
    peerNodeId: string,
    session: LinkSession,
    reject: (request: LinkMessage) => void,
  ): (message: LinkMessage) => boolean {
    let openCount = 0;
    const reply = (outgoing: OutgoingMessage) => {
      openCount -= 1;
      // Reply on the node's current link, because it may have reconnected since it sent the
      // request.
      (this.#deps.links.get(peerNodeId) ?? session).send(outgoing);
    };
    return (message) => {
      if (!this.#deps.links.mayAccept(peerNodeId, message.message_type)) {
        session.send(errorResponse(message.message_id, requiresTrust(message.message_type)));
        return true;
      }
      const isRequest = isLinkRequest(this.#deps.links.protocol, message.message_type);
      if (isRequest && openCount >= platformLimits.linkPendingRequestsMax) {
        reject(message);
        return true;
      }
      const isHandled = handle(
        this.#deps.links.protocol,
        this.#deps.handlers,
        message,
        peerNodeId,
        reply,
      );
      if (isHandled && isRequest) openCount += 1;
      return isHandled;
    };
  }

  /** In a large cluster, nodes spread their reconnections, so that handshakes do not time out in a queue. */
  #reconnectSpread(): { readonly reconnect_spread_ms?: number } {
    const spreadMs = this.#deps.peers.size * reconnectMsPerNode;
    return spreadMs < reconnectSpreadMsMin ? {} : { reconnect_spread_ms: spreadMs };
  }

  /** Whether this controller accepts the node's version. If not, records the reason and sends it. */
  #isCompatible(connection: LineConnection, registration: DataOf<'register'>): boolean {
    const problem = versionProblemOf(registration);
    if (problem === null) return true;
    const { peerNodeId: node, address } = connection;
    const message = 'the controller rejects the version of this node';
    this.#deps.log.warn('rejected a node with an incompatible version', {
      node,
      address,
      ...problem,
    });
    this.#deps.peers.rejectVersion(node, registration.device_info.version, problem);
    const { details: detail, suggestion: hint } = problem;
    const data = { code: 'VERSION_MISMATCH', message, detail, hint };
    this.#send(connection, { message_type: 'error', data });
    return false;
  }

  /**
   * Whether another daemon with this node's identity is connected. If so, sends the peer an error.
   */
  #isDuplicate(connection: LineConnection, { boot }: DataOf<'register'>): boolean {
    const { peers, log } = this.#deps;
    const { peerNodeId: node, address } = connection;
    const other = peers.duplicateDaemonAddress(node, boot);
    if (other === null) return false;
    this.counters.second_daemon += 1;
    const fields = { node, address, other };
    log.warn('rejected a second daemon with the same node identity', fields);
    this.#send(connection, duplicateDaemonError(other));
    return true;
  }

  /**
   * Sends a message, or disconnects the peer if its backlog shows that it has stopped reading. The
   * messages that it missed are resent when it registers again.
   */
  #send(connection: LineConnection, outgoing: OutgoingMessage): void {
    // Every outgoing message passes through here, including broadcasts.
    if (!this.#deps.links.maySend(connection.peerNodeId, outgoing.message_type)) return;
    const held = this.#held.get(connection);
    if (connection.backlogBytes + (held?.length ?? 0) > platformLimits.linkBacklogBytesMax) {
      this.counters.slow_peer += 1;
      return connection.close();
    }
    const { envelope, clock } = this.#deps;
    const { line } = envelope.wrap(outgoing, connection.peerNodeId, clock.wallNow());
    if (held === undefined && this.#deps.holdsLease?.() !== false) return connection.write(line);
    // Send nothing without the leader lease. An acknowledgement would renew the leases of the node's
    // attempts, which a new leader may be starting elsewhere.
    if (this.#held.size === 0) this.#releaseHeld(clock.now() + holdMsMax);
    this.#held.set(connection, (held ?? '') + line);
  }

  /** Sends the held messages once the lease is renewed, or closes their links at `endMs`. */
  #releaseHeld(endMs: number): void {
    const { clock, holdsLease } = this.#deps;
    this.#cancelRelease = clock.after(holdCheckMs, () => {
      if (!holdsLease?.() && clock.now() < endMs) return this.#releaseHeld(endMs);
      const held = [...this.#held];
      this.#held.clear();
      for (const [connection, lines] of held) {
        if (holdsLease?.()) connection.write(lines);
        else connection.close();
      }
    });
  }
}

function duplicateDaemonError(other: string): OutgoingMessage {
  return {
    message_type: 'error',
    data: {
      code: 'CONFLICT',
      other_address: other,
      message: 'another daemon with the identity of this node is connected',
      detail: `the other daemon runs at ${other}; this daemon uses a copy of its data directory`,
      hint: 'stop one of the daemons, or give this daemon a new identity: muster join --new-identity',
    },
  };
}

function rejection(
  kind: keyof LinkCounters | (Decoded & { ok: false })['problem'],
  detail: string,
  messageId?: string,
): OutgoingMessage {
  return {
    message_type: 'error',
    data: {
      ...(messageId === undefined ? {} : { original_message_id: messageId }),
      code: kind.toUpperCase(),
      message: 'the message was rejected',
      detail,
      hint: 'check that the node and the controller run the same version of Muster',
    },
  };
}
