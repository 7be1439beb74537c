/** Fair-share eviction for bounded resources, and grouping of client addresses by network. */

interface Network<Item> {
  amount: number;
  readonly shares: Set<Share<Item>>;
}

interface Share<Item> {
  amount: number;
  readonly network: Network<Item>;
  /** The amount that each item uses, oldest first. */
  readonly items: Map<Item, number>;
}

/**
 * Accounts for a bounded resource that any client can use, such as connections or memory. Above the
 * limit, it finds the network that uses the most, then the owner in that network who uses the most,
 * and evicts that owner's oldest item. One client therefore cannot starve the others, even by using
 * every address of a network.
 */
export class FairShare<Item> {
  readonly #max: number;
  readonly #ownerMax: number;
  /** Each owner's usage, in the order in which the owners first appeared. */
  readonly #shares = new Map<string, Share<Item>>();
  readonly #owners = new Map<Item, string>();
  readonly #networks = new Map<string, Network<Item>>();
  #amount = 0;

  /** @param ownerMax Limit per owner, regardless of the free capacity. */
  constructor(max: number, ownerMax = max) {
    this.#max = max;
    this.#ownerMax = ownerMax;
  }

  /**
   * Charges `amount` to an item and returns the items to evict, which may include this one. Evicted
   * items are already released.
   * @param owner Must be the same on every call for the same item.
   * @param evicts Which of the selected owner's items go first.
   */
  take(
    owner: string,
    item: Item,
    amount = 1,
    evicts: 'oldest' | 'newest' = 'oldest',
  ): readonly Item[] {
    const share = this.#shares.get(owner) ?? this.#newShare(owner);
    this.#owners.set(item, owner);
    share.items.set(item, (share.items.get(item) ?? 0) + amount);
    share.amount += amount;
    share.network.amount += amount;
    this.#amount += amount;
    const excess: Item[] = [];
    while (this.#amount > this.#max || share.amount > this.#ownerMax) {
      const items = (share.amount > this.#ownerMax ? share : this.#largest()).items.keys();
      const evicted = evicts === 'oldest' ? items.next().value : [...items].at(-1);
      if (evicted === undefined) break;
      this.release(evicted);
      excess.push(evicted);
    }
    return excess;
  }

  /** Releases an item. Idempotent. */
  release(item: Item): void {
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

  /**
   * Returns the usage of the heaviest owner in the network that uses the most. A tie selects the
   * one that appeared last, so that established clients are not evicted.
   */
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

/**
 * Returns the key that identifies a client by address: the IPv4 address, or the /64 prefix for
 * IPv6, since one household has a whole /64.
 */
export function addressGroup(address: string): string {
  // Dual-stack sockets report IPv4 peers as IPv4-mapped addresses.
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
 * Returns the network of an address group: the /24 for IPv4, or for IPv6 the /48 (65,536 /64s) that
 * an ISP may assign to one customer. A key that is not an address is its own network.
 */
export function networkOf(group: string): string {
  if (/^\d+\.\d+\.\d+\.\d+$/.test(group)) return group.replace(/\.\d+$/, '');
  return /^[\da-f]{1,4}(:[\da-f]{1,4}){3}$/i.test(group) ? group.replace(/:[\da-f]+$/i, '') : group;
}
