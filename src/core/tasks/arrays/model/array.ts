/**
 * The state of a job array, and the rules for starting, counting and retrying its elements.
 *
 * An element is unstarted (its position is at least `next`), live (it has an unfinished task),
 * completed, failed, cancelled, or queued for a retry (its bit in `again` is set).
 *
 * Invariants: an element has at most one live task, completes again only if its outputs were lost, and `next
 * - again = done + failed + cancelled + live`.
 */

import { crc32 } from 'node:zlib';
import type { AdmittedSpec } from '../../../../domain/tasks/admitted-spec.ts';
import type { Shortage } from '../../../../domain/tasks/outcome.ts';
import type { AttemptRecord, TaskRecord } from '../../../../domain/tasks/records.ts';
import { resultBlobsOf } from '../../../../domain/tasks/results.ts';
import type { TaskSpec } from '../../../../domain/tasks/spec.ts';
import type { Owned } from '../../../../lib/principals.ts';
import type { RequestContext } from '../../../../lib/request-context.ts';
import type { NodeLimit, NodeTallies, NodeTally } from '../../../scheduler/array-results.ts';
import { faultOf } from '../../../scheduler/fault.ts';
import { talliedCausesMax, talliedErrorLengthMax, talliedNodesMax } from '../limits.ts';
import { masked } from './failures.ts';
import { hasPlaceholder } from './placeholders.ts';
import { type ArrayItem, specOf } from './template.ts';

/**
 * The stored definition of a job array. Elements have positions from 0, and their tasks are created
 * on demand. Times are wall-clock milliseconds since 1970.
 */
export interface ArrayRecord extends Owned {
  readonly id: string;
  /** Template for the spec of every element, before its item is substituted. */
  readonly spec: AdmittedSpec;
  readonly count: number;
  /** `MUSTER_INDEX` of the first element. Each later element adds `step`. */
  readonly first: number;
  readonly step: number;
  /** All indexes in ascending order, if they come from several ranges. `step` does not apply then. */
  readonly indexes?: readonly number[];
  /** Per-element data, or null if the elements differ only by index or the array is streamed. */
  readonly items: readonly ArrayItem[] | null;
  /** The items arrive in pages after the submission, and are stored separately. */
  readonly isStreamed?: boolean;
  /** The command is `[SHELL, '-c', SCRIPT]`, and the values of the items are passed to the script as data. */
  readonly isShell?: boolean;
  /** Size of `items` or `indexes` as JSON. It includes `skipped`. */
  readonly listBytes: number;
  /** Maximum number of concurrent tasks, or null for no limit. */
  readonly maxRunning: number | null;
  /** Whether the first failure cancels the remaining elements. */
  readonly failFast: boolean;
  /** Human-readable reason for the cancellation, or null if the array was not cancelled. */
  readonly cancelReason: string | null;
  /** Indexes of elements that were cancelled individually, possibly before they had a task. */
  readonly skipped?: readonly number[];
  /** Number of times that a retry of the failed and cancelled elements was requested. */
  readonly repeats: number;
  /** The completed elements that retry number `repeats` runs again, because their outputs are gone. */
  readonly lost?: { readonly repeats: number; readonly indexes: readonly number[] };
  /** Idempotency key of the submission, or null if it had none. */
  readonly key: string | null;
  /** The task that has submitted the array for a batch in a share. */
  readonly coordinator?: string;
  /** The request that submitted the array. */
  readonly request?: RequestContext;
}

