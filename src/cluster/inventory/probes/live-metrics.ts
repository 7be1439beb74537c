import type { StatsFs } from 'node:fs';
import { access, constants, statfs } from 'node:fs/promises';
import { loadavg } from 'node:os';
import { succeeds } from '../../../lib/errors.ts';
import type { KernelFiles } from '../../../lib/linux/kernel-files.ts';
import { readOwnLimits } from '../../../lib/linux/process-limits.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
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
import type { OwnFootprint, SystemMetrics } from '../model/schemas.ts';
import { amountOf, percentOf } from '../model/text-fields.ts';
import { networkCards } from './interfaces.ts';
import type { SensorFiles } from './sensor-files.ts';

/** Thermometers are slow to answer and slow to change. */
const sensorMs = 4500;
/** How often it is looked which interfaces are cards. */
const cardsMs = 30_000;

/** Counters of an earlier look. */
interface Look {
  readonly atMs: number;
  readonly cpu: CpuTimes | undefined;
  readonly network: DeviceTraffic;
  readonly disk: DeviceTraffic;
}

/** How this machine is doing. Rates and shares are since the look before: the first look has none. */
export class LiveMetrics {
  readonly #files: KernelFiles;
  readonly #sensors: SensorFiles;
  readonly #clock: Clock;
  readonly #directory: string;
  readonly #own: OwnUse;
  #before: Look | null = null;
  #temperature: SystemMetrics['temperature'];
  #power: Pick<SystemMetrics, 'battery' | 'mains'> = {};
  #cards: ReadonlySet<string> = new Set();
  #cardsDueMs = 0;
  #temperatureDueMs = 0;
  #powerDueMs = 0;

  /** @param directory stands on the disk that tasks use */
  constructor(deps: { files: KernelFiles; sensors: SensorFiles; clock: Clock; directory: string }) {
    this.#files = deps.files;
    this.#sensors = deps.sensors;
    this.#clock = deps.clock;
    this.#directory = deps.directory;
    this.#own = new OwnUse(deps.files);
  }

