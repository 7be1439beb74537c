/** The X.509 name constraints that limit which names and addresses the cluster CA may certify. */
import { BlockList, isIPv4, isIPv6 } from 'node:net';
import { homeDomains, isWithin } from '../../../../lib/domain-name.ts';
import type { x509Library } from './library.ts';

/**
 * Name constraints of the cluster CA. It may sign only for the cluster domain, `localhost`, local
 * network names and non-routable addresses. A browser that trusts the CA therefore cannot be
 * deceived about any internet site, even if the CA key is stolen.
 */
const nameConstraintsOid = '2.5.29.30';

/**
 * Loopback, RFC 1918, RFC 6598 (carrier and overlay networks) and link-local, with IPv6
 * equivalents.
 */
const permittedIPv4 = [
  ['127.0.0.0', 8],
  ['10.0.0.0', 8],
  ['172.16.0.0', 12],
  ['192.168.0.0', 16],
  ['100.64.0.0', 10],
  ['169.254.0.0', 16],
] as const;
const permittedIPv6 = [
  ['::1', 128],
  ['fc00::', 7],
  ['fe80::', 10],
] as const;

const listIPv4 = new BlockList();
for (const [network, prefix] of permittedIPv4) listIPv4.addSubnet(network, prefix, 'ipv4');
const listIPv6 = new BlockList();
for (const [network, prefix] of permittedIPv6) listIPv6.addSubnet(network, prefix, 'ipv6');

/** Returns true if the cluster CA may include this IP address in a certificate. */
export function isPermittedAddress(address: string): boolean {
  // Use one list per family: an IPv4-mapped IPv6 address has 16 bytes and matches no IPv4
  // constraint.
  if (isIPv4(address)) return listIPv4.check(address, 'ipv4');
  return isIPv6(address) && listIPv6.check(address, 'ipv6');
}

/**
 * Encodes the critical name constraints extension (RFC 5280, 4.2.1.10) by hand, because the X.509
 * library does not support it.
 */
export function nameConstraints(
  x509: Awaited<ReturnType<typeof x509Library>>,
  domains: readonly string[],
) {
  const others = domains.filter((domain) => !homeDomains.some((home) => isWithin(domain, home)));
  const names = [...new Set([...others, 'localhost', ...homeDomains])].map((name) =>
    der(tags.dnsName, Buffer.from(name, 'ascii')),
  );
  const networks = [...permittedIPv4, ...permittedIPv6].map(([network, prefix]) => {
    // Skip the one-byte tag and one-byte length of the GeneralName.
    const address = Buffer.from(new x509.GeneralName('ip', network).rawData).subarray(2);
    return der(tags.ipAddress, address, mask(address.length, prefix));
  });
  const permitted = [...names, ...networks].map((base) => der(tags.sequence, base));
  const value = der(tags.sequence, der(tags.permittedSubtrees, ...permitted));
  return new x509.Extension(nameConstraintsOid, true, value);
}

const tags = { sequence: 0x30, permittedSubtrees: 0xa0, dnsName: 0x82, ipAddress: 0x87 } as const;

/** Encodes a DER tag, length and value (X.690). */
function der(tag: number, ...contents: readonly Uint8Array[]): Buffer {
  const body = Buffer.concat(contents);
  const size = body.length;
  const header =
    size < 0x80 ? [size] : size < 0x100 ? [0x81, size] : [0x82, size >> 8, size & 0xff];
  return Buffer.concat([Buffer.from([tag, ...header]), body]);
}

/** Returns a network mask of `prefix` one bits followed by zeros. */
function mask(sizeBytes: number, prefix: number): Uint8Array {
  return Uint8Array.from({ length: sizeBytes }, (_, i) => {
    const ones = Math.min(8, Math.max(0, prefix - 8 * i));
    return 0xff & (0xff00 >> ones);
  });
}
