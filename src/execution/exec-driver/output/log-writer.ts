/** Appends to the logs of attempts, in the output copier. */

import { write, writeSync } from 'node:fs';
import { clearInterval, setInterval } from 'node:timers';
import { promisify } from 'node:util';
import { gapLine, type OutputLoss, outputLossOf } from '../../../domain/tasks/output-loss.ts';

const writeSome = promisify(write);

/** Interval between attempts to mark a gap, so that a loss also ends for a quiet service. */
const retryMs = 1000;

/** Writes one log. After a failed write, a service's output is dropped until a line has marked the gap. */
export class LogWriter {
  readonly #file: number;
  readonly #onLossChanged: (() => void) | undefined;
  #isInLine = false;
  #gap: { readonly cause: OutputLoss; readonly timer: NodeJS.Timeout; rest: Buffer } | undefined;

  /** @param onLossChanged Undefined for a task, for which `append` rejects instead of dropping output. */
  constructor(file: number, onLossChanged: (() => void) | undefined) {
    this.#file = file;
    this.#onLossChanged = onLossChanged;
  }

  get loss(): OutputLoss | undefined {
    return this.#gap?.cause;
  }

  /** Calls must not overlap. */
  async append(bytes: Uint8Array): Promise<void> {
    this.#markGap();
    if (this.#gap) return;
    try {
      for (let at = 0; at < bytes.length;) {
        at += (await writeSome(this.#file, bytes, at)).bytesWritten;
        this.#isInLine = bytes[at - 1] !== 0x0a;
      }
    } catch (error) {
      if (!this.#onLossChanged) throw error;
      const cause = outputLossOf(error);
      const rest = Buffer.from((this.#isInLine ? '\n' : '') + gapLine(cause));
      this.#gap = { cause, rest, timer: setInterval(() => this.#markGap(), retryMs) };
      this.#onLossChanged();
    }
  }

  /** Stops using the file. If `loss` is still set afterwards, the log ends with an unmarked gap. */
  end(): void {
    this.#markGap();
    clearInterval(this.#gap?.timer);
  }

  #markGap(): void {
    const gap = this.#gap;
    if (!gap) return;
    try {
      while (gap.rest.length > 0) gap.rest = gap.rest.subarray(writeSync(this.#file, gap.rest));
    } catch {
      return;
    }
    clearInterval(gap.timer);
    this.#gap = undefined;
    this.#isInLine = false;
    this.#onLossChanged?.();
  }
}
