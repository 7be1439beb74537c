/** Parsing and formatting of IP addresses and `host:port` pairs. */

/** A node's UDP and TCP address. `host` is an IP address, never a host name. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

/**
 * Parses an IP address into 4 or 16 bytes, as in Go's `net.IP`. Returns undefined if it is invalid.
 */
export function ipToBytes(host: string): Uint8Array | undefined {
  return host.includes(':') ? ipv6ToBytes(host) : ipv4ToBytes(host);
}

function ipv4ToBytes(host: string): Uint8Array | undefined {
  const parts = host.split('.');
  if (parts.length !== 4 || !parts.every((part) => /^\d{1,3}$/.test(part) && Number(part) <= 255)) {
    return undefined;
  }
  return Uint8Array.from(parts, Number);
}

function ipv6ToBytes(host: string): Uint8Array | undefined {
  const [head = '', tail, ...more] = host.split('::');
  if (more.length > 0) return undefined;
  const left = groupsOf(head);
  const right = tail === undefined ? [] : groupsOf(tail);
  if (left === undefined || right === undefined) return undefined;
  const missing = 8 - left.length - right.length;
  if (tail === undefined ? missing !== 0 : missing < 1) return undefined;
  const groups = [...left, ...Array.from({ length: missing }, () => 0), ...right];
  return Uint8Array.from(groups.flatMap((group) => [group >> 8, group & 0xff]));
}

function groupsOf(text: string): readonly number[] | undefined {
  if (text === '') return [];
  const groups: number[] = [];
  const parts = text.split(':');
  for (const [index, part] of parts.entries()) {
    if (index === parts.length - 1 && part.includes('.')) {
      const [a, b, c, d] = ipv4ToBytes(part) ?? [];
      if (a === undefined || b === undefined || c === undefined || d === undefined) {
        return undefined;
      }
      groups.push((a << 8) | b, (c << 8) | d);
    } else if (/^[\da-f]{1,4}$/i.test(part)) {
      groups.push(Number.parseInt(part, 16));
    } else {
      return undefined;
    }
  }
  return groups;
}

/** Formats an IP address of 4 or 16 bytes. IPv4-mapped IPv6 addresses are formatted as IPv4. */
export function ipToText(bytes: Uint8Array): string | undefined {
  if (bytes.length === 4) return bytes.join('.');
  if (bytes.length !== 16) return undefined;
  const isMapped =
    bytes.subarray(0, 10).every((byte) => byte === 0) && bytes[10] === 0xff && bytes[11] === 0xff;
  if (isMapped) return bytes.subarray(12).join('.');
  const groups = Array.from({ length: 8 }, (_, i) =>
    (((bytes[2 * i] ?? 0) << 8) | (bytes[2 * i + 1] ?? 0)).toString(16),
  );
  return shorten(groups);
}

/**
 * Normalises an IP address: strips the zone and unmaps IPv4-mapped addresses. Undefined if invalid.
 */
export function canonicalAddress(text: string): string | undefined {
  const [host = ''] = text.split('%', 1);
  const bytes = ipToBytes(host);
  const canonical = bytes && ipToText(bytes);
  // Reject leading zeros, because some programs parse `010.0.0.1` as octal.
  return host.includes(':') || canonical === host ? canonical : undefined;
}

/** Writes the longest run of zero groups as `::`. */
function shorten(groups: readonly string[]): string {
  let best = { start: 0, length: 0 };
  for (let start = 0; start < groups.length; start++) {
    let length = 0;
    while (groups[start + length] === '0') length += 1;
    if (length > best.length) best = { start, length };
  }
  if (best.length < 2) return groups.join(':');
  const head = groups.slice(0, best.start).join(':');
  return `${head}::${groups.slice(best.start + best.length).join(':')}`;
}

/** Parses `host:port` or `[v6]:port`. Returns undefined for anything else. */
export function splitHostPort(text: string): Address | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(text);
  const [, ipv6, name, digits] = match ?? [];
  const isHost = ipv6 === undefined || (ipv6.includes(':') && ipToBytes(ipv6) !== undefined);
  const host = isHost ? (ipv6 ?? name) : undefined;
  const port = Number(digits);
  return host !== undefined && port <= 65_535 ? { host, port } : undefined;
}

/** `host:port`, with brackets around IPv6. */
export function addressText({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Whether a canonical address is in 127.0.0.0/8 or is ::1. */
export function isLoopback(address: string): boolean {
  return address.startsWith('127.') || address === '::1';
}

/** Matches a host name, IPv4 address or bracketed IPv6 address, followed by a port. */
const addressPattern =
  /^(?:[A-Za-z0-9](?:[A-Za-z0-9.-]{0,252})|\[[0-9A-Fa-f:.]{2,45}\]):[0-9]{1,5}$/;

/** Returns true for `host:port` with a port from 1 to 65535. */
export function isServerAddress(text: string): boolean {
  return addressPattern.test(text) && (splitHostPort(text)?.port ?? 0) >= 1;
}

/** Converts a host name or an IP address to `host:port`. Text that has a port is returned unchanged. */
export function withDefaultPort(text: string, port: number): string {
  if (splitHostPort(text)) return text;
  return addressText({ host: text.replace(/^\[|\]$/g, ''), port });
}

export interface AddressRange {
  readonly bytes: Uint8Array;
  readonly prefixBits: number;
}

/** Parses an IP address or a CIDR range. Undefined if invalid. */
export function parseAddressRange(text: string): AddressRange | undefined {
  const [, address = '', prefix] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text.trim()) ?? [];
  const bytes = ipToBytes(canonicalAddress(address) ?? '');
  if (!bytes) return undefined;
  const prefixBits = Number(prefix ?? 8 * bytes.length);
  return prefixBits <= 8 * bytes.length ? { bytes, prefixBits } : undefined;
}

/** Whether a canonical address is in the range. */
export function isInAddressRange(address: string, { bytes, prefixBits }: AddressRange): boolean {
  const own = ipToBytes(address);
  return (
    own?.length === bytes.length &&
    own.every((byte, index) => {
      const hostBits = Math.min(8, Math.max(0, 8 * (index + 1) - prefixBits));
      return (byte ^ (bytes[index] ?? 0)) >> hostBits === 0;
    })
  );
}
