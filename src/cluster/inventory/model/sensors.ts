import type { MemoryState } from './procfs.ts';
import type { Gpu } from './schemas.ts';
import { amountOf, nameOf, numberOf } from './text-fields.ts';

/** One temperature file of sysfs with what says where it is measured. */
export interface TemperatureSensor {
  /** `x86_pkg_temp`, `coretemp`, `k10temp`, `cpu-thermal`, `nvme` … */
  readonly name: string;
  /** Thousandths of a degree Celsius, as sysfs has them. */
  readonly text: string;
}

/** What measures the processor; others (disks, radios, batteries) count only where none of these is. */
const processorSensor = /cpu|soc|x86_pkg|coretemp|k10temp|zenpower|core|tctl/i;
/** Sensors that are not connected say such things. */
const coldest = -40;
const hottest = 150;

/** The hottest place of the processor, °C with one decimal; undefined when nothing plausible is measured. */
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

/** A folder of `/sys/class/power_supply`. */
export interface PowerSupply {
  readonly type: string;
  readonly capacity?: string;
  readonly status?: string;
  readonly online?: string;
  /** `Device`: the battery of a mouse or a keyboard. */
  readonly scope?: string;
  /** `0`: an empty bay. */
  readonly present?: string;
  /** What it holds when it is full: `energy_full`, or `charge_full`. */
  readonly full?: string;
}

export interface PowerState {
  /** Charge, percent. */
  readonly battery?: number;
  /** Does it run on mains? */
  readonly mains?: boolean;
}

/**
 * Battery and mains; several batteries are as one, each counted by its size. A machine without a battery says
 * nothing: it is on mains, whatever is plugged into its ports.
 */
export function powerOf(supplies: readonly PowerSupply[]): PowerState {
  const own = supplies.filter((supply) => nameOf(supply.scope) !== 'Device');
  const ofType = (type: RegExp) => own.filter((supply) => type.test(supply.type.trim()));
  const batteries = ofType(/^(Battery|UPS)$/).filter(({ present }) => present?.trim() !== '0');
  if (batteries.length === 0) return {};
  const charge = chargeOf(batteries);
  const adapters = ofType(/^(Mains|USB|Wireless)/).map(({ online }) => online?.trim() === '1');
  const isDischarging = batteries.some((battery) => battery.status?.trim() === 'Discharging');
  const knowsMains = adapters.length > 0 || batteries.some(({ status }) => nameOf(status));
  return {
    ...(charge === undefined ? {} : { battery: charge }),
    ...(knowsMains ? { mains: adapters.includes(true) || !isDischarging } : {}),
  };
}

/** Percent, of all of them together. */
function chargeOf(batteries: readonly PowerSupply[]): number | undefined {
  const known = batteries.flatMap(({ capacity, full }) => {
    const charge = amountOf(capacity);
    return charge === undefined ? [] : [{ charge, full: amountOf(full) ?? 0 }];
  });
  if (known.length === 0) return undefined;
  // Where one does not tell its size, all count the same.
  const sizes = known.map(({ full }) => (known.every((each) => each.full > 0) ? full : 1));
  const whole = sizes.reduce((sum, size) => sum + size, 0);
  const held = known.reduce((sum, { charge }, index) => sum + charge * (sizes[index] ?? 0), 0);
  return Math.min(100, Math.round(held / whole));
}

/** The JSON of `termux-battery-status`, for phones whose sysfs is closed to apps. */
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

/** The files of a Jetson's GPU, which is part of the chip and not on a bus: no NVML, no memory of its own. */
export interface TegraFiles {
  /** `load` of its device, thousandths. */
  readonly load?: string | undefined;
  /** `cur_freq` and `max_freq` of its devfreq, Hz. */
  readonly cur_freq?: string | undefined;
  readonly max_freq?: string | undefined;
  /** Of the thermal zone `GPU-therm` or `gpu-thermal`, thousandths of °C. */
  readonly temp?: string | undefined;
}

/** Devices of `/sys/class/devfreq` that are the GPU: Nano and TX1, TX2, Xavier, Orin, and by its own name. */
export const tegraDevice = /(^|\.)(gpu|gm20b|gp10b|gv11b|ga10b)$/;

/** CUDA compute capability by the name of the device, as NVIDIA lists them. */
const capabilities: Readonly<Record<string, string>> = {
  gm20b: '5.3',
  gp10b: '6.2',
  gv11b: '7.2',
  ga10b: '8.7',
};

/**
 * The GPU of a Jetson, after NVIDIA's documentation of its sysfs; no capture of a real one was at hand.
 * @param device its name in `/sys/class/devfreq`, e.g. `17000000.ga10b`
 */
export function parseTegraGpu(
  device: string,
  board: string,
  memory: MemoryState | undefined,
  files: TegraFiles,
): Gpu {
  const load = amountOf(files.load);
  const clock = amountOf(files.cur_freq);
  const clockMax = amountOf(files.max_freq);
  const temperature = amountOf(files.temp);
  const capability = capabilities[tegraDevice.exec(device)?.[2] ?? ''];
  return {
    id: 0,
    model: `${board} GPU`.slice(0, 128),
    // CUDA knows this one only by its number.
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
