/**
 * Socket activation for the memory server. The daemon listens on its port but accepts nothing, so the first
 * clients wait in the kernel's backlog until the server has inherited the sockets.
 */
import { closeSync } from 'node:fs';
import { isIP } from 'node:net';
import { freePort, isPortTaken } from '../../execution/network/free-port.ts';
import { hasConnection, ipv4, ipv6, listenAt } from '../../execution/network/namespace-sockets.ts';
import { toMusterError } from '../../lib/errors.ts';
import { defaultMemoryPort, type MemoryListenAddress, type ReservedPort } from './ports.ts';

/** Returns the address for plain and TLS clients on this machine, and any other address, for TLS only. */
export function listenHostsOf(host: string): readonly [local: string, ...remote: string[]] {
  return host.startsWith('127.') ? [host] : ['127.0.0.1', host];
}

/** Selects the port to listen on, or 0 for any. Rejects with UNAVAILABLE if the configured port is in use. */
export async function portFor({ host, port }: MemoryListenAddress): Promise<number> {
  const candidate = port ?? defaultMemoryPort;
  // Test the port first. The server uses SO_REUSEPORT, so instead of failing, it would silently
  // share a port that another program of the same user listens on.
  const isTaken = candidate !== 0 && (await isPortTaken(host, candidate));
  if (!isTaken) return candidate;
  if (port === null) return 0;
  throw toMusterError(Object.assign(new Error('taken'), { code: 'EADDRINUSE', port }));
}

/** Returns undefined if only the server can bind the address, as with a low port. Rejects like `portFor`. */
export async function reservePort(address: MemoryListenAddress): Promise<ReservedPort | undefined> {
  const { host } = address;
  if (process.platform !== 'linux' || isIP(host) === 0) return undefined;
  const port = (await portFor(address)) || (await freePort(host));
  const hosts = listenHostsOf(host);
  const sockets = hosts.flatMap(
    (one) => listenAt((isIP(one) === 4 ? ipv4 : ipv6)(port, one)) ?? [],
  );
  const close = () => {
    for (const fd of sockets.splice(0)) closeSync(fd);
  };
  if (sockets.length === hosts.length)
    return { port, sockets, hasClient: () => sockets.some(hasConnection), close };
  close();
  return undefined;
}
