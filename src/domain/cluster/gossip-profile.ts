/** Gossip timing profiles, and the formulas that scale them with the cluster size. */

/**
 * Timing parameters, equivalent to those in memberlist's `Config`. All nodes should use the same
 * ones.
 */
export interface Profile {
  /** Timeout of one TCP exchange. */
  readonly streamTimeoutMs: number;
  /**
   * Number of other members that are asked to ping a target after a direct ping to it has timed
   * out.
   */
  readonly indirectChecks: number;
  /** Each node sends a broadcast `retransmitMultiplier` × ⌈log10(nodes + 1)⌉ times. */
  readonly retransmitMultiplier: number;
  /**
   * A member that fails a probe is suspect for a while before it is declared dead. The minimum for
   * that time is `suspicionMultiplier` × max(1, log10(nodes)) probe intervals.
   */
  readonly suspicionMultiplier: number;
  /**
   * The time until a suspect member is declared dead starts at this multiple of the minimum. It
   * shrinks each time another node also reports the member as suspect.
   */
  readonly suspicionMaxMultiplier: number;
  readonly pushPullIntervalMs: number;
  readonly probeTimeoutMs: number;
  readonly probeIntervalMs: number;
  /**
   * A node that seems to have network or CPU problems of its own probes less often. This is the
   * maximum factor by which it lengthens its probe interval.
   */
  readonly awarenessMax: number;
  readonly gossipNodes: number;
  readonly gossipIntervalMs: number;
  /**
   * How long a node that was declared dead still receives gossip. If it is in fact alive, it learns
   * of the declaration and can correct it.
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
 * The timing profiles. `lan`, `wan` and `local` come from Serf. `calm` sends less traffic, which
 * suits metered networks. It comes from Hypercore, another cluster manager.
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

/**
 * In clusters up to this size, the interval between full state syncs (push/pull) is not lengthened.
 */
const pushPullScaleNodes = 32;

/**
 * The minimum time for which a member is suspect before it is declared dead, in a cluster of
 * `nodes` members.
 */
export function suspicionMinMs(profile: Profile, nodes: number): number {
  const scale = Math.max(1, Math.log10(Math.max(1, nodes)));
  return profile.suspicionMultiplier * scale * profile.probeIntervalMs;
}

/** The number of times that a node transmits each broadcast. */
export function retransmitLimit(profile: Profile, nodes: number): number {
  return profile.retransmitMultiplier * Math.ceil(Math.log10(nodes + 1));
}

/**
 * The interval between full state syncs with a peer (push/pull). It grows with the cluster, because
 * the state to transfer grows too.
 */
export function pushPullIntervalMs(profile: Profile, nodes: number): number {
  if (nodes <= pushPullScaleNodes) return profile.pushPullIntervalMs;
  const multiplier = Math.ceil(Math.log2(nodes) - Math.log2(pushPullScaleNodes)) + 1;
  return multiplier * profile.pushPullIntervalMs;
}
