/** Measures the file transfers of one attempt, from which the controller creates spans. */

import type { Transfers } from '../../../domain/tasks/outcome.ts';
import type { Clock } from '../../../lib/ports/clock.ts';

export class TransferTimer {
  readonly #clock: Clock;
  readonly transfers: Transfers = {};

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs `work` as a part of a transfer. */
  async measure<Result>(
    name: keyof Transfers,
    work: () => Promise<Result>,
    sizeBytes?: number,
  ): Promise<Result> {
    const startMs = this.#clock.now();
    const result = await work();
    this.add(name, startMs, sizeBytes);
    return result;
  }

  /** Adds a part of a transfer that started at `startMs`, on the monotonic clock, and has just ended. */
  add(name: keyof Transfers, startMs: number, sizeBytes?: number): void {
    const { ms = 0, size_bytes: earlierBytes = 0 } = this.transfers[name] ?? {};
    this.transfers[name] = {
      ms: ms + Math.round(this.#clock.now() - startMs),
      ...(sizeBytes !== undefined && { size_bytes: earlierBytes + sizeBytes }),
    };
  }
}
