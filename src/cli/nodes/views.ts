/** Table views for nodes, GPUs and join requests. */

import type { JoinRequestView } from '../../cluster/membership/enrolment/api.ts';
import type { GpuView, LendingView, NodeDetailView, NodeView } from '../../core/nodes/api/nodes.ts';
import { speedLabel } from '../../core/nodes/inventory/model/network-link.ts';
import { diskFailureTexts } from '../../domain/nodes/disk-failure.ts';
import { gpuProblemOf } from '../../domain/nodes/gpu-problem.ts';
import { asleepCause, type NodeState } from '../../domain/nodes/liveness.ts';
import { formatSpeed } from '../../domain/nodes/speed.ts';
import { formatDuration } from '../../lib/duration.ts';
import { formatSize } from '../../lib/size.ts';
import type { Tone } from '../output.ts';
import {
  type Column,
  columnsOf,
  columnsWithin,
  type Fields,
  fromNow,
  timeAndAge,
  type View,
  viewOf,
  yesNo,
} from '../render/column.ts';

const tones: Readonly<Record<NodeState, Tone>> = {
  joining: 'warning',
  online: 'ok',
  suspect: 'warning',
  offline: 'danger',
  left: 'off',
  removed: 'off',
};

const stateField = {
  text: stateText,
  tone: (node: NodeView) => (node.draining || isNotLending(node) ? 'warning' : tones[node.state]),
};

function stateText(node: NodeView): string {
  const notes = [
    node.mode === 'lent' && !node.ephemeral && 'lent',
    !node.trusted && 'untrusted',
    node.ephemeral ? 'ephemeral' : node.outbound_only && 'outbound-only',
    node.version_problem && 'incompatible version',
    node.draining && 'draining',
    isNotLending(node) && 'not lending',
  ];
  return [node.cause === asleepCause ? 'asleep' : node.state, ...notes].filter(Boolean).join(', ');
}

/** Whether the node is online but not lending. The lending state of an offline node is stale. */
function isNotLending({ state: now, lending }: NodeView): boolean {
  return now === 'online' && lending?.is_open === false;
}

const adminLogins = ({ admin_logins: users = [] }: NodeView) =>
  users.length === 0 ? null : users.join(' ');

const oneDecimal = (value: number): string => String(Math.round(value * 10) / 10);

const speedField = {
  value: ({ speed }: NodeView) => speed ?? null,
  text: ({ speed }: NodeView) => (speed ? formatSpeed(speed) : '-'),
};

/** Every column of the list of nodes. A table for a person shows those of `nodeTableView`. */
export const nodeListView: View<NodeView> = {
  id: (node) => node.name,
  columns: columnsOf<NodeView>({
    name: { mayShrink: true },
    state: stateField,
    roles: { mayShrink: true, isDroppable: true },
    address: {},
    cpus: {
      text: (node) => `${oneDecimal(node.cpus_reserved)}/${oneDecimal(node.cpus)}`,
      align: 'right',
    },
    speed: { ...speedField, align: 'right', isDroppable: true },
    memory_bytes: {
      title: 'memory',
      text: (node) => `${formatSize(node.memory_reserved_bytes)}/${formatSize(node.memory_bytes)}`,
      align: 'right',
    },
    gpu_count: {
      title: 'gpus',
      text: (node) => (node.gpu_count === 0 ? '-' : `${node.gpus_reserved}/${node.gpu_count}`),
      align: 'right',
    },
    tasks_running: { title: 'tasks', align: 'right' },
    admin_logins: { title: 'admin login', value: adminLogins },
    version: { isDroppable: true },
    id: {},
  }),
};

/** Shows the versions only if they differ, and the IDs only on request. */
export function nodeTableView(nodes: readonly NodeView[], hasIds = false): View<NodeView> {
  const hasVersions = new Set(nodes.flatMap(({ version }) => version ?? [])).size > 1;
  const columns = nodeListView.columns.filter(
    ({ key }) => (key !== 'version' || hasVersions) && (key !== 'id' || hasIds),
  );
  return { ...nodeListView, columns };
}

