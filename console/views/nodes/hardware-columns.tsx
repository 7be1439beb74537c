/** The columns and cells of the Hardware table. */
import { TriangleAlert } from 'lucide-preact';
import {
  fullestDiskUsage,
  gpuStatusOf,
  nodeListColumns,
  uptimeMsOf,
  usersText,
} from '../../../src/core/nodes/inventory/model/node-columns.ts';
import type { HardwareRow } from '../../api/live-tables.ts';
import { Sparkline } from '../../components/chart.tsx';
import { NodeState } from '../../components/state.tsx';
import type { Column, ServerColumn } from '../../components/table.tsx';
import {
  byteRate,
  duration,
  gibibytes,
  lastSeen,
  linkSpeed,
  sanitise,
} from '../../model/format.ts';
import {
  driftLevel,
  freeCapacityText,
  fullnessLevel,
  linkLevel,
  memoryPercent,
  temperatureLevel,
  userText,
  warningsOf,
} from './hardware-row.ts';

/**
 * The columns of the Hardware table. Each row is a GPU, or a node without GPUs.
 */
const definitions: readonly ServerColumn<HardwareRow, typeof nodeListColumns.hardware>[] = [
  {
    key: 'pc',
    isLong: true,
    title: 'Node',
    tooltip: 'Node name.',
    isGroupLevel: true,
  },
  {
    key: 'state',
    title: 'State',
    tooltip:
      'Node state, with any clock or network warnings. A suspect node has a closed or silent control link and gets no new tasks.',
    isGroupLevel: true,
    cell: ({ node }) => <NodeStateWithWarnings node={node} />,
  },
  {
    key: 'room',
    title: 'Available',
    tooltip:
      'CPUs, memory and GPUs that are free for new tasks. To filter by free CPUs, use room>4.',
    isGroupLevel: true,
    isHiddenByDefault: true,
    cell: ({ node }) => freeCapacityText(node),
  },
  {
    key: 'model',
    title: 'GPU',
    tooltip: 'GPU model, as reported by the driver.',
    cell: ({ gpu }) => modelOf(gpu),
    level: ({ gpu }) => (gpu?.problem ? 'danger' : undefined),
  },
  {
    key: 'users',
    isLong: true,
    title: 'Used by',
    tooltip:
      'Tasks that use the GPU, with their owners, and processes that Muster did not start. For nodes without a GPU, the running tasks and replicas.',
    cell: (row) => <GpuUsers {...row} />,
  },
  {
    key: 'vram',
    title: 'VRAM GiB',
    tooltip: 'Used and total GPU memory. To filter, use vram>8g.',
    isNumber: true,
    cell: (row) => (row.gpu === null ? '–' : memoryText(row)),
    meter: ({ gpu }) => memoryPercent(gpu),
  },
  {
    key: 'util',
    title: 'GPU %',
    tooltip: 'GPU utilisation.',
    isNumber: true,
    cell: ({ gpu }) => integer(gpu?.utilization),
    meter: ({ gpu }) => gpu?.utilization ?? null,
  },
  {
    key: 'temp',
    title: 'GPU °C',
    tooltip: 'GPU temperature. Yellow from 80 °C, red from 90 °C.',
    isNumber: true,
    cell: ({ gpu }) => integer(gpu?.temperature),
    level: ({ gpu }) => temperatureLevel(gpu?.temperature),
  },
  {
    key: 'memory',
    title: 'RAM GiB',
    tooltip: 'Used and total system memory. To filter, use memory>8g.',
    isNumber: true,
    isGroupLevel: true,
    isHiddenByDefault: true,
    cell: ({ node }) => memoryText({ node, gpu: null }),
    meter: ({ node }) => node.memory_usage,
    level: ({ node }) => fullnessLevel(node.memory_usage),
  },
  {
    key: 'cputemp',
    title: 'CPU °C',
    tooltip: 'CPU temperature. Yellow from 80 °C, red from 90 °C.',
    isNumber: true,
    isGroupLevel: true,
    isHiddenByDefault: true,
    cell: ({ node }) => integer(node.temperature),
    level: ({ node }) => temperatureLevel(node.temperature),
  },
  {
    key: 'disk',
    title: 'Disk %',
    tooltip: 'Usage of the fullest disk that Muster uses. Yellow from 90 %.',
    isNumber: true,
    isGroupLevel: true,
    cell: ({ node }) => integer(fullestDiskUsage(node)),
    meter: ({ node }) => fullestDiskUsage(node),
    level: ({ node }) => fullnessLevel(fullestDiskUsage(node)),
  },
  {
    key: 'trend',
    title: 'GPU (15 min)',
    isHiddenByDefault: true,
    tooltip: 'GPU utilisation over the last 15 minutes (0–100 %).',
    isGroupLevel: true,
    cell: ({ node }) => <Sparkline label="GPU" values={node.trend} />,
  },
  {
    key: 'use',
    title: 'GPU status',
    tooltip: 'Free: available to tasks. Used: a task or another process is using it.',
    isHiddenByDefault: true,
  },
  {
    key: 'gpu',
    title: 'GPU index',
    tooltip: 'Index of the GPU on its node.',
    isNumber: true,
    isHiddenByDefault: true,
  },
  {
    key: 'cpu',
    title: 'CPU %',
    tooltip: 'Usage across all CPUs of the node.',
    isNumber: true,
    isGroupLevel: true,
    isHiddenByDefault: true,
    cell: ({ node }) => integer(node.cpu_usage),
    meter: ({ node }) => node.cpu_usage,
  },
  {
    key: 'bottleneck',
    title: 'PCIe',
    tooltip:
      'PCIe generation and lane count of the slowest link between the GPU and the CPU. Marked if the GPU supports more.',
    cell: ({ gpu }) => <PcieLink gpu={gpu} />,
  },
  {
    key: 'nic',
    title: 'NIC',
    tooltip:
      'Negotiated network link speed. Red at 1 Gbit/s or less, yellow below the adapter’s maximum.',
    isNumber: true,
    isGroupLevel: true,
    cell: ({ node }) => linkSpeed(node.nic_mbps),
    level: ({ node }) => linkLevel(node.nic_mbps, node.nic_max_mbps),
  },
  {
    key: 'drift',
    title: 'Drift s',
    tooltip: 'Offset of the node’s clock from the time servers. Red above 5 s.',
    isNumber: true,
    isGroupLevel: true,
    cell: ({ node }) => drift(node.clock_drift_s),
    level: ({ node }) => driftLevel(node.clock_drift_s),
  },
  {
    key: 'io',
    title: 'Traffic',
    tooltip: 'Traffic of the whole machine: bytes received and sent on its network adapters.',
    isNumber: true,
    isGroupLevel: true,
    cell: ({ node }) => byteRate(node.network_bytes_per_s),
  },
  {
    key: 'uptime',
    title: 'Uptime',
    isHiddenByDefault: true,
    tooltip: 'Time since the machine booted.',
    isNumber: true,
    isGroupLevel: true,
    cell: ({ node }) => duration(uptimeMsOf(node)),
  },
  {
    key: 'seen',
    title: 'Last seen',
    tooltip: 'When the node last reported.',
    isHiddenByDefault: true,
    isGroupLevel: true,
    cell: ({ node }) => lastSeen(node) ?? '–',
  },
  {
    key: 'power',
    title: 'Power (W)',
    tooltip: 'GPU power draw.',
    isNumber: true,
    isHiddenByDefault: true,
    cell: ({ gpu }) => integer(gpu?.power_watts),
  },
  {
    key: 'uuid',
    title: 'UUID',
    tooltip: 'Unique ID of the GPU, stable across reboots.',
    isHiddenByDefault: true,
  },
  {
    key: 'problems',
    title: 'Problems',
    tooltip:
      'Number of problems with the node’s connection, clock, network link, disk or this GPU.',
    isNumber: true,
    isHiddenByDefault: true,
  },
];

