/**
 * The node's end of the control link.
 *
 * States: stopped, waiting to reconnect, dialling, connected but not registered, and registered.
 * After a certificate renewal, or when another controller may have become the leader, the client
 * dials again while the current connection stays in use. Only the leader accepts connections.
 *
 * Invariants: messages are sent only on the newest connection, and a started client that has no
 * connection is always dialling or has a retry scheduled.
 */
import type { LinkState, VersionProblem } from '../../domain/nodes/liveness.ts';
import { backoffMs, withJitter } from '../../lib/backoff.ts';
import { MusterError, toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Log } from '../../lib/ports/log.ts';
import type { DialLine, HttpsTarget, LineConnection, LineTarget } from '../../lib/ports/network.ts';
import type { RandomSource } from '../../lib/ports/random.ts';
import { platformLimits } from '../limits.ts';
import { PendingLinkRequests } from './api.ts';
import { decodeLine, type LinkEnvelope } from './model/line-codec.ts';
import {
  type DataOf,
  type LinkMessage,
  type LinkRequestType,
  type LinkResponse,
  linkVersion,
  type OutgoingMessage,
} from './model/messages.ts';
import type { LinkProtocol } from './model/protocol.ts';

/** Bounds of the reconnect delay, which doubles after each failure and has jitter. */
const backOffMinMs = 500;
const backOffMaxMs = 30_000;
/** With several controllers, a new leader is expected within seconds. */
const failoverBackOffMaxMs = 2000;
/**
 * Gossip does not prompt an outbound-only node to reconnect, so it retries at this interval for as long as
 * its attempts can still be saved.
 */
const outboundBackOffMaxMs = 4000;
const outboundFastRetriesMax = 20;
/** Limits the spread that a controller requests, so that nodes return before their attempts count as lost. */
const spreadMaxMs = 20_000;
/** With several controllers, the others are dialled when a heartbeat is unacknowledged for this long. */
const suspectLeaderMs = 2000;

/**
 * The link is dropped when `unackedMax` heartbeats are unacknowledged and the oldest of them was
 * sent at least `unackedTimeoutMs` ago.
 */
const unackedMax = 3;
const unackedTimeoutMs = 15_000;

/**
 * Default hint when the controller closes the link before registration. A removed node receives no
 * error on the link; only the HTTPS API reports its removal.
 */
const rejectionHint =
  'run `muster doctor` to check whether this node was removed from the cluster; if so, run: muster join --new-identity';
/** A controller that is stopping or has lost its lease also closes links, so the hint waits for a pattern. */
const closesBeforeHint = 5;

export interface LinkClientHandlers {
  /** Returns the node's registration data. Called when the link opens. */
  register(): DataOf<'register'>;
  /** Returns the data for each heartbeat. */
  heartbeat(): DataOf<'heartbeat'>;
  message(message: LinkMessage): void;
  /**
   * Called when the controller acknowledges a registration or heartbeat, which renews the leases of
   * the running attempts.
   * @param sentMs The monotonic time at which that message was sent.
   */
  lease(sentMs: number): void;
  connected(controllerId: string): void;
  disconnected(problem: MusterError | null): void;
}

interface LinkClientDeps {
  readonly protocol: LinkProtocol;
  readonly dial: DialLine;
  /** @param failures The number of consecutive rounds in which no link was established. */
  readonly targets: (failures: number) => readonly LineTarget[];
  /** Default: false. */
  readonly hasSeveralControllers?: () => boolean;
  /** Default: false. */
  readonly isOutbound?: () => boolean;
  readonly envelope: LinkEnvelope;
  readonly clock: Clock;
  readonly random: RandomSource;
  readonly log: Log;
  readonly heartbeatMs: number;
  readonly handlers: LinkClientHandlers;
}

interface OpenedLink {
  readonly connection: LineConnection;
  /** The number of the dial that opened the connection. */
  readonly generation: number;
}

