/**
 * Decides what the setting `bind` means.
 *
 * The default, 0.0.0.0, stands for all IPv4 addresses and the private IPv6 ones. IPv4 is usually behind NAT,
 * and link-local and unique local addresses are similarly private. A global IPv6 address would unexpectedly
 * expose a server to the internet, so only `::` includes it.
 */
import type { ListenOptions, Server, Socket } from 'node:net';
import { networkInterfaces } from 'node:os';

const defaultBind = '0.0.0.0';

/** Whether a server on `bind` serves this address. A UDP server knows only its client's, and tests that. */
export function servesAddress(bind: string, address: string): boolean {
  return bind !== defaultBind || !/^[23][\da-f]{3}:/i.test(address);
}

/** The address to pass to the kernel. The server must then apply `servesAddress`. */
export function socketAddressOf(bind: string): string {
  if (bind !== defaultBind) return bind;
  const own = Object.values(networkInterfaces()).flat();
  return own.some((it) => it?.family === 'IPv6') ? '::' : bind;
}

/** A dual-stack socket reports an IPv4 peer as `::ffff:192.0.2.1`. */
export function unmapped(address: string): string {
  return address.replace(/^::ffff:(?=\d+\.)/, '');
}

/** Like `server.listen`. Other `connection` listeners get the socket of an excluded address destroyed. */
export function listenOn<Kind extends Server>(
  server: Kind,
  options: ListenOptions & { readonly host: string },
): Kind {
  return server
    .prependListener('connection', (socket: Socket) => {
      if (!servesAddress(options.host, socket.localAddress ?? '')) socket.destroy();
    })
    .listen({ ...options, host: socketAddressOf(options.host) });
}
