/** API schemas and endpoints for nodes, their GPUs, metrics and lending rules. */

import { clusterLimits } from '../../../domain/cluster/limits.ts';
import {
  AttemptLoad,
  FileSystemFailure,
  Gpu,
  MachineProfile,
  SystemMetrics,
} from '../../../domain/nodes/inventory.ts';
import { LendingChange } from '../../../domain/nodes/lending-change.ts';
import { HostPath, LendingRules, LendingState } from '../../../domain/nodes/lending-rules.ts';
import { nodeStates, VersionProblem } from '../../../domain/nodes/liveness.ts';
import { nodeRoles } from '../../../domain/nodes/node-roles.ts';
import { microvmModes } from '../../../domain/runtimes/microvm.ts';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import {
  Count,
  nullable,
  Texts,
  Time,
  type TSchema,
  Type,
  type Wire,
} from '../../../lib/schema.ts';
import { isoTimeOrNull } from '../../../lib/wall-time.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  named,
  namedObject,
  refTo,
} from '../../../platform/http/api/endpoint.ts';
import { lossFields, Removal } from '../../../platform/removals/api.ts';
import { historyRangeNames, type SeriesName } from '../inventory/model/node-history.ts';

/** The lending state and rules of a node, with ISO 8601 timestamps. */
const lending = Type.Object({
  ...LendingState.properties,
  next_change_at: nullable(Time),
  rules: Type.Object({ ...LendingRules.properties, off_until: nullable(Time) }),
});
export const Lending = named('Lending', lending);
export type LendingView = Wire<typeof Lending>;

/** Converts a lending state to its API representation. */
export function lendingView({ next_change_at, rules, ...state }: LendingState): LendingView {
  return {
    ...state,
    next_change_at: isoTimeOrNull(next_change_at),
    rules: { ...rules, off_until: isoTimeOrNull(rules.off_until) },
  };
}

export const Node = namedObject('Node', {
  id: Type.String(),
  name: Type.String(),
  state: Type.Enum([...nodeStates]),
  cause: Type.String({ description: 'reason for the current state' }),
  draining: Type.Boolean({ description: 'whether the node is excluded from new placements' }),
  mode: Type.Enum(['managed', 'lent'], {
    description:
      'admins control a managed machine; a lent machine obeys only the rules of its owner',
  }),
  trusted: Type.Boolean({
    description:
      'set by an admin; an untrusted node runs only work that names it or has `allow_untrusted`',
  }),
  ephemeral: Type.Boolean({ description: 'whether the node leaves the cluster when it stops' }),
  admin_logins: Type.Optional(
    Type.Array(Type.String(), {
      description: 'admins who have a login on the machine; shown to admins',
    }),
  ),
  outbound_only: Type.Boolean({
    description: 'whether the node accepts no connections, and takes no part in gossip',
  }),
  /** Null until the node has reported it. The same applies to the other self-reported fields. */
  lending: nullable(lending),
  roles: Texts,
  address: nullable(Type.String()),
  virtual_ip: Type.Optional(
    Type.String({
      description: '`ADDRESS: held`, `ADDRESS: standby`, or why the node cannot hold it',
    }),
  ),
  gateway_port: nullable(Type.Integer({ description: 'port of the gateway on this node' })),
  version: nullable(Type.String()),
  version_problem: Type.Optional({
    ...VersionProblem,
    description: 'present if the controller rejects that version',
  }),
  platform: nullable(Type.String()),
  os: nullable(Type.String({ description: 'e.g. `linux debian Debian GNU/Linux 13`' })),
  architecture: nullable(Type.String()),
  hostname: nullable(Type.String()),
  cpus: Type.Number(),
  speed: Type.Optional(
    Type.Number({
      description:
        'speed of one CPU, measured or set by `worker.speed`; 2 is twice as fast as 1; absent if the node has reported none',
    }),
  ),
  memory_bytes: Count,
  cpus_reserved: Type.Number(),
  memory_reserved_bytes: Count,
  /** The GPUs available to tasks, and how many of them are reserved, exclusively or shared. */
  gpu_count: Count,
  gpus_reserved: Count,
  cpu_usage: nullable(Type.Number({ description: 'percent, latest sample' })),
  memory_usage: nullable(Type.Number({ description: 'percent, latest sample' })),
  disk_usage: nullable(
    Type.Number({ description: 'percent used of the disk that holds task data' }),
  ),
  file_systems: Type.Optional(
    Type.Array(
      Type.Object({
        mount_point: Type.String(),
        usage: Type.Number(),
        failure: Type.Optional(FileSystemFailure),
      }),
      {
        description: 'percent used of the other local file systems that hold data of users',
      },
    ),
  ),
  temperature: nullable(Type.Number({ description: '°C, hottest sensor' })),
  nic_mbps: nullable(Type.Integer({ description: 'negotiated link speed' })),
  nic_max_mbps: nullable(Type.Integer({ description: 'maximum supported link speed' })),
  clock_drift_s: nullable(Type.Number({ description: 'node clock minus NTP time' })),
  network_bytes_per_s: nullable(
    Type.Number({ description: 'received and sent by the network adapters of the whole machine' }),
  ),
  tasks_running: Count,
  replicas_running: Type.Optional(
    Type.Integer({
      minimum: 0,
      description: 'how many of `tasks_running` are replicas of services',
    }),
  ),
  tags: Texts,
  drivers: Texts,
  isolation_levels: Type.Array(Type.Integer()),
  transfer_bytes_per_second: nullable(
    Type.Integer({
      description: 'the cap on transfers of inputs, outputs and images; null means none',
    }),
  ),
  microvm: Type.Optional(
    Type.Enum([...microvmModes], {
      description:
        'how the node runs microVMs; `testing` until its first test boot has ended; absent if it runs none',
    }),
  ),
  uptime_s: nullable(Type.Number({ description: 'time since the machine booted, latest sample' })),
  last_seen_at: nullable(Time),
  joined_at: Time,
  labels: Type.Record(Type.String(), Type.String()),
  price: nullable(Type.Number({ description: 'set by an admin, for use in policies' })),
});
export type NodeView = Wire<typeof Node>;

