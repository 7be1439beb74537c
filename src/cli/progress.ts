import { formatDuration } from '../lib/duration.ts';
import { formatSize } from '../lib/size.ts';
import type { Cli } from './cli.ts';
import { truncateText } from './render/text-width.ts';

const redrawMs = 100;
const barWidth = 24;
const clearLine = '\r\x1b[K';
/** Transfers up to this size are over before anybody looks. */
const quietBytesMax = 1 << 20;

export interface ProgressState {
  readonly label: string;
  readonly done: number;
  readonly total: number;
  readonly elapsedMs: number;
  /** How an amount is written. */
  readonly unit: (amount: number) => string;
}

/** `sending data.csv [######      ] 25 % 3 MiB of 12 MiB, 2s left` */
export function progressLine(state: ProgressState, width: number): string {
  const { label, done, total, elapsedMs, unit } = state;
  const share = total === 0 ? 1 : Math.min(1, done / total);
  const filled = Math.round(share * barWidth);
  const bar = '#'.repeat(filled) + ' '.repeat(barWidth - filled);
  const leftMs = share > 0 && share < 1 ? (elapsedMs * (1 - share)) / share : 0;
  const left = elapsedMs > 1000 && leftMs > 0 ? `, ${formatDuration(leftMs)} left` : '';
  const amounts = `${unit(done)} of ${unit(total)}`;
  return truncateText(`${label} [${bar}] ${Math.floor(share * 100)} % ${amounts}${left}`, width);
}

export interface Progress {
  add(amount: number): void;
  /** Takes the bar away. */
  end(): Promise<void>;
}

const silent: Progress = { add: () => {}, end: async () => {} };

/** A bar on stderr, where a person looks at it. */
export function showProgress(
  cli: Cli,
  label: string,
  total: number,
  unit: (amount: number) => string,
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
      const state = { label, done, total, elapsedMs: now - startedAt, unit };
      const line = progressLine(state, (err.columns ?? 80) - 1);
      // A terminal that is gone ends the command at its next output.
      err.write(clearLine + line).catch(() => {});
    },
    end: () => err.write(clearLine),
  };
}

/** A bar for bytes that are sent or fetched; none for small amounts. */
export function showTransfer(cli: Cli, label: string, totalBytes: number): Progress {
  return totalBytes > quietBytesMax ? showProgress(cli, label, totalBytes, formatSize) : silent;
}
