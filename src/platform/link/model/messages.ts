/**
 * Messages of the control link, sent as one JSON object per line. These schemas define the types,
 * the validation at the receiver and the JSON Schema at `/api/v1/link-schema.json`. Unknown fields
 * are allowed for forward compatibility. Unknown message types are an error.
 */
import { ClusterFacts } from '../../../cluster/enrolment/model/join-messages.ts';
import { Gpus, MachineProfile, Measurement } from '../../../cluster/inventory/model/schemas.ts';
import { LendingChange, LendingState } from '../../../cluster/lending/model/rules.ts';
import { CustomCertificates } from '../../../gateway/model/custom-certificates.ts';
import { ServiceRoutes } from '../../../gateway/model/routes.ts';
import { type Static, type TSchema, Type } from '../../../lib/schema.ts';
import { logLevels } from '../../../observability/logs/model/log-line.ts';
import { taskLimits } from '../../../tasks/limits.ts';
import { AttemptOutcome, Readiness } from '../../../tasks/model/outcome.ts';
import { VolumeName } from '../../../tasks/model/spec.ts';
import { platformLimits } from '../../limits.ts';

/**
 * The version of the link protocol. Increment it when a message or field is renamed or removed. Both ends
 * exchange it during registration and close the link on a mismatch. Version 1 peers do not send it.
 */
export const linkVersion = 2;

const text = (max: number) => Type.String({ maxLength: max });
const Id = Type.String({ minLength: 1, maxLength: 64, pattern: '^[A-Za-z0-9_-]+$' });
const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const Epoch = Type.Integer({ minimum: 1, maximum: 1_000_000_000 });
const AttemptRef = { task_id: Id, attempt: Epoch };

