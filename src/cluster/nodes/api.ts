import { localRoles } from '../../accounts/model/roles.ts';
import { limits } from '../../lib/limits.ts';
import { Count, nullable, Texts, Time, type TSchema, Type, type Wire } from '../../lib/schema.ts';
import { isoTimeOrNull } from '../../lib/wall-time.ts';
import {
  defineEndpoints,
  endpoint,
  Id,
  listEndpoint,
  named,
  namedObject,
  refTo,
} from '../../platform/http/api/endpoint.ts';
import { nodeRoles } from '../identity/model/node-record.ts';
import type { MetricName } from '../inventory/model/node-history.ts';
import { AttemptLoad, Gpu, MachineProfile, SystemMetrics } from '../inventory/model/schemas.ts';
import { LendingChange, LendingRules, LendingState } from '../lending/model/rules.ts';
import { nodeStates } from './model/liveness.ts';

/** When and how much of a machine its owner lends. */
const lending = Type.Object({
  ...LendingState.properties,
  next_change_at: nullable(Time),
  rules: Type.Object({ ...LendingRules.properties, off_until: nullable(Time) }),
});
export const Lending = named('Lending', lending);
export type LendingView = Wire<typeof Lending>;

/** How a machine is lent. */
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
  cause: Type.String({ description: 'why it is in this state' }),
  draining: Type.Boolean({ description: 'takes no new work' }),
  /** Null when it has not said. So are the other facts a node tells of itself. */
  lending: nullable(lending),
  roles: Texts,
  address: nullable(Type.String()),
  gateway_port: nullable(Type.Integer({ description: 'where it opens services' })),
  version: nullable(Type.String()),
  platform: nullable(Type.String()),
  os: nullable(Type.String({ description: 'e.g. `linux debian Debian GNU/Linux 13`' })),
  architecture: nullable(Type.String()),
  hostname: nullable(Type.String()),
  cpus: Type.Number(),
  memory_bytes: Count,
  cpus_reserved: Type.Number(),
  memory_reserved_bytes: Count,
  /** GPUs that tasks can have, and those of them that tasks hold, alone or with others. */
  gpu_count: Count,
  gpus_reserved: Count,
  cpu_usage: nullable(Type.Number({ description: 'percent, as measured last' })),
  memory_usage: nullable(Type.Number({ description: 'percent, as measured last' })),
  disk_usage: nullable(Type.Number({ description: 'percent of the disk that tasks use' })),
  temperature: nullable(Type.Number({ description: '°C, of the hottest place' })),
  nic_mbps: nullable(Type.Integer({ description: 'negotiated speed of its network' })),
  nic_max_mbps: nullable(Type.Integer({ description: 'the most it can do' })),
  clock_drift_s: nullable(Type.Number({ description: 'its clock less the time servers’' })),
  muster_network_bytes_per_s: nullable(
    Type.Number({ description: 'what Muster sends and receives there, an estimate' }),
  ),
  tasks_running: Count,
  tags: Texts,
  drivers: Texts,
  isolation_levels: Type.Array(Type.Integer()),
  last_seen_at: nullable(Time),
  joined_at: Time,
  labels: Type.Record(Type.String(), Type.String()),
});
export type NodeView = Wire<typeof Node>;

/** Every one of its fields. */
export const nodeColumns = Object.keys(Node.properties) as (keyof NodeView)[]; // as the schema has them

const Measured = nullable(Type.Number());

export const NodeGpu = namedObject('Gpu', {
  ...Gpu.properties,
  node: Type.String({ description: 'name of its node' }),
  node_id: Type.String(),
  node_state: Node.properties.state,
  reserved_by: Type.Array(
    Type.Object({
      task_id: Type.String(),
      memory_bytes: nullable(
        Type.Integer({ description: 'reserved of its memory; null: it has the GPU for itself' }),
      ),
    }),
  ),
  nic_mbps: nullable(Type.Integer({ description: 'negotiated speed of its node’s network' })),
  nic_max_mbps: nullable(Type.Integer()),
  clock_drift_s: Measured,
  muster_network_bytes_per_s: Measured,
});
export type GpuView = Wire<typeof NodeGpu>;

const gpus = Type.Array(NodeGpu);

export const NodeDetail = namedObject('NodeDetail', {
  ...Node.properties,
  /** What the machine is; null when it never connected, or says nothing. */
  machine: Type.Union([MachineProfile, Type.Null()]),
  metrics: SystemMetrics,
  gpus,
  /** What its attempts use now. */
  loads: Type.Array(AttemptLoad),
});
export type NodeDetailView = Wire<typeof NodeDetail>;

