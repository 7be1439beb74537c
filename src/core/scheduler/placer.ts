/**
 * The placement pass: it finds nodes for the queued tasks. A task that fits nowhere may preempt other tasks,
 * or reserve a node.
 */

import { publicTitle } from '../../domain/tasks/records.ts';
import type { Moment } from '../../domain/tasks/timing.ts';
import type { ActiveTask } from './active-task.ts';
import type { ActiveTasks } from './active-tasks.ts';
import type { Assignments } from './assignments.ts';
import { chooseDistinct } from './gang.ts';
import type { NodeSet } from './node-set.ts';
import {
  isAvoidance,
  type Obstacle,
  type ObstacleSources,
  Obstacles,
  reachedLimitOf,
} from './obstacles.ts';
import { type Outbox, preemptDraft } from './outbox.ts';
import type { Demand } from './placement/demand.ts';
import { claimantKind, mayPreempt, type Preemption } from './preemption.ts';
import type { Reservation } from './reservation.ts';
import type { SchedulerNode } from './scheduler-node.ts';

/** A task's reason to avoid a node can end with time, or through a change on a node that has no room. */
const avoidanceRecheckMs = 1000;

interface PlacerDeps {
  readonly sources: ObstacleSources;
  readonly tasks: Pick<ActiveTasks, 'assignAll' | 'gangOf' | 'preempting'>;
  readonly nodes: NodeSet;
  readonly assignments: Pick<Assignments, 'assign' | 'assignGang' | 'sendUnsent'>;
  readonly outbox: Pick<Outbox, 'send'>;
}

export class Placer {
  readonly #sources: ObstacleSources;
  readonly #tasks: PlacerDeps['tasks'];
  readonly #nodes: NodeSet;
  readonly #assignments: PlacerDeps['assignments'];
  readonly #outbox: PlacerDeps['outbox'];
  readonly #reservation: Reservation;
  readonly #preemption: Preemption;
  /** Whether something has changed that may allow a waiting task to be placed. */
  #isPlacementDue = false;
  /** When to try the tasks again that avoid a node, on the monotonic clock. */
  #recheckMs = Number.POSITIVE_INFINITY;
  /** The nodes on which a claim or a vacancy has ended since the last placement pass began. */
  readonly #unclaimed = new Set<SchedulerNode>();

  constructor(deps: PlacerDeps) {
    this.#sources = deps.sources;
    this.#tasks = deps.tasks;
    this.#nodes = deps.nodes;
    this.#assignments = deps.assignments;
    this.#outbox = deps.outbox;
    this.#reservation = deps.sources.reservation;
    this.#preemption = deps.sources.preemption;
  }

  /** When `tick` is next due, on the monotonic clock. */
  get nextMs(): number {
    return this.#recheckMs;
  }

  /** Makes the next `placeIfDue` try the waiting tasks. */
  request(): void {
    this.#isPlacementDue = true;
  }

  /** Reports that a claim or a vacancy on the node has ended. */
  onUnclaimed(node: SchedulerNode): void {
    this.#unclaimed.add(node);
  }

  tick(at: Moment): void {
    if (this.#recheckMs <= at.nowMs) {
      this.#recheckMs = Number.POSITIVE_INFINITY;
      this.#isPlacementDue = true;
    }
  }

