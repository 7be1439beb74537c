/**
 * Reads the host's static hardware and software profile, and detects whether it runs in a
 * container.
 */

import { constants } from 'node:fs';
import { access } from 'node:fs/promises';
import { cpus, release, totalmem } from 'node:os';
import { join } from 'node:path';
import { consentPath } from '../../../../cluster/install/model/firewall.ts';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { MachineProfile } from '../../../../domain/nodes/inventory.ts';
import { succeeds } from '../../../../lib/errors.ts';
import type { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import { serviceUids } from '../../../../lib/system/service-users.ts';
import { bytesOf, nameOf } from '../../../../lib/text-fields.ts';
import { boardOf, virtualizationOf } from '../model/platform-detection.ts';
import { parseCpuInfo, parseOsRelease } from '../model/procfs.ts';
import { readInterfaces } from './interfaces.ts';
import { memoryNow } from './live-metrics.ts';

/**
 * Reads the machine profile from a few dozen small files, and from `ethtool` if it is installed.
 */
export async function readMachineProfile(
  files: KernelFiles,
  path: string,
): Promise<MachineProfile> {
  const read = (file: string) => files.read(file);
  const [osRelease, cpuInfo, vendor, product, deviceTree, hypervisor] = await Promise.all(
    [
      'etc/os-release',
      'proc/cpuinfo',
      'sys/class/dmi/id/sys_vendor',
      'sys/class/dmi/id/product_name',
      'proc/device-tree/model',
      'sys/hypervisor/type',
    ].map(read),
  );
  const kernel = nameOf(await read('proc/sys/kernel/osrelease')) ?? release();
  const container = await containerOf(files);
  const facts = { kernel, vendor, product, deviceTree, hypervisor, cpuInfo, container };
  const virtualization = virtualizationOf(facts);
  const board = boardOf({ deviceTree, vendor, product });
  const memory = memoryNow(files);
  return {
    os: osRelease === undefined ? unnamedSystem() : parseOsRelease(osRelease),
    kernel,
    cpu: cpuOf(cpuInfo),
    memory_bytes: memory?.totalBytes ?? totalmem(),
    swap_bytes: memory?.swapTotalBytes ?? 0,
    disks: await readDisks(files),
    interfaces: await readInterfaces(files),
    ...(virtualization === undefined ? {} : { virtualization }),
    ...(board === undefined ? {} : { board }),
    tools: [...(await findTools(path)), ...(await activeFirewalls(files))],
  };
}

/**
 * The firewalls' own commands need root, so this reads files that every user can see. `opens-ports` means
 * that the node may change the firewall.
 */
async function activeFirewalls(files: KernelFiles): Promise<string[]> {
  const opensPorts =
    process.getuid?.() === serviceUids.daemon && (await files.exists(consentPath.slice(1)));
  const hasUfw = /^ENABLED=yes/m.test((await files.read('etc/ufw/ufw.conf')) ?? '');
  const hasFirewalld = await files.exists(
    'etc/systemd/system/multi-user.target.wants/firewalld.service',
  );
  return [
    ...(hasUfw ? ['ufw'] : []),
    ...(hasFirewalld ? ['firewalld'] : []),
    ...(opensPorts ? ['opens-ports'] : []),
  ];
}

function unnamedSystem(): MachineProfile['os'] {
  return { id: process.platform, name: process.platform, version: release() };
}

/** Parses `/proc/cpuinfo`, and falls back to `os.cpus()`. */
function cpuOf(cpuInfo: string | undefined): MachineProfile['cpu'] {
  const parsed = parseCpuInfo(cpuInfo ?? '');
  if (parsed.threads > 0) return parsed;
  const known = cpus();
  const model = nameOf(known[0]?.model) ?? 'unknown';
  return { model, sockets: 1, cores: known.length, threads: known.length };
}

type Disk = MachineProfile['disks'][number];

/** Sysfs always counts 512-byte sectors, regardless of the disk's sector size. */
const sectorBytes = 512;
/** Optical, floppy, network and raw flash devices, MMC boot areas, and individual NVMe paths. */
const notADisk = /^(sr|fd|nbd|mtdblock|mmcblk\d+(boot|rpmb|gp)|nvme\d+c\d+n)/;

/** Lists the physical disks. */
async function readDisks(files: KernelFiles): Promise<Disk[]> {
  const names = (await files.list('sys/block')).filter((name) => !notADisk.test(name));
  const paths = await Promise.all(names.map((name) => multipathOf(files, name)));
  const disks = await Promise.all(
    names
      .filter((_, index) => paths[index] === undefined || paths.indexOf(paths[index]) === index)
      .map((name) => readDisk(files, name)),
  );
  return disks.filter((disk) => disk !== undefined).slice(0, clusterLimits.devicesPerNodeMax);
}

/**
 * Returns the multipath device that a disk belongs to, if any. Such a disk is listed once per path.
 */
async function multipathOf(files: KernelFiles, name: string): Promise<string | undefined> {
  for (const holder of await files.list(`sys/block/${name}/holders`)) {
    if ((await files.read(`sys/block/${holder}/dm/uuid`))?.startsWith('mpath-')) return holder;
  }
  return undefined;
}

async function readDisk(files: KernelFiles, name: string): Promise<Disk | undefined> {
  // Composite and memory-backed volumes (LVM, RAID, ZFS, loop) have no `device` entry.
  if (!(await files.exists(`sys/block/${name}/device`))) return undefined;
  const read = (file: string) => files.read(`sys/block/${name}/${file}`);
  const [size, model, boardName, rotational] = await Promise.all(
    ['size', 'device/model', 'device/name', 'queue/rotational'].map(read),
  );
  const sizeBytes = bytesOf(size, sectorBytes);
  if (sizeBytes === undefined || sizeBytes === 0) return undefined;
  const named = nameOf(model) ?? nameOf(boardName);
  return {
    name: name.slice(0, 64),
    ...(named === undefined ? {} : { model: named }),
    size_bytes: sizeBytes,
    kind: diskKind(name, rotational),
  };
}

function diskKind(name: string, rotational: string | undefined): string {
  if (name.startsWith('nvme')) return 'nvme';
  if (name.startsWith('mmcblk')) return 'sd';
  if (/^(vd|xvd)/.test(name)) return 'virtual';
  return rotational?.trim() === '1' ? 'hdd' : 'ssd';
}

/** Runtimes and tools that tasks can require by name. Each installed one becomes a node tag. */
export const knownTools = [
  'bash',
  'blender',
  'bwrap',
  'cargo',
  'cmake',
  'docker',
  'ffmpeg',
  'gcc',
  'git',
  'go',
  'java',
  'make',
  'node',
  'nvcc',
  'nvidia-smi',
  'ollama',
  'podman',
  'python3',
  'qemu-system-aarch64',
  'qemu-system-x86_64',
  'rocm-smi',
  'rsync',
  'ruby',
  'tar',
  'uv',
] as const;

/** Returns the known tools that are executable in the directories of `path`. Runs none of them. */
async function findTools(path: string): Promise<string[]> {
  const directories = [...new Set(path.split(':'))].filter((directory) =>
    directory.startsWith('/'),
  );
  const found = await Promise.all(knownTools.map((tool) => isIn(directories, tool)));
  return knownTools.filter((_, index) => found[index]);
}

async function isIn(directories: readonly string[], tool: string): Promise<boolean> {
  for (const directory of directories) {
    const isExecutable = await succeeds(access(join(directory, tool), constants.X_OK));
    if (isExecutable) return true;
  }
  return false;
}

/** Returns the container runtime, such as `docker`, or undefined if no container is detected. */
export async function containerOf(files: KernelFiles): Promise<string | undefined> {
  const runtime = await files.read('run/systemd/container');
  if (runtime !== undefined) return runtime;
  if (await files.exists('.dockerenv')) return 'docker';
  return (await files.exists('run/.containerenv')) ? 'podman' : undefined;
}

/**
 * Returns true in a Docker or Podman container on an engine network, where every interface is one
 * end of a veth pair. With the host network, physical interfaces or the engine's bridges are
 * visible.
 */
export async function hasContainerNetwork(files: KernelFiles): Promise<boolean> {
  if (!['docker', 'podman'].includes(await containerOf(files))) return false;
  const names = (await files.list('sys/class/net')).filter((name) => name !== 'lo');
  const areVeths = await Promise.all(names.map((name) => isVeth(files, name)));
  return names.length > 0 && !areVeths.includes(false);
}

async function isVeth(files: KernelFiles, name: string): Promise<boolean> {
  const read = (file: string) => files.read(`sys/class/net/${name}/${file}`);
  const [index, otherEnd, uevent = ''] = await Promise.all(
    ['ifindex', 'iflink', 'uevent'].map(read),
  );
  // A veth links to another interface. So does a macvlan, but that has an address on the real
  // network, so exclude it by its DEVTYPE.
  return index !== otherEnd && !uevent.includes('DEVTYPE=');
}
