/** Distinguishes the clients on the LAN or a VPN from those on the internet. */
import { BlockList, isIPv6 } from 'node:net';
import { networkInterfaces } from 'node:os';
import { isPermittedAddress } from '../../../cluster/membership/pki/x509/name-constraints.ts';
import type { Clock } from '../../../lib/ports/clock.ts';

/** How long the networks of this machine are cached. Providers change IPv6 prefixes. */
const refreshMs = 10_000;
/** A shorter prefix would cover more than one LAN (RFC 4291, 2.5.4). */
const lanPrefixBits = 64;

export class LocalClients {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #interfaces: typeof networkInterfaces;
  #own = new BlockList();
  #expiresAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'now'>, interfaces = networkInterfaces) {
    this.#clock = clock;
    this.#interfaces = interfaces;
  }

  /**
   * Whether the address is private, belongs to this machine, or is in one of its IPv6 networks, whose
   * addresses are public even at home. A public IPv4 subnet does not count, because a hosting provider shares
   * it between customers.
   */
  includes(scopedAddress: string): boolean {
    const [address = ''] = scopedAddress.split('%', 1);
    if (isPermittedAddress(address)) return true;
    if (this.#clock.now() >= this.#expiresAtMs) this.#refresh();
    return this.#own.check(address, isIPv6(address) ? 'ipv6' : 'ipv4');
  }

  #refresh(): void {
    this.#expiresAtMs = this.#clock.now() + refreshMs;
    this.#own = new BlockList();
    for (const { address, cidr } of Object.values(this.#interfaces()).flatMap((all = []) => all)) {
      const bits = Number(cidr?.split('/')[1] ?? 128);
      if (isIPv6(address)) this.#own.addSubnet(address, Math.max(bits, lanPrefixBits), 'ipv6');
      else this.#own.addAddress(address);
    }
  }
}
