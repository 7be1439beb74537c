/** Describes an estimate of a task's run time and memory, for the CLI and the console. */
import { formatDuration } from '../../../lib/duration.ts';

interface Estimate {
  readonly runs: number;
  readonly run_ms: number;
  readonly remaining_ms: number | null;
  readonly suggested_memory_bytes: number | null;
}

/** For example: `about 5m, with 2m left; suggested: --memory 512m (from 3 similar tasks)`. */
export function estimateText(estimate: Estimate): string {
  const { runs, run_ms: runMs, remaining_ms: leftMs, suggested_memory_bytes: bytes } = estimate;
  const left = leftMs === null ? '' : `, with ${formatDuration(leftMs)} left`;
  const memory = bytes === null ? '' : `; suggested: --memory ${bytes / 2 ** 20}m`;
  return `about ${formatDuration(runMs)}${left}${memory} (from ${runs} similar task${runs === 1 ? '' : 's'})`;
}
