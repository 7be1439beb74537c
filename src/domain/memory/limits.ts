/** Resource limits of the memory feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const memoryLimits = {
  /**
   * Authenticated callers that a non-controller node caches, so that it can show them the cluster's
   * nodes while no controller is reachable. The oldest are dropped first.
   */
  cachedCallersMax: 256,
  /**
   * Files that one task can read from remote memory, and separately files that it can write there.
   */
  memoryFilesPerTaskMax: 64,
  /**
   * Connections to one node's memory server. At the limit, the oldest connection from the address
   * with the most connections is closed.
   */
  memoryConnectionsMax: 16_000,
  /**
   * Total size of the incomplete requests and unsent responses that a memory server buffers. At the
   * limit, the oldest connection from the address with the most buffered data is closed.
   */
  memoryBufferedBytesMax: 64 << 20,
  /** Seconds after which a memory connection that stalls during a request or response is closed. */
  memoryStalledSeconds: 30,
  /**
   * Seconds after which the memory connection of an unreachable client is closed. This frees its regions
   * that have no lease.
   */
  memorySilentSeconds: 540,
  /** Size of one remote memory region. */
  memoryRegionBytesMax: 4 * 2 ** 30,
  /** Remote memory regions per node. Further allocations fail with QUOTA. */
  memoryRegionsMax: 4_000_000,
  /** Persistent regions, which survive a reboot, per node. Further allocations fail with QUOTA. */
  memoryPersistentMax: 65_536,
  /**
   * Replicated regions, which are stored on two nodes, per node. Further allocations fail with
   * QUOTA.
   */
  memoryReplicatedMax: 1000,
  /** Replicated regions in the cluster. Further allocations fail with RESOURCE_EXHAUSTED. */
  replicatedRegionsMax: 100_000,
  /**
   * Fraction of a node's lent memory that one owner's regions can use. Further allocations fail
   * with QUOTA.
   */
  memoryOwnerFractionMax: 0.9,
  /** Characters in the node selector of a new region. */
  memorySelectorLengthMax: 512,
  /** Regions per node shown in a listing. */
  memoryRegionsListedMax: 1000,
  /**
   * Recently issued access tickets for a node's memory server. At the limit, the oldest is dropped.
   */
  memoryTicketsMax: 10_000,
  /**
   * Users that a controller has recorded as clients of a node's memory server. At the limit, the
   * least recent record is dropped, and that user must reconnect before allocating a replicated
   * region.
   */
  memoryClientRecordsMax: 100_000,
  /**
   * Clients of one memory server that have regions on other nodes which end with their connection.
   * Such allocations by further clients fail with QUOTA.
   */
  memoryRelayedClientsMax: 256,
  /** Regions that those clients have together. Further allocations fail with QUOTA. */
  memoryRelayedRegionsMax: 65_536,
  /** Access grants per region. Further grants fail with QUOTA. */
  memoryGrantsMax: 256,
  /**
   * Region slots scanned by one list request. At the limit, the response includes a position to
   * continue from.
   */
  memorySlotsScannedMax: 100_000,
} as const;
