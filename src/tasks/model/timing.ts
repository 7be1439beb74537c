/** Every duration of the task life cycle, in ms. Sources: architecture §5, protocols §3. */
export interface Timing {
  /** A worker says it is alive this often. */
  readonly heartbeatMs: number;
  /** Without a heartbeat for this long, an attempt may be replaced. */
  readonly leaseMs: number;
  /** Silent for this long on an open link: suspect, no new work. Three missed heartbeats. */
  readonly silentMs: number;
  /** On top of the lease before an `exclusive` attempt is replaced: SIGKILL and clock error fit in. */
  readonly exclusiveMarginMs: number;
  /** A restarted controller waits this long for its workers before it calls anything lost. */
  readonly reconnectMs: number;
  /** A controller that acts this much later than it meant to stood still, and accuses no one. */
  readonly stallMs: number;
  /** A daemon that stopped on purpose is waited for this long. */
  readonly stoppingMs: number;
  /** An assignment or result that was not acknowledged is sent again after this. */
  readonly resendMs: number;
  /** Between SIGTERM and SIGKILL, when the task asks for nothing else. */
  readonly killGraceMs: number;
  /** Longest back-off between retries. */
  readonly retryDelayMaxMs: number;
}

export const defaultTiming: Timing = {
  heartbeatMs: 5000,
  leaseMs: 30_000,
  silentMs: 15_000,
  exclusiveMarginMs: 10_000,
  reconnectMs: 45_000,
  stallMs: 1000,
  stoppingMs: 300_000,
  resendMs: 10_000,
  killGraceMs: 10_000,
  retryDelayMaxMs: 3_600_000,
};

/** A moment on both clocks: `nowMs` is monotonic and decides; `wallMs` is for people. */
export interface Moment {
  readonly nowMs: number;
  readonly wallMs: number;
}
