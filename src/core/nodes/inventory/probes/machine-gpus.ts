/**
 * The `GpuProbe` adapter: discovers and samples NVIDIA, AMD, Intel and Jetson GPUs, and controls
 * which of them a process can access.
 */

import { existsSync } from 'node:fs';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { Gpu, GpuProcess } from '../../../../domain/nodes/inventory.ts';
import { MusterError } from '../../../../lib/errors.ts';
import type { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import type { Clock } from '../../../../lib/ports/clock.ts';
import { amountOf, nameOf } from '../../../../lib/text-fields.ts';
import { isKeptBack } from '../model/nvidia-smi.ts';
import type { PcieSummary } from '../model/pcie-link.ts';
import { parseKfdAddress } from '../model/procfs.ts';
import { parseTegraGpu, tegraDevice } from '../model/sensors.ts';
import type { GpuAccess, GpuProbe } from '../ports.ts';
import { memoryNow } from './live-metrics.ts';
import { NvidiaSmi } from './nvidia-smi.ts';
import { type PciGpu, PciGpus } from './pci-gpus.ts';

/** Interval for rescanning the PCI bus for added or removed GPUs and renegotiated links. */
const scanIntervalMs = 30_000;
/** Timeout for the first sample. An idle NVIDIA driver can take seconds to initialise. */
const firstSeenMsMax = 8000;
/** How long a GPU must be unused before its queries pause, and how long it then gets to suspend. */
const idleMs = 30_000;

interface MachineGpusDeps {
  /** Runs `nvidia-smi` even if the kernel's files show no NVIDIA device, as on Windows. */
  readonly hasNvidiaDriver?: boolean;
  readonly files: KernelFiles;
  readonly clock: Clock;
  /** Sampling interval. */
  readonly intervalMs: number;
  /** `nvidia-smi`, or its path. */
  readonly nvidiaSmi?: string;
  /** The setting `worker.nvidia_gpus`. Default: all. */
  readonly offered?: readonly string[];
}

/**
 * Monitors NVIDIA GPUs with `nvidia-smi`, and reads other GPUs and all PCI information from sysfs.
 */
export class MachineGpus implements GpuProbe {
  readonly #deps: MachineGpusDeps;
  readonly #pci: PciGpus;
  readonly #tegra: TegraGpu;
  readonly #kfd: KfdProcesses;
  readonly #smi: NvidiaSmi;
  readonly #links = new Map<string, PcieSummary>();
  readonly #devices = new Map<string, DeviceFiles>();
  /** The samples whose process has been found in /proc. A node in a container may never find it. */
  readonly #visibleProcesses = new WeakSet<object>();
  /** The most recent result of `gpus`. */
  #latest: readonly Gpu[] = [];
  #pciDevices: readonly PciGpu[] = [];
  #needsSmi = false;
  /** Whether every NVIDIA GPU powers off while it is unused, as in a laptop. */
  #canSuspend = false;
  /** When an NVIDIA GPU was last in use, or the queries last started or paused. */
  #lastActivityMs = 0;
  /** True on an NVIDIA Jetson, where `nvidia-smi` is missing or reports almost nothing. */
  #isJetson = false;
  #cancelScan: (() => void) | null = null;
  #isStopped = true;

  constructor(deps: MachineGpusDeps) {
    const { files, clock, intervalMs, nvidiaSmi: program = 'nvidia-smi' } = deps;
    this.#deps = deps;
    this.#pci = new PciGpus(files);
    this.#tegra = new TegraGpu(files);
    this.#kfd = new KfdProcesses(files);
    this.#smi = new NvidiaSmi({ program, clock, intervalMs });
  }

  async start(): Promise<void> {
    this.#isStopped = false;
    await this.#scanBus();
    if (this.#needsSmi) await this.#firstSeen();
    await this.gpus();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelScan?.();
    this.#cancelScan = null;
    await this.#smi.stop();
  }

  setSampleInterval(intervalMs: number): void {
    this.#smi.setSampleInterval(intervalMs);
  }

  async gpus(): Promise<readonly Gpu[]> {
    const onChip = await this.#tegra.measure();
    const measured = onChip === undefined ? this.#smi.gpus() : [onChip];
    const nvidia = await Promise.all(measured.map((gpu) => this.#complete(gpu)));
    if (this.#canSuspend) await this.#followActivity(nvidia);
    const seen = new Set(nvidia.map(({ bus }) => bus));
    let id = Math.max(-1, ...nvidia.map((gpu) => gpu.id));
    const others: Gpu[] = [];
    for (const { bus, vendor } of this.#pciDevices) {
      if (seen.has(bus)) continue;
      id += 1;
      const gpu = await this.#pci.measure(id, bus);
      if (gpu) others.push(this.#withLink(await this.#completeNonNvidiaGpu(gpu, vendor, bus)));
    }
    const all = [...nvidia, ...others];
    this.#latest = (
      all.some(({ vendor }) => vendor === 'nvidia') ? all : [...all, ...this.#placeholderGpus(id)]
    )
      .slice(0, clusterLimits.devicesPerNodeMax)
      .map((gpu) => this.#withMachineMemory(gpu));
    return this.#latest;
  }

  access(uuids: readonly string[], isSandboxed: boolean): GpuAccess {
    if (uuids.length > 0 && this.#smi.isPaused) this.#startQueries();
    // In WSL, one device file gives access to all GPUs.
    const seesAll = !isSandboxed || existsSync('/dev/dxg');
    const access = gpuAccess(this.#latest, uuids, (bus) => this.#devices.get(bus), seesAll);
    const sizes = uuids.flatMap((uuid) => usableGpu(this.#latest, uuid).memory_total_bytes ?? []);
    return sizes.length === 0 ? access : { ...access, memoryBytes: Math.max(...sizes) };
  }

  get #nvidiaBuses(): readonly string[] {
    return this.#pciDevices.flatMap(({ vendor, bus }) => (vendor === 'nvidia' ? bus : []));
  }

  #startQueries(): void {
    this.#lastActivityMs = this.#deps.clock.now();
    if (!this.#isStopped) this.#smi.restart(this.#nvidiaBuses);
  }

  /** Pauses the queries of unused GPUs, and resumes them when another program keeps a GPU awake. */
  async #followActivity(nvidia: readonly Gpu[]): Promise<void> {
    const nowMs = this.#deps.clock.now();
    const isUnused = ({ state = 'ok', processes = [], utilization }: Gpu) =>
      state === 'ok' && processes.length === 0 && !utilization;
    if (nvidia.length === 0 || !nvidia.every(isUnused)) this.#lastActivityMs = nowMs;
    if (nowMs - this.#lastActivityMs < idleMs) return;
    if (!this.#smi.isPaused) {
      this.#lastActivityMs = nowMs;
      this.#smi.pause();
    } else if (!(await this.#allMatch('sys/bus/pci/devices', 'power/runtime_status', /^suspend/)))
      this.#startQueries();
  }

  /** Tests a file that each NVIDIA GPU has in this directory. */
  async #allMatch(parent: string, file: string, pattern: RegExp): Promise<boolean> {
    const read = (bus: string) => this.#deps.files.read(`${parent}/${bus}/${file}`);
    const texts = await Promise.all(this.#nvidiaBuses.map(read));
    return texts.length > 0 && texts.every((text) => pattern.test(text ?? ''));
  }

  async #firstSeen(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#deps.clock.after(firstSeenMsMax, resolve);
    await Promise.race([this.#smi.firstSeen, promise]);
    cancel();
  }

  async #completeNonNvidiaGpu(gpu: Gpu, vendor: PciGpu['vendor'], bus: string): Promise<Gpu> {
    if (vendor === 'nvidia') return this.#unmeasured(gpu);
    return vendor === 'amd' ? { ...gpu, processes: await this.#kfd.on(bus) } : gpu;
  }

  /**
   * Returns a placeholder GPU if the driver fails and no GPU is visible on the bus, as in a
   * container.
   */
  #placeholderGpus(lastId: number): readonly Gpu[] {
    const problem = this.#needsSmi ? this.#smi.lastError() : undefined;
    if (problem === undefined) return [];
    return [{ id: lastId + 1, model: 'GPU', vendor: 'nvidia', state: 'no_driver', problem }];
  }

  /** Marks an NVIDIA GPU that is on the bus but not listed by `nvidia-smi`, and adds the reason. */
  #unmeasured(gpu: Gpu): Gpu {
    const missing = 'not listed by nvidia-smi; check that the driver is installed';
    const problem = gpu.problem ?? this.#smi.lastError(gpu.bus) ?? missing;
    return { ...gpu, state: 'no_driver', problem };
  }

  /**
   * Fills in system memory for a unified-memory GPU, capping free memory at what the host has
   * available.
   */
  #withMachineMemory(gpu: Gpu): Gpu {
    if (gpu.is_memory_unified !== true || (gpu.state ?? 'ok') !== 'ok') return gpu;
    const memory = memoryNow(this.#deps.files);
    if (!memory) return gpu;
    const total = gpu.memory_total_bytes ?? memory.totalBytes;
    const free = Math.min(gpu.memory_free_bytes ?? total, memory.availableBytes);
    const used = gpu.memory_used_bytes ?? memory.totalBytes - memory.availableBytes;
    return {
      ...gpu,
      memory_total_bytes: total,
      memory_used_bytes: used,
      memory_free_bytes: free,
    };
  }

  #withLink(gpu: Gpu): Gpu {
    const pcie = gpu.bus === undefined ? undefined : this.#links.get(gpu.bus);
    return pcie === undefined ? gpu : { ...gpu, pcie };
  }

  async #complete(gpu: Gpu): Promise<Gpu> {
    const { files, offered = ['all'] } = this.#deps;
    const onGpu = this.#smi.processes().filter(({ gpuUuid }) => gpuUuid === gpu.uuid);
    const largest = onGpu
      .map(({ process }) => process)
      .toSorted((a, b) => (b.memory_bytes ?? 0) - (a.memory_bytes ?? 0))
      .slice(0, clusterLimits.processesPerGpuMax);
    const processes = await Promise.all(
      largest.map(async (process): Promise<readonly GpuProcess[]> => {
        const name = nameOf(await files.read(`proc/${process.pid}/comm`));
        if (name !== undefined) this.#visibleProcesses.add(process);
        // The sample of a process remains after its exit, and would count as another program's.
        else if (this.#visibleProcesses.has(process)) return [];
        return [{ ...process, name: (name ?? '?').slice(0, 64) }];
      }),
    );
    return {
      ...this.#withLink(gpu),
      processes: processes.flat(),
      ...(isKeptBack(gpu, offered) && { is_kept_back: true }),
    };
  }

  /** Rescans the PCI bus. Never rejects, because `KernelFiles` reads never reject. */
  async #scanBus(): Promise<void> {
    // The driver of a Jetson can load after the node has started.
    this.#isJetson ||= await this.#tegra.find();
    const before = this.#pciDevices.map(({ bus }) => bus).join();
    this.#pciDevices = await this.#pci.find();
    if (this.#pciDevices.some(({ vendor }) => vendor === 'amd')) await this.#kfd.find();
    for (const gpu of this.#pciDevices) {
      // Reading these files would wake the GPU.
      if (gpu.vendor === 'nvidia' && this.#smi.isPaused) continue;
      const link = await this.#pci.pcie(gpu);
      if (link) this.#links.set(gpu.bus, link);
      this.#devices.set(gpu.bus, await this.#devicesOf(gpu));
    }
    const hasChanged = before !== this.#pciDevices.map(({ bus }) => bus).join();
    const neededSmi = this.#needsSmi;
    this.#needsSmi = this.#deps.hasNvidiaDriver === true || (await this.#hasNvidia());
    if (!this.#smi.isPaused)
      this.#canSuspend =
        (await this.#allMatch('sys/bus/pci/devices', 'power/control', /^auto/)) &&
        (await this.#allMatch(
          'proc/driver/nvidia/gpus',
          'power',
          /^Runtime D3 status:\s+Enabled/m,
        ));
    if (this.#isStopped) return;
    if (this.#needsSmi && (hasChanged || !neededSmi)) this.#startQueries();
    if (this.#isJetson && neededSmi) this.#smi.pause();
    this.#cancelScan = this.#deps.clock.after(scanIntervalMs, () => void this.#scanBus());
  }

  /**
   * Whether the host has an NVIDIA GPU to query with `nvidia-smi`. In containers and WSL, the driver
   * can be present although the PCI bus shows no GPU.
   */
  async #hasNvidia(): Promise<boolean> {
    if (this.#isJetson) return false;
    if (this.#pciDevices.some(({ vendor }) => vendor === 'nvidia')) return true;
    const { files } = this.#deps;
    return (await files.exists('dev/nvidiactl')) || (await files.exists('dev/dxg'));
  }

  async #devicesOf({ bus, vendor }: PciGpu): Promise<DeviceFiles> {
    const information =
      vendor === 'nvidia'
        ? await this.#deps.files.read(`proc/driver/nvidia/gpus/${bus}/information`)
        : undefined;
    const minor = /^Device Minor:\s*(\d{1,3})\s*$/m.exec(information ?? '')?.[1];
    const renderNode = await this.#pci.renderNode(bus);
    return {
      ...(minor === undefined ? {} : { nvidiaMinor: Number(minor) }),
      ...(renderNode === undefined ? {} : { renderNode }),
    };
  }
}

const directory = 'sys/class/kfd/kfd';

/**
 * Lists compute processes and their memory on AMD GPUs. The sysfs tree of AMD's compute driver
 * (KFD) has a directory per process, with a `vram_ID` file per GPU. Graphics-only processes are not
 * listed.
 */
class KfdProcesses {
  readonly #files: KernelFiles;
  /** KFD GPU ids by PCI address. */
  #ids: ReadonlyMap<string, string> = new Map();

  constructor(files: KernelFiles) {
    this.#files = files;
  }

  /** Discovers the GPUs in the KFD topology. */
  async find(): Promise<void> {
    const nodes = await this.#files.list(`${directory}/topology/nodes`);
    const found = await Promise.all(
      nodes.map(async (node) => {
        const at = `${directory}/topology/nodes/${node}`;
        const address = parseKfdAddress((await this.#files.read(`${at}/properties`)) ?? '');
        const id = nameOf(await this.#files.read(`${at}/gpu_id`));
        return address === undefined || id === undefined ? [] : [[address, id] as const];
      }),
    );
    this.#ids = new Map(found.flat());
  }

  /** Lists the processes on the GPU at this PCI address. */
  async on(bus: string): Promise<GpuProcess[]> {
    const id = this.#ids.get(bus);
    if (id === undefined) return [];
    const pids = (await this.#files.list(`${directory}/proc`)).filter((name) => /^\d+$/.test(name));
    const found = await Promise.all(pids.map((pid) => this.#process(pid, id)));
    return found.flat().slice(0, clusterLimits.processesPerGpuMax);
  }

  async #process(pid: string, id: string): Promise<GpuProcess[]> {
    const bytes = amountOf(await this.#files.read(`${directory}/proc/${pid}/vram_${id}`));
    if (bytes === undefined || bytes === 0) return [];
    const name = nameOf(await this.#files.read(`proc/${pid}/comm`)) ?? '?';
    return [{ pid: Number(pid), name: name.slice(0, 64), memory_bytes: bytes }];
  }
}

const tegraDirectory = 'sys/class/devfreq';

/** Sysfs location of a Jetson GPU. */
interface TegraLocation {
  readonly device: string;
  readonly board: string;
  /** The device tree's `compatible` strings. */
  readonly chips: string;
  /** Path of its thermal zone. */
  readonly zone: string | undefined;
}

/** Discovers and samples the GPU of a Jetson. */
class TegraGpu {
  readonly #files: KernelFiles;
  #location: TegraLocation | null = null;

  constructor(files: KernelFiles) {
    this.#files = files;
  }

  /** Returns true if this is a Jetson with a GPU. */
  async find(): Promise<boolean> {
    const board = nameOf(await this.#files.read('proc/device-tree/model'));
    const chips = (await this.#files.read('proc/device-tree/compatible')) ?? '';
    // Third-party carrier boards have their own model names, so also check the compatible string.
    if (board === undefined || !/jetson|nvidia,tegra/i.test(`${board} ${chips}`)) return false;
    const device = (await this.#files.list(tegraDirectory)).find((name) => tegraDevice.test(name));
    this.#location =
      device === undefined ? null : { device, board, chips, zone: await this.#zone() };
    return this.#location !== null;
  }

  async measure(): Promise<Gpu | undefined> {
    if (!this.#location) return undefined;
    const { device, board, chips, zone } = this.#location;
    const read = (file: string) => this.#files.read(`${tegraDirectory}/${device}/${file}`);
    const [load, current, maxFrequency] = await Promise.all(
      ['device/load', 'cur_freq', 'max_freq'].map(read),
    );
    const temp = zone === undefined ? undefined : await this.#files.read(`${zone}/temp`);
    const memory = memoryNow(this.#files);
    return parseTegraGpu(chips, board, memory, {
      load,
      cur_freq: current,
      max_freq: maxFrequency,
      temp,
    });
  }

  async #zone(): Promise<string | undefined> {
    for (const zone of await this.#files.list('sys/class/thermal')) {
      const path = `sys/class/thermal/${zone}`;
      if (/^gpu-therm/i.test((await this.#files.read(`${path}/type`)) ?? '')) return path;
    }
    return undefined;
  }
}

/** A GPU's device files under `/dev`. */
interface DeviceFiles {
  /** N of `/dev/nvidiaN`. */
  readonly nvidiaMinor?: number;
  /** Name in `/dev/dri`. */
  readonly renderNode?: string;
}

/** Device files that every NVIDIA process needs besides the GPU's own. WSL has only `/dev/dxg`. */
const nvidiaShared = ['/dev/nvidiactl', '/dev/nvidia-uvm', '/dev/nvidia-uvm-tools', '/dev/dxg'];

/** Device files that CUDA opens on a Jetson. Each release has a subset. */
const tegraDevices = [
  '/dev/nvmap',
  '/dev/nvhost-ctrl',
  '/dev/nvhost-ctrl-gpu',
  '/dev/nvhost-gpu',
  '/dev/nvhost-as-gpu',
  '/dev/nvhost-prof-gpu',
  '/dev/nvgpu/igpu0',
  '/dev/host1x-fence',
  '/dev/dri/renderD128',
];

/**
 * Returns the device files and environment variables for a process's reserved GPUs. Without a
 * reservation, the variables are set to an empty list, which hides all GPUs of that vendor.
 * @param seesAll Whether the process can open the device files of all GPUs, not only its own.
 */
export function gpuAccess(
  all: readonly Gpu[],
  uuids: readonly string[],
  filesOf: (bus: string) => DeviceFiles | undefined,
  seesAll = true,
): GpuAccess {
  const reserved = uuids.map((uuid) => usableGpu(all, uuid));
  const nvidia = reserved.filter(({ vendor }) => vendor === 'nvidia');
  const names = nvidia.map(cudaName).join(',');
  const indices = seesAll
    ? cudaIndices(all, nvidia)
    : nvidia.map((_, position) => position).join(',');
  const has = (vendor: Gpu['vendor']) => all.some((gpu) => gpu.vendor === vendor);
  const devices = reserved.flatMap((gpu) => devicesOf(gpu, filesOf(gpu.bus ?? '')));
  return {
    devices: [...new Set(devices)],
    env: {
      ...(has('nvidia')
        ? {
            CUDA_DEVICE_ORDER: 'PCI_BUS_ID',
            CUDA_VISIBLE_DEVICES: indices ?? names,
            NVIDIA_VISIBLE_DEVICES: names || 'void',
          }
        : {}),
      ...(has('amd')
        ? { ROCR_VISIBLE_DEVICES: rocmList(seesAll ? all : reserved.toSorted(byBus), reserved) }
        : {}),
    },
  };
}

/**
 * Throws UNAVAILABLE if the GPU is unusable, because a task must not run without its reserved GPU.
 */
function usableGpu(all: readonly Gpu[], uuid: string): Gpu {
  const gpu = all.find((each) => each.uuid === uuid);
  if (gpu && (gpu.state ?? 'ok') === 'ok') return gpu;
  throw new MusterError('UNAVAILABLE', 'a GPU reserved for the task is no longer available', {
    details: gpu?.problem ?? uuid.slice(0, 96),
  });
}

/** Returns CUDA's identifier: the UUID, or the index on a Jetson. */
function cudaName({ uuid = '' }: Gpu): string {
  return uuid.replace(/^TEGRA-/, '');
}

/**
 * Returns the indices of the reserved GPUs in PCI bus order. CUDA also accepts UUIDs, but many CUDA
 * programs parse only indices. Returns undefined if any GPU is faulty: CUDA may or may not count a
 * faulty GPU, and a wrong index would select another task's GPU.
 */
function cudaIndices(all: readonly Gpu[], reserved: readonly Gpu[]): string | undefined {
  const cards = all.filter(({ vendor }) => vendor === 'nvidia');
  if (cards.some(({ state = 'ok' }) => state !== 'ok')) return undefined;
  const inOrder = cards.toSorted(byBus);
  return reserved.map((gpu) => inOrder.indexOf(gpu)).join(',');
}

function byBus(a: Gpu, b: Gpu): number {
  const one = a.bus ?? '';
  const other = b.bus ?? '';
  return one === other ? a.id - b.id : one < other ? -1 : 1;
}

/**
 * Returns ROCm's identifiers: the UUID if the GPU has one, and otherwise its index in bus order.
 */
function rocmList(all: readonly Gpu[], reserved: readonly Gpu[]): string {
  const cards = all.filter(({ vendor }) => vendor === 'amd');
  return cards
    .map((gpu, index) => ({ gpu, name: gpu.uuid?.startsWith('GPU-') ? gpu.uuid : String(index) }))
    .filter(({ gpu }) => reserved.includes(gpu))
    .map(({ name }) => name)
    .join(',');
}

function devicesOf(gpu: Gpu, files: DeviceFiles | undefined): readonly string[] {
  const { vendor, id, uuid } = gpu;
  if (uuid?.startsWith('TEGRA-') === true) return tegraDevices;
  // In a container, /proc may not show the minor number. Fall back to the GPU index, which is the
  // same on almost all machines.
  const { nvidiaMinor = id, renderNode } = files ?? {};
  const rendering = renderNode === undefined ? [] : [`/dev/dri/${renderNode}`];
  if (vendor === 'amd') return ['/dev/kfd', ...rendering];
  if (vendor !== 'nvidia') return rendering;
  return [`/dev/nvidia${nvidiaMinor}`, ...nvidiaShared, ...rendering];
}
