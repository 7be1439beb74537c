/** Discovers GPUs on the PCI bus and reads their driver files and PCIe links from sysfs. */
import { readFile } from 'node:fs/promises';
import type { Gpu } from '../../../../domain/nodes/inventory.ts';
import type { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import { type DrmFiles, gpuVendor, parseDrmGpu } from '../model/drm-gpu.ts';
import {
  hopsOf,
  type PcieHop,
  type PcieSummary,
  parsePcieLink,
  pcieSummary,
  withoutInnerHops,
} from '../model/pcie-link.ts';
import { pciName } from '../model/procfs.ts';

const busDirectory = 'sys/bus/pci/devices';
/** PCI base classes. AMD's Instinct cards are processing accelerators, but Intel's accelerators are NPUs. */
const displayClass = '0x03';
const acceleratorClass = '0x12';
/** The files whose content never changes. A GPU keeps its identity and size while they are unreadable. */
const constantFiles = [
  'product_name',
  'unique_id',
  'mem_info_vram_total',
  'mem_info_gtt_total',
] as const;
/** Locations of the PCI id list in common distributions. */
const pciLists = ['/usr/share/hwdata/pci.ids', '/usr/share/misc/pci.ids'];

/** A GPU on the PCI bus, whether or not its driver works. */
export interface PciGpu {
  /** PCI address, such as `0000:af:00.0`. */
  readonly bus: string;
  readonly vendor: NonNullable<Gpu['vendor']>;
}

/** Reads GPUs and their PCI bridges from sysfs. */
export class PciGpus {
  readonly #files: KernelFiles;
  /**
   * Cache of inspected devices, whose type never changes. Null means that the device is not a GPU.
   */
  readonly #known = new Map<string, PciGpu | null>();
  readonly #lastFiles = new Map<string, DrmFiles>();
  readonly #names = new Map<string, string | undefined>();

  constructor(files: KernelFiles) {
    this.#files = files;
  }

  /** Lists the GPUs that are present. Costs one directory listing if nothing has changed. */
  async find(): Promise<readonly PciGpu[]> {
    const present = await this.#files.list(busDirectory);
    for (const known of [this.#known, this.#lastFiles])
      for (const bus of known.keys()) if (!present.includes(bus)) known.delete(bus);
    for (const bus of present) {
      if (!this.#known.has(bus)) this.#known.set(bus, await this.#inspect(bus));
    }
    return [...this.#known.values()].filter((gpu) => gpu !== null);
  }

  async #inspect(bus: string): Promise<PciGpu | null> {
    const read = (file: string) => this.#files.read(`${busDirectory}/${bus}/${file}`);
    const [kind, vendorId] = await Promise.all([read('class'), read('vendor')]);
    const vendor = gpuVendor(vendorId);
    const isGpu =
      kind?.startsWith(displayClass) || (vendor !== 'intel' && kind?.startsWith(acceleratorClass));
    return isGpu && vendor !== undefined ? { bus, vendor } : null;
  }

  /** Samples a GPU from the sysfs files of its kernel driver. */
  async measure(id: number, bus: string): Promise<Gpu | undefined> {
    const gpu = parseDrmGpu(id, bus, await this.#driverFiles(bus));
    if (!gpu || gpu.model.indexOf(':') < 0) return gpu;
    const name = await this.#nameOf(bus);
    return name === undefined ? gpu : { ...gpu, model: name };
  }

  /** Summarises the PCIe links from the GPU to the root, including the bottleneck. */
  async pcie({ bus, vendor }: PciGpu): Promise<PcieSummary | undefined> {
    const path = await this.#files.realPath(`${busDirectory}/${bus}`);
    const hops = hopsOf(path ?? '');
    const found = await Promise.all(hops.map((address) => this.#hop(address)));
    const isKnown = found.some(({ max }) => max.generation > 0);
    return isKnown ? pcieSummary(vendor === 'intel' ? withoutInnerHops(found) : found) : undefined;
  }

  /**
   * Returns the GPU's render node in `/dev/dri`, such as `renderD128`. Undefined without a driver.
   */
  async renderNode(bus: string): Promise<string | undefined> {
    const names = await this.#files.list(`${busDirectory}/${bus}/drm`);
    return names.find((name) => /^renderD\d{1,4}$/.test(name));
  }

  async #hop(address: string): Promise<PcieHop> {
    const read = (file: string) => this.#files.read(`${busDirectory}/${address}/${file}`);
    const [maxSpeed, maxWidth, speed, width] = await Promise.all(
      ['max_link_speed', 'max_link_width', 'current_link_speed', 'current_link_width'].map(read),
    );
    return {
      address,
      max: parsePcieLink(maxSpeed, maxWidth),
      current: parsePcieLink(speed, width),
    };
  }

  async #driverFiles(bus: string): Promise<DrmFiles> {
    const directory = `${busDirectory}/${bus}`;
    const [hwmon] = await this.#files.list(`${directory}/hwmon`);
    const cards = await this.#files.list(`${directory}/drm`);
    const card = cards.find((name) => /^card\d+$/.test(name));
    const present = await this.#files.list(directory);
    const read = async (path: string) =>
      (await this.#files.read(`${directory}/${path}`)) ?? (present.includes(path) ? '' : undefined);
    const found = await Promise.all(
      driverFiles(hwmon, card).map(async ([name, path]) => [name, await read(path)] as const),
    );
    const last = this.#lastFiles.get(bus);
    const files: Partial<Record<keyof DrmFiles, string | undefined>> = Object.fromEntries(found);
    for (const name of constantFiles) if (files[name] === '') files[name] = last?.[name] ?? '';
    this.#lastFiles.set(bus, files);
    return files;
  }

  async #nameOf(bus: string): Promise<string | undefined> {
    if (!this.#names.has(bus)) this.#names.set(bus, await this.#lookUp(bus));
    return this.#names.get(bus);
  }

  async #lookUp(bus: string): Promise<string | undefined> {
    const read = async (file: string) =>
      (await this.#files.read(`${busDirectory}/${bus}/${file}`))?.trim().replace(/^0x/, '') ?? '';
    const vendor = await read('vendor');
    const device = await read('device');
    for (const path of pciLists) {
      const name = pciName(await readFile(path, 'utf8').catch(() => ''), vendor, device);
      if (name !== undefined) return name;
    }
    return undefined;
  }
}

/** Returns the path of each `DrmFiles` entry, relative to the device directory. */
function driverFiles(
  hwmon: string | undefined,
  card: string | undefined,
): (readonly [keyof DrmFiles, string])[] {
  const deviceFiles = [
    'vendor',
    'device',
    'uevent',
    'product_name',
    'unique_id',
    'mem_info_vram_total',
    'mem_info_vram_used',
    'mem_info_gtt_total',
    'mem_info_gtt_used',
    'mem_busy_percent',
    'gpu_busy_percent',
    'pp_dpm_sclk',
    'pp_dpm_mclk',
  ] as const;
  const hwmonFiles = ['temp1_input', 'power1_average', 'power1_input', 'power1_cap'] as const;
  const drmFiles = ['gt_act_freq_mhz', 'gt_max_freq_mhz'] as const;
  return [
    ...deviceFiles.map((name) => [name, name] as const),
    ['act_freq', 'tile0/gt0/freq0/act_freq'],
    ['max_freq', 'tile0/gt0/freq0/max_freq'],
    ...(hwmon === undefined
      ? []
      : hwmonFiles.map((name) => [name, `hwmon/${hwmon}/${name}`] as const)),
    ...(card === undefined ? [] : drmFiles.map((name) => [name, `drm/${card}/${name}`] as const)),
  ];
}
