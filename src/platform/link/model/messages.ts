import { ClusterFacts } from '../../../cluster/enrolment/model/join-messages.ts';
import { Gpus, MachineProfile, Measurement } from '../../../cluster/inventory/model/schemas.ts';
import { LendingChange, LendingState } from '../../../cluster/lending/model/rules.ts';
import { OwnCertificates } from '../../../gateway/model/custom-certificates.ts';
import { ServiceRoutes } from '../../../gateway/model/routes.ts';
import { limits } from '../../../lib/limits.ts';
import { type Static, type TSchema, Type } from '../../../lib/schema.ts';
import { logLevels } from '../../../observability/logs/model/log-line.ts';
import { AttemptOutcome, Readiness } from '../../../tasks/model/outcome.ts';
import { VolumeName } from '../../../tasks/model/spec.ts';

/**
 * The messages of the link, one JSON object per line. These values give the types, the check at the
 * receiver and the JSON Schema published at `/api/v1/link-schema.json`. Unknown fields are allowed, so
 * that a newer node can say more to an older one; unknown message types are an error.
 */

const text = (max: number) => Type.String({ maxLength: max });
const Id = Type.String({ minLength: 1, maxLength: 64, pattern: '^[A-Za-z0-9_-]+$' });
const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const Epoch = Type.Integer({ minimum: 1, maximum: 1_000_000_000 });
const AttemptRef = { task_id: Id, attempt: Epoch };

/** @param data what it says, by name */
function message<Kind extends string, Data extends Readonly<Record<string, TSchema>>>(
  kind: Kind,
  data: Data,
) {
  return Type.Object({
    message_type: Type.Literal(kind),
    /** Node id of the sender; must be the one its certificate names. */
    sender_id: Id,
    target_id: Id,
    message_id: text(128),
    reply_to: Type.Optional(text(128)),
    /** UTC, ISO 8601. For people and logs: no decision is taken on it. */
    timestamp: text(40),
    /** W3C traceparent. */
    trace: Type.Optional(text(128)),
    data: Type.Object(data),
  });
}

export const DeviceInfo = Type.Object({
  hostname: text(255),
  platform: text(32),
  architecture: text(32),
  role: text(64),
  version: text(64),
});

export const HardwareSpecs = Type.Object({
  cpu_cores: Type.Number({ minimum: 0, maximum: 65_536 }),
  memory_total: Count,
  disk_space: Count,
  network_interfaces: Type.Array(Type.Object({ name: text(64), address: text(64) }), {
    maxItems: 64,
  }),
  gpus: Gpus,
});

export const Register = message('register', {
  /** Tells this start of the daemon from others, also from one that runs on a copy of its data. */
  boot: Type.Optional(text(64)),
  /** What its settings call it; absent: they leave that to the cluster. */
  name: Type.Optional(text(limits.nodeNameLengthMax)),
  device_info: DeviceInfo,
  hardware_specs: HardwareSpecs,
  /** What the machine is, in full. */
  machine: Type.Optional(MachineProfile),
  /** Tags, for `requirements.tags`. */
  capabilities: Type.Array(text(64), { maxItems: 64 }),
  drivers: Type.Array(text(32), { maxItems: 16 }),
  /** Parts of a spec that not every version of Muster understands: see `featuresOf`. */
  features: Type.Optional(Type.Array(text(32), { maxItems: 64 })),
  isolation_levels: Type.Array(Type.Integer({ minimum: 0, maximum: 4 }), { maxItems: 5 }),
  /** Every attempt that runs or whose result is not acknowledged: what is missing here is lost. */
  attempts: Type.Array(
    Type.Object({
      ...AttemptRef,
      /** `starting`: its process is still to be started. */
      state: Type.Enum(['starting', 'running', 'ended']),
      readiness: Type.Optional(Readiness),
      /** UUIDs of the GPUs it holds. */
      gpus: Type.Optional(Type.Array(text(96), { maxItems: limits.devicesPerNodeMax })),
    }),
    { maxItems: limits.attemptsPerNodeMax * 8 },
  ),
  /** Heartbeat of this node's profile; lease and liveness timers scale with it. */
  heartbeat_ms: Type.Integer({ minimum: 100, maximum: 600_000 }),
  /** When and how much of it its owner lends; absent: always, all of it. */
  lending: Type.Optional(LendingState),
  /** Addresses and port at which the node's HTTPS door is reached. */
  addresses: Type.Array(text(64), { maxItems: 64 }),
  https_port: Type.Integer({ minimum: 0, maximum: 65_535 }),
  /** Port of its gateway; absent: it has none. */
  gateway_port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
});

