/** Group commit: combines concurrent `Store.commit` calls into one transaction of the storage engine. */
import { MusterError } from '../../lib/errors.ts';
import { platformLimits } from '../limits.ts';
import type { EncodedWrite } from './rows.ts';

/** The writes of one `Store.commit` call. */
export type Call = readonly EncodedWrite[];

/** A call that failed while the rest of its group was applied. */
export interface FailedCall {
  readonly index: number;
  readonly error: unknown;
}

/**
 * Stores the calls durably and in order, and resolves with those that failed. If it rejects, every
 * call of the group rejects with the same error.
 */
export type CommitGroup = (calls: readonly Call[]) => Promise<readonly FailedCall[]>;

export interface GroupCommitOptions {
  /**
   * Allows a second group to start before the first has settled. The engine must then apply groups
   * in the order in which they started. Default: false.
   */
  readonly isPipelined?: boolean;
  /** Runs before groups start and after a group settles. `isIdle` means that no call is pending. */
  readonly betweenGroups?: (isIdle: boolean) => void;
}

/** Maximum writes per transaction. More would add little throughput and much latency. */
const groupWritesMax = 512;

interface WaitingCall {
  readonly call: Call;
  resolve(): void;
  reject(error: unknown): void;
}

/**
 * Batches the calls that arrive while the engine is busy into one transaction with one fsync. Calls
 * keep their order and are never split.
 */
export class GroupCommit {
  readonly #commitGroup: CommitGroup;
  readonly #options: GroupCommitOptions;
  readonly #waiting: WaitingCall[] = [];
  #waitingWrites = 0;
  #groupsInFlight = 0;
  #pumpIsDue = false;
  #lastCall: Promise<void> = Promise.resolve();

  constructor(commitGroup: CommitGroup, options: GroupCommitOptions = {}) {
    this.#commitGroup = commitGroup;
    this.#options = options;
  }

  /** Resolves once the call is on stable storage. */
  add(call: Call): Promise<void> {
    if (this.#waitingWrites + call.length > platformLimits.queuedWritesMax) {
      return Promise.reject(
        new MusterError('RESOURCE_EXHAUSTED', 'too many writes are waiting for the disk', {
          details: `${this.#waitingWrites} writes are queued; the limit is ${platformLimits.queuedWritesMax}`,
          suggestion: 'try again shortly, and check whether the disk of the controller is too slow',
        }),
      );
    }
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.#waiting.push({ call, resolve, reject });
    this.#waitingWrites += call.length;
    this.#lastCall = promise;
    // Start immediately. Deferring would leave the engine idle for the rest of this event loop
    // iteration.
    if (this.#groupsInFlight === 0) this.#pump();
    else this.#schedule();
    return promise;
  }

  /** Resolves once all previously added calls have settled. */
  async drained(): Promise<void> {
    // Calls keep their order, so the last one settles after all earlier ones.
    await this.#lastCall.catch(() => {});
  }

  /**
   * Schedules `#pump` for the end of this event loop iteration, so that all calls added in the
   * iteration share one transaction.
   */
  #schedule(): void {
    if (this.#pumpIsDue) return;
    this.#pumpIsDue = true;
    setImmediate(() => {
      this.#pumpIsDue = false;
      this.#pump();
    });
  }

  #pump(): void {
    this.#options.betweenGroups?.(this.#waiting.length === 0 && this.#groupsInFlight === 0);
    while (this.#mayCommit()) void this.#commit(this.#takeGroup());
  }

  /**
   * Whether another group of calls may be sent to the engine. While one is in flight, a second is
   * sent only if it is full. That keeps the engine busy under load, while on a slow disk all
   * waiting calls still share one fsync.
   */
  #mayCommit(): boolean {
    if (this.#groupsInFlight === 0) return this.#waiting.length > 0;
    if (!this.#options.isPipelined) return false;
    return this.#groupsInFlight === 1 && this.#waitingWrites >= groupWritesMax;
  }

  #takeGroup(): readonly WaitingCall[] {
    let writes = 0;
    let size = 0;
    for (const { call } of this.#waiting) {
      if (size > 0 && writes + call.length > groupWritesMax) break;
      writes += call.length;
      size++;
    }
    this.#waitingWrites -= writes;
    return this.#waiting.splice(0, size);
  }

  /** Never rejects. Errors go to the promises of the individual calls. */
  async #commit(group: readonly WaitingCall[]): Promise<void> {
    this.#groupsInFlight++;
    try {
      const failed = await this.#commitGroup(group.map(({ call }) => call));
      for (const { index, error } of failed) group[index]?.reject(error);
      // Resolving has no effect on the calls that were just rejected.
      for (const { resolve } of group) resolve();
    } catch (error) {
      for (const { reject } of group) reject(error);
    }
    this.#groupsInFlight--;
    this.#schedule();
  }
}
