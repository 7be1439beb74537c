/**
 * Decides when a task waits for another node although one has room for it: its program has failed on that
 * node, the node lacks the memory that it will use, or faster nodes will finish it sooner.
 *
 * Invariants: a task avoids a node only while another node could run it, so it never avoids all nodes. What
 * one task or array has experienced never affects another.
 */
import { type ActiveTask, type Contender, rulesOutNode } from './active-task.ts';
import { isIdleProbeDue, type Standing, standings, type Use } from './array-results.ts';
import type { ArrayRun, Bundles } from './bundles.ts';
import type { Experience } from './experience.ts';
import { type BusyGpus, gpuMisfitOn } from './gpu-packing.ts';
import { itemsFinishedSooner } from './hold-back.ts';
import type { NodeSet } from './node-set.ts';
import { fitsWithout } from './placement/fits-without.ts';
import { couldEverFit, firstFailedRule } from './placement/place.ts';
import { type SlownessTable, slownessOf } from './placement/speeds.ts';
import { waitingRules } from './reservation.ts';
import type { SchedulerNode } from './scheduler-node.ts';
import { isLarger, type Misfit, misfitOn } from './shortages.ts';
import { jobsOn } from './vacancies.ts';

/** How long a task waits for a node that is asleep, or that has worked for its array and is now absent. */
const absenceWaitMs = 120_000;
/**
 * An attempt is overdue, and no longer holds other items back, once the slow node would have finished the
 * array's longest item. The first items to finish are the smallest, so that time has a lower limit.
 */
const overdueMsMin = 60_000;
/** Applies until an item has finished. It exceeds the time of most items, such as the encoding of a film. */
const overdueMsDefault = 2 * 3_600_000;

export type Avoidance =
  /** The task could not start on the node, or has proved too large for it. */
  | { readonly rule: 'not started'; readonly reason: string }
  | Misfit
  | BusyGpus
  /** An earlier attempt has failed on the node, and another node has room. */
  | { readonly rule: 'failed here' }
  /** The node's streak of failures in the job array. See array-results.ts. */
  | {
      readonly rule: 'array failed here';
      readonly count: number;
      readonly startError: string | null;
    }
  /** The task was recalled for another node, which still has room. See recalls.ts. */
  | { readonly rule: 'recalled'; readonly node: string }
  /** The array's faster slots will finish its waiting items sooner. See hold-back.ts. */
  | { readonly rule: 'slower'; readonly slowness: number };

export interface AvoidanceSources {
  readonly nodeSet: Pick<NodeSet, 'values' | 'get'>;
  readonly bundles: Bundles;
  readonly experience: Pick<Experience, 'slownessFor' | 'memoryUseOf' | 'gpuUseOf'>;
  taskOf(this: void, id: string): ActiveTask | undefined;
}

/** Whether the node could run the task as soon as it has room. */
function suits({ failures, demand }: Contender, node: SchedulerNode): boolean {
  return (
    !rulesOutNode(failures.get(node.id)) && firstFailedRule(node, demand, waitingRules) === null
  );
}

/** Whether the nodes suffice for the task. A multi-node job needs one for each rank. */
function areEnough({ demand }: Contender, nodes: IteratorObject<SchedulerNode>): boolean {
  return nodes.some((_, index) => index + 1 >= demand.nodeCount);
}

/**
 * The avoided nodes at one moment. It caches sums, so create an instance for each placement pass or query.
 */
export class Avoidances {
  readonly #sources: AvoidanceSources;
  readonly #wallMs: number;
  readonly #isFree: (task: Contender, node: SchedulerNode) => boolean;
  /**
   * The results of `itemsFinishedSooner`, by the key of a task and the slowness of a node. A pass fills the
   * faster nodes first, so a result stays valid.
   */
  readonly #finishedSooner = new Map<string, number>();

  /** @param isFree Whether no other task has a right to the node's free resources. */
  constructor(
    sources: AvoidanceSources,
    wallMs: number,
    isFree: (task: Contender, node: SchedulerNode) => boolean,
  ) {
    this.#sources = sources;
    this.#wallMs = wallMs;
    this.#isFree = isFree;
  }