/** The names of all fields of `NodeView`. */
export const nodeColumns = Object.keys(Node.properties) as (keyof NodeView)[]; // keys of the schema

const Measured = nullable(Type.Number());

export const NodeGpu = namedObject('Gpu', {
  ...Gpu.properties,
  node: Type.String({ description: 'node name' }),
  node_id: Type.String(),
  node_state: Node.properties.state,
  reserved_by: Type.Array(
    Type.Object({
      task_id: Type.String(),
      memory_bytes: nullable(
        Type.Integer({ description: 'reserved GPU memory; null means exclusive use' }),
      ),
    }),
  ),
  nic_mbps: nullable(Type.Integer({ description: 'negotiated link speed of the node' })),
  nic_max_mbps: nullable(Type.Integer()),
  clock_drift_s: Measured,
  network_bytes_per_s: Measured,
});
export type GpuView = Wire<typeof NodeGpu>;

const gpus = Type.Array(NodeGpu);

export const NodeDetail = namedObject('NodeDetail', {
  ...Node.properties,
  addresses: Type.Array(Type.String(), { description: 'the addresses that the node advertises' }),
  /** The hardware and OS profile. Null if the node has never connected or reported none. */
  machine: Type.Union([MachineProfile, Type.Null()]),
  metrics: SystemMetrics,
  gpus,
  /** Current resource use of each attempt on the node. */
  loads: Type.Array(AttemptLoad),
  /** What the controller has measured itself, since it started. */
  observed: Type.Object({
    latency_ms: nullable(
      Type.Number({ description: 'median round-trip time of the last ten pings' }),
    ),
    jitter_ms: nullable(Type.Number()),
    loss_percent: nullable(Type.Number()),
    reliability: Type.Number({
      description: 'from 0 to 1; lost attempts and wrong results lower it',
    }),
    state_verified_at: nullable(Time),
  }),
  only_here: Type.Optional(
    Type.Array(Type.String(), {
      description: 'the data that exists only on this node; shown to admins',
    }),
  ),
  loss_id: Type.Optional(Type.String({ description: 'identifies the data in `only_here`' })),
  other_logins: Type.Optional(
    Type.Array(Type.String(), {
      description:
        'logins with the name of this machine that removing the node does not revoke; shown to admins',
    }),
  ),
  dependent_keys: Type.Optional(
    Type.Array(Type.String(), {
      description: 'logins and API keys that removing the node revokes; shown to admins',
    }),
  ),
  /** The node's last statement of its state, as JSON text, and its Ed25519 signature in base64. */
  signed_state: nullable(Type.Object({ statement: Type.String(), signature: Type.String() })),
});
export type NodeDetailView = Wire<typeof NodeDetail>;

