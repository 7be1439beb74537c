import type { Gpu } from './schemas.ts';
import { amountOf, nameOf } from './text-fields.ts';

/** The files of one GPU below `/sys/class/drm/cardN/device`, as far as its driver has them. */
export interface DrmFiles {
  /** PCI ids, `0x1002` and such. */
  readonly vendor?: string | undefined;
  readonly device?: string | undefined;
  /** `DRIVER=amdgpu` */
  readonly uevent?: string | undefined;
  readonly product_name?: string | undefined;
  readonly unique_id?: string | undefined;
  readonly mem_info_vram_total?: string | undefined;
  readonly mem_info_vram_used?: string | undefined;
  /** Memory of the machine that the GPU may use. */
  readonly mem_info_gtt_total?: string | undefined;
  readonly mem_info_gtt_used?: string | undefined;
  /** Only cards have it that have memory of their own. */
  readonly mem_busy_percent?: string | undefined;
  /** Memory of Intel's cards: xe, and i915. */
  readonly physical_vram_size_bytes?: string | undefined;
  readonly lmem_total_bytes?: string | undefined;
  readonly gpu_busy_percent?: string | undefined;
  readonly pp_dpm_sclk?: string | undefined;
  readonly pp_dpm_mclk?: string | undefined;
  /** Of its hwmon: thousandths of °C, and µW. */
  readonly temp1_input?: string | undefined;
  readonly power1_average?: string | undefined;
  readonly power1_input?: string | undefined;
  readonly power1_cap?: string | undefined;
  /** i915: MHz. */
  readonly gt_act_freq_mhz?: string | undefined;
  readonly gt_max_freq_mhz?: string | undefined;
}

/** PCI ids of those who make GPUs. */
const vendors: Readonly<Record<string, NonNullable<Gpu['vendor']>>> = {
  '0x10de': 'nvidia',
  '0x1002': 'amd',
  '0x8086': 'intel',
};

/** Who made it, by its PCI vendor id. */
export function gpuVendor(vendorId: string | undefined): Gpu['vendor'] {
  return vendors[vendorId?.trim() ?? ''];
}

/** Drivers that only make a picture, or that lend the GPU to a virtual machine. */
const idleDrivers: ReadonlySet<string> = new Set(['vfio-pci', 'simpledrm', 'efifb']);

/**
 * A GPU as its kernel driver tells of it in sysfs (amdgpu, i915, xe, nouveau; documented in the kernel's
 * `gpu/amdgpu/driver-misc`). Undefined: made by nobody known.
 */
export function parseDrmGpu(id: number, bus: string, files: DrmFiles): Gpu | undefined {
  const vendor = gpuVendor(files.vendor);
  if (vendor === undefined) return undefined;
  const driver = nameOf(/^DRIVER=(.+)$/m.exec(files.uevent ?? '')?.[1])?.slice(0, 64);
  const pciId = `${files.vendor?.trim().slice(2)}:${files.device?.trim().slice(2)}`;
  const unique = /^[0-9a-f]{8,32}$/i.exec(files.unique_id?.trim() ?? '')?.[0];
  const { total, used, isUnified } = memoryOf(files);
  return {
    id,
    model: nameOf(files.product_name) ?? `${vendorNames[vendor]} ${pciId}`.slice(0, 128),
    // ROCm's name for it where the card has a number of its own; else where it is plugged in.
    uuid: unique === undefined ? `PCI-${bus}` : `GPU-${unique}`,
    vendor,
    bus,
    ...(driver === undefined ? {} : { driver }),
    ...stateOf(driver),
    ...(isUnified ? { is_memory_unified: true } : {}),
    ...(total === undefined ? {} : { memory_total_bytes: total }),
    ...(used === undefined ? {} : { memory_used_bytes: used }),
    ...(total === undefined || used === undefined
      ? {}
      : { memory_free_bytes: Math.max(0, total - used) }),
    ...measurements(files),
  };
}

/** What a processor's own graphics may take of the machine before it counts as a GPU to compute on. */
const unifiedBytesMin = 16 * 2 ** 30;

/**
 * A processor's own graphics (an APU, e.g. Strix Halo) has a small part of the memory for itself, and by GTT
 * as much of the rest as the machine allows: the driver computes in the larger of them. Cards have a GTT,
 * too.
 */
function memoryOf(files: DrmFiles) {
  const own = amountOf(
    files.mem_info_vram_total ?? files.physical_vram_size_bytes ?? files.lmem_total_bytes,
  );
  const gtt = amountOf(files.mem_info_gtt_total) ?? 0;
  // Vega cards do not tell how busy their memory is, but have a number of their own, as no APU has.
  const isCard = files.mem_busy_percent !== undefined || nameOf(files.unique_id) !== undefined;
  const isUnified = !isCard && gtt >= unifiedBytesMin && gtt > (own ?? 0);
  return isUnified
    ? { total: gtt, used: amountOf(files.mem_info_gtt_used), isUnified }
    : { total: own, used: amountOf(files.mem_info_vram_used), isUnified };
}

const vendorNames = { nvidia: 'NVIDIA', amd: 'AMD', intel: 'Intel' } as const;

function stateOf(driver: string | undefined): Pick<Gpu, 'state' | 'problem'> {
  if (driver !== undefined && !idleDrivers.has(driver)) return { state: 'ok' };
  const problem = driver === undefined ? 'it has no driver' : `its driver is ${driver}`;
  return { state: 'no_driver', problem };
}

function measurements(files: DrmFiles): Partial<Gpu> {
  const busy = amountOf(files.gpu_busy_percent);
  const temperature = amountOf(files.temp1_input);
  const watts = microwatts(files.power1_average ?? files.power1_input);
  const limit = microwatts(files.power1_cap);
  const core = parseClockLevels(files.pp_dpm_sclk);
  const memory = parseClockLevels(files.pp_dpm_mclk);
  const clock = core?.current ?? amountOf(files.gt_act_freq_mhz);
  const clockMax = core?.max ?? amountOf(files.gt_max_freq_mhz);
  return {
    ...(busy === undefined ? {} : { utilization: Math.min(100, busy) }),
    ...(temperature === undefined ? {} : { temperature: Math.round(temperature / 100) / 10 }),
    ...(watts === undefined ? {} : { power_watts: watts }),
    ...(limit === undefined ? {} : { power_limit_watts: limit }),
    ...(clock === undefined ? {} : { clock_mhz: clock }),
    ...(clockMax === undefined ? {} : { clock_max_mhz: clockMax }),
    ...(memory?.current === undefined ? {} : { memory_clock_mhz: memory.current }),
  };
}

function microwatts(text: string | undefined): number | undefined {
  const value = amountOf(text);
  return value === undefined ? undefined : Math.round(value / 1e4) / 100;
}

/** amdgpu's levels, `1: 991Mhz *`: the starred one is in force. */
export function parseClockLevels(
  text: string | undefined,
): { readonly current: number | undefined; readonly max: number } | undefined {
  const levels = [...(text ?? '').matchAll(/^\S+: (\d{1,6})Mhz( \*)?/gim)];
  if (levels.length === 0) return undefined;
  const current = levels.find(([, , star]) => star !== undefined)?.[1];
  return {
    current: current === undefined ? undefined : Number(current),
    max: Math.max(...levels.map(([, mhz]) => Number(mhz))),
  };
}
