/**
 * Backpressure for job arrays with outputs. If the remaining outputs would not fit, fewer tasks run at once,
 * and finally none. The alternatives would be to delete results, or to fail tasks that have done their work.
 */
import { waitingForSpace } from '../../../../domain/tasks/reasons.ts';
import type { ActiveTask } from '../../../scheduler/active-task.ts';
import type { ReconcileResult } from '../../controller/reconciler.ts';
import type { ResultsRisk } from '../../model/eviction.ts';
import type { ArrayProgress, ArrayRecord } from '../model/array.ts';

/** The space for more outputs of one owner, and what limits it. */
export interface OutputRoom {
  readonly bytes: number;
  /** Null while a new leader is still counting the stored files. */
  readonly limit: keyof typeof pauses | null;
}

export interface OutputStorage {
  roomFor(array: ArrayRecord): OutputRoom;
  /** See `Retention.adviceFor`. */
  adviceFor?(owner: string, limit: 'disk' | 'quota'): string | undefined;
  /** Reports the least free space with which a job array that the disk has paused would continue, or null. */
  setDiskWanted(bytes: number | null): void;
  /** Whether a job array that has ended has unfetched outputs. Undefined until the next `scan`. */
  holdsOutputs(id: string, endedAt: number): boolean | undefined;
  scan(): Promise<unknown>;
}

/** Free space causes no event, so a throttled job array is reconciled at this interval. */
const pollMs = 2000;
/** An output is expected to be this much larger than the average, which also covers partly used blocks. */
const slack = 1.25;
/** Only this fraction of the space is used at once, so that fewer tasks run as it shrinks. */
const concurrentFraction = 1 / 2;
const gateReason = waitingForSpace;

/** The cause and the remedy for each limit. */
const pauses = {
  disk: ["the controller's disk has no space for more outputs", 'free some space'],
  quota: ["more outputs would exceed the owner's storage quota", 'raise files.account_max'],
  history: ['the history is full of tasks with unfetched results', 'fetch or remove earlier ones'],
} as const;

const itemBytesOf = ({ outputBytes = 0, done }: ArrayProgress) => slack * (outputBytes / done);

export class OutputThrottle {
  readonly #storage: OutputStorage | undefined;
  /** The throttled job arrays, with the reason if they are paused. */
  readonly #throttled = new Map<string, string | null>();
  /** The space for one more item, of each job array that the disk has paused. */
  readonly #wantedBytes = new Map<string, number>();
  #pollAtMs = 0;

  constructor(storage?: OutputStorage) {
    this.#storage = storage;
  }

  /** When to call `takeDue`, on the monotonic clock. */
  get wakeAt(): number {
    return this.#throttled.size > 0 ? this.#pollAtMs : Number.POSITIVE_INFINITY;
  }

  /** Returns the ids of the job arrays to check again. */
  takeDue(nowMs: number): readonly string[] {
    if (nowMs < this.#pollAtMs) return [];
    this.#pollAtMs = nowMs + pollMs;
    return [...this.#throttled.keys()];
  }

  /** Why the job array starts no tasks, or null if it is not paused. */
  reasonOf(id: string): string | null {
    return this.#throttled.get(id) ?? null;
  }

  get risks(): readonly ResultsRisk[] {
    return [...this.#throttled].flatMap(([id, reason]) =>
      reason ? { subject: id, text: `the job array ${id} is ${reason}` } : [],
    );
  }

  /** Holds back the waiting tasks whose outputs would not fit. Returns how many tasks may be created. */
  apply(
    array: ArrayRecord,
    progress: ArrayProgress,
    active: readonly Pick<ActiveTask, 'id' | 'isPlaced' | 'gate'>[],
    gates: NonNullable<ReconcileResult['gates']>,
  ): number {
    const { slots, limit } = this.#slotsOf(array, progress);
    if (slots === Number.POSITIVE_INFINITY && !this.#throttled.has(array.id)) return slots;
    const waiting = active.filter(({ isPlaced }) => !isPlaced);
    let free = slots - (active.length - waiting.length);
    for (const { id: taskId, gate = null } of waiting) {
      if (gate !== null && gate !== gateReason) continue;
      const reason = free-- > 0 ? null : gateReason;
      if (reason !== gate) gates.push({ taskId, reason });
    }
    const { count } = array;
    const hasUnstarted = waiting.length + count - progress.next + progress.again > 0;
    if (slots === Number.POSITIVE_INFINITY) this.release(array.id);
    else {
      const pausedBy = slots === 0 && hasUnstarted ? limit : null;
      this.#throttled.set(array.id, pausedBy && this.#pauseReason(array, pausedBy));
      this.#setWanted(array.id, pausedBy === 'disk' ? itemBytesOf(progress) : undefined);
    }
    return Math.max(0, free);
  }

  /** Call this for a job array that will start no more tasks. */
  release(id: string): void {
    this.#throttled.delete(id);
    this.#setWanted(id, undefined);
  }

  #pauseReason({ id, owner }: ArrayRecord, limit: keyof typeof pauses): string {
    const [cause, remedy] = pauses[limit];
    const advice = this.#storage?.adviceFor?.(owner, limit === 'disk' ? limit : 'quota');
    return advice === undefined
      ? `paused: ${cause}; ${remedy}, or run: muster fetch ${id} --follow`
      : `paused: ${cause}; ${remedy}; ${advice}`;
  }

  #setWanted(id: string, bytes: number | undefined): void {
    const wanted = this.#wantedBytes;
    if (wanted.get(id) === bytes) return;
    if (bytes === undefined) wanted.delete(id);
    else wanted.set(id, bytes);
    this.#storage?.setDiskWanted(wanted.size > 0 ? Math.min(...wanted.values()) : null);
  }

  #slotsOf(array: ArrayRecord, progress: ArrayProgress) {
    const { outputBytes, done, failed, cancelled } = progress;
    const unlimited = { slots: Number.POSITIVE_INFINITY, limit: null };
    if (outputBytes === undefined || done === 0 || array.spec.nodes !== undefined) return unlimited;
    const room = this.#storage?.roomFor(array);
    // A short stdout needs room only in the history.
    if (outputBytes === 0)
      return room?.limit === 'history' ? { slots: 0, limit: room.limit } : unlimited;
    const fitting = room ? room.bytes / itemBytesOf(progress) : Number.POSITIVE_INFINITY;
    if (!room || fitting >= array.count - done - failed - cancelled) return unlimited;
    return { slots: fitting < 1 ? 0 : Math.ceil(fitting * concurrentFraction), limit: room.limit };
  }
}