export const Heartbeat = message('heartbeat', {
  ...Measurement,
  /** `stopping`: the daemon stops on purpose and will be back; its attempts keep running. */
  status: Type.Enum(['online', 'stopping']),
  active_tasks: Count,
  last_activity: Type.Union([text(40), Type.Null()]),
});

export const TaskAssign = message('task_assign', {
  task: Type.Object({
    ...AttemptRef,
    task_type: text(32),
    priority: Type.Integer({ minimum: 1, maximum: 4 }),
    /** Wall-clock limit of the attempt, ms; null: none. */
    timeout: Type.Union([Type.Integer({ minimum: 1 }), Type.Null()]),
    /** The task's spec (see spec.ts); the sender is a controller, which has checked it. */
    payload: Type.Unknown(),
    requirements: Type.Unknown(),
    environment: Type.Record(Type.String(), Type.String()),
    lease_ms: Type.Integer({ minimum: 1 }),
    /** UUIDs of the GPUs that are reserved for it. */
    gpus: Type.Optional(Type.Array(text(96), { maxItems: limits.devicesPerNodeMax })),
    /** Whose it is, and so which caches it finds; told apart from earlier holders of the name. */
    account: Type.Optional(text(512)),
  }),
});

/** Asks the worker for a `metrics` message every `interval_ms`, for the next `for_ms`: somebody looks. */
export const MetricsRequest = message('metrics_request', {
  interval_ms: Type.Integer({ minimum: 1000, maximum: 60_000 }),
  for_ms: Type.Integer({ minimum: 1000, maximum: 600_000 }),
});

/** What a heartbeat measures, in between heartbeats. */
export const Metrics = message('metrics', Measurement);

/** How the node is lent has changed. */
export const Lending = message('lending', LendingState.properties);

/** An admin of the cluster wants a node to be lent differently. Answered by `ack` with a `LendingState`. */
export const LendingAsked = message('lending_asked', {
  change: LendingChange,
  /** Who asked, and from where, for the log of the node. */
  actor: text(256),
  source: text(256),
});

export const TaskAccepted = message('task_accepted', AttemptRef);
export const TaskRejected = message('task_rejected', { ...AttemptRef, reason: text(4096) });

export const TaskProgress = message('task_progress', {
  ...AttemptRef,
  /** Sent once when the process runs: wall-clock ms since 1970 on the worker. */
  started_at: Type.Optional(Type.Number()),
  /** Said whenever that changes, of a task that listens on ports. */
  readiness: Type.Optional(Readiness),
  percent: Type.Optional(Type.Number({ minimum: 0, maximum: 100 })),
  message: Type.Optional(text(4096)),
  metrics: Type.Optional(
    Type.Object({
      cpu_time: Type.Optional(Type.Number()),
      memory_peak: Type.Optional(Type.Number()),
    }),
  ),
});

export const TaskResult = message('task_result', {
  ...AttemptRef,
  /**
   * `lost`: the node cannot say how it ended (supervisor killed, lease ended, machine restarted);
   * `returned`: its owner does not lend it any more.
   */
  status: Type.Enum(['completed', 'failed', 'cancelled', 'timeout', 'lost', 'returned']),
  execution_time: Type.Number({ minimum: 0 }),
  result: AttemptOutcome,
  receipt: Type.Optional(text(8192)),
});

export const TaskCancel = message('task_cancel', {
  ...AttemptRef,
  signal: Type.Enum(['SIGTERM', 'SIGKILL', 'SIGINT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2']),
  /** The attempt is not current any more: end it at once and report nothing. */
  stale: Type.Optional(Type.Boolean()),
});

/** Asks the worker to send output bytes by HTTPS to `/internal/streams/{stream_id}`. */
export const LogRequest = message('log_request', {
  ...AttemptRef,
  stream_id: Id,
  stream: Type.Enum(['stdout', 'stderr']),
  offset_bytes: Count,
  /** Begin only so many bytes before the present end, where that is later. */
  tail_bytes: Type.Optional(Count),
  follow: Type.Boolean(),
});

/** Files that the attempt left, and that the node keeps because the controller lacks some of them. */
const KeptWanted = {
  ...AttemptRef,
  path: text(limits.pathLengthMax),
  /** The path is a pattern, and they travel as one archive; otherwise it is one file as it is. */
  packed: Type.Boolean(),
};

/** Asks the worker which there are. Answered by `ack` with `KeptFiles`. */
export const KeptAsked = message('kept_asked', KeptWanted);

