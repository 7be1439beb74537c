/**
 * Assignment ahead. When a short task of a job array gets a slot, the array's next tasks go to the node with
 * it, as a *bundle*. They share one reservation and one commit, and the node runs them one at a time.
 *
 * Invariants: a bundle gets its tasks only after every task that fits somewhere has been placed, and grows
 * afterwards only by the rules in prefetch.ts. Its slot therefore returns to the queue's usual order within a
 * bounded time. The controller never takes a task out of a bundle, because only the node knows whether it
 * has started.
 */

import { taskLimits } from '../../domain/tasks/limits.ts';
import type { AttemptOutcome } from '../../domain/tasks/outcome.ts';
import { blobsOf } from '../../domain/tasks/storage-spec.ts';
import type { Moment } from '../../domain/tasks/timing.ts';
import type { ActiveTask, ArrayTerms } from './active-task.ts';
import { tieToNode } from './after-attempt.ts';
import { ArrayResults, type Ceiling, standings } from './array-results.ts';
import { firstFailedRule } from './placement/place.ts';
import { usesNfs } from './placement/remote-mounts.ts';
import { isRival, isTransferBound, prefetchBytes, prefetchWaitMs } from './prefetch.ts';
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
  /**
   * The assignment on the wall clock, which is also valid after a restart of the controller. If the bundle
   * prefetches, this is the end of its latest task.
   */
  assignedAt: number;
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
  /** Set if it prefetches. `itemMs` is the time between the ends of its two latest tasks. */
  prefetch?: { readonly waitMs: number; itemMs: number };
}

/** A bundle that may get another task. */
interface Turn {
  readonly first: ActiveTask;
  readonly bundle: Bundle;
  /** The longest run time on the node, if the bundle should prefetch. */
  readonly prefetchRunMs: number | undefined;
  /** The inputs that its tasks do not share with the first. */
  inputBytes: number;
}

export interface BundleSources {
  tasksOf(arrayId: string): ReadonlySet<ActiveTask>;
  /** The first queued task of each kind. */
  nextQueued(): readonly ActiveTask[];
  slownessOf(task: ActiveTask, node: SchedulerNode): number;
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
  /** The longest run time on each node on which the latest item was bound by its transfers, by its id. */
  readonly transferBound: Map<string, number>;
}

export class Bundles {
  readonly #sources: BundleSources;
  readonly #arrays = new Map<string, ArrayState>();
  readonly #byId = new Map<string, Bundle>();
  readonly #bundles = new Map<ActiveTask, Bundle>();
  /** The prefetching bundles, until their tasks are recalled. */
  readonly #prefetching = new Set<Bundle>();

  constructor(sources: BundleSources) {
    this.#sources = sources;
  }

  /** Whether `fill` may add to the bundle of a task that has just been placed. */
  mayGrow(task: ActiveTask): boolean {
    const bundle = this.#bundles.get(task);
    return bundle !== undefined && (sizeMaxOf(bundle) > 1 || prefetchRunMsOf(bundle) !== undefined);
  }

  /** How many tasks the array currently needs for one slot. */
  sizeOf(arrayId: string): number {
    const { latestSize = 1, transferBound } = this.#arrays.get(arrayId) ?? {};
    return Math.max(latestSize, transferBound?.size ? taskLimits.prefetchTasksMax : 1);
  }

  /** Undefined unless the task is in a prefetching bundle. */
  prefetchOf(task: ActiveTask): Readonly<Bundle['prefetch']> {
    return this.#bundles.get(task)?.prefetch;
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
    return (
      this.#sources.tasksOf(array.id).size - this.#stateOf(array).placedCount + array.backlog()
    );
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
      if (this.#sources.tasksOf(other).size === 0) this.#arrays.delete(other);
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
      transferBound: new Map(),
    };
    this.#arrays.set(id, array);
    return array;
  }

