/** Resource limits of the event log. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const eventLimits = {
  /** Node events that a controller retains. The oldest are dropped first. */
  nodeEventsMax: 5000,
  /** Task events that a controller retains. The oldest are dropped first. */
  taskEventsMax: 10_000,
  /** Alert events that a controller retains. The oldest are dropped first. */
  alertEventsMax: 1000,
  /** Cluster-wide events that a controller retains. The oldest are dropped first. */
  clusterEventsMax: 100,
  /**
   * Clients subscribed to the event stream. One caller may use half. Further requests are rejected
   * with HTTP 429.
   */
  eventSubscribersMax: 1000,
} as const;
