import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { promisify } from 'node:util';
import { MusterError } from '../../../lib/errors.ts';
import { limits } from '../../../lib/limits.ts';
import type { KernelFiles } from '../../../lib/linux/kernel-files.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { PcieSummary } from '../model/pcie-link.ts';
import { parseKfdAddress } from '../model/procfs.ts';
import type { Gpu, GpuProcess } from '../model/schemas.ts';
import { parseTegraGpu, tegraDevice } from '../model/sensors.ts';
import { amountOf, nameOf } from '../model/text-fields.ts';
import type { GpuAccess, GpuProbe } from '../ports.ts';
import { memoryNow } from './live-metrics.ts';
import { NvidiaSmi } from './nvidia-smi.ts';
import { type PciGpu, PciGpus } from './pci-gpus.ts';

const run = promisify(execFile);

/** How often the bus is looked at for GPUs that came or went, and links for what they negotiated. */
const busMs = 30_000;
/** NVIDIA's driver may take seconds to wake up when nothing used it. */
const firstSeenMsMax = 8000;

interface MachineGpusDeps {
  readonly files: KernelFiles;
  readonly clock: Clock;
  /** How often to measure. */
  readonly intervalMs: number;
  /** `nvidia-smi`, or its path. */
  readonly nvidiaSmi?: string;
  /** `nvidia-modprobe`, or its path. */
  readonly nvidiaModprobe?: string;
}

/** The GPUs of this machine: NVIDIA's by `nvidia-smi`, others and everything about the bus by sysfs. */
export class MachineGpus implements GpuProbe {
  readonly #deps: MachineGpusDeps;
  readonly #pci: PciGpus;
  readonly #tegra: TegraGpu;
  readonly #kfd: KfdProcesses;
  readonly #smi: NvidiaSmi;
  readonly #links = new Map<string, PcieSummary>();
  readonly #devices = new Map<string, DeviceFiles>();
  /** The GPUs that were told last. */
  #told: readonly Gpu[] = [];
  #plugged: readonly PciGpu[] = [];
  #isSmiWanted = false;
  #hasLoadedMemory = false;
  /** Its `nvidia-smi`, where there is one, measures next to nothing. */
  #isJetson = false;
  #cancelLook: (() => void) | null = null;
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
    this.#isJetson = await this.#tegra.find();
    await this.#lookAtBus();
    if (this.#isSmiWanted) await this.#firstSeen();
    await this.gpus();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelLook?.();
    this.#cancelLook = null;
    await this.#smi.stop();
  }

  setPace(intervalMs: number): void {
    this.#smi.setPace(intervalMs);
  }

