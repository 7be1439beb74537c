/**
 * The node state machine, derived from the control link, gossip and beacons.
 *
 * The states are `joining`, `online`, `suspect`, `offline`, `left` and `removed` (see `NodeState`).
 * Invariants: every transition is listed in `nodeTransitions`; `removed` is final; gossip alone
 * never marks a node offline while its control link is active.
 */
import { formatDuration } from '../../lib/duration.ts';
import { Type, type Wire } from '../../lib/schema.ts';

/**
 * A node's status according to gossip. The observing node reports `failed` only if it can reach
 * other members. If it reaches none, it may itself be partitioned, and reports `unsure` instead.
 */
export type GossipVerdict = 'unknown' | 'alive' | 'failed' | 'unsure' | 'left';

/** The inputs to `livenessOf`. Times are monotonic ms. */
export interface LivenessFacts {
  readonly removed: boolean;
  /** True for workers, which are expected to open a control link. */
  readonly expectsLink: boolean;
  /** Session number of the open control link, or null if there is none. */
  readonly session: number | null;
  /**
   * When the last control link closed. Infinity if there was none since this controller started.
   */
  readonly disconnectedMs: number;
  /** True if the node joined after this controller started. */
  readonly isNew: boolean;
  /** True if the node announced a graceful shutdown. */
  readonly stopping: boolean;
  /** True from the moment that the node may suspend until it registers again. */
  readonly isAsleep?: boolean;
  readonly lastContactMs: number;
  readonly leaseUntilMs: number;
  /** A node becomes suspect after this long without a message on an open link. */
  readonly silentMs: number;
  readonly gossip: GossipVerdict;
  /** Whether the node's beacon is being received. */
  readonly isBeaconReceived: boolean;
}

/** The cause of the state `left` for a node that has suspended itself. */
export const asleepCause = 'asleep until work is waiting for it';

/** Why the controller rejects a node's version, and the command that repairs it. */
export const VersionProblem = Type.Object({ details: Type.String(), suggestion: Type.String() });
export type VersionProblem = Wire<typeof VersionProblem>;

export function versionProblemText({ details, suggestion }: VersionProblem): string {
  return `${details}; ${suggestion}`;
}

export interface Liveness {
  readonly state: NodeState;
  /** Human-readable reason for the state. */
  readonly cause: string;
}

/**
 * Returns a node's current state. This is the only place that combines link, gossip and beacon
 * signals.
 */
export function livenessOf(facts: LivenessFacts, nowMs: number): Liveness {
  if (facts.removed) return { state: 'removed', cause: 'removed from the cluster' };
  if (facts.isAsleep) return { state: 'left', cause: asleepCause };
  return facts.session === null ? withoutLink(facts, nowMs) : withLink(facts, nowMs);
}

/**
 * The silence after which a heartbeat is overdue: 1.2 heartbeat intervals, where `silentMs` is
 * three.
 */
export function overdueMs({ silentMs }: Pick<LivenessFacts, 'silentMs'>): number {
  return (silentMs * 2) / 5;
}

function hasFailedInGossip({ gossip }: LivenessFacts): boolean {
  return gossip === 'failed' || gossip === 'unsure';
}

/** How long an open link may be silent before its node is suspect. */
function toleratedSilenceMs(facts: LivenessFacts): number {
  return hasFailedInGossip(facts) ? overdueMs(facts) : facts.silentMs;
}

/**
 * Returns the time from which gossip and one missed heartbeat together suggest that the node has
 * failed, or Infinity. This is weaker evidence than `gossipLossMs`, and comes sooner.
 */
export function gossipSuspicionMs(facts: LivenessFacts): number {
  if (!hasFailedInGossip(facts)) return Number.POSITIVE_INFINITY;
  return facts.lastContactMs + overdueMs(facts) + 1;
}

function withLink(facts: LivenessFacts, nowMs: number): Liveness {
  const { lastContactMs, silentMs, leaseUntilMs, gossip } = facts;
  const isLeaseOver = nowMs >= leaseUntilMs;
  if (!isLeaseOver && nowMs - lastContactMs <= toleratedSilenceMs(facts)) {
    return { state: 'online', cause: 'control link is open' };
  }
  const silence = `control link silent for ${seconds(nowMs - lastContactMs)}`;
  if (gossip === 'failed' && nowMs - lastContactMs > silentMs) {
    return { state: 'offline', cause: `${silence}, and gossip reports failure` };
  }
  if (!isLeaseOver) return { state: 'suspect', cause: silence };
  return afterLeaseExpiry(facts, silence);
}

function withoutLink(facts: LivenessFacts, nowMs: number): Liveness {
  const { stopping, gossip, disconnectedMs, leaseUntilMs, expectsLink, isNew } = facts;
  if (stopping || gossip === 'left') return { state: 'left', cause: 'shut down gracefully' };
  const wasConnected = Number.isFinite(disconnectedMs);
  if (hasFailedInGossip(facts)) {
    const after = wasConnected
      ? ` ${seconds(nowMs - disconnectedMs)} after the control link closed`
      : '';
    return { state: 'offline', cause: `gossip reports failure${after}` };
  }
  if (!expectsLink && gossip === 'alive') return { state: 'online', cause: 'alive in gossip' };
  if (nowMs >= leaseUntilMs) return afterLeaseExpiry(facts, 'no contact before the lease expired');
  if (wasConnected) return { state: 'suspect', cause: 'control link closed' };
  if (isNew) return { state: 'joining', cause: 'control link not opened yet' };
  return { state: 'suspect', cause: 'no control link since the controller started' };
}

