/** Estimates from the unanswered requests whether sshfs has a thread for the kernel's next request. */
import { firstString, partsOf, threadsMax, types } from './sftp-packets.ts';

interface Thread {
  unanswered: number;
  /** The path of an OPEN whose LSTAT has not arrived. One thread sends both, and then waits. */
  opening?: string | undefined;
}

export class Threads {
  readonly #byRequest = new Map<number, Thread>();
  readonly #busy = new Set<Thread>();
  readonly #now: () => number;
  #saturatedAtMs = Number.NEGATIVE_INFINITY;

  constructor(now: () => number) {
    this.#now = now;
  }

  /** The latest time at which every thread was busy. */
  saturatedAtMs(): number {
    return this.#busy.size >= threadsMax ? this.#now() : this.#saturatedAtMs;
  }

  requested(packet: Buffer): void {
    const [type, id, body] = partsOf(packet);
    // sshfs does not wait for a CLOSE.
    if (type === types.close || this.#byRequest.has(id)) return;
    const path = type === types.open || type === types.lstat ? firstString(body)[0] : undefined;
    const opener = type === types.lstat && [...this.#busy].find((it) => it.opening === path);
    const thread: Thread = opener || { unanswered: 0 };
    thread.opening = type === types.open ? path : undefined;
    thread.unanswered++;
    this.#byRequest.set(id, thread);
    this.#busy.add(thread);
  }

  responded(packet: Buffer): void {
    const [, id] = partsOf(packet);
    const thread = this.#byRequest.get(id);
    this.#byRequest.delete(id);
    this.#saturatedAtMs = this.saturatedAtMs();
    if (thread && --thread.unanswered === 0) this.#busy.delete(thread);
  }
}
