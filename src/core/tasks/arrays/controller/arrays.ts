/** Stores job arrays with their progress, and evicts old ones at the limits. */

import { blobsOf } from '../../../../domain/tasks/storage-spec.ts';
import { Notifier } from '../../../../lib/notifier.ts';
import {
  type AuditedCommit,
  Collection,
  commitWith,
  type Step,
} from '../../../../platform/store/controller/collection.ts';
import type { Store } from '../../../../platform/store/ports.ts';
import type { DispatcherView } from '../../../scheduler/view.ts';
import {
  type ArrayProgress,
  type ArrayRecord,
  ArrayTurn,
  type ElementMarks,
  type ElementResult,
  hasOutputs,
  indexOf,
  isEnding,
  isSkipped,
  newProgress,
  positionOfIndex,
} from '../model/array.ts';
import { arraysToEvict, arraysToEvictForPages, type StoredArrays } from '../model/eviction.ts';
import type { ArrayItem } from '../model/template.ts';
import { pageOf } from './item-pages.ts';
import { ArrayReconciler, type EndNotifier } from './reconciler.ts';
import { ArrayStreams, type InputStorage } from './streams.ts';
import { type OutputStorage, OutputThrottle } from './throttle.ts';

/** Key of the only document in `group-numbers`, which holds the last array number issued. */
const lastNumberKey = 'last';

/**
 * Manages job arrays. An array's `ArrayProgress` changes only in a tick of the queue. User requests
 * (cancel, retry) change the separate `ArrayRecord` instead.
 */
export class JobArrays {
  readonly reconciler: ArrayReconciler;
  readonly throttle: OutputThrottle;
  readonly streams: ArrayStreams;
  /** Notified when a job array has ended, which needs no change of a task. */
  readonly ends = new Notifier();
  readonly #store: Store;
  readonly #storage: OutputStorage | undefined;
  readonly #arrays = new Collection<ArrayRecord>('arrays');
  readonly #byKey = this.#arrays.index(({ owner, key }) => `${owner} ${key}`);
  readonly #progress = new Collection<ArrayProgress>('array-progress');
  /**
   * Bitmaps of the failed, cancelled and retried elements, keyed by array id and block number, such
   * as `g12/0`.
   */
  readonly #marks = new Collection<ElementMarks>('array-marks');
  readonly #numbers = new Collection<number>('array-numbers');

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
      onReady: (id) => this.reconciler.markDue({ id }),
    });
    this.throttle = new OutputThrottle(storage);
    this.#store = store;
    this.#storage = storage;
    this.reconciler = new ArrayReconciler({
      streams: this.streams,
      throttle: this.throttle,
      ends: this.ends,
      notifications,
      wake,
      find: (id) => this.find(id),
      progressOf: (array) => this.progressOf(array),
      unfinished: () => this.unfinished(),
      turnOf: (array) => this.#turnOf(array),
      stepsToStore: (id, turn) => this.#stepsToStore(id, turn),
    });
  }

  async start(): Promise<void> {
    for (const all of [this.#arrays, this.#progress, this.#marks, this.#numbers]) {
      await all.load(this.#store);
    }
    for (const array of this.all) this.reconciler.restore(array);
    await this.streams.start();
  }

  get all(): readonly ArrayRecord[] {
    return this.#arrays.all().map(([, array]) => array);
  }

  find(id: string): ArrayRecord | undefined {
    return this.#arrays.get(id);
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
      ...this.#deletionsOf(arraysToEvict(this.#stored, array, page?.bytes)),
      ...(page ? this.streams.pages.stepsToAdd(page, items) : []),
      this.#numbers.put(lastNumberKey, number),
      this.#arrays.put(added.id, added),
    ];
    await commit.withAuditFields({ subject: added.id }).commit(this.#store, [], steps);
    if (page) this.streams.hold(page, items);
    this.streams.deleteOrphans();
    this.reconciler.markDue(added);
    return added;
  }

  /** Stores the next page of a streamed array. Calls for one array must not overlap. */
  async addItems(array: ArrayRecord, items: readonly ArrayItem[]): Promise<void> {
    const page = pageOf(array.id, this.streams.receivedCountOf(array), items);
    const evictions = this.#deletionsOf(
      arraysToEvictForPages(this.#stored, array.owner, page.bytes),
    );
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
    this.reconciler.markDue(array);
  }

  async save(array: ArrayRecord, commit: AuditedCommit): Promise<void> {
    await commit.commit(this.#store, [], [this.#arrays.put(array.id, array)]);
    this.reconciler.markDue(array);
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

  #hasRoomFor(array: Omit<ArrayRecord, 'id'>): boolean {
    try {
      arraysToEvict(this.#stored, array);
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

  get #stored(): StoredArrays {
    return {
      all: this.all,
      isNeeded: (array) => this.#isNeeded(array),
      pageBytesOf: (id) => this.streams.pages.bytesOf(id),
    };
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

  /** Returns the arrays that may still start tasks. */
  unfinished(): readonly ArrayRecord[] {
    return this.all.filter((array) => {
      const { endedAt, repeats } = this.progressOf(array);
      return endedAt === null || repeats !== array.repeats;
    });
  }

  #turnOf(array: ArrayRecord): ArrayTurn {
    const marksOf = (block: number) => this.#marks.get(`${array.id}/${block}`);
    const itemAt = (position: number) =>
      array.isStreamed
        ? this.streams.pages.cachedItem(array.id, position)
        : array.items?.[position];
    return new ArrayTurn(array, this.progressOf(array), marksOf, itemAt);
  }

  #stepsToStore(id: string, { progress, marks }: ArrayTurn): readonly Step[] {
    return [
      ...(progress === this.#progress.get(id) ? [] : [this.#progress.put(id, progress)]),
      ...[...marks].map(([block, marked]) => this.#marks.put(`${id}/${block}`, marked)),
    ];
  }
}
