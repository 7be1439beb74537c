/** The job array reconciler: stores arrays, creates their tasks and counts the results. */

import { derivedSpec } from '../../../../domain/tasks/admitted-spec.ts';
import { taskLimits } from '../../../../domain/tasks/limits.ts';
import { describeExit, shortageOf } from '../../../../domain/tasks/outcome.ts';
import type { AttemptRecord, TaskRecord } from '../../../../domain/tasks/records.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import type { TaskState } from '../../../../domain/tasks/states.ts';
import { isTerminal } from '../../../../domain/tasks/states.ts';
import { blobsOf } from '../../../../domain/tasks/storage-spec.ts';
import type { Moment } from '../../../../domain/tasks/timing.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { isArrayId } from '../../../../lib/ids.ts';
import { Notifier } from '../../../../lib/notifier.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
  type Step,
} from '../../../../platform/store/controller/collection.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { ArrayTerms } from '../../../scheduler/active-task.ts';
import type { QueueSlotBudget } from '../../../scheduler/active-tasks.ts';
import type { NodeLimit } from '../../../scheduler/array-results.ts';
import { faultOf } from '../../../scheduler/fault.ts';
import type { Batch } from '../../../scheduler/outbox.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import type { ReconcileChanges, ReconcileResult, Reconciler } from '../../controller/reconciler.ts';
import {
  type ArrayProgress,
  type ArrayRecord,
  ArrayTurn,
  type ElementMarks,
  type ElementResult,
  indexOf,
  isEnding,
  isPinned,
  isSkipped,
  newProgress,
  positionOfIndex,
} from '../model/array.ts';
import type { ArrayItem } from '../model/template.ts';
import { pageOf } from './item-pages.ts';
import { ArrayStreams, type InputStorage } from './streams.ts';
import { type OutputStorage, OutputThrottle } from './throttle.ts';

type ArrayChanges = ReconcileResult & Required<Pick<ReconcileResult, 'gates'>>;

/** Key of the only document in `group-numbers`, which holds the last array number issued. */
const lastNumberKey = 'last';

/** Returns the steps that store a notification about a finished job array, if its spec requests one. */
export interface EndNotifier {
  ended(
    spec: TaskSpec,
    notice: { readonly id: string; readonly path: string; readonly text: string },
    state: TaskState,
  ): readonly Step[];
}

/**
 * Manages job arrays. It creates as many element tasks as the queue has capacity for, and counts
 * how they end. An array's `ArrayProgress` changes only in a tick of the queue. User requests
 * (cancel, retry) change the separate `ArrayRecord` instead.
 */
export class JobArrays implements Reconciler {
  readonly throttle: OutputThrottle;
  readonly streams: ArrayStreams;
  /** Notified when a job array has ended, which needs no change of a task. */
  readonly ends = new Notifier();
  readonly #store: Store;
  readonly #storage: OutputStorage | undefined;
  readonly #wake: () => void;
  readonly #notifications: EndNotifier | undefined;
  readonly #arrays = new Collection<ArrayRecord>('arrays');
  readonly #byKey = this.#arrays.index(({ owner, key }) => `${owner} ${key}`);
  readonly #progress = new Collection<ArrayProgress>('array-progress');
  /**
   * Bitmaps of the failed, cancelled and retried elements, keyed by array id and block number, such
   * as `g12/0`.
   */
  readonly #marks = new Collection<ElementMarks>('array-marks');
  readonly #numbers = new Collection<number>('array-numbers');
  readonly #due = new Set<string>();
  /** The elements without a task, by array id. `#progress` has that only after the new tasks are placed. */
  readonly #backlogs = new Map<string, number>();
  /** The limits that have not been stored yet, by array id and node id. */
  readonly #limits = new Map<string, Map<string, NodeLimit>>();
  /**
   * Ids of ended arrays to report in the next tick, so that tasks that depend on them can proceed.
   */
  readonly #ended = new Set<string>();

