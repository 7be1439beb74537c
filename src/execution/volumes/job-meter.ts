/** Measures the progress of a volume job. The numbers are estimates, and a failure to get them is ignored. */
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { JobProgress } from './model/jobs.ts';

const reportMs = 1000;
const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
/** With `--json`, restic would also change its error messages, which decide whether a backup is complete. */
const resticStatus = /^\[[\d:]+\].* files ([\d.]+) (\w+), total \d+ files ([\d.]+) (\w+),/gm;

/** Runs `du -sb`. */
type Estimator = (streams: {
  readonly signal: AbortSignal;
  readonly output: (chunk: Buffer) => Promise<void>;
}) => Promise<void>;

export class JobMeter implements AsyncDisposable {
  readonly #ended = new AbortController();
  #progress: { bytes?: number; total_bytes?: number } = {};
  #countsOutput = true;
  readonly #report: (progress: JobProgress) => void;
  #sample: (() => number) | undefined;
  #estimator: Estimator | undefined;
  #estimated: Promise<void> | undefined;
  #cancel: () => void;

  constructor(clock: Pick<Clock, 'after'>, report: (progress: JobProgress) => void) {
    this.#report = report;
    const output = async (chunk: Buffer) => {
      const [, total] = /^(\d+)/.exec(String(chunk)) ?? [];
      if (total) this.#progress.total_bytes = Number(total);
    };
    const tick = () => {
      this.#estimated ??= this.#estimator?.({ signal: this.#ended.signal, output }).catch(() => {});
      report({ ...this.#progress, ...(this.#sample && { bytes: this.#sample() }) });
      this.#cancel = clock.after(reportMs, tick);
    };
    this.#cancel = clock.after(reportMs, tick);
  }

  add(bytes: number): void {
    if (this.#countsOutput) this.#progress.bytes = (this.#progress.bytes ?? 0) + bytes;
  }

  /** The estimator runs beside the job, and only if the job lasts until the next report. */
  estimateTotal(estimator: Estimator): void {
    this.#estimator = estimator;
  }

  /** For programs that report nothing: until it is disposed, the progress is the growth of a file system. */
  watchDisk(path: string): Disposable {
    const before = usedBytes(path);
    this.#sample = () => Math.max(0, usedBytes(path) - before) || 0;
    return { [Symbol.dispose]: () => (this.#sample = undefined) };
  }

  /** Reads the status lines of restic.sh. The job's output is then only the traffic to a peer. */
  readRestic(text: string): void {
    const bytesOf = (amount = '', unit = '') =>
      Math.round(Number(amount) * 1024 ** units.indexOf(unit));
    for (const [, done, doneUnit, total, totalUnit] of text.matchAll(resticStatus))
      this.#progress = { bytes: bytesOf(done, doneUnit), total_bytes: bytesOf(total, totalUnit) };
    const [, written] = /^wchar: (\d+)/.exec(text) ?? [];
    if (written) this.#progress = { bytes: Number(written) };
    // A repository with compression also has the stored size.
    const [, added, unit] = /^Added to the repo.*[ (]([\d.]+) (\w*B)/.exec(text) ?? [];
    if (added) this.#report({ added_bytes: bytesOf(added, unit) });
    this.#countsOutput = false;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#cancel();
    this.#ended.abort();
    await this.#estimated;
  }
}

function usedBytes(path: string): number {
  try {
    using directory = Directory.open(path);
    const { blocks, bavail, bsize } = directory.statfs();
    return (blocks - bavail) * bsize;
  } catch {
    return Number.NaN;
  }
}
