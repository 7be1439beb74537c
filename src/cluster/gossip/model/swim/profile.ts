/** The pace of a cluster. All nodes should keep the same one. Constants are those of memberlist. */
export interface Profile {
  /** How long one exchange over a stream may take. */
  readonly streamTimeoutMs: number;
  /** Nodes asked to ping for us when a ping stays unanswered. */
  readonly indirectChecks: number;
  /** A message is gossiped this many times ⌈log10(nodes + 1)⌉ times. */
  readonly retransmitMultiplier: number;
  /** A suspect has this many times max(1, log10(nodes)) probe intervals to answer… */
  readonly suspicionMultiplier: number;
  /** … and at first this many times longer, until others confirm the suspicion. */
  readonly suspicionMaxMultiplier: number;
  readonly pushPullIntervalMs: number;
  readonly probeTimeoutMs: number;
  readonly probeIntervalMs: number;
  /** A node in trouble stretches its probes at most this many times. */
  readonly awarenessMax: number;
  readonly gossipNodes: number;
  readonly gossipIntervalMs: number;
  /** Dead nodes are still gossiped to for so long, so that they can contradict. */
  readonly gossipToTheDeadMs: number;
  /** A dead node's name may be taken by another address after this; 0: only once it was forgotten. */
  readonly deadNodeReclaimMs: number;
}

const lan: Profile = {
  streamTimeoutMs: 10_000,
  indirectChecks: 3,
  retransmitMultiplier: 4,
  suspicionMultiplier: 4,
  suspicionMaxMultiplier: 6,
  pushPullIntervalMs: 30_000,
  probeTimeoutMs: 500,
  probeIntervalMs: 1000,
  awarenessMax: 8,
  gossipNodes: 3,
  gossipIntervalMs: 200,
  gossipToTheDeadMs: 30_000,
  deadNodeReclaimMs: 0,
};

/** `lan`, `wan` and `local` are Serf's; `calm` is Hypercore's, for networks that cost money. */
export const profiles = {
  lan,
  wan: {
    ...lan,
    streamTimeoutMs: 30_000,
    suspicionMultiplier: 6,
    pushPullIntervalMs: 60_000,
    probeTimeoutMs: 3000,
    probeIntervalMs: 5000,
    gossipNodes: 4,
    gossipIntervalMs: 500,
    gossipToTheDeadMs: 60_000,
  },
  local: {
    ...lan,
    streamTimeoutMs: 1000,
    indirectChecks: 1,
    retransmitMultiplier: 2,
    suspicionMultiplier: 3,
    pushPullIntervalMs: 15_000,
    probeTimeoutMs: 200,
    gossipIntervalMs: 100,
    gossipToTheDeadMs: 15_000,
  },
  calm: {
    ...lan,
    suspicionMultiplier: 6,
    probeIntervalMs: 5000,
    gossipNodes: 2,
    gossipIntervalMs: 2000,
  },
} as const satisfies Record<string, Profile>;

export type ProfileName = keyof typeof profiles;

/** Clusters up to this size exchange states at the full pace. */
const pushPullScaleNodes = 32;

/** How long a suspect has at least, in a cluster of `nodes`. */
export function suspicionMinMs(profile: Profile, nodes: number): number {
  const scale = Math.max(1, Math.log10(Math.max(1, nodes)));
  return profile.suspicionMultiplier * scale * profile.probeIntervalMs;
}

/** How often one message is gossiped by one node. */
export function retransmitLimit(profile: Profile, nodes: number): number {
  return profile.retransmitMultiplier * Math.ceil(Math.log10(nodes + 1));
}

/** How long between exchanges of states: longer in larger clusters, since states are longer there. */
export function pushPullIntervalMs(profile: Profile, nodes: number): number {
  if (nodes <= pushPullScaleNodes) return profile.pushPullIntervalMs;
  const multiplier = Math.ceil(Math.log2(nodes) - Math.log2(pushPullScaleNodes)) + 1;
  return multiplier * profile.pushPullIntervalMs;
}
