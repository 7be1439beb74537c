/** Determines the client of a request, which may have passed through `gateway.trusted_proxies`. */

import {
  type AddressRange,
  canonicalAddress,
  isInAddressRange,
  splitHostPort,
} from '../../../lib/ip-address.ts';
import { fieldsOf, type RequestHead } from './http1.ts';

export interface RequestClient {
  readonly address: string;
  readonly isSecure: boolean;
  /**
   * With `unknown`, a trusted proxy has reported no usable client. `address` is then the proxy's own, and the
   * request must not count as local.
   */
  readonly kind: 'direct' | 'forwarded' | 'unknown';
}

/** Bounds the work for one request. Behind more trusted proxies than this, the client is unknown. */
const hopsMax = 16;

/**
 * Each proxy appends its own peer to `X-Forwarded-For`, so the client is the rightmost entry that is not
 * trusted. The client may have forged everything to the left of it.
 * @param peer The other end of the connection.
 */
export function clientOf(
  { lines }: Pick<RequestHead, 'lines'>,
  peer: Omit<RequestClient, 'kind'>,
  trusted: readonly AddressRange[],
): RequestClient {
  const isTrusted = (address = '') => trusted.some((range) => isInAddressRange(address, range));
  if (trusted.length === 0 || !isTrusted(canonicalAddress(peer.address)))
    return { address: peer.address, isSecure: peer.isSecure, kind: 'direct' };
  const fields = fieldsOf(lines);
  const entriesOf = (header: string) =>
    fields
      .flatMap(([name, value]) => (name === header ? value.split(',') : []))
      .slice(-hopsMax - 1)
      .map((entry) => entry.trim());
  const address = entriesOf('x-forwarded-for')
    .map((entry) => canonicalAddress(entry) ?? canonicalAddress(splitHostPort(entry)?.host ?? ''))
    .findLast((entry) => !isTrusted(entry));
  const scheme = entriesOf('x-forwarded-proto').at(-1);
  return {
    address: address ?? peer.address,
    // Traefik reports `wss` for a WebSocket.
    isSecure: scheme === undefined ? peer.isSecure : /^(https|wss)$/i.test(scheme),
    kind: address === undefined ? 'unknown' : 'forwarded',
  };
}
