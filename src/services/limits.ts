/** Resource limits of the services feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const serviceLimits = {
  /**
   * Versions retained per service for rollback. Their total size is also capped at `specBytesMax`.
   * The oldest are deleted first.
   */
  serviceVersionsMax: 10,
  /** Replicas per service. */
  serviceReplicasMax: 100,
  /**
   * Replicas, across all services, in the routing table sent to gateways. The table must fit in one
   * control link message.
   */
  routedReplicasMax: 4000,
  /**
   * Secrets in the cluster. A single owner may use at most half of this limit.
   * Further secrets are rejected with HTTP 429.
   */
  secretsMax: 1000,
  /** Size of one secret. All of a task's secrets must fit in one control link message. */
  secretBytesMax: 32 << 10,
  /**
   * Caches listed across all accounts and nodes. At the limit, the oldest are dropped from the
   * list; nodes remain responsible for deleting them.
   */
  cachesMax: 10_000,
} as const;