/** Asks the worker to send them by HTTPS to `/internal/streams/{stream_id}`. */
export const KeptRequest = message('kept_request', { ...KeptWanted, stream_id: Id });

/** Its task was deleted: whatever the node keeps of the ended attempt goes, too. */
export const AttemptDeleted = message('attempt_deleted', AttemptRef);

/** Asks the worker for the log of its daemon, as JSON lines by HTTPS to `/internal/streams/{stream_id}`. */
export const NodeLogRequest = message('node_log_request', {
  stream_id: Id,
  level: Type.Enum([...logLevels]),
  since_ms: Type.Optional(Count),
  lines: Type.Integer({ minimum: 0, maximum: limits.logLinesShownMax }),
  follow: Type.Boolean(),
});

/**
 * Asks the worker for a terminal: a command beside an attempt's processes, or without a task one of the
 * node itself. It calls back with a WebSocket to `/internal/terminals/{terminal_id}`.
 */
export const TerminalRequest = message('terminal_request', {
  terminal_id: Id,
  task_id: Type.Optional(Id),
  attempt: Type.Optional(Epoch),
  /** Program and arguments; empty: a shell. */
  command: Type.Array(text(limits.terminalCommandLengthMax), {
    maxItems: limits.terminalArgumentsMax,
  }),
  columns: Type.Integer({ minimum: 1, maximum: limits.terminalLengthMax }),
  rows: Type.Integer({ minimum: 1, maximum: limits.terminalLengthMax }),
  /** Who asked, and from where, for the log of the node. */
  actor: text(256),
  source: text(256),
});

/**
 * Asks the worker for a connection to a port of an attempt. It calls back with a WebSocket to
 * `/internal/connections/{connection_id}`.
 */
export const ConnectionRequest = message('connection_request', {
  ...AttemptRef,
  connection_id: Id,
  port: text(limits.portNameLengthMax),
});

/** A fresh certificate for the node: asked for with `renew`, answered in the ack's result. */
export const Renew = message('renew', {
  csr_pem: text(16_384),
  /** By the identity key of the node, of what `renewalStatement` makes of the request; base64. */
  signature: Type.String({ pattern: '^[A-Za-z0-9+/]{86}==$' }),
  /** Where its HTTPS door is reached now: what turns out to be true goes into the certificate. */
  addresses: Type.Optional(Type.Array(text(64), { maxItems: limits.nodeAddressesMax })),
  https_port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
});

/** A certificate under which a service is opened: answered in the ack's result. */
export const CertifyService = message('certify_service', {
  /** Of the service; it has to be one of the cluster. */
  name: text(limits.serviceNameLengthMax),
  csr_pem: text(16_384),
});

/** The secrets of an attempt that the node is about to start: answered in the ack's result. */
export const SecretsAsked = message('secrets_asked', AttemptRef);

/** Nobody uses this volume any more: its files go. Answered by `ack`. */
export const VolumeDeleted = message('volume_deleted', { name: VolumeName });

/** The same of what the tasks of an account find again. */
export const CacheDeleted = message('cache_deleted', { account: text(512), name: VolumeName });

/** Which image does the node have by this name? Answered with its digest. */
export const ImageAsked = message('image_asked', { name: text(limits.pathLengthMax) });

/** Asks the node to send that image by HTTPS to `/internal/streams/{stream_id}`. */
export const ImageRequest = message('image_request', {
  name: text(limits.pathLengthMax),
  stream_id: Id,
});

/** Somebody wants to use the memory of this node: answered with the way there. */
export const MemoryAsked = message('memory_asked', {
  whom: text(512),
  /** Absent: that of the machine, not of its GPU. */
  is_gpu: Type.Optional(Type.Boolean()),
  /** What has it of this region? */
  handle: Type.Optional(text(16)),
});

/** Who may answer for a region that is on two machines? See `ReplicaClaim`. */
export const ReplicaAsked = message('replica_asked', {
  handle: text(16),
  kind: Type.Enum(['join', 'alone', 'take', 'freed']),
  epoch: Type.Integer({ minimum: 0, maximum: 2 ** 32 - 1 }),
  /** Of `join`. */
  backup: Type.Optional(Id),
  owner: Type.Optional(text(256)),
});

/** Which other machine has room for a region of the one that asks? */
export const BackupAsked = message('backup_asked', {
  handle: text(16),
  /** Counts for a new region; whose others are is known. */
  owner: text(256),
  size_bytes: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
});

/**
 * The way to a region that an attempt of this node reads, or to room for what it leaves: answered with that,
 * for nothing else that its owner has.
 */
export const RegionAsked = message('region_asked', {
  ...AttemptRef,
  handle: Type.Optional(text(16)),
  size_bytes: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
});

