/** Resource limits of the cluster feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const clusterLimits = {
  /** Labels per node. Further labels are rejected with HTTP 409. */
  nodeLabelsMax: 32,
  /** Nodes in the cluster. The setting `controllers.nodes_max` lowers this limit. */
  nodesMax: 10_000,
  /** Controllers in the cluster. At most five of them vote. */
  controllersMax: 7,
  /** Automatic backups on a worker or in `backups.directory`. The oldest are deleted first. */
  backupsKeptMax: 5,
  /** Disk space that an automatic backup must leave free. With less, the backup fails. */
  backupFreeBytesMin: 64 << 20,
  /**
   * Disk space that a controller leaves free when it copies task files from another controller (5% of
   * the disk if that is less).
   */
  fileCopiesKeepFreeBytes: 256 << 20,
  /**
   * Deletions of task files that are remembered for a controller that is down. Older files return
   * with that controller, and expire again later.
   */
  fileTombstonesMax: 50_000,
  /**
   * Directories that a node's owner can share with tasks. A longer list is rejected with HTTP 400.
   */
  sharedDirectoriesMax: 64,
  /** Length of the expression that sets a node's lending hours. */
  lendingHoursLengthMax: 256,
  /**
   * Join requests awaiting approval. At the limit, the oldest request from the network with the
   * most requests is dropped.
   */
  joinRequestsMax: 32,
  /**
   * Join requests per ten minutes from one IPv4 address or IPv6 /64, not counting denied requests.
   * Further requests are rejected with HTTP 429.
   */
  joinRequestsPerAddressMax: 8,
  /** Join requests per ten minutes from one IPv4 /24 or IPv6 /48. */
  joinRequestsPerNetworkMax: 32,
  /**
   * Join requests per ten minutes from all sources. Each request is one guess at a six-digit code.
   */
  joinRequestsTotalMax: 1000,
  /** Open invitations of machines, and of each user. Further ones are rejected with HTTP 429. */
  joinCodesMax: 32,
  /** Used invitations of machines, and of each user, that `uninvite` can undo. The oldest is forgotten. */
  usedJoinCodesMax: 64,
  /** How long after its expiry a used invitation can be undone. */
  usedJoinCodeMsMax: 7 * 24 * 3600 * 1000,
  /** Longest lifetime of a join code. */
  joinCodeMsMax: 3 * 24 * 3600 * 1000,
  /**
   * Queued node joins, certificate renewals and node removals. Further requests are rejected with
   * HTTP 429.
   */
  enrolmentQueueMax: 256,
  /**
   * Removed nodes in the list that is sent to every node so that its endpoints reject them. The
   * earliest removals are dropped from the list first.
   */
  removedNodesSentMax: 4096,
  /** Ended ephemeral workers whose names the task history still shows. The oldest are forgotten. */
  endedWorkersMax: 1000,
  /**
   * Previous CAs that the cluster still recognises. API keys that refer to an older CA must be
   * recreated.
   */
  formerCasMax: 8,
  /**
   * Previous names by which tasks can still select a node. At the limit, the oldest name stops
   * resolving.
   */
  formerNodeNamesMax: 4,
  /** Attempts to use a join code before it is invalidated. */
  joinCodeAttemptsMax: 5,
  /** Processes that a node reports per GPU. Only the largest are reported. */
  processesPerGpuMax: 64,
  /**
   * Full-resolution metric samples per node that a controller holds in memory. The oldest are
   * dropped first.
   */
  recentPointsMax: 900,
  /**
   * Downsampled metric samples per node, at one sample per five minutes. The oldest are dropped
   * first.
   */
  downsampledPointsMax: 288,
  /** GPUs per node that have their own metric series. The others count only in the combined series. */
  gpusWithHistoryMax: 16,
  /** Attempts per node whose resource usage a controller holds in memory. Ended ones are dropped first. */
  attemptsWithHistoryMax: 64,
  /** Resource usage samples per attempt. At the limit, neighbouring samples are merged. */
  attemptPointsMax: 120,
  /**
   * Size of an outgoing beacon. It fits in the minimum IPv6 MTU, so beacons are never fragmented.
   */
  beaconBytesMax: 1232,
  /**
   * Size of an incoming beacon, including beacons from other implementations. A larger datagram is
   * dropped and counted.
   */
  beaconReceivedBytesMax: 4096,
  /** Beacons accepted per second from one address. Further beacons are dropped and counted. */
  beaconsPerSourceMax: 20,
  /**
   * Beacons accepted per second, in total, from senders that are not live cluster members. Further
   * beacons are dropped and counted.
   */
  beaconsFromUnknownPeersMax: 1000,
  /** Source addresses with their own beacon rate limit. All other addresses share one limit. */
  beaconSourcesMax: 1024,
  /**
   * Signature checks per second for beacons from non-members. Further beacons are dropped and
   * counted.
   */
  beaconUnknownPeerChecksMax: 50,
  /**
   * Discovered machines that are not cluster members. At the limit, the oldest entry from the
   * network with the most entries is evicted.
   */
  beaconUnknownPeersMax: 256,
  /** Discovered non-member machines per address. */
  beaconUnknownPeersPerAddressMax: 8,
  /** Size of a node descriptor as JSON. A larger descriptor is not sent. */
  beaconDescriptorBytesMax: 16 << 10,
  /** GPUs listed in one beacon. The node descriptor lists all of them. */
  beaconGpusMax: 64,
  /** IP addresses listed in one beacon. */
  beaconAddressesMax: 8,
  /** Peers probed by unicast, including stored, configured and discovered peers. */
  beaconPeersMax: 1024,
  /** Unicast discovery requests awaiting a response. At the limit, the oldest is abandoned. */
  beaconPendingRequestsMax: 256,
  /**
   * Recent beacons cached so that a duplicate that arrives by another route is not processed again.
   */
  beaconDedupCacheMax: 1024,
  /** Length of a node name. */
  nodeNameLengthMax: 63,
  /** IP addresses in a node's certificate. */
  nodeAddressesMax: 16,
  /**
   * Devices of each kind (GPUs, disks, network interfaces) that a node reports. Further devices are
   * omitted.
   */
  devicesPerNodeMax: 64,
} as const;