  /** Places all tasks that fit, unless nothing has changed since the last pass. */
  placeIfDue(at: Moment): void {
    this.#preemption.releaseObsolete();
    if (this.#isPlacementDue || this.#reservation.needsRelease || this.#unclaimed.size > 0) {
      this.#isPlacementDue = false;
      if (this.#nodes.takeResized()) this.#sources.shares.measure(this.#nodes.values());
      do this.#placeAll(at);
      while (this.#reservation.needsRelease || this.#unclaimed.size > 0);
      this.#assignments.sendUnsent(at);
    }
  }

  #placeAll(at: Moment): void {
    const { openings } = this.#nodes;
    for (const freed of this.#reservation.releaseIfObsolete()) openings.add(freed);
    for (const node of this.#unclaimed) openings.add(node);
    this.#unclaimed.clear();
    openings.measure();
    this.#recheckMs = Number.POSITIVE_INFINITY;
    const obstacles = new Obstacles(this.#sources, at.wallMs);
    this.#tasks.assignAll<SchedulerNode | SchedulerNode[]>({
      choose: (task, demand) => this.#place(at, obstacles, task, demand),
      assign: (task, found) => {
        if (Array.isArray(found)) this.#assignments.assignGang(at, task, found);
        else this.#assignments.assign(at, task, found);
        openings.recordAttempt();
      },
      shareOf: (account) => this.#sources.shares.of(account),
      shouldRetry: (waiting) =>
        (this.#reservation.isVacant && waiting.retryAtMs <= at.nowMs) ||
        (mayPreempt(waiting.task) && this.#preemption.isActive) ||
        openings.mightAdmit(waiting),
    });
    openings.clear();
  }

  /**
   * Returns the node for a task or the nodes for a multi-node job, or else the time at which to retry even
   * if no resources are freed.
   */
  #place(
    at: Moment,
    obstacles: Obstacles,
    task: ActiveTask,
    demand: Demand,
  ): SchedulerNode | SchedulerNode[] | number {
    if (reachedLimitOf(this.#sources, task) !== null) {
      this.#preemption.release(task);
      return 0;
    }
    const met: Obstacle[] = [];
    const isClear = (obstacle: Obstacle | null) => {
      if (obstacle?.rule === 'reserved') this.#reservation.recordBlocked();
      if (obstacle) met.push(obstacle);
      return obstacle === null;
    };
    const mayUse = (node: SchedulerNode) => {
      const obstacle = obstacles.on(task, node);
      // An item that has had a shortage has needs of its own.
      if (obstacle && 'resource' in obstacle && task.shortages.count === 0)
        task.array?.onLimited(node.id, obstacle);
      return isClear(obstacle);
    };
    const isGang = task.record.spec.nodes !== undefined;
    // Wait until all ranks are queued, because their start times can pass in different ticks.
    if (isGang && this.#tasks.gangOf(task).some(({ record }) => record.state !== 'queued'))
      return 0;
    const table = this.#sources.experience.slownessFor(task);
    const found = isGang
      ? chooseDistinct(demand.nodeCount, (isUnused) =>
          this.#nodes.bestFor(demand, (node) => isUnused(node) && mayUse(node), table),
        )
      : (this.#homeOf(task, mayUse) ?? this.#nodes.bestFor(demand, mayUse, table));
    if (found !== null) return found;
    this.#nodes.openings.recordAttempt();
    const isPreempting =
      !isGang &&
      mayPreempt(task) &&
      this.#preemptFor(task, (node) => isClear(obstacles.despitePreemption(task, node)));
    const isAvoiding = met.some(isAvoidance);
    if (isAvoiding) {
      this.#recheckMs = at.nowMs + avoidanceRecheckMs;
      obstacles.trackAbsence(task);
    }
    if (isPreempting) return 0;
    // An item that is held back has room elsewhere, so it must not keep other tasks from any node.
    const isHeldBack = met.some(({ rule }) => rule === 'slower');
    const isWanted = (node: SchedulerNode) => !isHeldBack && !obstacles.avoids(task, node);
    for (const node of this.#reservation.releaseUnless(task, isWanted)) this.#unclaimed.add(node);
    if (isHeldBack) return 0;
    const wanted = this.#nodes.values().filter(isWanted);
    const retryAtMs = this.#reservation.recordUnplaced(at, task, wanted);
    // A task with volumes can become placeable when a volume is released or moved, even if no node
    // changes. Return 0, so that the task is tried in every placement pass.
    return isAvoiding || demand.volumes.length > 0 ? 0 : retryAtMs;
  }

  /** A replica returns to the node that keeps room for it, because that node has its predecessor's files. */
  #homeOf(task: ActiveTask, mayUse: (node: SchedulerNode) => boolean): SchedulerNode | null {
    if (!this.#sources.vacancies.hasAnyFor(task)) return null;
    const isHome = (node: SchedulerNode) =>
      this.#sources.vacancies.awaits(task, node) && mayUse(node);
    return this.#nodes.bestFor(task.demand, isHome, null);
  }

  /** Claims a node for a task, and stops tasks there. Returns false if no node can be freed. */
  #preemptFor(task: ActiveTask, mayUse: (node: SchedulerNode) => boolean): boolean {
    const plan = this.#preemption.plan(task, mayUse);
    if (plan === null) {
      this.#preemption.release(task);
      return false;
    }
    this.#preemption.claim(task, plan.node);
    // All ranks of a multi-node job get SIGTERM together, so that they can save a checkpoint together.
    for (const victim of plan.victims.flatMap((one) => this.#tasks.gangOf(one))) {
      const node = this.#nodes.get(victim.record.nodeId);
      if (!node || !victim.isPlaced || victim.preemptionReason !== null) continue;
      const reason = `preempted by the ${claimantKind(task)} ${task.id} (${publicTitle(task.record.spec)})`;
      this.#tasks.preempting(victim, reason);
      this.#outbox.send(node, preemptDraft(victim.ref, reason));
    }
    return true;
  }
}
