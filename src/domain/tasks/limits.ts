/** Resource limits of the tasks feature. */

/** Each entry's doc comment becomes its description in docs/reference/limits.md. */
export const taskLimits = {
  /**
   * Size of one message on the control link. A larger message is rejected with an error and the
   * connection is closed.
   */
  linkLineBytesMax: 1 << 20,
  /**
   * Unfinished tasks in the cluster. A task larger than 4 KiB counts as several. At the limit,
   * submissions are rejected with HTTP 429, and schedules and job arrays start one task at a time.
   * Services have a separate allowance of the same size. On a controller with less than 4 GB of
   * memory the limit is lower, so that tasks use at most a quarter of its memory.
   */
  activeTasksMax: 250_000,
  /** Unfinished tasks per owner. The rest of `activeTasksMax` is left for other owners. */
  activeTasksPerOwnerMax: 225_000,
  /**
   * Size of a task specification as JSON, which must fit in one control link message. A larger
   * specification is rejected with HTTP 413.
   */
  specBytesMax: 512 << 10,
  /** Tasks in one batch submission. */
  batchTasksMax: 1000,
  /**
   * Stored job arrays. At the limit, the oldest finished array of the owner with the most finished
   * arrays is deleted. If none has finished, the request is rejected with HTTP 429.
   */
  arraysMax: 1000,
  /**
   * Total size of the element lists of stored job arrays. Enforced in the same way as `arraysMax`.
   * `muster map` rejects a list file that is larger.
   */
  arrayListsBytesMax: 64 << 20,
  /**
   * Total size of the item lists that arrive in pages, as those of a large `muster map` do. An item with a
   * file needs about 250 bytes. One owner may use half. Enforced in the same way as `arraysMax`.
   */
  streamedListsBytesMax: 2 * 2 ** 30,
  /** Elements in one job array, and lines in one list of `muster map`. */
  arrayElementsMax: 1_000_000,
  /** Patterns and values in one list of a batch in a share, and the patterns that braces expand to. */
  batchWordsMax: 1000,
  /** A batch in a share takes a file once it has not changed for this long. */
  batchQuietMs: 10_000,
  /** How long such a batch waits for files that keep changing. It then fails, and leaves them out. */
  batchSettleMsMax: 3_600_000,
  /** Values in one item of a job array. A submission with more is rejected. */
  itemValuesMax: 1000,
  /** Installed versions in a task's record and receipt. A longer list keeps only the named packages. */
  packageVersionsMax: 30,
  /** Cells in one list of `muster map --csv` or `--colsep`. A list with more is rejected. */
  listCellsMax: 5_000_000,
  /** Size of the grid that `muster map` builds for a remote caller. A larger one is rejected. */
  remoteCombinationsBytesMax: 1 << 20,
  /**
   * Total number of per-element files in one request for a job array. A request with more is rejected
   * with HTTP 400.
   */
  arrayFilesMax: 1_000_000,
  /**
   * Files in one archive of a job array's results. Further files are omitted, and the archive lists
   * them.
   */
  archiveFilesMax: 1_000_000,
  /**
   * Concurrent downloads of job array archives from one controller. One caller may use half.
   * Further requests are rejected with HTTP 429.
   */
  archiveReadersMax: 8,
  /**
   * Schedules in the cluster. A single owner may use at most half of this limit.
   * Further schedules are rejected with HTTP 429.
   */
  schedulesMax: 1000,
  /** Size of a JSON request body. */
  requestBytesMax: 8 << 20,
  /** Size of one input, output or stdin file. */
  blobBytesMax: 64 * 2 ** 30,
  /**
   * Minimum time for which a task file is retained after its last use, even under disk pressure.
   * Its task may be about to be submitted, or its owner about to download it.
   */
  fileRetentionMsMin: 30 * 60_000,
  /**
   * Uploaded files that a controller tracks, both for per-account usage and as inputs of tasks not
   * yet submitted. At the limit, the least recently used file is no longer tracked.
   */
  trackedUploadsMax: 100_000,
  /** Inputs or outputs that one task can list. `--input` sends a larger directory as archives. */
  filesPerTaskMax: 1000,
  /** Outputs that a task can receive from other tasks. Outputs that are stored as one archive count once. */
  receivedInputsMax: 20_000,
  /** Archives in a task's `sync` field. For a large directory, the client makes each archive larger. */
  syncArchivesMax: 256,
  /**
   * Maximum number of files and directories that `--sync` or `--input` sends, or that a setup command
   * creates. A task that exceeds it fails.
   */
  syncEntriesMax: 1_000_000,
  /** Time after its last use at which a node deletes the environment of packages or of a setup command. */
  environmentRetentionMs: 7 * 24 * 3_600_000,
  /**
   * Time for which a setup command continues after its task has moved to another node, or its program has
   * ended. A node continues only the newest one of each account.
   */
  detachedSetupMsMax: 3_600_000,
  /** Time after its last use at which a node deletes a cached input or synced directory. */
  inputRetentionMs: 24 * 3_600_000,
  /**
   * Unused environments of each kind that a node keeps for each account. The least recently used are deleted.
   */
  unusedEnvironmentsMax: 16,
  /** Unused versions of synced directories that a node keeps extracted for each account. */
  unusedSyncTreesMax: 4,
  /** Unused large inputs that a node keeps ready to mount for each account. */
  unusedInputTreesMax: 64,
  /** Size from which an input is mounted instead of copied, where the node supports that. */
  mountedInputBytesMin: 1 << 20,
  /** Inputs that are mounted for one attempt. The largest are chosen, and the others are copied. */
  mountedInputsMax: 48,
  /** Accounts whose files a node handles at the same time. The tasks of further accounts wait. */
  fileProcessesMax: 32,
  /**
   * Output files listed individually in a task's result. If there are more, they are sent as one
   * archive.
   */
  outputsListedMax: 2500,
  /**
   * Size of a task's output file list as JSON, which must fit in one control link message. If the
   * list is larger, the files are sent as one archive.
   */
  outputListBytesMax: 448 << 10,
  /**
   * The compressed list of the inputs that a task has changed or removed, which holds about 15,000 files. A
   * task with more fails, and its files stay on its node.
   */
  originalsBytesMax: 320 << 10,
  /** How long `.muster` keeps a local file that a task has removed, and a result that was set aside. */
  removedFilesKeptMs: 30 * 24 * 3_600_000,
  /** The project that a command gets without a flag. For a larger one, the user must choose what to send. */
  projectBytesMax: 256 << 20,
  /** Like `projectBytesMax`, for the number of its files and directories. */
  projectFilesMax: 20_000,
  /**
   * Output files per task. If there are more, none is stored and the task fails with that reason.
   */
  outputFilesMax: 100_000,
  /**
   * Files that one task returns without declaring them (`--output .`). If there are more, all of them stay on
   * the node as an only copy, and the task does not fail.
   */
  changedFilesMax: 10_000,
  /** Total size of those files. It is enforced in the same way as `changedFilesMax`. */
  changedBytesMax: 16 * 2 ** 30,
  /**
   * Synced files and directories that a node reports as opened by one item. If there are more, `--reuse`
   * treats the item as if it depended on all synced files.
   */
  openedPathsMax: 500,
  /** Synced directories in which a node observes what an item opens. With more, it reports nothing. */
  watchedDirectoriesMax: 1000,
  /**
   * Files and symbolic links in a checkpoint, or in one download from a running task. A checkpoint with
   * more is not saved, and the task shows that reason.
   */
  snapshotFilesMax: 2500,
  /** Checkpoints and downloads from running tasks that one node reads at once. Further ones wait. */
  snapshotsMax: 20,
  /** Checkpoints of one account that one node saves at once. Further ones wait. */
  accountSnapshotsMax: 4,
  /**
   * Size of the files in a checkpoint that repeat another of its files. They cost no storage quota, but
   * each one is read and restored. A checkpoint with more is not saved.
   */
  checkpointRepeatedBytesMax: 64 * 2 ** 30,
  /**
   * Files in the checkpoints of all finished tasks. At the limit, the oldest checkpoint of the account
   * with the most files is deleted.
   */
  finishedCheckpointFilesMax: 200_000,
  /**
   * Work budget for finding a task's output files: 100 steps per file examined and 1 per character
   * compared. If the budget runs out, no output is stored and the task fails with that reason.
   */
  outputSearchStepsMax: 100_000_000,
  /**
   * Size of the listing of a directory that is searched with an output pattern (about 600,000
   * files).
   */
  outputDirectoryBytesMax: 32 << 20,
  /**
   * Size of the stdout or stderr that a node stores for one attempt. A task that writes more is
   * terminated with that reason, and a service loses its oldest lines.
   */
  outputBytesMax: 16 * 2 ** 30,
  /** Output limit for a task that does not set one. */
  outputBytesDefault: 2 ** 30,
  /** Output limit for a service that does not set one. At the limit, the older half of the log is deleted. */
  serviceOutputBytesDefault: 20 << 20,
  /**
   * Size of the tail of stdout, and of stderr, that is included in a task's result and stored with
   * it.
   */
  outputTailBytesMax: 8 << 10,
  /** Short tasks of a job array that a node receives together, and runs in one slot. */
  bundleTasksMax: 64,
  /** How long a task waits on a node for earlier tasks of its bundle. It is then queued again. */
  bundleWaitMsMax: 1200,
  /** Tasks that a slot holds while their transfers overlap with the running one. */
  prefetchTasksMax: 4,
  /** How long such a slot gets further tasks. It then ends, and is placed again. */
  prefetchRefillMs: 60_000,
  /** Files and directories of a task that travel with its bundle. More are transferred one by one. */
  smallFilesMax: 16,
  /** The part of those files that is sent in messages. The others are passed as descriptors. */
  smallFilesBytesMax: 64 << 10,
  /** Total size of the inputs that travel with a bundle. Copying more takes far longer than a directory. */
  itemInputBytesMax: 8 << 20,
  /** Total size of the inputs that only one task of a bundle needs, and that the node fetches ahead. */
  bundleInputBytesMax: 32 << 20,
  /** Size of one command argument or environment variable value. */
  argumentBytesMax: 128 << 10,
  /** Environment variables per task. */
  environmentVariablesMax: 1000,
  /** Length of a path inside the work directory. */
  pathLengthMax: 1024,
  /** Length of an idempotency key. */
  idempotencyKeyLengthMax: 255,
  /** Length of a task name. */
  taskNameLengthMax: 128,
  /** Length of a node selector (`--on`). A longer selector is rejected with HTTP 400. */
  selectorLengthMax: 512,
  /** Longest timeout, retry backoff or replace-after delay (30 days). */
  timeoutMsMax: 30 * 24 * 3600 * 1000,
  /** Longest grace period between SIGTERM and SIGKILL that a task can request (one hour). */
  graceMsMax: 3600 * 1000,
  /** Retries per task. */
  retriesMax: 100,
  /** Nodes that must agree on the result of a task with `--verify`. */
  verifyNodesMax: 5,
  /** Nodes of one multi-node job (`--nodes`). */
  jobNodesMax: 64,
  /**
   * Unauthenticated connections to the step server of a multi-node job, which `srun` and `--mpi` use. At the
   * limit, the oldest connection of the address with the most is closed.
   */
  stepHandshakesMax: 512,
  /** Days of usage history. The oldest day is deleted first. */
  usageDaysMax: 400,
  /** Lost or rejected attempts per task. At the limit, the task fails with that reason. */
  lostAttemptsMax: 20,
  /** Reruns of a job whose node had no memory or disk space left. After the last, the job fails. */
  shortageRerunsMax: 10,
  /**
   * Node failures that occur immediately after a given task starts on the node. At the limit, the
   * task fails so that it cannot bring down more nodes.
   */
  crashedNodesMax: 2,
  /** Listening ports per task. Each port of a range counts. */
  portsPerTaskMax: 512,
  /** Length of a port name. */
  portNameLengthMax: 32,
  /** Connections to task ports that one controller proxies. One caller may use half. */
  connectionsMax: 1024,
  /** Concurrent attempts on one node, regardless of its capacity. */
  attemptsPerNodeMax: 1024,
  /** Tasks and job arrays in the dependency graph of a task. The nearest are shown. */
  graphNodesMax: 100,
  /**
   * Tasks of the same owner, before and after a task, among which its graph searches for the dependents of
   * ended tasks.
   */
  graphSearchMax: 500,
  /**
   * Free disk space that a node needs to be assigned tasks, because each attempt creates files of
   * its own.
   */
  diskFreeBytesMin: 8 << 20,
  /** Concurrent node-to-node image transfers through one controller. Further transfers wait. */
  imageTransfersMax: 8,
  /** Finished attempts whose output a node retains. Short output is stored on the controller. */
  endedAttemptsMax: 10_000,
  /**
   * Total size of the output of finished attempts on one node, capped at 10% of its disk. The
   * oldest output is deleted first, and the newest is retained regardless of size. All of it is
   * deleted when the disk is nearly full.
   */
  endedOutputBytesMax: 4 * 2 ** 30,
  /**
   * Work directories that a node retains for their by-products. They may use 10% of the disk, and no
   * more than its free space. The oldest are deleted first, and the newest only when the disk is nearly full.
   */
  undeclaredWorkDirectoriesMax: 1000,
  /** Retention period for the by-products of finished attempts. */
  workDirectoryRetentionMs: 24 * 3600 * 1000,
  /**
   * Time after startup or a clock change during which no file is deleted because of its age, since
   * the clock may be wrong.
   */
  clockGracePeriodMs: 30 * 60 * 1000,
  /**
   * Concurrent downloads from one node's retained work directories. Further requests are rejected
   * with HTTP 429.
   */
  retainedFileReadersMax: 8,
  /** Services that one task can reach by name. */
  linksPerTaskMax: 32,
  /** Length of a secret name. */
  secretNameLengthMax: 64,
  /**
   * Volumes in the cluster. A single owner may use at most half of this limit. A task that would
   * create another volume is rejected with HTTP 429.
   */
  volumesMax: 1000,
  /** Caches per task. */
  cachesPerTaskMax: 16,
  /** Caches per node that the scheduler tracks. The oldest entries are dropped first. */
  trackedCachesMax: 1000,
  /** Entries in each of a task's `volumes`, `mounts` and `files`. */
  mountsPerTaskMax: 64,
  /** Secrets per task. */
  secretsPerTaskMax: 16,
  /**
   * Clients that read logs concurrently. One caller may use half. Further requests are rejected
   * with HTTP 429.
   */
  logFollowersMax: 1000,
  /** Longest lifetime of an API key that has an expiry date (ten years). */
  keyLifetimeMsMax: 10 * 365 * 24 * 3600 * 1000,
  /** Largest part of an output stream in a JSON response. A streamed response has no limit. */
  tailBytesMax: 1 << 20,
  /**
   * How long the upload of output files waits when the controller's disk is full. After this time,
   * the upload is abandoned.
   */
  fullDiskTimeoutMs: 3_600_000,
  /**
   * Streamed stdin data that the task's node has not yet read. At the limit, the sender is paused.
   */
  stdinBufferBytesMax: 64 << 20,
  /**
   * Streamed stdin that the client keeps in memory to send again after a change of leader. If more
   * has been sent and the stream is still open, the task is cancelled.
   */
  stdinReplayBytesMax: 16 << 20,
  /**
   * How long a process that reads streamed stdin waits for the sender. After this time, the task is
   * cancelled.
   */
  stdinSenderTimeoutMs: 300_000,
  /** Items per page in a paginated list. */
  pageSizeMax: 100,
  /**
   * Specs and results that the controller reads at once when it searches tasks. The job list groups only the
   * newest tasks that fit, and shows older ones in their own rows.
   */
  taskReadBytesMax: 8 << 20,
  /**
   * Total size of the finished tasks in the history, capped at 25% of the disk. At the limit, the
   * oldest task of the owner who uses the most space is deleted.
   */
  historyBytesMax: 4 * 2 ** 30,
  /** Finished tasks retained in the history. The oldest are deleted first. */
  finishedTasksMax: 100_000,
  /**
   * Runs of one schedule that are retained. Earlier ones are deleted, except the last success, the last
   * failure, and runs that have stored outputs or waiting dependants.
   */
  scheduleRunsMax: 500,
  /** Listening sockets that are reported for a replica that refuses connections. Others are omitted. */
  reportedListenersMax: 8,
  /** Audit log entries retained. The oldest are deleted first. */
  auditEntriesMax: 100_000,
  /**
   * Finished tasks, and audit log entries, that each owner keeps regardless of other owners'
   * activity.
   */
  historyPerOwnerMin: 1000,
  /**
   * Clients subscribed to one live list (the device list or one filtered task list). One caller may
   * use half. Further requests are rejected with HTTP 429.
   */
  liveFollowersMax: 2000,
  /** Distinct live task lists, and likewise node lists. Further requests are rejected with HTTP 429. */
  liveListsMax: 32,
  /**
   * Bytes read from the end of a task's progress file. This is also the longest possible progress
   * line.
   */
  progressBytesMax: 256,
  /** Task completion notifications awaiting delivery. Further notifications are dropped. */
  pendingNotificationsMax: 1000,
  /** Daemon log lines returned by one request. */
  logLinesShownMax: 10_000,
  /**
   * Open terminals per node (shells in attempts or on the node itself). Each uses 55 MB of memory.
   * One caller may use half. Further requests are rejected.
   */
  terminalsPerNodeMax: 16,
  /**
   * Commands without a terminal per node (`exec`, `cp` and SSH channels), in addition to its terminals.
   * One caller may use half. Further requests are rejected.
   */
  pipedCommandsPerNodeMax: 64,
  /**
   * Terminals that one controller proxies. One caller may use half. Further requests are rejected
   * with HTTP 429.
   */
  terminalsMax: 256,
  /** Terminal width in columns, or height in rows. */
  terminalDimensionMax: 1000,
  /** Recent output of a task's terminal that is replayed to a client that reattaches. */
  terminalReplayBytes: 64 << 10,
  /** Idle timeout. A terminal with no input or output for this long is closed. */
  terminalIdleMs: 3_600_000,
  /** Longest lifetime of a terminal, regardless of activity. */
  terminalLifetimeMs: 24 * 3600 * 1000,
  /** Arguments in a terminal command. */
  terminalArgumentsMax: 64,
  /** Total length of the arguments in a terminal command. */
  terminalCommandLengthMax: 4096,
} as const;