/**
 * State after the lease expires. A node that is still seen on the network is suspect, not offline.
 */
function afterLeaseExpiry({ gossip, isBeaconReceived }: LivenessFacts, cause: string): Liveness {
  if (gossip === 'alive')
    return { state: 'suspect', cause: 'alive in gossip, but control link is down' };
  if (isBeaconReceived)
    return { state: 'suspect', cause: 'beacon received, but control link is down' };
  return { state: 'offline', cause };
}

/** Returns when `livenessOf` next changes if no message arrives, or Infinity if it never does. */
export function nextChangeMs(facts: LivenessFacts, nowMs: number): number {
  const { session, lastContactMs, silentMs, leaseUntilMs, removed } = facts;
  if (removed || nowMs >= leaseUntilMs) return Number.POSITIVE_INFINITY;
  if (session === null) return leaseUntilMs;
  const deadlines = [gossipSuspicionMs(facts), lastContactMs + silentMs + 1, leaseUntilMs];
  return Math.min(...deadlines.filter((ms) => ms > nowMs));
}

/**
 * Returns the time from which gossip justifies declaring the node lost without waiting for its
 * lease to expire. Returns Infinity if gossip does not justify that.
 */
export function gossipLossMs(facts: LivenessFacts): number {
  const { gossip, session, lastContactMs, silentMs } = facts;
  // A closed control link is firm evidence, so `unsure` is enough. A link that is open but silent
  // may be the controller's own fault, so gossip must report `failed`.
  if (session === null) {
    return hasFailedInGossip(facts) ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
  }
  return gossip === 'failed' ? lastContactMs + silentMs + 1 : Number.POSITIVE_INFINITY;
}

function seconds(ms: number): string {
  return ms < 60_000
    ? `${(Math.max(0, ms) / 1000).toFixed(1)} s`
    : formatDuration(Math.round(ms / 1000) * 1000);
}

/** A node changed state, or started or stopped lending. */
export interface NodeChange {
  readonly nodeId: string;
  readonly name: string;
  readonly from: NodeState;
  readonly to: NodeState | 'lent' | 'withheld';
  /** Human-readable reason. */
  readonly cause: string;
  /** Wall-clock time in ms. */
  readonly at: number;
}

/**
 * Node states and their legal transitions, as data. `docs/reference/states.md` is generated from
 * them, and property tests check them.
 */
export const nodeStates = ['joining', 'online', 'suspect', 'offline', 'left', 'removed'] as const;

/**
 * `joining`: a member that has not opened its control link yet.
 * `suspect`: the link is closed or silent. Running tasks stay assigned, but no new ones are placed.
 * `offline`: considered lost until it makes contact again.
 * `left`: shut down gracefully or asleep, and expected to return.
 * `removed`: no longer a member.
 */
export type NodeState = (typeof nodeStates)[number];

export const nodeTransitions: Readonly<
  Record<NodeState, Readonly<Partial<Record<NodeState, string>>>>
> = {
  joining: {
    online: 'the control link opened, or gossip reports a non-worker node alive',
    suspect: 'alive in gossip, but no control link opened within 45 s',
    offline: 'no contact for 45 s, or gossip reports failure',
    left: 'the node shut down gracefully, or went to sleep',
    removed: 'an admin removed the node, or it left the cluster',
  },
  online: {
    suspect:
      'the control link closed, or was silent for three heartbeats (one if gossip reports failure)',
    offline: 'the control link was silent for three heartbeats, and gossip reports failure',
    left: 'the node shut down gracefully, or went to sleep',
    removed: 'an admin removed the node, or it left the cluster',
  },
  suspect: {
    online: 'the control link opened or became active again',
    offline: 'the lease expired, or gossip reports failure',
    left: 'the node shut down gracefully, or went to sleep',
    removed: 'an admin removed the node, or it left the cluster',
  },
  offline: {
    online: 'the control link opened or became active again',
    suspect: 'alive in gossip, but there is no control link',
    left: 'the node shut down gracefully, or went to sleep',
    removed: 'an admin removed the node, or it left the cluster',
  },
  left: {
    online: 'the control link opened',
    suspect: 'alive in gossip again, but there is no control link yet',
    offline: 'the node rejoined gossip, which then reported failure',
    removed: 'an admin removed the node, or it left the cluster',
  },
  removed: {},
};

export const LinkState = Type.Enum(['connecting', 'registered', 'refused', 'disconnected'], {
  description:
    'the control link of the responding node: `connecting` until its first attempt has ended, and `refused` if a controller closed it before registration',
});
export type LinkState = Wire<typeof LinkState>;
