/**
 * Prevents starvation of large tasks. Small tasks can take every resource as soon as it is freed,
 * so a node is reserved for a large task that has waited too long.
 */

import { timedSpec } from '../../domain/tasks/assignment.ts';
import type { Moment } from '../../domain/tasks/timing.ts';
import type { ActiveTask, Contender } from './active-task.ts';
import { fitsWithout } from './placement/fits-without.ts';
import { rules } from './placement/rules.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import { jobsOn, type Vacancies } from './vacancies.ts';

/** Age at which a task that fits nowhere may get a reservation. */
const reserveAfterMs = 30_000;
/**
 * Looking for a node to reserve scans all nodes. At most this many scans run per pass over the
 * queue.
 */
const scansMax = 4;
/**
 * Maximum number of entries in `#unhostable`, the cache of requests for which no node can be
 * reserved.
 */
const unhostableMax = 10_000;
/** The placement rules that a node can pass again once other tasks have ended. */
export const transientRules = new Set(['cpus', 'memory', 'gpus', 'attempts']);
/** The other rules, which a node must pass even for a task that can wait. */
export const waitingRules = rules.filter(({ name }) => !transientRules.has(name));

/**
 * Reserves one node for the longest-waiting task that fits nowhere because smaller tasks take every
 * freed resource. Other tasks may use the node (backfill) only if they will end before the waiting
 * task can start. Replicas are exempt, because their wait would be an outage.
 *
 * A multi-node job reserves all the nodes that it needs, or none. Only one task holds a reservation at a
 * time, so two such jobs never wait for each other's nodes.
 */
export class Reservation {
  #reserved: { readonly task: ActiveTask; readonly nodes: readonly SchedulerNode[] } | null = null;
  /**
   * Whether the reservation has kept any other task off the node. If it has, those tasks must be
   * tried again when the reservation is released.
   */
  #hasBlocked = false;
  readonly #taskOf: (id: string) => ActiveTask | undefined;

  readonly #isAtLimit: (task: ActiveTask) => boolean;
  readonly #vacancies: Pick<Vacancies, 'aheadOf'>;
  #scans = 0;
  /**
   * Caches the resource requests (by `demandKey`) that no node could satisfy even with a
   * reservation. The value is the monotonic time at which to check again.
   */
  readonly #unhostable = new Map<string, number>();

  constructor(
    taskOf: (id: string) => ActiveTask | undefined,
    isAtLimit: (task: ActiveTask) => boolean,
    vacancies: Pick<Vacancies, 'aheadOf'>,
  ) {
    this.#vacancies = vacancies;
    this.#taskOf = taskOf;
    this.#isAtLimit = isAtLimit;
  }

  /**
   * Whether the reservation is no longer needed but has kept other tasks off the node. Another
   * placement pass must then release it and try those tasks again.
   */
  get needsRelease(): boolean {
    return this.#hasBlocked && this.#isObsolete;
  }

  /**
   * Whether the task that holds the reservation no longer needs it: the task has been placed or has
   * ended, or its account or job array has reached a limit.
   */
  get #isObsolete(): boolean {
    if (this.#reserved === null) return false;
    const { task } = this.#reserved;
    return !task.isReady || this.#isAtLimit(task);
  }

  /** Whether no node is reserved, so that a task that has waited long enough may reserve one. */
  get isVacant(): boolean {
    return this.#reserved === null;
  }