/** Time series of metrics. A series with no samples is omitted, and null marks a missing sample. */
export interface HistoryView {
  /** Time of each sample, in milliseconds since the Unix epoch. */
  readonly at_ms: readonly number[];
  readonly series: Readonly<Partial<Record<SeriesName, readonly (number | null)[]>>>;
}
const numbers: TSchema = Type.Array(nullable(Type.Number()));
const History = Type.Unsafe<HistoryView>(
  Type.Object({
    at_ms: Type.Array(Type.Number()),
    series: Type.Record(Type.String(), numbers),
  }),
);

export const NodeMetrics = namedObject('NodeMetrics', {
  node: Type.String(),
  node_id: Type.String(),
  metrics: SystemMetrics,
  gpus,
  loads: Type.Array(AttemptLoad),
  now_ms: Type.Integer({ description: 'the controller’s time, at which every range ends' }),
  /** The last 15 minutes, with at most one sample per second. */
  recent: History,
  downsampled: Type.Optional(
    Type.Object(
      { step_ms: Count, mean: History, max: History },
      { description: 'the requested `range`, with about one point per `step_ms`' },
    ),
  ),
});
export type NodeMetricsView = Wire<typeof NodeMetrics>;

/** The result of a change of trust. */
export const NodeTrust = namedObject('NodeTrust', {
  node: Type.String(),
  trusted: Type.Boolean(),
  tasks_stopped: Type.Integer({
    minimum: 0,
    description: 'attempts that may no longer run on the node',
  }),
  notes: Type.Array(Type.String(), { description: 'effects of the change, and next steps' }),
});
export type NodeTrustView = Wire<typeof NodeTrust>;

export const nodeFilter = {
  state: Type.Optional(Type.Enum([...nodeStates])),
  role: Type.Optional(Type.Enum([...nodeRoles])),
};

/** Selects the removal of a share instead of its node. */
export const shareField = {
  share: Type.Optional(Type.String({ ...HostPath, description: 'the directory of a share' })),
};

