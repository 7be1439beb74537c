/** Whose regions are counted together. */
interface Account {
  bytes: number;
}

/** Who regions belong to. */
export interface RegionOwner {
  /** As AUTH says it; null: somebody on one connection. */
  readonly name: string | null;
  readonly account: Account;
  /** In whose account that is, if not in their own. */
  readonly payer: RegionOwner | null;
  readonly number: number;
  /** Regions and connections: with the last one it is forgotten. */
  uses: number;
}

/** A connection, as far as regions end with it. */
export interface RegionUser {
  owner: RegionOwner;
  readonly number: number;
  /** Of regions that end with it, and perhaps of some that do not any more. */
  keys: number[];
}

/** Who has regions, and who is there to have some. */
export class RegionOwners {
  readonly #byNumber: (RegionOwner | null)[] = [];
  readonly #byName = new Map<string, RegionOwner>();
  /** All who did not say who they are count as one. */
  readonly #anonymous: Account = { bytes: 0 };
  readonly #freeNumbers: number[] = [];
  #userCount = 0;

  /** Must be `closed` by the regions. @param name null: somebody who has nothing beyond this connection */
  newUser(name: string | null): RegionUser {
    this.#userCount = (this.#userCount + 1) >>> 0;
    return { owner: this.take(name), number: this.#userCount, keys: [] };
  }

  /** Says who it is, before it has any region. */
  rename(user: RegionUser, name: string): void {
    const before = user.owner;
    user.owner = this.take(name);
    this.letGo(before);
  }

  /**
   * For one more region or connection.
   * @param from the machine that has brought it: it counts as that machine's, whatever that says of its owner
   */
  take(name: string | null, from: string | null = null): RegionOwner {
    const key = keyOf(name, from);
    const known = key === null ? undefined : this.#byName.get(key);
    if (known) {
      known.uses += 1;
      return known;
    }
    const payer = from === null ? null : this.take(from);
    const number = this.#freeNumbers.pop() ?? this.#byNumber.length;
    const account = payer?.account ?? (name === null ? this.#anonymous : { bytes: 0 });
    const owner = { name, account, payer, number, uses: 1 };
    this.#byNumber[number] = owner;
    if (key !== null) this.#byName.set(key, owner);
    return owner;
  }

  letGo(owner: RegionOwner): void {
    owner.uses -= 1;
    if (owner.uses > 0) return;
    this.#byNumber[owner.number] = null;
    this.#freeNumbers.push(owner.number);
    const key = keyOf(owner.name, owner.payer?.name ?? null);
    if (key !== null) this.#byName.delete(key);
    if (owner.payer !== null) this.letGo(owner.payer);
  }

  at(number: number): RegionOwner | null {
    return this.#byNumber[number] ?? null;
  }
}

function keyOf(name: string | null, from: string | null): string | null {
  return from === null ? name : `${from}\n${name}`;
}