  /**
   * @param wake Schedules a tick of the queue.
   * @param notifications If absent, no notification is sent when an array ends.
   * @param storage If absent, outputs never pause an array.
   */
  constructor(
    store: Store,
    wake: () => void,
    notifications?: EndNotifier,
    storage?: OutputStorage & Pick<InputStorage, 'onSpent'>,
  ) {
    this.streams = new ArrayStreams({
      store,
      storage,
      find: (id) => this.find(id),
      turnOf: (array) => this.#turnOf(array),
      onReady: (id) => this.#markDue({ id }),
    });
    this.throttle = new OutputThrottle(storage);
    this.#store = store;
    this.#storage = storage;
    this.#wake = wake;
    this.#notifications = notifications;
  }

  async start(): Promise<void> {
    for (const all of [this.#arrays, this.#progress, this.#marks, this.#numbers]) {
      await all.load(this.#store);
    }
    for (const array of this.all) {
      if (this.progressOf(array).endedAt === null) this.#due.add(array.id);
      else this.#ended.add(array.id);
    }
    await this.streams.start();
  }

  get all(): readonly ArrayRecord[] {
    return this.#arrays.all().map(([, array]) => array);
  }

  find(id: string): ArrayRecord | undefined {
    return this.#arrays.get(id);
  }

  termsOf(id: string): ArrayTerms | undefined {
    const array = this.find(id);
    if (array === undefined) return undefined;
    const { maxRunning, failFast, spec, repeats: generation } = array;
    return {
      id,
      maxRunning,
      failFast,
      spec,
      generation,
      isPinned: isPinned(array),
      backlog: () => this.#backlogs.get(id) ?? 0,
      hasUnsizedOutputs: () => hasOutputs(array) && this.progressOf(array).done === 0,
      tallies: () => this.progressOf(array).nodes ?? {},
      onLimited: (nodeId, limit) =>
        void this.#limits.set(
          id,
          (this.#limits.get(id) ?? new Map<string, NodeLimit>()).set(nodeId, limit),
        ),
    };
  }

  /** Finds an array by the idempotency key of its submission. */
  withKey(owner: string, key: string): ArrayRecord | undefined {
    return this.#byKey(`${owner} ${key}`);
  }

  progressOf({ id, createdAt }: ArrayRecord): ArrayProgress {
    return this.#progress.get(id) ?? newProgress(createdAt);
  }

  /** The number of elements that are waiting to run, and have no task yet. */
  get backlog(): number {
    return this.unfinished().reduce((sum, array) => {
      const progress = this.progressOf(array);
      const unstarted = this.streams.receivedCountOf(array) - progress.next + progress.again;
      return isEnding(array, progress) ? sum : sum + unstarted;
    }, 0);
  }

  /** Returns a function that finds an element's result by its index. It is valid during this tick. */
  resultsOf(id: string, tasks: DispatcherView): (index: number) => ElementResult {
    const array = this.find(id);
    if (array === undefined) return () => 'failed';
    const turn = this.#turnOf(array);
    const { next, again, done, failed, cancelled } = turn.progress;
    const live = tasks.tasksInGroup(id).filter(({ isStored }) => isStored);
    // A task that has just failed is neither live nor marked.
    const isCounted = live.length === next - again - done - failed - cancelled;
    const indexes = new Set(live.map(({ record }) => record.group?.index));
    return (index) => (isCounted && !indexes.has(index) ? turn.resultOf(index) : 'unknown');
  }

  /** Returns the hashes of the input files that unfinished arrays still need, except those of `streams`. */
  neededFiles(): readonly string[] {
    const live = this.all.filter((array) => this.progressOf(array).endedAt === null);
    return live.flatMap(({ spec, items }) => {
      const own = items?.flatMap((item) => blobsOf(item)) ?? [];
      return [...blobsOf(spec), ...own].map(({ sha256 }) => sha256);
    });
  }

  /**
   * Assigns an id and stores the array. At the limit, evicts old ended arrays.
   * @param items The first page of a streamed array.
   */
  async add(
    array: Omit<ArrayRecord, 'id'>,
    commit: AuditedCommit,
    items?: readonly ArrayItem[],
  ): Promise<ArrayRecord> {
    // Only a new scan shows whether the arrays that have ended lately can be evicted.
    if (!this.#hasRoomFor(array)) await this.#storage?.scan();
    const number = (this.#numbers.get(lastNumberKey) ?? 0) + 1;
    const added = { ...array, id: `g${number}` };
    const page = items && pageOf(added.id, 0, items);
    const steps = [
      ...this.#evict(array, page?.bytes),
      ...(page ? this.streams.pages.stepsToAdd(page, items) : []),
      this.#numbers.put(lastNumberKey, number),
      this.#arrays.put(added.id, added),
    ];
    await commit.withAuditFields({ subject: added.id }).commit(this.#store, [], steps);
    if (page) this.streams.hold(page, items);
    this.streams.deleteOrphans();
    this.#markDue(added);
    return added;
  }

  /** Stores the next page of a streamed array. Calls for one array must not overlap. */
  async addItems(array: ArrayRecord, items: readonly ArrayItem[]): Promise<void> {
    const page = pageOf(array.id, this.streams.receivedCountOf(array), items);
    const evictions = this.#deletionsOf(this.#evictPages(array.owner, page.bytes));
    const steps = this.streams.pages.stepsToAdd(page, items);
    // Tasks are created only from a page that is durable.
    await commitWith().commit(
      this.#store,
      steps.map(({ write }) => write),
      evictions,
    );
    for (const step of steps) step.apply();
    this.streams.hold(page, items);
    if (evictions.length > 0) this.streams.deleteOrphans();
    this.#markDue(array);
  }

  async save(array: ArrayRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#store, [], [this.#arrays.put(array.id, array)]);
    this.#markDue(array);
  }

  /** Deletes the record of an array that has ended. */
  async remove(array: ArrayRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#store, [], this.#deletionsOf([array]));
    this.streams.deleteOrphans();
  }

  /** Cancels single elements, whether or not they have a task. Unknown indexes are ignored. */
  async skip(array: ArrayRecord, indexes: readonly number[], commit: AuditedCommit): Promise<void> {
    const added = [...new Set(indexes)].filter((index) => {
      const position = positionOfIndex(array, index);
      return (
        position < array.count && indexOf(array, position) === index && !isSkipped(array, index)
      );
    });
    const skipped = [...(array.skipped ?? []), ...added];
    await this.save(
      { ...array, skipped, listBytes: array.listBytes + added.join().length },
      commit,
    );
  }

  #markDue({ id }: Pick<ArrayRecord, 'id'>): void {
    this.#due.add(id);
    this.#wake();
  }

  #hasRoomFor(array: Omit<ArrayRecord, 'id'>): boolean {
    try {
      this.#evict(array);
      return true;
    } catch {
      return false;
    }
  }

  /** Whether an array is unfinished, or may have outputs that can be fetched only through its record. */
  #isNeeded(array: ArrayRecord): boolean {
    const { endedAt, outputBytes, failed, cancelled } = this.progressOf(array);
    if (endedAt === null) return true;
    const mayHaveOutputs =
      outputBytes !== undefined || (hasOutputs(array) && failed + cancelled > 0);
    if (this.#storage === undefined) return false;
    return this.#storage.holdsOutputs(array.id, endedAt) ?? mayHaveOutputs;
  }

  /** Returns the oldest ended arrays whose pages must go before `addedBytes` more fit. */
  #evictPages(owner: string, addedBytes: number): readonly ArrayRecord[] {
    const bytesOf = (arrays: readonly ArrayRecord[]) =>
      arrays.reduce((sum, { id }) => sum + this.streams.pages.bytesOf(id), addedBytes);
    const bytesMax = taskLimits.streamedListsBytesMax;
    const streamed = this.all.filter(({ isStreamed }) => isStreamed);
    const needed = streamed.filter((array) => this.#isNeeded(array));
    const ownBytes = bytesOf(needed.filter((array) => array.owner === owner));
    if (ownBytes > bytesMax / 2 || bytesOf(needed) > bytesMax)
      throw tooManyArrays(
        `the item lists of the job arrays that are unfinished or have unfetched outputs total ${bytesOf(needed)} bytes`,
      );
    let excessBytes = bytesOf(streamed) - bytesMax;
    return streamed.filter((array) => {
      if (excessBytes <= 0 || needed.includes(array)) return false;
      excessBytes -= this.streams.pages.bytesOf(array.id);
      return true;
    });
  }

  #evict({ listBytes, owner }: Omit<ArrayRecord, 'id'>, pageBytes?: number): readonly Step[] {
    const arraysMax = taskLimits.arraysMax;
    const bytesMax = taskLimits.arrayListsBytesMax;
    const unfinished = new Set(this.all.filter((array) => this.#isNeeded(array)));
    const own = [...unfinished].filter((array) => array.owner === owner).length;
    let count = this.#arrays.size;
    let bytes = this.all.reduce((sum, array) => sum + array.listBytes, listBytes);
    const ended = Map.groupBy(
      this.all.filter((array) => !unfinished.has(array)),
      (array) => array.owner,
    );
    const evicted: ArrayRecord[] = [];
    while (count >= arraysMax || bytes > bytesMax) {
      const [oldest] = largestGroup(ended.values());
      if (oldest === undefined) {
        throw tooManyArrays(
          `${count} job arrays are unfinished or have unfetched outputs, and their item lists total ${bytes} bytes`,
        );
      }
      ended.set(oldest.owner, ended.get(oldest.owner)?.slice(1) ?? []);
      count -= 1;
      bytes -= oldest.listBytes;
      evicted.push(oldest);
    }
    if (own >= arraysMax / 2)
      throw tooManyArrays(`${own} of your job arrays are unfinished or have unfetched outputs`);
    if (pageBytes !== undefined) evicted.push(...this.#evictPages(owner, pageBytes));
    return this.#deletionsOf(evicted);
  }

  #deletionsOf(evicted: readonly ArrayRecord[]): readonly Step[] {
    if (evicted.length === 0) return [];
    const ids = new Set(evicted.map(({ id }) => id));
    const marks = this.#marks.all().filter(([id]) => ids.has(id.split('/')[0]));
    return [
      ...[...ids].flatMap((id) => [this.#arrays.delete(id), this.#progress.delete(id)]),
      ...marks.map(([id]) => this.#marks.delete(id)),
    ];
  }

  wakeAt(): number {
    return this.#due.size + this.#ended.size > 0 ? 0 : this.throttle.wakeAt;
  }

  reconcile(at: Moment, tasks: DispatcherView, changed: ReconcileChanges): ReconcileResult {
    const { haveNodesChanged, changedGroups, slotBudget } = changed;
    const ended = [...this.#ended].flatMap((id) => {
      const array = this.find(id);
      if (array === undefined) return [];
      const progress = this.progressOf(array);
      if (progress.endedAt !== null) this.streams.release(array, tasks);
      const { name = id } = array.spec;
      return progress.endedAt === null ? [] : [{ id, state: endStateOf(array, progress), name }];
    });
    this.#ended.clear();
    if (ended.length > 0) this.ends.notify();
    const result: ArrayChanges = { start: [], stop: [], steps: [], gates: [], ended };
    const throttled = this.throttle.takeDue(at.nowMs);
    const dueIds = new Set([...this.#due, ...changedGroups.array, ...throttled]);
    this.#due.clear();
    const live = haveNodesChanged || dueIds.size > 0 ? this.unfinished() : [];
    for (const array of live) {
      if (haveNodesChanged || dueIds.has(array.id)) {
        this.#reconcileOne(at, tasks, array, { count: live.length, slotBudget }, result);
      }
    }
    return result;
  }

  /** Returns the arrays that may still start tasks. */
  unfinished(): readonly ArrayRecord[] {
    return this.all.filter((array) => {
      const { endedAt, repeats } = this.progressOf(array);
      return endedAt === null || repeats !== array.repeats;
    });
  }

  #reconcileOne(
    at: Moment,
    tasks: DispatcherView,
    array: ArrayRecord,
    { count, slotBudget }: { readonly count: number; readonly slotBudget: QueueSlotBudget },
    out: ArrayChanges,
  ): void {
    const { id, owner, repeats: generation } = array;
    const turn = this.#turnOf(array);
    const active = tasks.tasksInGroup(id);
    turn.repeat(at.wallMs, () => active.map(({ record }) => record.group?.index));
    if (active.some(({ record }) => record.state !== 'pending')) turn.open();
    if (isEnding(array, turn.progress)) {
      const { blockedBecause } = turn.progress;
      const reason = array.cancelReason ?? blockedBecause ?? 'another task in the job array failed';
      // Cancelling one rank cancels a whole multi-node job.
      for (const { record } of array.spec.nodes === undefined ? active : active.slice(0, 1)) {
        if (record.cancelReason === null) out.stop.push({ taskId: record.id, reason });
      }
    } else if (array.skipped) {
      for (const { record } of active) {
        if (record.cancelReason === null && isSkipped(array, record.group?.index ?? -1))
          out.stop.push({ taskId: record.id, reason: 'the item was cancelled' });
      }
    }
    const placed = active.filter(({ isPlaced }) => isPlaced).length;
    if (this.throttle.reasonOf(id) !== null) this.streams.release(array, tasks, true);
    const storable = this.throttle.apply(array, turn.progress, active, out.gates);
    // An array without tasks always gets one, even if the queue is full. Otherwise no task change
    // would ever trigger its next reconciliation.
    const grant = (wanted: number) => {
      const { next, again } = turn.progress;
      const received = this.streams.receivedCountOf(array) - next + again;
      const requested = Math.min(wanted, storable, received);
      const granted = slotBudget.take(owner, array.spec, requested);
      return Math.max(active.length === 0 ? Math.min(1, requested) : 0, granted);
    };
    const elements = { placed, waiting: active.length - placed, perSlot: tasks.bundleSizeOf(id) };
    const started = turn.start(elements, count, grant);
    for (const position of started) {
      const index = indexOf(array, position);
      const spec = derivedSpec(array.spec, turn.specOf(position));
      out.start.push({
        owner,
        spec,
        group: { kind: 'array', id, generation, index },
        request: array.request,
        failure: turn.errorAt(position),
      });
    }
    const backlog = array.count - turn.progress.next + turn.progress.again;
    if (backlog > 0 && !isEnding(array, turn.progress)) this.#backlogs.set(id, backlog);
    else this.#backlogs.delete(id);
    turn.settle(at.wallMs);
    out.steps.push(...this.#stepsOf(array, turn));
  }

  #turnOf(array: ArrayRecord): ArrayTurn {
    const marksOf = (block: number) => this.#marks.get(`${array.id}/${block}`);
    const itemAt = (position: number) =>
      array.isStreamed
        ? this.streams.pages.cachedItem(array.id, position)
        : array.items?.[position];
    return new ArrayTurn(array, this.progressOf(array), marksOf, itemAt);
  }

  #stepsOf(array: ArrayRecord, { progress, marks }: ArrayTurn): readonly Step[] {
    const { id } = array;
    if (progress.endedAt !== null) {
      this.#ended.add(id);
      this.throttle.release(id);
    }
    return [
      ...this.#notificationSteps(array, progress),
      ...(progress === this.#progress.get(id) ? [] : [this.#progress.put(id, progress)]),
      ...[...marks].map(([block, marked]) => this.#marks.put(`${id}/${block}`, marked)),
    ];
  }

  #notificationSteps(array: ArrayRecord, progress: ArrayProgress): readonly Step[] {
    const { id, count, spec } = array;
    if (progress.endedAt === null || this.progressOf(array).endedAt !== null) return [];
    const state = endStateOf(array, progress);
    const verb = state === 'cancelled' ? 'was cancelled' : state;
    const text = `${spec.name ?? id} ${verb}: ${progress.done} of ${count} tasks completed`;
    return (
      this.#notifications?.ended(spec, { id, path: `/tasks?q=array:${id}`, text }, state) ?? []
    );
  }

  /**
   * Counts ended tasks in the same commit that stores them, so that each is counted exactly once.
   */
  stepsForBatch(at: Moment, { inserts, updates, attempts }: Batch): readonly Step[] {
    const turns = new Map<string, ArrayTurn>();
    const failed = Map.groupBy(attempts.filter(isFailedAttempt), ({ taskId }) => taskId);
    for (const record of [...inserts, ...updates]) {
      const { group, state, spec } = record;
      if (state === 'pending') {
        // The task may depend on an array that ended before the task was submitted. Report the end
        // of such an array again, so that the task does not wait forever.
        for (const id of Object.keys(spec.after ?? {})) if (isArrayId(id)) this.#ended.add(id);
      }
      if (group?.index === undefined || !(isTerminal(state) || failed.has(record.id))) continue;
      const array = this.find(group.id);
      if (array === undefined) continue;
      const turn = turns.get(array.id) ?? this.#turnOf(array);
      turns.set(array.id, turn);
      for (const attempt of failed.get(record.id) ?? []) {
        const shortage = shortageOf(attempt.outcome);
        if (shortage === null) turn.countFailure(group.index, attempt, errorOf(attempt, record));
        else if (!isTerminal(state)) turn.countRerun(attempt.nodeId, shortage);
      }
      if (isTerminal(state)) record.rank = turn.end(group.index, record);
    }
    return [...turns].flatMap(([id, turn]) => {
      const array = this.find(id);
      if (array === undefined) return [];
      for (const [nodeId, limit] of this.#limits.get(id) ?? []) turn.recordLimit(nodeId, limit);
      this.#limits.delete(id);
      turn.settle(at.wallMs);
      // Reconcile again to cancel the remaining tasks.
      if (array.failFast && turn.progress.failed > 0) this.#due.add(id);
      // The throttle must see the first output's size before a bundle is filled.
      if (turn.progress.outputBytes && this.progressOf(array).done === 0) this.#due.add(id);
      return this.#stepsOf(array, turn);
    });
  }
}

function hasOutputs({ spec }: ArrayRecord): boolean {
  return Boolean(spec.outputs ?? spec.output_changes);
}

function isFailedAttempt({ state, outcome }: AttemptRecord): boolean {
  const fault = faultOf(state, outcome);
  return fault !== null && fault !== 'node';
}

function errorOf({ attempt, reason, outcome, state }: AttemptRecord, task: TaskRecord): string {
  // Only the task has the output of its final attempt.
  const complete = isTerminal(task.state) && task.attempt === attempt ? task.outcome : outcome;
  return reason ?? (complete ? describeExit(complete) : state);
}

/**
 * Returns the arrays of the owner who uses the largest share of the limits, or [] if there are
 * none. Evicting from that owner stops one user from displacing the arrays of others.
 */
function largestGroup(all: Iterable<readonly ArrayRecord[]>): readonly ArrayRecord[] {
  const arraysMax = taskLimits.arraysMax;
  const arrayListsBytesMax = taskLimits.arrayListsBytesMax;
  const shareOf = (arrays: readonly ArrayRecord[]) =>
    arrays.reduce((sum, each) => sum + 1 / arraysMax + each.listBytes / arrayListsBytesMax, 0);
  let most: readonly ArrayRecord[] = [];
  for (const arrays of all) if (shareOf(arrays) > shareOf(most)) most = arrays;
  return most;
}

/** Returns the final state of an array that has ended. */
export function endStateOf(
  { cancelReason, count }: ArrayRecord,
  { done, failed }: ArrayProgress,
): 'completed' | 'failed' | 'cancelled' {
  if (done === count) return 'completed';
  return failed > 0 && cancelReason === null ? 'failed' : 'cancelled';
}

function tooManyArrays(details: string): MusterError {
  return new MusterError('RESOURCE_EXHAUSTED', 'too many job arrays', {
    details,
    suggestion:
      'wait for one to finish, or fetch, cancel or remove one; to list them, run: muster arrays list',
  });
}