/** @param data The fields of the payload. */
function message<Kind extends string, Data extends Readonly<Record<string, TSchema>>>(
  kind: Kind,
  data: Data,
) {
  return Type.Object({
    message_type: Type.Literal(kind),
    /** Node id of the sender. Must match the sender's certificate. */
    sender_id: Id,
    target_id: Id,
    message_id: text(128),
    reply_to: Type.Optional(text(128)),
    /** ISO 8601, UTC. Informational only. */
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
  /** The sender's `linkVersion`. Absent means 1. */
  link_version: Type.Optional(Count),
  /**
   * Identifies this run of the daemon, which also exposes a second daemon on a copied data
   * directory.
   */
  boot: Type.Optional(text(64)),
  /** The configured node name. If absent, the cluster chooses the name. */
  name: Type.Optional(text(platformLimits.nodeNameLengthMax)),
  device_info: DeviceInfo,
  hardware_specs: HardwareSpecs,
  /** The full hardware and OS profile. */
  machine: Type.Optional(MachineProfile),
  /** Tags, for `requirements.tags`. */
  capabilities: Type.Array(text(64), { maxItems: 64 }),
  drivers: Type.Array(text(32), { maxItems: 16 }),
  /** The optional task spec features that this node supports. See `featuresOf`. */
  features: Type.Optional(Type.Array(text(32), { maxItems: 64 })),
  isolation_levels: Type.Array(Type.Integer({ minimum: 0, maximum: 4 }), { maxItems: 5 }),
  /**
   * Every attempt that is running or has an unacknowledged result. Unlisted attempts count as lost.
   */
  attempts: Type.Array(
    Type.Object({
      ...AttemptRef,
      /** `starting` means that the process has not been spawned yet. */
      state: Type.Enum(['starting', 'running', 'ended']),
      readiness: Type.Optional(Readiness),
      /** UUIDs of the GPUs that the attempt holds. */
      gpus: Type.Optional(Type.Array(text(96), { maxItems: platformLimits.devicesPerNodeMax })),
    }),
    { maxItems: taskLimits.attemptsPerNodeMax * 8 },
  ),
  /** The node's heartbeat interval. Lease and liveness timeouts scale with it. */
  heartbeat_ms: Type.Integer({ minimum: 100, maximum: 600_000 }),
  /** The lending state. If absent, the whole node is always available. */
  lending: Type.Optional(LendingState),
  /** Addresses and port of the node's API server. */
  addresses: Type.Array(text(64), { maxItems: 64 }),
  https_port: Type.Integer({ minimum: 0, maximum: 65_535 }),
  /** Absent if the node runs no gateway. */
  gateway_port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
});

export const Heartbeat = message('heartbeat', {
  ...Measurement,
  /** `stopping` announces a graceful shutdown. The node's attempts keep running. */
  status: Type.Enum(['online', 'stopping']),
  active_tasks: Count,
  last_activity: Type.Union([text(40), Type.Null()]),
});

export const TaskAssign = message('task_assign', {
  task: Type.Object({
    ...AttemptRef,
    task_type: text(32),
    priority: Type.Integer({ minimum: 1, maximum: 4 }),
    /** Wall-clock limit of the attempt in milliseconds, or null for no limit. */
    timeout: Type.Union([Type.Integer({ minimum: 1 }), Type.Null()]),
    /** The task spec (see spec.ts), already validated by the controller. */
    payload: Type.Unknown(),
    requirements: Type.Unknown(),
    environment: Type.Record(Type.String(), Type.String()),
    lease_ms: Type.Integer({ minimum: 1 }),
    /** UUIDs of the GPUs reserved for the attempt. */
    gpus: Type.Optional(Type.Array(text(96), { maxItems: platformLimits.devicesPerNodeMax })),
    /** The owning account, which selects the caches. Unique even if an account name is reused. */
    account: Type.Optional(text(512)),
  }),
});

/**
 * Requests a `metrics` message every `interval_ms` for the next `for_ms`, while a client is
 * watching.
 */
export const MetricsRequest = message('metrics_request', {
  interval_ms: Type.Integer({ minimum: 1000, maximum: 60_000 }),
  for_ms: Type.Integer({ minimum: 1000, maximum: 600_000 }),
});

/** Carries the same measurements as a heartbeat, between heartbeats. */
export const Metrics = message('metrics', Measurement);

/** Reports a change in the node's lending state. */
export const Lending = message('lending', LendingState.properties);

/** Changes a node's lending rules on behalf of an admin. The `ack` contains a `LendingState`. */
export const LendingRequest = message('lending_request', {
  change: LendingChange,
  /** The caller and its source address, for the node's log. */
  actor: text(256),
  source: text(256),
});

export const TaskAccepted = message('task_accepted', AttemptRef);
export const TaskRejected = message('task_rejected', { ...AttemptRef, reason: text(4096) });

export const TaskProgress = message('task_progress', {
  ...AttemptRef,
  /**
   * Sent once, when the process starts. Milliseconds since the Unix epoch on the worker's clock.
   */
  started_at: Type.Optional(Type.Number()),
  /** Sent on every change, for tasks that listen on ports. */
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
   * `lost`: the outcome is unknown (supervisor killed, lease expired or machine restarted).
   * `returned`: the owner stopped lending the node.
   */
  status: Type.Enum(['completed', 'failed', 'cancelled', 'timeout', 'lost', 'returned']),
  execution_time: Type.Number({ minimum: 0 }),
  result: AttemptOutcome,
  receipt: Type.Optional(text(8192)),
});

export const TaskCancel = message('task_cancel', {
  ...AttemptRef,
  signal: Type.Enum(['SIGTERM', 'SIGKILL', 'SIGINT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2']),
  /** The attempt has been superseded. The worker kills it immediately and reports no result. */
  stale: Type.Optional(Type.Boolean()),
});

/** Requests an upload of an attempt's output over HTTPS to `/internal/streams/{stream_id}`. */
export const LogRequest = message('log_request', {
  ...AttemptRef,
  stream_id: Id,
  stream: Type.Enum(['stdout', 'stderr']),
  offset_bytes: Count,
  /** Starts this many bytes before the current end, if that is later than `offset_bytes`. */
  tail_bytes: Type.Optional(Count),
  follow: Type.Boolean(),
});

/**
 * Selects files that the node retains because the controller is missing some of an attempt's
 * outputs.
 */
const RetainedFileSelector = {
  ...AttemptRef,
  path: text(taskLimits.pathLengthMax),
  /**
   * If true, `path` is a pattern and the matches are sent as one archive. Otherwise it names one
   * file.
   */
  packed: Type.Boolean(),
};

/** Requests a list of the retained files. The `ack` contains `RetainedFileList`. */
export const RetainedListRequest = message('retained_list_request', RetainedFileSelector);

/** Requests an upload of the retained files over HTTPS to `/internal/streams/{stream_id}`. */
export const RetainedFilesRequest = message('retained_files_request', {
  ...RetainedFileSelector,
  stream_id: Id,
});

/** The task was deleted, so the node deletes everything that it retains for the attempt. */
export const AttemptDeleted = message('attempt_deleted', AttemptRef);

/** Requests an upload of the daemon log as JSON lines to `/internal/streams/{stream_id}`. */
export const NodeLogRequest = message('node_log_request', {
  stream_id: Id,
  level: Type.Enum([...logLevels]),
  since_ms: Type.Optional(Count),
  lines: Type.Integer({ minimum: 0, maximum: taskLimits.logLinesShownMax }),
  follow: Type.Boolean(),
});

/**
 * Requests a terminal in an attempt or, without a task, on the node itself. The worker connects
 * back with a WebSocket to `/internal/terminals/{terminal_id}`.
 */
export const TerminalRequest = message('terminal_request', {
  terminal_id: Id,
  task_id: Type.Optional(Id),
  attempt: Type.Optional(Epoch),
  /** Executable and arguments. An empty list starts a shell. */
  command: Type.Array(text(taskLimits.terminalCommandLengthMax), {
    maxItems: taskLimits.terminalArgumentsMax,
  }),
  columns: Type.Integer({ minimum: 1, maximum: taskLimits.terminalLengthMax }),
  rows: Type.Integer({ minimum: 1, maximum: taskLimits.terminalLengthMax }),
  /** The caller and its source address, for the node's log. */
  actor: text(256),
  source: text(256),
});

/**
 * Requests a connection to a port of an attempt. The worker connects back with a WebSocket to
 * `/internal/connections/{connection_id}`.
 */
export const ConnectionRequest = message('connection_request', {
  ...AttemptRef,
  connection_id: Id,
  port: text(taskLimits.portNameLengthMax),
});

/** Requests a new node certificate, which the `ack` contains. */
export const Renew = message('renew', {
  csr_pem: text(16_384),
  /**
   * Base64 signature of the `renewalStatement` for this request, made with the node's identity key.
   */
  signature: Type.String({ pattern: '^[A-Za-z0-9+/]{86}==$' }),
  /**
   * Current addresses of the node's API server. Those that can be verified go into the certificate.
   */
  addresses: Type.Optional(Type.Array(text(64), { maxItems: platformLimits.nodeAddressesMax })),
  https_port: Type.Optional(Type.Integer({ minimum: 1, maximum: 65_535 })),
});

/** Requests a TLS certificate for a service, which the `ack` contains. */
export const CertifyService = message('certify_service', {
  /** The name of an existing service. */
  name: text(platformLimits.serviceNameLengthMax),
  csr_pem: text(16_384),
});

/** Requests the secrets of an attempt that the node is about to start. */
export const SecretsRequest = message('secrets_request', AttemptRef);

/** Requests deletion of an unused volume's files. Confirmed by an `ack`. */
export const VolumeDeleted = message('volume_deleted', { name: VolumeName });

/** Requests deletion of an account's cache. Confirmed by an `ack`. */
export const CacheDeleted = message('cache_deleted', { account: text(512), name: VolumeName });

/** Requests the digest of the node's image with this name. */
export const ImageInfoRequest = message('image_info_request', {
  name: text(taskLimits.pathLengthMax),
});

/** Requests an upload of an image over HTTPS to `/internal/streams/{stream_id}`. */
export const ImageRequest = message('image_request', {
  name: text(taskLimits.pathLengthMax),
  stream_id: Id,
});

/**
 * Requests access to a node's memory server for a principal. The `ack` contains a port and a
 * ticket.
 */
export const MemoryAccessRequest = message('memory_access_request', {
  principal: text(512),
  /** Selects GPU memory. Absent means main memory. */
  is_gpu: Type.Optional(Type.Boolean()),
  /** Also requests the node's role for this region. */
  handle: Type.Optional(text(16)),
});

/** Claims a role for a replicated region. See `ReplicaClaim`. */
export const ReplicaClaimRequest = message('replica_claim_request', {
  handle: text(16),
  kind: Type.Enum(['join', 'alone', 'take', 'freed']),
  epoch: Type.Integer({ minimum: 0, maximum: 2 ** 32 - 1 }),
  /** Set only for `join`. */
  backup: Type.Optional(Id),
  owner: Type.Optional(text(256)),
});

/** Requests another node with enough free memory to hold a backup of the sender's region. */
export const ReplicaPlacementRequest = message('replica_placement_request', {
  handle: text(16),
  /** Used only for a new region. The controller already knows the owners of existing regions. */
  owner: text(256),
  size_bytes: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
});

/**
 * Requests access to a region that an attempt reads, or to free memory for its output. The access
 * does not extend to the owner's other regions.
 */
export const RegionAccessRequest = message('region_access_request', {
  ...AttemptRef,
  handle: Type.Optional(text(16)),
  size_bytes: Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER }),
});

