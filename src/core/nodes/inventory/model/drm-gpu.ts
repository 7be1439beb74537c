/** Parses GPU information from the DRM files in sysfs. */

import type { Gpu } from '../../../../domain/nodes/inventory.ts';
import { lookUp } from '../../../../lib/pick.ts';
import { amountOf, nameOf } from '../../../../lib/text-fields.ts';

/**
 * Contents of a GPU's files under `/sys/class/drm/cardN/device`. Each driver provides a subset, and Intel's
 * have no file with the size of the memory. A file that exists but cannot be read is an empty string.
 */
export interface DrmFiles {
  /** PCI ids, such as `0x1002`. */
  readonly vendor?: string | undefined;
  readonly device?: string | undefined;
  /** `DRIVER=amdgpu` */
  readonly uevent?: string | undefined;
  readonly product_name?: string | undefined;
  readonly unique_id?: string | undefined;
  readonly mem_info_vram_total?: string | undefined;
  readonly mem_info_vram_used?: string | undefined;
  /** System memory that the GPU may use (GTT). */
  readonly mem_info_gtt_total?: string | undefined;
  readonly mem_info_gtt_used?: string | undefined;
  /** Present only on GPUs with dedicated memory. Unreadable while the GPU is suspended. */
  readonly mem_busy_percent?: string | undefined;
  readonly gpu_busy_percent?: string | undefined;
  readonly pp_dpm_sclk?: string | undefined;
  readonly pp_dpm_mclk?: string | undefined;
  /** From hwmon: temperature in thousandths of °C, and power in µW. */
  readonly temp1_input?: string | undefined;
  readonly power1_average?: string | undefined;
  readonly power1_input?: string | undefined;
  readonly power1_cap?: string | undefined;
  /** Clock speeds in MHz of i915, and then of xe. */
  readonly gt_act_freq_mhz?: string | undefined;
  readonly gt_max_freq_mhz?: string | undefined;
  readonly act_freq?: string | undefined;
  readonly max_freq?: string | undefined;
}

/** GPU vendors by PCI vendor id. */
const vendors: Readonly<Record<string, NonNullable<Gpu['vendor']>>> = {
  '0x10de': 'nvidia',
  '0x1002': 'amd',
  '0x8086': 'intel',
};

/** Returns the GPU vendor for a PCI vendor id. */
export function gpuVendor(vendorId: string | undefined): Gpu['vendor'] {
  return lookUp(vendors, vendorId?.trim());
}

/** Drivers that provide only a framebuffer, or that pass the GPU through to a virtual machine. */
const idleDrivers: ReadonlySet<string> = new Set(['vfio-pci', 'simpledrm', 'efifb']);

/**
 * Parses a GPU from the sysfs files of its kernel driver (amdgpu, i915, xe or nouveau; see the kernel's
 * `gpu/amdgpu/driver-misc` documentation). Returns undefined for an unknown vendor.
 */
export function parseDrmGpu(id: number, bus: string, files: DrmFiles): Gpu | undefined {
  const vendor = gpuVendor(files.vendor);
  if (vendor === undefined) return undefined;
  const driver = nameOf(/^DRIVER=(.+)$/m.exec(files.uevent ?? '')?.[1])?.slice(0, 64);
  const pciId = `${files.vendor?.trim().slice(2)}:${files.device?.trim().slice(2)}`;
  const unique = /^[0-9a-f]{8,32}$/i.exec(files.unique_id?.trim() ?? '')?.[0];
  const isIntegrated = isIntegratedGpu(driver, bus, files);
  const { total, used, isUnified } = memoryOf(files, isIntegrated === true);
  return {
    id,
    model: nameOf(files.product_name) ?? `${vendorNames[vendor]} ${pciId}`.slice(0, 128),
    // Use ROCm's UUID format if the GPU has a unique id, and the PCI address otherwise.
    uuid: unique === undefined ? `PCI-${bus}` : `GPU-${unique}`,
    vendor,
    bus,
    ...(driver === undefined ? {} : { driver }),
    ...stateOf(driver),
    ...(isIntegrated === undefined ? {} : { is_integrated: isIntegrated }),
    ...(isUnified ? { is_memory_unified: true } : {}),
    ...(total === undefined ? {} : { memory_total_bytes: total }),
    ...(used === undefined ? {} : { memory_used_bytes: used }),
    ...(total === undefined || used === undefined
      ? {}
      : { memory_free_bytes: Math.max(0, total - used) }),
    ...measurements(files),
  };
}

/** Returns undefined unless the driver is that of AMD or Intel. */
function isIntegratedGpu(driver: string | undefined, bus: string, files: DrmFiles) {
  // Intel's processors have their graphics at this address, and its virtual functions beside it.
  if (driver === 'i915' || driver === 'xe') return bus.startsWith('0000:00:02.');
  if (driver !== 'amdgpu') return undefined;
  // amdgpu_pm.c hides `mem_busy_percent` on APUs and on Vega 10, which has a unique id instead.
  return files.mem_busy_percent === undefined && nameOf(files.unique_id) === undefined;
}

/** Minimum GTT size for an integrated GPU to be treated as a unified-memory compute GPU. */
const unifiedBytesMin = 16 * 2 ** 30;

/**
 * Selects the memory pool to report. An integrated GPU (APU) such as Strix Halo has little VRAM but
 * can map system memory through the GTT, and its driver uses the larger of the two pools for
 * compute. A discrete GPU also has a GTT, but always reports its VRAM here.
 */
function memoryOf(files: DrmFiles, isIntegrated: boolean) {
  const vram = amountOf(files.mem_info_vram_total);
  const gtt = amountOf(files.mem_info_gtt_total) ?? 0;
  const isUnified = isIntegrated && gtt >= unifiedBytesMin && gtt > (vram ?? 0);
  return isUnified
    ? { total: gtt, used: amountOf(files.mem_info_gtt_used), isUnified }
    : { total: vram, used: amountOf(files.mem_info_vram_used), isUnified };
}

const vendorNames = { nvidia: 'NVIDIA', amd: 'AMD', intel: 'Intel' } as const;

function stateOf(driver: string | undefined): Pick<Gpu, 'state' | 'problem'> {
  if (driver !== undefined && !idleDrivers.has(driver)) return { state: 'ok' };
  const problem =
    driver === undefined ? 'no driver is loaded' : `the GPU is bound to the driver ${driver}`;
  return { state: 'no_driver', problem };
}

function measurements(files: DrmFiles): Partial<Gpu> {
  const busy = amountOf(files.gpu_busy_percent);
  const temperature = amountOf(files.temp1_input);
  const watts = microwatts(files.power1_average) ?? microwatts(files.power1_input);
  const limit = microwatts(files.power1_cap);
  const core = parseClockLevels(files.pp_dpm_sclk);
  const memory = parseClockLevels(files.pp_dpm_mclk);
  const clock = core?.current ?? amountOf(files.gt_act_freq_mhz ?? files.act_freq);
  const clockMax = core?.max ?? amountOf(files.gt_max_freq_mhz ?? files.max_freq);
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

/** Parses amdgpu clock levels such as `1: 991Mhz *`. The asterisk marks the current level. */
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
