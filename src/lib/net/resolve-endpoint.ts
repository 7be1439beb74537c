/** Resolves `host:port` strings and chooses the address that a node advertises. */
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { MusterError, toMusterError } from '../errors.ts';
import type { Endpoint } from '../ports/network.ts';

/**
 * Resolves `host`, `host:port`, `[v6]:port` or a bare IPv6 address to all of its endpoints.
 * @throws INVALID_ARGUMENT, or UNAVAILABLE if the name cannot be resolved.
 */
export async function resolveEndpoints(
  text: string,
  defaultPort: number,
): Promise<readonly Endpoint[]> {
  const [, bracketed, plain, digits] = /^(?:\[([^\]]+)\]|([^:]+))(?::(\d+))?$/.exec(text) ?? [];
  const host = isIP(text) === 6 ? text : (bracketed ?? plain);
  const port = isIP(text) === 6 || digits === undefined ? defaultPort : Number(digits);
  if (host === undefined || port < 1 || port > 65_535) {
    throw new MusterError('INVALID_ARGUMENT', `${text} is not a valid address`, {
      suggestion: 'write HOST or HOST:PORT, and IPv6 addresses as [ADDRESS]:PORT',
    });
  }
  if (isIP(host) !== 0) return [{ host, port }];
  try {
    const found = await lookup(host, { all: true });
    return found.map(({ address }) => ({ host: address, port }));
  } catch (error) {
    throw toMusterError(error);
  }
}

/**
 * Returns the address at which peers can reach a socket bound to `host`. For a wildcard address,
 * this is the first private address, or else any external address, or else loopback.
 */
export function advertisedHost(host: string): string {
  if (host !== '0.0.0.0' && host !== '::') return host;
  const family = host === '::' ? 'IPv6' : 'IPv4';
  const candidates = Object.values(networkInterfaces())
    .flatMap((addresses) => addresses ?? [])
    .filter((address) => !address.internal && address.family === family)
    .map(({ address }) => address);
  const isPrivate = (address: string) =>
    /^(10\.|192\.168\.|172\.(1[6-9]|2\d|3[01])\.|f[cd])/.test(address);
  const loopback = host === '::' ? '::1' : '127.0.0.1';
  return candidates.find(isPrivate) ?? candidates[0] ?? loopback;
}
