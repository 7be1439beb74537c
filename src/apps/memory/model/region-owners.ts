/** The owners of regions and their quota accounts. */

/** The memory usage that counts against one quota. */
interface Account {
  bytes: number;
}

/** An owner of regions. */
export interface RegionOwner {
  /** The name that AUTH returns. Null for an unauthenticated connection. */
  readonly name: string | null;
  readonly account: Account;
  /** The owner whose account is charged instead of this owner's, if any. */
  readonly chargedTo: RegionOwner | null;
  readonly number: number;
  /** Reference count of regions and connections. The owner is removed when it reaches 0. */
  referenceCount: number;
}

/**
 * A client connection. Regions with a connection lease are freed when their `RegionUser`
 * disconnects.
 */
export interface RegionUser {
  owner: RegionOwner;
  readonly number: number;
  /** Keys of the regions whose lease ends with this connection. May include stale keys. */
  keys: number[];
}

/** A reference-counted table of the owners that have regions or connections. */
export class RegionOwners {
  readonly #byNumber: (RegionOwner | null)[] = [];
  readonly #byName = new Map<string, RegionOwner>();
  /** All unauthenticated clients share one account. */
  readonly #anonymous: Account = { bytes: 0 };
  readonly #freeNumbers: number[] = [];
  #userCount = 0;

  /**
   * Registers a connection. Pass the result to `Regions.closed` when the connection closes.
   * @param name Null for an unauthenticated client, whose regions end with the connection.
   */
  newUser(name: string | null): RegionUser {
    this.#userCount = (this.#userCount + 1) >>> 0;
    return { owner: this.acquire(name), number: this.#userCount, keys: [] };
  }

  /** Sets the connection's identity after AUTH. The connection must not have any regions yet. */
  rename(user: RegionUser, name: string): void {
    const before = user.owner;
    user.owner = this.acquire(name);
    this.release(before);
  }

  /**
   * Returns the owner with this name, and adds a reference for one region or connection.
   * @param from For a backup, the region's primary node. The backup counts against that node's
   *   quota instead of the quota of `name`.
   */
  acquire(name: string | null, from: string | null = null): RegionOwner {
    const key = keyOf(name, from);
    const existing = key === null ? undefined : this.#byName.get(key);
    if (existing) {
      existing.referenceCount += 1;
      return existing;
    }
    const chargedTo = from === null ? null : this.acquire(from);
    const number = this.#freeNumbers.pop() ?? this.#byNumber.length;
    const account = chargedTo?.account ?? (name === null ? this.#anonymous : { bytes: 0 });
    const owner = { name, account, chargedTo, number, referenceCount: 1 };
    this.#byNumber[number] = owner;
    if (key !== null) this.#byName.set(key, owner);
    return owner;
  }

  release(owner: RegionOwner): void {
    owner.referenceCount -= 1;
    if (owner.referenceCount > 0) return;
    this.#byNumber[owner.number] = null;
    this.#freeNumbers.push(owner.number);
    const key = keyOf(owner.name, owner.chargedTo?.name ?? null);
    if (key !== null) this.#byName.delete(key);
    if (owner.chargedTo !== null) this.release(owner.chargedTo);
  }

  at(number: number): RegionOwner | null {
    return this.#byNumber[number] ?? null;
  }
}

function keyOf(name: string | null, from: string | null): string | null {
  return from === null ? name : `${from}\n${name}`;
}
