/**
 * Schemas of the hardware profile and metrics in the `register`, `heartbeat` and `metrics`
 * messages.
 */

import { type Static, Type } from '../../lib/schema.ts';
import { clusterLimits } from '../cluster/limits.ts';
import { GpuTest } from '../runtimes/gpu-runtimes.ts';
import { taskLimits } from '../tasks/limits.ts';
import { outputLosses } from '../tasks/output-loss.ts';
import { diskFailures } from './disk-failure.ts';
import { speedRange } from './speed.ts';

const text = (max: number) => Type.String({ maxLength: max });
const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
/** Far above any real measurement, but neither a sum nor a 32-bit float of the history overflows. */
const magnitudeMax = 1e24;
const Amount = Type.Number({ minimum: 0, maximum: magnitudeMax });
const Reading = Type.Number({ minimum: -magnitudeMax, maximum: magnitudeMax });
const Percent = Type.Number({ minimum: 0, maximum: 100 });
const Id = Type.String({ minLength: 1, maxLength: 64, pattern: '^[A-Za-z0-9_-]+$' });

export const NetworkInterface = Type.Object({
  name: text(64),
  /** `ethernet`, `wireless`, or the kernel's device type, such as `bridge` or `wireguard`. */
  kind: text(16),
  is_up: Type.Boolean(),
  /** True if the default route uses this interface. */
  is_default: Type.Boolean(),
  addresses: Type.Array(text(64), { maxItems: 32 }),
  /** Negotiated and maximum speed, in Mbit/s. */
  speed_mbps: Type.Optional(Count),
  speed_max_mbps: Type.Optional(Count),
});
export type NetworkInterface = Static<typeof NetworkInterface>;

export const MachineProfile = Type.Object({
  os: Type.Object({ id: text(128), name: text(128), version: Type.Optional(text(128)) }),
  kernel: text(128),
  cpu: Type.Object({ model: text(128), sockets: Count, cores: Count, threads: Count }),
  memory_bytes: Count,
  swap_bytes: Count,
  disks: Type.Array(
    Type.Object({
      name: text(64),
      model: Type.Optional(text(128)),
      size_bytes: Count,
      /** `nvme`, `ssd`, `hdd`, `sd` (a memory card), `virtual`. */
      kind: text(16),
    }),
    { maxItems: clusterLimits.devicesPerNodeMax },
  ),
  interfaces: Type.Array(NetworkInterface, { maxItems: clusterLimits.devicesPerNodeMax }),
  /** Container or hypervisor type, such as `kvm`, `docker` or `wsl`. Absent on bare metal. */
  virtualization: Type.Optional(text(32)),
  /** Machine model, such as `Raspberry Pi 4 Model B Rev 1.4`. */
  board: Type.Optional(text(128)),
  /** Runtimes and tools found on PATH, such as `docker`, `python3` and `ffmpeg`. */
  tools: Type.Array(text(64), { maxItems: 64 }),
});
export type MachineProfile = Static<typeof MachineProfile>;

export const GpuProcess = Type.Object({
  pid: Count,
  name: text(64),
  memory_bytes: Type.Optional(Count),
  /** The attempt that owns the process. Absent if Muster did not start it. */
  task_id: Type.Optional(Id),
  attempt: Type.Optional(Type.Integer({ minimum: 1 })),
});
export type GpuProcess = Static<typeof GpuProcess>;

/** A GPU counts as used at or above this utilisation, which is more than rendering a desktop needs. */
export const gpuBusyPercent = 50;

