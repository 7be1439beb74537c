/** The Wake-on-LAN packet, and IPv4 subnet arithmetic. */
import { ipToBytes } from '../../../lib/ip-address.ts';

/** The discard port, which is customary. Network cards ignore the port. */
export const wakePort = 9;

/** Returns the "magic packet": six bytes of 0xff, followed by the MAC address 16 times. */
export function magicPacket(mac: number): Uint8Array {
  const address = Array.from({ length: 6 }, (_, at) => Math.floor(mac / 256 ** (5 - at)) % 256);
  return Uint8Array.from({ length: 6 * 17 }, (_, at) => (at < 6 ? 0xff : (address[at % 6] ?? 0)));
}

/**
 * Returns the broadcast address of a subnet such as `192.168.1.7/24`. Returns undefined unless it is an
 * IPv4 subnet that has one.
 */
export function broadcastAddress(cidr: string): string | undefined {
  const [, address = '', bits] = /^([\d.]+)\/([89]|[12]\d|30)$/.exec(cidr) ?? [];
  const bytes = ipToBytes(address)?.subarray(-4);
  const hostMask = 2 ** (32 - Number(bits)) - 1;
  return (
    bytes && Array.from(bytes, (byte, at) => byte | ((hostMask >>> (24 - 8 * at)) & 0xff)).join('.')
  );
}

/** Whether the address belongs to another machine in the subnet. */
export function isNeighbour(cidr: string, address: string): boolean {
  const [own, bits] = cidr.split('/');
  const broadcast = broadcastAddress(cidr);
  // Exclude an identical address. Many machines have the same one on a local bridge, such as 172.17.0.1
  // for Docker.
  return (
    address !== own &&
    broadcast !== undefined &&
    broadcast === broadcastAddress(`${address}/${bits}`)
  );
}

/**
 * Returns the broadcast addresses at which a sender reaches a sleeping machine. Their prefix lengths may
 * differ, so this applies the test with which the controller has selected the sender.
 */
export function wakeDestinations(
  sleeperCidr: string,
  ownCidrs: readonly string[],
): readonly string[] {
  const shared = ownCidrs.filter((own) => isNeighbour(sleeperCidr, own.split('/')[0] ?? ''));
  return [...new Set(shared.flatMap((own) => broadcastAddress(own) ?? []))];
}