  async gpus(): Promise<readonly Gpu[]> {
    const onChip = await this.#tegra.measure();
    const measured = onChip === undefined ? this.#smi.gpus() : [onChip];
    const nvidia = await Promise.all(measured.map((gpu) => this.#complete(gpu)));
    const seen = new Set(nvidia.map(({ bus }) => bus));
    let id = Math.max(-1, ...nvidia.map((gpu) => gpu.id));
    const others: Gpu[] = [];
    for (const { bus, vendor } of this.#plugged) {
      if (seen.has(bus)) continue;
      id += 1;
      const gpu = await this.#pci.measure(id, bus);
      if (gpu) others.push(this.#withLink(await this.#completeOther(gpu, vendor, bus)));
    }
    const all = [...nvidia, ...others];
    this.#told = (
      all.some(({ vendor }) => vendor === 'nvidia') ? all : [...all, ...this.#unseen(id)]
    )
      .slice(0, limits.devicesPerNodeMax)
      .map((gpu) => this.#withMachineMemory(gpu));
    return this.#told;
  }

  access(uuids: readonly string[], isSandboxed: boolean): GpuAccess {
    // In WSL one file leads to all of them.
    const seesAll = !isSandboxed || existsSync('/dev/dxg');
    return gpuAccess(this.#told, uuids, (bus) => this.#devices.get(bus), seesAll);
  }

  async #firstSeen(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancel = this.#deps.clock.after(firstSeenMsMax, resolve);
    await Promise.race([this.#smi.firstSeen, promise]);
    cancel();
  }

  async #completeOther(gpu: Gpu, vendor: PciGpu['vendor'], bus: string): Promise<Gpu> {
    if (vendor === 'nvidia') return this.#unmeasured(gpu);
    return vendor === 'amd' ? { ...gpu, processes: await this.#kfd.on(bus) } : gpu;
  }

  /** Where the bus shows no card, as in a container, and the driver is in trouble, one stands for all. */
  #unseen(lastId: number): readonly Gpu[] {
    const problem = this.#isSmiWanted ? this.#smi.complaint() : undefined;
    if (problem === undefined) return [];
    return [{ id: lastId + 1, model: 'GPU', vendor: 'nvidia', state: 'no_driver', problem }];
  }

  /** An NVIDIA card that `nvidia-smi` does not show: what the bus knows, and why there is no more. */
  #unmeasured(gpu: Gpu): Gpu {
    const missing = 'nvidia-smi does not show it: is the driver installed?';
    const problem = gpu.problem ?? this.#smi.complaint(gpu.bus) ?? missing;
    return { ...gpu, state: 'no_driver', problem };
  }

  /** Who has no memory of its own has that of the machine, and never more of it than is free. */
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
    const own = this.#smi.processes().filter(({ gpuUuid }) => gpuUuid === gpu.uuid);
    const largest = own
      .map(({ process }) => process)
      .toSorted((a, b) => (b.memory_bytes ?? 0) - (a.memory_bytes ?? 0))
      .slice(0, limits.processesPerGpuMax);
    const processes = await Promise.all(
      largest.map(async (process): Promise<GpuProcess> => {
        const name = nameOf(await this.#deps.files.read(`proc/${process.pid}/comm`)) ?? '?';
        return { ...process, name: name.slice(0, 64) };
      }),
    );
    return { ...this.#withLink(gpu), processes };
  }

  /** Never rejects: the files' reader does not. */
  async #lookAtBus(): Promise<void> {
    const before = this.#plugged.map(({ bus }) => bus).join();
    this.#plugged = await this.#pci.find();
    if (this.#plugged.some(({ vendor }) => vendor === 'amd')) await this.#kfd.find();
    for (const gpu of this.#plugged) {
      const link = await this.#pci.pcie(gpu.bus);
      if (link) this.#links.set(gpu.bus, link);
      this.#devices.set(gpu.bus, await this.#devicesOf(gpu));
    }
    const hasChanged = before !== this.#plugged.map(({ bus }) => bus).join();
    const wasWanted = this.#isSmiWanted;
    this.#isSmiWanted = await this.#hasNvidia();
    if (this.#isStopped) return;
    if (this.#isSmiWanted) await this.#loadUnifiedMemory();
    if (this.#isSmiWanted && (hasChanged || !wasWanted)) {
      const cards = this.#plugged.filter(({ vendor }) => vendor === 'nvidia');
      this.#smi.restart(cards.map((gpu) => gpu.bus));
    }
    this.#cancelLook = this.#deps.clock.after(busMs, () => void this.#lookAtBus());
  }

  /**
   * CUDA does not start without this part of the driver. The first program that needs it has it loaded, but
   * from a sandbox it cannot: after a boot, no task would find a GPU. Any user may load it by this program.
   */
  async #loadUnifiedMemory(): Promise<void> {
    const { files, nvidiaModprobe: program = 'nvidia-modprobe' } = this.#deps;
    const isThere = this.#hasLoadedMemory || (await files.exists('dev/nvidia-uvm'));
    if (isThere || !(await files.exists('proc/driver/nvidia/version'))) return;
    this.#hasLoadedMemory = true;
    await run(program, ['-u', '-c=0'], { timeout: firstSeenMsMax }).catch(() => undefined);
  }

  /** In containers and in WSL the driver is there without the bus. */
  async #hasNvidia(): Promise<boolean> {
    if (this.#isJetson) return false;
    if (this.#plugged.some(({ vendor }) => vendor === 'nvidia')) return true;
    const { files } = this.#deps;
    return (await files.exists('dev/nvidiactl')) || (await files.exists('dev/dxg'));
  }

  async #devicesOf({ bus, vendor }: PciGpu): Promise<DeviceFiles> {
    const about =
      vendor === 'nvidia'
        ? await this.#deps.files.read(`proc/driver/nvidia/gpus/${bus}/information`)
        : undefined;
    const minor = /^Device Minor:\s*(\d{1,3})\s*$/m.exec(about ?? '')?.[1];
    const renderNode = await this.#pci.renderNode(bus);
    return {
      ...(minor === undefined ? {} : { nvidiaMinor: Number(minor) }),
      ...(renderNode === undefined ? {} : { renderNode }),
    };
  }
}

const directory = 'sys/class/kfd/kfd';

/**
 * Who computes on AMD's GPUs, and with how much of their memory, by the compute driver's sysfs: a folder
 * for each process, in it a file `vram_ID` for each GPU. Programs that only draw are not there.
 */
class KfdProcesses {
  readonly #files: KernelFiles;
  /** The driver's number of each GPU, by PCI address. */
  #ids: ReadonlyMap<string, string> = new Map();

  constructor(files: KernelFiles) {
    this.#files = files;
  }

  /** Looks which GPUs there are. */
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

  /** The processes on the GPU at this PCI address. */
  async on(bus: string): Promise<GpuProcess[]> {
    const id = this.#ids.get(bus);
    if (id === undefined) return [];
    const pids = (await this.#files.list(`${directory}/proc`)).filter((name) => /^\d+$/.test(name));
    const found = await Promise.all(pids.map((pid) => this.#process(pid, id)));
    return found.flat().slice(0, limits.processesPerGpuMax);
  }

  async #process(pid: string, id: string): Promise<GpuProcess[]> {
    const bytes = amountOf(await this.#files.read(`${directory}/proc/${pid}/vram_${id}`));
    if (bytes === undefined || bytes === 0) return [];
    const name = nameOf(await this.#files.read(`proc/${pid}/comm`)) ?? '?';
    return [{ pid: Number(pid), name: name.slice(0, 64), memory_bytes: bytes }];
  }
}

const tegraDirectory = 'sys/class/devfreq';

/** Where the GPU of a Jetson is. */
interface Place {
  readonly device: string;
  readonly board: string;
  /** Its thermometer. */
  readonly zone: string | undefined;
}

/** The GPU of a Jetson. */
class TegraGpu {
  readonly #files: KernelFiles;
  #place: Place | null = null;

  constructor(files: KernelFiles) {
    this.#files = files;
  }

  /** Is this a Jetson? */
  async find(): Promise<boolean> {
    const board = nameOf(await this.#files.read('proc/device-tree/model'));
    const chips = (await this.#files.read('proc/device-tree/compatible')) ?? '';
    // Boards of others around NVIDIA's module have names of their own.
    if (board === undefined || !/jetson|nvidia,tegra/i.test(`${board} ${chips}`)) return false;
    const device = (await this.#files.list(tegraDirectory)).find((name) => tegraDevice.test(name));
    this.#place = device === undefined ? null : { device, board, zone: await this.#zone() };
    return this.#place !== null;
  }

  async measure(): Promise<Gpu | undefined> {
    if (!this.#place) return undefined;
    const { device, board, zone } = this.#place;
    const read = (file: string) => this.#files.read(`${tegraDirectory}/${device}/${file}`);
    const [load, current, most] = await Promise.all(
      ['device/load', 'cur_freq', 'max_freq'].map(read),
    );
    const temp = zone === undefined ? undefined : await this.#files.read(`${zone}/temp`);
    const memory = memoryNow(this.#files);
    return parseTegraGpu(device, board, memory, { load, cur_freq: current, max_freq: most, temp });
  }

  async #zone(): Promise<string | undefined> {
    for (const zone of await this.#files.list('sys/class/thermal')) {
      const path = `sys/class/thermal/${zone}`;
      if (/^gpu-therm/i.test((await this.#files.read(`${path}/type`)) ?? '')) return path;
    }
    return undefined;
  }
}

/** Where a GPU stands in `/dev`. */
interface DeviceFiles {
  /** N of `/dev/nvidiaN`. */
  readonly nvidiaMinor?: number;
  /** Name in `/dev/dri`. */
  readonly renderNode?: string;
}

/** What every user of an NVIDIA GPU needs besides the GPU's own file; in WSL there is only the last. */
const nvidiaShared = ['/dev/nvidiactl', '/dev/nvidia-uvm', '/dev/nvidia-uvm-tools', '/dev/dxg'];

/** What CUDA opens on a Jetson: those that its release has. */
const tegraDevices = [
  '/dev/nvmap',
  '/dev/nvhost-ctrl',
  '/dev/nvhost-ctrl-gpu',
  '/dev/nvhost-gpu',
  '/dev/nvhost-as-gpu',
  '/dev/nvhost-prof-gpu',
  '/dev/nvgpu/igpu0',
  '/dev/host1x-fence',
];

/**
 * What a process is told and shown of the GPUs reserved for it. On a machine with GPUs a process with none
 * reserved is told that there are none: an empty list hides all of a vendor's.
 *
 * @param seesAll can it open the files of all GPUs, and not only of its own?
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
  const places = seesAll ? cudaPlaces(all, nvidia) : nvidia.map((_, place) => place).join(',');
  const has = (vendor: Gpu['vendor']) => all.some((gpu) => gpu.vendor === vendor);
  const devices = reserved.flatMap((gpu) => devicesOf(gpu, filesOf(gpu.bus ?? '')));
  return {
    devices: [...new Set(devices)],
    env: {
      ...(has('nvidia')
        ? {
            CUDA_DEVICE_ORDER: 'PCI_BUS_ID',
            CUDA_VISIBLE_DEVICES: places ?? names,
            NVIDIA_VISIBLE_DEVICES: names || 'void',
          }
        : {}),
      ...(has('amd') ? { ROCR_VISIBLE_DEVICES: rocmList(all, reserved) } : {}),
    },
  };
}

/** Throws UNAVAILABLE: a task must not run without what it asked for. */
function usableGpu(all: readonly Gpu[], uuid: string): Gpu {
  const gpu = all.find((each) => each.uuid === uuid);
  if (gpu && (gpu.state ?? 'ok') === 'ok') return gpu;
  throw new MusterError('UNAVAILABLE', 'a GPU that was reserved for it is not there any more', {
    details: gpu?.problem ?? uuid.slice(0, 96),
  });
}

/** CUDA's name: the UUID, or on a Jetson the number. */
function cudaName({ uuid = '' }: Gpu): string {
  return uuid.replace(/^TEGRA-/, '');
}

/**
 * The places of these GPUs in the order of the bus: CUDA takes UUIDs too, but programs on top of it read
 * numbers. Undefined while a GPU is in trouble: CUDA may or may not count it, and a wrong number would be
 * somebody else's GPU.
 */
function cudaPlaces(all: readonly Gpu[], reserved: readonly Gpu[]): string | undefined {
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

/** ROCm's names: the card's own number where it has one, else its place in the order of the bus. */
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
  // In a container /proc may not tell the minor; it is the number, but for rare machines.
  const { nvidiaMinor = id, renderNode } = files ?? {};
  const rendering = renderNode === undefined ? [] : [`/dev/dri/${renderNode}`];
  if (vendor === 'amd') return ['/dev/kfd', ...rendering];
  if (vendor !== 'nvidia') return rendering;
  return [`/dev/nvidia${nvidiaMinor}`, ...nvidiaShared, ...rendering];
}
