/** Uses sysfs to decide whether a network interface is connected to a LAN. */
import { readdir, readFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';

/** The sysfs directory in which Linux lists network interfaces. */
export const interfaceDirectory = '/sys/class/net';
const multicastFlag = 0x1000;
const pointToPointFlag = 0x10;
/** Device types in `uevent` whose traffic stays within the machine or a tunnel. */
const tunnelTypes = /^DEVTYPE=(vxlan|wireguard|gre|ipip|geneve|wwan)$/m;

/**
 * Name prefixes used by container engines and tunnels. Fallback for when sysfs has no information.
 */
export const virtualInterfaceNames =
  /^(docker|br-|veth|virbr|vmnet|vboxnet|cni|flannel|cali|lxc|lxd|podman|tun|tap|utun|wg|tailscale|zt|awdl|llw)/;

/**
 * Returns the reason why an interface is not connected to a LAN, or null if it is. A bridge
 * qualifies if it has a physical NIC as a port, as on hypervisors. The bridges of container engines
 * have none.
 * @param mac The interface's MAC address. If sysfs shows a different address, it describes another
 *   network namespace, and the interface is judged by its name instead.
 */
export async function whyNotLanInterface(
  name: string,
  mac: string,
  directory = interfaceDirectory,
): Promise<string | null> {
  const read = (file: string) => readText(join(directory, name, file));
  const list = (file: string) => listNames(join(directory, name, file));

  const address = await read('address');
  if (address?.trim() !== mac)
    return virtualInterfaceNames.test(name) ? 'the interface name suggests a virtual device' : null;
  const flags = Number.parseInt((await read('flags')) ?? '', 16);
  if ((flags & pointToPointFlag) !== 0) return 'the interface is a tunnel';
  if ((flags & multicastFlag) === 0) return 'the interface does not support multicast';
  if ((await read('tun_flags')) !== undefined) return 'the interface is a tunnel';
  if (tunnelTypes.test((await read('uevent')) ?? '')) return 'the interface is a tunnel';
  if ((await list('bridge')).length > 0) {
    const ports = await list('brif');
    const devices = await Promise.all(
      ports.map((port) => listNames(join(directory, port, 'device'))),
    );
    return devices.some((files) => files.length > 0)
      ? null
      : 'the interface is a bridge without a physical NIC';
  }
  return (await list('brport')).length > 0 ? 'the interface is a bridge port' : null;
}

/**
 * Returns why other machines cannot reach this local address, or null if it should be reachable.
 */
export async function whyUnreachable(address: string): Promise<string | null> {
  for (const [name, found = []] of Object.entries(networkInterfaces())) {
    const match = found.find((each) => each.address === address);
    if (match === undefined) continue;
    const reason = await whyNotLanInterface(name, match.mac);
    return reason === null ? null : `the address is on ${name}, and ${reason}`;
  }
  return 'the address does not belong to this machine';
}

async function readText(path: string): Promise<string | undefined> {
  return readFile(path, 'utf8').catch(() => undefined);
}

async function listNames(path: string): Promise<readonly string[]> {
  return readdir(path).catch(() => []);
}