  /** Ends the prefetching on the nodes for which other work waits. Returns the tasks to recall. */
  yieldSlots(): readonly (readonly [ActiveTask, SchedulerNode])[] {
    const queued = this.#prefetching.size > 0 ? this.#sources.nextQueued() : [];
    return [...this.#prefetching].flatMap((bundle) => {
      const [first, ...waiting] = bundle.tasks;
      if (!first || !queued.some((task) => isRival(task, first, bundle.node))) return [];
      this.#prefetching.delete(bundle);
      return waiting.map((task) => [task, bundle.node] as const);
    });
  }

  /**
   * Deals queued tasks to the bundles of tasks that have just been placed, and to those that prefetch. The
   * caller must assign each task before it takes the next.
   */
  *fill(
    at: Moment,
    placed: readonly ActiveTask[],
    nodes: () => Iterable<SchedulerNode>,
  ): Generator<readonly [ActiveTask, SchedulerNode]> {
    const open = this.#turnsOf(at, placed).filter((it) =>
      mayLead(it.first, it.bundle.node, nodes()),
    );
    for (const [array, turns] of Map.groupBy(open, ({ bundle }) => bundle.array)) {
      const tasks = [...this.#sources.tasksOf(array.id)];
      const queued = tasks.values().filter((task) => task.isReady && mayWait(task));
      for (const turn of turns) {
        const { first, bundle, prefetchRunMs } = turn;
        const { tasksMax, bytesMax } = this.#limitsOf(turn, tasks.length);
        const isFull =
          bundle.tasks.size >= tasksMax ||
          bundle.node.allocation.tasks.size >= taskLimits.attemptsPerNodeMax;
        const task = isFull ? undefined : queued.next().value;
        if (task === undefined || !isAlike(first, task)) continue;
        turn.inputBytes += ownInputBytes(first, task);
        if (turn.inputBytes > bytesMax) continue;
        if (prefetchRunMs !== undefined) {
          bundle.prefetch ??= { waitMs: prefetchWaitMs(prefetchRunMs), itemMs: 0 };
          this.#prefetching.add(bundle);
        }
        this.#join(bundle, task);
        yield [task, bundle.node];
        first.record.bundle = bundle.id;
        task.record.bundle = bundle.id;
        turns.push(turn);
      }
    }
  }

  #turnsOf({ nowMs }: Moment, placed: readonly ActiveTask[]): Turn[] {
    let queued: readonly ActiveTask[] | undefined;
    const hasRival = (item: ActiveTask, node: SchedulerNode) =>
      (queued ??= this.#sources.nextQueued()).some((task) => isRival(task, item, node));
    const refilled = this.#prefetching
      .values()
      .filter(({ tasks }) => tasks.size < taskLimits.prefetchTasksMax)
      .filter(({ assignedMs }) => nowMs - assignedMs < taskLimits.prefetchRefillMs);
    const bundles = [...placed.flatMap((task) => this.#bundles.get(task) ?? []), ...refilled];
    return bundles.flatMap((bundle) => {
      const [first, ...others] = bundle.tasks;
      if (first === undefined) return [];
      // Outputs that do not fit on the controller would keep their slot until there is space.
      if (first.array?.hasUnsizedOutputs()) return [];
      const runMs = prefetchRunMsOf(bundle);
      const prefetchRunMs = runMs === undefined || hasRival(first, bundle.node) ? undefined : runMs;
      if (bundle.prefetch && prefetchRunMs === undefined) return [];
      const inputBytes = others.reduce((sum, task) => sum + ownInputBytes(first, task), 0);
      return { first, bundle, prefetchRunMs, inputBytes };
    });
  }

  /** Near the end of the array, these limits leave the other slots their part. */
  #limitsOf({ first, bundle, prefetchRunMs }: Turn, activeCount: number) {
    const { array, node } = bundle;
    if (prefetchRunMs === undefined)
      return {
        tasksMax: Math.min(sizeMaxOf(bundle), Math.ceil(activeCount / array.slotCount)),
        bytesMax: taskLimits.bundleInputBytesMax,
      };
    const leftCount = activeCount + (first.array?.backlog() ?? 0);
    const evenSize = leftCount / array.slotCount / this.#sources.slownessOf(first, node);
    return {
      tasksMax: Math.min(taskLimits.prefetchTasksMax, Math.round(evenSize)),
      bytesMax: prefetchBytes(node, array.slots.get(node)?.size ?? 1),
    };
  }

  /**
   * Records that a task has run to its end, and derives the size of the next bundle from the last such task.
   * The time includes transfers and commits. Call this before `leave`.
   */
  finish(at: Moment, task: ActiveTask, outcome: AttemptOutcome, isSuccess: boolean): void {
    const bundle = this.#bundles.get(task);
    if (!bundle) return;
    const { array, node, size, assignedMs, prefetch } = bundle;
    const { execution_ms: runMs } = outcome;
    if (size > 1) {
      // Results arrive together, so their arrival would show the tasks as running at the same time.
      task.record.startedAt ??= Math.min(at.wallMs, bundle.freeAt);
      bundle.freeAt = Math.round(task.record.startedAt + runMs);
    }
    bundle.runMs += runMs;
    bundle.hasSuccess ||= isSuccess;
    bundle.finished += 1;
    if (!mayBundle(task)) return;
    const isBound = isSuccess && isTransferBound(task, outcome);
    const longestMs = Math.max(runMs, array.transferBound.get(node.id) ?? 0);
    if (!isBound) array.transferBound.delete(node.id);
    if (prefetch) {
      prefetch.itemMs = Math.max(runMs, at.wallMs - bundle.assignedAt);
      bundle.assignedAt = at.wallMs;
      if (isBound) array.transferBound.set(node.id, longestMs);
      return;
    }
    if (bundle.finished < size) return;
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
    if (isBound && fitting < taskLimits.prefetchTasksMax)
      array.transferBound.set(node.id, longestMs);
    else array.transferBound.delete(node.id);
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
      this.#prefetching.delete(bundle);
    } else if (allocation.waiting.delete(next.id)) {
      allocation.waiting.add(task.id);
      next.meteredMs = task.meteredMs;
    }
  }
}

/** A node that may be broken would fail a whole bundle at once. */
function isProbe({ array, node, assignedAt }: Bundle): boolean {
  return standings[array.results.standingOf(node.id, undefined, assignedAt)].fresh === 'as probe';
}

function sizeMaxOf(bundle: Bundle): number {
  return isProbe(bundle) ? 1 : (bundle.array.sizes.get(bundle.node.id) ?? 1);
}

/** See `Turn`. After a shortage, the array's slots on the node must be free to end. */
function prefetchRunMsOf(bundle: Bundle): number | undefined {
  const { array, node } = bundle;
  const runMs = array.transferBound.get(node.id);
  return runMs === undefined || array.ceilings.has(node.id) || isProbe(bundle) ? undefined : runMs;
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