/** Requests the list of regions on a node. */
export const RegionListRequest = message('region_list_request', {
  is_gpu: Type.Optional(Type.Boolean()),
});

/**
 * Authenticates an API key or a node, or rechecks a principal by name. The `ack` contains the name.
 */
export const AuthRequest = message('auth_request', {
  key: Type.Optional(text(512)),
  node_id: Type.Optional(Id),
  name: Type.Optional(text(256)),
});

/**
 * Locates the memory server for the handle prefix `node` or, if that is 0, one with `size_bytes`
 * free.
 */
export const MemoryRouteRequest = message('memory_route_request', {
  node: Type.Integer({ minimum: 0, maximum: 65_535 }),
  size_bytes: Type.Number(),
  /** The full handle, because the region may have moved to another node. */
  handle: Type.Optional(text(16)),
  is_gpu: Type.Optional(Type.Boolean()),
});

/** The service routing table. Sent when a link opens and on every change. */
export const ServiceRoutesMessage = message('service_routes', ServiceRoutes.properties);

/**
 * Custom certificates and their keys, for the gateway. Sent when a link opens and on every change.
 */
export const CustomCertificatesMessage = message(
  'custom_certificates',
  CustomCertificates.properties,
);

/** Requests the access log and request counters of a node's gateway. */
export const AccessLogRequest = message('access_log_request', {
  /** The number of most recent requests to return. */
  lines: Type.Integer({ minimum: 0, maximum: platformLimits.accessLinesMax }),
  /** Limits the log to one service. */
  service: Type.Optional(text(platformLimits.serviceNameLengthMax)),
});

