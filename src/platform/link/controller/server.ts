import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Log } from '../../../lib/ports/log.ts';
import type { LineConnection, LineHandlers, LineListener } from '../../../lib/ports/network.ts';
import type { Queue } from '../../../tasks/controller/queue.ts';
import { handle, isQuestion, type LinkHandlers } from '../api.ts';
import { type Decoded, decodeLine, type LinkEnvelope } from '../model/line-codec.ts';
import {
  type DataOf,
  type LinkMessage,
  linkVersion,
  type OutgoingMessage,
  versionMismatch,
} from '../model/messages.ts';
import type { LinkSession } from './links.ts';

/** A peer must say who it is within this time. */
const registerMs = 10_000;
/** A peer that sends this many unreadable lines is cut off. */
const badLinesMax = 100;

/** What went wrong on links since the start, by kind. */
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
  /** Daemons that came with the identity of one that is connected. */
  second_daemon: 0,
};
export type LinkCounters = typeof zeroCounters;

export interface LinkServerDeps {
  readonly listener: LineListener;
  readonly queue: Queue;
  readonly envelope: LinkEnvelope;
  readonly clock: Clock;
  readonly log: Log;
  /** What is answered or done besides the queue's business, by the id of the node. */
  readonly handlers: LinkHandlers<string>;
  /** Told of every measurement of a member. */
  measured(nodeId: string, look: DataOf<'metrics'>): void;
  /** The link of a member is open. Returns what it is told. */
  registered(nodeId: string, data: DataOf<'register'>): readonly OutgoingMessage[];
}

/** The controller's end of the links: reads what nodes say and hands it to the queue. */
export class LinkServer {
  readonly counters: LinkCounters = { ...zeroCounters };
  readonly #deps: LinkServerDeps;
  #sessionCount = 0;

  constructor(deps: LinkServerDeps) {
    this.#deps = deps;
  }

  async start(): Promise<void> {
    await this.#deps.listener.start((connection) => this.#accept(connection));
  }

  async stop(): Promise<void> {
    await this.#deps.listener.stop();
  }

