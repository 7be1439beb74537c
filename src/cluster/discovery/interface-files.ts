import { readdir, readFile } from 'node:fs/promises';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';

/** Where Linux tells of interfaces. */
export const interfaceDirectory = '/sys/class/net';
const multicastFlag = 0x1000;
const pointToPointFlag = 0x10;
/** Kinds that the kernel writes into `uevent`; what they carry stays within the machine or a tunnel. */
const innerTypes = /^DEVTYPE=(vxlan|wireguard|gre|ipip|geneve|wwan)$/m;

/** Names that container engines and tunnels give, for where the kernel does not say what an interface is. */
export const innerNames =
  /^(docker|br-|veth|virbr|vmnet|vboxnet|cni|flannel|cali|lxc|lxd|podman|tun|tap|utun|wg|tailscale|zt|awdl|llw)/;

/**
 * Why this interface does not reach a local network; null when it does. A bridge counts when a real card
 * is plugged into it, as on hosts of virtual machines; those of container engines have none.
 * @param mac of the interface: sysfs may show another network namespace than the one we are in
 */
export async function whyNotReal(
  name: string,
  mac: string,
  directory = interfaceDirectory,
): Promise<string | null> {
  const read = (file: string) => readText(join(directory, name, file));
  const list = (file: string) => listNames(join(directory, name, file));

  const address = await read('address');
  if (address?.trim() !== mac)
    return innerNames.test(name) ? 'its name is that of an inner one' : null;
  const flags = Number.parseInt((await read('flags')) ?? '', 16);
  if ((flags & pointToPointFlag) !== 0) return 'it is a tunnel';
  if ((flags & multicastFlag) === 0) return 'it has no multicast';
  if ((await read('tun_flags')) !== undefined) return 'it is a tunnel';
  if (innerTypes.test((await read('uevent')) ?? '')) return 'it is a tunnel';
  if ((await list('bridge')).length > 0) {
    const ports = await list('brif');
    const devices = await Promise.all(
      ports.map((port) => listNames(join(directory, port, 'device'))),
    );
    return devices.some((files) => files.length > 0) ? null : 'it is a bridge without a card';
  }
  return (await list('brport')).length > 0 ? 'it is plugged into a bridge' : null;
}

/** Why other machines do not reach this address of ours; null when they should. */
export async function whyUnreachable(address: string): Promise<string | null> {
  for (const [name, found = []] of Object.entries(networkInterfaces())) {
    const own = found.find((each) => each.address === address);
    if (own === undefined) continue;
    const reason = await whyNotReal(name, own.mac);
    return reason === null ? null : `it is on ${name}, and ${reason}`;
  }
  return 'it is no address of this machine';
}

async function readText(path: string): Promise<string | undefined> {
  return readFile(path, 'utf8').catch(() => undefined);
}

async function listNames(path: string): Promise<readonly string[]> {
  return readdir(path).catch(() => []);
}