/** Cluster-wide settings that every member needs. Sent when a link opens and on every change. */
export const ClusterInfoMessage = message('cluster_info', {
  ...ClusterFacts.properties,
  /** The name of the receiving node. Absent means unchanged. */
  node_name: Type.Optional(text(platformLimits.nodeNameLengthMax)),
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
  /** Address of another daemon that uses this node's identity. */
  other_address: Type.Optional(text(64)),
});

/** The schema of every message type. The published JSON Schema is generated from this table. */
export const linkMessages = {
  register: Register,
  heartbeat: Heartbeat,
  metrics_request: MetricsRequest,
  metrics: Metrics,
  lending: Lending,
  lending_request: LendingRequest,
  task_assign: TaskAssign,
  task_accepted: TaskAccepted,
  task_rejected: TaskRejected,
  task_progress: TaskProgress,
  task_result: TaskResult,
  task_cancel: TaskCancel,
  log_request: LogRequest,
  retained_list_request: RetainedListRequest,
  retained_files_request: RetainedFilesRequest,
  attempt_deleted: AttemptDeleted,
  node_log_request: NodeLogRequest,
  terminal_request: TerminalRequest,
  connection_request: ConnectionRequest,
  renew: Renew,
  cluster_info: ClusterInfoMessage,
  certify_service: CertifyService,
  secrets_request: SecretsRequest,
  volume_deleted: VolumeDeleted,
  cache_deleted: CacheDeleted,
  image_info_request: ImageInfoRequest,
  image_request: ImageRequest,
  memory_access_request: MemoryAccessRequest,
  replica_claim_request: ReplicaClaimRequest,
  replica_placement_request: ReplicaPlacementRequest,
  region_access_request: RegionAccessRequest,
  region_list_request: RegionListRequest,
  auth_request: AuthRequest,
  memory_route_request: MemoryRouteRequest,
  service_routes: ServiceRoutesMessage,
  custom_certificates: CustomCertificatesMessage,
  access_log_request: AccessLogRequest,
  ack: Ack,
  error: LinkError,
} as const;

export type MessageType = keyof typeof linkMessages;
export type LinkMessage = {
  [Kind in MessageType]: Static<(typeof linkMessages)[Kind]>;
}[MessageType];

/** A message before the link adds its sender, target, id and timestamp. */
export type OutgoingMessage = {
  [Kind in MessageType]: {
    readonly message_type: Kind;
    readonly message_id?: string;
    readonly reply_to?: string;
    readonly data: Static<(typeof linkMessages)[Kind]>['data'];
  };
}[MessageType];

export type DataOf<Kind extends MessageType> = Static<(typeof linkMessages)[Kind]>['data'];

/** Whether the message carries periodic node metrics. */
export function isMeasurement({ message_type: type }: LinkMessage): boolean {
  return type === 'heartbeat' || type === 'metrics';
}

/** The error that either end reports when the link protocol versions differ. */
export function versionMismatch(nodeVersion: number, controllerVersion: number): DataOf<'error'> {
  return {
    code: 'VERSION_MISMATCH',
    message: 'incompatible link protocol versions',
    detail: `the node uses version ${nodeVersion} and the controller uses version ${controllerVersion}`,
    hint: `upgrade Muster on the ${nodeVersion < controllerVersion ? 'node' : 'controller'}`,
  };
}
