/**
 * Preemption: an urgent task or a replica that fits nowhere stops `preemptible` tasks on one node, and holds
 * a *claim* on the resources that they free.
 *
 * Invariants: a claimant is never preempted, so tasks cannot preempt each other in a cycle. Nothing
 * is preempted unless the claimant then fits. No other task is placed on resources that a claim
 * needs, except into a vacancy. Claims are not stored: a new controller decides again.
 */

import { priorities } from '../../domain/tasks/spec.ts';
import type { ActiveTask } from './active-task.ts';
import type { Demand } from './placement/demand.ts';
import { fitsWithout } from './placement/fits-without.ts';
import { waitingRules } from './reservation.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import type { Applicant, Vacancies } from './vacancies.ts';

/** A node on which a claimant fits once the victims, and the tasks that are stopping, have ended. */
export interface PreemptionPlan {
  readonly node: SchedulerNode;
  readonly victims: readonly ActiveTask[];
}

interface Claim {
  task: ActiveTask;
  readonly node: SchedulerNode;
}

/** A waiting task, or a spec that has not been submitted. */
export type Claimant = Applicant & Pick<ActiveTask, 'account' | 'demandKey'>;

/** The queue tries only the first of an account's identical tasks, so those tasks share one claim. */
const keyOf = ({ account, demandKey }: Claimant) => `${account}\u0000${demandKey}`;

export function mayPreempt({ priority, demand }: Pick<ActiveTask, 'priority' | 'demand'>): boolean {
  return priority === priorities.urgent || demand.isService;
}

/** What messages call a task that may preempt. */
export function claimantKind({ demand }: Claimant): string {
  return demand.isService ? 'replica' : 'urgent task';
}

/** Chooses the tasks to preempt, and holds the claims. */
export class Preemption {
  readonly #taskOf: (id: string) => ActiveTask | undefined;
  readonly #onReleased: (node: SchedulerNode) => void;
  readonly #vacancies: Vacancies;
  /** The preemptible tasks on each node that has any. */
  readonly #preemptible = new Map<SchedulerNode, Set<ActiveTask>>();
  /** The claims by `keyOf`, oldest first. */
  readonly #claims = new Map<string, Claim>();

  /** @param onReleased Called when a claim ends, so that the tasks that it blocked are tried again. */
  constructor(
    taskOf: (id: string) => ActiveTask | undefined,
    onReleased: (node: SchedulerNode) => void,
    vacancies: Vacancies,
  ) {
    this.#vacancies = vacancies;
    this.#taskOf = taskOf;
    this.#onReleased = onReleased;
  }

  /** Whether any task could be preempted, or any claim is held. */
  get isActive(): boolean {
    return this.#preemptible.size > 0 || this.#claims.size > 0;
  }