const nodeFields: Fields<NodeView> = {
  id: {},
  name: { mayShrink: true },
  state: stateField,
  cause: { title: 'reason' },
  draining: { as: yesNo },
  mode: {},
  trusted: { as: yesNo },
  admin_logins: { title: 'admin logins', value: adminLogins },
  ephemeral: { as: yesNo },
  outbound_only: { title: 'outbound-only', as: yesNo },
  lending: [
    {
      key: 'lent',
      title: 'lending',
      value: ({ lending }) => lending?.is_open ?? null,
      text: ({ lending }) => (lending === null ? '-' : lentText(lending)),
    },
    {
      key: 'lending_changes_at',
      title: 'next lending change',
      value: ({ lending }) => lending?.next_change_at ?? null,
      text: ({ lending }) => (lending === null ? '-' : nextChangeText(lending)),
    },
  ],
  roles: { mayShrink: true },
  address: {},
  hostname: {},
  platform: {},
  architecture: {},
  version: {},
  // The reason contains it.
  version_problem: [],
  cpus: {},
  cpus_reserved: {},
  speed: speedField,
  memory_bytes: { title: 'memory', as: formatSize },
  memory_reserved_bytes: { title: 'memory reserved', as: formatSize },
  tasks_running: { title: 'tasks', align: 'right' },
  tags: {},
  drivers: {},
  isolation_levels: {},
  transfer_bytes_per_second: { title: 'transfer cap', as: (bytes) => `${formatSize(bytes)}/s` },
  microvm: {},
  labels: {
    value: ({ labels }) =>
      Object.entries(labels)
        .map(([label, value]) => `${label}=${value}`)
        .join(','),
  },
  price: {},
  virtual_ip: { value: (node) => node.virtual_ip ?? null },
  last_seen_at: { as: timeAndAge },
  joined_at: { as: timeAndAge },
  // Hide these fields, because `machineView` shows them in more detail from the node's own report.
  gateway_port: [],
  os: [],
  gpu_count: [],
  gpus_reserved: [],
  replicas_running: { title: 'of which replicas', value: (node) => node.replicas_running || null },
  cpu_usage: [],
  memory_usage: [],
  disk_usage: [],
  file_systems: [],
  temperature: [],
  nic_mbps: [],
  nic_max_mbps: [],
  clock_drift_s: [],
  network_bytes_per_s: [],
  uptime_s: [],
};
export const nodeView = viewOf<NodeView>('name', nodeFields);

export const joinRequestView = viewOf<JoinRequestView>('id', {
  id: {},
  name: { mayShrink: true },
  address: {},
  digits: { as: digitsText, tone: () => 'strong' },
  state: {},
  expires_at: { title: 'expires', as: fromNow },
  requested_at: [],
});

/** Formats the verification digits as both sides show them: `123 456`. */
export function digitsText(digits: string | null): string {
  return digits === null ? '-' : digits.replace(/^(\d{3})(\d{3})$/, '$1 $2');
}

/** Describes the next scheduled lending change, such as `stops in 2h (…)`. */
export function nextChangeText(lending: LendingView): string {
  const { next_change_at: next, is_open: isOpen } = lending;
  if (next === null) return '-';
  return `${isOpen ? 'stops' : 'resumes'} ${fromNow(next)} (${next})`;
}

/** Returns `yes`, or `no` with the reasons. */
export function lentText({ is_open: isOpen, reasons }: LendingView): string {
  return isOpen ? 'yes' : `no: ${reasons.join('; ')}`;
}

/** Temperature in °C at which a GPU is at or near thermal throttling. */
const gpuHotCelsius = 85;

const percent = (value: number): string => `${Math.round(value)} %`;

function gpuStateText(gpu: GpuView): string {
  if (gpu.node_state !== 'online') return `node ${gpu.node_state}`;
  return gpuProblemOf(gpu)?.replace(/^(is|has) /, '') ?? (gpu.is_kept_back ? 'kept back' : 'ok');
}