export const Gpu = Type.Object({
  /** Index of the GPU on its node. */
  id: Count,
  model: text(128),
  uuid: Type.Optional(text(96)),
  vendor: Type.Optional(Type.Enum(['nvidia', 'amd', 'intel'])),
  /** `lost`: the GPU has disappeared. `no_driver`: it has no usable driver. Absent means `ok`. */
  state: Type.Optional(Type.Enum(['ok', 'lost', 'no_driver'])),
  /** The reason if `state` is not `ok`. */
  problem: Type.Optional(text(256)),
  /** One entry for each runtime of the node. Absent if the node does not test this GPU. */
  self_tests: Type.Optional(Type.Array(GpuTest, { maxItems: 8 })),
  /** PCI address: `0000:af:00.0`. */
  bus: Type.Optional(text(32)),
  driver: Type.Optional(text(64)),
  memory_total_bytes: Type.Optional(Count),
  memory_used_bytes: Type.Optional(Count),
  /**
   * Free memory as measured. It is less than total minus used, because the driver reserves some.
   */
  memory_free_bytes: Type.Optional(Count),
  /** True if the GPU shares system memory. */
  is_memory_unified: Type.Optional(Type.Boolean()),
  /** True for the graphics of a processor, and false for a card. Reported for AMD and Intel. */
  is_integrated: Type.Optional(Type.Boolean()),
  utilization: Type.Optional(Percent),
  /** °C */
  temperature: Type.Optional(Reading),
  power_watts: Type.Optional(Amount),
  power_limit_watts: Type.Optional(Amount),
  clock_mhz: Type.Optional(Amount),
  clock_max_mhz: Type.Optional(Amount),
  memory_clock_mhz: Type.Optional(Amount),
  /** CUDA compute capability, such as `8.9`. */
  compute_capability: Type.Optional(text(16)),
  is_mig_enabled: Type.Optional(Type.Boolean()),
  /** The setting `worker.nvidia_gpus` leaves the GPU to the machine's owner. */
  is_kept_back: Type.Optional(Type.Boolean()),
  /**
   * Whether the driver allows one compute process at a time or none. Absent means no restriction.
   */
  compute_mode: Type.Optional(Type.Enum(['exclusive', 'prohibited'])),
  pcie: Type.Optional(
    Type.Object({
      max: text(16),
      current: text(16),
      bottleneck: text(16),
      limited_by: Type.Optional(text(32)),
    }),
  ),
  processes: Type.Optional(Type.Array(GpuProcess, { maxItems: clusterLimits.processesPerGpuMax })),
});
export type Gpu = Static<typeof Gpu>;

export const Gpus = Type.Array(Gpu, { maxItems: clusterLimits.devicesPerNodeMax });

/** Resource usage of the node's daemon, without the gateway and Muster's other processes. */
export const OwnFootprint = Type.Object({
  /** Percent of one core. */
  cpu_percent: Amount,
  memory_bytes: Count,
  disk_read_bytes_per_s: Type.Optional(Amount),
  disk_write_bytes_per_s: Type.Optional(Amount),
});
export type OwnFootprint = Static<typeof OwnFootprint>;

export const FileSystemFailure = Type.Enum([...diskFailures], {
  description: 'why the file system no longer works; absent while it does',
});

/** A local file system with users' data. That of the data directory is listed only if it has failed. */
export const FileSystemUsage = Type.Object({
  mount_point: text(1024),
  total_bytes: Count,
  free_bytes: Count,
  usage: Percent,
  failure: Type.Optional(FileSystemFailure),
});
export type FileSystemUsage = Static<typeof FileSystemUsage>;

export const FileSystems = Type.Array(FileSystemUsage, {
  maxItems: clusterLimits.devicesPerNodeMax,
  description:
    'the other local file systems with a volume, a writable mount, a share or a repository',
});