  /** Records that a task has been placed on a node. */
  hold(node: SchedulerNode, task: ActiveTask): void {
    if (this.#claims.size > 0 && this.#claims.get(keyOf(task))?.task === task) this.release(task);
    if (task.record.spec.preemptible)
      this.#preemptible.set(node, (this.#preemptible.get(node) ?? new Set()).add(task));
  }

  /** Records that a task has left a node. */
  free(node: SchedulerNode, task: ActiveTask): void {
    const tasks = this.#preemptible.get(node);
    if (tasks?.delete(task) && tasks.size === 0) this.#preemptible.delete(node);
  }

  claim(task: ActiveTask, node: SchedulerNode): void {
    if (this.claimedBy(task) !== node) this.release(task);
    this.#claims.set(keyOf(task), { task, node });
  }

  release(task: Claimant): void {
    const node = this.claimedBy(task);
    if (node === undefined) return;
    this.#claims.delete(keyOf(task));
    this.#onReleased(node);
  }

  /** Releases the claims of tasks that no longer wait, or whose requirements have changed. */
  releaseObsolete(): void {
    for (const [key, { task, node }] of this.#claims) {
      if (task.isReady && key === keyOf(task)) continue;
      this.#claims.delete(key);
      this.#onReleased(node);
    }
  }

  claimedBy(task: Claimant): SchedulerNode | undefined {
    return this.#claims.size === 0 ? undefined : this.#claims.get(keyOf(task))?.node;
  }

  /** Returns a task whose claim leaves too little of the node for this task, or null. */
  blockerOf(task: Claimant, node: SchedulerNode): ActiveTask | null {
    if (this.#claims.size === 0 || this.#vacancies.awaits(task, node)) return null;
    const own = keyOf(task);
    const other = this.#claims.entries().find(([key, claim]) => claim.node === node && key !== own);
    if (other === undefined) return null;
    return fitsWithout(node, this.stoppingOn(node), this.#demandsOn(node, task))
      ? null
      : other[1].task;
  }

  /** The tasks on the node that are being preempted or cancelled. */
  stoppingOn(node: SchedulerNode): readonly ActiveTask[] {
    return [...node.allocation.tasks.keys()]
      .filter((id) => !node.allocation.waiting.has(id))
      .flatMap((id) => this.#taskOf(id) ?? [])
      .filter(isStopping);
  }

  /**
   * Returns the plan that disturbs the least work, or null if there is none. Changes nothing. A task
   * keeps the node that it has claimed for as long as that node can still take it.
   */
  plan(task: Claimant, mayUse: (node: SchedulerNode) => boolean): PreemptionPlan | null {
    const claimed = this.claimedBy(task);
    let best = claimed ? this.#planOn(claimed, task) : null;
    if (best) return best;
    for (const node of this.#preemptible.keys()) {
      const plan = this.#planOn(node, task);
      if (plan && (!best || comparePlans(plan, best) < 0) && mayUse(node)) best = plan;
    }
    return best;
  }

  #planOn(node: SchedulerNode, task: Claimant): PreemptionPlan | null {
    const { demand } = task;
    if (!waitingRules.every((rule) => rule.passes(node, demand))) return null;
    const stopping = this.stoppingOn(node);
    const demands = this.#demandsOn(node, task);
    const suffice = (victims: readonly ActiveTask[]) =>
      fitsWithout(node, [...stopping, ...victims], demands);
    if (suffice([])) return { node, victims: [] };
    const candidates = [...(this.#preemptible.get(node) ?? [])].filter((one) => !isStopping(one));
    if (!suffice(candidates)) return null;
    const single = candidates.toSorted(compareVictims).find((one) => suffice([one]));
    if (single) return { node, victims: [single] };
    // Remove the smallest tasks from the victims first, so that as few tasks as possible are preempted.
    let victims = candidates;
    for (const spared of candidates.toSorted(
      (a, b) => compareSizes(a, b) || compareVictims(b, a),
    )) {
      const others = victims.filter((one) => one !== spared);
      if (suffice(others)) victims = others;
    }
    return { node, victims };
  }

  /** The demands of the node's vacancies and claims, followed by the task's unless it is among them. */
  #demandsOn(node: SchedulerNode, task: Claimant): readonly Demand[] {
    const vacancies = this.#vacancies.aheadOf(task, node);
    const claimants = [...this.#claims.values()]
      .flatMap((claim) => (claim.node === node ? claim.task : []))
      .filter(({ serviceId }) => !vacancies.some((one) => one.serviceId === serviceId));
    const demands = [...vacancies, ...claimants].map(({ demand }) => demand);
    return this.claimedBy(task) === node ? demands : [...demands, task.demand];
  }
}

function isStopping({ preemptionReason, record }: ActiveTask): boolean {
  return preemptionReason !== null || record.cancelReason !== null;
}

/** Orders tasks by lowest priority, then by latest start, because a young task loses the least work. */
function compareVictims(a: ActiveTask, b: ActiveTask): number {
  const startOf = ({ record }: ActiveTask) => record.startedAt ?? Number.MAX_SAFE_INTEGER;
  return a.priority - b.priority || startOf(b) - startOf(a) || compareSizes(a, b);
}

function compareSizes({ demand: a }: ActiveTask, { demand: b }: ActiveTask): number {
  return (
    (a.gpus?.count ?? 0) - (b.gpus?.count ?? 0) ||
    a.resources.milliCpus - b.resources.milliCpus ||
    a.resources.memoryBytes - b.resources.memoryBytes
  );
}

/** Orders plans by fewest victims, then by their most valuable victim. */
function comparePlans(a: PreemptionPlan, b: PreemptionPlan): number {
  const [first, second] = [a, b].map(({ victims }) => victims.toSorted(compareVictims).at(-1));
  return (
    a.victims.length - b.victims.length || (first && second ? compareVictims(first, second) : 0)
  );
}