/** The progress of a job array. It is updated in the same commit as the array's tasks. */
export interface ArrayProgress {
  /** Position of the first element that has never had a task. */
  readonly next: number;
  /** Number of elements that are queued for a retry and have no new task yet. */
  readonly again: number;
  readonly done: number;
  readonly failed: number;
  readonly cancelled: number;
  /** Number of tasks that have ended. A retried element counts once per task. */
  readonly ended: number;
  /** Number of retry requests (`ArrayRecord.repeats`) that have been applied. */
  readonly repeats: number;
  /** Whether the array's dependencies (`after`) are satisfied. */
  readonly isOpen: boolean;
  /** Why a dependency can never be satisfied, or null if the array is not blocked. */
  readonly blockedBecause: string | null;
  /** `blockedBecause` is instead the reason for which a caller cancelled the waiting element. */
  readonly isBlockedOnRequest?: boolean;
  /** Time of the submission or latest retry, and the value of `ended` at that time. */
  readonly since: { readonly at: number; readonly ended: number };
  readonly endedAt: number | null;
  /** The total time between an end of the array and the retry that followed. Absent before a retry. */
  readonly pausedMs?: number;
  /** The approximate size of the outputs of the `done` elements. Absent if they have no results. */
  readonly outputBytes?: number;
  /**
   * The results on the first `talliedNodesMax` nodes, over all retries. Absent unless nodes share the
   * elements.
   */
  readonly nodes?: NodeTallies;
}

/** Returns the owner's newest job array with this name. Other users can give theirs any name. */
export function newestNamed(
  arrays: readonly ArrayRecord[],
  name: string,
  owner: string,
): ArrayRecord | undefined {
  const named = arrays.filter((array) => array.spec.name === name && array.owner === owner);
  return named.toSorted((a, b) => a.createdAt - b.createdAt).at(-1);
}

export function newProgress(at: number): ArrayProgress {
  const none = { next: 0, again: 0, done: 0, failed: 0, cancelled: 0, ended: 0, repeats: 0 };
  return { ...none, isOpen: false, blockedBecause: null, since: { at, ended: 0 }, endedAt: null };
}

/**
 * Bitmaps for one block of elements, as hexadecimal strings with four elements per digit.
 * `unfinished` marks failed and cancelled elements, and `again` marks those queued for a retry.
 */
export interface ElementMarks {
  readonly unfinished: string;
  readonly again: string;
}

/** Number of elements per block of bitmaps. */
export const elementsPerBlock = 4096;
const noMarks: ElementMarks = { unfinished: '', again: '' };

/** Limit on waiting tasks across all arrays. More would only use memory. */
const waitingMax = 20_000;
/**
 * Limit on waiting tasks per array: enough to keep the largest cluster busy until the scheduler's
 * next tick.
 */
const arrayWaitingMax = 1000;
const arrayWaitingMin = 20;

/** Counts of an array's unfinished tasks. */
export interface ActiveElements {
  readonly placed: number;
  readonly waiting: number;
  /** How many tasks share one of the `maxRunning` slots, which the scheduler counts. Default: 1. */
  readonly perSlot?: number;
}

/** Whether the array must start no more tasks: it is cancelled, blocked or has failed fast. */
export function isEnding(array: ArrayRecord, progress: ArrayProgress): boolean {
  const isCancelled = array.cancelReason !== null || progress.blockedBecause !== null;
  return isCancelled || (array.failFast && progress.failed > 0);
}

/** Returns the final state of an array that has ended. */
export function endStateOf(
  { cancelReason, count }: ArrayRecord,
  { done, failed }: ArrayProgress,
): 'completed' | 'failed' | 'cancelled' {
  if (done === count) return 'completed';
  return failed > 0 && cancelReason === null ? 'failed' : 'cancelled';
}

export function hasOutputs({ spec }: ArrayRecord): boolean {
  return Boolean(spec.outputs ?? spec.output_changes);
}

/**
 * Whether the array is still waiting for its dependencies. Until they are satisfied, only the first
 * element has a task, which waits for them. Once that task may run, `isOpen` is set and the other
 * tasks are created.
 */
function awaitsDependencies({ spec }: ArrayRecord, { isOpen }: ArrayProgress): boolean {
  return spec.after !== undefined && !isOpen;
}

/** Returns the time since the submission, without the waits before retries. It stops when the array ends. */
export function elapsedMsOf(array: ArrayRecord, progress: ArrayProgress, wallMs: number): number {
  const { endedAt, pausedMs = 0 } = progress;
  return Math.max(0, Math.round((endedAt ?? wallMs) - array.createdAt - pausedMs));
}

/** Returns the index (`MUSTER_INDEX`) of the element at a position. */
export function indexOf({ first, step, indexes }: ArrayTemplate, position: number): number {
  return indexes?.[position] ?? first + position * step;
}

