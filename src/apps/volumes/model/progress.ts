/** Measures and describes the progress and the outcome of an operation on data. */
import type { JobProgress } from '../../../execution/volumes/model/jobs.ts';
import { printable } from '../../../lib/printable.ts';
import { formatSize } from '../../../lib/size.ts';
import { roundedDuration } from './replication-text.ts';

/** The current step of an operation. */
export interface StepProgress extends JobProgress {
  readonly step: string;
  /** Monotonic ms. */
  readonly sinceMs: number;
}

/** The rate over a shorter time is mostly that of the start of a program. */
const rateMsMin = 1000;

/** The rate is the average of the step, so it falls while a transfer stalls. */
export function progressView(
  { step, sinceMs, bytes, total_bytes: estimate, problem }: StepProgress,
  nowMs: number,
) {
  const elapsedMs = nowMs - sinceMs;
  const total = estimate && estimate >= (bytes ?? 0) ? estimate : null;
  const hasRate = bytes !== undefined && bytes > 0 && elapsedMs >= rateMsMin;
  return {
    step: problem ? `${step} (retrying after: ${printable(problem)})` : step,
    bytes: bytes ?? null,
    total_bytes: total,
    bytes_per_second: hasRate ? Math.round((1000 * bytes) / elapsedMs) : null,
    remaining_ms: hasRate && total ? Math.round(((total - bytes) * elapsedMs) / bytes) : null,
  };
}

/** Such as `saving to nas, 1 GiB of 4 GiB, 50 MiB/s, 1m2s left`. */
export function progressText(progress: ReturnType<typeof progressView>): string {
  const {
    step,
    bytes,
    total_bytes: total,
    bytes_per_second: rate,
    remaining_ms: leftMs,
  } = progress;
  return [
    step,
    bytes && formatSize(bytes) + (total ? ` of ${formatSize(total)}` : ''),
    rate && `${formatSize(rate)}/s`,
    leftMs && `${roundedDuration(leftMs)} left`,
  ]
    .filter(Boolean)
    .join(', ');
}

interface Described {
  readonly kind: string;
  readonly undoes?: string;
  readonly name: string;
  readonly state: 'running' | 'succeeded' | 'failed' | 'cancelled';
}

/** Such as `backup of shop` or `undo of the update of shop`. */
export const operationTitle = ({ kind, undoes, name }: Described): string =>
  `${undoes ? `undo of the ${undoes}` : kind} of ${name}`;

/** Such an operation ends with its deployment, before it is known whether that version works. */
export const isDeployment = ({ kind }: Described): boolean =>
  kind === 'update' || kind === 'rollback';

/** Such as `backup of shop was cancelled`. */
export function outcomeText(operation: Described): string {
  const succeeded = isDeployment(operation) ? 'was deployed' : 'succeeded';
  const texts = { running: 'is running', succeeded, failed: 'failed', cancelled: 'was cancelled' };
  return `${operationTitle(operation)} ${texts[operation.state]}`;
}

/** How an operation or a backup stores its error. */
export interface StoredError {
  /** Includes the details, which can have the output of a command, or the names of files. */
  readonly error?: string | null;
  /** The error's message alone, for users who may not read the data. Older records lack it. */
  readonly errorSummary?: string;
}

/** Older records have only the whole text, in which a colon precedes the details. */
export const errorSummaryOf = ({ error, errorSummary }: StoredError): string | undefined =>
  error ? (errorSummary ?? error.replace(/: .*/s, '')) : undefined;
