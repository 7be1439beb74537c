import { randomUUID } from 'node:crypto';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import { type AnswerTo, type DroppedEntries, type Question, Questions } from '../api.ts';
import type { DataOf, LinkMessage, MessageType, OutgoingMessage } from '../model/messages.ts';

/** How long a node may take from the request to its call. */
const callMsMax = 10_000;

/** So long a link is still read after another has taken its place: what was said on it may come later. */
const formerLinkMs = 2000;

/** What else people can do while a node is not connected. */
const otherwise: Readonly<Partial<Record<MessageType, string>>> = {
  lending_request: 'change how it is lent on that machine: muster lend set',
  node_log_request: 'read its log on that machine: muster logs',
};

/** An open link to a node. */
export interface LinkSession {
  readonly id: number;
  readonly address: string;
  /** Puts the message in the peer's line; lines of one turn leave in one write. */
  send(draft: OutgoingMessage): void;
  close(): void;
}

/** The links of this controller, at most one for each node: what it tells its nodes, and what it asks. */
export class Links {
  readonly #sessions = new Map<string, LinkSession>();
  /** Those whose place another has taken, and of which node they are. */
  readonly #formers = new Map<LinkSession, { readonly nodeId: string; cancelTimer(): void }>();
  /** What nodes that are away are to hear, oldest first. */
  #waiting: { readonly nodeId: string; readonly draft: OutgoingMessage }[] = [];
  readonly #clock: Clock;
  readonly #nameOf: (nodeId: string) => string | undefined;
  readonly #questions: Questions;

