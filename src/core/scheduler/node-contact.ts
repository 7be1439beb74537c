/** The controller's contact with one node, from which the node's liveness follows. */

import {
  type GossipVerdict,
  type Liveness,
  type LivenessFacts,
  livenessOf,
  type NodeState,
  nextChangeMs,
  type VersionProblem,
} from '../../domain/nodes/liveness.ts';
import type { Timing } from '../../domain/tasks/timing.ts';

/** A node's outages count as repeated if it stays online for less than this time between them. */
const flapWindowMs = 3_600_000;
/** Limits how often the wait for a node to become stable doubles. */
const stableDoublingsMax = 6;

/** Gossip normally corrects a false failure report within fewer heartbeats than this. */
const contactsToOverruleGossip = 4;

/** A node's link, lease and gossip state. All times but `lastContactWallMs` are monotonic. */
export class NodeContact implements LivenessFacts {
  /**
   * The number that identifies the node's open control link, or null if the node is not connected.
   */
  session: number | null = null;
  /** The number of the newest control link on which the node has registered. */
  lastSession = 0;
  lastContactMs: number;
  lastContactWallMs: number | null = null;
  leaseUntilMs: number;
  /**
   * The node's own values of `Timing.leaseMs` and `Timing.silentMs`. Both are scaled up for a node
   * that sends heartbeats less often, such as a phone.
   */
  leaseMs: number;
  silentMs: number;
  /** When the last link closed, or Infinity if none has closed since this controller started. */
  disconnectedMs = Number.POSITIVE_INFINITY;
  /**
   * Whether the last link closed while it was active. The node then closed the link itself, which
   * shows that the network works.
   */
  wasActiveAtClose = false;
  /** When a heartbeat last ended a silence on the current link. */
  resumedMs = Number.NEGATIVE_INFINITY;
  /** When the node will have been online for long enough that replicas may be moved to it. */
  stableAtMs = Number.NEGATIVE_INFINITY;
  #recentOutages = 0;
  /** Whether the node announced a clean shutdown and is expected to return. */
  stopping = false;
  /** Whether that shutdown includes the node's attempts. */
  stopsAttempts = false;
  isAsleep = false;
  /** Set from a registration with an incompatible version until the next successful one. */
  rejected: { readonly version: string; readonly problem: VersionProblem } | null = null;
  removed = false;
  readonly expectsLink: boolean;
  isNew: boolean;
  gossip: GossipVerdict = 'unknown';
  /** Heartbeats and registrations on the current link since gossip reported a failure. */
  #contactsDespiteGossip = 0;
  /** True if gossip cannot reach this node, which is known to work. */
  #isGossipBlind = false;
  isBeaconReceived = false;
  /** The state that was last reported in a cluster event. */
  publishedState: NodeState;
  publishedCause: string | null = null;

  constructor(
    nowMs: number,
    timing: Timing,
    { expectsLink, isNew }: Pick<LivenessFacts, 'expectsLink' | 'isNew'>,
  ) {
    this.expectsLink = expectsLink;
    this.isNew = isNew;
    this.publishedState = isNew ? 'joining' : 'suspect';
    this.lastContactMs = nowMs;
    this.leaseMs = timing.leaseMs;
    this.silentMs = timing.silentMs;
    this.leaseUntilMs = nowMs + timing.reconnectMs;
  }

  /** Records that the node is a member. */
  admit(): void {
    if (this.removed) {
      this.publishedState = 'joining';
      // The node is rejoining after its removal, so its old gossip state no longer applies.
      this.gossip = 'unknown';
    }
    this.removed = false;
  }

  register(heartbeatMs: number, timing: Timing): void {
    this.stopping = false;
    this.stopsAttempts = false;
    this.isAsleep = false;
    this.rejected = null;
    this.wasActiveAtClose = false;
    this.resumedMs = Number.NEGATIVE_INFINITY;
    const scale = Math.max(1, heartbeatMs / timing.heartbeatMs);
    this.leaseMs = timing.leaseMs * scale;
    this.silentMs = timing.silentMs * scale;
  }

  disconnect(nowMs: number): void {
    this.session = null;
    this.#contactsDespiteGossip = 0;
    this.disconnectedMs = nowMs;
    this.wasActiveAtClose = nowMs - this.lastContactMs <= this.silentMs;
  }

  markSeen(nowMs: number, wallMs: number): void {
    this.lastContactMs = nowMs;
    this.lastContactWallMs = wallMs;
    this.leaseUntilMs = nowMs + this.leaseMs;
    if (this.gossip !== 'failed' && this.gossip !== 'unsure') return;
    if (++this.#contactsDespiteGossip < contactsToOverruleGossip) return;
    this.#isGossipBlind = true;
    this.gossip = 'unknown';
  }

  /**
   * Sets `stableAtMs` when the node comes online. The wait doubles with each repeated outage, so
   * that replicas are not moved again and again to a node that keeps failing.
   */
  recordOnline(nowMs: number, { stableMs }: Timing): void {
    if (nowMs - this.stableAtMs > flapWindowMs) this.#recentOutages = 0;
    const doublings = Math.min(this.#recentOutages, stableDoublingsMax);
    this.stableAtMs = nowMs + stableMs * 2 ** doublings;
    if (this.publishedState === 'offline') this.#recentOutages += 1;
  }

  /**
   * Extends the deadlines after a controller stall, so that the stall does not count as silence.
   */
  extendDeadlines(ms: number): void {
    this.lastContactMs += ms;
    this.leaseUntilMs += ms;
    this.disconnectedMs += ms;
  }

  /**
   * Records the state that was reported in a cluster event. The node then no longer counts as
   * joining.
   */
  markPublished({ state, cause }: Liveness): void {
    this.publishedState = state;
    this.publishedCause = cause;
    this.isNew = false;
  }

  /**
   * Stores the node's state according to gossip. Gossip forgets a node a day after it has left, and
   * then reports `unknown`. In that case the state stays `left`. A node whose link has outlasted a failure
   * report is judged by that link alone, until gossip recovers.
   */
  setGossipVerdict(verdict: GossipVerdict): void {
    const isFailure = verdict === 'failed' || verdict === 'unsure';
    if (isFailure && this.#isGossipBlind) return;
    if (!isFailure) {
      this.#isGossipBlind = false;
      this.#contactsDespiteGossip = 0;
    }
    if (this.gossip !== 'left' || verdict !== 'unknown') this.gossip = verdict;
  }

  liveness(nowMs: number): Liveness {
    return livenessOf(this, nowMs);
  }

  /** Returns when `liveness` will next change if nothing is received, or Infinity if never. */
  nextChangeMs(nowMs: number): number {
    return nextChangeMs(this, nowMs);
  }
}
