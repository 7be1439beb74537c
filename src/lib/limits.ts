/**
 * Every bound of the system, with what happens at it. `docs/reference/limits.md` is generated from this table:
 * the comment above a line is its description there.
 */
export const limits = {
  /** A line on the link. A longer one is refused with an error and the connection is closed. */
  linkLineBytesMax: 1 << 20,
  /** Questions of one node that are not answered yet. Past it they are refused, and soon the link is cut. */
  linkQuestionsMax: 2000,
  /** Bytes waiting for one slow link peer. Past it nothing more is assigned to the peer until it drains. */
  linkBacklogBytesMax: 4 << 20,
  /**
   * Connections to the port for links that have not shown yet who they are. Past it the address that has
   * most of them loses its oldest.
   */
  linkHandshakesMax: 256,
  /** Links of members. Past it the node that has most of them loses its oldest. */
  linksMax: 2000,
  /** Links of one member: one, while it is renewed two. Past it the member loses its oldest. */
  linksPerNodeMax: 8,
  /**
   * Milliseconds of each second in which a controller reads what one member says, after a burst. Past it the
   * links of the member are not read for a while: what it says is late, not lost, and others have their turn.
   */
  linkReadingMsPerSecond: 500,
  /** How long a member may be read at once before that counts. */
  linkReadingBurstMs: 50,
  /**
   * Streams of gossip that others have opened. Past it the address that has most of them loses its
   * oldest.
   */
  gossipStreamsMax: 256,
  /** Bytes on them that are not a whole message yet. Past it the address that sent most loses its oldest. */
  gossipUnreadBytesMax: 24 << 20,
  /**
   * Tasks that are not finished, over the whole cluster; those of more than 4 KiB count as several. Past it a
   * submission is refused with 429, and schedules and groups start one task at a time. Services have as many
   * places again. A controller with less than 4 GB of memory has fewer: they never take more than a quarter.
   */
  activeTasksMax: 250_000,
  /** The same of one owner: others get the rest. */
  ownActiveTasksMax: 225_000,
  /** One task as JSON. It travels on one line of the link. Past it: 413. */
  specBytesMax: 512 << 10,
  /** Tasks in one batch submission. */
  batchTasksMax: 1000,
  /**
   * Groups of tasks that are kept. Past it the oldest that has ended goes of who has most of these; where
   * none has: 429.
   */
  groupsMax: 1000,
  /** The same for what is listed for their elements. */
  groupListsBytesMax: 64 << 20,
  /** Elements of one group. */
  groupElementsMax: 1_000_000,
  /** Files that the tasks of one group have together, where each element has its own. Past it: 400. */
  groupFilesMax: 1_000_000,
  /** Files in one archive of the results of a group. Past it the archive names those that it lacks. */
  archiveFilesMax: 1_000_000,
  /** Such archives that one controller sends at once, half of them to one caller. Past it: 429. */
  archiveReadersMax: 8,
  /** Tasks that start again and again; half of them of one owner. Past it: 429. */
  schedulesMax: 1000,
  /** Body of one JSON request. */
  requestBytesMax: 8 << 20,
  /** Such bodies under way at one door. Past it who sends most of them has the oldest cut off. */
  requestBytesUnderWayMax: 256 << 20,
  /** Body of one request where anybody may call: to sign in, to join. */
  strangersRequestBytesMax: 64 << 10,
  /** A file that travels as input, output or stdin. */
  blobBytesMax: 64 * 2 ** 30,
  /**
   * Space that files of tasks leave free on the disk of a controller, or a twentieth of a small one. Past it
   * they are refused.
   */
  blobsKeepFreeBytes: 16 << 20,
  /**
   * A file of a task stays so long after it was used, whatever else is full: its task may be about to be
   * submitted, or its owner about to fetch it.
   */
  filesSettleMs: 30 * 60_000,
  /**
   * Files for which a controller knows which account has sent them, and which may be about to be submitted;
   * past it the ones that were used longest ago count no more.
   */
  uploadsCountedMax: 100_000,
  /** Free space on the disk of a controller while it makes Muster as one file. With less it does not. */
  programFreeBytesMin: 512 << 20,
  /** Files named as inputs, or found as outputs, of one task. */
  filesPerTaskMax: 1000,
  /** Output files of one task that are listed with its result. Past it they are sent as one archive. */
  outputsListedMax: 2500,
  /** The same for their list as JSON: it travels on one line of the link. */
  outputListBytesMax: 448 << 10,
  /** Output files of one task. Past it none is stored, and the task has failed with that reason. */
  outputFilesMax: 100_000,
  /**
   * Effort to find the output files of one task: 100 for each file looked at, 1 for each letter compared.
   * Past it none is stored, and the task has failed with that reason.
   */
  outputSearchStepsMax: 100_000_000,
  /** Length of a folder's list of names (some 600,000 files) in which outputs are looked for by pattern. */
  outputDirectoryBytesMax: 32 << 20,
  /** Bytes of stdout or stderr kept by the node for one attempt. Past it the attempt is ended and says so. */
  outputBytesMax: 16 * 2 ** 30,
  /** The same bound when the task names none. */
  outputBytesDefault: 2 ** 30,
  /** Last bytes of stdout and of stderr that travel with the result and stay in the store. */
  outputTailBytesMax: 8 << 10,
  /** Processes and threads of an attempt that names no number, in a sandbox or on a node of root. */
  processesDefault: 2048,
  /** Length of one argument or one environment value. */
  argumentBytesMax: 128 << 10,
  /** Environment variables of one task. */
  environmentVariablesMax: 1000,
  /** Length of a path inside the work folder. */
  pathLengthMax: 1024,
  /** Length of the key under which a submission is made once. */
  idempotencyKeyLengthMax: 255,
  /** Length of a task's name. */
  taskNameLengthMax: 128,
  /** Length of a node's name. */
  nodeNameLengthMax: 63,
  /** Letters that say where a task may run: `--on`. Past it: 400. */
  whereLengthMax: 512,
  /** Labels of a node. Past it: 409. */
  nodeLabelsMax: 32,
  /** Longest timeout, back-off or replace-after: 30 days. */
  timeoutMsMax: 30 * 24 * 3600 * 1000,
  /** Longest time that a task can ask for between SIGTERM and SIGKILL: an hour. */
  graceMsMax: 3600 * 1000,
  /** Retries of one task. */
  retriesMax: 100,
  /** Placements of one task that ended as lost or rejected, before the task fails with that reason. */
  lostAttemptsMax: 20,
  /** How often nodes died right after one task began there: then it fails, and gets no other to hang. */
  felledNodesMax: 2,
  /** Ports that one task listens on. */
  portsPerTaskMax: 8,
  /** Length of the name of one. */
  portNameLengthMax: 32,
  /** Connections to ports of tasks that one controller carries; one caller has half of them at most. */
  connectionsMax: 1024,
  /** Attempts of one task that stay in its history; the oldest go first. Services begin again without end. */
  attemptsKeptMax: 200,
  /** Attempts running on one node at once, whatever its size. */
  attemptsPerNodeMax: 1024,
  /** Free space on the disk for tasks. Below it a node gets none: an attempt needs room for its own files. */
  diskFreeBytesMin: 8 << 20,
  /** Files and folders of one container image. Past it the image is refused. */
  imageFilesMax: 2_000_000,
  /** The same for what they have together. */
  imageBytesMax: 64 * 2 ** 30,
  /** A manifest, an index or the configuration of an image. */
  imageDocumentBytesMax: 4 << 20,
  /** Images that machines send each other at a time, through one controller. Past it others wait. */
  imagesSentMax: 8,
  /** Images of its engine whose digests a node can prove to others. Past it the oldest is forgotten. */
  imageDocumentsKeptMax: 1000,
  /** Files that a task may make in any case. Past it, one that made more than its disk has left is ended. */
  diskFilesMin: 10_000,
  /** Ended attempts whose output a node keeps (short outputs are kept by the controller). */
  endedAttemptsMax: 10_000,
  /**
   * Bytes of such output on one node, and never more than a tenth of its disk; the oldest goes first, and the
   * newest stays whatever its size. All of it goes when the disk is nearly full.
   */
  endedOutputBytesMax: 4 * 2 ** 30,
  /**
   * Ended attempts whose work folder a node keeps, because files of it were asked for and are not stored; the
   * oldest goes first. All of them go when the disk is nearly full.
   */
  keptWorkMax: 100,
  /** How long such a folder stays. */
  keptWorkMs: 24 * 3600 * 1000,
  /** So long after a start, or after the clock was set, no file is deleted for its age: it may be wrong. */
  clockSettlesMs: 30 * 60 * 1000,
  /** Who reads such folders of one node at once. Past it: 429. */
  keptReadersMax: 8,
  /** Deleted attempts that nodes which are away have not heard of yet. Past it the oldest is forgotten. */
  messagesForAwayNodesMax: 10_000,
  /** Nodes of one cluster. */
  nodesMax: 1000,
  /** Services of one cluster; half of them of one owner. Past it: 429. */
  servicesMax: 500,
  /** Services that one task reaches by name. */
  linksPerTaskMax: 32,
  /** TCP ports that lead to services on every gateway. */
  publishedPortsMax: 500,
  /**
   * Earlier versions of one service that it can go back to, as far as they are as long as one task together.
   * Past it the oldest is forgotten.
   */
  serviceVersionsMax: 10,
  /** Replicas of one service. */
  serviceReplicasMax: 100,
  /** Replicas of all services that gateways are told of: they travel on one line of the link. */
  routedReplicasMax: 4000,
  /** Length of a service's name, which is a DNS label. */
  serviceNameLengthMax: 63,
  /** Connections to a gateway. Past it the address that has most of them loses its oldest. */
  gatewayConnectionsMax: 4000,
  /** Bytes of the headers of a request to a service, or of its answer. Past it: 431; 502. */
  gatewayHeadBytesMax: 32 << 10,
  /** How long these headers may take to arrive. Past it: 408. */
  gatewayHeadMsMax: 30_000,
  /** How long a connection to a gateway waits for its next request. */
  gatewayIdleMsMax: 120_000,
  /** Certificates that people bring for services. Past it: 429. */
  ownCertificatesMax: 16,
  /** One of them with those of its issuers, and its key, each. */
  ownCertificateBytesMax: 16 << 10,
  /** Names of hosts that one of them covers. Past it: 400. */
  ownCertificateHostsMax: 256,
  /** Requests to services that a gateway remembers; the oldest goes first. */
  accessLinesMax: 1000,
  /** Characters of the path of one of them; the rest is left out. */
  accessPathLengthMax: 256,
  /** Characters of the HTTP method in an access log entry. A longer method is truncated. */
  accessMethodLengthMax: 32,
  /** Secrets of one cluster; half of them of one owner. Past it: 429. */
  secretsMax: 1000,
  /** Length of a secret's name. */
  secretNameLengthMax: 64,
  /** One secret. All of a task travel on one line of the link. */
  secretBytesMax: 32 << 10,
  /**
   * Volumes of one cluster; half of them of one owner. Past it a task that would make one more is refused
   * with 429.
   */
  volumesMax: 1000,
  /** Caches that are listed, of all accounts and nodes. Past it: the oldest are not. Nodes delete them. */
  cachesMax: 10_000,
  /** Caches of one task. */
  cachesPerTaskMax: 16,
  /** Days without use after which a node deletes a cache. */
  cacheDaysMax: 30,
  /** Share of a node's disk that caches leave free. Past it: those not used for longest are deleted. */
  cachesFreeShareMin: 0.1,
  /** Space that a running task with a cache leaves free. Past it: the task is ended. */
  cachesFreeBytesMin: 256 << 20,
  /** Caches that the scheduler knows of each node. Past it: it forgets the oldest. */
  cachesKnownMax: 1000,
  /** Folders that the owner of a machine shares with tasks. Past it: 400. */
  sharedDirectoriesMax: 64,
  /** Volumes of one task. */
  volumesPerTaskMax: 16,
  /** Secrets of one task. */
  secretsPerTaskMax: 16,
  /** Length of the hours at which an owner lends a machine. */
  lendingHoursLengthMax: 256,
  /** Clients that read logs; one caller has half of them at most. Past it: 429. */
  logFollowersMax: 1000,
  /** API keys of one cluster. Past it: 429. */
  apiKeysMax: 10_000,
  /** Length of an API key's name. */
  keyNameLengthMax: 64,
  /** Longest life of an API key that expires: ten years. */
  keyLifeMsMax: 10 * 365 * 24 * 3600 * 1000,
  /** Accounts of people. Past it: 429. */
  usersMax: 1000,
  /** Characters of a password; a shorter one is refused. */
  passwordLengthMin: 10,
  /** The same; a longer one is refused. */
  passwordLengthMax: 256,
  /** Passwords that wait to be checked; two are at once. Past it: 429. */
  waitingSigninsMax: 64,
  /** Browsers that are signed in. Past it the session that ends first is dropped. */
  sessionsMax: 4096,
  /** Sign-in links that were not used. Past it the one that ends first is dropped. */
  signinLinksMax: 256,
  /** Lines of the audit log in a minute about one caller who repeats the same; more are counted. */
  repeatedAuditLinesMax: 60,
  /** Last bytes of an output stream that can be asked for. */
  tailBytesMax: 1 << 20,
  /** Connections of one HTTPS door. Past it the address that has most of them loses its oldest. */
  httpConnectionsMax: 4096,
  /** Requests under way at once on one connection of HTTP/2. Past it they wait in the client. */
  http2StreamsMax: 128,
  /** The same on all of them, of a door or a gateway. Past it the address that has most loses its oldest. */
  http2RequestsMax: 4096,
  /** Requests that wait behind another on one connection of HTTP/1.1. Past it the connection ends. */
  pipelinedRequestsMax: 16,
  /**
   * Calls that a node passes on to a controller at once: half of what that has connections for. Past it the
   * address that has most of them loses its oldest.
   */
  forwardedCallsMax: 2048,
  /**
   * Bytes of bodies on HTTP/2 connections that a door or a gateway keeps because their receivers do not take
   * them. Past it the address that has most loses its oldest request.
   */
  http2BodyBytesMax: 128 << 20,
  /** The same of one address. */
  http2BodyBytesPerAddressMax: 64 << 20,
  /** How long output files wait for space at a controller whose disk is full. Past it they are given up. */
  fullDiskTimeoutMs: 3_600_000,
  /** How far a streamed stdin may be ahead of what the task's node has taken. Past it the sender waits. */
  stdinAheadBytesMax: 64 << 20,
  /** How long a process that reads a streamed stdin waits for its sender. Past it the task is cancelled. */
  stdinSenderMs: 300_000,
  /**
   * Join requests that wait for approval at once. Past it the network that has most of them loses its oldest.
   */
  joinRequestsMax: 32,
  /**
   * Join requests in ten minutes from one address, or one /64 of IPv6; those that were denied do not count.
   * Past it: 429.
   */
  joinRequestsPerAddressMax: 8,
  /** The same from one network: a /24, or a /48 of IPv6. */
  joinRequestsPerNetworkMax: 32,
  /** The same from everywhere: each is a guess at six digits. */
  joinRequestsOpenedMax: 1000,
  /** Join codes that are neither used nor expired. Past it: 429. */
  joinCodesMax: 32,
  /** How long a join code can be made to live. */
  joinCodeMsMax: 24 * 3600 * 1000,
  /** Joins, renewals and removals that wait for each other. Past it: 429. */
  enrolmentQueueMax: 256,
  /**
   * Removed nodes that every node is told of, so that its own doors refuse them; past it, not the ones that
   * were removed first.
   */
  removedNodesToldMax: 4096,
  /** CAs that signed before and are still known. API keys that name an older one must be made anew. */
  formerCasMax: 8,
  /** Names that a node had before, by which tasks still find it. Past it the oldest means nobody any more. */
  formerNodeNamesMax: 4,
  /** IP addresses of one node that its certificate can name. */
  nodeAddressesMax: 16,
  /** Tries before a join code is void. */
  joinCodeTriesMax: 5,
  /** Items on one page of a list. */
  pageSizeMax: 100,
  /** Changes that wait for the disk of the controller. Past it further ones are refused with 429. */
  waitingWritesMax: 250_000,
  /**
   * Space that a controller keeps for itself, or a twentieth of a small disk: so it can start, store results
   * and remove things when the disk is full. Past it new tasks are refused.
   */
  storeReserveBytes: 8 << 20,
  /**
   * Bytes of finished tasks in the history, or a quarter of the disk where that is less. Past it, who has
   * most of them loses their oldest.
   */
  historyBytesMax: 4 * 2 ** 30,
  /** Finished tasks that stay in the history; the oldest go first. */
  finishedTasksMax: 100_000,
  /** Lines of the audit log that stay; the oldest go first. */
  auditLinesMax: 100_000,
  /** Finished tasks, and lines of the audit log, of one owner that others do not push out by doing much. */
  ownHistoryMin: 1000,
  /** Events about nodes that a controller remembers; the oldest go first. */
  nodeEventsMax: 5000,
  /** The same for events about tasks. */
  taskEventsMax: 10_000,
  /** Clients that follow the events; one caller has half of them at most. Past it: 429. */
  eventFollowersMax: 1000,
  /**
   * Clients that follow one live list: the devices, or tasks of one kind; one caller has half of them at
   * most. Past it: 429.
   */
  liveFollowersMax: 2000,
  /**
   * Callers whom a node that is no controller remembers, to show them the fleet while no controller
   * answers; the oldest go first.
   */
  knownCallersMax: 256,
  /** Lists of tasks that are followed at once, each with its own filter. Past it: 429. */
  liveTaskListsMax: 32,
  /** Events about alerts that a controller remembers; the oldest go first. */
  alertEventsMax: 1000,
  /** Events about the cluster as a whole that a controller remembers; the oldest go first. */
  clusterEventsMax: 100,
  /** Alerts that fire or may soon. Past it new ones are not begun. */
  alertsActiveMax: 1000,
  /** Alerts that are over and stay in the history; the oldest go first. */
  alertsKeptMax: 500,
  /** Silences at once. Past it: 429. */
  alertSilencesMax: 100,
  /** Longest silence: a year. */
  alertSilenceMsMax: 365 * 24 * 3600 * 1000,
  /** Length of a note on an alert or a silence. */
  alertNoteLengthMax: 256,
  /** Alerts in one message; further ones follow in the next. */
  alertsPerMessageMax: 50,
  /** End of the file with the progress of a task that is read, and so the longest line. */
  progressBytesMax: 256,
  /** Ends of tasks that people are still to be told of. Past it: they are not. */
  noticesMax: 1000,
  /** Times that a message about alerts is tried, over some hours; then it is given up. */
  alertTriesMax: 30,
  /** GPUs, disks and network interfaces of each kind that a node tells of; further ones are left out. */
  devicesPerNodeMax: 64,
  /** Processes of one GPU that a node tells of, the largest; further ones are left out. */
  processesPerGpuMax: 64,
  /** Points of a node's history at full resolution, in a controller's memory; the oldest go first. */
  recentPointsMax: 900,
  /** Points of a node's history thinned to one for five minutes; the oldest go first. */
  thinnedPointsMax: 288,
  /** A beacon that is sent. It fits the smallest MTU of IPv6, so that none is ever fragmented. */
  beaconBytesMax: 1232,
  /** A beacon that is read, also a foreign one. A longer datagram is dropped and counted. */
  beaconReceivedBytesMax: 4096,
  /** Beacons read per second from one address. Past it: dropped and counted. */
  beaconsPerSourceMax: 20,
  /** Beacons read per second from all that are no live members. Past it: dropped and counted. */
  beaconsFromStrangersMax: 1000,
  /** Addresses whose beacons are counted apart; all others share one bound. */
  beaconSourcesMax: 1024,
  /** Signatures of strangers' beacons verified per second. Past it: dropped, counted. */
  beaconStrangerChecksMax: 50,
  /** Machines seen that are no members. Past it the network that has most of them loses its oldest. */
  beaconStrangersMax: 256,
  /** The same, at one address. */
  beaconStrangersPerAddressMax: 8,
  /** A node's card as JSON. A longer one is not sent. */
  beaconCardBytesMax: 16 << 10,
  /** GPUs in one beacon; the card has all. */
  beaconGpusMax: 64,
  /** IP addresses that a beacon names. */
  beaconAddressesMax: 8,
  /** Peers that are asked by unicast: remembered, configured, and heard. */
  beaconPeersMax: 1024,
  /** Questions by unicast that wait for their answer. Past it the oldest is given up. */
  beaconQuestionsMax: 256,
  /** Beacons remembered, so that the same by another way costs nothing. */
  beaconRecentMax: 1024,
  /** Characters of one text for an assistant (MCP). Past it the rest is left out, and the text says so. */
  mcpTextLengthMax: 50_000,
  /** Lines of a daemon's log that are shown at once. */
  logLinesShownMax: 10_000,
  /** All of them together, from another node. Past it: an error that says so. */
  logBytesShownMax: 32 << 20,
  /** Lines that wait for a slow reader of a daemon's log. Past it the oldest are dropped. */
  logLinesWaitingMax: 1000,
  /** One line of another node's log. A longer one is dropped. */
  logLineBytesMax: 64 << 10,
  /** The log file of a node. Past it its content goes to `muster.log.1`, and so on. */
  logFileBytesMax: 8 << 20,
  /**
   * Lines that the disk does not take now. They are written when it does; past it further ones are
   * dropped.
   */
  logUnwrittenBytesMax: 256 << 10,
  /**
   * Lines of a log with the same message at once; after that, one every six seconds, which says how many
   * more.
   */
  logRepeatsMax: 200,
  /** Older log files that stay; the oldest goes first. */
  oldLogFilesMax: 3,
  /**
   * Terminals (shells in attempts, on the node) open on one node; one caller has half of them at most. Past
   * it: refused. Each takes 55 MB.
   */
  terminalsPerNodeMax: 16,
  /** Terminals that one controller carries; one caller has half of them at most. Past it: 429. */
  terminalsMax: 256,
  /** One message of a terminal: what is typed or shown at once. A larger one ends the connection. */
  terminalMessageBytesMax: 1 << 20,
  /** Columns or rows of a terminal. */
  terminalLengthMax: 1000,
  /** Of what a task's own terminal has shown, whoever opens it again sees as much. */
  terminalRecentBytes: 64 << 10,
  /** A terminal in which nothing was typed or shown for this long is closed. */
  terminalIdleMs: 3_600_000,
  /** A terminal is closed after this time, whatever happens in it. */
  terminalLifeMs: 24 * 3600 * 1000,
  /** Arguments of a command for a terminal. */
  terminalArgumentsMax: 64,
  /** Length of all of them together. */
  terminalCommandLengthMax: 4096,
  /** Command lines of `/api/v1/command` that run at once on one controller. Past it: 429. */
  commandsMax: 32,
  /** The same, of one caller. */
  commandsPerCallerMax: 8,
  /** A command line of `/api/v1/command` is interrupted after this time. */
  commandMs: 3_600_000,
  /** Arguments of such a command line. */
  commandArgumentsMax: 256,
  /** Length of one of them. */
  commandArgumentLengthMax: 4096,
  /** Characters that such a command line may print; past it, it is ended. */
  commandOutputLengthMax: 32 << 20,
  /** Files that one task has from remote memory, and as many that it leaves there. */
  memoryFilesPerTaskMax: 64,
  /** Connections to the memory of one node. Past it the address that has most loses its oldest. */
  memoryConnectionsMax: 16_000,
  /**
   * Bytes of requests that are not complete, and of answers that are not taken. Past it the address that has
   * most loses its oldest connection.
   */
  memoryKeptBytesMax: 64 << 20,
  /** A connection on which nothing moves in the middle of a request or answer is closed after this time. */
  memoryStalledSeconds: 30,
  /** One region of remote memory. */
  memoryRegionBytesMax: 4 * 2 ** 30,
  /** Regions of remote memory on one node. Past it: an error (QUOTA). */
  memoryRegionsMax: 4_000_000,
  /** Regions of one node that survive a reboot. Past it: an error (QUOTA). */
  memoryPersistentMax: 65_536,
  /** Regions of one node that are on two machines. Past it: an error (QUOTA). */
  memoryReplicatedMax: 1000,
  /** The same in a cluster. Past it: an error (RESOURCE_EXHAUSTED). */
  replicatedRegionsMax: 100_000,
  /** Part of the memory lent that regions of one owner may have. Past it: an error (QUOTA). */
  memoryOwnShareMax: 0.9,
  /** Regions of one node that a list shows. */
  memoryRegionsListedMax: 1000,
  /** People who were told the way to the memory of a node, lately. Past it the oldest is forgotten. */
  memoryTicketsMax: 10_000,
  /**
   * People whom a controller has seen at the memory of a node. Past it the longest ago is forgotten: for a
   * new region on two machines they have to come again.
   */
  memoryGuestsMax: 100_000,
  /** Who else may use one region. Past it: an error (QUOTA). */
  memoryGrantsMax: 256,
  /** Places for regions that one request for a list looks at. Past it the answer says where to go on. */
  memorySlotsLookedAtMax: 100_000,
} as const;
