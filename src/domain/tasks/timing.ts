/** Timeouts and intervals of the task life cycle. */
import type { TaskSpec } from './spec.ts';

/** The durations of the task life cycle, in ms. */
export interface Timing {
  /** Interval between a worker's heartbeats. */
  readonly heartbeatMs: number;
  /** Time without a heartbeat after which a node's attempts may be replaced. */
  readonly leaseMs: number;
  /**
   * How long a connected node may send nothing (three missed heartbeats). After that, the node is
   * marked as suspect and gets no new work.
   */
  readonly silentMs: number;
  /**
   * Extra wait after the lease has expired before an attempt with `on_disconnect: exclusive` is
   * replaced. It allows for clock error and for SIGKILL to take effect.
   */
  readonly exclusiveMarginMs: number;
  /**
   * How long a restarted controller waits for workers to reconnect before it marks attempts lost.
   */
  readonly reconnectMs: number;
  /**
   * How long a restarted controller waits for a node that gossip does not report alive before it
   * starts substitutes for the node's replicas.
   */
  readonly firstContactMs: number;
  /**
   * How long a controller that has no contact with any other node assumes that its own network has
   * failed, and marks no attempt lost. It covers the restart of a typical switch or router.
   */
  readonly isolationMs: number;
  /** How long a node must stay online before replicas are moved to it. */
  readonly stableMs: number;
  /**
   * If a timer fires this late, the controller assumes that it was stalled itself, and does not
   * count that time against the nodes' heartbeat deadlines.
   */
  readonly stallMs: number;
  /** How long the controller waits for a daemon that shut down cleanly to return. */
  readonly stoppingMs: number;
  /** Interval at which an unacknowledged assignment or result is resent. */
  readonly resendMs: number;
  /** Default grace period between SIGTERM and SIGKILL. */
  readonly killGraceMs: number;
  /** Maximum backoff between retries. */
  readonly retryDelayMaxMs: number;
}

export const defaultTiming: Timing = {
  heartbeatMs: 5000,
  leaseMs: 30_000,
  silentMs: 15_000,
  exclusiveMarginMs: 10_000,
  reconnectMs: 45_000,
  firstContactMs: 7000,
  isolationMs: 120_000,
  stableMs: 10_000,
  stallMs: 1000,
  stoppingMs: 300_000,
  resendMs: 10_000,
  killGraceMs: 10_000,
  retryDelayMaxMs: 3_600_000,
};

/**
 * How long an `exclusive` attempt may outlive the lease of its node. The worker and the controller both add
 * it. The failover of services and volumes relies on the node's own lease, so they get none.
 */
export function leaseExtensionMs({
  replace_after_ms: ms = 0,
  lifetime,
  volumes,
}: TaskSpec): number {
  return lifetime === 'service' || volumes !== undefined ? 0 : ms;
}

/**
 * One instant on two clocks: `nowMs` is monotonic and drives deadlines; `wallMs` is for timestamps.
 */
export interface Moment {
  readonly nowMs: number;
  readonly wallMs: number;
}
