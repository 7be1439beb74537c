import type { Candidate } from '../placement/candidate.ts';
import type { Demand } from '../placement/demand.ts';

/** What an admin grants an account. */
export interface AccountLimits {
  /** For people. */
  readonly name: string;
  /** One of 2 is due twice as much as one of 1. */
  readonly weight: number;
  /** So many of its tasks run at once; null: as many as fit. */
  readonly maxRunning: number | null;
}

interface Amounts {
  tasks: number;
  milliCpus: number;
  memoryBytes: number;
  gpus: number;
}

const nothing = (): Amounts => ({ tasks: 0, milliCpus: 0, memoryBytes: 0, gpus: 0 });

/** How much of the cluster each account has: the part of the resource of which it has most. */
export class Shares {
  readonly #held = new Map<string, Amounts>();
  #all = nothing();
  /** By account; absent: a weight of 1, and no bound. */
  limits: ReadonlyMap<string, AccountLimits> = new Map();

  hold(account: string, demand: Demand): void {
    this.#add(account, demand, 1);
  }

  release(account: string, demand: Demand): void {
    this.#add(account, demand, -1);
  }

  #add(account: string, { resources, gpus }: Demand, sign: 1 | -1): void {
    const held = this.#held.get(account) ?? nothing();
    held.tasks += sign;
    held.milliCpus += sign * resources.milliCpus;
    held.memoryBytes += sign * resources.memoryBytes;
    held.gpus += sign * (gpus?.count ?? 0);
    if (held.tasks > 0) this.#held.set(account, held);
    else this.#held.delete(account);
  }

  /** Says what there is to share from now on. */
  measure(nodes: Iterable<Pick<Candidate, 'capacity' | 'gpus'>>): void {
    const all = nothing();
    for (const { capacity, gpus } of nodes) {
      all.milliCpus += capacity.milliCpus;
      all.memoryBytes += capacity.memoryBytes;
      all.gpus += gpus.count;
    }
    this.#all = all;
  }

  /** The bound that keeps the account from starting more now; null: none does. */
  boundOf(account: string): AccountLimits | null {
    const limits = this.limits.get(account);
    if (limits?.maxRunning == null) return null;
    return (this.#held.get(account)?.tasks ?? 0) >= limits.maxRunning ? limits : null;
  }

  /** 0: nothing, 1: all there is of something, for a weight of 1. */
  of(account: string): number {
    const held = this.#held.get(account);
    if (held === undefined) return 0;
    const share = (part: number, all: number) => (all > 0 ? part / all : 0);
    const most = Math.max(
      share(held.milliCpus, this.#all.milliCpus),
      share(held.memoryBytes, this.#all.memoryBytes),
      share(held.gpus, this.#all.gpus),
    );
    return most / (this.limits.get(account)?.weight ?? 1);
  }
}
