import { addResources, noResources } from '../placement/candidate.ts';
import { rules } from '../placement/rules.ts';
import type { Moment } from '../timing.ts';
import type { ActiveTask } from './active-tasks.ts';
import type { Shares } from './fair-share.ts';
import type { FleetNode } from './fleet-node.ts';

/** So long a task waits before a place is kept for it. */
const reserveAfterMs = 30_000;
/** Kinds of tasks for which every node is looked at in one pass through the queue. */
const looksMax = 4;
/** Kinds of tasks that no node could take. */
const hopelessMax = 10_000;
/** What is in the way by these goes away when other tasks end. */
const passing = new Set(['cpus', 'memory', 'gpus', 'attempts']);

/**
 * The node that is kept for the task that has waited longest and fits nowhere, because smaller ones always
 * take what gets free. Others may go there only if they end before it can begin.
 */
export class Reservation {
  #kept: { readonly task: ActiveTask; readonly node: FleetNode } | null = null;
  /** Was anybody kept from a node? Else nobody has to be asked again when it is free for all. */
  #hasBarred = false;
  readonly #taskOf: (id: string) => ActiveTask | undefined;

  readonly #shares: Shares;
  #looks = 0;
  /** Tasks that no node could take, however long it was kept, and when to look again: monotonic ms. */
  readonly #hopeless = new Map<string, number>();

  constructor(taskOf: (id: string) => ActiveTask | undefined, shares: Shares) {
    this.#taskOf = taskOf;
    this.#shares = shares;
  }

  /** May others have the node now, who were kept from it? */
  get isOver(): boolean {
    return this.#hasBarred && this.#isNeedless;
  }

  /** Has its task got a place, or ended, or may its account start no more? */
  get #isNeedless(): boolean {
    if (this.#kept === null) return false;
    const { isReady, account } = this.#kept.task;
    return !isReady || this.#shares.boundOf(account) !== null;
  }

  /** Is no place kept, so that whoever has waited long enough may have one? */
  get isVacant(): boolean {
    return this.#kept === null;
  }

  /**
   * To be called before the queue is gone through: what nobody needs any more is given up.
   * @returns the node that others may have again; null: none
   */
  review(): FleetNode | null {
    this.#looks = 0;
    if (this.#kept === null) return null;
    const { task, node } = this.#kept;
    if (!this.#isNeedless && this.#couldHost(node, task)) return null;
    this.#kept = null;
    this.#hasBarred = false;
    return node;
  }

  /**
   * The task found no node: it may be its turn to have one kept.
   * @returns when it may be its turn, if it is not yet: monotonic ms
   */
  missed({ nowMs, wallMs }: Moment, task: ActiveTask, nodes: Iterable<FleetNode>): number {
    const leftMs = reserveAfterMs - (wallMs - task.record.createdAt);
    if (leftMs > 0) return nowMs + leftMs;
    if (this.#kept !== null || this.#looks === looksMax) return nowMs;
    const hopelessMs = this.#hopeless.get(task.demandKey) ?? nowMs;
    if (hopelessMs > nowMs) return hopelessMs;
    this.#looks += 1;
    let best: { readonly node: FleetNode; readonly freeAt: number } | null = null;
    for (const node of nodes) {
      if (!this.#couldHost(node, task)) continue;
      const freeAt = this.#freeAt(node, wallMs);
      const isSooner =
        best === null ||
        freeAt < best.freeAt ||
        (freeAt === best.freeAt && node.attemptCount < best.node.attemptCount);
      if (isSooner) best = { node, freeAt };
    }
    if (best !== null) {
      this.#kept = { task, node: best.node };
      return nowMs;
    }
    if (this.#hopeless.size === hopelessMax) this.#hopeless.clear();
    this.#hopeless.set(task.demandKey, nowMs + reserveAfterMs);
    return nowMs + reserveAfterMs;
  }

  /** Must this task leave the node to the one that it is kept for? */
  isBarred({ wallMs }: Moment, task: ActiveTask, node: FleetNode): boolean {
    const other = this.taskFor(node);
    if (other === null || other === task || task.priority > other.priority) return false;
    // They wait in one line: of those only the first is asked, and this one is before it.
    if (task.demandKey === other.demandKey && task.account === other.account) return false;
    const { timeout_ms: timeoutMs = Number.POSITIVE_INFINITY } = task.record.spec;
    const freeAt = this.#freeAt(node, wallMs);
    const isBarred = freeAt === Number.POSITIVE_INFINITY || wallMs + timeoutMs > freeAt;
    this.#hasBarred ||= isBarred;
    return isBarred;
  }

  /** For whom the node is kept; null: for nobody. */
  taskFor(node: FleetNode): ActiveTask | null {
    return this.#kept?.node === node ? this.#kept.task : null;
  }

  /** Would it fit, were everything gone that ends by itself? */
  #couldHost(node: FleetNode, { demand }: ActiveTask): boolean {
    if (!rules.every((rule) => passing.has(rule.name) || rule.passes(node, demand))) return false;
    let held = noResources;
    let gpusHeld = 0;
    for (const id of node.tasks.keys()) {
      const task = this.#taskOf(id);
      if (task?.record.spec.lifetime !== 'service') continue;
      held = addResources(held, task.demand.resources);
      gpusHeld += node.gpus.reservations.of(id).length;
    }
    const { milliCpus, memoryBytes } = demand.resources;
    const endingBytes = node.reserved.memoryBytes - held.memoryBytes;
    return (
      milliCpus <= node.capacity.milliCpus - held.milliCpus &&
      memoryBytes <= node.capacity.memoryBytes - held.memoryBytes &&
      memoryBytes <= node.memoryFreeBytes + endingBytes &&
      (demand.gpus?.count ?? 0) <= node.gpus.count - gpusHeld
    );
  }

  /** When all has ended there that ends by itself, wall-clock ms; Infinity: nobody knows. */
  #freeAt(node: FleetNode, wallMs: number): number {
    let last = wallMs;
    for (const id of node.tasks.keys()) {
      const record = this.#taskOf(id)?.record;
      if (record === undefined || record.spec.lifetime === 'service') continue;
      const { timeout_ms: timeoutMs = Number.POSITIVE_INFINITY } = record.spec;
      last = Math.max(last, (record.startedAt ?? wallMs) + timeoutMs);
    }
    return last;
  }
}
