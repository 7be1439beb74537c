/**
 * Assignment ahead. When a short task of a job array gets a slot, the array's next tasks go to the node with
 * it, as a *bundle*. They share one reservation and one commit, and the node runs them one at a time.
 *
 * Invariants: a bundle gets its tasks only after every task that fits somewhere has been placed, and never
 * grows afterwards. Its slot therefore returns to the queue's usual order within a bounded time. The
 * controller never takes a task out of a bundle, because only the node knows whether it has started.
 */

import { taskLimits } from '../../domain/tasks/limits.ts';
import { blobsOf } from '../../domain/tasks/storage-spec.ts';
import type { Moment } from '../../domain/tasks/timing.ts';
import type { ActiveTask, ArrayTerms } from './active-task.ts';
import { tieToNode } from './after-attempt.ts';
import { ArrayResults, type Ceiling, standings } from './array-results.ts';
import { firstFailedRule } from './placement/place.ts';
import { usesNfs } from './placement/remote-mounts.ts';
import { waitingRules } from './reservation.ts';
import type { SchedulerNode } from './scheduler-node.ts';

/** The intended run time of a bundle. It leaves room for tasks that take longer than the earlier ones. */
const targetMs = taskLimits.bundleWaitMsMax / 3;
/** A few short tasks are weak evidence, so a bundle is at most this many times as large as the last. */
const growthMax = 4;
/** The time that a slow node needs to start a task, in addition to its run time. */
const launchMs = 20;

/** The tasks of an array that share one reservation. Most long tasks are alone in theirs. */
interface Bundle {
  readonly id: string;
  readonly array: ArrayState;
  readonly node: SchedulerNode;
  readonly assignedMs: number;
  /** The assignment on the wall clock, which is also valid after a restart of the controller. */
  readonly assignedAt: number;
  hasSuccess: boolean;
  /** The tasks that have not ended. The first holds the reservation. */
  readonly tasks: Set<ActiveTask>;
  size: number;
  /** How many of the tasks have run to their end. */
  finished: number;
  /** The sum of their run times. */
  runMs: number;
  /** The earliest wall-clock time at which the next task can have started. */
  freeAt: number;
}

/** What a job array is running now, and how its items have ended. */
export interface ArrayRun {
  /** The array's slots on each node that has any. */
  readonly slots: ReadonlyMap<SchedulerNode, ReadonlySet<{ readonly assignedAt: number }>>;
  /** The number of bundles, and so of tasks that may be running. */
  readonly slotCount: number;
  readonly results: ArrayResults;
  /** By node id. */
  readonly ceilings: Map<string, Ceiling>;
}

interface ArrayState extends ArrayRun {
  readonly id: string;
  generation: number;
  readonly slots: Map<SchedulerNode, Set<Bundle>>;
  slotCount: number;
  /** The number of tasks in all bundles. */
  placedCount: number;
  /** The size of the next bundle on each node, by its id. The default is 1. */
  readonly sizes: Map<string, number>;
  latestSize: number;
}

export class Bundles {
  readonly #tasksOf: (arrayId: string) => ReadonlySet<ActiveTask>;
  readonly #arrays = new Map<string, ArrayState>();
  readonly #byId = new Map<string, Bundle>();
  readonly #bundles = new Map<ActiveTask, Bundle>();

  constructor(tasksOf: (arrayId: string) => ReadonlySet<ActiveTask>) {
    this.#tasksOf = tasksOf;
  }

  /** Whether `fill` may add to the bundle of a task that has just been placed. */
  mayGrow(task: ActiveTask): boolean {
    const bundle = this.#bundles.get(task);
    return bundle !== undefined && sizeMaxOf(bundle) > 1;
  }

  /** How many tasks the array currently needs for one slot. */
  sizeOf(arrayId: string): number {
    return this.#arrays.get(arrayId)?.latestSize ?? 1;
  }

  /** Returns null unless the task is an item that may run on any node. */
  runOf({ array }: Pick<ActiveTask, 'array'>): ArrayRun | null {
    if (array === undefined || array.isPinned) return null;
    const { nodes, verify } = array.spec;
    return (nodes ?? verify) === undefined ? this.#stateOf(array) : null;
  }

  /** The number of items in the task's array that have no slot, including those without a task. */
  waitingCountOf({ array }: Pick<ActiveTask, 'array'>): number {
    if (array === undefined) return 0;
    return this.#tasksOf(array.id).size - this.#stateOf(array).placedCount + array.backlog();
  }

  /** Whether another slot of the task's array on its node has been busy for at least as long. */
  isOutlasted(task: ActiveTask): boolean {
    const own = this.#bundles.get(task);
    if (own?.size !== 1) return false;
    const others = own.array.slots.get(own.node)?.values();
    return others?.some((other) => other !== own && other.assignedAt <= own.assignedAt) ?? false;
  }

