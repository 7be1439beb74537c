import { limits } from '../../../lib/limits.ts';
import { type Static, Type } from '../../../lib/schema.ts';

/** What a node tells of its machine and how it is doing: parts of `register`, `heartbeat`, `metrics`. */

const text = (max: number) => Type.String({ maxLength: max });
const Count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER });
const Amount = Type.Number({ minimum: 0 });
const Percent = Type.Number({ minimum: 0, maximum: 100 });
const Id = Type.String({ minLength: 1, maxLength: 64, pattern: '^[A-Za-z0-9_-]+$' });

export const NetworkInterface = Type.Object({
  name: text(64),
  /** `ethernet`, `wireless`, or what the kernel calls it: `bridge`, `wireguard` … */
  kind: text(16),
  is_up: Type.Boolean(),
  /** The default route goes over it. */
  is_default: Type.Boolean(),
  addresses: Type.Array(text(64), { maxItems: 32 }),
  /** Negotiated, and the most that it can do, Mbit/s. */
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
    { maxItems: limits.devicesPerNodeMax },
  ),
  interfaces: Type.Array(NetworkInterface, { maxItems: limits.devicesPerNodeMax }),
  /** What the system runs in: `kvm`, `docker`, `wsl` …; absent on a real machine. */
  virtualization: Type.Optional(text(32)),
  /** The machine's make: `Raspberry Pi 4 Model B Rev 1.4`. */
  board: Type.Optional(text(128)),
  /** Runtimes and tools found on its PATH: `docker`, `python3`, `ffmpeg` … */
  tools: Type.Array(text(64), { maxItems: 64 }),
});
export type MachineProfile = Static<typeof MachineProfile>;

export const GpuProcess = Type.Object({
  pid: Count,
  name: text(64),
  memory_bytes: Type.Optional(Count),
  /** The attempt it belongs to; absent: it is none of Muster's. */
  task_id: Type.Optional(Id),
  attempt: Type.Optional(Type.Integer({ minimum: 1 })),
});
export type GpuProcess = Static<typeof GpuProcess>;

export const Gpu = Type.Object({
  /** Its number on its node. */
  id: Count,
  model: text(128),
  uuid: Type.Optional(text(96)),
  vendor: Type.Optional(Type.Enum(['nvidia', 'amd', 'intel'])),
  /** `lost`: it was there and is not any more; `no_driver`: nothing can be run on it. Absent: ok. */
  state: Type.Optional(Type.Enum(['ok', 'lost', 'no_driver'])),
  /** Why it is not ok. */
  problem: Type.Optional(text(256)),
  /** PCI address: `0000:af:00.0`. */
  bus: Type.Optional(text(32)),
  driver: Type.Optional(text(64)),
  memory_total_bytes: Type.Optional(Count),
  memory_used_bytes: Type.Optional(Count),
  /** As measured: less than total − used, since the driver keeps some. */
  memory_free_bytes: Type.Optional(Count),
  /** Its memory is the machine's. */
  is_memory_unified: Type.Optional(Type.Boolean()),
  utilization: Type.Optional(Percent),
  /** °C */
  temperature: Type.Optional(Type.Number()),
  power_watts: Type.Optional(Amount),
  power_limit_watts: Type.Optional(Amount),
  clock_mhz: Type.Optional(Amount),
  clock_max_mhz: Type.Optional(Amount),
  memory_clock_mhz: Type.Optional(Amount),
  /** `8.9` */
  compute_capability: Type.Optional(text(16)),
  is_mig_enabled: Type.Optional(Type.Boolean()),
  /** Whom its driver lets compute: one process at a time, or nobody. Absent: all. */
  compute_mode: Type.Optional(Type.Enum(['exclusive', 'prohibited'])),
  pcie: Type.Optional(
    Type.Object({
      max: text(16),
      current: text(16),
      bottleneck: text(16),
      limited_by: Type.Optional(text(32)),
    }),
  ),
  processes: Type.Optional(Type.Array(GpuProcess, { maxItems: limits.processesPerGpuMax })),
});
export type Gpu = Static<typeof Gpu>;

export const Gpus = Type.Array(Gpu, { maxItems: limits.devicesPerNodeMax });

/** What Muster itself uses on its node. */
export const OwnFootprint = Type.Object({
  /** Of one core. */
  cpu_percent: Amount,
  memory_bytes: Count,
  /** An estimate: what it read and wrote that was no disk. */
  network_bytes_per_s: Type.Optional(Amount),
  disk_read_bytes_per_s: Type.Optional(Amount),
  disk_write_bytes_per_s: Type.Optional(Amount),
});
export type OwnFootprint = Static<typeof OwnFootprint>;

export const SystemMetrics = Type.Object({
  /** Percent of all CPUs, of memory, of the disk that tasks use. */
  cpu_usage: Type.Optional(Type.Number()),
  memory_usage: Type.Optional(Type.Number()),
  disk_usage: Type.Optional(Type.Number()),
  load_average: Type.Optional(Type.Array(Type.Number(), { maxItems: 3 })),
  /** Seconds since the machine started. */
  uptime: Type.Optional(Type.Number()),
  /** °C, of the processor's hottest place. */
  temperature: Type.Optional(Type.Number()),
  /** Charge, percent. */
  battery: Type.Optional(Type.Number()),
  /** Does it run on mains? Absent: it cannot tell. */
  mains: Type.Optional(Type.Boolean()),
  disk_free_bytes: Type.Optional(Count),
  memory_available_bytes: Type.Optional(Count),
  swap_used_bytes: Type.Optional(Count),
  network_in_bytes_per_s: Type.Optional(Amount),
  network_out_bytes_per_s: Type.Optional(Amount),
  disk_read_bytes_per_s: Type.Optional(Amount),
  disk_write_bytes_per_s: Type.Optional(Amount),
  /** Share of the last 10 s in which something waited for it, percent (PSI). */
  pressure: Type.Optional(
    Type.Object({
      cpu: Type.Optional(Percent),
      memory: Type.Optional(Percent),
      io: Type.Optional(Percent),
    }),
  ),
  muster: Type.Optional(OwnFootprint),
  /** Local clock less the time servers', seconds. */
  clock_drift_s: Type.Optional(Type.Number()),
});
export type SystemMetrics = Static<typeof SystemMetrics>;

/** What one running attempt uses now. */
export const AttemptLoad = Type.Object({
  task_id: Id,
  attempt: Type.Integer({ minimum: 1 }),
  /** Of one core, since the last look. */
  cpu_percent: Type.Optional(Amount),
  cpu_ms: Type.Optional(Amount),
  memory_bytes: Type.Optional(Count),
});
export type AttemptLoad = Static<typeof AttemptLoad>;

/** One look at a node. */
export const Measurement = {
  system_metrics: SystemMetrics,
  gpus: Type.Optional(Gpus),
  attempts: Type.Optional(Type.Array(AttemptLoad, { maxItems: limits.attemptsPerNodeMax })),
};
