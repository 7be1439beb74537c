import type { TaskRecord } from '../../model/records.ts';
import type { TaskSpec } from '../../model/spec.ts';
import { type GroupItem, specOf } from './template.ts';

/**
 * Many tasks under one id, as the store keeps them: what is said once. Its elements have positions from 0;
 * their tasks come and go. Times are wall-clock milliseconds since 1970.
 */
export interface GroupRecord {
  readonly id: string;
  readonly owner: string;
  readonly createdAt: number;
  /** Of each element, before its own things are put in. */
  readonly spec: TaskSpec;
  readonly count: number;
  /** `MUSTER_INDEX` of the first element, and how much it grows with each. */
  readonly first: number;
  readonly step: number;
  /** Null: the index is all that tells one from another. */
  readonly items: readonly GroupItem[] | null;
  /** What these take. */
  readonly listBytes: number;
  /** How many run at once at most; null: as many as there is room for. */
  readonly maxRunning: number | null;
  /** The first failure ends all. */
  readonly failFast: boolean;
  /** Who wanted it to end, for people; null: nobody. */
  readonly cancelReason: string | null;
  /** How often what had not completed was asked for again. */
  readonly repeats: number;
  /** Under which it was submitted; null: without one. */
  readonly key: string | null;
}

/** How far a group is: changes in the same commit as its tasks. */
export interface GroupProgress {
  /** Position of the first element that never had a task. */
  readonly next: number;
  /** Elements that are to be repeated and have no new task yet. */
  readonly again: number;
  readonly done: number;
  readonly failed: number;
  readonly cancelled: number;
  /** Tasks of it that have ended, repeated ones each time. */
  readonly ended: number;
  /** Of `GroupRecord.repeats`, those that were begun. */
  readonly repeats: number;
  /** What it runs after has ended as it should. */
  readonly isOpen: boolean;
  /** Why it never runs; null: nothing that it runs after has ended otherwise. */
  readonly blockedBecause: string | null;
  /** Since when it runs without a break, and how many tasks had ended then. */
  readonly since: { readonly at: number; readonly ended: number };
  readonly endedAt: number | null;
}

export function newProgress(at: number): GroupProgress {
  const none = { next: 0, again: 0, done: 0, failed: 0, cancelled: 0, ended: 0, repeats: 0 };
  return { ...none, isOpen: false, blockedBecause: null, since: { at, ended: 0 }, endedAt: null };
}

/** Elements of one stretch that have not completed, or are to be repeated: a hexadecimal digit for four. */
export interface ElementMarks {
  readonly unfinished: string;
  readonly again: string;
}

/** Elements of one stretch. */
export const stretchLength = 4096;
const noMarks: ElementMarks = { unfinished: '', again: '' };

/** Tasks that wait for a node, of all groups together: more only take memory. */
const waitingMax = 20_000;
/** The same of one group: enough for the machines until the next look, even of the largest cluster. */
const ownWaitingMax = 1000;
const ownWaitingMin = 20;

/** What of the tasks of a group counts here. */
export interface LiveMembers {
  readonly placed: number;
  readonly waiting: number;
}

/** Is it to start nothing more? */
export function isEnding(group: GroupRecord, progress: GroupProgress): boolean {
  const isCancelled = group.cancelReason !== null || progress.blockedBecause !== null;
  return isCancelled || (group.failFast && progress.failed > 0);
}

/** Does a group wait for others? Its first task alone waits with it, and tells when it may begin. */
function isClosed({ spec }: GroupRecord, { isOpen }: GroupProgress): boolean {
  return spec.after !== undefined && !isOpen;
}

/** The index of an element, as its task sees it. */
export function indexOf({ first, step }: GroupRecord, position: number): number {
  return first + position * step;
}

/** What the element at this position is to do. */
export function elementSpec(group: GroupRecord, position: number): TaskSpec {
  return specOf(group.spec, group.items?.[position], indexOf(group, position));
}

type EndedElement = Pick<TaskRecord, 'state' | 'attempt' | 'reason'>;

/** The part of a turn that concerns one group: what starts, what has ended, what is to be stored of that. */
export class GroupTurn {
  readonly #group: GroupRecord;
  readonly #marksOf: (stretch: number) => ElementMarks | undefined;
  /** Changed stretches. */
  readonly marks = new Map<number, ElementMarks>();
  progress: GroupProgress;

  constructor(
    group: GroupRecord,
    progress: GroupProgress,
    marksOf: (stretch: number) => ElementMarks | undefined,
  ) {
    this.#group = group;
    this.progress = progress;
    this.#marksOf = marksOf;
  }

  /** Takes up what was asked for again. */
  repeat(at: number): void {
    const { repeats, count } = this.#group;
    const { ended, failed, cancelled, again } = this.progress;
    if (repeats === this.progress.repeats) return;
    for (let stretch = 0; stretch * stretchLength < count; stretch++) {
      const { unfinished, again: earlier } = this.#marks(stretch);
      if (!/[1-9a-f]/.test(unfinished)) continue;
      this.marks.set(stretch, { unfinished: '', again: union(unfinished, earlier) });
    }
    this.progress = {
      ...this.progress,
      repeats,
      failed: 0,
      cancelled: 0,
      again: again + failed + cancelled,
      since: { at, ended },
      endedAt: null,
      isOpen: false,
      blockedBecause: null,
    };
  }