function gpuTone(gpu: GpuView): Tone {
  if (gpuProblemOf(gpu) !== undefined) return 'danger';
  return gpu.node_state === 'online' && !gpu.is_kept_back ? 'ok' : 'off';
}

export const gpuListView: View<GpuView> = {
  id: (gpu) => gpu.uuid ?? `${gpu.node}/${gpu.id}`,
  columns: columnsOf<GpuView>({
    node: { mayShrink: true },
    id: { title: 'gpu', align: 'right' },
    model: { mayShrink: true },
    state: {
      value: (gpu) => gpu.state ?? 'ok',
      text: gpuStateText,
      tone: gpuTone,
      mayShrink: true,
    },
    memory_used_bytes: { title: 'memory', text: memoryText, align: 'right' },
    utilization: { title: 'util', as: percent, align: 'right' },
    temperature: {
      title: 'temp',
      as: (degrees) => `${degrees} °C`,
      tone: ({ temperature = 0 }) => (temperature >= gpuHotCelsius ? 'danger' : 'plain'),
      align: 'right',
    },
    power_watts: { title: 'power', as: (watts) => `${Math.round(watts)} W`, align: 'right' },
    pcie: [
      {
        key: 'pcie_bottleneck',
        title: 'pcie',
        value: (gpu) => gpu.pcie?.bottleneck ?? null,
        tone: ({ pcie }) => (pcie?.limited_by === undefined ? 'plain' : 'warning'),
      },
    ],
    nic_mbps: { title: 'nic', text: ({ nic_mbps: mbps }) => speedLabel(mbps ?? undefined) },
    clock_drift_s: {
      title: 'clock',
      text: ({ clock_drift_s: drift }) => clockText(drift),
      tone: ({ clock_drift_s: drift }) => (isClockInSync(drift) === false ? 'danger' : 'plain'),
    },
    reserved_by: [{ key: 'used_by', title: 'used by', value: usersText, mayShrink: true }],
    uuid: { mayShrink: true },
  }),
};

function clockText(driftS: number | null): string {
  const isInSync = isClockInSync(driftS);
  if (driftS === null || isInSync === null) return '?';
  return isInSync ? '✓' : `✗ ${driftS.toFixed(1)} s`;
}

function memoryText({ memory_used_bytes: used, memory_total_bytes: total }: GpuView): string {
  if (total === undefined) return '-';
  return `${used === undefined ? '?' : formatSize(used)}/${formatSize(total)}`;
}

/** Lists the tasks that reserved the GPU, then the other processes that use it. */
function usersText({ reserved_by: holders, processes = [] }: GpuView): string {
  const tasks = holders.map(({ task_id: id }) => id);
  const others = processes
    .filter(({ task_id: id }) => id === undefined)
    .map(({ name, pid, memory_bytes: bytes }) =>
      bytes === undefined ? `${name} (${pid})` : `${name} (${pid}, ${formatSize(bytes)})`,
    );
  return [...tasks, ...others].join(', ');
}

const profileColumns: readonly Column<NodeDetailView>[] = [
  { key: 'system', value: ({ machine }) => machine?.os.name ?? null },
  { key: 'kernel', value: ({ machine }) => machine?.kernel ?? null },
  { key: 'board', value: ({ machine }) => machine?.board ?? null },
  { key: 'virtualization', value: ({ machine }) => machine?.virtualization ?? null },
  { key: 'cpu', value: ({ machine }) => machine && cpuText(machine.cpu) },
  { key: 'disks', value: ({ machine }) => machine?.disks.map(diskText).join(', ') ?? null },
  {
    key: 'network',
    value: ({ machine }) => machine?.interfaces.map(interfaceText).join(', ') ?? null,
  },
  { key: 'tools', value: ({ machine }) => machine?.tools.join(', ') ?? null },
];

type Machine = NonNullable<NodeDetailView['machine']>;

