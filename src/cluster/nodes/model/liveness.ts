import { formatDuration } from '../../../lib/duration.ts';

/**
 * What gossip says of a node. `failed` needs an observer that hears others; one that hears nobody may be
 * the one that is cut off, and is `unsure`.
 */
export type GossipVerdict = 'unknown' | 'alive' | 'failed' | 'unsure' | 'left';

/** What is known of a node; times are monotonic ms. */
export interface LivenessFacts {
  readonly removed: boolean;
  /** It is a worker, and workers open a link. */
  readonly expectsLink: boolean;
  /** The open link; null: none. */
  readonly session: number | null;
  /** When its last link closed; Infinity: it had none since this controller started. */
  readonly disconnectedMs: number;
  /** It joined in the life of this controller. */
  readonly isNew: boolean;
  /** It said that it stops on purpose and will be back. */
  readonly stopping: boolean;
  readonly lastHeardMs: number;
  readonly leaseUntilMs: number;
  /** Silent for this long on an open link: suspect. */
  readonly silentMs: number;
  readonly gossip: GossipVerdict;
  /** Does a beacon of it arrive? */
  readonly beaconHeard: boolean;
}

export interface Liveness {
  readonly state: NodeState;
  /** Why, for people. */
  readonly cause: string;
}

/** How it stands with a node now: the one place where link, gossip and beacon are weighed. */
export function livenessOf(facts: LivenessFacts, nowMs: number): Liveness {
  if (facts.removed) return { state: 'removed', cause: 'it is no member any more' };
  return facts.session === null ? withoutLink(facts, nowMs) : withLink(facts, nowMs);
}

function withLink(facts: LivenessFacts, nowMs: number): Liveness {
  const { lastHeardMs, silentMs, leaseUntilMs, gossip } = facts;
  const isLeaseOver = nowMs >= leaseUntilMs;
  if (!isLeaseOver && nowMs - lastHeardMs <= silentMs) {
    return { state: 'online', cause: 'its link is open' };
  }
  const silence = `its link is silent for ${seconds(nowMs - lastHeardMs)}`;
  if (gossip === 'failed') {
    return { state: 'offline', cause: `${silence}, and gossip calls it failed` };
  }
  if (!isLeaseOver) return { state: 'suspect', cause: silence };
  return givenUp(facts, silence);
}

function withoutLink(facts: LivenessFacts, nowMs: number): Liveness {
  const { stopping, gossip, disconnectedMs, leaseUntilMs, expectsLink, isNew } = facts;
  if (stopping || gossip === 'left') return { state: 'left', cause: 'it left on purpose' };
  const wasConnected = Number.isFinite(disconnectedMs);
  if (gossip === 'failed' || gossip === 'unsure') {
    const after = wasConnected ? ` ${seconds(nowMs - disconnectedMs)} after its link closed` : '';
    return { state: 'offline', cause: `gossip calls it failed${after}` };
  }
  if (!expectsLink && gossip === 'alive') return { state: 'online', cause: 'gossip hears it' };
  if (nowMs >= leaseUntilMs) return givenUp(facts, 'nothing was heard of it in time');
  if (wasConnected) return { state: 'suspect', cause: 'its link closed' };
  if (isNew) return { state: 'joining', cause: 'it has not opened its link yet' };
  return { state: 'suspect', cause: 'no link since the controller started' };
}

/** Its lease is over. A machine that others still hear has another trouble than one that is off. */
function givenUp({ gossip, beaconHeard }: LivenessFacts, cause: string): Liveness {
  if (gossip === 'alive') return { state: 'suspect', cause: 'gossip hears it, but not its link' };
  if (beaconHeard) return { state: 'suspect', cause: 'its beacon is heard, but not its link' };
  return { state: 'offline', cause };
}

/** When `livenessOf` changes next if nothing is heard; Infinity: never. */
export function nextChangeMs(facts: LivenessFacts, nowMs: number): number {
  const { session, lastHeardMs, silentMs, leaseUntilMs, removed } = facts;
  if (removed || nowMs >= leaseUntilMs) return Number.POSITIVE_INFINITY;
  const silentAt = lastHeardMs + silentMs + 1;
  return session !== null && nowMs < silentAt ? Math.min(silentAt, leaseUntilMs) : leaseUntilMs;
}

/** When gossip alone has a node given up before its lease; Infinity: it does not. See architecture §5. */
export function gossipLossMs(facts: LivenessFacts): number {
  const { gossip, session, lastHeardMs, silentMs } = facts;
  // A link that closed was closed by somebody; one that is silent may be silent for the observer's sake.
  if (session === null) {
    const isFailed = gossip === 'failed' || gossip === 'unsure';
    return isFailed ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
  }
  return gossip === 'failed' ? lastHeardMs + silentMs + 1 : Number.POSITIVE_INFINITY;
}

function seconds(ms: number): string {
  return ms < 60_000
    ? `${(Math.max(0, ms) / 1000).toFixed(1)} s`
    : formatDuration(Math.round(ms / 1000) * 1000);
}

/** A node went from one state to another, or its owner began or ceased to lend it. */
export interface NodeChange {
  readonly nodeId: string;
  readonly name: string;
  readonly from: NodeState;
  readonly to: NodeState | 'lent' | 'withheld';
  /** Why, for people. */
  readonly cause: string;
  /** Wall-clock ms. */
  readonly at: number;
}

/**
 * How it stands with a node, and every legal step between, as data: `docs/reference/states.md` is generated from
 * here and the property tests walk it.
 */
export const nodeStates = ['joining', 'online', 'suspect', 'offline', 'left', 'removed'] as const;

/**
 * `joining`: a member that has not opened its link yet. `suspect`: its link is cut or silent; running work
 * waits for it, it gets no new work. `offline`: it is given up until it is heard again. `left`: it went on
 * purpose, and is waited for. `removed`: no member any more.
 */
export type NodeState = (typeof nodeStates)[number];

export const nodeTransitions: Readonly<
  Record<NodeState, Readonly<Partial<Record<NodeState, string>>>>
> = {
  joining: {
    online: 'its link opened; without the role worker: gossip hears it',
    suspect: 'gossip hears it, but for 45 s it opened no link',
    offline: 'for 45 s nothing was heard of it, or gossip calls it failed',
    left: 'it said goodbye',
    removed: 'a person removed it, or it left for good',
  },
  online: {
    suspect: 'its link closed, or was silent for three heartbeats',
    offline: 'its link was silent for three heartbeats, and gossip calls it failed',
    left: 'it said goodbye',
    removed: 'a person removed it, or it left for good',
  },
  suspect: {
    online: 'its link opened, or speaks again',
    offline: 'its lease is over, or gossip calls it failed',
    left: 'it said goodbye',
    removed: 'a person removed it, or it left for good',
  },
  offline: {
    online: 'its link opened, or speaks again',
    suspect: 'gossip hears it, but it has no link',
    left: 'it said goodbye',
    removed: 'a person removed it, or it left for good',
  },
  left: {
    online: 'its link opened',
    suspect: 'gossip hears it again, but it has no link yet',
    offline: 'gossip heard it again, and then calls it failed',
    removed: 'a person removed it, or it left for good',
  },
  removed: {},
};