  async sample(): Promise<SystemMetrics> {
    const nowMs = this.#clock.now();
    await this.#readSensors(nowMs);
    return {
      ...this.#rates(nowMs),
      ...this.#memory(),
      ...(await this.#disk()),
      load_average: parseLoadAverage(this.#files.readKept('proc/loadavg') ?? '') ?? loadavg(),
      ...this.#uptime(),
      ...this.#pressure(),
      ...(this.#temperature === undefined ? {} : { temperature: this.#temperature }),
      ...this.#power,
      muster: this.#own.sample(nowMs),
    };
  }

  #rates(atMs: number): SystemMetrics {
    const read = (path: string) => this.#files.readKept(path) ?? '';
    const look: Look = {
      atMs,
      cpu: parseCpuTimes(read('proc/stat')),
      network: parseNetDev(read('proc/net/dev'), this.#cards),
      disk: parseDiskStats(read('proc/diskstats')),
    };
    const before = this.#before;
    this.#before = look;
    if (!before) return {};
    const elapsedMs = atMs - before.atMs;
    const rate = (kind: 'network' | 'disk', way: 'inBytes' | 'outBytes') =>
      trafficPerSecond(before[kind], look[kind], way, elapsedMs);
    return {
      ...some('cpu_usage', cpuShare(before.cpu, look.cpu)),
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
    const [seconds] = (this.#files.readKept('proc/uptime') ?? '').split(' ');
    return some('uptime', amountOf(seconds));
  }

  #pressure(): SystemMetrics {
    const of = (what: 'cpu' | 'memory' | 'io') => {
      const value = parsePressure(this.#files.readKept(`proc/pressure/${what}`) ?? '');
      return value === undefined ? {} : { [what]: value };
    };
    const pressure = { ...of('cpu'), ...of('memory'), ...of('io') };
    return Object.keys(pressure).length === 0 ? {} : { pressure };
  }

  async #readSensors(nowMs: number): Promise<void> {
    if (nowMs >= this.#cardsDueMs) {
      this.#cardsDueMs = nowMs + cardsMs;
      this.#cards = await networkCards(this.#files);
    }
    if (nowMs >= this.#temperatureDueMs) {
      this.#temperatureDueMs = nowMs + sensorMs;
      this.#temperature = await this.#sensors.temperature();
    }
    if (nowMs >= this.#powerDueMs) {
      this.#powerDueMs = nowMs + this.#sensors.powerMs;
      this.#power = await this.#sensors.power();
    }
  }
}

/** The kernel's counters go back now and then, when a processor goes or waits for a disk. */
function cpuShare(before: CpuTimes | undefined, now: CpuTimes | undefined): number | undefined {
  if (!before || !now || now.total <= before.total || now.busy < before.busy) return undefined;
  return Math.min(100, percentOf(now.busy - before.busy, now.total - before.total));
}

function some<Name extends keyof SystemMetrics>(
  name: Name,
  value: SystemMetrics[Name],
): SystemMetrics {
  return value === undefined ? {} : { [name]: value };
}

interface OwnLook {
  readonly atMs: number;
  readonly cpuUs: number;
  readonly traffic: ProcessTraffic | undefined;
}

/** What the daemon itself uses, since the look before. */
class OwnUse {
  readonly #files: KernelFiles;
  #before: OwnLook | null = null;

  constructor(files: KernelFiles) {
    this.#files = files;
  }

  sample(atMs: number): OwnFootprint {
    const { user, system } = process.cpuUsage();
    const traffic = parseProcessIo(this.#files.readKept('proc/self/io') ?? '');
    const look: OwnLook = { atMs, cpuUs: user + system, traffic };
    const before = this.#before;
    this.#before = look;
    const elapsedMs = before ? atMs - before.atMs : 0;
    const rate = (kind: keyof ProcessTraffic) =>
      ratePerSecond(before?.traffic?.[kind], traffic?.[kind], elapsedMs);
    const network = rate('otherBytes');
    const diskRead = rate('diskReadBytes');
    const diskWritten = rate('diskWrittenBytes');
    const cpuUs = before ? look.cpuUs - before.cpuUs : 0;
    return {
      cpu_percent: elapsedMs > 0 ? Math.round(cpuUs / elapsedMs) / 10 : 0,
      memory_bytes: process.memoryUsage.rss(),
      ...(network === undefined ? {} : { network_bytes_per_s: network }),
      ...(diskRead === undefined ? {} : { disk_read_bytes_per_s: diskRead }),
      ...(diskWritten === undefined ? {} : { disk_write_bytes_per_s: diskWritten }),
    };
  }
}

/** Most file systems have room for a fixed number of files. An attempt needs a dozen of its own. */
const freeFilesMin = 100;

export interface DiskSpace {
  readonly freeBytes: number;
  readonly usagePercent: number;
}

/**
 * The space of the file system that a folder is on; none is free where nothing may be written, as on a disk
 * that became read-only, or that has no room for another file. Rejects with the system's error. Some that are
 * no disk say that they are larger than numbers can count. Blocks are counted in `frsize` bytes: `bsize` is
 * how much is best moved at once, which some network file systems and FUSE tell apart.
 */
export async function readDiskSpace(directory: string): Promise<DiskSpace> {
  const found = await statfs(directory);
  const isWritable = await succeeds(access(directory, constants.W_OK));
  return diskSpaceOf(found, isWritable);
}

/** As `df` says it: what is kept for root alone is neither free nor used. */
export function diskSpaceOf(
  { bavail, frsize, blocks, bfree, files, ffree }: Omit<StatsFs, 'type' | 'bsize'>,
  isWritable: boolean,
): DiskSpace {
  const hasRoom = isWritable && (files === 0 || ffree >= freeFilesMin);
  // Where more is kept for root than there is left, some kernels go below zero, which reads as endless.
  const available = blocks > 0 && bavail > blocks ? 0 : bavail;
  const used = blocks - bfree;
  return {
    freeBytes: hasRoom ? Math.min(Number.MAX_SAFE_INTEGER, available * frsize) : 0,
    usagePercent: percentOf(used, used + available),
  };
}

/** The memory of the machine, as far as the control groups of this node allow it. */
export function memoryNow(files: KernelFiles): MemoryState | undefined {
  const memory = parseMeminfo(files.readKept('proc/meminfo') ?? '');
  if (!memory) return undefined;
  const zfsBytes = parseArcStats(files.readKept('proc/spl/kstat/zfs/arcstats') ?? '');
  const availableBytes = Math.min(memory.totalBytes, memory.availableBytes + zfsBytes);
  const allowed = readOwnLimits((path) => files.readKept(path));
  return {
    ...memory,
    totalBytes: Math.min(memory.totalBytes, allowed.memoryBytes),
    availableBytes: Math.min(availableBytes, allowed.memoryFreeBytes),
  };
}
