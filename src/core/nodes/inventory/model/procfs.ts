/**
 * Parsers for files in `/proc` and related system files: OS release, CPU, memory, network and disk
 * I/O.
 */

import type { MachineProfile } from '../../../../domain/nodes/inventory.ts';
import { amountOf, bytesOf, fieldsOf, nameOf, numberOf } from '../../../../lib/text-fields.ts';

/** Parses `/etc/os-release` (see os-release(5)). */
export function parseOsRelease(text: string): MachineProfile['os'] {
  const pairs = pairsOf(text, '=');
  const value = (name: string) => nameOf(unquoted(pairs.get(name) ?? ''));
  const version = value('VERSION_ID');
  return {
    id: value('ID') ?? 'linux',
    name: value('PRETTY_NAME') ?? value('NAME') ?? 'Linux',
    ...(version === undefined ? {} : { version }),
  };
}

/** Removes os-release's shell quoting: one pair of quotes, and backslash escapes. */
function unquoted(value: string): string {
  const quoted = /^(["'])(.*)\1$/.exec(value);
  return (quoted?.[2] ?? value).replaceAll(/\\(["'$`\\])/g, '$1');
}

/**
 * Looks up a device name in `pci.ids` (pciutils), where vendors start a line and their devices
 * follow, indented by one tab. Returns undefined if the device is not listed.
 * @param vendorId Four hexadecimal digits.
 */
export function pciName(list: string, vendorId: string, deviceId: string): string | undefined {
  if (!/^[0-9a-f]{4}$/.test(vendorId) || !/^[0-9a-f]{4}$/.test(deviceId)) return undefined;
  const start = list.search(new RegExp(`^${vendorId}  `, 'm'));
  if (start < 0) return undefined;
  const below = list.slice(list.indexOf('\n', start));
  const end = below.search(/\n[0-9a-fC]/);
  const section = end < 0 ? below : below.slice(0, end);
  const line = new RegExp(`^\\t${deviceId}  (.+)$`, 'm').exec(section)?.[1];
  // In `Vega 10 XL/XT [Radeon RX Vega 56/64]`, the part in brackets is the marketing name.
  return nameOf(/\[([^\]]+)\]$/.exec(line ?? '')?.[1] ?? line);
}

/**
 * Parses pressure stall information (`/proc/pressure/*`): the percentage of the last 10 s in which
 * some task waited for the resource. Undefined if the kernel does not report it.
 */
export function parsePressure(text: string): number | undefined {
  const percentage = numberOf(/^some .*?\bavg10=(\d+(?:\.\d+)?)/m.exec(text)?.[1]);
  return percentage === undefined ? undefined : Math.min(100, percentage);
}

/** Parses the three load averages in `/proc/loadavg`. */
export function parseLoadAverage(text: string): number[] | undefined {
  const averages = text.split(' ', 3).map(numberOf);
  const found = averages.filter((value) => value !== undefined);
  return found.length === 3 ? found : undefined;
}

export interface MemoryState {
  readonly totalBytes: number;
  /** Memory available to new processes without swapping. */
  readonly availableBytes: number;
  readonly swapTotalBytes: number;
  readonly swapUsedBytes: number;
}

/**
 * Returns the reclaimable size of the ZFS ARC, which the kernel does not count as available memory.
 * The input is `/proc/spl/kstat/zfs/arcstats`, with a name, type and value on each line.
 */
export function parseArcStats(text: string): number {
  const value = (name: string) =>
    amountOf(new RegExp(`^${name}\\s+\\d+\\s+(\\d{1,16})$`, 'm').exec(text)?.[1]) ?? 0;
  return Math.max(0, value('size') - value('c_min'));
}

/**
 * Parses `/proc/meminfo`. Undefined if MemTotal is missing. Kernels before 3.14 lack MemAvailable.
 */
export function parseMeminfo(text: string): MemoryState | undefined {
  const pairs = pairsOf(text, ':');
  const bytes = (name: string) => bytesOf(pairs.get(name)?.replace(/ kB$/, ''), 1024);
  const total = bytes('MemTotal');
  if (total === undefined) return undefined;
  const free = (bytes('MemFree') ?? 0) + (bytes('Buffers') ?? 0) + (bytes('Cached') ?? 0);
  const swapTotal = bytes('SwapTotal') ?? 0;
  return {
    totalBytes: total,
    availableBytes: Math.min(total, bytes('MemAvailable') ?? free),
    swapTotalBytes: swapTotal,
    swapUsedBytes: Math.max(0, swapTotal - (bytes('SwapFree') ?? swapTotal)),
  };
}

/**
 * Returns the PCI address from the `properties` file of an AMD KFD topology node, or undefined for
 * a CPU. `location_id` packs the bus, device and function into 16 bits (see the kernel's
 * `kfd_topology.c`).
 */
export function parseKfdAddress(properties: string): string | undefined {
  const value = (name: string) =>
    amountOf(new RegExp(`^${name} (\\d{1,10})$`, 'm').exec(properties)?.[1]);
  const location = value('location_id');
  const domain = value('domain') ?? 0;
  if (location === undefined || location === 0 || location > 0xffff) return undefined;
  const hex = (number: number, digits: number) => number.toString(16).padStart(digits, '0');
  const device = (location >> 3) & 0x1f;
  return `${hex(domain, 4)}:${hex(location >> 8, 2)}:${hex(device, 2)}.${location & 7}`;
}

/** Cumulative counters of bytes in and out. */
export interface Traffic {
  readonly inBytes: number;
  readonly outBytes: number;
}

/** Counters by device name. */
export type DeviceTraffic = ReadonlyMap<string, Traffic>;

/**
 * Virtual and host-internal interfaces, whose traffic is either counted elsewhere or irrelevant.
 * Used only if the physical interfaces are unknown, as in a container.
 */
const innerInterface =
  /^(lo|veth|docker|br-|br\d|vmbr|virbr|vnet|tap|tun|tailscale|zt|wg|ppp|ifb|dummy|bond|team|cni|flannel|cali)|\.\d+$/;

/**
 * Parses the byte counters of the external interfaces in `/proc/net/dev`.
 * @param physical Names of the physical interfaces. Empty if unknown.
 */
export function parseNetDev(
  text: string,
  physical: ReadonlySet<string> = new Set(),
): DeviceTraffic {
  const found = new Map<string, Traffic>();
  for (const line of text.split('\n')) {
    const colon = line.indexOf(':');
    const name = line.slice(0, colon).trim();
    if (colon < 0 || (physical.size > 0 ? !physical.has(name) : innerInterface.test(name)))
      continue;
    const fields = fieldsOf(line.slice(colon + 1)).map(amountOf);
    const received = fields[0];
    const sent = fields[8];
    if (received === undefined || sent === undefined) continue;
    found.set(name, { inBytes: received, outBytes: sent });
  }
  return found;
}

/** `/proc/diskstats` always counts 512-byte sectors, regardless of the disk's sector size. */
const sectorBytes = 512;
/**
 * Matches whole disks. Partitions and dm, md, loop and zram devices are excluded to avoid double
 * counting.
 */
const wholeDisk = /^([shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)$/;

/** Parses the bytes read (in) and written (out) per disk in `/proc/diskstats`. */
export function parseDiskStats(text: string): DeviceTraffic {
  const found = new Map<string, Traffic>();
  for (const line of text.split('\n')) {
    const fields = fieldsOf(line);
    const [, , name = ''] = fields;
    if (!wholeDisk.test(name)) continue;
    const read = amountOf(fields[5]);
    const written = amountOf(fields[9]);
    if (read === undefined || written === undefined) continue;
    found.set(name, { inBytes: read * sectorBytes, outBytes: written * sectorBytes });
  }
  return found;
}

/**
 * Returns the combined rate of all devices in bytes per second. A device that is new or whose
 * counter was reset is skipped until the next sample. Undefined if no device has two samples.
 */
export function trafficPerSecond(
  before: DeviceTraffic,
  now: DeviceTraffic,
  direction: keyof Traffic,
  elapsedMs: number,
): number | undefined {
  const rates = [...now].flatMap(([name, traffic]) => {
    const rate = ratePerSecond(before.get(name)?.[direction], traffic[direction], elapsedMs);
    return rate === undefined ? [] : [rate];
  });
  return rates.length === 0 ? undefined : rates.reduce((sum, rate) => sum + rate, 0);
}

/** I/O counters of one process, from `/proc/PID/io`. */
export interface ProcessTraffic {
  readonly diskReadBytes: number;
  readonly diskWrittenBytes: number;
}

export function parseProcessIo(text: string): ProcessTraffic | undefined {
  const value = (name: string) =>
    amountOf(new RegExp(`^${name}: (\\d+)$`, 'm').exec(text)?.[1] ?? '');
  const diskReadBytes = value('read_bytes');
  const diskWrittenBytes = value('write_bytes');
  if (diskReadBytes === undefined || diskWrittenBytes === undefined) return undefined;
  return { diskReadBytes, diskWrittenBytes };
}

/** Returns a counter's change per second. Undefined before the second sample or after a reset. */
export function ratePerSecond(
  before: number | undefined,
  now: number | undefined,
  elapsedMs: number,
): number | undefined {
  if (before === undefined || now === undefined || elapsedMs <= 0 || now < before) return undefined;
  return Math.round(((now - before) * 1000) / elapsedMs);
}

/**
 * Parses `/proc/cpuinfo`. Only x86 reports the package and core of each thread; on other
 * architectures every thread counts as a core.
 */
export function parseCpuInfo(text: string): MachineProfile['cpu'] {
  const blocks = text
    .split(/\n\s*\n/)
    .map((block) => pairsOf(block, ':'))
    .filter((pairs) => pairs.has('processor'));
  const packages = new Set<string>();
  const cores = new Set<string>();
  for (const pairs of blocks) {
    const socket = pairs.get('physical id') ?? '0';
    packages.add(socket);
    cores.add(`${socket}/${pairs.get('core id') ?? pairs.get('processor')}`);
  }
  return {
    model: modelOf(text, blocks),
    sockets: packages.size,
    cores: cores.size,
    threads: blocks.length,
  };
}

/**
 * Determines the CPU model. x86 reports a name. ARM reports numeric ids, which are looked up as
 * `lscpu` does; the SoC name after the processor blocks is only a fallback, because it is often
 * missing or outdated. Other architectures use their own field names.
 */
function modelOf(text: string, blocks: readonly ReadonlyMap<string, string>[]): string {
  const [first] = blocks;
  const everything = pairsOf(text, ':');
  const named = ['model name', 'Model Name', 'cpu model', 'uarch', 'cpu']
    .map((field) => first?.get(field))
    // 32-bit ARM reports a generic name such as `ARMv7 Processor rev 4 (v7l)`.
    .find((name) => name !== undefined && !/^(ARM|AArch64)/i.test(name));
  const parts = [...new Set(blocks.map(armPart).filter((part) => part !== undefined))];
  return (
    nameOf(named) ??
    nameOf(parts.map(armName).join(' + ')) ??
    nameOf(everything.get('Hardware')) ??
    nameOf(everything.get('Model')) ??
    nameOf(first?.get('model name')) ??
    'unknown'
  );
}

/** ARM implementer and part names, keyed by their ids in the Main ID Register (MIDR). */
const armImplementers: Readonly<
  Record<string, readonly [string, Readonly<Record<string, string>>]>
> = {
  '0x41': [
    'ARM',
    {
      '0xb36': 'ARM1136',
      '0xb76': 'ARM1176',
      '0xc05': 'Cortex-A5',
      '0xc07': 'Cortex-A7',
      '0xc08': 'Cortex-A8',
      '0xc09': 'Cortex-A9',
      '0xc0d': 'Cortex-A12',
      '0xc0e': 'Cortex-A17',
      '0xc0f': 'Cortex-A15',
      '0xd01': 'Cortex-A32',
      '0xd02': 'Cortex-A34',
      '0xd03': 'Cortex-A53',
      '0xd04': 'Cortex-A35',
      '0xd05': 'Cortex-A55',
      '0xd06': 'Cortex-A65',
      '0xd07': 'Cortex-A57',
      '0xd08': 'Cortex-A72',
      '0xd09': 'Cortex-A73',
      '0xd0a': 'Cortex-A75',
      '0xd0b': 'Cortex-A76',
      '0xd0c': 'Neoverse-N1',
      '0xd0d': 'Cortex-A77',
      '0xd0e': 'Cortex-A76AE',
      '0xd40': 'Neoverse-V1',
      '0xd41': 'Cortex-A78',
      '0xd42': 'Cortex-A78AE',
      '0xd43': 'Cortex-A65AE',
      '0xd44': 'Cortex-X1',
      '0xd46': 'Cortex-A510',
      '0xd47': 'Cortex-A710',
      '0xd48': 'Cortex-X2',
      '0xd49': 'Neoverse-N2',
      '0xd4a': 'Neoverse-E1',
      '0xd4b': 'Cortex-A78C',
      '0xd4c': 'Cortex-X1C',
      '0xd4d': 'Cortex-A715',
      '0xd4e': 'Cortex-X3',
      '0xd4f': 'Neoverse-V2',
      '0xd80': 'Cortex-A520',
      '0xd81': 'Cortex-A720',
      '0xd82': 'Cortex-X4',
      '0xd83': 'Neoverse-V3AE',
      '0xd84': 'Neoverse-V3',
      '0xd85': 'Cortex-X925',
      '0xd87': 'Cortex-A725',
      '0xd8e': 'Neoverse-N3',
    },
  ],
  '0x42': ['Broadcom', { '0x516': 'ThunderX2' }],
  '0x43': ['Cavium', { '0x0a1': 'ThunderX', '0x0af': 'ThunderX2' }],
  '0x46': ['Fujitsu', { '0x001': 'A64FX' }],
  '0x48': ['HiSilicon', { '0xd01': 'Kunpeng-920' }],
  '0x4e': ['NVIDIA', { '0x003': 'Denver 2', '0x004': 'Carmel', '0x010': 'Olympus' }],
  '0x50': ['APM', { '0x000': 'X-Gene' }],
  '0x51': [
    'Qualcomm',
    {
      '0x001': 'Oryon',
      '0x800': 'Kryo 2xx Gold',
      '0x801': 'Kryo 2xx Silver',
      '0x802': 'Kryo 3xx Gold',
      '0x803': 'Kryo 3xx Silver',
      '0x804': 'Kryo 4xx Gold',
      '0x805': 'Kryo 4xx Silver',
      '0xc00': 'Falkor',
    },
  ],
  '0x53': ['Samsung', {}],
  '0x61': [
    'Apple',
    {
      '0x022': 'M1 Icestorm',
      '0x023': 'M1 Firestorm',
      '0x024': 'M1 Pro Icestorm',
      '0x025': 'M1 Pro Firestorm',
      '0x028': 'M1 Max Icestorm',
      '0x029': 'M1 Max Firestorm',
      '0x032': 'M2 Blizzard',
      '0x033': 'M2 Avalanche',
    },
  ],
  '0x6d': ['Microsoft', { '0xd49': 'Azure Cobalt 100' }],
  '0xc0': ['Ampere', { '0xac3': 'Ampere-1', '0xac4': 'Ampere-1a' }],
};

/**
 * Returns a core's implementer and part ids, which can differ within one SoC. Undefined if not ARM.
 */
function armPart(pairs: ReadonlyMap<string, string>): string | undefined {
  const part = pairs.get('CPU part');
  return part === undefined ? undefined : `${pairs.get('CPU implementer') ?? ''} ${part}`;
}

function armName(implementerAndPart: string): string {
  const [implementer = '', part = ''] = implementerAndPart.toLowerCase().split(' ');
  const [implementerName, parts] = armImplementers[implementer] ?? ['ARM', {}];
  return `${implementerName} ${parts[part] ?? `part ${part}`}`;
}

/** Busy and total CPU time since boot in ticks, from the first line of `/proc/stat`. */
export interface CpuTimes {
  readonly busy: number;
  readonly total: number;
}

export function parseCpuTimes(stat: string): CpuTimes | undefined {
  const [label, ...values] = stat.split('\n', 1)[0]?.trim().split(/\s+/) ?? [];
  // The ninth and tenth fields (guest and guest_nice) are already included in user and nice.
  const ticks = values.slice(0, 8).map(amountOf);
  if (label !== 'cpu' || ticks.length < 5 || ticks.includes(undefined)) return undefined;
  const total = ticks.reduce<number>((sum, value) => sum + (value ?? 0), 0);
  const [, , , idle = 0, ioWait = 0] = ticks;
  return { busy: total - idle - ioWait, total };
}

/** Parses `name: value` or `NAME=value` lines into a map. The first occurrence of a name wins. */
function pairsOf(text: string, separator: ':' | '='): ReadonlyMap<string, string> {
  const pairs = new Map<string, string>();
  for (const line of text.split('\n')) {
    const at = line.indexOf(separator);
    if (at <= 0) continue;
    const name = line.slice(0, at).trim();
    if (!pairs.has(name)) pairs.set(name, line.slice(at + 1).trim());
  }
  return pairs;
}