/** Returns the position of the first element whose index is at least `index`. */
export function positionOfIndex({ first, step, indexes }: ArrayRecord, index: number): number {
  if (indexes === undefined) return Math.max(0, Math.ceil((index - first) / step));
  let low = 0;
  let high = indexes.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((indexes[middle] ?? index) < index) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The fields of a job array that determine the specs of its elements. */
export interface ArrayTemplate extends Omit<ArrayRecord, 'id' | 'spec'> {
  readonly spec: TaskSpec;
}

/** Returns the task spec of the element at a position. A streamed array requires `item`. */
export function elementSpec(
  array: ArrayTemplate,
  position: number,
  item = array.items?.[position],
): TaskSpec {
  return specOf(array.spec, item, indexOf(array, position), array.isShell);
}

const skippedSets = new WeakMap<readonly number[], ReadonlySet<number>>();

export function isSkipped({ skipped }: ArrayRecord, index: number): boolean {
  if (skipped === undefined) return false;
  const set = skippedSets.get(skipped) ?? new Set(skipped);
  skippedSets.set(skipped, set);
  return set.has(index);
}

export type ElementResult = 'completed' | 'failed' | 'unknown';

/** The values of an element's item. */
export function valuesOf({ text, values = [] }: ArrayItem = {}): readonly string[] {
  return text === undefined ? values : [text];
}

type EndedElement = Pick<TaskRecord, 'state' | 'attempt' | 'reason'> &
  Partial<Pick<TaskRecord, 'nodeId' | 'outcome' | 'assignedAt' | 'cancelReason'>>;

/**
 * Accumulates the changes to one array during one scheduler tick. The caller stores `progress` and
 * `marks` afterwards.
 */
export class ArrayTurn {
  readonly #array: ArrayRecord;
  readonly #marksOf: (block: number) => ElementMarks | undefined;
  readonly #itemAt: (position: number) => ArrayItem | undefined;
  /** The bitmaps that changed in this tick, by block number. */
  readonly marks = new Map<number, ElementMarks>();
  progress: ArrayProgress;

  /** @param itemAt An element of a streamed array starts only when this returns its item. */
  constructor(
    array: ArrayRecord,
    progress: ArrayProgress,
    marksOf: (block: number) => ElementMarks | undefined,
    itemAt = (position: number) => array.items?.[position],
  ) {
    this.#array = array;
    this.#itemAt = itemAt;
    this.progress = progress;
    this.#marksOf = marksOf;
  }

  /**
   * Applies a pending retry request by queueing the failed, cancelled and lost elements again.
   * @param liveIndexes Returns the elements that have an unfinished task.
   */
  repeat(at: number, liveIndexes: () => readonly (number | undefined)[] = () => []): void {
    const { repeats, count, lost } = this.#array;
    if (repeats === this.progress.repeats) return;
    if (lost && lost.repeats > this.progress.repeats && this.#array.spec.nodes === undefined)
      this.#revoke(new Set(lost.indexes).difference(new Set(liveIndexes())));
    const { ended, failed, cancelled, again, endedAt } = this.progress;
    const pausedMs = (this.progress.pausedMs ?? 0) + Math.max(0, at - (endedAt ?? at));
    if (this.#array.spec.nodes !== undefined) {
      // Restart all ranks of a multi-node job, including those that have completed.
      this.progress = { ...newProgress(at), repeats, ended, since: { at, ended }, pausedMs };
      return;
    }
    for (let block = 0; block * elementsPerBlock < count; block++) {
      const { unfinished, again: earlier } = this.#marks(block);
      if (!/[1-9a-f]/.test(unfinished)) continue;
      this.marks.set(block, { unfinished: '', again: union(unfinished, earlier) });
    }
    this.progress = {
      ...this.progress,
      repeats,
      failed: 0,
      cancelled: 0,
      again: again + failed + cancelled,
      since: { at, ended },
      endedAt: null,
      pausedMs,
      isOpen: false,
      blockedBecause: null,
    };
  }

  /** Counts the completed elements among these as failed. */
  #revoke(indexes: Iterable<number>): void {
    const revoked = [...indexes].filter((index) => this.resultOf(index) === 'completed');
    for (const index of revoked) this.#markUnfinished(positionOfIndex(this.#array, index));
    const { done, failed, outputBytes } = this.progress;
    const left = done - revoked.length;
    this.progress = {
      ...this.progress,
      done: left,
      failed: failed + revoked.length,
      ...(outputBytes && { outputBytes: Math.round((outputBytes * left) / Math.max(1, done)) }),
    };
  }

  /**
   * Returns the positions of the elements that get a task now, retries first.
   * @param grant Given a requested number of tasks, returns how many may be created.
   */
  start(
    { placed, waiting, perSlot = 1 }: ActiveElements,
    arraysCount: number,
    grant = (requested: number) => requested,
  ): readonly number[] {
    if (isEnding(this.#array, this.progress)) return [];
    if (this.#array.spec.nodes !== undefined) return this.#startRanks(grant);
    const share = Math.floor(waitingMax / Math.max(1, arraysCount));
    const capacity = Math.max(arrayWaitingMin, Math.min(arrayWaitingMax, share)) - waiting;
    const { count } = this.#array;
    const max = awaitsDependencies(this.#array, this.progress)
      ? 1
      : perSlot * (this.#array.maxRunning ?? Number.POSITIVE_INFINITY);
    const allowed = max - placed - waiting;
    const { again, next } = this.progress;
    const requested = grant(Math.max(0, Math.min(capacity, allowed, again + count - next)));
    const started: number[] = [];
    while (started.length < requested) {
      const positions = this.#take(requested - started.length);
      if (positions.length === 0) break;
      for (const position of positions) {
        if (isSkipped(this.#array, indexOf(this.#array, position))) {
          this.#markUnfinished(position);
          this.progress = { ...this.progress, cancelled: this.progress.cancelled + 1 };
        } else started.push(position);
      }
    }
    return started;
  }

  #take(countMax: number): readonly number[] {
    const { again, next } = this.progress;
    const repeated = this.#takeRetries(Math.min(countMax, again));
    const freshMax = Math.min(countMax - repeated.length, this.#array.count - next);
    let fresh = 0;
    while (fresh < freshMax && this.#hasItem(next + fresh)) fresh += 1;
    this.progress = { ...this.progress, again: again - repeated.length, next: next + fresh };
    return [...repeated, ...Array.from({ length: fresh }, (_, index) => next + index)];
  }

  #hasItem(position: number): boolean {
    return !this.#array.isStreamed || this.#itemAt(position) !== undefined;
  }

  /** Creates all ranks of a multi-node job at once, even if the queue has become full. */
  #startRanks(grant: (requested: number) => number): readonly number[] {
    const { count } = this.#array;
    if (this.progress.next > 0) return [];
    grant(count);
    this.progress = { ...this.progress, next: count };
    return Array.from({ length: count }, (_, rank) => rank);
  }

  /** Records that the array's dependencies are satisfied. */
  open(): void {
    if (!this.progress.isOpen) this.progress = { ...this.progress, isOpen: true };
  }

  /**
   * Returns an element's task spec. It includes `after` only while the array waits for
   * dependencies.
   */
  specOf(position: number): TaskSpec {
    const spec = elementSpec(this.#array, position, this.#itemAt(position));
    if (spec.after === undefined || awaitsDependencies(this.#array, this.progress)) return spec;
    const { after: _after, ...others } = spec;
    return others;
  }

  errorAt(position: number): string | undefined {
    return this.#itemAt(position)?.error;
  }

  #takeRetries(count: number): number[] {
    const taken: number[] = [];
    for (let block = 0; taken.length < count; block++) {
      // This limit is only a safeguard: `count` never exceeds the number of bits that are set.
      if (block * elementsPerBlock >= this.#array.count) break;
      const marks = this.#marks(block);
      const marked = setBits(marks.again, count - taken.length);
      const unread = marked.findIndex((at) => !this.#hasItem(block * elementsPerBlock + at));
      const found = unread < 0 ? marked : marked.slice(0, unread);
      const again = found.reduce((left, offset) => withBit(left, offset, false), marks.again);
      if (found.length > 0) this.marks.set(block, { ...marks, again });
      taken.push(...found.map((offset) => block * elementsPerBlock + offset));
      if (unread >= 0) break;
    }
    return taken;
  }

  /**
   * Records that an element's task has ended. Returns its rank in order of ending, starting at 1.
   */
  end(
    index: number,
    { state, attempt, reason, cancelReason, nodeId, outcome, assignedAt }: EndedElement,
  ): number {
    const position = positionOfIndex(this.#array, index);
    const { done, failed, cancelled, ended } = this.progress;
    const isFirst =
      awaitsDependencies(this.#array, this.progress) &&
      !isSkipped(this.#array, index) &&
      this.errorAt(position) === undefined;
    const blocked = { blockedBecause: reason, isBlockedOnRequest: Boolean(cancelReason) };
    const counted = {
      ...this.progress,
      ended: ended + 1,
      ...(isFirst && (attempt > 0 ? { isOpen: true } : blocked)),
    };
    if (state === 'completed') {
      // The store keeps equal files once.
      const sizes = new Map(
        resultBlobsOf(outcome ?? null).map((file) => [file.sha256, file.size_bytes]),
      );
      const outputBytes = sizes.values().reduce((sum, it) => sum + it, counted.outputBytes ?? 0);
      const hasResults = outputBytes > 0 || outcome?.stdout?.is_result;
      this.progress = { ...counted, done: done + 1, ...(hasResults && { outputBytes }) };
    } else {
      this.#markUnfinished(position);
      const isCancelled = state === 'cancelled';
      this.progress = isCancelled
        ? { ...counted, cancelled: cancelled + 1 }
        : { ...counted, failed: failed + 1 };
    }
    if (state === 'completed' && nodeId && !outcome?.reused_from)
      this.#countSuccess(nodeId, assignedAt ?? 0);
    return ended + 1;
  }

  #countSuccess(nodeId: string, assignedAt: number): void {
    this.#tally(nodeId, (before) => {
      const {
        error: _error,
        exitCode: _exitCode,
        hasFailedToStart: _,
        streak,
        ...cleared
      } = before;
      return {
        ...(streak && assignedAt < streak.since ? before : cleared),
        done: before.done + 1,
        succeededAt: Math.max(assignedAt, before.succeededAt ?? 0),
      };
    });
  }

  /** Records an attempt that has failed or could not start, whether or not its element runs again. */
  countFailure(
    index: number,
    {
      nodeId,
      assignedAt,
      state,
      outcome,
    }: Pick<AttemptRecord, 'nodeId' | 'assignedAt' | 'state' | 'outcome'>,
    error: string,
  ): void {
    const exitCode = outcome?.exit_code ?? null;
    const excerpt = error.slice(0, talliedErrorLengthMax);
    this.#tally(nodeId, (before) => {
      const { failed, causes = [], streak = { count: 0, since: assignedAt } } = before;
      const values = valuesOf(this.#itemAt(positionOfIndex(this.#array, index)));
      const cause = () => crc32(`${exitCode} ${masked(excerpt, values)}`);
      return {
        error: excerpt,
        ...(before.error === undefined && exitCode !== null && { exitCode }),
        ...before,
        ...(faultOf(state, outcome) === 'start' && { hasFailedToStart: true }),
        failed: failed + 1,
        streak: { ...streak, count: streak.count + 1 },
        causes: causes.length < talliedCausesMax ? [...new Set([...causes, cause()])] : causes,
      };
    });
  }

  /** Records that an element runs again, because the node had no memory or disk space left. */
  countRerun(nodeId: string, cause: Shortage): void {
    this.#tally(nodeId, ({ reruns = 0, rerunCauses = [], ...before }) => ({
      ...before,
      reruns: reruns + 1,
      rerunCauses: [...new Set([...rerunCauses, cause])],
    }));
  }

  recordLimit(nodeId: string, { resource, slots, needBytes }: NodeLimit): void {
    const limit = { resource, slots, ...(needBytes !== undefined && { needBytes }) };
    this.#tally(nodeId, (before) => ({ ...before, limit }));
  }

  #tally(nodeId: string, change: (before: NodeTally) => NodeTally): void {
    if (this.#array.spec.nodes !== undefined || isPinned(this.#array)) return;
    const { nodes = {} } = this.progress;
    const before = nodes[nodeId];
    if (before === undefined && Object.keys(nodes).length >= talliedNodesMax) return;
    const tally = change(before ?? { done: 0, failed: 0 });
    this.progress = { ...this.progress, nodes: { ...nodes, [nodeId]: tally } };
  }

  /**
   * Sets `endedAt` if no task is live and none will start. A task stays live until `end` has
   * counted it, in the commit that stores its result.
   */
  settle(at: number): void {
    const { next, again, done, failed, cancelled, endedAt } = this.progress;
    const live = next - again - done - failed - cancelled;
    if (endedAt !== null || live > 0) return;
    const isAllStarted = next === this.#array.count && again === 0;
    if (!isAllStarted && !isEnding(this.#array, this.progress)) return;
    this.progress = { ...this.progress, endedAt: at };
  }

  /** The result of an element without a live task. `failed` includes a cancellation. */
  resultOf(index: number): ElementResult {
    const { next, done, endedAt } = this.progress;
    const { count } = this.#array;
    const position = positionOfIndex(this.#array, index);
    // An index that the array lacks has the result of the whole array.
    if (position >= next || indexOf(this.#array, position) !== index) {
      if (endedAt === null) return 'unknown';
      return done === count ? 'completed' : 'failed';
    }
    const { unfinished, again } = this.#marks(Math.floor(position / elementsPerBlock));
    if (hasBit(again, position % elementsPerBlock)) return endedAt === null ? 'unknown' : 'failed';
    return hasBit(unfinished, position % elementsPerBlock) ? 'failed' : 'completed';
  }

  #markUnfinished(position: number): void {
    const block = Math.floor(position / elementsPerBlock);
    const marks = this.#marks(block);
    const unfinished = withBit(marks.unfinished, position % elementsPerBlock, true);
    this.marks.set(block, { ...marks, unfinished });
  }

  #marks(block: number): ElementMarks {
    return this.marks.get(block) ?? this.#marksOf(block) ?? noMarks;
  }
}

/** Returns the offsets of the first `countMax` bits that are set. */
function setBits(marks: string, countMax: number): number[] {
  const found: number[] = [];
  for (let digit = 0; digit < marks.length && found.length < countMax; digit++) {
    const bits = Number.parseInt(marks.charAt(digit), 16);
    for (let bit = 0; bit < 4; bit++) if (bits & (1 << bit)) found.push(digit * 4 + bit);
  }
  return found.slice(0, countMax);
}

function hasBit(marks: string, offset: number): boolean {
  return (Number.parseInt(marks.charAt(offset >> 2) || '0', 16) & (1 << (offset & 3))) !== 0;
}

function withBit(marks: string, offset: number, isMarked: boolean): string {
  const digit = offset >> 2;
  const padded = marks.padEnd(digit + 1, '0');
  const bit = 1 << (offset & 3);
  const bits = Number.parseInt(padded.charAt(digit), 16);
  const next = isMarked ? bits | bit : bits & ~bit;
  return padded.slice(0, digit) + next.toString(16) + padded.slice(digit + 1);
}

function union(left: string, right: string): string {
  const length = Math.max(left.length, right.length);
  const bits = (marks: string, digit: number) => Number.parseInt(marks.charAt(digit) || '0', 16);
  const digits = Array.from({ length }, (_, at) => (bits(left, at) | bits(right, at)).toString(16));
  return digits.join('');
}

/** Whether the array has one element for each node. */
export function isPinned({ items }: ArrayRecord): boolean {
  return items?.[0]?.node !== undefined;
}

export function filesBy(array: ArrayRecord): 'rank' | 'node' | 'name' | 'index' {
  const { outputs = [], nodes } = array.spec;
  if (nodes !== undefined) return 'rank';
  if (isPinned(array)) return 'node';
  return outputs.length > 0 && outputs.every(hasPlaceholder) ? 'name' : 'index';
}
