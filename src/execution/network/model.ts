/**
 * The address from which Muster connects to a workload on behalf of a client whose own address it cannot use.
 *
 * Servers trust clients by address: PostgreSQL's image trusts loopback, Postfix relays mail for the addresses
 * and subnets of its own interfaces, and Tomcat accepts forwarding headers from private and link-local
 * ranges. The address is therefore in none of these ranges, and is never assigned to an interface.
 */
import { ipToBytes } from '../../lib/ip-address.ts';

/** The IPv4 dummy address (RFC 7600) and an IPv6 discard-only address (RFC 6666). No real host has them. */
export const clientAddress = { ipv4: '192.0.0.8', ipv6: '100::8' } as const;

/** The firewall mark of sockets that have the real address of a client, and the number of their table. */
export const clientMark = 0x4d55;

/** Returns the client's IPv4 address, unless a workload would take it for one of its own. */
export function presentableAddress(address = ''): string | undefined {
  const plain = address.replace(/^::ffff:/, '');
  return /^(?!0|127\.)[\d.]+$/.test(plain) && ipToBytes(plain)?.length === 4 ? plain : undefined;
}

/** From linux/netlink.h and linux/rtnetlink.h. */
const linux = {
  AF_INET: 2,
  AF_INET6: 10,
  RTM_NEWROUTE: 24,
  NLM_F_REQUEST: 1,
  NLM_F_REPLACE: 0x100,
  NLM_F_CREATE: 0x400,
  RT_TABLE_LOCAL: 255,
  RTPROT_STATIC: 4,
  RT_SCOPE_HOST: 254,
  RTN_LOCAL: 2,
  RTA_DST: 1,
  RTA_OIF: 4,
  RTA_PREFSRC: 7,
} as const;
const loopbackIndex = 1;
const headerBytes = 16;

/**
 * Encodes `ip route replace local CLIENT dev lo src SERVER` as a little-endian netlink message, so that `ip`
 * need not be installed. Without `src`, a UDP server that listens on all addresses would reply from the
 * client's address, and the client's socket would drop the reply.
 */
export function localRouteRequest(client: string, server: string): Uint8Array {
  const bytesOf = (address: string) => [...(ipToBytes(address) ?? [])];
  const attribute = (type: number, value: number[]) => [4 + value.length, 0, type, 0, ...value];
  const body = [
    // A `struct rtmsg`.
    ...(client.includes(':') ? [linux.AF_INET6, 128, 0, 0] : [linux.AF_INET, 32, 0, 0]),
    ...[linux.RT_TABLE_LOCAL, linux.RTPROT_STATIC, linux.RT_SCOPE_HOST, linux.RTN_LOCAL],
    ...[0, 0, 0, 0],
    ...attribute(linux.RTA_DST, bytesOf(client)),
    ...attribute(linux.RTA_PREFSRC, bytesOf(server)),
    ...attribute(linux.RTA_OIF, [loopbackIndex, 0, 0, 0]),
  ];
  const message = new Uint8Array(headerBytes + body.length);
  const header = new DataView(message.buffer);
  header.setUint32(0, message.length, true);
  header.setUint16(4, linux.RTM_NEWROUTE, true);
  header.setUint16(6, linux.NLM_F_REQUEST | linux.NLM_F_REPLACE | linux.NLM_F_CREATE, true);
  message.set(body, headerBytes);
  return message;
}

/** The network between a namespace and its slirp4netns. It hides the same addresses of a LAN. */
export interface Egress {
  readonly range: string;
  /** The address at which slirp4netns forwards DNS queries to the host's resolver. */
  readonly resolver: string;
}

/** RFC 6890 reserves 192.0.0.0/24, so no LAN uses it. Its lower half contains `clientAddress`. */
export const egress: Egress = { range: '192.0.0.128/25', resolver: '192.0.0.131' };