  /** Returns why the task avoids the node, or null if it does not. */
  of(task: Contender, node: SchedulerNode): Avoidance | null {
    const run = this.#sources.bundles.runOf(task);
    const failure = task.failures.get(node.id);
    if (rulesOutNode(failure) && this.hasUntriedNode(task))
      return { rule: 'not started', reason: failure.reason };
    const misfit = misfitOn(this.#sources, task, node);
    if (misfit && (misfit.rule === 'crowded' || this.#isServedByLarger(task, run, node, misfit)))
      return misfit;
    const gpuMisfit = gpuMisfitOn(this.#sources, task, node, () =>
      this.#untriedNodes(task).filter(
        (other) => suits(task, other) && (run === null || this.#isUsable(task, run, other)),
      ),
    );
    if (gpuMisfit) return gpuMisfit;
    const use = this.#useOf(task, run, node);
    if (use === 'as fallback' && this.#hasRoomElsewhere(task, run)) return { rule: 'failed here' };
    const exclusion = use === 'as probe' && run && this.#exclusionOf(task, run, node);
    if (exclusion) return exclusion;
    const target =
      task.recalledFor === null ? undefined : this.#sources.nodeSet.get(task.recalledFor);
    if (target === node) return null;
    if (target && this.#hasRoom(task, target) && this.of(task, target) === null)
      return { rule: 'recalled', node: target.name };
    return run && this.#holdOf(task, run, node);
  }

  /** Whether the task could still run on a node where it has not failed to start. */
  hasUntriedNode(task: Contender): boolean {
    return this.#isWorthWaiting(task, this.#sources.bundles.runOf(task), () => true);
  }

  /** Starts or ends the wait of the task's array for absent nodes. Call it when the task avoids a node. */
  trackAbsence(task: Contender): void {
    const run = this.#sources.bundles.runOf(task);
    if (run === null) return;
    const better = this.#untriedNodes(task).filter((node) => this.#isUsable(task, run, node));
    const isPresent = better.some((node) => this.#canRunLater(task, node));
    run.results.absentSince = isPresent ? null : (run.results.absentSince ?? this.#wallMs);
  }

  /** An estimate may be wrong, so a task waits for a larger node only if that has room, or runs its array. */
  #isServedByLarger(
    task: Contender,
    run: ArrayRun | null,
    node: SchedulerNode,
    { resource }: Misfit,
  ): boolean {
    return this.#untriedNodes(task).some(
      (other) =>
        ((run?.slots.has(other) && suits(task, other)) || this.#hasRoom(task, other)) &&
        (run === null || this.#isUsable(task, run, other)) &&
        isLarger(this.#sources, resource, other, node),
    );
  }

  #standingOf({ results, slots }: ArrayRun, node: SchedulerNode): Standing {
    return results.standingOf(node.id, slots.get(node), this.#wallMs);
  }

  #useOf({ failures }: Contender, run: ArrayRun | null, node: SchedulerNode): Use {
    if (run === null) return failures.has(node.id) ? 'as fallback' : 'always';
    return standings[this.#standingOf(run, node)][failures.size === 0 ? 'fresh' : 'failed'];
  }

  #isUsable(task: Contender, run: ArrayRun, node: SchedulerNode): boolean {
    return this.#useOf(task, run, node) !== 'as probe';
  }

  #untriedNodes({ failures }: Contender): IteratorObject<SchedulerNode> {
    return this.#sources.nodeSet.values().filter(({ id }) => !rulesOutNode(failures.get(id)));
  }

  /** Whether the node could run the task once its jobs have ended. */
  #canRunLater(task: Contender, node: SchedulerNode): boolean {
    return (
      suits(task, node) && fitsWithout(node, jobsOn(node, this.#sources.taskOf), [task.demand])
    );
  }

  /** Whether one of these nodes could run the task once its jobs have ended, or once it has returned. */
  #isWorthWaiting(
    task: Contender,
    run: ArrayRun | null,
    isWanted: (node: SchedulerNode) => boolean,
  ): boolean {
    const wanted = () => this.#untriedNodes(task).filter(isWanted);
    const canRun = (node: SchedulerNode) => this.#canRunLater(task, node);
    if (areEnough(task, wanted().filter(canRun))) return true;
    // Waiting work wakes a sleeping node. A restart, a drain or a bad connection usually passes too.
    const mayReturn = (node: SchedulerNode) =>
      !node.removed &&
      (node.isAsleep || (run !== null && standings[this.#standingOf(run, node)].isAwaited)) &&
      (!node.hasRegistered || couldEverFit([node], task.demand));
    const since = run
      ? (run.results.absentSince ?? this.#wallMs)
      : Math.min(...task.failures.values().map(({ at }) => at));
    const awaited = wanted().filter((node) => mayReturn(node) || canRun(node));
    return this.#wallMs - since < absenceWaitMs && areEnough(task, awaited);
  }

  #hasRoomElsewhere(task: Contender, run: ArrayRun | null): boolean {
    const others = this.#sources.nodeSet
      .values()
      .filter(
        (other) =>
          this.#useOf(task, run, other) === 'always' &&
          this.#hasRoom(task, other) &&
          misfitOn(this.#sources, task, other) === null &&
          gpuMisfitOn(this.#sources, task, other, () => this.#untriedNodes(task)) === null,
      );
    return areEnough(task, others);
  }

  #hasRoom(task: Contender, node: SchedulerNode): boolean {
    return (
      firstFailedRule(node, task.demand) === null && suits(task, node) && this.#isFree(task, node)
    );
  }

  /** Decides about a node that the task may use only as a probe. */
  #exclusionOf(task: Contender, run: ArrayRun, node: SchedulerNode): Avoidance | null {
    const { results, slots } = run;
    const streak = results.streakOf(node.id);
    if (streak === null) return null;
    const isIdle = () => run.slotCount === 0 && !this.#hasRoomElsewhere(task, run);
    const isProbeDue =
      results.isProbeDue(streak, this.#wallMs) ||
      (isIdleProbeDue(streak, this.#wallMs) && isIdle());
    // An item that has failed before may have no retry left for a probe.
    if (isProbeDue && task.failures.size === 0) return null;
    // Even on a suspect node, an item that has outlived all failures there will probably succeed.
    const isPromising = slots.entries().some(([other, running]) => {
      const failedAfterMs = results.streakOf(other.id)?.longestMs ?? -Infinity;
      const hasOutlived = running.values().some((slot) => this.#ageOf(slot) >= failedAfterMs);
      return other !== node && hasOutlived && suits(task, other);
    });
    const isBetter = (other: SchedulerNode) => this.#isUsable(task, run, other);
    const { count, startError } = streak;
    return isPromising || this.#isWorthWaiting(task, run, isBetter)
      ? { rule: 'array failed here', count, startError }
      : null;
  }

  #holdOf(task: Contender, run: ArrayRun, node: SchedulerNode): Avoidance | null {
    const table = this.#sources.experience.slownessFor(task);
    const slowness = slownessOf(node, table);
    if (table === null || slowness === 1) return null;
    const waitingCount = this.#sources.bundles.waitingCountOf(task);
    // Until the array's end, even slots of the highest speed cannot finish the waiting items sooner.
    if (waitingCount > run.slotCount * slowness) return null;
    const key = `${slowness} ${task.demandKey}`;
    const sooner =
      this.#finishedSooner.get(key) ??
      itemsFinishedSooner(slowness, this.#busySlots(task, run, table, slowness));
    this.#finishedSooner.set(key, sooner);
    return waitingCount <= sooner ? { rule: 'slower', slowness } : null;
  }

  /** The slowness of each of the array's slots that the task could get, unless its attempt is overdue. */
  *#busySlots(task: Contender, run: ArrayRun, table: SlownessTable, slowness: number) {
    const { longestMs } = run.results;
    const overdueMs =
      longestMs === null ? overdueMsDefault : Math.max(overdueMsMin, longestMs * slowness);
    for (const [node, running] of run.slots) {
      if (this.#useOf(task, run, node) !== 'always' || !suits(task, node)) continue;
      for (const slot of running) if (this.#ageOf(slot) < overdueMs) yield slownessOf(node, table);
    }
  }

  #ageOf({ assignedAt }: { readonly assignedAt: number }): number {
    return this.#wallMs - assignedAt;
  }
}
