import { MusterError, toMusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { DialLine, LineConnection, LineTarget } from '../../lib/ports/network.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { type AnswerTo, type Question, Questions } from './api.ts';
import { decodeLine, type LinkEnvelope } from './model/line-codec.ts';
import {
  type DataOf,
  type LinkMessage,
  linkVersion,
  type MessageType,
  type OutgoingMessage,
  versionMismatch,
} from './model/messages.ts';

/** First and longest wait between attempts to connect; doubled each time, with jitter. */
const backOffMinMs = 500;
const backOffMaxMs = 30_000;

/** So many heartbeats without an answer, for so long at least, and the link is given up. */
const unansweredMax = 3;
const unansweredMs = 15_000;

/** Who is no member (any more) is told so at the doors of people only. */
const whenRefused =
  'was this node removed from the cluster? `muster doctor` says so; then: muster join --new-identity';

/**
 * What a controller says anew, as far as it is still true, when a node registers. By a former link it may
 * come after that, and is out of date then.
 */
const restated: ReadonlySet<MessageType> = new Set([
  ...(['ack', 'error', 'task_assign'] as const),
  ...(['cluster_info', 'custom_certificates', 'service_routes'] as const),
]);

export interface LinkClientHandlers {
  /** What to say of this node when the link opens. */
  register(): DataOf<'register'>;
  /** Called every heartbeat. */
  heartbeat(): DataOf<'heartbeat'>;
  message(message: LinkMessage): void;
  /** The controller confirmed a register or heartbeat that left at this monotonic time. */
  lease(sentMs: number): void;
  connected(controllerId: string): void;
  disconnected(problem: MusterError | null): void;
}

interface LinkClientDeps {
  readonly dial: DialLine;
  readonly targets: () => readonly LineTarget[];
  readonly envelope: LinkEnvelope;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly log: Log;
  readonly heartbeatMs: number;
  readonly handlers: LinkClientHandlers;
}

/** The worker's end of its link: keeps one open to a controller, whatever happens. */
export class LinkClient {
  readonly #deps: LinkClientDeps;
  /** Registers and heartbeats under way: message id → when it left. */
  readonly #unanswered = new Map<string, number>();
  /** Was the last heartbeat sent again without what was measured? */
  #isPlain = false;
  #connection: LineConnection | null = null;
  /** Those that it replaces: the controller uses them until it knows the new one, and so misses nobody. */
  readonly #formers: LineConnection[] = [];
  #cancelTimer: () => void = () => {};
  #failures = 0;
  #isStopped = true;
  #isDialing = false;
  /** What is dialling may show the certificate of before. */
  #isOutdated = false;
  /** Has the controller let this node in on the open link? */
  #isRegistered = false;
  /** Why the controller does not let this node in, in its own words; null: it has not said. */
  #refusal: DataOf<'error'> | null = null;
  #otherDaemonAt: string | null = null;
  readonly #questions: Questions;
  /** Counts dials, so that events of an abandoned connection are told apart. */
  #dials = 0;
  /** The dial that the connection is of; 0: there is none. */
  #generation = 0;

  constructor(deps: LinkClientDeps) {
    this.#deps = deps;
    const { clock, random } = deps;
    this.#questions = new Questions(
      (ms, run) => clock.after(ms, run),
      random.uint32().toString(16),
    );
  }

  /** Where another daemon is that has the identity of this node, for which this one was refused. */
  get otherDaemonAt(): string | null {
    return this.#otherDaemonAt;
  }

  get isConnected(): boolean {
    return this.#connection !== null;
  }

  start(): void {
    this.#isStopped = false;
    void this.#dial();
  }

  /** This node stops on purpose: it is given no more work, and the controller waits for it. */
  sayGoodbye(): void {
    const data = { ...this.#deps.handlers.heartbeat(), status: 'stopping' as const };
    this.send({ message_type: 'heartbeat', data });
  }

  /** Says goodbye and closes the link. Idempotent; legal before start. */
  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#cancelTimer();
    if (!this.#connection) return;
    this.sayGoodbye();
    this.#connection.close();
    this.#endFormers();
  }

  /** Dials now instead of after the pause: where a controller is was just heard. */
  retryNow(): void {
    if (this.#isStopped || this.#connection || this.#isDialing) return;
    this.#failures = 0;
    void this.#dial();
  }

  /** Opens the link anew, with the certificate of now; the open one serves until then. */
  renew(): void {
    if (this.#isStopped) return;
    if (this.#isDialing) this.#isOutdated = true;
    else if (this.#connection) void this.#dial();
  }

  /** False when there is no link: whoever sends must send again once there is one. */
  send(draft: OutgoingMessage): boolean {
    const connection = this.#connection;
    if (!connection || connection.backlogBytes > limits.linkBacklogBytesMax) return false;
    const { envelope, clock } = this.#deps;
    const { line, messageId } = envelope.seal(draft, connection.peerNodeId, clock.wallNow());
    if (draft.message_type === 'heartbeat' || draft.message_type === 'register') {
      this.#unanswered.set(messageId, clock.now());
    }
    connection.write(line);
    return true;
  }

  /** Rejects as the controller says, and with UNAVAILABLE when there is no link (any more). */
  request<Kind extends Question>(kind: Kind, data: DataOf<Kind>): Promise<AnswerTo<Kind>> {
    const controllerId = this.#connection?.peerNodeId ?? '';
    return this.#questions.ask(controllerId, kind, data, (draft) => {
      if (!this.send(draft)) throw new MusterError('UNAVAILABLE', 'there is no link now');
    });
  }

  /** Never rejects: what goes wrong in between is tried again, or this node would never come back. */
  async #dial(): Promise<void> {
    const { dial, targets, log } = this.#deps;
    if (!this.#connection) this.#cancelTimer();
    this.#dials += 1;
    const generation = this.#dials;
    let target: LineTarget | undefined;
    this.#isDialing = true;
    try {
      const candidates = targets();
      target = candidates[this.#failures % Math.max(1, candidates.length)];
      if (!target) return this.#retry();
      const connection = await dial(target, {
        lines: (lines) => this.#lines(generation, lines),
        overflow: () => this.#connection?.close(),
        closed: (problem) => this.#closed(generation, problem),
      });
      if (this.#isStopped) return connection.close();
      if (this.#connection) this.#formers.push(this.#connection);
      this.#generation = generation;
      this.#opened(connection);
    } catch (error) {
      const problem = toMusterError(error);
      const where = target && `${target.host}:${target.port}`;
      log.warn('no link to the controller', {
        where,
        problem: problem.message,
        details: problem.details,
      });
      // One that is open, and on which nothing could be said, would stay silent.
      const silent = this.#generation === generation ? this.#connection : null;
      this.#closed(generation, problem);
      silent?.close();
      this.#retry();
    } finally {
      this.#isDialing = false;
      const isOutdated = this.#isOutdated;
      this.#isOutdated = false;
      if (isOutdated) this.renew();
    }
  }

  #opened(connection: LineConnection): void {
    const { handlers, log } = this.#deps;
    this.#connection = connection;
    this.#isRegistered = false;
    this.#refusal = null;
    this.#unanswered.clear();
    log.info('the link is open', {
      controller: connection.peerNodeId,
      address: connection.address,
    });
    this.send({
      message_type: 'register',
      data: { ...handlers.register(), link_version: linkVersion },
    });
    this.#scheduleHeartbeat();
  }

  #scheduleHeartbeat(): void {
    const { clock, heartbeatMs, handlers } = this.#deps;
    this.#cancelTimer();
    this.#cancelTimer = clock.after(heartbeatMs, () => {
      if (this.#isUnanswered()) return this.#abandon();
      // First, so that one that cannot be made does not end the others.
      this.#scheduleHeartbeat();
      if (this.#isRegistered) this.#endFormers();
      this.#isPlain = false;
      this.send({ message_type: 'heartbeat', data: handlers.heartbeat() });
    });
  }

  /** A controller that lost its address or its power closes nothing, and TCP alone waits for minutes. */
  #isUnanswered(): boolean {
    const [oldestMs = Number.POSITIVE_INFINITY] = this.#unanswered.values();
    const silentMs = this.#deps.clock.now() - oldestMs;
    return this.#unanswered.size >= unansweredMax && silentMs >= unansweredMs;
  }

  #abandon(): void {
    const connection = this.#connection;
    this.#closed(
      this.#generation,
      new MusterError('TIMEOUT', 'the controller does not answer on the link'),
    );
    connection?.close();
  }

  /** A version 1 controller accepts every node, so the node has to close the link. */
  #rejectVersion(controllerVersion: number): void {
    const connection = this.#connection;
    this.#refusal = versionMismatch(linkVersion, controllerVersion);
    this.#closed(this.#generation, new MusterError('UNAVAILABLE', this.#refusal.message));
    connection?.close();
  }

  #endFormers(): void {
    for (const former of this.#formers.splice(0)) former.close();
  }

  #closed(generation: number, problem: MusterError | null): void {
    if (generation !== this.#generation) return;
    this.#generation = 0;
    this.#questions.closed(this.#connection?.peerNodeId ?? '');
    this.#connection = null;
    this.#endFormers();
    if (this.#isRegistered) this.#deps.log.info('the link closed', { problem: problem?.message });
    else {
      const { message, detail: details, hint: suggestion = whenRefused } = this.#refusal ?? {};
      const why = { problem: message, details, suggestion };
      this.#deps.log.warn('the controller closed the link at once', why);
    }
    this.#deps.handlers.disconnected(problem);
    if (!this.#isDialing) this.#retry();
  }

  #retry(): void {
    // It may have been stopped while it was dialling, or an open link was to be renewed.
    if (this.#isStopped || this.#connection) return;
    const { clock, random } = this.#deps;
    const ceilingMs = Math.min(backOffMaxMs, backOffMinMs * 2 ** Math.min(this.#failures, 10));
    this.#failures += 1;
    // Half of it is certain, half is chance, so that many nodes do not come back at once.
    const delayMs = ceilingMs / 2 + (random.uint32() / 2 ** 32) * (ceilingMs / 2);
    this.#cancelTimer();
    this.#cancelTimer = clock.after(delayMs, () => void this.#dial());
  }

  #lines(generation: number, lines: readonly string[]): void {
    const isFormer = generation !== this.#generation;
    for (const line of lines) {
      // An earlier line of the same batch may have closed the link.
      if (this.#connection === null) return;
      const decoded = decodeLine(line);
      if (!decoded.ok) {
        const { problem, detail } = decoded;
        this.#deps.log.warn('the controller sent an unreadable line', { problem, detail });
      } else if (isFormer) this.#takeLate(decoded.message);
      else this.#take(decoded.message);
    }
  }

  /** What the controller said before it knew of the new link. */
  #takeLate(message: LinkMessage): void {
    if (this.#questions.take(this.#connection?.peerNodeId ?? '', message)) return;
    if (!restated.has(message.message_type)) this.#deps.handlers.message(message);
  }

  #take(message: LinkMessage): void {
    const { handlers } = this.#deps;
    if (message.message_type === 'ack') {
      const version = registeredVersion(message);
      if (version !== null && version !== linkVersion) return this.#rejectVersion(version);
      const sentMs = this.#unanswered.get(message.data.original_message_id);
      if (sentMs !== undefined) {
        this.#unanswered.delete(message.data.original_message_id);
        this.#failures = 0;
        handlers.lease(sentMs);
        if (version !== null && this.#connection) {
          this.#isRegistered = true;
          this.#otherDaemonAt = null;
          handlers.connected(this.#connection.peerNodeId);
        }
        return;
      }
    }
    if (this.#questions.take(this.#connection?.peerNodeId ?? '', message)) return;
    if (message.message_type === 'error') {
      if (!this.#isRegistered) {
        this.#refusal = message.data;
        this.#otherDaemonAt = message.data.other_address ?? null;
      }
      this.#refused(message.data.original_message_id);
    }
    handlers.message(message);
  }

  /** What this node measured may be beyond what a controller reads: its leases must not depend on that. */
  #refused(messageId: string | undefined): void {
    if (messageId === undefined || this.#isPlain || !this.#unanswered.delete(messageId)) return;
    this.#isPlain = true;
    const { status, active_tasks, last_activity } = this.#deps.handlers.heartbeat();
    const data = { system_metrics: {}, status, active_tasks, last_activity };
    this.send({ message_type: 'heartbeat', data });
  }
}

/** The controller's link version if this `ack` confirms a registration, otherwise null. */
function registeredVersion(message: Extract<LinkMessage, { message_type: 'ack' }>): number | null {
  const { result } = message.data;
  if (typeof result !== 'object' || result === null || !('registered' in result)) return null;
  return 'link_version' in result ? Number(result.link_version) : 1;
}