/** Keeps a control link to a controller open, and reconnects after any failure. */
export class LinkClient {
  readonly #deps: LinkClientDeps;
  /** Unacknowledged registrations and heartbeats: message id → monotonic send time. */
  readonly #unacked = new Map<string, number>();
  /** Whether the last heartbeat has already been resent without metrics. */
  #isResentWithoutMetrics = false;
  #connection: LineConnection | null = null;
  /**
   * Old connections that a new one has replaced. They stay open until the controller has registered
   * the new one, so that the node never appears disconnected.
   */
  readonly #replaced: LineConnection[] = [];
  #cancelTimer: () => void = () => {};
  #failures = 0;
  /** The period over which the nodes of a large cluster spread their dials. 0 in a small cluster. */
  #spreadMs = 0;
  #isStopped = true;
  #isDialing = false;
  /** Whether the dial in progress may be using the previous certificate. */
  #isOutdated = false;
  /** Whether the controller has accepted the registration on the current connection. */
  #isRegistered = false;
  /** The controller's reason for rejecting the registration, or null if it gave none. */
  #rejection: DataOf<'error'> | null = null;
  /** Consecutive links that the controller closed before registration. */
  #unregisteredCloses = 0;
  #state: LinkState = 'connecting';
  #otherDaemonAt: string | null = null;
  #versionProblem: VersionProblem | null = null;
  readonly #requests: PendingLinkRequests;
  /** Counts dials, so that events from an abandoned connection can be recognised. */
  #dials = 0;
  /** Counts rounds of dials. Only the latest round may open a connection. */
  #rounds = 0;
  #cancelSuspicion: () => void = () => {};
  #cancelRedial: () => void = () => {};
  #cancelSearch: (() => void) | null = null;
  /** The number of the dial that opened the current connection, or 0 if there is no connection. */
  #generation = 0;