/** Measurements at some points. Series of which nothing was measured are absent; null: not at that point. */
export interface HistoryView {
  /** Wall-clock ms since 1970 of each point. */
  readonly at_ms: readonly number[];
  readonly series: Readonly<Partial<Record<MetricName, readonly (number | null)[]>>>;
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
  /** Everything of the last 15 minutes. */
  recent: History,
  /** The last day, thinned to one point for each `step_ms`. */
  thinned: Type.Object({ step_ms: Count, mean: History, max: History }),
});
export type NodeMetricsView = Wire<typeof NodeMetrics>;

const points = Type.Array(nullable(Type.Integer()), {
  description: 'percent, every 30 seconds, oldest first; null: not measured',
});
export const Trend = namedObject('Trend', {
  node_id: Type.String(),
  cpu_usage: points,
  memory_usage: points,
  /** The mean of its GPUs; empty: it has none that tell. */
  gpu_utilization: points,
});
export type TrendView = Wire<typeof Trend>;

export const LocalRole = Type.Enum([...localRoles]);
/** What people at the command line of a node may do in the cluster. */
export const LocalRoleOf = named(
  'LocalRole',
  Type.Object({ node: Type.String(), local_role: LocalRole }),
);
export type LocalRoleView = Wire<typeof LocalRoleOf>;

export const localRoleField = Type.Enum([...localRoles], {
  description: 'what a person at the command line of the node may do; of a new one: submitter',
});

export const nodeFilter = {
  state: Type.Optional(Type.Enum([...nodeStates])),
  role: Type.Optional(Type.Enum([...nodeRoles])),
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
          maxLength: limits.whereLengthMax,
          description: 'as `requirements.node` of a task: `vram>8g os:debian -rack:2`',
        }),
      ),
    },
    output: refTo(Node),
  }),
  show: endpoint({
    route: 'GET /nodes/:id',
    summary: 'Show everything about a node, by id or name',
    role: 'viewer',
    input: { id: Id },
    output: refTo(NodeDetail),
  }),
  metrics: endpoint({
    route: 'GET /nodes/:id/metrics',
    summary: 'Show how a node is and was doing',
    description: 'While it is asked for, the node measures itself every second.',
    role: 'viewer',
    input: { id: Id },
    output: refTo(NodeMetrics),
  }),
  trends: endpoint({
    route: 'GET /trends',
    summary: 'Show how every node was doing in the last 15 minutes',
    role: 'viewer',
    output: Type.Array(refTo(Trend)),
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
    summary: 'Give a node no new work, or give it work again',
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
    summary: 'Write labels on a node, or take them off',
    description:
      'Those that are not named stay. Tasks find it by them: `requirements.node` may be `rack=2`.',
    role: 'admin',
    input: {
      id: Id,
      labels: Type.Array(
        Type.String({
          pattern: '^[A-Za-z0-9][A-Za-z0-9._-]{0,62}=[A-Za-z0-9._-]{0,63}$',
          description: '`rack=2`; `rack=` takes it off',
        }),
        { minItems: 1, maxItems: limits.nodeLabelsMax },
      ),
    },
    output: refTo(Node),
    audit: ({ id, labels }) => ({
      action: 'node.label',
      subject: id,
      details: labels.join(' ').slice(0, 1000),
    }),
  }),
  rename: endpoint({
    route: 'POST /nodes/:id/name',
    summary: 'Call a node something else',
    description:
      'Tasks that ask for it by the former name still find it, until another node gets that name.',
    role: 'admin',
    input: {
      id: Id,
      name: Type.String({ minLength: 1, maxLength: limits.nodeNameLengthMax }),
    },
    output: refTo(Node),
    audit: ({ id, name }) => ({ action: 'node.rename', subject: id, details: name }),
  }),
  setLocalRole: endpoint({
    route: 'POST /nodes/:id/local-role',
    summary: 'Say what people at the command line of a node may do',
    role: 'admin',
    input: { id: Id, local_role: localRoleField },
    output: refTo(LocalRoleOf),
    audit: ({ id, local_role: role }) => ({
      action: 'node.local_role',
      subject: id,
      details: role,
    }),
  }),
  lend: endpoint({
    route: 'POST /nodes/:id/lending',
    summary: 'Change how a machine is lent',
    description:
      'What is not named stays. The owner of the machine must allow it there: `muster lend set --admins on`.',
    role: 'admin',
    input: { id: Id, ...LendingChange.properties },
    output: refTo(Lending),
    audit: ({ id, ...change }) => ({
      action: 'node.lend',
      subject: id,
      details: JSON.stringify(change),
    }),
  }),
  remove: endpoint({
    route: 'DELETE /nodes/:id',
    summary: 'Remove a node from the cluster, for good',
    role: 'admin',
    input: { id: Id },
    output: refTo(Node),
    audit: ({ id }) => ({ action: 'node.remove', subject: id }),
  }),
});
