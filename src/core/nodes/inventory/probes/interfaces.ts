/** Reads the host's network interfaces from sysfs and `ethtool`. */

import { networkInterfaces } from 'node:os';
import { clusterLimits } from '../../../../domain/cluster/limits.ts';
import type { NetworkInterface } from '../../../../domain/nodes/inventory.ts';
import type { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import { runProgram } from '../../../../lib/system/programs.ts';
import {
  interfaceKind,
  parseDefaultInterface,
  parseEthtoolMaxSpeed,
  parseLinkSpeed,
} from '../model/network-link.ts';

const ethtoolTimeoutMs = 5000;

/** Lists the network interfaces, excluding loopback and container interfaces. */
export async function readInterfaces(files: KernelFiles): Promise<NetworkInterface[]> {
  const preferred = parseDefaultInterface((await files.read('proc/net/route')) ?? '');
  const names = (await files.list('sys/class/net')).filter((name) => !/^(lo|veth|ifb)/.test(name));
  const physical = await physicalInterfaces(files);
  // A container host can have hundreds of bridges and taps, so prefer the external interfaces.
  const rank = (name: string) => (name === preferred ? 0 : physical.has(name) ? 1 : 2);
  const chosen = names
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, clusterLimits.devicesPerNodeMax)
    .toSorted();
  const found = await Promise.all(
    chosen.map((name) => readInterface(files, name, name === preferred)),
  );
  // If sysfs is inaccessible (Android), Node can still list the interfaces that have an address.
  return found.length > 0 ? found : addressedInterfaces();
}

/**
 * Returns the physical interfaces that are not stacked on another one. Bridges, VLANs, VPNs, bonds
 * and on-board switch ports are excluded, because their traffic would be counted twice.
 */
export async function physicalInterfaces(files: KernelFiles): Promise<ReadonlySet<string>> {
  const directory = 'sys/class/net';
  const names = await files.list(directory);
  const arePhysical = await Promise.all(
    names.map(async (name) => {
      if (!(await files.exists(`${directory}/${name}/device`))) return false;
      return !(await files.list(`${directory}/${name}`)).some((file) => file.startsWith('lower_'));
    }),
  );
  return new Set(names.filter((_, index) => arePhysical[index]));
}

async function readInterface(
  files: KernelFiles,
  name: string,
  isDefault: boolean,
): Promise<NetworkInterface> {
  const at = (file: string) => `sys/class/net/${name}/${file}`;
  const [speed, state, uevent = '', isWireless, hasDevice] = await Promise.all([
    files.read(at('speed')),
    files.read(at('operstate')),
    files.read(at('uevent')),
    files.exists(at('wireless')),
    files.exists(at('device')),
  ]);
  const kind = interfaceKind({ name, isWireless, hasDevice, uevent });
  const currentMbps = parseLinkSpeed(speed);
  const maxMbps = kind === 'ethernet' ? ((await fastestMode(name)) ?? currentMbps) : undefined;
  return {
    name: name.slice(0, 64),
    kind,
    is_up: state?.trim() === 'up',
    is_default: isDefault,
    addresses: addressesOf(name),
    ...(currentMbps === undefined ? {} : { speed_mbps: currentMbps }),
    ...(maxMbps === undefined ? {} : { speed_max_mbps: maxMbps }),
  };
}

/** Returns the maximum link speed. It never changes, so it is read only at startup. */
async function fastestMode(name: string): Promise<number | undefined> {
  try {
    const stdout = await runProgram('ethtool', [name], {
      timeoutMs: ethtoolTimeoutMs,
      outputBytesMax: 1 << 16,
    });
    return parseEthtoolMaxSpeed(stdout);
  } catch {
    return undefined;
  }
}

function addressesOf(name: string): string[] {
  return (networkInterfaces()[name] ?? []).map(({ address }) => address).slice(0, 32);
}

function addressedInterfaces(): NetworkInterface[] {
  return Object.entries(networkInterfaces())
    .filter(([, addresses]) => addresses?.some(({ internal }) => !internal))
    .slice(0, clusterLimits.devicesPerNodeMax)
    .map(([name]) => ({
      name: name.slice(0, 64),
      kind: 'unknown',
      is_up: true,
      is_default: false,
      addresses: addressesOf(name),
    }));
}
