/** An independent model of node liveness, against which the referee checks the dispatcher. */

import type { DispatcherInput } from '../../src/core/scheduler/dispatcher.ts';
import type { GossipVerdict } from '../../src/domain/nodes/liveness.ts';
import type { TaskRecord } from '../../src/domain/tasks/records.ts';
import type { TaskSpec } from '../../src/domain/tasks/spec.ts';
import { leaseExtensionMs, type Timing } from '../../src/domain/tasks/timing.ts';

/**
 * What one controller process can know about a node, tracked separately from the dispatcher's
 * state.
 */
export interface NodeObservation {
  readonly id: string;
  session: number | null;
  draining: boolean;
  removed: boolean;
  /** Whether the node was removed at any time since the last drain. */
  wasRemoved: boolean;
  stopping: boolean;
  /** Time of the last heartbeat or registration, or of the controller's start if there was none. */
  lastSeenMs: number;
  wasSeen: boolean;
  /** Time at which the last link closed. Infinity if no link has closed yet. */
  closedMs: number;
  /** Whether the last link closed within three heartbeats of its last message. */
  wasActiveAtClose: boolean;
  /** Time at which a heartbeat last ended a silence on that link. */
  resumedMs: number;
  /** Whether, at any time since the last drain, the controller's own network was not in doubt. */
  wasNetworkTrusted: boolean;
  /**
   * Whether, at any time since the last drain, the lease had expired and no shutdown grace period
   * applied.
   */
  wasLeaseExpired: boolean;
  gossip: GossipVerdict;
  /** Time at which gossip changed to the current verdict. */
  gossipMs: number;
  /** Contacts on the current link during a failure report. The fourth overrules that report. */
  contradictions: number;
  isOverruled: boolean;
  /**
   * Whether gossip and link silence together marked the node dead at any time since the last drain.
   */
  wasDead: boolean;
  /** Longest time past lease expiry since the last drain. */
  overdueMs: number;
  /** Longest time without a link since the last drain, except during a shutdown grace period. */
  disconnectedMs: number;
}

/** Whether the task must wait for its node. The workload's only selectors are node names. */
export function mustWait({ on_disconnect: policy, requirements, volumes }: TaskSpec): boolean {
  if (policy === 'exclusive') return false;
  return policy === 'wait' || requirements?.node !== undefined || volumes !== undefined;
}

/** Tolerance for floating-point error in sums of times. */
const roundingMs = 0.001;

/**
 * Applies the specified liveness rules directly to the controller's inputs, so that the
 * dispatcher's decisions can be checked.
 */
export class Mirror {
  readonly observations = new Map<string, NodeObservation>();
  readonly #timing: Timing;
  readonly #ownNodeId: string | null;
  /** Time of the last contact with another machine, and of the first one after an outage. */
  #contactMs = 0;
  #recoveredMs = Number.NEGATIVE_INFINITY;

  constructor(timing: Timing, ownNodeId: string | null) {
    this.#ownNodeId = ownNodeId;
    this.#timing = timing;
  }

  add(nodeId: string, draining: boolean, nowMs: number): void {
    this.observations.set(nodeId, {
      id: nodeId,
      wasActiveAtClose: false,
      resumedMs: Number.NEGATIVE_INFINITY,
      wasNetworkTrusted: false,
      session: null,
      draining,
      removed: false,
      wasRemoved: false,
      stopping: false,
      lastSeenMs: nowMs,
      wasSeen: false,
      closedMs: Number.POSITIVE_INFINITY,
      wasLeaseExpired: false,
      gossip: 'unknown',
      gossipMs: nowMs,
      contradictions: 0,
      isOverruled: false,
      wasDead: false,
      overdueMs: Number.NEGATIVE_INFINITY,
      disconnectedMs: 0,
    });
  }

