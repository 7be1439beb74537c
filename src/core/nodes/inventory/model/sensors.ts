/** Interprets sysfs readings of temperature sensors, power supplies and Jetson (Tegra) GPUs. */

import type { Gpu } from '../../../../domain/nodes/inventory.ts';
import { lookUp } from '../../../../lib/pick.ts';
import { amountOf, nameOf, numberOf } from '../../../../lib/text-fields.ts';
import type { MemoryState } from './procfs.ts';

/** A sysfs temperature reading and the name of its sensor. */
export interface TemperatureSensor {
  /** `x86_pkg_temp`, `coretemp`, `k10temp`, `cpu-thermal`, `acpitz` … */
  readonly name: string;
  /** The file contents, in thousandths of a degree Celsius. */
  readonly text: string;
}

/** Matches CPU sensors. Other sensors (boards, radios, batteries) are used only if none matches. */
const processorSensor = /cpu|soc|x86_pkg|coretemp|k10temp|zenpower|core|tctl/i;
/** Plausible range in °C. Disconnected sensors report values outside it. */
const coldest = -40;
const hottest = 150;

/**
 * Returns the highest CPU temperature in °C with one decimal, or undefined if no reading is
 * plausible.
 */
export function hottestOf(sensors: readonly TemperatureSensor[]): number | undefined {
  const measured = sensors.flatMap(({ name, text }) => {
    const degrees = (numberOf(text) ?? Number.NaN) / 1000;
    return degrees > coldest && degrees < hottest ? [{ name, degrees }] : [];
  });
  const processor = measured.filter(({ name }) => processorSensor.test(name));
  const counted = processor.length > 0 ? processor : measured;
  if (counted.length === 0) return undefined;
  return Math.round(10 * Math.max(...counted.map(({ degrees }) => degrees))) / 10;
}

/** The files of one directory in `/sys/class/power_supply`. */
export interface PowerSupply {
  readonly type: string;
  readonly capacity?: string;
  readonly status?: string;
  readonly online?: string;
  /** `Device` for the battery of a peripheral such as a mouse or keyboard. */
  readonly scope?: string;
  /** `0` for an empty battery bay. */
  readonly present?: string;
  /** Capacity when full, from `energy_full` or `charge_full`. */
  readonly full?: string;
}

export interface PowerState {
  /** Battery charge in percent. */
  readonly battery?: number;
  /** True if the machine runs on mains power. */
  readonly mains?: boolean;
}

/**
 * Returns the battery charge and mains state. Multiple batteries are weighted by capacity. The
 * result is empty for a machine without a battery, because such a machine is on mains power
 * regardless of what its power supplies report.
 */
export function powerOf(supplies: readonly PowerSupply[]): PowerState {
  const systemSupplies = supplies.filter((supply) => nameOf(supply.scope) !== 'Device');
  const ofType = (type: RegExp) => systemSupplies.filter((supply) => type.test(supply.type.trim()));
  const batteries = ofType(/^(Battery|UPS)$/).filter(({ present }) => present?.trim() !== '0');
  if (batteries.length === 0) return {};
  const charge = chargeOf(batteries);
  // A USB supply with a programmable voltage is online with the value 2.
  const adapters = ofType(/^(Mains|USB|Wireless)/).flatMap(({ online }) => amountOf(online) ?? []);
  const statuses = batteries.flatMap(({ status }) => nameOf(status) ?? []);
  const isSupplied = statuses.length > 0 && !statuses.includes('Discharging');
  const knowsMains = adapters.length > 0 || statuses.length > 0;
  return {
    ...(charge === undefined ? {} : { battery: charge }),
    ...(knowsMains ? { mains: adapters.some((online) => online > 0) || isSupplied } : {}),
  };
}

