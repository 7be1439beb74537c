import { execFile } from 'node:child_process';
import { networkInterfaces } from 'node:os';
import { promisify } from 'node:util';
import { limits } from '../../../lib/limits.ts';
import type { KernelFiles } from '../../../lib/linux/kernel-files.ts';
import {
  interfaceKind,
  parseDefaultInterface,
  parseEthtoolMaxSpeed,
  parseLinkSpeed,
} from '../model/network-link.ts';
import type { NetworkInterface } from '../model/schemas.ts';

const run = promisify(execFile);
const ethtoolMs = 5000;

/** The network interfaces of this machine, those of containers and the loopback left out. */
export async function readInterfaces(files: KernelFiles): Promise<NetworkInterface[]> {
  const preferred = parseDefaultInterface((await files.read('proc/net/route')) ?? '');
  const names = (await files.list('sys/class/net')).filter((name) => !/^(lo|veth|ifb)/.test(name));
  const cards = await networkCards(files);
  // A host of many containers has hundreds of bridges and taps: what leads out of it comes first.
  const rank = (name: string) => (name === preferred ? 0 : cards.has(name) ? 1 : 2);
  const chosen = names
    .toSorted((a, b) => rank(a) - rank(b))
    .slice(0, limits.devicesPerNodeMax)
    .toSorted();
  const found = await Promise.all(
    chosen.map((name) => readInterface(files, name, name === preferred)),
  );
  // Where sysfs is closed to us (Android), Node still knows those with an address.
  return found.length > 0 ? found : addressedInterfaces();
}

/**
 * The interfaces that are hardware, and stand on no other: bridges, VLANs, VPNs and bonds carry the same
 * bytes again, and so do the ports of a switch on the board.
 */
export async function networkCards(files: KernelFiles): Promise<ReadonlySet<string>> {
  const directory = 'sys/class/net';
  const names = await files.list(directory);
  const areCards = await Promise.all(
    names.map(async (name) => {
      if (!(await files.exists(`${directory}/${name}/device`))) return false;
      return !(await files.list(`${directory}/${name}`)).some((file) => file.startsWith('lower_'));
    }),
  );
  return new Set(names.filter((_, index) => areCards[index]));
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
  const now = parseLinkSpeed(speed);
  const most = kind === 'ethernet' ? ((await fastestMode(name)) ?? now) : undefined;
  return {
    name: name.slice(0, 64),
    kind,
    is_up: state?.trim() === 'up',
    is_default: isDefault,
    addresses: addressesOf(name),
    ...(now === undefined ? {} : { speed_mbps: now }),
    ...(most === undefined ? {} : { speed_max_mbps: most }),
  };
}

/** Asked once when the node starts: what a card can do does not change. */
async function fastestMode(name: string): Promise<number | undefined> {
  try {
    const { stdout } = await run('ethtool', [name], { timeout: ethtoolMs, maxBuffer: 1 << 16 });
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
    .slice(0, limits.devicesPerNodeMax)
    .map(([name]) => ({
      name: name.slice(0, 64),
      kind: 'unknown',
      is_up: true,
      is_default: false,
      addresses: addressesOf(name),
    }));
}