  /** Describes the limit that the task's array would exceed with another slot, or returns null. */
  reachedLimitOf({ array }: Pick<ActiveTask, 'array'>): string | null {
    if (!array?.maxRunning || (this.#arrays.get(array.id)?.slotCount ?? 0) < array.maxRunning)
      return null;
    return `job array ${array.id} has reached its limit of ${array.maxRunning} running tasks`;
  }

  /** Puts a restored or re-adopted task back into its bundle, if that has a reservation. */
  rejoin(task: ActiveTask): void {
    const bundle = this.#byId.get(task.record.bundle);
    if (bundle) this.#join(bundle, task);
  }

  #join(bundle: Bundle, task: ActiveTask): void {
    bundle.tasks.add(task);
    bundle.size += 1;
    bundle.array.placedCount += 1;
    bundle.node.allocation.waiting.add(task.id);
    this.#bundles.set(task, bundle);
  }

  /** Records that a task has got a reservation. */
  open(at: Moment, task: ActiveTask, node: SchedulerNode): void {
    if (task.array === undefined) return;
    const array = this.#stateOf(task.array);
    array.slotCount += 1;
    array.placedCount += 1;
    array.results.assigned(node.id, at.wallMs);
    const bundle = {
      id: task.record.bundle ?? `${task.id}.${task.record.attempt}`,
      array,
      node,
      assignedMs: at.nowMs,
      assignedAt: task.record.assignedAt ?? at.wallMs,
      hasSuccess: false,
      tasks: new Set([task]),
      size: 1,
      finished: 0,
      runMs: 0,
      freeAt: at.wallMs,
    };
    this.#bundles.set(task, bundle);
    this.#byId.set(bundle.id, bundle);
    array.slots.set(node, (array.slots.get(node) ?? new Set()).add(bundle));
  }

  #stateOf(terms: ArrayTerms): ArrayState {
    const { id, generation } = terms;
    const known = this.#arrays.get(id);
    // A retry of an array that has ended starts from the stored results, whether or not its state is still
    // here.
    if (known && (generation <= known.generation || known.slotCount > 0)) {
      known.generation = Math.max(known.generation, generation);
      return known;
    }
    for (const other of this.#arrays.keys())
      if (this.#tasksOf(other).size === 0) this.#arrays.delete(other);
    const array: ArrayState = {
      id,
      generation,
      slots: new Map(),
      slotCount: 0,
      placedCount: 0,
      results: new ArrayResults(terms.tallies()),
      ceilings: new Map(),
      sizes: new Map(),
      latestSize: 1,
    };
    this.#arrays.set(id, array);
    return array;
  }

  /**
   * Deals queued tasks to the bundles of tasks that have just been placed. The caller must assign each
   * task before it takes the next.
   */
  *fill(
    placed: readonly ActiveTask[],
    nodes: () => Iterable<SchedulerNode>,
  ): Generator<readonly [ActiveTask, SchedulerNode]> {
    const open = placed.flatMap((first) => {
      const bundle = this.#bundles.get(first);
      const sizeMax = bundle ? sizeMaxOf(bundle) : 1;
      return bundle && mayLead(first, bundle.node, nodes())
        ? { first, bundle, sizeMax, inputBytes: 0 }
        : [];
    });
    for (const [array, turns] of Map.groupBy(open, ({ bundle }) => bundle.array)) {
      const tasks = [...this.#tasksOf(array.id)];
      // Near the end of the array, leave the other slots their part.
      const evenSize = Math.ceil(tasks.length / array.slotCount);
      const queued = tasks.values().filter((task) => task.isReady && mayWait(task));
      for (const turn of turns) {
        const { first, bundle, sizeMax } = turn;
        const isFull =
          bundle.size >= Math.min(sizeMax, evenSize) ||
          bundle.node.allocation.tasks.size >= taskLimits.attemptsPerNodeMax;
        const task = isFull ? undefined : queued.next().value;
        if (task === undefined || !isAlike(first, task)) continue;
        turn.inputBytes += ownInputBytes(first, task);
        if (turn.inputBytes > taskLimits.bundleInputBytesMax) continue;
        this.#join(bundle, task);
        yield [task, bundle.node];
        first.record.bundle = bundle.id;
        task.record.bundle = bundle.id;
        turns.push(turn);
      }
    }
  }

  /**
   * Records that a task has run to its end, and derives the size of the next bundle from the last such task.
   * The time includes transfers and commits. Call this before `leave`.
   */
  finish(at: Moment, task: ActiveTask, runMs: number, isSuccess: boolean): void {
    const bundle = this.#bundles.get(task);
    if (!bundle) return;
    const { array, node, size, assignedMs } = bundle;
    if (size > 1) {
      // Results arrive together, so their arrival would show the tasks as running at the same time.
      task.record.startedAt ??= Math.min(at.wallMs, bundle.freeAt);
      bundle.freeAt = Math.round(task.record.startedAt + runMs);
    }
    bundle.runMs += runMs;
    bundle.hasSuccess ||= isSuccess;
    if (++bundle.finished < size || !mayBundle(task)) return;
    // A flush of writable mounts delays the results but no task. The slower it is, the more sharing it saves.
    const isFlushed = task.demand.mounts.some(({ writable }) => writable);
    const busyMs = Math.min(
      at.nowMs - assignedMs,
      isFlushed ? bundle.runMs + size * launchMs : Infinity,
    );
    const fitting = Math.floor((size * targetMs) / Math.max(1, busyMs));
    // A node that lacks a library fails every task at once, which is no reason to give it more.
    const sizeMax = bundle.hasSuccess ? growthMax * size : size;
    array.latestSize = Math.max(1, Math.min(fitting, sizeMax, taskLimits.bundleTasksMax));
    array.sizes.set(node.id, array.latestSize);
  }

  /** Takes a task out of its bundle. If others remain, the first of them now holds the reservation. */
  leave(task: ActiveTask): void {
    const bundle = this.#bundles.get(task);
    if (!bundle) return;
    const {
      array,
      tasks,
      node: { allocation },
    } = bundle;
    this.#bundles.delete(task);
    tasks.delete(task);
    array.placedCount -= 1;
    // A task that did not finish may have been given back, so the estimates are no longer valid.
    if (bundle.finished + tasks.size < bundle.size) {
      array.sizes.clear();
      array.latestSize = 1;
    }
    const [next] = tasks;
    if (next === undefined) {
      array.slotCount -= 1;
      const onNode = array.slots.get(bundle.node);
      if (onNode?.delete(bundle) && onNode.size === 0) array.slots.delete(bundle.node);
      this.#byId.delete(bundle.id);
    } else if (allocation.waiting.delete(next.id)) {
      allocation.waiting.add(task.id);
      next.meteredMs = task.meteredMs;
    }
  }
}

/** A node that may be broken would fail a whole bundle at once. */
function sizeMaxOf({ array: { results, sizes }, node, assignedAt }: Bundle): number {
  const { fresh } = standings[results.standingOf(node.id, undefined, assignedAt)];
  return fresh === 'as probe' ? 1 : (sizes.get(node.id) ?? 1);
}

/** Whether waiting on a node and late reports would change nothing that the task's owner relies on. */
function mayBundle({ array, demand, record: { spec } }: ActiveTask): boolean {
  // These promise that a task starts only after the controller has the results of earlier ones.
  if (array === undefined || array.failFast || array.maxRunning === 1) return false;
  // The loss of the node would fail tasks that have never started.
  if (spec.restart === 'no') return false;
  const hasOwnResources =
    demand.gpus !== null || demand.volumes.length > 0 || spec.ports !== undefined;
  const isPlacedAlone = spec.preemptible || (spec.nodes ?? spec.verify) !== undefined;
  return !hasOwnResources && !isPlacedAlone && (spec.timeout_ms ?? Infinity) >= targetMs;
}

function mayLead(task: ActiveTask, node: SchedulerNode, nodes: Iterable<SchedulerNode>): boolean {
  const { demand } = task;
  // The serving node accounts for each attempt, and would take one that is given back for a lost one.
  if (demand.mounts.some((mount) => usesNfs(node, mount))) return false;
  const suits = (one: SchedulerNode) => firstFailedRule(one, demand, waitingRules) === null;
  // Such tasks would wait for an absent node indefinitely, although another could run them.
  if (tieToNode(node, task) !== null && [...nodes].some((one) => one !== node && suits(one)))
    return false;
  return suits(node);
}

/**
 * Waiting on nodes that fail costs a task only its first loss, which has no backoff. A task that has failed
 * needs a placement of its own, because it may avoid the node.
 */
function mayWait({ record, failures, recalledFor }: ActiveTask): boolean {
  return record.losses === 0 && failures.size === 0 && recalledFor === null;
}

function isAlike(first: ActiveTask, task: ActiveTask): boolean {
  return task.demandKey === first.demandKey && task.account === first.account;
}

/** The size of the inputs that a task does not share with the first of its bundle. */
function ownInputBytes(first: ActiveTask, task: ActiveTask): number {
  const shared = new Set(blobsOf(first.record.spec).map(({ sha256 }) => sha256));
  const own = blobsOf(task.record.spec).filter(({ sha256 }) => !shared.has(sha256));
  return own.reduce((sum, blob) => sum + blob.size_bytes, 0);
}
