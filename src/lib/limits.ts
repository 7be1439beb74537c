/**
 * Muster's resource limits and the behaviour at each limit. `docs/reference/limits.md` is generated
 * from this table: the doc comment above each entry becomes its description.
 */
export const limits = {
  /**
   * Size of one message on the control link. A larger message is rejected with an error and the
   * connection is closed.
   */
  linkLineBytesMax: 1 << 20,
  /**
   * Pending requests from one node. Further requests are rejected, and the control link is closed
   * if they continue.
   */
  linkQuestionsMax: 2000,
  /**
   * Send backlog of one control link. Above the limit, the node is assigned no work until the
   * backlog drains.
   */
  linkBacklogBytesMax: 4 << 20,
  /**
   * Unauthenticated connections to the control link port. At the limit, the oldest connection from
   * the address with the most connections is closed.
   */
  linkHandshakesMax: 256,
  /**
   * Authenticated control links. At the limit, the oldest link of the node with the most links is
   * closed.
   */
  linksMax: 2000,
  /**
   * Control links per node. A node normally has one, or two during renewal. At the limit, its
   * oldest link is closed.
   */
  linksPerNodeMax: 8,
  /**
   * Milliseconds per second that a controller spends processing one node's messages, after an
   * initial burst. Above this rate, the node's links are paused so that other nodes are served.
   * Messages are delayed, not lost.
   */
  linkReadingMsPerSecond: 500,
  /** Burst allowance, in milliseconds, for `linkReadingMsPerSecond`. */
  linkReadingBurstMs: 50,
  /**
   * Inbound gossip streams. At the limit, the oldest stream from the address with the most streams
   * is closed.
   */
  gossipStreamsMax: 256,
  /**
   * Total size of incomplete messages on inbound gossip streams. At the limit, the oldest stream
   * from the address that sent the most is closed.
   */
  gossipUnreadBytesMax: 24 << 20,
  /**
   * Unfinished tasks in the cluster. A task larger than 4 KiB counts as several. At the limit,
   * submissions are rejected with HTTP 429, and schedules and job arrays start one task at a time.
   * Services have a separate allowance of the same size. On a controller with less than 4 GB of
   * memory the limit is lower, so that tasks use at most a quarter of its memory.
   */
  activeTasksMax: 250_000,
  /** Unfinished tasks per owner. The rest of `activeTasksMax` is left for other owners. */
  ownActiveTasksMax: 225_000,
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
  groupsMax: 1000,
  /**
   * Total size of the element lists of stored job arrays. Enforced in the same way as `groupsMax`.
   */
  groupListsBytesMax: 64 << 20,
  /** Elements in one job array. */
  groupElementsMax: 1_000_000,
  /**
   * Total number of per-element files in one job array. A request with more is rejected with HTTP
   * 400.
   */
  groupFilesMax: 1_000_000,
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
  /**
   * Total size of the JSON request bodies that one API server is receiving. At the limit, the
   * oldest request of the client that is sending the most is aborted.
   */
  requestBytesUnderWayMax: 256 << 20,
  /** Size of a request body on endpoints that need no authentication, such as sign-in and join. */
  strangersRequestBytesMax: 64 << 10,
  /** Size of one input, output or stdin file. */
  blobBytesMax: 64 * 2 ** 30,
  /**
   * Disk space that task files must leave free on a controller (5% of the disk if that is less).
   * Files that would use this space are rejected.
   */
  blobsKeepFreeBytes: 16 << 20,
  /**
   * Minimum time for which a task file is retained after its last use, even under disk pressure.
   * Its task may be about to be submitted, or its owner about to download it.
   */
  filesSettleMs: 30 * 60_000,
  /**
   * Uploaded files that a controller tracks, both for per-account usage and as inputs of tasks not
   * yet submitted. At the limit, the least recently used file is no longer tracked.
   */
  uploadsCountedMax: 100_000,
  /**
   * Free disk space that a controller needs to build the standalone executable. With less space, it
   * does not build one.
   */
  programFreeBytesMin: 512 << 20,
  /** Files that one task can name as inputs or collect as outputs. */
  filesPerTaskMax: 1000,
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
   * Output files per task. If there are more, none is stored and the task fails with that reason.
   */
  outputFilesMax: 100_000,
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
   * Size of the stdout or stderr that a node stores for one attempt. An attempt that writes more is
   * terminated with that reason.
   */
  outputBytesMax: 16 * 2 ** 30,
  /** Output limit for a task that does not set one. */
  outputBytesDefault: 2 ** 30,
  /**
   * Size of the tail of stdout, and of stderr, that is included in a task's result and stored with
   * it.
   */
  outputTailBytesMax: 8 << 10,
  /**
   * Default limit on an attempt's processes and threads. Applies in a sandbox and on nodes that run
   * as root.
   */
  processesDefault: 2048,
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
  /** Length of a node name. */
  nodeNameLengthMax: 63,
  /** Length of a node selector (`--on`). A longer selector is rejected with HTTP 400. */
  whereLengthMax: 512,
  /** Labels per node. Further labels are rejected with HTTP 409. */
  nodeLabelsMax: 32,
  /** Longest timeout, retry backoff or replace-after delay (30 days). */
  timeoutMsMax: 30 * 24 * 3600 * 1000,
  /** Longest grace period between SIGTERM and SIGKILL that a task can request (one hour). */
  graceMsMax: 3600 * 1000,
  /** Retries per task. */
  retriesMax: 100,
  /** Lost or rejected attempts per task. At the limit, the task fails with that reason. */
  lostAttemptsMax: 20,
  /**
   * Node failures that occur immediately after a given task starts on the node. At the limit, the
   * task fails so that it cannot bring down more nodes.
   */
  felledNodesMax: 2,
  /** Listening ports per task. */
  portsPerTaskMax: 8,
  /** Length of a port name. */
  portNameLengthMax: 32,
  /** Connections to task ports that one controller proxies. One caller may use half. */
  connectionsMax: 1024,
  /**
   * Attempts retained in a task's history; the oldest are deleted first. Services restart
   * indefinitely, so they can reach this limit.
   */
  attemptsKeptMax: 200,
  /** Concurrent attempts on one node, regardless of its capacity. */
  attemptsPerNodeMax: 1024,
  /**
   * Free disk space that a node needs to be assigned tasks, because each attempt creates files of
   * its own.
   */
  diskFreeBytesMin: 8 << 20,
  /** Files and directories in one container image. An image with more is rejected. */
  imageFilesMax: 2_000_000,
  /** Total size of the files in one container image. A larger image is rejected. */
  imageBytesMax: 64 * 2 ** 30,
  /** Size of an image manifest, index or configuration. */
  imageDocumentBytesMax: 4 << 20,
  /** Concurrent node-to-node image transfers through one controller. Further transfers wait. */
  imagesSentMax: 8,
  /**
   * Images in a node's container engine for which the node stores the documents that prove their
   * digests to other nodes. The oldest are deleted first.
   */
  imageDocumentsKeptMax: 1000,
  /**
   * Files that a task can always create. Above this number, a task is terminated if it has created
   * more files than the disk has free inodes.
   */
  diskFilesMin: 10_000,
  /** Finished attempts whose output a node retains. Short output is stored on the controller. */
  endedAttemptsMax: 10_000,
  /**
   * Total size of the output of finished attempts on one node, capped at 10% of its disk. The
   * oldest output is deleted first, and the newest is retained regardless of size. All of it is
   * deleted when the disk is nearly full.
   */
  endedOutputBytesMax: 4 * 2 ** 30,
  /**
   * Work directories of finished attempts that a node retains because requested output files were
   * not stored. The oldest are deleted first. All are deleted when the disk is nearly full.
   */
  keptWorkMax: 100,
  /** Retention period for the work directories described under `keptWorkMax`. */
  keptWorkMs: 24 * 3600 * 1000,
  /**
   * Time after startup or a clock change during which no file is deleted because of its age, since
   * the clock may be wrong.
   */
  clockSettlesMs: 30 * 60 * 1000,
  /**
   * Concurrent downloads from one node's retained work directories. Further requests are rejected
   * with HTTP 429.
   */
  keptReadersMax: 8,
  /**
   * Attempt deletion messages queued for disconnected nodes. At the limit, the oldest is dropped.
   */
  messagesForAwayNodesMax: 10_000,
  /** Nodes in the cluster. */
  nodesMax: 1000,
  /**
   * Services in the cluster. A single owner may use at most half of this limit.
   * Further services are rejected with HTTP 429.
   */
  servicesMax: 500,
  /** Services that one task can reach by name. */
  linksPerTaskMax: 32,
  /** Published TCP ports, which every gateway forwards to services. */
  publishedPortsMax: 500,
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
  /** Length of a service name, which is a DNS label. */
  serviceNameLengthMax: 63,
  /**
   * Client connections per gateway. At the limit, the oldest connection from the address with the
   * most connections is closed.
   */
  gatewayConnectionsMax: 4000,
  /**
   * Size of the headers of a request to a service, or of its response. The gateway returns HTTP 431
   * for a larger request and HTTP 502 for a larger response.
   */
  gatewayHeadBytesMax: 32 << 10,
  /** Timeout for receiving request headers at a gateway, which then returns HTTP 408. */
  gatewayHeadMsMax: 30_000,
  /** Idle timeout of a keep-alive connection to a gateway. */
  gatewayIdleMsMax: 120_000,
  /** Custom TLS certificates uploaded for services. Further uploads are rejected with HTTP 429. */
  ownCertificatesMax: 16,
  /** Size of a custom certificate chain, and separately of its private key. */
  ownCertificateBytesMax: 16 << 10,
  /** Host names in one custom certificate. A certificate with more is rejected with HTTP 400. */
  ownCertificateHostsMax: 256,
  /** Entries in a gateway's access log. The oldest are dropped first. */
  accessLinesMax: 1000,
  /** Characters of the path in an access log entry. A longer path is truncated. */
  accessPathLengthMax: 256,
  /** Characters of the HTTP method in an access log entry. A longer method is truncated. */
  accessMethodLengthMax: 32,
  /**
   * Secrets in the cluster. A single owner may use at most half of this limit.
   * Further secrets are rejected with HTTP 429.
   */
  secretsMax: 1000,
  /** Length of a secret name. */
  secretNameLengthMax: 64,
  /** Size of one secret. All of a task's secrets must fit in one control link message. */
  secretBytesMax: 32 << 10,
  /**
   * Volumes in the cluster. A single owner may use at most half of this limit. A task that would
   * create another volume is rejected with HTTP 429.
   */
  volumesMax: 1000,
  /**
   * Caches listed across all accounts and nodes. At the limit, the oldest are dropped from the
   * list; nodes remain responsible for deleting them.
   */
  cachesMax: 10_000,
  /** Caches per task. */
  cachesPerTaskMax: 16,
  /** Days after which a node deletes an unused cache. */
  cacheDaysMax: 30,
  /**
   * Fraction of a node's disk that caches must leave free. Below it, the least recently used caches
   * are deleted.
   */
  cachesFreeShareMin: 0.1,
  /**
   * Disk space that a running task with a cache must leave free. Below it, the task is terminated.
   */
  cachesFreeBytesMin: 256 << 20,
  /** Caches per node that the scheduler tracks. The oldest entries are dropped first. */
  cachesKnownMax: 1000,
  /**
   * Directories that a node's owner can share with tasks. A longer list is rejected with HTTP 400.
   */
  sharedDirectoriesMax: 64,
  /** Volumes per task. */
  volumesPerTaskMax: 16,
  /** Secrets per task. */
  secretsPerTaskMax: 16,
  /** Length of the expression that sets a node's lending hours. */
  lendingHoursLengthMax: 256,
  /**
   * Clients that read logs concurrently. One caller may use half. Further requests are rejected
   * with HTTP 429.
   */
  logFollowersMax: 1000,
  /** API keys in the cluster. Further keys are rejected with HTTP 429. */
  apiKeysMax: 10_000,
  /** Length of an API key name. */
  keyNameLengthMax: 64,
  /** Longest lifetime of an API key that has an expiry date (ten years). */
  keyLifeMsMax: 10 * 365 * 24 * 3600 * 1000,
  /** User accounts. Further accounts are rejected with HTTP 429. */
  usersMax: 1000,
  /** Minimum password length in characters. */
  passwordLengthMin: 10,
  /** Maximum password length in characters. */
  passwordLengthMax: 256,
  /**
   * Sign-ins queued for password verification, which runs two at a time. Further sign-ins are
   * rejected with HTTP 429.
   */
  waitingSigninsMax: 64,
  /** Browser sessions. At the limit, the session closest to expiry is dropped. */
  sessionsMax: 4096,
  /** Unused sign-in links. At the limit, the link closest to expiry is dropped. */
  signinLinksMax: 256,
  /**
   * Audit log entries per minute for one caller repeating the same action. Further repeats are only
   * counted.
   */
  repeatedAuditLinesMax: 60,
  /** Largest tail of an output stream that a client can request. */
  tailBytesMax: 1 << 20,
  /**
   * Connections per HTTPS server. At the limit, the oldest connection from the address with the
   * most connections is closed.
   */
  httpConnectionsMax: 4096,
  /** Concurrent requests on one HTTP/2 connection. Further requests wait in the client. */
  http2StreamsMax: 128,
  /**
   * Concurrent HTTP/2 requests across all connections of one API server or gateway. At the limit,
   * the oldest request from the address with the most requests is aborted.
   */
  http2RequestsMax: 4096,
  /**
   * Pipelined requests queued on one HTTP/1.1 connection. Above the limit, the connection is
   * closed.
   */
  pipelinedRequestsMax: 16,
  /**
   * Concurrent API requests that a node forwards to a controller (half of `httpConnectionsMax`). At
   * the limit, the oldest request from the address with the most requests is aborted.
   */
  forwardedCallsMax: 2048,
  /**
   * HTTP/2 body data that an API server or gateway buffers for slow receivers. At the limit, the
   * oldest request from the address with the most buffered data is aborted.
   */
  http2BodyBytesMax: 128 << 20,
  /** HTTP/2 body data buffered for one address. See `http2BodyBytesMax`. */
  http2BodyBytesPerAddressMax: 64 << 20,
  /**
   * How long the upload of output files waits when the controller's disk is full. After this time,
   * the upload is abandoned.
   */
  fullDiskTimeoutMs: 3_600_000,
  /**
   * Streamed stdin data that the task's node has not yet read. At the limit, the sender is paused.
   */
  stdinAheadBytesMax: 64 << 20,
  /**
   * How long a process that reads streamed stdin waits for the sender. After this time, the task is
   * cancelled.
   */
  stdinSenderMs: 300_000,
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
  joinRequestsOpenedMax: 1000,
  /** Unused, unexpired join codes. Further codes are rejected with HTTP 429. */
  joinCodesMax: 32,
  /** Longest lifetime of a join code. */
  joinCodeMsMax: 24 * 3600 * 1000,
  /**
   * Queued node joins, certificate renewals and node removals. Further requests are rejected with
   * HTTP 429.
   */
  enrolmentQueueMax: 256,
  /**
   * Removed nodes in the list that is sent to every node so that its endpoints reject them. The
   * earliest removals are dropped from the list first.
   */
  removedNodesToldMax: 4096,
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
  /** IP addresses in a node's certificate. */
  nodeAddressesMax: 16,
  /** Attempts to use a join code before it is invalidated. */
  joinCodeTriesMax: 5,
  /** Items per page in a paginated list. */
  pageSizeMax: 100,
  /** Writes queued for the controller's disk. Further writes are rejected with HTTP 429. */
  waitingWritesMax: 250_000,
  /**
   * Disk space that a controller reserves (5% of the disk if that is less) so that it can still
   * start, store results and delete data when the disk is full. New tasks are rejected when only
   * the reserve is left.
   */
  storeReserveBytes: 8 << 20,
  /**
   * Total size of the finished tasks in the history, capped at 25% of the disk. At the limit, the
   * oldest task of the owner who uses the most space is deleted.
   */
  historyBytesMax: 4 * 2 ** 30,
  /** Finished tasks retained in the history. The oldest are deleted first. */
  finishedTasksMax: 100_000,
  /** Audit log entries retained. The oldest are deleted first. */
  auditLinesMax: 100_000,
  /**
   * Finished tasks, and audit log entries, that each owner keeps regardless of other owners'
   * activity.
   */
  ownHistoryMin: 1000,
  /** Node events that a controller retains. The oldest are dropped first. */
  nodeEventsMax: 5000,
  /** Task events that a controller retains. The oldest are dropped first. */
  taskEventsMax: 10_000,
  /**
   * Clients subscribed to the event stream. One caller may use half. Further requests are rejected
   * with HTTP 429.
   */
  eventFollowersMax: 1000,
  /**
   * Clients subscribed to one live list (the device list or one filtered task list). One caller may
   * use half. Further requests are rejected with HTTP 429.
   */
  liveFollowersMax: 2000,
  /**
   * Authenticated callers that a non-controller node caches, so that it can show them the cluster's
   * nodes while no controller is reachable. The oldest are dropped first.
   */
  knownCallersMax: 256,
  /** Live task lists with distinct filters. Further requests are rejected with HTTP 429. */
  liveTaskListsMax: 32,
  /** Alert events that a controller retains. The oldest are dropped first. */
  alertEventsMax: 1000,
  /** Cluster-wide events that a controller retains. The oldest are dropped first. */
  clusterEventsMax: 100,
  /** Firing and pending alerts. At the limit, no new alerts are raised. */
  alertsActiveMax: 1000,
  /** Resolved alerts retained in the history. The oldest are deleted first. */
  alertsKeptMax: 500,
  /** Active alert silences. Further silences are rejected with HTTP 429. */
  alertSilencesMax: 100,
  /** Longest duration of an alert silence (one year). */
  alertSilenceMsMax: 365 * 24 * 3600 * 1000,
  /** Length of a note on an alert or a silence. */
  alertNoteLengthMax: 256,
  /** Alerts per notification. Further alerts are sent in the next notification. */
  alertsPerMessageMax: 50,
  /**
   * Bytes read from the end of a task's progress file. This is also the longest possible progress
   * line.
   */
  progressBytesMax: 256,
  /** Task completion notifications awaiting delivery. Further notifications are dropped. */
  noticesMax: 1000,
  /**
   * Delivery attempts per alert notification, spread over several hours. The notification is then
   * dropped.
   */
  alertTriesMax: 30,
  /**
   * Devices of each kind (GPUs, disks, network interfaces) that a node reports. Further devices are
   * omitted.
   */
  devicesPerNodeMax: 64,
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
  thinnedPointsMax: 288,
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
  beaconsFromStrangersMax: 1000,
  /** Source addresses with their own beacon rate limit. All other addresses share one limit. */
  beaconSourcesMax: 1024,
  /**
   * Signature checks per second for beacons from non-members. Further beacons are dropped and
   * counted.
   */
  beaconStrangerChecksMax: 50,
  /**
   * Discovered machines that are not cluster members. At the limit, the oldest entry from the
   * network with the most entries is evicted.
   */
  beaconStrangersMax: 256,
  /** Discovered non-member machines per address. */
  beaconStrangersPerAddressMax: 8,
  /** Size of a node descriptor as JSON. A larger descriptor is not sent. */
  beaconCardBytesMax: 16 << 10,
  /** GPUs listed in one beacon. The node descriptor lists all of them. */
  beaconGpusMax: 64,
  /** IP addresses listed in one beacon. */
  beaconAddressesMax: 8,
  /** Peers probed by unicast, including stored, configured and discovered peers. */
  beaconPeersMax: 1024,
  /** Unicast discovery requests awaiting a response. At the limit, the oldest is abandoned. */
  beaconQuestionsMax: 256,
  /**
   * Recent beacons cached so that a duplicate that arrives by another route is not processed again.
   */
  beaconRecentMax: 1024,
  /**
   * Characters in one text returned to an MCP client. A longer text is truncated and marked as
   * such.
   */
  mcpTextLengthMax: 50_000,
  /** Daemon log lines returned by one request. */
  logLinesShownMax: 10_000,
  /**
   * Total size of the daemon log lines fetched from another node. A larger response fails with an
   * error.
   */
  logBytesShownMax: 32 << 20,
  /** Daemon log lines buffered for a slow reader. The oldest are dropped first. */
  logLinesWaitingMax: 1000,
  /** Size of one line of another node's log. A longer line is dropped. */
  logLineBytesMax: 64 << 10,
  /** Size of a node's log file. At the limit, the file is rotated to `muster.log.1`, and so on. */
  logFileBytesMax: 8 << 20,
  /**
   * Log data buffered while the log file cannot be written. It is flushed when writes succeed
   * again. At the limit, further lines are dropped.
   */
  logUnwrittenBytesMax: 256 << 10,
  /**
   * Burst of log lines with the same message. After the burst, one line is written every six
   * seconds, with a count of the suppressed lines.
   */
  logRepeatsMax: 200,
  /** Rotated log files retained. The oldest are deleted first. */
  oldLogFilesMax: 3,
  /**
   * Open terminals per node (shells in attempts or on the node itself). Each uses 55 MB of memory.
   * One caller may use half. Further requests are rejected.
   */
  terminalsPerNodeMax: 16,
  /**
   * Terminals that one controller proxies. One caller may use half. Further requests are rejected
   * with HTTP 429.
   */
  terminalsMax: 256,
  /** Size of one terminal input or output message. A larger message closes the connection. */
  terminalMessageBytesMax: 1 << 20,
  /** Terminal width in columns, or height in rows. */
  terminalLengthMax: 1000,
  /** Recent output of a task's terminal that is replayed to a client that reattaches. */
  terminalRecentBytes: 64 << 10,
  /** Idle timeout. A terminal with no input or output for this long is closed. */
  terminalIdleMs: 3_600_000,
  /** Longest lifetime of a terminal, regardless of activity. */
  terminalLifeMs: 24 * 3600 * 1000,
  /** Arguments in a terminal command. */
  terminalArgumentsMax: 64,
  /** Total length of the arguments in a terminal command. */
  terminalCommandLengthMax: 4096,
  /**
   * Concurrent `/api/v1/command` commands per controller. Further requests are rejected with HTTP
   * 429.
   */
  commandsMax: 32,
  /** Concurrent `/api/v1/command` commands per caller. */
  commandsPerCallerMax: 8,
  /** Time after which an `/api/v1/command` command is interrupted. */
  commandMs: 3_600_000,
  /** Arguments in an `/api/v1/command` command. */
  commandArgumentsMax: 256,
  /** Length of one argument of an `/api/v1/command` command. */
  commandArgumentLengthMax: 4096,
  /**
   * Characters of output from an `/api/v1/command` command. A command that prints more is
   * terminated.
   */
  commandOutputLengthMax: 32 << 20,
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
  memoryKeptBytesMax: 64 << 20,
  /** Seconds after which a memory connection that stalls during a request or response is closed. */
  memoryStalledSeconds: 30,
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
  memoryOwnShareMax: 0.9,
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
  memoryGuestsMax: 100_000,
  /** Access grants per region. Further grants fail with QUOTA. */
  memoryGrantsMax: 256,
  /**
   * Region slots scanned by one list request. At the limit, the response includes a position to
   * continue from.
   */
  memorySlotsLookedAtMax: 100_000,
} as const;