export const hardwareColumns: readonly Column<HardwareRow>[] = definitions.map((column) => ({
  ...column,
  value: nodeListColumns.hardware[column.key],
}));

/** A node's state, followed by any warnings. */
export function NodeStateWithWarnings({ node }: Pick<HardwareRow, 'node'>) {
  return (
    <>
      <NodeState node={node} />
      {warningsOf(node).map((warning) => (
        <span key={warning} class="warning">
          {' '}
          <TriangleAlert aria-hidden="true" /> {warning}
        </span>
      ))}
    </>
  );
}

function PcieLink({ gpu }: Pick<HardwareRow, 'gpu'>) {
  const link = sanitise(gpu?.bottleneck ?? '–');
  if (!gpu?.is_pcie_limited) return <>{link}</>;
  return (
    <span class="warning" title="The slot or a bridge is slower than this GPU.">
      <TriangleAlert role="img" aria-label="Bottleneck" /> {link}
    </span>
  );
}

/**
 * A GPU's users, with links to their tasks. For a node without GPUs, the running tasks and replicas.
 */
export function GpuUsers({ node, gpu }: HardwareRow) {
  if (gpu === null) {
    const text = usersText({ node, gpu });
    if (text === null) return <span class="muted">–</span>;
    return <a href={`/nodes/${node.id}`}>{text}</a>;
  }
  if (gpu.used_by.length === 0) {
    const use = gpuStatusOf({ node, gpu });
    if (use === 'free') return <span class="ok">free</span>;
    if (gpu.problem !== null)
      return (
        <a class="danger" href={`/nodes/${node.id}`} title={`The GPU ${gpu.problem}`}>
          unusable
        </a>
      );
    return <span class="muted">{use === 'used' ? 'other processes' : '–'}</span>;
  }
  return (
    <>
      {gpu.used_by.map((user, index) => (
        <span key={user.task_id ?? user.name}>
          {index === 0 ? '' : ', '}
          {user.task_id === null ? (
            <span class="muted">{userText(user)}</span>
          ) : (
            <a href={`/tasks/${user.task_id}`}>{userText(user)}</a>
          )}
        </span>
      ))}
    </>
  );
}

/** Formats used and total memory in GiB, such as `13.2 / 24.0`. */
export function memoryText({ node, gpu }: HardwareRow): string {
  if (gpu !== null) {
    return `${gibibytes(gpu.memory_used_bytes)} / ${gibibytes(gpu.memory_total_bytes)}`;
  }
  if (node.memory_usage === null) return '–';
  return `${gibibytes((node.memory_bytes * node.memory_usage) / 100)} / ${gibibytes(node.memory_bytes)}`;
}

export function modelOf(gpu: HardwareRow['gpu']): string {
  if (gpu === null) return '–';
  const problem = gpu.state === 'ok' ? '' : ` (${gpu.state})`;
  return sanitise(gpu.model.replace(/^NVIDIA /, '') + problem);
}

function integer(value: number | null | undefined): string {
  return value === null || value === undefined ? '–' : value.toFixed(0);
}

function drift(seconds: number | null | undefined) {
  if (seconds === null || seconds === undefined) return '–';
  return seconds.toFixed(1);
}

/** Columns that are hidden when the cluster has no GPUs. */
const gpuColumnKeys = new Set([
  'model',
  'vram',
  'util',
  'temp',
  'trend',
  'use',
  'gpu',
  'bottleneck',
  'power',
  'uuid',
]);
export const columnsWithoutGpus = hardwareColumns.filter(({ key }) => !gpuColumnKeys.has(key));
