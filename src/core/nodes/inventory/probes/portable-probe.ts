/** The `Probe` adapter for Windows and macOS, which uses the runtime's `os` module. */
import { existsSync } from 'node:fs';
import { arch, cpus, hostname, release, totalmem, uptime } from 'node:os';
import { delimiter, isAbsolute, join } from 'node:path';
import type { MachineProfile, SystemMetrics } from '../../../../domain/nodes/inventory.ts';
import { type PortableSystem, portableSystems } from '../../../../lib/operating-system.ts';
import { nameOf, percentOf } from '../../../../lib/text-fields.ts';
import type { CpuTimes } from '../model/procfs.ts';
import type { Probe } from '../ports.ts';
import { readSoftwareChangedAt } from './installed-software.ts';
import { cpuPercent, readDiskSpace } from './live-metrics.ts';
import { knownTools } from './machine-profile.ts';
import type { PortableSensors } from './portable-sensors.ts';

export interface PortableProbeDeps {
  readonly system: PortableSystem;
  readonly sensors: PortableSensors;
  /** A directory on the disk that tasks use. */
  readonly directory: string;
  /** The PATH of tasks. */
  readonly path: string;
}

export class PortableProbe implements Probe {
  readonly #deps: PortableProbeDeps;
  readonly #machine: MachineProfile;
  #cpuTimes: CpuTimes | undefined;

  constructor(deps: PortableProbeDeps) {
    const { system, path } = deps;
    this.#deps = deps;
    const threads = cpus();
    const model = nameOf(threads[0]?.model) ?? 'unknown';
    const directories = path.split(delimiter).filter((directory) => isAbsolute(directory));
    const extension = system === 'windows' ? '.exe' : '';
    this.#machine = {
      os: { id: system, name: portableSystems[system], version: release() },
      kernel: release(),
      cpu: { model, sockets: 1, cores: threads.length, threads: threads.length },
      memory_bytes: totalmem(),
      swap_bytes: 0,
      disks: [],
      interfaces: [],
      tools: knownTools.filter((tool) =>
        directories.some((at) => existsSync(join(at, tool + extension))),
      ),
    };
  }

  async start(): Promise<void> {
    // The constructor has read the profile.
  }

  stop(): void {
    // Nothing is held open.
  }

  softwareChangedAt(): Promise<number> {
    return readSoftwareChangedAt();
  }

  deviceInfo() {
    return { hostname: hostname(), platform: this.#deps.system, architecture: arch() };
  }

  machine(): MachineProfile {
    return this.#machine;
  }

  async diskFreeBytes(): Promise<number> {
    return (await readDiskSpace(this.#deps.directory)).freeBytes;
  }

  async metrics(): Promise<SystemMetrics> {
    const { sensors, directory } = this.#deps;
    const [power, availableBytes, disk] = await Promise.all([
      sensors.power(),
      sensors.availableMemoryBytes(),
      readDiskSpace(directory).catch(() => undefined),
    ]);
    const before = this.#cpuTimes;
    this.#cpuTimes = readCpuTimes();
    const cpuUsage = cpuPercent(before, this.#cpuTimes);
    return {
      ...(cpuUsage !== undefined && { cpu_usage: cpuUsage }),
      memory_usage: percentOf(Math.max(0, totalmem() - availableBytes), totalmem()),
      memory_available_bytes: availableBytes,
      ...(disk && { disk_usage: disk.usagePercent, disk_free_bytes: disk.freeBytes }),
      uptime: uptime(),
      ...power,
    };
  }
}

function readCpuTimes(): CpuTimes {
  let busy = 0;
  let total = 0;
  for (const { times } of cpus()) {
    busy += times.user + times.nice + times.sys;
    total += times.user + times.nice + times.sys + times.idle;
  }
  return { busy, total };
}