  #accept(connection: LineConnection): LineHandlers {
    const { queue, clock, log } = this.#deps;
    this.#sessionCount += 1;
    const { peerNodeId, address } = connection;
    const session: LinkSession = {
      id: this.#sessionCount,
      address,
      send: (draft) => this.#send(connection, draft),
      close: () => connection.close(),
    };
    let isRegistered = false;
    let badLines = 0;
    const cancelDeadline = clock.after(registerMs, () => {
      this.counters.not_registered += 1;
      connection.close();
    });
    const refuse = (kind: keyof LinkCounters, detail: string, messageId?: string) => {
      this.counters[kind] += 1;
      badLines += 1;
      log.warn('a line on the link was refused', { node: peerNodeId, address, kind, detail });
      this.#send(connection, refusal(kind, detail, messageId));
      if (badLines >= badLinesMax) connection.close();
    };
    const handled = this.#handler(peerNodeId, session, ({ message_id: id }) =>
      refuse('too_many_questions', 'the others are not answered yet', id),
    );
    const take = (message: LinkMessage) => {
      if (message.sender_id !== peerNodeId) {
        const detail = 'sender_id is not the node that the certificate names';
        return refuse('wrong_sender', detail, message.message_id);
      }
      if (message.message_type === 'register') {
        cancelDeadline();
        isRegistered =
          this.#isCompatible(connection, message.data) &&
          !this.#isSecond(connection, message.data) &&
          queue.register(peerNodeId, session, message.data);
        if (!isRegistered) return connection.close();
        const ack = {
          original_message_id: message.message_id,
          result: { registered: true, link_version: linkVersion },
        };
        session.send({ message_type: 'ack', reply_to: message.message_id, data: ack });
        return this.#deps.registered(peerNodeId, message.data).forEach(session.send);
      }
      if (!isRegistered) return refuse('not_registered', 'register first', message.message_id);
      if (message.message_type === 'heartbeat' || message.message_type === 'metrics') {
        this.#deps.measured(peerNodeId, message.data);
      }
      if (queue.links.answered(peerNodeId, message)) return;
      if (handled(message)) return;
      queue.message(peerNodeId, session.id, message);
    };
    return {
      lines: (lines) => {
        for (const line of lines) {
          const decoded = decodeLine(line);
          if (decoded.ok) take(decoded.message);
          else refuse(decoded.problem, decoded.detail, decoded.messageId);
        }
      },
      overflow: () => {
        refuse('line_too_long', `a line is longer than ${limits.linkLineBytesMax} bytes`);
        connection.close();
      },
      closed: (problem) => {
        cancelDeadline();
        if (!isRegistered) return;
        log.info('a link closed', { node: peerNodeId, address, problem: problem?.message });
        queue.disconnect(peerNodeId, session.id);
      },
    };
  }

  /** What does whatever is no business of the queue, and says whether it was that. */
  #handler(
    peerNodeId: string,
    session: LinkSession,
    refuse: (question: LinkMessage) => void,
  ): (message: LinkMessage) => boolean {
    let openCount = 0;
    const reply = (draft: OutgoingMessage) => {
      openCount -= 1;
      // The node may have changed its link meanwhile.
      (this.#deps.queue.links.get(peerNodeId) ?? session).send(draft);
    };
    return (message) => {
      const isAsked = isQuestion(message.message_type);
      if (isAsked && openCount >= limits.linkQuestionsMax) {
        refuse(message);
        return true;
      }
      const isHandled = handle(this.#deps.handlers, message, peerNodeId, reply);
      if (isHandled && isAsked) openCount += 1;
      return isHandled;
    };
  }

  /** Whether the node uses this link protocol version. If not, sends it the reason. */
  #isCompatible(
    connection: LineConnection,
    { link_version: version = 1 }: DataOf<'register'>,
  ): boolean {
    if (version === linkVersion) return true;
    const data = versionMismatch(version, linkVersion);
    const { peerNodeId: node, address } = connection;
    this.#deps.log.warn(data.message, {
      node,
      address,
      details: data.detail,
      suggestion: data.hint,
    });
    this.#send(connection, { message_type: 'error', data });
    return false;
  }

  /** Does another daemon have its identity? Then it is told so. */
  #isSecond(connection: LineConnection, { boot }: DataOf<'register'>): boolean {
    const { queue, log } = this.#deps;
    const { peerNodeId: node, address } = connection;
    const other = queue.otherDaemon(node, boot);
    if (other === null) return false;
    this.counters.second_daemon += 1;
    const facts = { node, address, other };
    log.warn('two daemons have the identity of one node: the second is refused', facts);
    this.#send(connection, secondDaemon(other));
    return true;
  }

  /** A peer that does not read is cut off: what it missed comes again when it registers anew. */
  #send(connection: LineConnection, draft: OutgoingMessage): void {
    if (connection.backlogBytes > limits.linkBacklogBytesMax) {
      this.counters.slow_peer += 1;
      return connection.close();
    }
    const { envelope, clock } = this.#deps;
    connection.write(envelope.seal(draft, connection.peerNodeId, clock.wallNow()).line);
  }
}

function secondDaemon(other: string): OutgoingMessage {
  return {
    message_type: 'error',
    data: {
      code: 'CONFLICT',
      other_address: other,
      message: 'another daemon with the identity of this node is connected',
      detail: `it runs at ${other}; this one works on a copy of its data`,
      hint: 'stop one of them, or give this one an identity of its own: muster join --new-identity',
    },
  };
}

function refusal(
  kind: keyof LinkCounters | (Decoded & { ok: false })['problem'],
  detail: string,
  messageId?: string,
): OutgoingMessage {
  return {
    message_type: 'error',
    data: {
      ...(messageId === undefined ? {} : { original_message_id: messageId }),
      code: kind.toUpperCase(),
      message: 'the line was refused',
      detail,
      hint: 'see the JSON Schema of the link at /api/v1/link-schema.json',
    },
  };
}
