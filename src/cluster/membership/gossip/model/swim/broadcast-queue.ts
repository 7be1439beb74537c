/** The queue of pending gossip broadcasts, equivalent to memberlist's `TransmitLimitedQueue`. */
import { swimLimits } from '../wire/limits.ts';

interface Broadcast {
  readonly message: Uint8Array;
  readonly lengthBytes: number;
  /**
   * Queuing a later message with the same key removes this one. Undefined if no message can replace
   * it.
   */
  readonly key: string | undefined;
  /** Insertion sequence number. */
  readonly order: number;
  readonly finished: () => void;
  transmits: number;
}

/** The fields that determine a message's position in the queue. */
type Rank = Pick<Broadcast, 'lengthBytes' | 'order' | 'transmits'>;

const noop = (): void => {};

/**
 * Transmits each message a limited number of times. The message that was transmitted least goes
 * first; ties go to the largest message, then the newest.
 */
export class BroadcastQueue {
  readonly #transmitLimit: () => number;
  /** The queued messages, in the order in which they will be sent (see `isBefore`). */
  readonly #pending: Broadcast[] = [];
  readonly #byKey = new Map<string, Broadcast>();
  #order = 0;
  #dropped = 0;

  /**
   * @param transmitLimit Returns the number of transmits per message for the current cluster size.
   */
  constructor(transmitLimit: () => number) {
    this.#transmitLimit = transmitLimit;
  }

  get size(): number {
    return this.#pending.length;
  }

  /** Number of messages dropped because the queue was full. */
  get dropped(): number {
    return this.#dropped;
  }

  /**
   * Queues a message. A queued message with the same `key` is replaced.
   * @param finished Called when the message has been sent often enough, is replaced or is dropped.
   */
  add(message: Uint8Array, key?: string, finished: () => void = noop): void {
    const replaced = key === undefined ? undefined : this.#byKey.get(key);
    if (replaced !== undefined) this.#finish(this.#indexOf(replaced));
    this.#order += 1;
    const { length: lengthBytes } = message;
    const order = this.#order;
    this.#insert({ message, lengthBytes, key, order, finished, transmits: 0 });
    if (this.#pending.length <= swimLimits.broadcastsMax) return;
    this.#dropped += 1;
    this.#finish(this.#pending.length - 1);
  }

  #insert(broadcast: Broadcast): void {
    this.#pending.splice(this.#indexOf(broadcast), 0, broadcast);
    if (broadcast.key !== undefined) this.#byKey.set(broadcast.key, broadcast);
  }

  #removeAt(index: number): Broadcast | undefined {
    const [removed] = this.#pending.splice(index, 1);
    if (removed?.key !== undefined) this.#byKey.delete(removed.key);
    return removed;
  }

  #finish(index: number): void {
    this.#removeAt(index)?.finished();
  }

  /** Binary search for the first message that does not sort before `rank`. */
  #indexOf(rank: Rank): number {
    let low = 0;
    let high = this.#pending.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = this.#pending[middle];
      if (other !== undefined && isBefore(other, rank)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /**
   * Selects the messages for one packet, and increments their transmit counts.
   * @param overheadBytes Framing overhead per message.
   */
  take(overheadBytes: number, bytesMax: number): readonly Uint8Array[] {
    const taken: Broadcast[] = [];
    let freeBytes = bytesMax;
    let at = 0;
    while (taken.length < swimLimits.takenMax) {
      const run = this.#takeConsecutive(
        at,
        swimLimits.takenMax - taken.length,
        overheadBytes,
        freeBytes,
      );
      taken.push(...run);
      for (const { lengthBytes } of run) freeBytes -= overheadBytes + lengthBytes;
      const tooLong = this.#pending[at];
      if (tooLong === undefined) break;
      // This message does not fit in the packet. The queue is sorted by times sent and then by
      // descending size, so search for the next message that is small enough or has been sent more
      // often.
      const lengthBytes = freeBytes - overheadBytes;
      at = this.#indexOf({ transmits: tooLong.transmits, lengthBytes, order: Infinity });
    }
    const limit = taken.length === 0 ? 0 : this.#transmitLimit();
    for (const broadcast of taken) {
      broadcast.transmits += 1;
      if (broadcast.transmits < limit) this.#insert(broadcast);
    }
    for (const broadcast of taken) if (broadcast.transmits >= limit) broadcast.finished();
    return taken.map(({ message }) => message);
  }

  /** Removes and returns consecutive messages, up to the first that does not fit. */
  #takeConsecutive(
    from: number,
    countMax: number,
    overheadBytes: number,
    bytesMax: number,
  ): readonly Broadcast[] {
    let freeBytes = bytesMax - overheadBytes;
    let end = from;
    for (; end < from + countMax; end++) {
      const next = this.#pending[end];
      if (next === undefined || next.lengthBytes > freeBytes) break;
      freeBytes -= overheadBytes + next.lengthBytes;
      if (next.key !== undefined) this.#byKey.delete(next.key);
    }
    return end === from ? [] : this.#pending.splice(from, end - from);
  }
}

function isBefore(a: Rank, b: Rank): boolean {
  if (a.transmits !== b.transmits) return a.transmits < b.transmits;
  if (a.lengthBytes !== b.lengthBytes) return a.lengthBytes > b.lengthBytes;
  return a.order > b.order;
}
