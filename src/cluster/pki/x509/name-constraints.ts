import { BlockList, isIPv4, isIPv6 } from 'node:net';
import { homeDomains, isWithin } from '../model/certificates.ts';
import type { x509Library } from './library.ts';

/**
 * What the cluster CA may vouch for: names in the cluster's domain, `localhost`, names that mean something
 * only within one network, and addresses that are not routed on the internet. Whoever trusts this CA in a
 * browser does not thereby trust it, or a thief of its key, with any site on the internet.
 */
const nameConstraintsOid = '2.5.29.30';

/** Loopback, RFC 1918, RFC 6598 (carrier and overlay networks), link-local; the same for IPv6. */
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

/** May a certificate of the cluster CA name this IP address? */
export function isPermittedAddress(address: string): boolean {
  // One list per family: an IPv4 address in IPv6 form has 16 bytes, which no IPv4 constraint permits.
  if (isIPv4(address)) return listIPv4.check(address, 'ipv4');
  return isIPv6(address) && listIPv6.check(address, 'ipv6');
}

/** The critical extension that says so (RFC 5280, 4.2.1.10), which the library does not write. */
export function nameConstraints(
  x509: Awaited<ReturnType<typeof x509Library>>,
  domains: readonly string[],
) {
  const others = domains.filter((domain) => !homeDomains.some((home) => isWithin(domain, home)));
  const names = [...new Set([...others, 'localhost', ...homeDomains])].map((name) =>
    der(tags.dnsName, Buffer.from(name, 'ascii')),
  );
  const networks = [...permittedIPv4, ...permittedIPv6].map(([network, prefix]) => {
    // A general name is tag, length (both one byte), value.
    const address = Buffer.from(new x509.GeneralName('ip', network).rawData).subarray(2);
    return der(tags.ipAddress, address, mask(address.length, prefix));
  });
  const permitted = [...names, ...networks].map((base) => der(tags.sequence, base));
  const value = der(tags.sequence, der(tags.permittedSubtrees, ...permitted));
  return new x509.Extension(nameConstraintsOid, true, value);
}

const tags = { sequence: 0x30, permittedSubtrees: 0xa0, dnsName: 0x82, ipAddress: 0x87 } as const;

/** Tag, length, value (X.690). */
function der(tag: number, ...contents: readonly Uint8Array[]): Buffer {
  const body = Buffer.concat(contents);
  const size = body.length;
  const header =
    size < 0x80 ? [size] : size < 0x100 ? [0x81, size] : [0x82, size >> 8, size & 0xff];
  return Buffer.concat([Buffer.from([tag, ...header]), body]);
}

/** `prefix` one bits, then zeros. */
function mask(sizeBytes: number, prefix: number): Uint8Array {
  return Uint8Array.from({ length: sizeBytes }, (_, i) => {
    const ones = Math.min(8, Math.max(0, prefix - 8 * i));
    return 0xff & (0xff00 >> ones);
  });
}