/** Returns the combined charge in percent. */
function chargeOf(batteries: readonly PowerSupply[]): number | undefined {
  const known = batteries.flatMap(({ capacity, full }) => {
    const charge = amountOf(capacity);
    return charge === undefined ? [] : [{ charge, full: amountOf(full) ?? 0 }];
  });
  if (known.length === 0) return undefined;
  // If any battery does not report its capacity, weight them all equally.
  const sizes = known.map(({ full }) => (known.every((each) => each.full > 0) ? full : 1));
  const whole = sizes.reduce((sum, size) => sum + size, 0);
  const held = known.reduce((sum, { charge }, index) => sum + charge * (sizes[index] ?? 0), 0);
  return Math.min(100, Math.round(held / whole));
}

/**
 * Parses the JSON output of `termux-battery-status`, for phones on which apps cannot read sysfs.
 */
export function parseTermuxBattery(text: string): PowerState {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value !== 'object' || value === null) return {};
    const battery =
      'percentage' in value && typeof value.percentage === 'number' ? value.percentage : undefined;
    const plugged = 'plugged' in value && typeof value.plugged === 'string' ? value.plugged : null;
    return {
      ...(battery === undefined ? {} : { battery: Math.min(100, Math.max(0, battery)) }),
      ...(plugged === null ? {} : { mains: plugged !== 'UNPLUGGED' }),
    };
  } catch {
    return {};
  }
}

/**
 * Sysfs files of a Jetson GPU. It is integrated in the SoC, with no PCI bus, NVML or dedicated
 * memory.
 */
export interface TegraFiles {
  /** The device's `load` file, in thousandths. */
  readonly load?: string | undefined;
  /** The devfreq `cur_freq` and `max_freq` files, in Hz. */
  readonly cur_freq?: string | undefined;
  readonly max_freq?: string | undefined;
  /** Temperature of the `GPU-therm` or `gpu-thermal` zone, in thousandths of °C. */
  readonly temp?: string | undefined;
}

/** Matches GPUs in `/sys/class/devfreq`: the generic name, Nano and TX1, TX2, Xavier and Orin. */
export const tegraDevice = /(^|\.)(gpu|gm20b|gp10b|gv11b|ga10b)$/;

/** CUDA compute capability by chip, as listed by NVIDIA: Nano and TX1, TX2, Xavier and Orin. */
const capabilities: Readonly<Record<string, string>> = {
  tegra210: '5.3',
  tegra186: '6.2',
  tegra194: '7.2',
  tegra234: '8.7',
};

/**
 * Parses a Jetson GPU. Based on NVIDIA's sysfs documentation; not verified against real hardware.
 * @param chips The device tree's `compatible` strings. The GPU's own name is often only `17000000.gpu`.
 */
export function parseTegraGpu(
  chips: string,
  board: string,
  memory: MemoryState | undefined,
  files: TegraFiles,
): Gpu {
  const load = amountOf(files.load);
  const clock = amountOf(files.cur_freq);
  const clockMax = amountOf(files.max_freq);
  const temperature = amountOf(files.temp);
  const capability = lookUp(capabilities, /nvidia,(tegra\d+)/.exec(chips)?.[1]);
  return {
    id: 0,
    model: `${board} GPU`.slice(0, 128),
    // CUDA identifies this GPU only by its index.
    uuid: 'TEGRA-0',
    vendor: 'nvidia',
    state: 'ok',
    is_memory_unified: true,
    ...(memory === undefined
      ? {}
      : {
          memory_total_bytes: memory.totalBytes,
          memory_used_bytes: memory.totalBytes - memory.availableBytes,
          memory_free_bytes: memory.availableBytes,
        }),
    ...(load === undefined ? {} : { utilization: Math.min(100, load / 10) }),
    ...(clock === undefined ? {} : { clock_mhz: Math.round(clock / 1e6) }),
    ...(clockMax === undefined ? {} : { clock_max_mhz: Math.round(clockMax / 1e6) }),
    ...(temperature === undefined ? {} : { temperature: Math.round(temperature / 100) / 10 }),
    ...(capability === undefined ? {} : { compute_capability: capability }),
  };
}
