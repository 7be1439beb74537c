/** Gossip timing profiles, and the formulas that scale them with the cluster size. */

/**
 * Timing parameters, equivalent to those in memberlist's `Config`. All nodes should use the same
 * ones.
 */
export interface Profile {
  /** Timeout of one TCP exchange. */
  readonly streamTimeoutMs: number;
  /** Number of nodes that probe indirectly after a direct ping times out. */
  readonly indirectChecks: number;
  /** A message is transmitted this × ⌈log10(nodes + 1)⌉ times. */
  readonly retransmitMultiplier: number;
  /** The minimum suspicion timeout is this × max(1, log10(nodes)) probe intervals. */
  readonly suspicionMultiplier: number;
  /**
   * The suspicion timeout starts at this multiple of the minimum, and shrinks each time another
   * node confirms the suspicion.
   */
  readonly suspicionMaxMultiplier: number;
  readonly pushPullIntervalMs: number;
  readonly probeTimeoutMs: number;
  readonly probeIntervalMs: number;
  /** Maximum factor by which an unhealthy node lengthens its probe interval. */
  readonly awarenessMax: number;
  readonly gossipNodes: number;
  readonly gossipIntervalMs: number;
  /**
   * How long nodes that were declared dead still receive gossip, so that they can refute the claim.
   */
  readonly gossipToTheDeadMs: number;
  /**
   * Time after which another address may claim a dead node's name. With 0, the name is free only
   * once the dead node has been removed from the member list.
   */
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

/**
 * The timing profiles. `lan`, `wan` and `local` come from Serf. `calm` comes from the Hypercore
 * cluster manager, and suits metered networks.
 */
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

/** The push/pull interval is not scaled for clusters up to this size. */
const pushPullScaleNodes = 32;

/** The minimum suspicion timeout in a cluster of `nodes` members. */
export function suspicionMinMs(profile: Profile, nodes: number): number {
  const scale = Math.max(1, Math.log10(Math.max(1, nodes)));
  return profile.suspicionMultiplier * scale * profile.probeIntervalMs;
}

/** The number of times that a node transmits each broadcast. */
export function retransmitLimit(profile: Profile, nodes: number): number {
  return profile.retransmitMultiplier * Math.ceil(Math.log10(nodes + 1));
}

/** The push/pull interval. It grows with the cluster, because the state to transfer grows too. */
export function pushPullIntervalMs(profile: Profile, nodes: number): number {
  if (nodes <= pushPullScaleNodes) return profile.pushPullIntervalMs;
  const multiplier = Math.ceil(Math.log2(nodes) - Math.log2(pushPullScaleNodes)) + 1;
  return multiplier * profile.pushPullIntervalMs;
}
