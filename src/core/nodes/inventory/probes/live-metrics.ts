/**
 * Samples the host's CPU, memory, disk, network and sensor metrics, and the daemon's own resource
 * usage.
 */

import type { StatsFs } from 'node:fs';
import { access, constants, statfs } from 'node:fs/promises';
import { loadavg } from 'node:os';
import type { OwnFootprint, SystemMetrics } from '../../../../domain/nodes/inventory.ts';
import { freeInodesMin } from '../../../../domain/nodes/resources.ts';
import type { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import { readProcessLimits } from '../../../../lib/linux/process-limits.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { amountOf, percentOf } from '../../../../lib/text-fields.ts';
import {
  type CpuTimes,
  type DeviceTraffic,
  type MemoryState,
  type ProcessTraffic,
  parseArcStats,
  parseCpuTimes,
  parseDiskStats,
  parseLoadAverage,
  parseMeminfo,
  parseNetDev,
  parsePressure,
  parseProcessIo,
  ratePerSecond,
  trafficPerSecond,
} from '../model/procfs.ts';
import { rateIntervalMsMin } from '../ports.ts';
import { CpuPower } from './cpu-power.ts';
import { physicalInterfaces } from './interfaces.ts';
import type { SensorFiles } from './sensor-files.ts';

/** Temperature polling interval. Sensors are slow to read, and their values change slowly. */
const sensorIntervalMs = 4500;
/** Interval for refreshing the list of physical interfaces. */
const interfacesIntervalMs = 30_000;

/** Counter values from one sample. */
interface Counters {
  readonly atMs: number;
  readonly cpu: CpuTimes | undefined;
  readonly network: DeviceTraffic;
  readonly disk: DeviceTraffic;
}

/**
 * Samples system metrics. Rates cover the time since the previous sample, so the first has none.
 */
export class LiveMetrics {
  readonly #files: KernelFiles;
  readonly #sensors: SensorFiles;
  readonly #clock: Clock;
  readonly #directory: string;
  readonly #daemonUsage: DaemonUsage;
  readonly #cpuPower: CpuPower;
  #before: Counters | null = null;
  #latestRates: SystemMetrics = {};
  #temperature: SystemMetrics['temperature'];
  #power: Pick<SystemMetrics, 'battery' | 'mains'> = {};
  #physicalInterfaces: ReadonlySet<string> = new Set();
  #interfacesDueMs = 0;
  #temperatureDueMs = 0;
  #powerDueMs = 0;

  /** `deps.directory` is a directory on the disk that tasks use. */
  constructor(deps: { files: KernelFiles; sensors: SensorFiles; clock: Clock; directory: string }) {
    this.#files = deps.files;
    this.#sensors = deps.sensors;
    this.#clock = deps.clock;
    this.#directory = deps.directory;
    this.#daemonUsage = new DaemonUsage(deps.files);
    this.#cpuPower = new CpuPower(deps.files);
  }

  async sample(): Promise<SystemMetrics> {
    const nowMs = this.#clock.now();
    const isTooSoon = nowMs - (this.#before?.atMs ?? 0) < rateIntervalMsMin;
    if (!isTooSoon || this.#latestRates.cpu_usage === undefined) {
      this.#latestRates = {
        ...this.#rates(nowMs),
        muster: this.#daemonUsage.sample(nowMs),
        ...some('cpu_power_watts', await this.#cpuPower.sample(nowMs)),
      };
    }
    await this.#readSensors(nowMs);
    return {
      ...this.#latestRates,
      ...this.#memory(),
      ...(await this.#disk()),
      load_average: parseLoadAverage(this.#files.readPolled('proc/loadavg') ?? '') ?? loadavg(),
      ...this.#uptime(),
      ...this.#pressure(),
      ...(this.#temperature === undefined ? {} : { temperature: this.#temperature }),
      ...this.#power,
    };
  }

  #rates(atMs: number): SystemMetrics {
    const read = (path: string) => this.#files.readPolled(path) ?? '';
    const counters: Counters = {
      atMs,
      cpu: parseCpuTimes(read('proc/stat')),
      network: parseNetDev(read('proc/net/dev'), this.#physicalInterfaces),
      disk: parseDiskStats(read('proc/diskstats')),
    };
    const before = this.#before;
    this.#before = counters;
    if (!before) return {};
    const elapsedMs = atMs - before.atMs;
    const rate = (kind: 'network' | 'disk', direction: 'inBytes' | 'outBytes') =>
      trafficPerSecond(before[kind], counters[kind], direction, elapsedMs);
    return {
      ...some('cpu_usage', cpuPercent(before.cpu, counters.cpu)),
      ...some('network_in_bytes_per_s', rate('network', 'inBytes')),
      ...some('network_out_bytes_per_s', rate('network', 'outBytes')),
      ...some('disk_read_bytes_per_s', rate('disk', 'inBytes')),
      ...some('disk_write_bytes_per_s', rate('disk', 'outBytes')),
    };
  }

  #memory(): SystemMetrics {
    const memory = memoryNow(this.#files);
    if (!memory) return {};
    return {
      memory_usage: percentOf(memory.totalBytes - memory.availableBytes, memory.totalBytes),
      memory_available_bytes: memory.availableBytes,
      swap_used_bytes: memory.swapUsedBytes,
    };
  }

  async #disk(): Promise<SystemMetrics> {
    const disk = await readDiskSpace(this.#directory).catch(() => undefined);
    return disk ? { disk_usage: disk.usagePercent, disk_free_bytes: disk.freeBytes } : {};
  }

  #uptime(): SystemMetrics {
    const [seconds] = (this.#files.readPolled('proc/uptime') ?? '').split(' ');
    return some('uptime', amountOf(seconds));
  }

  #pressure(): SystemMetrics {
    const of = (what: 'cpu' | 'memory' | 'io') => {
      const value = parsePressure(this.#files.readPolled(`proc/pressure/${what}`) ?? '');
      return value === undefined ? {} : { [what]: value };
    };
    const pressure = { ...of('cpu'), ...of('memory'), ...of('io') };
    return Object.keys(pressure).length === 0 ? {} : { pressure };
  }

  async #readSensors(nowMs: number): Promise<void> {
    if (nowMs >= this.#interfacesDueMs) {
      this.#interfacesDueMs = nowMs + interfacesIntervalMs;
      this.#physicalInterfaces = await physicalInterfaces(this.#files);
    }
    if (nowMs >= this.#temperatureDueMs) {
      this.#temperatureDueMs = nowMs + sensorIntervalMs;
      this.#temperature = await this.#sensors.temperature();
    }
    if (nowMs >= this.#powerDueMs) {
      this.#powerDueMs = nowMs + this.#sensors.powerMs;
      this.#power = await this.#sensors.power();
    }
  }
}

/**
 * Returns CPU usage in percent. Undefined if the kernel's counters decreased, which can happen
 * after CPU hotplug or with iowait.
 */
export function cpuPercent(
  before: CpuTimes | undefined,
  now: CpuTimes | undefined,
): number | undefined {
  if (!before || !now || now.total <= before.total || now.busy < before.busy) return undefined;
  return Math.min(100, percentOf(now.busy - before.busy, now.total - before.total));
}

function some<Name extends keyof SystemMetrics>(
  name: Name,
  value: SystemMetrics[Name],
): SystemMetrics {
  return value === undefined ? {} : { [name]: value };
}

interface ProcessCounters {
  readonly atMs: number;
  readonly cpuUs: number;
  readonly traffic: ProcessTraffic | undefined;
}

/** Measures the daemon's own resource usage since the previous sample. */
class DaemonUsage {
  readonly #files: KernelFiles;
  #before: ProcessCounters | null = null;

  constructor(files: KernelFiles) {
    this.#files = files;
  }

  sample(atMs: number): OwnFootprint {
    const { user, system } = process.cpuUsage();
    const traffic = parseProcessIo(this.#files.readPolled('proc/self/io') ?? '');
    const counters: ProcessCounters = { atMs, cpuUs: user + system, traffic };
    const before = this.#before;
    this.#before = counters;
    const elapsedMs = before ? atMs - before.atMs : 0;
    const rate = (kind: keyof ProcessTraffic) =>
      ratePerSecond(before?.traffic?.[kind], traffic?.[kind], elapsedMs);
    const diskRead = rate('diskReadBytes');
    const diskWritten = rate('diskWrittenBytes');
    const cpuUs = before ? counters.cpuUs - before.cpuUs : 0;
    return {
      cpu_percent: elapsedMs > 0 ? Math.round(cpuUs / elapsedMs) / 10 : 0,
      memory_bytes: process.memoryUsage.rss(),
      ...(diskRead === undefined ? {} : { disk_read_bytes_per_s: diskRead }),
      ...(diskWritten === undefined ? {} : { disk_write_bytes_per_s: diskWritten }),
    };
  }
}

export interface DiskSpace {
  readonly freeBytes: number;
  readonly usagePercent: number;
}

/**
 * Returns the space on a directory's file system. Free space is 0 if it is read-only or out of
 * inodes. Rejects with the system error. Sizes are clamped, because some virtual file systems
 * report more than a safe integer. Blocks are counted in units of `frsize`; `bsize` is the
 * preferred transfer size, which differs on some network and FUSE file systems.
 */
export async function readDiskSpace(directory: string): Promise<DiskSpace> {
  const found = await statfs(directory);
  // EACCES is normal where only the privileged process writes. The worker reports failed writes.
  const isWritable = await access(directory, constants.W_OK).then(
    () => true,
    (error: unknown) => error instanceof Error && 'code' in error && error.code === 'EACCES',
  );
  return diskSpaceOf(found, isWritable);
}

/** Computes usage as `df` does: blocks reserved for root count as neither free nor used. */
export function diskSpaceOf(
  { bavail, frsize, blocks, bfree, files, ffree }: Omit<StatsFs, 'type' | 'bsize'>,
  isWritable: boolean,
): DiskSpace {
  const hasInodes = files === 0 || ffree >= freeInodesMin;
  const canCreateFiles = isWritable && hasInodes;
  // If the root reservation exceeds the free space, some kernels underflow `bavail` to a huge
  // value.
  const available = blocks > 0 && bavail > blocks ? 0 : bavail;
  const used = blocks - bfree;
  return {
    freeBytes: canCreateFiles ? Math.min(Number.MAX_SAFE_INTEGER, available * frsize) : 0,
    usagePercent: hasInodes ? percentOf(used, used + available) : 100,
  };
}

/** Returns the host's memory, capped by the limits of this process's cgroups. */
export function memoryNow(files: KernelFiles): MemoryState | undefined {
  const memory = parseMeminfo(files.readPolled('proc/meminfo') ?? '');
  if (!memory) return undefined;
  const zfsBytes = parseArcStats(files.readPolled('proc/spl/kstat/zfs/arcstats') ?? '');
  const availableBytes = Math.min(memory.totalBytes, memory.availableBytes + zfsBytes);
  const allowed = readProcessLimits((path) => files.readPolled(path));
  return {
    ...memory,
    totalBytes: Math.min(memory.totalBytes, allowed.memoryBytes),
    availableBytes: Math.min(availableBytes, allowed.memoryFreeBytes),
  };
}