export const nodes = defineEndpoints('nodes', {
  list: listEndpoint({
    route: 'GET /nodes',
    summary: 'List nodes',
    role: 'viewer',
    input: {
      ...nodeFilter,
      where: Type.Optional(
        Type.String({
          maxLength: taskLimits.selectorLengthMax,
          description:
            'node selector, as in `requirements.node` of a task: `vram>8g os:debian -rack:2`',
        }),
      ),
    },
    output: refTo(Node),
  }),
  show: endpoint({
    route: 'GET /nodes/:id',
    summary: 'Show a node, by id or name',
    role: 'viewer',
    input: { id: Id },
    output: refTo(NodeDetail),
  }),
  metrics: endpoint({
    route: 'GET /nodes/:id/metrics',
    summary: 'Show the current and historical metrics of a node',
    description: 'While this endpoint is polled, the node samples its metrics every second.',
    role: 'viewer',
    input: {
      id: Id,
      range: Type.Optional(
        Type.Enum(historyRangeNames, { description: 'also return this much downsampled history' }),
      ),
    },
    output: refTo(NodeMetrics),
  }),
  gpus: listEndpoint({
    route: 'GET /gpus',
    summary: 'List the GPUs of the cluster',
    role: 'viewer',
    input: {
      node: Type.Optional(Type.String({ maxLength: 128, description: 'name or id of a node' })),
    },
    output: refTo(NodeGpu),
  }),
  drain: endpoint({
    route: 'POST /nodes/:id/drain',
    summary: 'Drain or undrain a node',
    role: 'admin',
    input: { id: Id, enabled: Type.Boolean() },
    output: refTo(Node),
    audit: ({ id, enabled }) => ({
      action: 'node.drain',
      subject: id,
      details: String(enabled),
    }),
  }),
  label: endpoint({
    route: 'POST /nodes/:id/labels',
    summary: 'Set or remove node labels',
    description:
      'Other labels are unchanged. Tasks can select nodes by label: set `requirements.node` to `rack=2`.',
    role: 'admin',
    input: {
      id: Id,
      labels: Type.Array(
        Type.String({
          pattern: '^[A-Za-z0-9][A-Za-z0-9._-]{0,62}=[A-Za-z0-9._-]{0,63}$',
          description: '`rack=2` sets a label and `rack=` removes it',
        }),
        { minItems: 1, maxItems: clusterLimits.nodeLabelsMax },
      ),
    },
    output: refTo(Node),
    audit: ({ id, labels }) => ({
      action: 'node.label',
      subject: id,
      details: labels.join(' ').slice(0, 1000),
    }),
  }),
  setPrice: endpoint({
    route: 'POST /nodes/:id/price',
    summary: 'Set or remove the price of a node',
    description: 'Policies read the price as `node.price`. Omit `price` to remove it.',
    role: 'admin',
    input: { id: Id, price: Type.Optional(Type.Number({ minimum: 0, maximum: 1e9 })) },
    output: refTo(Node),
    audit: ({ id, price }) => ({
      action: 'node.price',
      subject: id,
      details: String(price ?? 'none'),
    }),
  }),
  rename: endpoint({
    route: 'POST /nodes/:id/name',
    summary: 'Rename a node',
    description:
      'Tasks that select the previous name still match the node, until another node takes that name.',
    role: 'admin',
    input: {
      id: Id,
      name: Type.String({ minLength: 1, maxLength: clusterLimits.nodeNameLengthMax }),
    },
    output: refTo(Node),
    audit: ({ id, name }) => ({ action: 'node.rename', subject: id, details: name }),
  }),
  setTrust: endpoint({
    route: 'POST /nodes/:id/trust',
    summary: 'Make a node trusted or untrusted',
    description:
      'A node that becomes untrusted loses its logins, and work that requires trust is stopped and rescheduled.',
    role: 'admin',
    input: { id: Id, trusted: Type.Boolean() },
    output: refTo(NodeTrust),
    audit: ({ id, trusted }) => ({ action: trusted ? 'node.trust' : 'node.untrust', subject: id }),
  }),
  setGateway: endpoint({
    route: 'POST /nodes/:id/gateway',
    summary: 'Grant or revoke the gateway role',
    description:
      'A gateway receives the private keys of custom certificates, serves the services that require sign-in, ' +
      'and can reach every private port. A controller is always a gateway.',
    role: 'admin',
    input: { id: Id, enabled: Type.Boolean() },
    output: refTo(Node),
    audit: ({ id, enabled }) => ({
      action: 'node.gateway',
      subject: id,
      details: enabled ? 'on' : 'off',
    }),
  }),
  lend: endpoint({
    route: 'POST /nodes/:id/lending',
    summary: 'Change the lending rules of a node',
    description: 'Omitted fields keep their values. A lent node rejects the request.',
    role: 'admin',
    input: { id: Id, ...LendingChange.properties },
    output: refTo(Lending),
    audit: ({ id, ...change }) => ({
      action: 'node.lend',
      subject: id,
      details: JSON.stringify(change),
    }),
  }),
  previewRemoval: endpoint({
    route: 'GET /nodes/:id/removal',
    summary: 'Show what removing a node, or one of its shares, would lose and stop',
    role: 'admin',
    input: { id: Id, ...shareField },
    output: refTo(Removal),
  }),
  remove: endpoint({
    route: 'DELETE /nodes/:id',
    summary: 'Remove a node from the cluster permanently',
    role: 'admin',
    input: { id: Id, ...lossFields },
    output: refTo(Node),
    audit: ({ id }) => ({ action: 'node.remove', subject: id }),
  }),
});