  /** Whether the cluster consists of the controller's machine and one other. */
  get isPair(): boolean {
    const members = [...this.observations.values()].filter(({ removed }) => !removed);
    return members.length === 2 && members.some(({ id }) => id === this.#ownNodeId);
  }

  /** Call before the dispatcher handles the input. */
  before(nowMs: number): void {
    const { leaseMs, reconnectMs, stoppingMs } = this.#timing;
    for (const sight of this.observations.values()) {
      const laterMs = nowMs + roundingMs;
      const overdueMs = laterMs - sight.lastSeenMs - (sight.wasSeen ? leaseMs : reconnectMs);
      const disconnectedMs = sight.session === null ? laterMs - sight.closedMs : 0;
      const isInGracePeriod =
        sight.stopping && sight.session === null && disconnectedMs < stoppingMs;
      sight.overdueMs = Math.max(sight.overdueMs, overdueMs);
      sight.wasLeaseExpired ||= overdueMs >= 0 && !isInGracePeriod;
      if (!isInGracePeriod) sight.disconnectedMs = Math.max(sight.disconnectedMs, disconnectedMs);
      sight.wasDead ||= this.#deadMs(sight) <= laterMs;
      sight.wasNetworkTrusted ||= this.#doubtEndsMs(sight) <= laterMs;
    }
  }

  /** Returns the time until which the controller must blame its own network for a node's silence. */
  #doubtEndsMs(sight: NodeObservation): number {
    const { id, wasActiveAtClose, closedMs, resumedMs, lastSeenMs, wasSeen } = sight;
    const { heartbeatMs, isolationMs, reconnectMs, silentMs } = this.#timing;
    if (id === this.#ownNodeId) return 0;
    // A link that closes just after a silence may have delivered only old heartbeats.
    if (wasActiveAtClose)
      return closedMs - resumedMs < 1.2 * heartbeatMs ? resumedMs + reconnectMs : 0;
    const hasWitness = this.#contactMs > lastSeenMs + (wasSeen ? 1.2 * heartbeatMs : 0);
    if (!hasWitness) return lastSeenMs + isolationMs;
    // A new controller gives a node time to connect, because gossip's verdict may be older than the election.
    if (this.#recoveredMs <= lastSeenMs)
      return wasSeen ? this.#contactMs : Math.max(this.#contactMs, lastSeenMs + silentMs);
    return Math.min(this.#recoveredMs, lastSeenMs + isolationMs) + reconnectMs;
  }

  #seen(sight: NodeObservation, nowMs: number): void {
    if (isFailure(sight.gossip) && ++sight.contradictions >= 4)
      Object.assign(sight, { gossip: 'unknown', isOverruled: true });
    Object.assign(sight, { lastSeenMs: nowMs, wasSeen: true });
    if (sight.id === this.#ownNodeId) return;
    if (nowMs - this.#contactMs > 2.4 * this.#timing.heartbeatMs) this.#recoveredMs = nowMs;
    this.#contactMs = nowMs;
  }

  /**
   * Returns the time at which gossip and link silence mark the node dead, or Infinity if they do
   * not.
   */
  #deadMs({ session, stopping, gossip, gossipMs, lastSeenMs }: NodeObservation): number {
    if (session !== null) {
      if (gossip !== 'failed') return Number.POSITIVE_INFINITY;
      return Math.max(gossipMs, lastSeenMs + this.#timing.silentMs);
    }
    return isFailure(gossip) && !stopping ? gossipMs : Number.POSITIVE_INFINITY;
  }

  after(nowMs: number, input: DispatcherInput): void {
    this.#apply(nowMs, input);
    // Gossip verdicts and closed links take effect immediately.
    for (const sight of this.observations.values()) {
      sight.wasDead ||= this.#deadMs(sight) <= nowMs + roundingMs;
      sight.wasNetworkTrusted ||= this.#doubtEndsMs(sight) <= nowMs + roundingMs;
    }
  }

  #apply(nowMs: number, input: DispatcherInput): void {
    if (input.type === 'stalled') {
      this.#contactMs += input.ms;
      this.#recoveredMs += input.ms;
      for (const sight of this.observations.values()) {
        sight.lastSeenMs += input.ms;
        sight.closedMs += input.ms;
      }
      return;
    }
    if (input.type === 'gossip') {
      for (const [nodeId, sight] of this.observations) {
        const verdict = input.verdicts.get(nodeId) ?? 'unknown';
        if (!isFailure(verdict)) Object.assign(sight, { contradictions: 0, isOverruled: false });
        if (sight.isOverruled) continue;
        const gossip = sight.gossip === 'left' && verdict === 'unknown' ? 'left' : verdict;
        if (gossip !== sight.gossip) Object.assign(sight, { gossip, gossipMs: nowMs });
      }
      return;
    }
    if (input.type === 'enrolled') {
      const { id, draining } = input.node;
      const known = this.observations.get(id);
      if (known?.removed) Object.assign(known, { gossip: 'unknown', gossipMs: nowMs });
      if (known) Object.assign(known, { removed: false, draining });
      else this.add(id, draining, nowMs);
      return;
    }
    const sight = 'nodeId' in input ? this.observations.get(input.nodeId) : undefined;
    if (!sight) return;
    if (input.type === 'remove') {
      Object.assign(sight, { removed: true, wasRemoved: true, session: null });
    }
    if (input.type === 'disconnect' && input.session === sight.session) {
      const wasActiveAtClose = nowMs - sight.lastSeenMs <= this.#timing.silentMs;
      Object.assign(sight, { session: null, closedMs: nowMs, wasActiveAtClose, contradictions: 0 });
    }
    if (input.type === 'register' && !sight.removed) {
      Object.assign(sight, { session: input.session, stopping: false, wasActiveAtClose: false });
      sight.resumedMs = Number.NEGATIVE_INFINITY;
      this.#seen(sight, nowMs);
    }
    if (input.type !== 'message' || input.session !== sight.session) return;
    if (input.message.message_type !== 'heartbeat') return;
    if (nowMs - sight.lastSeenMs > this.#timing.silentMs) sight.resumedMs = nowMs;
    this.#seen(sight, nowMs);
    if (input.message.data.status === 'stopping') sight.stopping = true;
  }

  /**
   * Returns the time by which an attempt on this node must be marked lost if the node stays silent.
   */
  dueMs(sight: NodeObservation, task: Readonly<TaskRecord>): number {
    const dueMs = this.#policyDueMs(sight, task);
    const isFinal =
      task.spec.on_disconnect === 'exclusive' || task.cancelReason !== null || sight.removed;
    return isFinal ? dueMs : Math.max(dueMs, this.#doubtEndsMs(sight));
  }

  #policyDueMs(sight: NodeObservation, { spec, cancelReason }: Readonly<TaskRecord>): number {
    const { leaseMs, reconnectMs, exclusiveMarginMs, stoppingMs } = this.#timing;
    const leaseEndMs = sight.lastSeenMs + (sight.wasSeen ? leaseMs : reconnectMs);
    if (spec.on_disconnect === 'exclusive')
      return leaseEndMs + leaseExtensionMs(spec) + exclusiveMarginMs;
    if (sight.removed) return 0;
    if (mustWait(spec) && cancelReason === null) return Number.POSITIVE_INFINITY;
    const deadMs = Math.min(leaseEndMs, this.#deadMs(sight));
    if (sight.session !== null) return deadMs;
    if (sight.stopping) return Math.max(leaseEndMs, sight.closedMs + stoppingMs);
    return Math.min(deadMs, sight.closedMs + (spec.replace_after_ms ?? Number.POSITIVE_INFINITY));
  }

  /** Resets the per-drain state after the referee has checked a batch. */
  drained(): void {
    for (const sight of this.observations.values()) {
      Object.assign(sight, {
        wasLeaseExpired: false,
        overdueMs: Number.NEGATIVE_INFINITY,
        disconnectedMs: 0,
      });
      sight.wasRemoved = sight.removed;
      sight.wasDead = false;
      sight.wasNetworkTrusted = false;
    }
  }
}

function isFailure(verdict: GossipVerdict): boolean {
  return verdict === 'failed' || verdict === 'unsure';
}
