/** Checks continuously whether a controller's disk has space and completes writes. */
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { toMusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { type Repeater, repeat } from '../../lib/repeat.ts';
import type { DiskFault } from './model/fitness.ts';

const checkMs = 1000;
/** One block is written this often, which is 3 MB per hour. */
const writeIntervalMs = 5000;
/** A stall is counted in timer ticks, so that a blocked event loop is not mistaken for a slow disk. */
const tickMs = 200;
const stallTicks = 20;
/** A fault is reported for this long after it ends, so that the leadership does not move back and forth. */
const recoveryMs = 10_000;

export class Fitness {
  readonly #clock: Clock;
  readonly #loop: Repeater;
  #pendingTicks = 0;
  #cancelTick = () => {};
  #last: { readonly fault: DiskFault; readonly atMs: number } | null = null;

  /** @param hasSpace Also counts as a stall if it is slow, as it is behind a commit that hangs. */
  constructor(home: string, clock: Clock, hasSpace: () => Promise<boolean>) {
    this.#clock = clock;
    let writeAtMs = 0;
    const check = async () => {
      this.#countTicks();
      if (!(await hasSpace())) return this.#finish('full');
      if (clock.now() >= writeAtMs) {
        await writeBlock(join(home, 'disk-check'));
        writeAtMs = clock.now() + writeIntervalMs;
      }
      return this.#finish(this.#isStalled() ? 'stalled' : null);
    };
    this.#loop = repeat(clock, check, (error) =>
      this.#finish(toMusterError(error).reason?.code === 'disk_full' ? 'full' : 'failing'),
    );
  }

  get fault(): DiskFault | null {
    if (this.#isStalled()) return 'stalled';
    return this.#last && this.#clock.now() - this.#last.atMs < recoveryMs ? this.#last.fault : null;
  }

  /** Does not wait for a check in progress, which may never end. */
  stop(): void {
    void this.#loop.stop();
  }

  #isStalled(): boolean {
    return this.#pendingTicks >= stallTicks;
  }

  #countTicks(): void {
    this.#cancelTick = this.#clock.after(tickMs, () => {
      if (++this.#pendingTicks < stallTicks) this.#countTicks();
    });
  }

  #finish(fault: DiskFault | null): number {
    this.#cancelTick();
    this.#pendingTicks = 0;
    if (fault) this.#last = { fault, atMs: this.#clock.now() };
    return checkMs;
  }
}

/** Overwrites the block in place, which needs neither free space nor a journal commit. */
async function writeBlock(path: string): Promise<void> {
  await using file = await open(path, constants.O_WRONLY | constants.O_CREAT, 0o600);
  await file.write(Buffer.alloc(4096));
  await file.datasync();
}