/** Which regions are there? Answered with them. */
export const RegionsAsked = message('regions_asked', { is_gpu: Type.Optional(Type.Boolean()) });

/** Who shows this key, what may this node do, or may who has this name still? Answered with their name. */
export const CallerAsked = message('caller_asked', {
  key: Type.Optional(text(512)),
  node_id: Type.Optional(Id),
  name: Type.Optional(text(256)),
});

/** Where is the memory whose handles begin so, or with 0, where is room for so much? */
export const RoomAsked = message('room_asked', {
  node: Type.Integer({ minimum: 0, maximum: 65_535 }),
  size_bytes: Type.Number(),
  /** The whole of it: another machine may have the region now. */
  handle: Type.Optional(text(16)),
  is_gpu: Type.Optional(Type.Boolean()),
});

/** Where the services of the cluster are, when a link opens and whenever it changes. */
export const ServiceRoutesTold = message('service_routes', ServiceRoutes.properties);

/** Certificates with their keys that its gateway shows, when a link opens and whenever they change. */
export const OwnCertificatesTold = message('own_certificates', OwnCertificates.properties);

/** What was asked of services through the gateway of this node? */
export const GatewayAsked = message('gateway_asked', {
  /** So many of the last requests. */
  lines: Type.Integer({ minimum: 0, maximum: limits.accessLinesMax }),
  /** Only those of this service. */
  service: Type.Optional(text(limits.serviceNameLengthMax)),
});

/** What every member must know of its cluster, when its link opens and whenever it changes. */
export const ClusterFactsTold = message('cluster_facts', {
  ...ClusterFacts.properties,
  /** What the receiver is called; absent: as before. */
  node_name: Type.Optional(text(limits.nodeNameLengthMax)),
});

export const Ack = message('ack', {
  original_message_id: text(128),
  result: Type.Optional(Type.Unknown()),
});

export const LinkError = message('error', {
  original_message_id: Type.Optional(text(128)),
  code: text(64),
  message: text(4096),
  detail: Type.Optional(text(4096)),
  hint: Type.Optional(text(4096)),
  /** Where another daemon is that has the identity of this node. */
  other_at: Type.Optional(text(64)),
});

/** Every message type with its schema: the published JSON Schema is generated from this table. */
export const linkMessages = {
  register: Register,
  heartbeat: Heartbeat,
  metrics_request: MetricsRequest,
  metrics: Metrics,
  lending: Lending,
  lending_asked: LendingAsked,
  task_assign: TaskAssign,
  task_accepted: TaskAccepted,
  task_rejected: TaskRejected,
  task_progress: TaskProgress,
  task_result: TaskResult,
  task_cancel: TaskCancel,
  log_request: LogRequest,
  kept_asked: KeptAsked,
  kept_request: KeptRequest,
  attempt_deleted: AttemptDeleted,
  node_log_request: NodeLogRequest,
  terminal_request: TerminalRequest,
  connection_request: ConnectionRequest,
  renew: Renew,
  cluster_facts: ClusterFactsTold,
  certify_service: CertifyService,
  secrets_asked: SecretsAsked,
  volume_deleted: VolumeDeleted,
  cache_deleted: CacheDeleted,
  image_asked: ImageAsked,
  image_request: ImageRequest,
  memory_asked: MemoryAsked,
  replica_asked: ReplicaAsked,
  backup_asked: BackupAsked,
  region_asked: RegionAsked,
  regions_asked: RegionsAsked,
  caller_asked: CallerAsked,
  room_asked: RoomAsked,
  service_routes: ServiceRoutesTold,
  own_certificates: OwnCertificatesTold,
  gateway_asked: GatewayAsked,
  ack: Ack,
  error: LinkError,
} as const;

export type MessageType = keyof typeof linkMessages;
export type LinkMessage = {
  [Kind in MessageType]: Static<(typeof linkMessages)[Kind]>;
}[MessageType];

/** A message before its sender, target, id and time are filled in by the link. */
export type OutgoingMessage = {
  [Kind in MessageType]: {
    readonly message_type: Kind;
    readonly message_id?: string;
    readonly reply_to?: string;
    readonly data: Static<(typeof linkMessages)[Kind]>['data'];
  };
}[MessageType];

export type DataOf<Kind extends MessageType> = Static<(typeof linkMessages)[Kind]>['data'];

/** What a node tells of itself every few seconds, or every second while somebody looks. */
export function isMeasurement({ message_type: type }: LinkMessage): boolean {
  return type === 'heartbeat' || type === 'metrics';
}