export const SystemMetrics = Type.Object({
  /** Usage in percent of all CPUs, of memory, and of the disk that tasks use. */
  cpu_usage: Type.Optional(Reading),
  memory_usage: Type.Optional(Reading),
  disk_usage: Type.Optional(Reading),
  load_average: Type.Optional(Type.Array(Reading, { maxItems: 3 })),
  /** Seconds since boot. */
  uptime: Type.Optional(Reading),
  /** Highest CPU temperature, in °C. */
  temperature: Type.Optional(Reading),
  /** Power of the CPU packages. Absent unless the daemon can read their energy counters. */
  cpu_power_watts: Type.Optional(Amount),
  /** Battery charge in percent. */
  battery: Type.Optional(Reading),
  /** True if the machine runs on mains power. Absent if unknown. */
  mains: Type.Optional(Type.Boolean()),
  disk_free_bytes: Type.Optional(Count),
  file_systems: Type.Optional(FileSystems),
  memory_available_bytes: Type.Optional(Count),
  swap_used_bytes: Type.Optional(Count),
  network_in_bytes_per_s: Type.Optional(Amount),
  network_out_bytes_per_s: Type.Optional(Amount),
  disk_read_bytes_per_s: Type.Optional(Amount),
  disk_write_bytes_per_s: Type.Optional(Amount),
  /** Pressure stall information: the percentage of the last 10 s in which some task waited. */
  pressure: Type.Optional(
    Type.Object({
      cpu: Type.Optional(Percent),
      memory: Type.Optional(Percent),
      io: Type.Optional(Percent),
    }),
  ),
  muster: Type.Optional(OwnFootprint),
  /** Local time minus NTP server time, in seconds. */
  clock_drift_s: Type.Optional(Reading),
  /** Records that the daemon has failed to export since it started. */
  export_dropped: Type.Optional(
    Type.Object({
      spans: Type.Optional(Count),
      logs: Type.Optional(Count),
      service_logs: Type.Optional(Count),
    }),
  ),
});
export type SystemMetrics = Static<typeof SystemMetrics>;

/** The bytes per second that the machine's network adapters receive and send, or null if unknown. */
export function networkRateOf(metrics: SystemMetrics): number | null {
  const { network_in_bytes_per_s: received, network_out_bytes_per_s: sent } = metrics;
  return received === undefined || sent === undefined ? null : received + sent;
}

/** Current resource usage of one running attempt. */
export const AttemptLoad = Type.Object({
  task_id: Id,
  attempt: Type.Integer({ minimum: 1 }),
  /** Percent of one core since the previous sample. */
  cpu_percent: Type.Optional(Amount),
  cpu_ms: Type.Optional(Amount),
  memory_bytes: Type.Optional(Count),
  /** The sum over the GPUs on which it has processes. */
  gpu_memory_bytes: Type.Optional(Count),
  /** The utilisation of those GPUs, each divided among its tasks. 100 is one GPU. */
  gpu_percent: Type.Optional(Amount),
  output_loss: Type.Optional(
    Type.Enum(outputLosses, {
      description:
        'why the node drops the output of this replica; absent once its log is writable again',
    }),
  ),
  replaced_mount: Type.Optional(
    Type.String({
      maxLength: 4096,
      description: 'a mount point of this replica whose host directory is no longer at its path',
    }),
  ),
  failed_mount: Type.Optional(
    Type.Object(
      { target: Type.String({ maxLength: 4096 }), failure: FileSystemFailure },
      { description: 'a mount point of this replica whose file system has failed' },
    ),
  ),
});
export type AttemptLoad = Static<typeof AttemptLoad>;

const SpeedReport = Type.Object({
  value: Type.Number(speedRange),
  /** False if the node's owner has set the value with `worker.speed`. */
  is_measured: Type.Boolean(),
  /** The part of each CPU that the node's quota allows. `value` already includes this factor. */
  quota_share: Type.Optional(Type.Number({ minimum: 0.001, maximum: 1 })),
});
export type SpeedReport = Static<typeof SpeedReport>;

/** One metrics sample of a node. */
export const Measurement = {
  system_metrics: SystemMetrics,
  gpus: Type.Optional(Gpus),
  attempts: Type.Optional(Type.Array(AttemptLoad, { maxItems: taskLimits.attemptsPerNodeMax })),
  speed: Type.Optional(SpeedReport),
};
