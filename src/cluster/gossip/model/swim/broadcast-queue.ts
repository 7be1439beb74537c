import { swimLimits } from '../wire/limits.ts';

interface Broadcast {
  readonly message: Uint8Array;
  readonly lengthBytes: number;
  /** A later message with the same key replaces it; undefined: nothing does. */
  readonly key: string | undefined;
  /** Grows with every message. */
  readonly order: number;
  readonly finished: () => void;
  transmits: number;
}

/** Where a message stands in the queue. */
type Rank = Pick<Broadcast, 'lengthBytes' | 'order' | 'transmits'>;

const nothing = (): void => {};

/**
 * Messages to gossip. Each is sent a limited number of times; those sent least go first, of these the
 * largest, of these the newest.
 */
export class BroadcastQueue {
  readonly #transmitLimit: () => number;
  /** Sorted by rank. */
  readonly #waiting: Broadcast[] = [];
  readonly #byKey = new Map<string, Broadcast>();
  #order = 0;
  #dropped = 0;

  /** @param transmitLimit how often a message is sent, given the cluster's size of now */
  constructor(transmitLimit: () => number) {
    this.#transmitLimit = transmitLimit;
  }

  get size(): number {
    return this.#waiting.length;
  }

  /** How many were dropped because too many waited. */
  get dropped(): number {
    return this.#dropped;
  }

  /** @param finished called once it was sent often enough, replaced or dropped */
  add(message: Uint8Array, key?: string, finished: () => void = nothing): void {
    const replaced = key === undefined ? undefined : this.#byKey.get(key);
    if (replaced !== undefined) this.#end(this.#placeOf(replaced));
    this.#order += 1;
    const { length: lengthBytes } = message;
    const order = this.#order;
    this.#insert({ message, lengthBytes, key, order, finished, transmits: 0 });
    if (this.#waiting.length <= swimLimits.broadcastsMax) return;
    this.#dropped += 1;
    this.#end(this.#waiting.length - 1);
  }

  #insert(broadcast: Broadcast): void {
    this.#waiting.splice(this.#placeOf(broadcast), 0, broadcast);
    if (broadcast.key !== undefined) this.#byKey.set(broadcast.key, broadcast);
  }

  #removeAt(index: number): Broadcast | undefined {
    const [removed] = this.#waiting.splice(index, 1);
    if (removed?.key !== undefined) this.#byKey.delete(removed.key);
    return removed;
  }

  #end(index: number): void {
    this.#removeAt(index)?.finished();
  }

  /** Index of the first message that does not go before this rank. */
  #placeOf(rank: Rank): number {
    let low = 0;
    let high = this.#waiting.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = this.#waiting[middle];
      if (other !== undefined && isBefore(other, rank)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /**
   * The messages for one packet; each counts as sent.
   * @param overheadBytes what each message costs besides its length
   */
  take(overheadBytes: number, bytesMax: number): readonly Uint8Array[] {
    const taken: Broadcast[] = [];
    let freeBytes = bytesMax;
    let at = 0;
    while (taken.length < swimLimits.takenMax) {
      const run = this.#takeRun(at, swimLimits.takenMax - taken.length, overheadBytes, freeBytes);
      taken.push(...run);
      for (const { lengthBytes } of run) freeBytes -= overheadBytes + lengthBytes;
      const tooLong = this.#waiting[at];
      if (tooLong === undefined) break;
      // On to the first that fits of those sent as often, or to the next ones.
      const lengthBytes = freeBytes - overheadBytes;
      at = this.#placeOf({ transmits: tooLong.transmits, lengthBytes, order: Infinity });
    }
    const limit = taken.length === 0 ? 0 : this.#transmitLimit();
    for (const broadcast of taken) {
      broadcast.transmits += 1;
      if (broadcast.transmits < limit) this.#insert(broadcast);
    }
    for (const broadcast of taken) if (broadcast.transmits >= limit) broadcast.finished();
    return taken.map(({ message }) => message);
  }

  /** Takes out those that fit, one after the other, up to the first that does not. */
  #takeRun(
    from: number,
    countMax: number,
    overheadBytes: number,
    bytesMax: number,
  ): readonly Broadcast[] {
    let freeBytes = bytesMax - overheadBytes;
    let end = from;
    for (; end < from + countMax; end++) {
      const next = this.#waiting[end];
      if (next === undefined || next.lengthBytes > freeBytes) break;
      freeBytes -= overheadBytes + next.lengthBytes;
      if (next.key !== undefined) this.#byKey.delete(next.key);
    }
    return end === from ? [] : this.#waiting.splice(from, end - from);
  }
}

function isBefore(a: Rank, b: Rank): boolean {
  if (a.transmits !== b.transmits) return a.transmits < b.transmits;
  if (a.lengthBytes !== b.lengthBytes) return a.lengthBytes > b.lengthBytes;
  return a.order > b.order;
}