  /**
   * Releases the reservation if it is no longer useful. Call it before each pass over the queue.
   * @returns The released nodes.
   */
  releaseIfObsolete(): readonly SchedulerNode[] {
    this.#scans = 0;
    if (this.#reserved === null) return [];
    const { task, nodes } = this.#reserved;
    if (!this.#isObsolete && nodes.every((node) => this.#couldHost(node, task))) return [];
    return this.#release();
  }

  /**
   * Releases the task's reservation if it has a node that the task does not want. Returns the released nodes.
   */
  releaseUnless(
    task: ActiveTask,
    isWanted: (node: SchedulerNode) => boolean,
  ): readonly SchedulerNode[] {
    return this.#reserved?.task !== task || this.#reserved.nodes.every(isWanted)
      ? []
      : this.#release();
  }

  #release(): readonly SchedulerNode[] {
    const { nodes = [] } = this.#reserved ?? {};
    this.#reserved = null;
    this.#hasBlocked = false;
    return nodes;
  }

  /**
   * Handles a task for which no node was found. If the task has waited long enough and no node is
   * reserved yet, this reserves a node for it.
   * @returns The monotonic time at which to try again to reserve a node for the task.
   */
  recordUnplaced(
    { nowMs, wallMs }: Moment,
    task: ActiveTask,
    nodes: Iterable<SchedulerNode>,
  ): number {
    const leftMs = reserveAfterMs - (wallMs - task.record.createdAt);
    if (leftMs > 0) return nowMs + leftMs;
    if (this.#reserved !== null || this.#scans === scansMax) return nowMs;
    const recheckMs = this.#unhostable.get(task.demandKey) ?? nowMs;
    if (recheckMs > nowMs) return recheckMs;
    this.#scans += 1;
    const { nodeCount } = task.demand;
    const soonest = [...nodes]
      .filter((node) => this.#couldHost(node, task))
      .map((node) => ({ node, freeAt: this.#fitsAt(node, task, wallMs) }))
      // Two times of Infinity give NaN, which `||` treats as a tie.
      .sort((a, b) => a.freeAt - b.freeAt || a.node.attemptCount - b.node.attemptCount)
      .slice(0, nodeCount);
    if (soonest.length === nodeCount) {
      this.#reserved = { task, nodes: soonest.map(({ node }) => node) };
      return nowMs;
    }
    if (this.#unhostable.size === unhostableMax) this.#unhostable.clear();
    this.#unhostable.set(task.demandKey, nowMs + reserveAfterMs);
    return nowMs + reserveAfterMs;
  }

  /** Returns the task whose reservation keeps this one off the node, or null. */
  blockerOf(wallMs: number, task: Contender, node: SchedulerNode): ActiveTask | null {
    const other = this.taskFor(node);
    if (other === null || task.priority > other.priority) return null;
    if (task.demand.isService) return null;
    // The queue tries identical tasks of one account strictly in order. If this task is identical
    // to the one that holds the reservation, it must be ahead of that task, so it may use the node.
    // A task that has failed or was recalled has another key, but keeps its place.
    const isRetry =
      (task.failures.size > 0 || task.recalledFor !== null) && task.order < other.order;
    if ((task.demandKey === other.demandKey || isRetry) && task.account === other.account)
      return null;
    const endsAt = wallMs + (task.demand.timeoutMs || Number.POSITIVE_INFINITY);
    const reserved = this.#reserved?.nodes ?? [];
    const freeAt = Math.max(...reserved.map((each) => this.#fitsAt(each, other, wallMs)));
    return freeAt === Number.POSITIVE_INFINITY || endsAt > freeAt ? other : null;
  }

  /** Records that placement has kept a task off a reserved node. */
  recordBlocked(): void {
    this.#hasBlocked = true;
  }

  /** Returns the task for which the node is reserved, or null. */
  taskFor(node: SchedulerNode): ActiveTask | null {
    return this.#reserved?.nodes.includes(node) ? this.#reserved.task : null;
  }

  /** Whether the task would fit once everything on the node except services has ended. */
  #couldHost(node: SchedulerNode, waiting: ActiveTask): boolean {
    const { demand } = waiting;
    if (!waitingRules.every((rule) => rule.passes(node, demand))) return false;
    const kept = this.#vacancies.aheadOf(waiting, node).map((vacancy) => vacancy.demand);
    return fitsWithout(node, jobsOn(node, this.#taskOf), [...kept, demand]);
  }

  /** Like `#freeAt`, but allows for a node that already has room for one rank of a multi-node job. */
  #fitsAt(node: SchedulerNode, { demand }: ActiveTask, wallMs: number): number {
    const fitsNow = demand.nodeCount > 1 && rules.every((rule) => rule.passes(node, demand));
    return fitsNow ? wallMs : this.#freeAt(node, wallMs);
  }

  /**
   * Returns the wall-clock time by which all non-service tasks on the node end, or Infinity if
   * unknown.
   */
  #freeAt(node: SchedulerNode, wallMs: number): number {
    let last = wallMs;
    for (const id of node.allocation.tasks.keys()) {
      const record = this.#taskOf(id)?.record;
      if (record === undefined || record.spec.lifetime === 'service') continue;
      const { timeout_ms: timeoutMs = Number.POSITIVE_INFINITY } = timedSpec(record);
      last = Math.max(last, (record.startedAt ?? wallMs) + timeoutMs);
    }
    return last;
  }
}