  constructor(deps: LinkClientDeps) {
    this.#deps = deps;
    const { clock, random } = deps;
    this.#requests = new PendingLinkRequests(
      deps.protocol,
      (ms, run) => clock.after(ms, run),
      random.uint32().toString(16),
    );
  }

  /**
   * The address of another daemon with this node's identity, if that caused this daemon's
   * rejection.
   */
  get otherDaemonAt(): string | null {
    return this.#otherDaemonAt;
  }

  /** Set if the controller last rejected this node because of its version. */
  get versionProblem(): VersionProblem | null {
    return this.#versionProblem;
  }

  /** The outcome of the latest attempt to register. */
  get state(): LinkState {
    return this.#state;
  }

  get isConnected(): boolean {
    return this.#connection !== null;
  }

  /** Changes whenever the link closes or a new connection replaces it. */
  get generation(): number {
    return this.#generation;
  }

  /** The HTTPS port through which the link is connected, unless it uses the link port. */
  get via(): HttpsTarget | undefined {
    return this.#connection?.via;
  }

  start(): void {
    this.#isStopped = false;
    void this.#dial();
  }

  /**
   * Reports a deliberate shutdown, so that the controller assigns no new work and waits for the
   * node to return.
   */
  announceShutdown({ stopsAttempts = false } = {}): void {
    const data = {
      ...this.#deps.handlers.heartbeat(),
      status: 'stopping' as const,
      ...(stopsAttempts && { stops_attempts: true }),
    };
    this.send({ message_type: 'heartbeat', data });
  }

  /** Announces the shutdown and closes the link. Idempotent, and safe to call before `start`. */
  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#cancelTimer();
    this.#cancelSuspicion();
    this.#cancelRedial();
    this.#cancelSearch?.();
    this.#cancelSearch = null;
    if (!this.#connection) return;
    this.announceShutdown();
    this.#connection.close();
    this.#closeReplaced();
  }

  /**
   * Dials immediately, skipping the backoff. Used when a controller's address has just been
   * discovered.
   */
  retryNow(): void {
    // Keep the backoff if the controller has requested staggered reconnections, because all nodes
    // discover it at about the same time.
    if (this.#isStopped || this.#connection || this.#isDialing || this.#spreadMs > 0) return;
    this.#failures = 0;
    void this.#dial();
  }

  /**
   * Dials the controllers, except for the connected one, and abandons any dial in progress. In a large
   * cluster, this happens after a random delay.
   */
  findLeader(): void {
    const dial = () => {
      if (!this.#isStopped) void this.#dial(this.#connection?.peerNodeId);
    };
    if (this.#spreadMs === 0) return dial();
    // Without a connection, a retry is already scheduled.
    if (!this.#connection) return;
    this.#cancelSearch ??= this.#deps.clock.after(this.#randomPart(this.#spreadMs), () => {
      this.#cancelSearch = null;
      dial();
    });
  }

  /** Closes the link because its controller is no longer the leader. The client then reconnects. */
  disconnect(): void {
    this.#drop(new MusterError('UNAVAILABLE', 'the controller is no longer the leader'));
  }

  /**
   * Reconnects with the current certificate. The existing connection is used until the new one is
   * open.
   */
  renew(): void {
    if (this.#isStopped) return;
    if (this.#isDialing) this.#isOutdated = true;
    else if (this.#connection) void this.#dial();
  }

  /**
   * Sends a message. Returns false if there is no link or its backlog is full, in which case the
   * caller must resend the message after reconnecting.
   */
  send(outgoing: OutgoingMessage): boolean {
    const connection = this.#connection;
    if (!connection || connection.backlogBytes > platformLimits.linkBacklogBytesMax) return false;
    const { envelope, clock } = this.#deps;
    const { line, messageId } = envelope.wrap(outgoing, connection.peerNodeId, clock.wallNow());
    if (outgoing.message_type === 'heartbeat' || outgoing.message_type === 'register') {
      this.#unacked.set(messageId, clock.now());
    }
    connection.write(line);
    return true;
  }

  /** Rejects with the controller's error, or with UNAVAILABLE if the link is down or closes. */
  request<Kind extends LinkRequestType>(
    kind: Kind,
    data: DataOf<Kind>,
  ): Promise<LinkResponse<Kind>> {
    const controllerId = this.#connection?.peerNodeId ?? '';
    return this.#requests.request(controllerId, kind, data, (outgoing) => {
      if (!this.send(outgoing))
        throw new MusterError('UNAVAILABLE', 'this node is not connected to a controller');
    });
  }

  /**
   * Connects to the leader. Never rejects: every failure schedules a retry, because the node would
   * otherwise stay offline.
   * @param exceptId A controller not to dial.
   */
  async #dial(exceptId?: string): Promise<void> {
    if (!this.#connection) this.#cancelTimer();
    const round = ++this.#rounds;
    let generation = -1;
    this.#isDialing = true;
    try {
      const opened = await this.#connectToAny(exceptId);
      if (this.#isStopped || round !== this.#rounds) return opened?.connection.close();
      if (!opened && !this.#connection) this.#state = 'disconnected';
      if (!opened) return this.#retry();
      if (this.#connection?.peerNodeId === opened.connection.peerNodeId)
        this.#replaced.push(this.#connection);
      else this.disconnect();
      generation = opened.generation;
      this.#generation = generation;
      this.#opened(opened.connection);
    } catch (error) {
      const problem = toMusterError(error);
      this.#logFailure(undefined, problem);
      // If the connection opened but registration threw, close it. Otherwise it would stay unused.
      if (this.#generation === generation) this.#drop(problem);
      this.#retry();
    } finally {
      if (round === this.#rounds) this.#finishRound();
    }
  }

  #finishRound(): void {
    this.#isDialing = false;
    const isOutdated = this.#isOutdated;
    this.#isOutdated = false;
    if (isOutdated) this.renew();
  }

  /**
   * Resolves with the first connection that a controller accepts, or with null when the first dial to
   * every controller has failed. A dial to a dead address takes seconds to fail, and another controller
   * may become the leader in that time, so the dials are repeated while the earlier ones continue.
   */
  async #connectToAny(exceptId: string | undefined): Promise<OpenedLink | null> {
    const { clock, hasSeveralControllers } = this.#deps;
    const result = Promise.withResolvers<OpenedLink | null>();
    const offer = async (opened: OpenedLink | null) => {
      result.resolve(opened);
      if (opened !== (await result.promise)) opened?.connection.close();
    };
    let failures = this.#failures;
    let cancel = () => {};
    const repeatLater = () => {
      cancel = clock.after(Math.max(failoverBackOffMaxMs, this.#spreadMs), () => {
        repeatLater();
        this.#dialEach(++failures, this.#connection ? exceptId : undefined).then(
          (opened) => opened && offer(opened),
          (error: unknown) => this.#logFailure(undefined, error),
        );
      });
    };
    this.#cancelRedial();
    this.#cancelRedial = () => cancel();
    if (hasSeveralControllers?.()) repeatLater();
    this.#dialEach(failures, exceptId).then(offer, (error: unknown) => {
      this.#logFailure(undefined, error);
      result.resolve(null);
    });
    return await result.promise.finally(() => cancel());
  }

  /** Dials one address of each controller at once. Resolves with null if none accepts. */
  async #dialEach(failures: number, exceptId: string | undefined): Promise<OpenedLink | null> {
    const byController = Map.groupBy(this.#deps.targets(failures), ({ nodeId }) => nodeId);
    const targets = [...byController.values()]
      .flatMap((addresses) => addresses[failures % addresses.length] ?? [])
      .filter(({ nodeId }) => nodeId !== exceptId);
    const attempts = targets.map(async (target) => {
      const generation = ++this.#dials;
      const connection = await this.#deps.dial(target, {
        lines: (lines) => this.#lines(generation, lines),
        overflow: () => this.#connection?.close(),
        closed: (problem) => this.#closed(generation, problem),
      });
      return { connection, generation };
    });
    const opened = await Promise.any(attempts).catch(() => null);
    for (const [at, attempt] of attempts.entries()) {
      attempt.then(
        (other) => other === opened || other.connection.close(),
        (error: unknown) => opened ?? this.#connection ?? this.#logFailure(targets[at], error),
      );
    }
    return opened;
  }

  #logFailure(target: LineTarget | undefined, error: unknown): void {
    const { message: problem, details } = toMusterError(error);
    const where = target && `${target.host}:${target.port}`;
    this.#deps.log.warn('failed to connect to the controller', { where, problem, details });
  }

  #opened(connection: LineConnection): void {
    const { handlers, log } = this.#deps;
    this.#connection = connection;
    this.#isRegistered = false;
    this.#rejection = null;
    this.#unacked.clear();
    log.info('control link opened', {
      controller: connection.peerNodeId,
      address: connection.address,
      ...(connection.via && { via: `${connection.via.host}:${connection.via.port}` }),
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
      if (this.#hasTimedOut())
        return this.#drop(
          new MusterError('TIMEOUT', 'the controller stopped acknowledging heartbeats'),
        );
      // Schedule the next heartbeat first, so that an exception below does not stop the timer.
      this.#scheduleHeartbeat();
      if (this.#isRegistered) this.#closeReplaced();
      this.#isResentWithoutMetrics = false;
      this.send({ message_type: 'heartbeat', data: handlers.heartbeat() });
      if (this.#deps.hasSeveralControllers?.()) this.#watchForAcknowledgement();
    });
  }

  /** Finds a new leader even where gossip, which normally announces it, does not arrive. */
  #watchForAcknowledgement(): void {
    this.#cancelSuspicion();
    this.#cancelSuspicion = this.#deps.clock.after(suspectLeaderMs, () => {
      if (!this.#connection || this.#unacked.size === 0) return;
      // A round in progress repeats its own dials.
      if (!this.#isDialing) this.findLeader();
      if (this.#spreadMs === 0) this.#watchForAcknowledgement();
    });
  }

  /**
   * Whether the controller has stopped acknowledging heartbeats. A controller that loses power or
   * its address does not close the socket, and TCP takes minutes to notice.
   */
  #hasTimedOut(): boolean {
    const [oldestMs = Number.POSITIVE_INFINITY] = this.#unacked.values();
    const silentMs = this.#deps.clock.now() - oldestMs;
    return this.#unacked.size >= unackedMax && silentMs >= unackedTimeoutMs;
  }

  #drop(problem: MusterError): void {
    const connection = this.#connection;
    if (!connection) return;
    this.#closed(this.#generation, problem);
    connection.close();
  }

  #closeReplaced(): void {
    for (const replaced of this.#replaced.splice(0)) replaced.close();
  }

  #closed(generation: number, problem: MusterError | null): void {
    if (generation !== this.#generation) return;
    this.#generation = 0;
    this.#requests.closed(this.#connection?.peerNodeId ?? '');
    this.#connection = null;
    this.#closeReplaced();
    this.#state = this.#isRegistered ? 'disconnected' : 'refused';
    if (this.#isRegistered)
      this.#deps.log.info('control link closed', { problem: problem?.message });
    else {
      this.#unregisteredCloses += 1;
      const hint = this.#unregisteredCloses >= closesBeforeHint ? rejectionHint : undefined;
      const { message, detail: details, hint: suggestion = hint } = this.#rejection ?? {};
      const fields = { problem: message, details, suggestion };
      this.#deps.log.warn('the controller closed the link before registration', fields);
    }
    this.#deps.handlers.disconnected(problem);
    if (!this.#isDialing) this.#retry();
  }

  #retry(): void {
    // No retry is needed if the client was stopped while dialling, or if the dial was for a
    // certificate renewal and the old link is still open.
    if (this.#isStopped || this.#connection) return;
    const isUrgent = this.#deps.isOutbound?.() && this.#failures < outboundFastRetriesMax;
    const singleMaxMs = isUrgent ? outboundBackOffMaxMs : backOffMaxMs;
    const maxMs = this.#deps.hasSeveralControllers?.() ? failoverBackOffMaxMs : singleMaxMs;
    const ceilingMs = backoffMs({ firstMs: backOffMinMs, maxMs }, this.#failures);
    // Randomise the delay, so that nodes do not all reconnect at the same time.
    const delayMs =
      this.#spreadMs > 0 ? this.#spreadDelayMs() : withJitter(ceilingMs, this.#randomPart(1));
    this.#failures += 1;
    this.#cancelTimer();
    this.#cancelTimer = this.#deps.clock.after(delayMs, () => void this.#dial());
  }

  /** After the first retry, a node dials once per period, so all nodes together dial at an even rate. */
  #spreadDelayMs(): number {
    return this.#failures === 0 ? this.#randomPart(this.#spreadMs) : this.#spreadMs;
  }

  #randomPart(ms: number): number {
    return (this.#deps.random.uint32() / 2 ** 32) * ms;
  }

  #lines(generation: number, lines: readonly string[]): void {
    const isReplaced = generation !== this.#generation;
    for (const line of lines) {
      // An earlier line of the same batch may have closed the link.
      if (this.#connection === null) return;
      const decoded = decodeLine(this.#deps.protocol, line);
      if (!decoded.ok) {
        const { problem, detail } = decoded;
        this.#deps.log.warn('received an invalid message from the controller', { problem, detail });
      } else if (isReplaced) this.#handleLate(decoded.message);
      else this.#handle(decoded.message);
    }
  }

  /** Handles a message that the controller sent on a replaced connection. */
  #handleLate(message: LinkMessage): void {
    if (this.#requests.acceptResponse(this.#connection?.peerNodeId ?? '', message)) return;
    if (!this.#deps.protocol.definitions[message.message_type].isResentOnRegister)
      this.#deps.handlers.message(message);
  }

  #handle(message: LinkMessage): void {
    const { handlers } = this.#deps;
    if (message.message_type === 'ack') {
      const sentMs = this.#unacked.get(message.data.original_message_id);
      if (sentMs !== undefined) {
        this.#unacked.delete(message.data.original_message_id);
        this.#failures = 0;
        handlers.lease(sentMs);
        if (confirmsRegistration(message) && this.#connection) {
          this.#isRegistered = true;
          this.#state = 'registered';
          this.#spreadMs = reconnectSpreadOf(message);
          this.#unregisteredCloses = 0;
          this.#otherDaemonAt = null;
          this.#versionProblem = null;
          handlers.connected(this.#connection.peerNodeId);
        }
        return;
      }
    }
    if (this.#requests.acceptResponse(this.#connection?.peerNodeId ?? '', message)) return;
    if (message.message_type === 'error') {
      if (!this.#isRegistered) {
        this.#rejection = message.data;
        const { code, detail: details = '', hint: suggestion = '' } = message.data;
        this.#otherDaemonAt = message.data.other_address ?? null;
        this.#versionProblem = code === 'VERSION_MISMATCH' ? { details, suggestion } : null;
      }
      this.#resendWithoutMetrics(message.data.original_message_id);
    }
    handlers.message(message);
  }

  /**
   * Resends a rejected heartbeat without metrics, so that leases do not depend on the metrics being
   * valid.
   */
  #resendWithoutMetrics(messageId: string | undefined): void {
    if (messageId === undefined || this.#isResentWithoutMetrics || !this.#unacked.delete(messageId))
      return;
    this.#isResentWithoutMetrics = true;
    const { status, active_tasks, last_activity } = this.#deps.handlers.heartbeat();
    const data = { system_metrics: {}, status, active_tasks, last_activity };
    this.send({ message_type: 'heartbeat', data });
  }
}

function confirmsRegistration({
  data: { result },
}: Extract<LinkMessage, { message_type: 'ack' }>): boolean {
  return typeof result === 'object' && result !== null && 'registered' in result;
}

/** The period over which the controller requests reconnections to be spread, or 0. */
function reconnectSpreadOf({
  data: { result },
}: Extract<LinkMessage, { message_type: 'ack' }>): number {
  const ms =
    typeof result === 'object' && result !== null && 'reconnect_spread_ms' in result
      ? Number(result.reconnect_spread_ms)
      : 0;
  return ms >= backOffMinMs ? Math.min(ms, spreadMaxMs) : 0;
}
