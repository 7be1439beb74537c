import type { GossipVerdict } from '../../src/cluster/nodes/model/liveness.ts';
import type { TaskRecord } from '../../src/tasks/model/records.ts';
import type { DispatcherInput } from '../../src/tasks/model/scheduler/dispatcher.ts';
import type { Timing } from '../../src/tasks/model/timing.ts';

/** What one start of the controller can know of a node, kept apart from the dispatcher's own view. */
export interface Sight {
  session: number | null;
  draining: boolean;
  removed: boolean;
  /** At any time since the last drain. */
  wasRemoved: boolean;
  stopping: boolean;
  /** When it was heard last, or when the controller started. */
  heardMs: number;
  wasHeard: boolean;
  /** When its last link closed; Infinity: it had none. */
  closedMs: number;
  /** At any time since the last drain: was its lease over, and had it been waited for, if it stopped? */
  isOver: boolean;
  gossip: GossipVerdict;
  /** When gossip began to say so. */
  gossipMs: number;
  /** At any time since the last drain: did gossip and its silence tell that it is dead? */
  wasDead: boolean;
  /** The longest its lease was over since the last drain. */
  overdueMs: number;
  /** The longest it was without a link since the last drain, unless it stopped on purpose. */
  awayMs: number;
}

/** What is lost when times are added. */
const roundingMs = 0.001;

/** Follows the controller's inputs by the letter of the design, to judge what the dispatcher does. */
export class Mirror {
  readonly sights = new Map<string, Sight>();
  readonly #timing: Timing;

  constructor(timing: Timing) {
    this.#timing = timing;
  }

  add(nodeId: string, draining: boolean, nowMs: number): void {
    this.sights.set(nodeId, {
      session: null,
      draining,
      removed: false,
      wasRemoved: false,
      stopping: false,
      heardMs: nowMs,
      wasHeard: false,
      closedMs: Number.POSITIVE_INFINITY,
      isOver: false,
      gossip: 'unknown',
      gossipMs: nowMs,
      wasDead: false,
      overdueMs: Number.NEGATIVE_INFINITY,
      awayMs: 0,
    });
  }

  /** Call before the dispatcher handles the input. */
  before(nowMs: number): void {
    const { leaseMs, reconnectMs, stoppingMs } = this.#timing;
    for (const sight of this.sights.values()) {
      const laterMs = nowMs + roundingMs;
      const overdueMs = laterMs - sight.heardMs - (sight.wasHeard ? leaseMs : reconnectMs);
      const awayMs = sight.session === null ? laterMs - sight.closedMs : 0;
      const isWaitedFor = sight.stopping && sight.session === null && awayMs < stoppingMs;
      sight.overdueMs = Math.max(sight.overdueMs, overdueMs);
      sight.isOver ||= overdueMs >= 0 && !isWaitedFor;
      if (!isWaitedFor) sight.awayMs = Math.max(sight.awayMs, awayMs);
      sight.wasDead ||= this.#deadMs(sight) <= laterMs;
    }
  }

  /** When gossip and the silence of its link together say that it is dead; Infinity: they do not. */
  #deadMs({ session, stopping, gossip, gossipMs, heardMs }: Sight): number {
    if (session !== null) {
      if (gossip !== 'failed') return Number.POSITIVE_INFINITY;
      return Math.max(gossipMs, heardMs + this.#timing.silentMs);
    }
    const isFailed = gossip === 'failed' || gossip === 'unsure';
    return isFailed && !stopping ? gossipMs : Number.POSITIVE_INFINITY;
  }

  after(nowMs: number, input: DispatcherInput): void {
    this.#take(nowMs, input);
    // What gossip says, and that a link closed, has its effect at once.
    for (const sight of this.sights.values()) {
      sight.wasDead ||= this.#deadMs(sight) <= nowMs + roundingMs;
    }
  }

  #take(nowMs: number, input: DispatcherInput): void {
    if (input.type === 'stalled') {
      for (const sight of this.sights.values()) {
        sight.heardMs += input.ms;
        sight.closedMs += input.ms;
      }
      return;
    }
    if (input.type === 'gossip') {
      for (const [nodeId, sight] of this.sights) {
        const said = input.verdicts.get(nodeId) ?? 'unknown';
        const gossip = sight.gossip === 'left' && said === 'unknown' ? 'left' : said;
        if (gossip !== sight.gossip) Object.assign(sight, { gossip, gossipMs: nowMs });
      }
      return;
    }
    if (input.type === 'member') {
      const { id, draining } = input.member;
      const known = this.sights.get(id);
      if (known?.removed) Object.assign(known, { gossip: 'unknown', gossipMs: nowMs });
      if (known) Object.assign(known, { removed: false, draining });
      else this.add(id, draining, nowMs);
      return;
    }
    const sight = 'nodeId' in input ? this.sights.get(input.nodeId) : undefined;
    if (!sight) return;
    if (input.type === 'remove') {
      Object.assign(sight, { removed: true, wasRemoved: true, session: null });
    }
    if (input.type === 'disconnect' && input.session === sight.session) {
      Object.assign(sight, { session: null, closedMs: nowMs });
    }
    if (input.type === 'register' && !sight.removed) {
      Object.assign(sight, { session: input.session, stopping: false });
      Object.assign(sight, { heardMs: nowMs, wasHeard: true });
    }
    if (input.type !== 'message' || input.session !== sight.session) return;
    if (input.message.message_type !== 'heartbeat') return;
    Object.assign(sight, { heardMs: nowMs, wasHeard: true });
    if (input.message.data.status === 'stopping') sight.stopping = true;
  }

  /** When an attempt there must have been given up if nothing is heard any more. */
  dueMs(sight: Sight, { spec, cancelReason }: Readonly<TaskRecord>): number {
    const { leaseMs, reconnectMs, exclusiveMarginMs, stoppingMs } = this.#timing;
    const leaseEndMs = sight.heardMs + (sight.wasHeard ? leaseMs : reconnectMs);
    if (spec.on_disconnect === 'exclusive') return leaseEndMs + exclusiveMarginMs;
    if (sight.removed) return 0;
    if (spec.on_disconnect === 'wait' && cancelReason === null) return Number.POSITIVE_INFINITY;
    const deadMs = Math.min(leaseEndMs, this.#deadMs(sight));
    if (sight.session !== null) return deadMs;
    if (sight.stopping) return Math.max(leaseEndMs, sight.closedMs + stoppingMs);
    return Math.min(deadMs, sight.closedMs + (spec.replace_after_ms ?? Number.POSITIVE_INFINITY));
  }

  /** What happened up to now has been judged. */
  drained(): void {
    for (const sight of this.sights.values()) {
      Object.assign(sight, { isOver: false, overdueMs: Number.NEGATIVE_INFINITY, awayMs: 0 });
      sight.wasRemoved = sight.removed;
      sight.wasDead = false;
    }
  }
}
