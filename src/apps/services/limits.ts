/** Resource limits of the services feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const serviceLimits = {
  /**
   * Versions retained per service for rollback. Their total size is also capped at `specBytesMax`.
   * The oldest are deleted first.
   */
  serviceVersionsMax: 10,
  /** Size of the history of changes to one service or project. The oldest entries are deleted first. */
  changeHistoryBytesMax: 32 << 10,
  /** Attempts whose state a node that serves shares requests at once. It sends further requests for more. */
  shareAttemptsPerRequestMax: 256,
  /** Images that a node fetches at once for the pending updates of one account. Further ones wait. */
  imagePrefetchesMax: 8,
  /** Services per Compose project. */
  projectServicesMax: 100,
  /**
   * Files of a directory that a Compose deployment copies into a volume. A larger directory must be shared
   * on the node.
   */
  copiedFilesMax: 1000,
  /** Size of a file or directory that a Compose deployment copies. A larger one must be shared. */
  copiedBytesMax: 1 << 30,
  /** Size of one Compose file or environment file. */
  composeFileBytesMax: 1 << 20,
  /** YAML tokens in one Compose file. A typical line has about eight. A larger file is rejected. */
  composeTokensMax: 50_000,
  /** Items in a list of a Compose service, except `command` and `entrypoint`. A longer list is rejected. */
  composeListItemsMax: 1024,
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
  /** Volume operations whose results are kept. The oldest that has ended is dropped first. */
  volumeOperationsMax: 200,
  /**
   * Concurrent exports and imports on one node, of which one owner's volumes can have half. It is below
   * `volumeJobsMax`, so that slow clients cannot block backups. Further ones are rejected with HTTP 429.
   */
  volumeStreamsMax: 4,
  /** Backup settings. At the limit, the oldest settings of a removed volume are dropped. */
  volumeBackupsMax: 2000,
  /** Repositories to which one application is backed up. A further one is rejected with HTTP 429. */
  backupRepositoriesMax: 8,
  /**
   * Snapshots from before an update that are kept besides the retention, and as many from before a rollback,
   * a restore or a retry. The oldest is deleted.
   */
  updateSnapshotsMax: 5,
  /** Backups of one account that run at a time. Further ones wait. */
  concurrentBackupsMax: 3,
  /** Listings of snapshots and plans of restores of one account that run at a time. Further ones wait. */
  concurrentBackupReadsMax: 2,
  /** How long a listing of snapshots may take, including that wait. Then it fails. */
  snapshotListingMsMax: 300_000,
  /** How long the plan of a restore may take, including a scan of the present files. Then it fails. */
  restorePlanMsMax: 1_800_000,
  /** How long a backup that has stopped services may make no progress. Then it fails, and starts them. */
  stoppedBackupStallMsMax: 300_000,
  /** The absent repositories that a backup recognises when their disk returns. Then it forgets the oldest. */
  rotatedRepositoriesMax: 8,
  /** A backup reports a smaller volume or bind mount only if it becomes empty, not if it halves. */
  watchedPartBytesMin: 10 << 20,
  /** How long a pre-backup command waits for a ready replica. Then the backup fails. */
  preBackupWaitMsMax: 120_000,
  /** Removed projects whose directory is remembered. At the limit, one of them needs a new approval. */
  removedProjectsMax: 500,
  /** How long a consistent copy may pause the writers of a volume, unless `--max-pause` is set. */
  copyPauseMsDefault: 5000,
  /** Scheduled rounds of replication in which a node takes part at the same time. Others wait. */
  replicationRoundsMax: 3,
  /** Host directories that a service remembers as created, over all nodes. The oldest are forgotten. */
  createdPathsMax: 2000,
  /**
   * How long a shutdown waits for applications with automatic failover to move. Those that have not moved
   * stay on the node.
   */
  handOverMsMax: 120_000,
  /** Size of the Compose files, specs and secrets in a backup. A larger backup is rejected. */
  backupManifestBytesMax: 32 << 20,
  /** Replications in the cluster. Further ones are rejected. */
  replicationsMax: 100,
} as const;
