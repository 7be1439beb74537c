/**
 * Decides what keeps a task waiting, apart from the placement rules. The rules compare a task with one node,
 * and their results are cached. Obstacles also depend on other tasks and on the time.
 *
 * Placement, explanations, dry runs, pools and the waking of nodes all use this file, so they cannot
 * disagree.
 */
import type { ActiveTask, Contender } from './active-task.ts';
import { type Avoidance, type AvoidanceSources, Avoidances } from './avoidance.ts';
import type { Shares } from './fair-share.ts';
import { firstFailedRule } from './placement/place.ts';
import type { Preemption } from './preemption.ts';
import type { Reservation } from './reservation.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import { mayOvertake } from './shortages.ts';
import type { Vacancies } from './vacancies.ts';

/** What keeps a task off a node that passes every placement rule. */
export type Obstacle =
  | Avoidance
  /** The next replica of a service needs the resources. See vacancies.ts. */
  | { readonly rule: 'vacancy'; readonly service: string }
  /** Another task has claimed the resources (preemption.ts), or has reserved the node (reservation.ts). */
  | { readonly rule: 'preemption' | 'reserved'; readonly task: ActiveTask };

export interface ObstacleSources extends AvoidanceSources {
  readonly shares: Shares;
  readonly reservation: Reservation;
  readonly preemption: Preemption;
  readonly vacancies: Vacancies;
}

/** Describes the limit of its array or account that keeps the task off every node, or returns null. */
export function reachedLimitOf(
  { shares, bundles }: ObstacleSources,
  task: Contender,
): string | null {
  return bundles.reachedLimitOf(task) ?? shares.reachedLimitOf(task.account, task.demand);
}

/** The obstacles at one moment. Create an instance for each placement pass or query. */
export class Obstacles {
  readonly #sources: ObstacleSources;
  readonly #wallMs: number;
  readonly #avoidances: Avoidances;

  constructor(sources: ObstacleSources, wallMs: number) {
    this.#sources = sources;
    this.#wallMs = wallMs;
    this.#avoidances = new Avoidances(
      sources,
      wallMs,
      (task, node) => (this.#claimOn(task, node) ?? this.#reservationOn(task, node)) === null,
    );
  }

  /** Returns the first obstacle on the node, or null if the task may use it. */
  on(task: Contender, node: SchedulerNode): Obstacle | null {
    return this.#claimOn(task, node) ?? this.despitePreemption(task, node);
  }

  /** Returns an obstacle that would remain after other tasks on the node have been preempted, or null. */
  despitePreemption(task: Contender, node: SchedulerNode): Obstacle | null {
    return this.#avoidances.of(task, node) ?? this.#reservationOn(task, node);
  }

  /** Whether the task would not use the node even if it were empty. */
  avoids(task: Contender, node: SchedulerNode): boolean {
    const avoidance = this.#avoidances.of(task, node);
    return avoidance !== null && avoidance.rule !== 'crowded';
  }

  /** See `Avoidances.hasUntriedNode`. */
  hasUntriedNode(task: Contender): boolean {
    return this.#avoidances.hasUntriedNode(task);
  }

  /** See `Avoidances.trackAbsence`. Only placement calls this. */
  trackAbsence(task: Contender): void {
    this.#avoidances.trackAbsence(task);
  }

  /** Whether a node has room for the task, but its array holds it back for a faster one. */
  isHeldBack(task: Contender): boolean {
    if (task.array === undefined || this.#sources.experience.slownessFor(task) === null)
      return false;
    return this.#sources.nodeSet
      .values()
      .some(
        (node) =>
          firstFailedRule(node, task.demand) === null && this.on(task, node)?.rule === 'slower',
      );
  }

  #claimOn(task: Contender, node: SchedulerNode): Obstacle | null {
    const { vacancies, preemption } = this.#sources;
    const service = vacancies.blockerOf(task, node);
    if (service !== null) return { rule: 'vacancy', service };
    const claimant = preemption.blockerOf(task, node);
    return claimant && { rule: 'preemption', task: claimant };
  }

  #reservationOn(task: Contender, node: SchedulerNode): Obstacle | null {
    const { reservation, preemption } = this.#sources;
    const other = reservation.blockerOf(this.#wallMs, task, node);
    if (other === null || node === preemption.claimedBy(task)) return null;
    return mayOvertake(this.#sources, task, other, node) ? null : { rule: 'reserved', task: other };
  }
}

/** Whether the obstacle is the task's own choice, which can end without any change on the node. */
export function isAvoidance({ rule }: Obstacle): boolean {
  return rule !== 'vacancy' && rule !== 'preemption' && rule !== 'reserved';
}
