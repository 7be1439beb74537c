interface Network<Item> {
  amount: number;
  readonly shares: Set<Share<Item>>;
}

interface Share<Item> {
  amount: number;
  readonly network: Network<Item>;
  /** What each item takes, the oldest first. */
  readonly items: Map<Item, number>;
}

/**
 * Something bounded that anybody may take of: connections, memory. Past the bound, who has taken most
 * gives back their oldest, so that nobody alone keeps others out, also not with all addresses of a network.
 */
export class FairShare<Item> {
  readonly #max: number;
  readonly #ownerMax: number;
  /** By whom, in the order in which they came. */
  readonly #shares = new Map<string, Share<Item>>();
  readonly #owners = new Map<Item, string>();
  readonly #networks = new Map<string, Network<Item>>();
  #amount = 0;

  /** @param ownerMax what one may take, however much is left */
  constructor(max: number, ownerMax = max) {
    this.#max = max;
    this.#ownerMax = ownerMax;
  }

  /**
   * Returns the items that have to go, which may be this one; they count no more.
   * @param owner stays the same for an item that takes more than before
   */
  take(owner: string, item: Item, amount = 1): readonly Item[] {
    const share = this.#shares.get(owner) ?? this.#newShare(owner);
    this.#owners.set(item, owner);
    share.items.set(item, (share.items.get(item) ?? 0) + amount);
    share.amount += amount;
    share.network.amount += amount;
    this.#amount += amount;
    const excess: Item[] = [];
    while (this.#amount > this.#max || share.amount > this.#ownerMax) {
      const [oldest] = (share.amount > this.#ownerMax ? share : this.#largest()).items.keys();
      if (oldest === undefined) break;
      this.giveBack(oldest);
      excess.push(oldest);
    }
    return excess;
  }

  /** It takes nothing any more. Idempotent. */
  giveBack(item: Item): void {
    const owner = this.#owners.get(item);
    const share = owner === undefined ? undefined : this.#shares.get(owner);
    if (owner === undefined || share === undefined) return;
    const amount = share.items.get(item) ?? 0;
    share.items.delete(item);
    share.amount -= amount;
    share.network.amount -= amount;
    this.#amount -= amount;
    this.#owners.delete(item);
    if (share.items.size > 0) return;
    this.#shares.delete(owner);
    share.network.shares.delete(share);
    if (share.network.shares.size === 0) this.#networks.delete(networkOf(owner));
  }

  /** Of the network that has most. Among equals who came last: those before did no wrong. */
  #largest(): Share<Item> {
    let network: Network<Item> = { amount: 0, shares: new Set() };
    for (const other of this.#networks.values())
      if (other.amount >= network.amount) network = other;
    let largest: Share<Item> = { amount: 0, items: new Map(), network };
    for (const share of network.shares) if (share.amount >= largest.amount) largest = share;
    return largest;
  }

  #newShare(owner: string): Share<Item> {
    const name = networkOf(owner);
    const network = this.#networks.get(name) ?? { amount: 0, shares: new Set() };
    const share: Share<Item> = { amount: 0, items: new Map(), network };
    network.shares.add(share);
    this.#networks.set(name, network);
    this.#shares.set(owner, share);
    return share;
  }
}

/** Who an IP address stands for: a home has one IPv4 address, but 2^64 of IPv6, and those count as one. */
export function addressGroup(address: string): string {
  // How a socket that takes both families writes 192.0.2.1.
  if (address.startsWith('::ffff:') && address.includes('.')) return address.slice(7);
  if (!address.includes(':')) return address;
  const [head = '', tail = ''] = address.split('::');
  const start = head.split(':');
  const missing = address.includes('::') ? 8 - start.length - tail.split(':').length : 0;
  return [...start, ...Array<string>(Math.max(0, missing)).fill('0'), ...tail.split(':')]
    .slice(0, 4)
    .join(':');
}

/**
 * The network of such a group: what a provider gives to one customer (a /48 of IPv6, which has 65,536 homes;
 * a /24 of IPv4). Who is no address is a network of their own.
 */
export function networkOf(group: string): string {
  if (/^\d+\.\d+\.\d+\.\d+$/.test(group)) return group.replace(/\.\d+$/, '');
  return /^[\da-f]{1,4}(:[\da-f]{1,4}){3}$/i.test(group) ? group.replace(/:[\da-f]+$/i, '') : group;
}
