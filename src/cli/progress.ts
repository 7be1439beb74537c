/** Progress bars on stderr. */
import { formatDuration } from '../lib/duration.ts';
import { withReminders } from '../lib/reminders.ts';
import { formatSize } from '../lib/size.ts';
import type { Cli } from './cli.ts';
import { truncateText } from './render/text-width.ts';

const redrawMs = 100;
/** A bar is shorter if the line has details. */
const barWidths = { plain: 24, detailed: 10 };
const clearLine = '\r\x1b[K';
/** Transfers up to this size finish too quickly to need a progress bar. */
const progressThresholdBytes = 1 << 20;

export interface ProgressState {
  readonly label: string;
  readonly done: number;
  readonly total: number;
  readonly elapsedMs: number;
  /** Formats an amount. */
  readonly unit: (amount: number) => string;
  /** Further figures, which follow the amounts. */
  readonly details?: readonly string[];
}

/** Formats a line such as `sending data.csv [######      ] 25 % 3 MiB of 12 MiB, 2s left`. */
export function progressLine(state: ProgressState, width: number): string {
  const { label, done, total, elapsedMs, unit, details = [] } = state;
  const barWidth = details.length > 0 ? barWidths.detailed : barWidths.plain;
  const fraction = total === 0 ? 1 : Math.min(1, done / total);
  const filled = Math.round(fraction * barWidth);
  const bar = '#'.repeat(filled) + ' '.repeat(barWidth - filled);
  const leftMs = fraction > 0 && fraction < 1 ? (elapsedMs * (1 - fraction)) / fraction : 0;
  const left = elapsedMs > 1000 && leftMs > 0 ? `, ${formatDuration(leftMs)} left` : '';
  const amounts = [`${unit(done)} of ${unit(total)}`, ...details].join(', ');
  return truncateText(`${label} [${bar}] ${Math.floor(fraction * 100)} % ${amounts}${left}`, width);
}

export interface Progress {
  add(amount: number): void;
  /** Erases the bar. */
  end(): Promise<void>;
}

const silent: Progress = { add: () => {}, end: async () => {} };

/** Shows a progress bar if stderr is a terminal and `--quiet` is not set. */
export function showProgress(
  cli: Cli,
  label: string,
  total: number,
  unit: (amount: number) => string,
  detailsNow: () => readonly string[] = () => [],
): Progress {
  const { err } = cli;
  if (!err.isTty || cli.quiet) return silent;
  const startedAt = performance.now();
  let drawnAt = -Infinity;
  let done = 0;
  return {
    add(amount) {
      done += amount;
      const now = performance.now();
      if (now - drawnAt < redrawMs) return;
      drawnAt = now;
      const state = { label, done, total, elapsedMs: now - startedAt, unit, details: detailsNow() };
      const line = progressLine(state, (err.columns ?? 80) - 1);
      // Ignore write errors. If the terminal has closed, the command's next write reports that.
      err.write(clearLine + line).catch(() => {});
    },
    end: () => err.write(clearLine),
  };
}

/** Shows a progress bar for an upload or download, unless it is small. */
export function showTransfer(cli: Cli, label: string, totalBytes: number): Progress {
  return totalBytes > progressThresholdBytes
    ? showProgress(cli, label, totalBytes, formatSize)
    : silent;
}

const statusLogMs = 30_000;

/** Shows a line that is redrawn on a terminal. A log gets it for each new step, and then at an interval. */
export function showStatus(cli: Cli) {
  const { err } = cli;
  const isRedrawn = err.isTty && !cli.quiet;
  let logged = { step: '', atMs: 0 };
  return {
    async set(step: string, line: string): Promise<void> {
      if (isRedrawn)
        return await err.write(clearLine + truncateText(line, (err.columns ?? 80) - 1));
      const atMs = performance.now();
      if (step === logged.step && atMs - logged.atMs < statusLogMs) return;
      logged = { step, atMs };
      await cli.note(line);
    },
    async end(): Promise<void> {
      if (isRedrawn) await err.write(clearLine);
    },
  };
}

/** Waits for a slow step, and notes every few seconds that it continues. */
export function whileNoting<Result>(
  cli: Cli,
  text: string,
  work: Promise<Result>,
): Promise<Result> {
  return withReminders(work, text, (line) => void cli.note(line).catch(() => {}));
}

/** The prefix for a message that may arrive while a progress bar is shown. */
export function clearProgress({ err }: Cli): string {
  return err.isTty ? clearLine : '';
}
