/** Measures the progress of a volume job. The numbers are estimates, and a failure to get them is ignored. */
import { Directory } from '../../lib/linux/directory.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { type JobProgress, problemLengthMax } from './model/jobs.ts';
import type { ResticStatus } from './model/restic-output.ts';

const reportMs = 1000;
/** The Go runtime of an idle restic reads a few bytes too. */
const readBytesMin = 16 << 10;

/** Runs `du -sb`. */
type Estimator = (streams: {
  readonly signal: AbortSignal;
  readonly output: (chunk: Buffer) => Promise<void>;
}) => Promise<void>;

export class JobMeter implements AsyncDisposable {
  readonly #ended = new AbortController();
  #progress: { bytes?: number; total_bytes?: number } = {};
  #countsOutput = true;
  #activity = 0;
  /** The latest failure of a request, and the progress at that time. */
  #retry: { readonly cause: string; readonly bytes: number | undefined } | undefined;
  #restic = { files: 0, readBytes: 0 };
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
      report({
        ...this.#progress,
        ...(this.#sample && { bytes: this.#sample() }),
        ...(this.#activity > 0 && { activity: this.#activity }),
        ...(this.#retry && {
          problem: this.#retry.bytes === this.#progress.bytes ? this.#retry.cause : '',
        }),
      });
      this.#cancel = clock.after(reportMs, tick);
    };
    this.#cancel = clock.after(reportMs, tick);
  }

  add(bytes: number): void {
    if (this.#countsOutput) this.#progress.bytes = (this.#progress.bytes ?? 0) + bytes;
  }

  /** Records work that transfers no data, such as a scan. */
  touch(): void {
    this.#activity += 1;
  }

  /** Reports why the job is waiting, until it transfers data again. */
  noteRetry(cause: string): void {
    this.#retry = { cause: cause.slice(0, problemLengthMax), bytes: this.#progress.bytes };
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

  /** Takes the progress from restic. The job's output is then only the traffic to a peer. */
  readRestic({ added_bytes: added, files, readBytes, ...progress }: ResticStatus): void {
    const last = this.#restic;
    this.#restic = { files: files ?? last.files, readBytes: readBytes ?? last.readBytes };
    if (this.#restic.files > last.files || this.#restic.readBytes - last.readBytes >= readBytesMin)
      this.touch();
    if (progress.bytes !== undefined) this.#progress = progress;
    if (added !== undefined) this.#report({ added_bytes: added });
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