function cpuText({ model, sockets, cores, threads }: Machine['cpu']): string {
  const packages = sockets > 1 ? `${sockets} sockets, ` : '';
  return `${model} (${packages}${cores} cores, ${threads} threads)`;
}

function diskText({ name, model, size_bytes: size, kind }: Machine['disks'][number]): string {
  const modelText = model === undefined ? '' : ` ${model}`;
  return `${name}${modelText} ${formatSize(size)} ${kind}`;
}

function interfaceText(nic: Machine['interfaces'][number]): string {
  const { name, kind, is_up: isUp, speed_mbps: speed, speed_max_mbps: maxSpeed } = nic;
  const limit = maxSpeed !== undefined && speed !== undefined && speed < maxSpeed;
  const rate = speed === undefined ? '' : ` ${speedLabel(speed)}`;
  return `${name} ${kind}${rate}${limit ? ` of ${speedLabel(maxSpeed)}` : ''}${isUp ? '' : ' down'}`;
}

type Metrics = NodeDetailView['metrics'];

const liveColumns = columnsOf<Metrics>({
  cpu_usage: { as: percent },
  memory_usage: { as: percent },
  disk_usage: { as: percent },
  file_systems: {
    title: 'other file systems',
    value: ({ file_systems: all }) =>
      all
        ?.map(
          ({ mount_point: path, usage, failure }) =>
            `${path} ${failure ? diskFailureTexts[failure] : `${percent(usage)} used`}`,
        )
        .join(', ') ?? null,
  },
  load_average: {
    title: 'load',
    value: (metrics) => metrics.load_average?.map((load) => load.toFixed(2)).join(' ') ?? null,
  },
  temperature: { as: (degrees) => `${degrees} °C` },
  battery: [{ key: 'power', value: powerText }],
  uptime: { as: (seconds) => formatDuration(seconds * 1000) },
  clock_drift_s: { title: 'clock drift', as: (seconds) => `${seconds} s` },
  muster: { title: 'daemon usage', value: overheadText },
});

/** Detailed view of a node: its record, hardware profile and current metrics. */
export const machineView = viewOf<NodeDetailView>('name', {
  ...nodeFields,
  machine: profileColumns,
  metrics: columnsWithin(({ metrics }) => metrics, liveColumns),
  gpus: { value: ({ gpus }) => gpus.map(gpuText).join(', ') },
  observed: columnsWithin(
    ({ observed }) => observed,
    columnsOf<NodeDetailView['observed']>({
      latency_ms: { title: 'latency', as: (ms) => `${oneDecimal(ms)} ms` },
      jitter_ms: { title: 'jitter', as: (ms) => `${oneDecimal(ms)} ms` },
      loss_percent: { title: 'ping loss', as: percent },
      reliability: {},
      state_verified_at: { title: 'signed state verified', as: timeAndAge },
    }),
  ),
  addresses: {},
  dependent_keys: [],
  other_logins: [],
  only_here: [],
  loss_id: [],
  signed_state: [],
  // Hidden here, because `muster nodes metrics` shows the load of each attempt.
  loads: [],
});

function powerText({ battery, mains }: Metrics): string | null {
  const source = mains === undefined ? [] : [mains ? 'mains' : 'battery'];
  const charge = battery === undefined ? [] : [`charged to ${Math.round(battery)} %`];
  return [...source, ...charge].join(', ') || null;
}

function overheadText({ muster }: Metrics): string | null {
  if (!muster) return null;
  return `${muster.cpu_percent} % of a core, ${formatSize(muster.memory_bytes)} of memory`;
}

function gpuText(gpu: GpuView): string {
  return `${gpu.id}: ${gpu.model} ${memoryText(gpu)} ${gpuStateText(gpu)}`;
}

/** Maximum tolerated clock drift in seconds. The value comes from the CoreLink project. */
const driftMaxS = 5;

/** Whether the drift is within tolerance, or null if it is unknown. */
export function isClockInSync(driftS: number | null): boolean | null {
  return driftS === null ? null : Math.abs(driftS) <= driftMaxS;
}