  /**
   * Positions of the elements that get a task now: what is to be repeated first.
   * @param grant how many of so many may have one
   */
  start(
    { placed, waiting }: LiveMembers,
    groupsCount: number,
    grant = (wanted: number) => wanted,
  ): readonly number[] {
    if (isEnding(this.#group, this.progress)) return [];
    const share = Math.floor(waitingMax / Math.max(1, groupsCount));
    const room = Math.max(ownWaitingMin, Math.min(ownWaitingMax, share)) - waiting;
    const { count } = this.#group;
    const max = isClosed(this.#group, this.progress) ? 1 : this.#group.maxRunning;
    const allowed = (max ?? Number.POSITIVE_INFINITY) - placed - waiting;
    const { again, next } = this.progress;
    const wanted = grant(Math.max(0, Math.min(room, allowed, again + count - next)));
    const repeated = this.#takeAgain(Math.min(wanted, again));
    const fresh = wanted - repeated.length;
    this.progress = { ...this.progress, again: again - repeated.length, next: next + fresh };
    return [...repeated, ...Array.from({ length: fresh }, (_, index) => next + index)];
  }

  /** What it runs after has ended. */
  open(): void {
    if (!this.progress.isOpen) this.progress = { ...this.progress, isOpen: true };
  }

  /** What the task of an element is to do. It waits for others only while the whole group does. */
  specOf(position: number): TaskSpec {
    const spec = elementSpec(this.#group, position);
    if (spec.after === undefined || isClosed(this.#group, this.progress)) return spec;
    const { after: _after, ...others } = spec;
    return others;
  }

  #takeAgain(count: number): number[] {
    const taken: number[] = [];
    for (let stretch = 0; taken.length < count; stretch++) {
      // Never: the count says how many there are.
      if (stretch * stretchLength >= this.#group.count) break;
      const marks = this.#marks(stretch);
      const found = marked(marks.again, count - taken.length);
      if (found.length === 0) continue;
      const again = found.reduce((left, place) => changed(left, place, false), marks.again);
      this.marks.set(stretch, { ...marks, again });
      taken.push(...found.map((place) => stretch * stretchLength + place));
    }
    return taken;
  }

  /** The task of an element has ended. Returns its place among those that have. */
  end(index: number, { state, attempt, reason }: EndedElement): number {
    const { first, step } = this.#group;
    const position = (index - first) / step;
    const { done, failed, cancelled, ended } = this.progress;
    const isFirst = isClosed(this.#group, this.progress);
    const counted = {
      ...this.progress,
      ended: ended + 1,
      ...(isFirst && (attempt > 0 ? { isOpen: true } : { blockedBecause: reason })),
    };
    if (state === 'completed') this.progress = { ...counted, done: done + 1 };
    else {
      const stretch = Math.floor(position / stretchLength);
      const marks = this.#marks(stretch);
      const unfinished = changed(marks.unfinished, position % stretchLength, true);
      this.marks.set(stretch, { ...marks, unfinished });
      const isCancelled = state === 'cancelled';
      this.progress = isCancelled
        ? { ...counted, cancelled: cancelled + 1 }
        : { ...counted, failed: failed + 1 };
    }
    return ended + 1;
  }

  /** Is all over? What has ended counts only with the commit that stores it. */
  settle(at: number): void {
    const { next, again, done, failed, cancelled, endedAt } = this.progress;
    const live = next - again - done - failed - cancelled;
    if (endedAt !== null || live > 0) return;
    const isAllStarted = next === this.#group.count && again === 0;
    if (!isAllStarted && !isEnding(this.#group, this.progress)) return;
    this.progress = { ...this.progress, endedAt: at };
  }

  #marks(stretch: number): ElementMarks {
    return this.marks.get(stretch) ?? this.#marksOf(stretch) ?? noMarks;
  }
}

/** The first places that are marked. */
function marked(marks: string, countMax: number): number[] {
  const found: number[] = [];
  for (let digit = 0; digit < marks.length && found.length < countMax; digit++) {
    const bits = Number.parseInt(marks.charAt(digit), 16);
    for (let bit = 0; bit < 4; bit++) if (bits & (1 << bit)) found.push(digit * 4 + bit);
  }
  return found.slice(0, countMax);
}

function changed(marks: string, place: number, isMarked: boolean): string {
  const digit = place >> 2;
  const whole = marks.padEnd(digit + 1, '0');
  const bit = 1 << (place & 3);
  const bits = Number.parseInt(whole.charAt(digit), 16);
  const next = isMarked ? bits | bit : bits & ~bit;
  return whole.slice(0, digit) + next.toString(16) + whole.slice(digit + 1);
}

function union(left: string, right: string): string {
  const length = Math.max(left.length, right.length);
  const bits = (marks: string, digit: number) => Number.parseInt(marks.charAt(digit) || '0', 16);
  const digits = Array.from({ length }, (_, at) => (bits(left, at) | bits(right, at)).toString(16));
  return digits.join('');
}