  /** @param boot tells the questions of this start from those of earlier ones */
  constructor(deps: {
    readonly clock: Clock;
    readonly boot: string;
    nameOf(nodeId: string): string | undefined;
    readonly onDropped?: ((dropped: DroppedEntries) => void) | undefined;
  }) {
    this.#clock = deps.clock;
    this.#nameOf = (nodeId) => deps.nameOf(nodeId);
    this.#questions = new Questions(
      (ms, run) => deps.clock.after(ms, run),
      deps.boot,
      deps.onDropped,
    );
  }

  get(nodeId: string): LinkSession | undefined {
    return this.#sessions.get(nodeId);
  }

  /** Those that are connected, by id. */
  get nodeIds(): readonly string[] {
    return [...this.#sessions.keys()];
  }

  /** Takes the place of an older one, which is closed soon. */
  add(nodeId: string, session: LinkSession): void {
    const older = this.#sessions.get(nodeId);
    this.#sessions.set(nodeId, session);
    if (older && older.id !== session.id) {
      const cancelTimer = this.#clock.after(formerLinkMs, () => this.#endFormer(older));
      this.#formers.set(older, { nodeId, cancelTimer });
    }
    for (const { draft } of this.#waiting.filter((one) => one.nodeId === nodeId))
      session.send(draft);
    this.#waiting = this.#waiting.filter((one) => one.nodeId !== nodeId);
  }

  #endFormer(session: LinkSession): void {
    this.#formers.get(session)?.cancelTimer();
    if (this.#formers.delete(session)) session.close();
  }

  /** Closes all replaced links now and cancels their timers. */
  closeReplaced(): void {
    for (const session of this.#formers.keys()) this.#endFormer(session);
  }

  /** It is closed already, unless a newer one has taken its place. */
  forget(nodeId: string, sessionId: number): void {
    if (this.#sessions.get(nodeId)?.id !== sessionId) return;
    this.#sessions.delete(nodeId);
    this.#questions.closed(nodeId);
  }

  /** Nothing more is heard of this node, by any of its links. */
  close(nodeId: string): void {
    for (const [former, of] of this.#formers) if (of.nodeId === nodeId) this.#endFormer(former);
    const session = this.#sessions.get(nodeId);
    if (session === undefined) return;
    session.close();
    this.forget(nodeId, session.id);
  }

  /** Throws UNAVAILABLE when the node is not connected. */
  tell(nodeId: string, draft: OutgoingMessage): void {
    const session = this.#sessions.get(nodeId);
    if (session === undefined) throw this.#notConnected(nodeId, draft.message_type);
    session.send(draft);
  }

  /** Says it now, or when the node is back: as long as this controller runs, and there are not too many. */
  tellInTime(nodeId: string, draft: OutgoingMessage): void {
    const session = this.#sessions.get(nodeId);
    if (session !== undefined) return session.send(draft);
    this.#waiting.push({ nodeId, draft });
    if (this.#waiting.length > limits.messagesForAwayNodesMax) this.#waiting.shift();
  }

  /** Says this to every node that is connected, once. */
  broadcast(draft: OutgoingMessage): void {
    for (const session of this.#sessions.values()) session.send(draft);
  }

  /** Rejects with what the node says, or with UNAVAILABLE when it says nothing. */
  request<Kind extends Question>(
    nodeId: string,
    kind: Kind,
    data: DataOf<Kind>,
  ): Promise<AnswerTo<Kind>> {
    return this.#questions.ask(nodeId, kind, data, (draft) => this.tell(nodeId, draft));
  }

  /** A node has said something: true when it is the answer to a question from here. */
  answered(nodeId: string, message: LinkMessage): boolean {
    return this.#questions.take(nodeId, message);
  }

  /** For what nodes bring when they are asked for it. */
  calls<What>(): Calls<What> {
    return new Calls(this, this.#clock);
  }

  #notConnected(nodeId: string, kind: MessageType): MusterError {
    const name = this.#nameOf(nodeId) ?? 'the node';
    return new MusterError('UNAVAILABLE', `${name} is not connected`, {
      suggestion: otherwise[kind] ?? 'start Muster on that machine and try again',
    });
  }
}

interface Pending<What> {
  readonly nodeId: string;
  arrived(what: What): void;
}

/**
 * What nodes bring: bytes, a terminal. Nobody dials a worker: it is asked over its link, and calls back over
 * HTTPS with the id that it was told.
 */
export class Calls<What> {
  readonly #links: Links;
  readonly #clock: Clock;
  readonly #pending = new Map<string, Pending<What>>();

  constructor(links: Links, clock: Clock) {
    this.#links = links;
    this.#clock = clock;
  }

  /**
   * Rejects with UNAVAILABLE when the node is not connected or does not call, and when the signal aborts.
   * @param ask makes the request of the id of the call
   */
  async from(
    nodeId: string,
    ask: (callId: string) => OutgoingMessage,
    signal: AbortSignal,
  ): Promise<What> {
    const callId = randomUUID();
    const { promise, resolve, reject } = Promise.withResolvers<What>();
    const cancel = this.#clock.after(callMsMax, () => reject(noCall()));
    const abandon = () => reject(abandoned());
    signal.addEventListener('abort', abandon, { once: true });
    this.#pending.set(callId, { nodeId, arrived: resolve });
    try {
      signal.throwIfAborted();
      this.#links.tell(nodeId, ask(callId));
      return await promise;
    } finally {
      // What was rejected before anybody waited is nobody's business.
      promise.catch(() => undefined);
      cancel();
      signal.removeEventListener('abort', abandon);
      this.#pending.delete(callId);
    }
  }

  /** Does somebody wait for this call of the node? Throws NOT_FOUND. */
  expect(callId: string, nodeId: string): void {
    if (this.#pending.get(callId)?.nodeId !== nodeId) throw nobodyWaits();
  }

  /** A node's call, which was expected. False: nobody waits for it any more. */
  deliver(callId: string, nodeId: string, what: What): boolean {
    const pending = this.#pending.get(callId);
    if (pending?.nodeId !== nodeId) return false;
    this.#pending.delete(callId);
    pending.arrived(what);
    return true;
  }
}

function noCall(): MusterError {
  return new MusterError('UNAVAILABLE', 'the node did not bring what it was asked for', {
    details: `it did not call within ${callMsMax / 1000} s`,
    suggestion: 'can that node reach this one over HTTPS? does it run this version of Muster?',
  });
}

function abandoned(): MusterError {
  return new MusterError('UNAVAILABLE', 'whoever asked is gone');
}

export function nobodyWaits(): MusterError {
  return new MusterError('NOT_FOUND', 'nobody waits for this call');
}
