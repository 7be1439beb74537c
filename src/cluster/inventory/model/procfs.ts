import type { MachineProfile } from './schemas.ts';
import { amountOf, bytesOf, fieldsOf, nameOf, numberOf, pairsOf } from './text-fields.ts';

/** The system as `/etc/os-release` names it (os-release(5)). */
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

/** Shell quoting as os-release allows it: one pair of quotes, backslash before `"$\` and backquote. */
function unquoted(value: string): string {
  const quoted = /^(["'])(.*)\1$/.exec(value);
  return (quoted?.[2] ?? value).replaceAll(/\\(["'$`\\])/g, '$1');
}

/**
 * The name of a device in the list `pci.ids` (pciutils): vendors at the start of a line, devices below
 * them after one tab. Undefined when it is not in the list.
 * @param vendorId four hexadecimal digits
 */
export function pciName(list: string, vendorId: string, deviceId: string): string | undefined {
  if (!/^[0-9a-f]{4}$/.test(vendorId) || !/^[0-9a-f]{4}$/.test(deviceId)) return undefined;
  const start = list.search(new RegExp(`^${vendorId}  `, 'm'));
  if (start < 0) return undefined;
  const below = list.slice(list.indexOf('\n', start));
  const end = below.search(/\n[0-9a-fC]/);
  const section = end < 0 ? below : below.slice(0, end);
  const line = new RegExp(`^\\t${deviceId}  (.+)$`, 'm').exec(section)?.[1];
  // `Vega 10 XL/XT [Radeon RX Vega 56/64]`: what is in brackets is the name on the box.
  return nameOf(/\[([^\]]+)\]$/.exec(line ?? '')?.[1] ?? line);
}

/**
 * Pressure stall information (`/proc/pressure/*`): the share of the last 10 s, in percent, in which
 * something waited for the resource. Undefined where the kernel does not tell.
 */
export function parsePressure(text: string): number | undefined {
  const share = numberOf(/^some .*?\bavg10=(\d+(?:\.\d+)?)/m.exec(text)?.[1]);
  return share === undefined ? undefined : Math.min(100, share);
}

/** The three averages of `/proc/loadavg`. */
export function parseLoadAverage(text: string): number[] | undefined {
  const averages = text.split(' ', 3).map(numberOf);
  const found = averages.filter((value) => value !== undefined);
  return found.length === 3 ? found : undefined;
}

export interface MemoryState {
  readonly totalBytes: number;
  /** What new work can have without swapping. */
  readonly availableBytes: number;
  readonly swapTotalBytes: number;
  readonly swapUsedBytes: number;
}

/**
 * What the cache of ZFS gives back when others need memory: the kernel does not count it as available.
 * `/proc/spl/kstat/zfs/arcstats`: lines of name, type and value.
 */
export function parseArcStats(text: string): number {
  const value = (name: string) =>
    amountOf(new RegExp(`^${name}\\s+\\d+\\s+(\\d{1,16})$`, 'm').exec(text)?.[1]) ?? 0;
  return Math.max(0, value('size') - value('c_min'));
}

/** `/proc/meminfo`; undefined when it has no total. Kernels before 3.14 do not tell what is available. */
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
 * The PCI address of a GPU in the topology of AMD's compute driver, of its `properties`: `location_id` is
 * bus, device and function in 16 bits (kernel: `kfd_topology.c`). Undefined for a CPU.
 */
export function parseKfdAddress(properties: string): string | undefined {
  const value = (name: string) =>
    amountOf(new RegExp(`^${name} (\\d{1,10})$`, 'm').exec(properties)?.[1]);
  const [location, domain = 0] = [value('location_id'), value('domain')];
  if (location === undefined || location === 0 || location > 0xffff) return undefined;
  const hex = (number: number, digits: number) => number.toString(16).padStart(digits, '0');
  const device = (location >> 3) & 0x1f;
  return `${hex(domain, 4)}:${hex(location >> 8, 2)}:${hex(device, 2)}.${location & 7}`;
}

/** Two counters that only grow: bytes in and out since the start. */
export interface Traffic {
  readonly inBytes: number;
  readonly outBytes: number;
}

/** That of each device, by its name. */
export type DeviceTraffic = ReadonlyMap<string, Traffic>;

/**
 * What is behind another interface, or inside the machine: it would be counted twice, or for nothing. Only
 * where nobody says which interfaces are cards, as in a container.
 */
const innerInterface =
  /^(lo|veth|docker|br-|br\d|vmbr|virbr|vnet|tap|tun|tailscale|zt|wg|ppp|ifb|dummy|bond|team|cni|flannel|cali)|\.\d+$/;

/**
 * Bytes over the interfaces to the outside, of `/proc/net/dev`.
 * @param cards names of those that are hardware; none: not known
 */
export function parseNetDev(text: string, cards: ReadonlySet<string> = new Set()): DeviceTraffic {
  const found = new Map<string, Traffic>();
  for (const line of text.split('\n')) {
    const colon = line.indexOf(':');
    const name = line.slice(0, colon).trim();
    if (colon < 0 || (cards.size > 0 ? !cards.has(name) : innerInterface.test(name))) continue;
    const fields = fieldsOf(line.slice(colon + 1)).map(amountOf);
    const received = fields[0];
    const sent = fields[8];
    if (received === undefined || sent === undefined) continue;
    found.set(name, { inBytes: received, outBytes: sent });
  }
  return found;
}

/** Sectors are 512 bytes in `/proc/diskstats`, whatever the disk uses. */
const sectorBytes = 512;
/** Whole disks: what stands on top of them (partitions, dm, md, loop, zram) would be counted twice. */
const wholeDisk = /^([shv]d[a-z]+|xvd[a-z]+|nvme\d+n\d+|mmcblk\d+)$/;

/** Bytes read from (in) and written to (out) the disks, of `/proc/diskstats`. */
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
 * What all devices together moved per second. One that came since, or whose counter began anew, counts from
 * the next look on. Undefined where there is none to compare.
 */
export function trafficPerSecond(
  before: DeviceTraffic,
  now: DeviceTraffic,
  way: keyof Traffic,
  elapsedMs: number,
): number | undefined {
  const rates = [...now].flatMap(([name, traffic]) => {
    const rate = ratePerSecond(before.get(name)?.[way], traffic[way], elapsedMs);
    return rate === undefined ? [] : [rate];
  });
  return rates.length === 0 ? undefined : rates.reduce((sum, rate) => sum + rate, 0);
}

/** What a process itself moved, of `/proc/PID/io`. */
export interface ProcessTraffic {
  readonly diskReadBytes: number;
  readonly diskWrittenBytes: number;
  /**
   * Read and written, but not from or to a disk: an estimate of the network traffic. Files read from the
   * page cache and pipes are in it.
   */
  readonly otherBytes: number;
}

export function parseProcessIo(text: string): ProcessTraffic | undefined {
  const value = (name: string) =>
    amountOf(new RegExp(`^${name}: (\\d+)$`, 'm').exec(text)?.[1] ?? '');
  const read = value('rchar');
  const written = value('wchar');
  const diskReadBytes = value('read_bytes');
  const diskWrittenBytes = value('write_bytes');
  if (read === undefined || written === undefined) return undefined;
  if (diskReadBytes === undefined || diskWrittenBytes === undefined) return undefined;
  const otherBytes = Math.max(0, read - diskReadBytes) + Math.max(0, written - diskWrittenBytes);
  return { diskReadBytes, diskWrittenBytes, otherBytes };
}

/** Change per second of a counter; undefined before the second look, or when it began anew. */
export function ratePerSecond(
  before: number | undefined,
  now: number | undefined,
  elapsedMs: number,
): number | undefined {
  if (before === undefined || now === undefined || elapsedMs <= 0 || now < before) return undefined;
  return Math.round(((now - before) * 1000) / elapsedMs);
}

/**
 * The processors as `/proc/cpuinfo` tells of them. x86 names package and core of every thread; others do
 * not, and there every thread counts as a core.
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
 * x86 names every processor. ARM gives numbers, which are looked up as `lscpu` does; the chip of a board
 * stands below the processors, if at all, and is often that of an older board. Others have their own words.
 */
function modelOf(text: string, blocks: readonly ReadonlyMap<string, string>[]): string {
  const [first] = blocks;
  const everything = pairsOf(text, ':');
  const named = ['model name', 'Model Name', 'cpu model', 'uarch', 'cpu']
    .map((field) => first?.get(field))
    // 32-bit ARM: `ARMv7 Processor rev 4 (v7l)`, whatever it is.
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

/** Who makes ARM processors, and which, by the numbers in their identification register (MIDR). */
const armMakers: Readonly<Record<string, readonly [string, Readonly<Record<string, string>>]>> = {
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

/** Maker and part, as a phone has several of; undefined: it is no ARM processor. */
function armPart(pairs: ReadonlyMap<string, string>): string | undefined {
  const part = pairs.get('CPU part');
  return part === undefined ? undefined : `${pairs.get('CPU implementer') ?? ''} ${part}`;
}

function armName(makerAndPart: string): string {
  const [implementer = '', part = ''] = makerAndPart.toLowerCase().split(' ');
  const [maker, parts] = armMakers[implementer] ?? ['ARM', {}];
  return `${maker} ${parts[part] ?? `part ${part}`}`;
}

/** Busy and total CPU time since the start, in ticks, of the first line of `/proc/stat`. */
export interface CpuTimes {
  readonly busy: number;
  readonly total: number;
}

export function parseCpuTimes(stat: string): CpuTimes | undefined {
  const [label, ...values] = stat.split('\n', 1)[0]?.trim().split(/\s+/) ?? [];
  // guest and guest_nice, the ninth and tenth, are part of user and nice.
  const ticks = values.slice(0, 8).map(amountOf);
  if (label !== 'cpu' || ticks.length < 5 || ticks.includes(undefined)) return undefined;
  const total = ticks.reduce<number>((sum, value) => sum + (value ?? 0), 0);
  const [, , , idle = 0, ioWait = 0] = ticks;
  return { busy: total - idle - ioWait, total };
}
