/**
 * Tracks how much of the cluster each account uses, for fair scheduling between accounts (dominant
 * resource fairness).
 */
import type { AccountLimits } from '../../domain/roles.ts';
import { formatSize } from '../../lib/size.ts';
import type { Candidate } from './placement/candidate.ts';
import type { Demand } from './placement/demand.ts';

interface Amounts {
  tasks: number;
  milliCpus: number;
  memoryBytes: number;
  gpus: number;
}

const zero = (): Amounts => ({ tasks: 0, milliCpus: 0, memoryBytes: 0, gpus: 0 });

function addTo(amounts: Amounts, { resources, gpus }: Demand, sign: 1 | -1): void {
  amounts.tasks += sign;
  amounts.milliCpus += sign * resources.milliCpus;
  amounts.memoryBytes += sign * resources.memoryBytes;
  amounts.gpus += sign * (gpus?.count ?? 0);
}

/** Tracks each account's share of the cluster: its largest fraction of CPUs, memory or GPUs. */
export class Shares {
  readonly #held = new Map<string, Amounts>();
  #all = zero();
  /** The limits of each account. An unlisted account has weight 1 and no limit. */
  limits: ReadonlyMap<string, AccountLimits> = new Map();

  readonly #vacanciesOf: (account: string) => readonly Demand[];

  /** @param vacanciesOf Returns the demands for which the account's jobs must leave room in its quota. */
  constructor(vacanciesOf: (account: string) => readonly Demand[]) {
    this.#vacanciesOf = vacanciesOf;
  }

  hold(account: string, demand: Demand): void {
    this.#add(account, demand, 1);
  }

  release(account: string, demand: Demand): void {
    this.#add(account, demand, -1);
  }

  #add(account: string, demand: Demand, sign: 1 | -1): void {
    const held = this.#held.get(account) ?? zero();
    addTo(held, demand, sign);
    if (held.tasks > 0) this.#held.set(account, held);
    else this.#held.delete(account);
  }

  /** Recomputes the total capacity of the cluster. */
  measure(nodes: Iterable<Pick<Candidate, 'capacity' | 'gpus'>>): void {
    const all = zero();
    for (const { capacity, gpus } of nodes) {
      all.milliCpus += capacity.milliCpus;
      all.memoryBytes += capacity.memoryBytes;
      all.gpus += gpus.count;
    }
    this.#all = all;
  }

  /** Describes the limit that the account would exceed by starting this task, or returns null. */
  reachedLimitOf(account: string, demand: Demand): string | null {
    const limits = this.limits.get(account);
    if (limits === undefined) return null;
    const held = { ...(this.#held.get(account) ?? zero()) };
    if (!demand.isService) for (const kept of this.#vacanciesOf(account)) addTo(held, kept, 1);
    if (held.tasks + demand.nodeCount > (limits.maxRunning ?? Number.POSITIVE_INFINITY))
      return `${limits.name} has reached the limit of ${limits.maxRunning} running tasks`;
    const exceeded = exceededQuota(limits, held, demand);
    return (
      exceeded &&
      `the running work of ${limits.name} leaves too little of the quota of ${exceeded.quota}`
    );
  }

  /** Whether the account's running work leaves too little of a quota for these resources. */
  exceedsQuota(account: string, demand: Demand): boolean {
    const limits = this.limits.get(account);
    const held = this.#held.get(account) ?? zero();
    return limits !== undefined && exceededQuota(limits, held, demand) !== null;
  }

  /** Describes the quota that this task exceeds by itself, or returns null. */
  exceededBy(account: string, demandOf: () => Demand): string | null {
    const limits = this.limits.get(account);
    if (limits === undefined) return null;
    const demand = demandOf();
    if (demand.nodeCount > Math.max(1, limits.maxRunning ?? Number.POSITIVE_INFINITY))
      return `${limits.name} has a limit of ${limits.maxRunning} running tasks, but the job has ${demand.nodeCount} ranks`;
    const exceeded = exceededQuota(limits, zero(), demand);
    if (!exceeded) return null;
    return `${limits.name} has a quota of ${exceeded.quota}, but the task reserves ${exceeded.requested}`;
  }

  /**
   * Returns the largest fraction of the cluster's CPUs, memory or GPUs that the account holds,
   * divided by the account's weight. With weight 1, a result of 1 means that the account holds all
   * of one resource.
   */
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

function exceededQuota(
  limits: AccountLimits,
  held: Amounts,
  demand: Demand,
): { readonly quota: string; readonly requested: string } | null {
  const milliCpus = demand.nodeCount * demand.resources.milliCpus;
  const memoryBytes = demand.nodeCount * demand.resources.memoryBytes;
  const gpus = demand.nodeCount * (demand.gpus?.count ?? 0);
  const counted = (unit: string, max: number, requested: number) => ({
    quota: `${max} ${unit}${max === 1 ? '' : 's'}`,
    requested: String(requested),
  });
  const { maxCpus, maxMemoryBytes, maxGpus } = limits;
  // A task that requests none of a resource may start even if the account is above that quota.
  const exceeds = (requested: number, used: number, max: number) =>
    requested > 0 && used + requested > max;
  if (maxCpus != null && exceeds(milliCpus, held.milliCpus, Math.ceil(maxCpus * 1000)))
    return counted('CPU', maxCpus, milliCpus / 1000);
  if (maxMemoryBytes != null && exceeds(memoryBytes, held.memoryBytes, maxMemoryBytes))
    return {
      quota: `${formatSize(maxMemoryBytes)} of memory`,
      requested: formatSize(memoryBytes),
    };
  // The number is known only after placement.
  if (maxGpus != null && demand.gpus?.isAll)
    return { ...counted('GPU', maxGpus, gpus), requested: 'all of a node' };
  return maxGpus != null && exceeds(gpus, held.gpus, maxGpus)
    ? counted('GPU', maxGpus, gpus)
    : null;
}
